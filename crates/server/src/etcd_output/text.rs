//! Writes bytes and sizes as Go's libraries do.

use icu_properties::CodePointMapData;
use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};

/// Every byte as `\x` and two digits.
pub(crate) fn escaped_in_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect()
}

/// A string literal of Go, as its verb `%q` writes it.
pub(crate) fn quoted(bytes: &[u8]) -> String {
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

/// Go prints letters, marks, numbers, punctuation, symbols, and no other space than ASCII's.
fn is_printable(character: char) -> bool {
    let unprinted = GeneralCategoryGroup::Other.union(GeneralCategoryGroup::Separator);
    character == ' '
        || !unprinted.contains(CodePointMapData::<GeneralCategory>::new().get(character))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_printable_characters_stay_in_quotes() {
        let text = "'\"\t\0\x7f \u{fc}\u{301}\u{a0}\u{e0001}";
        let expected = "\"'\\\"\\t\\x00\\x7f \u{fc}\u{301}\\u00a0\\U000e0001\"";
        assert_eq!(quoted(text.as_bytes()), expected);
    }
}
