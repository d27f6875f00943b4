//! Upper and lower case.

use std::borrow::Cow;
use std::fmt;

use icu_casemap::CaseMapper;
use icu_casemap::options::{LeadingAdjustment, TitlecaseOptions};
use icu_locale_core::LanguageIdentifier;
use icu_locale_core::subtags::Language;
use icu_properties::CodePointMapData;
use icu_properties::props::WordBreak;

use super::{CharClass, Collation};
use crate::work::{self, stepping};

/// Long text is converted in pieces of about this size, with a checkpoint before each.
const PIECE_BYTES: usize = 4096;
const TURKIC: [&str; 2] = ["tr", "az"];
/// The languages whose case differs from Unicode's default.
const TAILORED: [&str; 6] = ["tr", "az", "lt", "el", "hy", "nl"];

/// Whose case and classes of characters apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CaseRules {
    #[default]
    Ascii,
    /// One character for one, as in glibc.
    Libc(Language),
    /// One character for one, as in PostgreSQL's own `C.UTF-8`.
    Simple,
    /// A character can become several, as `ß` becomes `SS`. This is `PG_UNICODE_FAST`.
    Full,
    /// The same, with the rules of a language.
    Icu(Language),
}

#[derive(Clone, Copy, PartialEq)]
enum Case {
    Lower,
    Upper,
    Folded,
}

impl CaseRules {
    pub(super) fn libc(language: Language) -> Self {
        Self::Libc(if TURKIC.contains(&language.as_str()) { language } else { Language::UNKNOWN })
    }

    pub(super) fn icu(language: Language) -> Self {
        Self::Icu(if TAILORED.contains(&language.as_str()) { language } else { Language::UNKNOWN })
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        Some(match text.split_once(':').unwrap_or((text, "")) {
            ("ascii", "") => Self::Ascii,
            ("simple", "") => Self::Simple,
            ("full", "") => Self::Full,
            ("libc", language) => Self::libc(language.parse().ok()?),
            ("icu", language) => Self::icu(language.parse().ok()?),
            _ => return None,
        })
    }

    fn language(self) -> Language {
        match self {
            Self::Libc(language) | Self::Icu(language) => language,
            Self::Ascii | Self::Simple | Self::Full => Language::UNKNOWN,
        }
    }

    fn is_turkic(self) -> bool {
        TURKIC.contains(&self.language().as_str())
    }

    fn convert(self, text: &str, case: Case) -> String {
        if self == Self::Ascii || (text.is_ascii() && !self.is_turkic()) {
            return if case == Case::Upper {
                text.to_ascii_uppercase()
            } else {
                text.to_ascii_lowercase()
            };
        }
        if let Self::Libc(_) | Self::Simple = self {
            return stepping(text.chars()).map(|c| self.convert_char(c, case)).collect();
        }
        pieces(text).map(|piece| self.convert_fully(piece, case)).collect()
    }

    fn convert_char(self, c: char, case: Case) -> char {
        let mapper = CaseMapper::new();
        match (self, case, c) {
            (Self::Ascii, Case::Upper, _) => c.to_ascii_uppercase(),
            (Self::Ascii, ..) => c.to_ascii_lowercase(),
            (Self::Libc(_), Case::Upper, 'i') if self.is_turkic() => 'İ',
            (Self::Libc(_), Case::Lower | Case::Folded, 'I') if self.is_turkic() => 'ı',
            (_, Case::Upper, _) => mapper.simple_uppercase(c),
            // The C library cannot fold.
            (Self::Libc(_), ..) | (_, Case::Lower, _) => mapper.simple_lowercase(c),
            (_, Case::Folded, _) => mapper.simple_fold(c),
        }
    }

    fn convert_fully(self, text: &str, case: Case) -> Cow<'_, str> {
        let (mapper, language) = (CaseMapper::new(), LanguageIdentifier::from(self.language()));
        work::spend(text.len());
        match case {
            Case::Lower => mapper.lowercase_to_string(text, &language),
            Case::Upper => mapper.uppercase_to_string(text, &language),
            Case::Folded if self.is_turkic() => mapper.fold_turkic_string(text),
            Case::Folded => mapper.fold_string(text),
        }
    }
}

