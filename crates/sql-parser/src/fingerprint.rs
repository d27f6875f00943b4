//! The form of a statement without its constants, by which statistics count it.

use quorate_sql_types::work;

use crate::TOKENS_MAX;
use crate::lexer::{self, Kind, Token};

/// FNV-1a, because all nodes and releases must agree on the hash.
const HASH_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const HASH_PRIME: u64 = 0x100_0000_01b3;

/// Equal for texts that differ only in constants, parameters, the length of lists of those, case,
/// spaces and comments.
pub fn fingerprint(text: &str) -> i64 {
    let mut hash = HASH_BASIS;
    significant_tokens(text, &mut |token| {
        let word = if is_value(token) { "" } else { &token.text };
        hash = word
            .bytes()
            .chain([0])
            .fold(hash, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(HASH_PRIME));
    });
    hash.cast_signed()
}

/// The text with a parameter in place of each constant or list of constants, and without comments.
pub fn without_constants(text: &str) -> String {
    let (mut result, mut values) = (String::new(), 0);
    significant_tokens(text, &mut |token| {
        let (before, own) = text[..token.end as usize].split_at(token.start as usize);
        if !result.is_empty() && (before.ends_with(char::is_whitespace) || before.ends_with("*/")) {
            result.push(' ');
        }
        if is_value(token) {
            values += 1;
            result += &format!("${values}");
        } else {
            result += own;
        }
    });
    result
}

fn is_value(token: &Token<'_>) -> bool {
    matches!(token.kind, Kind::String | Kind::BitString | Kind::Number | Kind::Parameter)
}

/// Leaves out the further values of IN and ARRAY, and the further rows of VALUES.
fn significant_tokens(text: &str, visit: &mut dyn FnMut(&Token<'_>)) {
    let folded = text.to_ascii_lowercase();
    let tokens = lexer::split(text, &folded, TOKENS_MAX).unwrap_or_default();
    let mut rest = &tokens[..];
    while let [first, after @ ..] = rest {
        let (opening, item) = match first.symbol() {
            "in" | "array" if after.get(1).is_some_and(is_value) => (2, 1),
            "values" if after[0].symbol() == "(" => {
                (1, after.iter().position(|it| it.symbol() == ")").map_or(0, |end| end + 1))
            }
            _ => (1, 0),
        };
        work::spend(opening + item);
        let kept;
        (kept, rest) = rest.split_at(opening + item);
        kept.iter().filter(|it| it.kind != Kind::End && it.symbol() != ";").for_each(&mut *visit);
        let alike =
            |(a, b): (&Token<'_>, &Token<'_>)| is_value(a) && is_value(b) || a.text == b.text;
        while (1..rest.len()).contains(&item)
            && rest[0].symbol() == ","
            && kept[opening..].iter().zip(&rest[1..]).all(alike)
        {
            rest = &rest[1 + item..];
        }
    }
}
