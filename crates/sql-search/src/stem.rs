//! The stemmers of PostgreSQL 18.
//!
//! It took Snowball between the releases 2.2 and 3.0. Most languages equal one of the two. Five have
//! only some of the newer rules, so their functions add to or subtract from a release.

use std::borrow::Cow;

use snowball_2::Algorithm as Older;
use snowball_3::Algorithm as Newer;

/// Takes a word in lower case.
pub(crate) type Stemmer = fn(&str) -> Cow<'_, str>;

pub(crate) struct Language {
    pub name: &'static str,
    pub stemmer: Stemmer,
}

/// Their places decide the OIDs of their dictionaries and configurations, so add only at the end.
pub(crate) const LANGUAGES: &[Language] = &[
    Language { name: "arabic", stemmer: |word| older(Older::Arabic, word) },
    Language { name: "armenian", stemmer: |word| older(Older::Armenian, word) },
    Language { name: "basque", stemmer: |word| older(Older::Basque, word) },
    Language { name: "catalan", stemmer: |word| older(Older::Catalan, word) },
    Language { name: "danish", stemmer: |word| older(Older::Danish, word) },
    Language { name: "dutch", stemmer: |word| newer(Newer::Dutch_porter, word) },
    Language { name: "english", stemmer: english },
    Language { name: "estonian", stemmer: |word| newer(Newer::Estonian, word) },
    Language { name: "finnish", stemmer: |word| older(Older::Finnish, word) },
    Language { name: "french", stemmer: french },
    Language { name: "german", stemmer: german },
    Language { name: "greek", stemmer: |word| newer(Newer::Greek, word) },
    Language { name: "hindi", stemmer: |word| older(Older::Hindi, word) },
    Language { name: "hungarian", stemmer: |word| older(Older::Hungarian, word) },
    Language { name: "indonesian", stemmer: |word| older(Older::Indonesian, word) },
    Language { name: "irish", stemmer: |word| older(Older::Irish, word) },
    Language { name: "italian", stemmer: |word| older(Older::Italian, word) },
    Language { name: "lithuanian", stemmer: |word| older(Older::Lithuanian, word) },
    Language { name: "nepali", stemmer: |word| older(Older::Nepali, word) },
    Language { name: "norwegian", stemmer: |word| older(Older::Norwegian, word) },
    Language { name: "portuguese", stemmer: |word| older(Older::Portuguese, word) },
    Language { name: "romanian", stemmer: |word| newer(Newer::Romanian, word) },
    Language { name: "russian", stemmer: |word| older(Older::Russian, word) },
    Language { name: "serbian", stemmer: |word| older(Older::Serbian, word) },
    Language { name: "spanish", stemmer: |word| older(Older::Spanish, word) },
    Language { name: "swedish", stemmer: swedish },
    Language { name: "tamil", stemmer: |word| older(Older::Tamil, word) },
    Language { name: "turkish", stemmer: turkish },
    Language { name: "yiddish", stemmer: |word| newer(Newer::Yiddish, word) },
];

pub(crate) fn stemmer_named(name: &str) -> Option<Stemmer> {
    // Porter's first algorithm for English has no built-in dictionary.
    if name.eq_ignore_ascii_case("porter") {
        return Some(|word| older(Older::Porter, word));
    }
    Some(LANGUAGES.iter().find(|language| language.name.eq_ignore_ascii_case(name))?.stemmer)
}

fn older(algorithm: Older, word: &str) -> Cow<'_, str> {
    snowball_2::Stemmer::create(algorithm).stem(word)
}

fn newer(algorithm: Newer, word: &str) -> Cow<'_, str> {
    snowball_3::Stemmer::create(algorithm).stem(word)
}

/// The older rules, but "added", "egged" and "offing" keep their double letters.
fn english(word: &str) -> Cow<'_, str> {
    let (stem, word) = (older(Older::English, word), word.strip_prefix('\'').unwrap_or(word));
    match word.as_bytes() {
        [b'a' | b'e' | b'o', second, third, ..]
            if stem.len() == 2 && second == third && b"bdfgmnprt".contains(second) =>
        {
            word[..3].into()
        }
        _ => stem,
    }
}

/// The older rules, after an elision such as "l'".
fn french(word: &str) -> Cow<'_, str> {
    match word.split_once('\'') {
        Some(("c" | "d" | "j" | "l" | "m" | "n" | "s" | "t" | "qu", rest)) if !rest.is_empty() => {
            older(Older::French, rest)
        }
        _ => older(Older::French, word),
    }
}

/// The newer rules, but the ending "et" stays. No other rule tells it from "eb", so it passes in
/// that disguise. A stem keeps its "b"s in their order, which shows the letters to restore.
fn german(word: &str) -> Cow<'_, str> {
    let disguised = word.replace("et", "eb");
    let mut originals =
        disguised.match_indices('b').map(|(offset, _)| char::from(word.as_bytes()[offset]));
    let restore = |letter| if letter == 'b' { originals.next().unwrap_or(letter) } else { letter };
    newer(Newer::German, &disguised).chars().map(restore).collect()
}

/// The newer rules, but the ending "et" stays.
fn swedish(word: &str) -> Cow<'_, str> {
    let stem = older(Older::Swedish, word);
    if stem.ends_with("et") || stem.ends_with("ets") { stem } else { newer(Newer::Swedish, word) }
}

/// The older rules, without the suffix of a proper name.
fn turkish(word: &str) -> Cow<'_, str> {
    older(Older::Turkish, word.split_once('\'').map_or(word, |(name, _)| name))
}
