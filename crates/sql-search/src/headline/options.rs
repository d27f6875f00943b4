//! The last argument of `ts_headline`.

use quorate_sql_types::{FormatSettings, Result, SqlError, Type, Typmod, text};

use crate::options::{self, NamedValue};

const MARKER_BYTES_MAX: usize = i16::MAX as usize;

/// How long a headline is, and how it marks matches.
pub struct HeadlineOptions {
    pub(super) min_words: i64,
    pub(super) max_words: i64,
    pub(super) short_word_bytes: i64,
    pub(super) max_fragments: i64,
    pub(super) highlights_all: bool,
    pub(super) start: String,
    pub(super) stop: String,
    pub(super) delimiter: String,
}

impl HeadlineOptions {
    /// The empty text gives the defaults.
    pub fn parse(list: &str) -> Result<Self> {
        let mut options = Self {
            min_words: 15,
            max_words: 35,
            short_word_bytes: 3,
            max_fragments: 0,
            highlights_all: false,
            start: "<b>".into(),
            stop: "</b>".into(),
            delimiter: " ... ".into(),
        };
        for NamedValue { name, value } in options::parse(list)? {
            match name.to_ascii_lowercase().as_str() {
                "minwords" => options.min_words = integer(&value)?,
                "maxwords" => options.max_words = integer(&value)?,
                "shortword" => options.short_word_bytes = integer(&value)?,
                "maxfragments" => options.max_fragments = integer(&value)?,
                "startsel" => options.start = marker("StartSel", value)?,
                "stopsel" => options.stop = marker("StopSel", value)?,
                "fragmentdelimiter" => options.delimiter = marker("FragmentDelimiter", value)?,
                "highlightall" => {
                    let word = value.to_ascii_lowercase();
                    options.highlights_all =
                        matches!(&*word, "1" | "on" | "t" | "true" | "y" | "yes");
                }
                _ => {
                    return Err(SqlError::invalid_parameter(format!(
                        "unrecognized headline parameter: \"{name}\""
                    )));
                }
            }
        }
        Err(SqlError::invalid_parameter(match options {
            Self { highlights_all: true, .. } => return Ok(options),
            Self { min_words, max_words, .. } if min_words >= max_words => {
                "MinWords must be less than MaxWords"
            }
            Self { min_words: ..=0, .. } => "MinWords must be positive",
            Self { short_word_bytes: ..0, .. } => "ShortWord must be >= 0",
            Self { max_fragments: ..0, .. } => "MaxFragments must be >= 0",
            _ => return Ok(options),
        }))
    }
}

fn integer(value: &str) -> Result<i64> {
    let number = text::input(value, Type::INT4, Typmod::NONE, &FormatSettings::default())?;
    Ok(number.as_int().unwrap_or_default())
}

fn marker(name: &str, value: String) -> Result<String> {
    if value.len() > MARKER_BYTES_MAX {
        return Err(SqlError::invalid_parameter(format!("value for \"{name}\" is too long")));
    }
    Ok(value)
}
