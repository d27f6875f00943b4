//! The order of a language, on ICU4X.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_collator::{CollatorBorrowed, CollatorPreferences};
use icu_locale_core::Locale;
use icu_locale_core::subtags::{Language, Region, Script};

use crate::{Result, SqlError};

/// The collators that each thread keeps.
const CACHED_MAX: usize = 8;

/// The keywords of a language tag that change the order, with their values.
const KEYWORDS: [(&str, &[&str]); 7] = [
    ("co", &VARIANTS),
    ("ka", &["noignore", "shifted"]),
    ("kc", &["false", "true"]),
    ("kf", &["false", "lower", "upper"]),
    ("kn", &["false", "true"]),
    ("ks", &["level1", "level2", "level3", "level4", "identic"]),
    ("kv", &["space", "punct", "symbol", "currency"]),
];
const VARIANTS: [&str; 12] = [
    "standard", "compat", "dict", "emoji", "eor", "phonebk", "phonetic", "pinyin", "stroke",
    "trad", "unihan", "zhuyin",
];
/// These change the order too, but ICU4X lacks them.
const UNSUPPORTED_KEYWORDS: [&str; 3] = ["kb", "kr", "va"];

/// The parts of a language tag that decide the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SortRules {
    pub(super) language: Language,
    script: Option<Script>,
    region: Option<Region>,
    /// For each of [`KEYWORDS`]: the place of its value, counted from 1, or 0 if the tag lacks it.
    choices: [u8; KEYWORDS.len()],
}

impl SortRules {
    /// Reads a language tag such as `de-u-ks-level2`.
    pub(super) fn parse(tag: &str) -> Result<Self> {
        let invalid = || SqlError::invalid_parameter(format!("invalid ICU locale \"{tag}\""));
        let Locale { id, extensions } = Locale::try_from_str(tag).map_err(|_| invalid())?;
        let mut choices = [0; KEYWORDS.len()];
        for (key, value) in extensions.unicode.keywords.iter() {
            let (key, value) = (key.as_str(), value.to_string());
            let value = if value.is_empty() { "true" } else { &value };
            let unsupported = || SqlError::unsupported(format_args!("ICU's setting {key}-{value}"));
            if UNSUPPORTED_KEYWORDS.contains(&key) {
                return Err(unsupported());
            }
            // Other keywords, such as a calendar, mean nothing to a collation.
            let Some(place) = KEYWORDS.iter().position(|(known, _)| *known == key) else {
                continue;
            };
            let choice = KEYWORDS[place].1.iter().position(|known| *known == value);
            let refusal = || if key == "co" { unsupported() } else { invalid() };
            choices[place] = 1 + choice.ok_or_else(refusal)? as u8;
        }
        Ok(Self { language: id.language, script: id.script, region: id.region, choices })
    }

    fn keywords(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let chosen = KEYWORDS.into_iter().zip(self.choices).filter(|(_, choice)| *choice > 0);
        chosen.map(|((key, values), choice)| (key, values[usize::from(choice) - 1]))
    }

    pub(super) fn collator(self) -> Rc<CollatorBorrowed<'static>> {
        thread_local! {
            static CACHE: RefCell<Vec<(SortRules, Rc<CollatorBorrowed<'static>>)>> =
                const { RefCell::new(Vec::new()) };
        }
        CACHE.with_borrow_mut(|cache| {
            if let Some((_, collator)) = cache.iter().find(|(rules, _)| *rules == self) {
                return Rc::clone(collator);
            }
            let collator = Rc::new(self.build());
            cache.truncate(CACHED_MAX - 1);
            cache.insert(0, (self, Rc::clone(&collator)));
            collator
        })
    }

    fn build(self) -> CollatorBorrowed<'static> {
        // ICU4X takes `co`, `kf` and `kn` from the tag, and the other keywords as options.
        let locale = Locale::try_from_str(&self.to_string()).expect("the rules print a valid tag");
        let mut options = CollatorOptions::default();
        for keyword in self.keywords() {
            match keyword {
                ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
                ("ka", _) => options.alternate_handling = Some(AlternateHandling::NonIgnorable),
                ("kc", "true") => options.case_level = Some(CaseLevel::On),
                ("ks", "level1") => options.strength = Some(Strength::Primary),
                ("ks", "level2") => options.strength = Some(Strength::Secondary),
                ("ks", "level4") => options.strength = Some(Strength::Quaternary),
                ("ks", "identic") => options.strength = Some(Strength::Identical),
                ("kv", "space") => options.max_variable = Some(MaxVariable::Space),
                ("kv", "symbol") => options.max_variable = Some(MaxVariable::Symbol),
                ("kv", "currency") => options.max_variable = Some(MaxVariable::Currency),
                _ => {}
            }
        }
        CollatorBorrowed::try_new(CollatorPreferences::from(&locale), options)
            .expect("a language without data has the root order")
    }
}

impl fmt::Display for SortRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.language)?;
        self.script.iter().try_for_each(|script| write!(f, "-{script}"))?;
        self.region.iter().try_for_each(|region| write!(f, "-{region}"))?;
        if self.keywords().next().is_some() {
            f.write_str("-u")?;
        }
        self.keywords().try_for_each(|(key, value)| write!(f, "-{key}-{value}"))
    }
}
