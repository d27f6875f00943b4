//! The names of locales, as PostgreSQL's three providers spell them.

use icu_locale_core::Locale;
use icu_locale_core::subtags::Language;

use super::Collation;
use super::case::CaseRules;
use super::order::SortRules;
use crate::{Result, SqlError, SqlState};

/// glibc looks at spaces, punctuation and symbols only if all else is equal.
const LIBC_KEYWORDS: &str = "-u-ka-shifted-ks-level4-kv-symbol";

/// ICU's older names for keywords and their values, as in `de@collation=phonebook`.
const OLDER_WORDS: [(&str, &str); 22] = [
    ("collation", "co"),
    ("colalternate", "ka"),
    ("colbackwards", "kb"),
    ("colcaselevel", "kc"),
    ("colcasefirst", "kf"),
    ("colnormalization", "kk"),
    ("colnumeric", "kn"),
    ("colreorder", "kr"),
    ("colstrength", "ks"),
    ("maxvariable", "kv"),
    ("calendar", "ca"),
    ("dictionary", "dict"),
    ("phonebook", "phonebk"),
    ("traditional", "trad"),
    ("non-ignorable", "noignore"),
    ("yes", "true"),
    ("no", "false"),
    ("primary", "level1"),
    ("secondary", "level2"),
    ("tertiary", "level3"),
    ("quaternary", "level4"),
    ("identical", "identic"),
];

/// A locale of the C library.
enum LibcLocale {
    C,
    /// `C.UTF-8`.
    Unicode,
    Language(SortRules),
}

impl LibcLocale {
    /// Reads `language[_REGION][.encoding][@modifier]`.
    fn parse(name: &str) -> Option<Self> {
        let (name, modifier) = name.split_once('@').unwrap_or((name, ""));
        let (place, encoding) = name.split_once('.').map_or((name, None), |(a, b)| (a, Some(b)));
        if encoding.is_some_and(|name| !name.replace('-', "").eq_ignore_ascii_case("utf8")) {
            return None;
        }
        if place.eq_ignore_ascii_case("C") || place.eq_ignore_ascii_case("POSIX") {
            return Some(if encoding.is_some() { Self::Unicode } else { Self::C });
        }
        let script = match modifier {
            "" | "euro" => "",
            "latin" => "-Latn",
            "cyrillic" => "-Cyrl",
            _ => return None,
        };
        let (language, region) = place.split_once('_')?;
        let is_plain = region.len() == 2 && language.bytes().all(|byte| byte.is_ascii_alphabetic());
        let tag = format!("{language}{script}-{region}{LIBC_KEYWORDS}");
        SortRules::parse(&tag).ok().filter(|_| is_plain).map(Self::Language)
    }
}

impl Collation {
    /// The locale that the provider `libc` knows by this name, such as `en_US.UTF-8`.
    pub fn of_libc(name: &str) -> Option<Self> {
        Some(match LibcLocale::parse(name)? {
            LibcLocale::C => Self::C,
            LibcLocale::Unicode => Self { case: CaseRules::libc(Language::UNKNOWN), ..Self::C },
            LibcLocale::Language(rules) => {
                Self { order: Some(rules), case: CaseRules::libc(rules.language), ..Self::C }
            }
        })
    }

    /// The locale that the provider `builtin` knows by this name.
    pub fn of_builtin(name: &str) -> Option<Self> {
        let case = match name {
            "C" => CaseRules::Ascii,
            "C.UTF-8" => CaseRules::Simple,
            "PG_UNICODE_FAST" => CaseRules::Full,
            _ => return None,
        };
        Some(Self { case, ..Self::C })
    }

    /// The locale with this language tag, such as `de-u-co-phonebk`.
    ///
    /// # Errors
    /// 22023 for an invalid tag, and 0A000 for a setting that ICU4X lacks.
    pub fn of_icu(tag: &str) -> Result<Self> {
        let rules = SortRules::parse(tag)?;
        Ok(Self { order: Some(rules), case: CaseRules::icu(rules.language), ..Self::C })
    }

    /// With the case and the classes of another, as `LC_CTYPE` chooses them.
    #[must_use]
    pub fn with_case_of(self, other: Self) -> Self {
        Self { case: other.case, ..self }
    }

    /// The language of its order, such as `en` or `und`. The order of bytes has none.
    pub fn language(&self) -> Option<&str> {
        self.order.as_ref().map(|rules| rules.language.as_str())
    }
}

/// The standard form of an ICU locale, which may have the older form `de_DE@collation=phonebook`.
///
/// # Errors
/// 22023 if it has neither form.
pub fn icu_language_tag(name: &str) -> Result<String> {
    let lower = name.to_ascii_lowercase();
    let (place, keywords) = lower.split_once('@').unwrap_or((&lower, ""));
    let mut tag = match place.split('.').next().unwrap_or_default() {
        "" | "root" => "und".to_owned(),
        place => place.replace('_', "-"),
    };
    if !keywords.is_empty() {
        tag.push_str("-u");
    }
    for word in keywords.split([';', '=']).filter(|word| !word.is_empty()) {
        let newer = OLDER_WORDS.iter().find(|(older, _)| *older == word);
        tag.extend(["-", newer.map_or(word, |(_, newer)| newer)]);
    }
    Locale::try_from_str(&tag).map(|locale| locale.to_string()).map_err(|_| {
        let message = format!("could not convert locale name \"{name}\" to language tag");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            .with_hint("A language tag looks like en-US or de-u-co-phonebk.")
    })
}
