//! Parses numbers as Go's `flag` package does: decimal, `0x1F`, `0o17`, `017` and `0b1`, with
//! underscores between digits.

/// The number, or `None` if it is malformed or does not fit.
pub(super) fn parse_number(text: &str) -> Option<i64> {
    let (sign, unsigned) = match text.as_bytes().first()? {
        b'-' => ("-", &text[1..]),
        b'+' => ("", &text[1..]),
        _ => ("", text),
    };
    let lower = unsigned.to_ascii_lowercase();
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8)];
    let prefixed = prefixes.into_iter().find_map(|(prefix, base)| {
        Some((lower.strip_prefix(prefix).filter(|digits| !digits.is_empty())?, base))
    });
    let (digits, base) = prefixed.unwrap_or((&lower, 10));
    // An underscore may follow a prefix.
    let separated = if base == 10 { digits } else { digits.strip_prefix('_').unwrap_or(digits) };
    let is_well_formed = separated.split('_').all(|part| !part.is_empty())
        && separated.chars().all(|c| c == '_' || c.is_digit(base));
    is_well_formed
        .then(|| i64::from_str_radix(&format!("{sign}{}", separated.replace('_', "")), base).ok())?
}