/// Cuts after spaces, because the case of a letter can depend on the rest of its word.
fn pieces(mut text: &str) -> impl Iterator<Item = &str> {
    /// No real word is this long.
    const PIECE_BYTES_MAX: usize = 16 * PIECE_BYTES;
    std::iter::from_fn(move || {
        let longest = text.floor_char_boundary(PIECE_BYTES_MAX);
        let space = text.bytes().take(longest).skip(PIECE_BYTES).position(|byte| byte == b' ');
        let piece;
        (piece, text) = text.split_at(space.map_or(longest, |at| PIECE_BYTES + at + 1));
        (!piece.is_empty()).then_some(piece)
    })
}

impl fmt::Display for CaseRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ascii => f.write_str("ascii"),
            Self::Libc(language) => write!(f, "libc:{language}"),
            Self::Simple => f.write_str("simple"),
            Self::Full => f.write_str("full"),
            Self::Icu(language) => write!(f, "icu:{language}"),
        }
    }
}

impl Collation {
    /// SQL's `lower`.
    pub fn lower(self, text: &str) -> String {
        self.case.convert(text, Case::Lower)
    }

    /// SQL's `upper`.
    pub fn upper(self, text: &str) -> String {
        self.case.convert(text, Case::Upper)
    }

    /// SQL's `casefold`.
    pub fn fold(self, text: &str) -> String {
        self.case.convert(text, Case::Folded)
    }

    /// The lower and the upper case of a single character, as regular expressions need them.
    pub fn cases_of(self, c: char) -> [char; 2] {
        [Case::Lower, Case::Upper].map(|case| self.case.convert_char(c, case))
    }

    /// SQL's `initcap`.
    pub fn capitalize(self, mut text: &str) -> String {
        let mut result = String::with_capacity(text.len());
        while let Some(first) = text.chars().next() {
            let word;
            (word, text) = text.split_at(self.word_length(text).max(first.len_utf8()));
            if let CaseRules::Full | CaseRules::Icu(_) = self.case {
                let mut parts = pieces(word);
                result.extend(parts.next().map(|head| self.title(head)));
                result.extend(parts.map(|rest| self.lower(rest)));
            } else {
                result.push(self.case.convert_char(first, Case::Upper));
                result.push_str(&self.lower(&word[first.len_utf8()..]));
            }
        }
        result
    }

    fn title(self, word: &str) -> String {
        let mut options = TitlecaseOptions::default();
        options.leading_adjustment = Some(match self.case {
            CaseRules::Icu(_) => LeadingAdjustment::Auto,
            _ => LeadingAdjustment::None,
        });
        let language = LanguageIdentifier::from(self.case.language());
        let mapper = icu_casemap::TitlecaseMapper::new();
        mapper.titlecase_segment_to_string(word, &language, options).into_owned()
    }

    /// The bytes of the word with which the text starts. That may be none.
    fn word_length(self, text: &str) -> usize {
        if let CaseRules::Icu(_) = self.case {
            return unicode_word_length(text);
        }
        let mut chars = stepping(text.char_indices());
        chars.find(|(_, c)| !self.is_in(CharClass::Alnum, *c)).map_or(text.len(), |(at, _)| at)
    }
}

/// Follows Unicode's rules for words, as far as they concern scripts with case. So `o'neil` and
/// `a_b` are one word each.
fn unicode_word_length(text: &str) -> usize {
    let kinds = CodePointMapData::<WordBreak>::new();
    let is_letter = |kind| matches!(kind, WordBreak::ALetter | WordBreak::HebrewLetter);
    let mut chars = stepping(text.char_indices()).map(|(at, c)| (at, kinds.get(c))).peekable();
    let mut previous = WordBreak::Other;
    while let Some((at, kind)) = chars.next() {
        let next = chars.peek().map_or(WordBreak::Other, |(_, next)| *next);
        let joins_letters = is_letter(previous) && is_letter(next);
        let joins_digits = previous == WordBreak::Numeric && next == WordBreak::Numeric;
        let continues = match kind {
            WordBreak::Extend | WordBreak::Format | WordBreak::ZWJ if at > 0 => continue,
            WordBreak::Numeric | WordBreak::ExtendNumLet => true,
            WordBreak::MidLetter => joins_letters && !text[at..].starts_with(':'),
            WordBreak::MidNum => joins_digits,
            WordBreak::MidNumLet | WordBreak::SingleQuote => joins_letters || joins_digits,
            _ => is_letter(kind),
        };
        if !continues {
            return at;
        }
        previous = kind;
    }
    text.len()
}
