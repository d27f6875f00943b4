//! SASLprep (RFC 4013), which gives equivalent spellings of a password the same bytes.

use std::borrow::Cow;

use stringprep::tables;
use unicode_normalization::UnicodeNormalization as _;

/// The text that PostgreSQL and libpq hash. Unlike the RFC, they look for forbidden characters before
/// they normalise. A password that has some, or that would vanish, stays as it is.
pub fn prepare(password: &str) -> Cow<'_, str> {
    if password.is_ascii() {
        return password.into();
    }
    let mapped = password
        .chars()
        .map(|it| if tables::non_ascii_space_character(it) { ' ' } else { it })
        .filter(|it| !tables::commonly_mapped_to_nothing(*it));
    let mapped = String::from_iter(mapped);
    if mapped.is_empty() || mapped.contains(is_forbidden) || mixes_directions(&mapped) {
        return password.into();
    }
    mapped.nfkc().collect()
}

/// The result of [`prepare`], and then that of the RFC if it differs. Release 0.3.0 followed the RFC,
/// so a stored verifier can have either.
pub fn preparations(password: &str) -> Vec<Cow<'_, str>> {
    let by_rfc = stringprep::saslprep(password).unwrap_or(password.into());
    let mut both = vec![prepare(password), by_rfc];
    both.dedup();
    both
}

/// Sections 2.3 and 2.5. No other space remains after the mapping, and no `char` is a surrogate.
fn is_forbidden(character: char) -> bool {
    let lists: [fn(char) -> bool; _] = [
        tables::ascii_control_character,
        tables::non_ascii_control_character,
        tables::private_use,
        tables::non_character_code_point,
        tables::inappropriate_for_plain_text,
        tables::inappropriate_for_canonical_representation,
        tables::change_display_properties_or_deprecated,
        tables::tagging_character,
        tables::unassigned_code_point,
    ];
    lists.iter().any(|contains| contains(character))
}

/// RFC 3454, section 6.
fn mixes_directions(text: &str) -> bool {
    let is_right_to_left = tables::bidi_r_or_al;
    let is_enclosed = text.starts_with(is_right_to_left) && text.ends_with(is_right_to_left);
    text.contains(is_right_to_left) && (!is_enclosed || text.contains(is_left_to_right))
}

/// The RFC fixes Unicode 3.2. The library has a later version, in which these have changed their class.
fn is_left_to_right(character: char) -> bool {
    match u32::from(character) {
        0x17B4 | 0x17B5 | 0x1885 | 0x1886 | 0x1_D6C1 | 0x1_D6DB | 0x1_D6FB | 0x1_D715
        | 0x1_D735 | 0x1_D74F | 0x1_D76F | 0x1_D789 | 0x1_D7A9 | 0x1_D7C3 => true,
        0x0CBF | 0x0CC6 | 0x1734 | 0x2132 | 0x2800..=0x28FF | 0x302E | 0x302F => false,
        _ => tables::bidi_l(character),
    }
}
