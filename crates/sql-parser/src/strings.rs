//! Supports `standard_conforming_strings = off`.
//!
//! Statements are cached by their text, and the catalog stores texts that other sessions parse again. So
//! the meaning of a text must not depend on a setting. A text is therefore translated where it arrives,
//! and everything else knows only standard strings:
//!
//! ```text
//! SELECT 'it\'s', 'C:\\dir', x
//! SELECT 'it''s', 'C:\dir' , x
//! ```
//!
//! Spaces fill up each shortened string, so the position of an error also fits the original text.

use std::borrow::Cow;

use quorate_sql_types::{Result, StringSyntax};

use crate::lexer;

/// The text with the same meaning in the standard syntax.
///
/// # Errors
/// Those of an invalid token.
#[inline]
pub fn with_standard_strings(text: &str, syntax: StringSyntax) -> Result<Cow<'_, str>> {
    if syntax == StringSyntax::Standard {
        return Ok(text.into());
    }
    translate(text).map(Cow::Owned)
}

#[cold]
fn translate(text: &str) -> Result<String> {
    let (mut translated, mut copied) = (String::with_capacity(text.len()), 0);
    lexer::each_plain_string(text, &mut |span, content| {
        let written = &text[span.clone()];
        if written.contains('\\') {
            let standard = StringSyntax::Standard.quote(content);
            let saved = written.chars().count() - standard.chars().count();
            translated.extend([&text[copied..span.start], &standard, &" ".repeat(saved)]);
            copied = span.end;
        }
    })?;
    Ok(translated + &text[copied..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TOKENS_MAX;

    /// Each token's text and position.
    fn tokens(text: &str) -> Option<Vec<(String, u32)>> {
        let folded = text.to_ascii_lowercase();
        let tokens = lexer::split(text, &folded, TOKENS_MAX).ok()?;
        Some(tokens.iter().map(|token| (token.text.to_string(), token.position)).collect())
    }

    /// Tries all short strings of the characters that matter.
    #[test]
    fn a_translated_string_means_the_same_as_with_the_prefix_e() {
        let alphabet = ['\'', '\\', '\n', 'n', '4', '7', 'é'];
        for length in 0..=5 {
            for number in 0..alphabet.len().pow(length) {
                let digit = |place| number / alphabet.len().pow(place) % alphabet.len();
                let content = String::from_iter((0..length).map(|place| alphabet[digit(place)]));
                let plain = format!(" '{content}' x");
                let translated = with_standard_strings(&plain, StringSyntax::Escapes);
                let found = translated.ok().and_then(|text| tokens(&text));
                // Further strings in the text would lack the prefix.
                if let Some([string, rest @ ..]) = tokens(&format!("E'{content}' x")).as_deref()
                    && rest.len() == 2
                {
                    assert_eq!(found, Some([&[(string.0.clone(), 2)], rest].concat()), "{plain}");
                }
            }
        }
    }
}
