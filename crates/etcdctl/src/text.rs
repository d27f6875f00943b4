//! Writes bytes and sizes as Go's libraries do.

/// Every byte as `\x` and two digits.
pub fn escaped_in_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect()
}

/// A string literal of Go, as its verb `%q` writes it.
pub fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            let code = u32::from(character);
            match character {
                '"' | '\\' => text.extend(['\\', character]),
                '\x07'..='\r' => text.extend(['\\', char::from(b"abtnvfr"[code as usize - 7])]),
                _ if is_printable(character) => text.push(character),
                '\0'..='\x7f' => text += &format!("\\x{code:02x}"),
                '\u{80}'..='\u{ffff}' => text += &format!("\\u{code:04x}"),
                _ => text += &format!("\\U{code:08x}"),
            }
        }
        text += &escaped_in_hex(chunk.invalid());
    }
    text + "\""
}

/// Rust escapes the same classes of characters as Go, but combining marks too if they come first.
fn is_printable(character: char) -> bool {
    character == '\'' || format!("a{character}").escape_debug().count() == 2
}

/// A length with two or three digits, such as `9.5 MB` or `74 kB`.
pub fn rounded(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let power = bytes.ilog(1000);
    let tenths = (bytes as f64 / 1000_f64.powi(power as i32) * 10.0 + 0.5).floor() / 10.0;
    let decimals = usize::from(tenths < 10.0);
    format!("{tenths:.decimals$} {}", UNITS[power as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_rounded() {
        let rounded = [0, 999, 1_000, 20_480, 999_960, 9_440_000, 82_854_982].map(rounded);
        assert_eq!(rounded, ["0 B", "999 B", "1.0 kB", "20 kB", "1000 kB", "9.4 MB", "83 MB"]);
    }

    #[test]
    fn only_printable_characters_stay_in_quotes() {
        let text = "'\"\t\0\x7f \u{fc}\u{301}\u{a0}\u{e0001}";
        let expected = "\"'\\\"\\t\\x00\\x7f \u{fc}\u{301}\\u00a0\\U000e0001\"";
        assert_eq!(quoted(text.as_bytes()), expected);
    }
}
