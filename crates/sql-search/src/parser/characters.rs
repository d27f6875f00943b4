//! The classes of characters, as the parser sees them.

use icu_properties::props::{Alphabetic, GeneralCategory};
use icu_properties::{CodePointMapData, CodePointSetData};
use quorate_sql_types::collation::CharClass;
use quorate_sql_types::{Collation, work};

/// Signs of Tibetan, Balinese, Sundanese and Rejang that take space, but continue a word.
const SPACING_MARKS: [char; 5] = ['\u{F3E}', '\u{F3F}', '\u{1B44}', '\u{1BAA}', '\u{A953}'];

#[derive(Clone, Copy)]
pub(super) struct Classes(pub Collation);

impl Classes {
    /// The locale C takes everything beyond ASCII for a letter. PostgreSQL's parser asks the C library
    /// for all other locales, and that counts the digits of other scripts as letters.
    pub(super) fn is_letter(self, character: char) -> bool {
        if character.is_ascii() {
            return character.is_ascii_alphabetic();
        }
        self.0.has_ascii_case()
            || CodePointSetData::new::<Alphabetic>().contains(character)
            || category(character) == GeneralCategory::DecimalNumber
    }

    pub(super) fn is_alphanumeric(self, character: char) -> bool {
        character.is_ascii_digit() || self.is_letter(character)
    }

    pub(super) fn continues_word(self, character: char) -> bool {
        use GeneralCategory::{EnclosingMark, Format, NonspacingMark};
        self.is_alphanumeric(character)
            || !character.is_ascii()
                && (matches!(category(character), NonspacingMark | EnclosingMark | Format)
                    || SPACING_MARKS.contains(&character))
    }

    pub(super) fn is_space(self, character: char) -> bool {
        self.0.is_in(CharClass::Space, character)
    }
}

fn category(character: char) -> GeneralCategory {
    CodePointMapData::<GeneralCategory>::new().get(character)
}

/// What follows any number of accepted characters.
pub(crate) fn skip(text: &str, accepts: impl Fn(char) -> bool) -> &str {
    let end = work::stepping(text.char_indices()).find(|(_, character)| !accepts(*character));
    &text[end.map_or(text.len(), |(offset, _)| offset)..]
}

/// The same for at least one.
pub(super) fn skip_some(text: &str, accepts: impl Fn(char) -> bool) -> Option<&str> {
    Some(skip(text, accepts)).filter(|rest| rest.len() < text.len())
}

pub(crate) fn skip_one(text: &str) -> &str {
    &text[text.chars().next().map_or(0, char::len_utf8)..]
}

pub(super) fn digits(text: &str) -> Option<&str> {
    skip_some(text, |character| character.is_ascii_digit())
}

/// The text without its end `rest`.
pub(crate) fn before<'a>(text: &'a str, rest: &str) -> &'a str {
    &text[..text.len() - rest.len()]
}
