//! Dictionaries, which turn a token into a lexeme.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_sql_types::search::DictionarySettings;
use quorate_sql_types::{Collation, Oid, Result, SqlError, SqlState, UserTypes, work};

use crate::built_in::{self, SIMPLE_TEMPLATE, SNOWBALL_TEMPLATE, UNACCENT_TEMPLATE};
use crate::options::{self, NamedValue};
use crate::stem::{Stemmer, stemmer_named};
use crate::unaccent;

/// Longer tokens are no words of any language.
const STEMMED_BYTES_MAX: usize = 1000;

/// In ascending order.
type StopWords = &'static [&'static str];

pub(crate) fn stop_words_named(name: &str) -> Option<StopWords> {
    static LISTS: LazyLock<BTreeMap<&str, Vec<&str>>> = LazyLock::new(|| {
        let lines = include_str!("stop_words.txt").lines().filter_map(|line| line.split_once(' '));
        lines.map(|(language, words)| (language, words.split(' ').collect())).collect()
    });
    LISTS.get(name).map(Vec::as_slice)
}

/// A dictionary that is ready for use.
#[derive(Clone, Copy)]
pub struct Dictionary {
    stop_words: StopWords,
    action: Action,
}

/// What happens to all words but the stop words.
#[derive(Clone, Copy)]
enum Action {
    Accept,
    PassOn,
    Stem(Stemmer),
    Unaccent,
}

/// A dictionary's answer for a token.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The next dictionary gets the token.
    Unknown,
    /// The next dictionary gets this text instead.
    Replaced(String),
    /// The token has a position, but no lexeme.
    StopWord,
    /// The token's normal form.
    Lexeme(String),
}

impl Dictionary {
    /// # Errors
    /// 42704 if there is no such dictionary.
    pub fn with_oid(oid: Oid, catalog: Option<&dyn UserTypes>) -> Result<Self> {
        if let Some(settings) = catalog.and_then(|catalog| catalog.search_dictionary(oid)) {
            return Self::new(settings);
        }
        let language = built_in::language_of(oid);
        let action = match oid {
            built_in::SIMPLE_DICTIONARY => Action::Accept,
            built_in::UNACCENT_DICTIONARY => Action::Unaccent,
            _ => Action::Stem(language.ok_or_else(|| missing("dictionary", oid))?.stemmer),
        };
        let stop_words = language.and_then(|language| stop_words_named(language.name));
        Ok(Self { stop_words: stop_words.unwrap_or_default(), action })
    }

    /// # Errors
    /// If the template does not accept the options, and 0A000 if they name a user's file.
    pub fn new(DictionarySettings { template, options }: &DictionarySettings) -> Result<Self> {
        let (title, main_option) = match *template {
            SNOWBALL_TEMPLATE => ("Snowball", "Language"),
            UNACCENT_TEMPLATE => ("Unaccent", "Rules"),
            _ => ("simple dictionary", "Accept"),
        };
        let repeated =
            |option| SqlError::invalid_parameter(format!("multiple {option} parameters"));
        let (mut stop_words, mut action) = (None, None);
        for NamedValue { name, value } in options::parse(options)? {
            if name == "stopwords" && *template != UNACCENT_TEMPLATE {
                let list = if value.is_empty() { Some(&[][..]) } else { stop_words_named(&value) };
                if stop_words.replace(list.ok_or_else(|| own_file(&value, "stop"))?).is_some() {
                    return Err(repeated("StopWords"));
                }
            } else if name != main_option.to_ascii_lowercase() {
                return Err(SqlError::invalid_parameter(format!(
                    "unrecognized {title} parameter: \"{name}\""
                )));
            } else if action.replace(Action::of(*template, &value)?).is_some() {
                return Err(repeated(main_option));
            }
        }
        let action =
            action.or((*template == SIMPLE_TEMPLATE).then_some(Action::Accept)).ok_or_else(
                || SqlError::invalid_parameter(format!("missing {main_option} parameter")),
            )?;
        Ok(Self { stop_words: stop_words.unwrap_or_default(), action })
    }

    /// Looks up one token.
    pub fn lexize(&self, token: &str, locale: Collation) -> Result<Verdict> {
        if let Action::Unaccent = self.action {
            let plain = unaccent(token)?;
            return Ok(if plain == token { Verdict::Unknown } else { Verdict::Replaced(plain) });
        }
        let word = locale.lower(token);
        if word.is_empty() || self.stop_words.binary_search(&word.as_str()).is_ok() {
            return Ok(Verdict::StopWord);
        }
        Ok(match self.action {
            Action::PassOn => Verdict::Unknown,
            Action::Stem(stemmer) if token.len() <= STEMMED_BYTES_MAX => {
                work::spend(8 + 2 * word.len());
                let changed = Some(stemmer(&word)).filter(|stem| !stem.is_empty() && *stem != word);
                let stem = changed.map(Cow::into_owned);
                Verdict::Lexeme(stem.unwrap_or(word))
            }
            _ => Verdict::Lexeme(word),
        })
    }
}

impl Action {
    /// Reads the main option of a template.
    fn of(template: Oid, value: &str) -> Result<Self> {
        match (template, value.to_ascii_lowercase().as_str()) {
            (SNOWBALL_TEMPLATE, _) => stemmer_named(value).map(Self::Stem).ok_or_else(|| {
                let message = format!(
                    "no Snowball stemmer available for language \"{value}\" and encoding \"UTF8\""
                );
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            }),
            (UNACCENT_TEMPLATE, _) if value == "unaccent" => Ok(Self::Unaccent),
            (UNACCENT_TEMPLATE, _) => Err(own_file(value, "rules")),
            (_, "true" | "on" | "1") => Ok(Self::Accept),
            (_, "false" | "off" | "0") => Ok(Self::PassOn),
            _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "accept requires a Boolean value")),
        }
    }
}

fn own_file(name: &str, extension: &str) -> SqlError {
    SqlError::unsupported(format_args!("text search file \"{name}.{extension}\""))
}

pub(crate) fn missing(noun: &str, oid: Oid) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("text search {noun} {oid} does not exist"))
}
