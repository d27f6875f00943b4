//! The trigrams of `pg_trgm`: each three successive characters of a padded word in lower case.
//!
//! Indexes store them, so they are a format.

use std::fmt;

use crate::collation::CharClass;
use crate::{Collation, old_crc, work};

pub(crate) const BEFORE_WORD: &str = "  ";
pub(crate) const AFTER_WORD: &str = " ";

/// Three ASCII characters, or a hash of three others. They sort as signed bytes, as on x86.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Trigram(u32);

impl Trigram {
    const SIGNS: u32 = 0x0080_8080;

    fn of(characters: &[u8]) -> Self {
        let [first, second, third, _] = match *characters {
            [first, second, third] => [first, second, third, 0],
            _ => old_crc::checksum(characters).to_le_bytes(),
        };
        Self(u32::from_be_bytes([0, first, second, third]) ^ Self::SIGNS)
    }

    pub(crate) fn bytes(self) -> [u8; 3] {
        let [_, bytes @ ..] = (self.0 ^ Self::SIGNS).to_be_bytes();
        bytes
    }
}

impl fmt::Display for Trigram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.bytes();
        if bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b' ') {
            write!(f, "{}", bytes.escape_ascii())
        } else {
            write!(f, "{:#08x}", self.0 ^ Self::SIGNS)
        }
    }
}

/// What a text is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Similarity {
    /// All of another text.
    Whole,
    /// Its most similar part.
    Word,
    /// Its most similar run of whole words.
    StrictWord,
}

impl Similarity {
    /// The setting with the similarity from which its operator is true.
    pub const fn setting(self) -> &'static str {
        match self {
            Self::Whole => "pg_trgm.similarity_threshold",
            Self::Word => "pg_trgm.word_similarity_threshold",
            Self::StrictWord => "pg_trgm.strict_word_similarity_threshold",
        }
    }

    /// The default of that setting.
    pub const fn default_threshold(self) -> &'static str {
        match self {
            Self::Whole => "0.3",
            Self::Word => "0.6",
            Self::StrictWord => "0.5",
        }
    }
}

/// The similarity of two sets, from the sizes of their intersection and their union.
pub fn ratio(shared: usize, all: usize) -> f32 {
    shared as f32 / all.max(1) as f32
}

/// Visits the trigrams of each word, in their order.
pub fn each_word(text: &str, locale: Collation, mut visit: impl FnMut(&[Trigram])) {
    let (mut padded, mut trigrams) = (String::new(), Vec::new());
    let words = text.split(|character| {
        work::spend(1);
        !locale.is_in(CharClass::Alnum, character)
    });
    for word in words.filter(|word| !word.is_empty()) {
        padded.clear();
        padded.extend([BEFORE_WORD, locale.lower(word).as_str(), AFTER_WORD]);
        trigrams.clear();
        add_windows(&padded, &mut trigrams);
        visit(&trigrams);
    }
}

/// The trigrams of a text, sorted and distinct.
pub fn set_of(text: &str, locale: Collation) -> Vec<Trigram> {
    let mut trigrams = Vec::new();
    each_word(text, locale, |word| trigrams.extend_from_slice(word));
    work::sort(&mut trigrams);
    trigrams.dedup();
    trigrams
}

pub(crate) fn add_windows(padded: &str, trigrams: &mut Vec<Trigram>) {
    let borders = padded.char_indices().map(|(start, _)| start).chain([padded.len()]);
    let windows = work::stepping(borders.clone().zip(borders.skip(3)));
    trigrams.extend(windows.map(|(start, end)| Trigram::of(&padded.as_bytes()[start..end])));
}
