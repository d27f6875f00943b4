//! The escapes inside `E'…'` and `U&'…'`.

use quorate_sql_types::{Result, SqlError, SqlState};

/// Decodes the content of `E'…'`.
pub(crate) fn backslashes(content: &str) -> Result<String> {
    decode(content, b'\\', |rest| {
        let (octal, count) = digits(rest, 8, 3);
        if count > 0 {
            return Ok(Unit::Byte(octal as u8));
        }
        let letter = rest.split_off_first().copied().unwrap_or(b'\\');
        Ok(Unit::Byte(match letter {
            b'u' => return code_point(rest, 4, SqlState::INVALID_ESCAPE_SEQUENCE),
            b'U' => return code_point(rest, 8, SqlState::INVALID_ESCAPE_SEQUENCE),
            b'x' if rest.first().is_some_and(u8::is_ascii_hexdigit) => digits(rest, 16, 2).0 as u8,
            b'b' => 0x08,
            b'f' => 0x0c,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 0x0b,
            other => other,
        }))
    })
}

/// Decodes the content of `U&'…'`, whose escapes start with `marker`.
pub(crate) fn unicode(content: &str, marker: u8) -> Result<String> {
    decode(content, marker, |rest| match **rest {
        [first, ..] if first == marker => {
            rest.split_off_first();
            Ok(Unit::Byte(marker))
        }
        [b'+', ..] => {
            rest.split_off_first();
            code_point(rest, 6, SqlState::SYNTAX_ERROR)
        }
        _ => code_point(rest, 4, SqlState::SYNTAX_ERROR),
    })
}

enum Unit {
    Byte(u8),
    /// A character, or half of a UTF-16 surrogate pair.
    CodePoint(u32),
}

fn decode(
    content: &str,
    marker: u8,
    escape: impl Fn(&mut &[u8]) -> Result<Unit>,
) -> Result<String> {
    let invalid = |what| SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid Unicode {what}"));
    let mut rest = content.as_bytes();
    let mut next = || match rest.split_off_first() {
        Some(&byte) if byte == marker => escape(&mut rest).map(Some),
        byte => Ok(byte.copied().map(Unit::Byte)),
    };
    let mut bytes = Vec::with_capacity(content.len());
    while let Some(unit) = next()? {
        let code = match unit {
            Unit::Byte(byte) => {
                bytes.push(byte);
                continue;
            }
            Unit::CodePoint(high @ 0xd800..0xdc00) => match next()? {
                Some(Unit::CodePoint(low @ 0xdc00..0xe000)) => {
                    0x1_0000 + ((high & 0x3ff) << 10) + (low & 0x3ff)
                }
                _ => return Err(invalid("surrogate pair")),
            },
            Unit::CodePoint(code) => code,
        };
        let character = char::from_u32(code).filter(|_| code != 0);
        let character = character.ok_or_else(|| invalid("escape value"))?;
        bytes.extend(character.encode_utf8(&mut [0; 4]).bytes());
    }
    String::from_utf8(bytes).ok().filter(|text| !text.contains('\0')).ok_or_else(|| {
        let message = "invalid byte sequence for encoding \"UTF8\"";
        SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
    })
}

fn code_point(rest: &mut &[u8], length: usize, code: SqlState) -> Result<Unit> {
    match digits(rest, 16, length) {
        (number, count) if count == length => Ok(Unit::CodePoint(number)),
        _ => Err(SqlError::new(code, "invalid Unicode escape")),
    }
}

/// Consumes digits, and returns their value and their count.
fn digits(rest: &mut &[u8], radix: u32, count_max: usize) -> (u32, usize) {
    let digits = rest.iter().take(count_max).map_while(|&byte| char::from(byte).to_digit(radix));
    let (number, count) =
        digits.fold((0, 0), |(sum, count), digit| (sum * radix + digit, count + 1));
    *rest = &rest[count..];
    (number, count)
}
