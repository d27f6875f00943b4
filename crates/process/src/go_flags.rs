//! Splits a command line as Go's package `flag` does, which etcd and Consul use.
//!
//! A flag has one hyphen or two. Its value follows `=` or is the next word, but a switch takes a value
//! only after `=`. The flags end at `--`, or at the first operand.

use std::fmt;

/// A flag that a program declares.
pub trait Declared {
    /// Whether the flag stands without a value.
    fn is_switch(&self) -> bool;
}

/// One use of a flag.
#[derive(Debug)]
pub struct Given<'a, F> {
    /// Its declaration.
    pub flag: F,
    /// `true` for a switch without a value.
    pub value: &'a str,
}

/// Why a word is not a valid flag. It holds only the name, because a value can be a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyntaxError {
    /// The program has no flag of this name.
    Unknown(String),
    /// The last word is a flag that needs a value.
    NoValue(String),
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(name) => write!(f, "flag provided but not defined: -{name}"),
            Self::NoValue(name) => write!(f, "flag needs an argument: -{name}"),
        }
    }
}

impl std::error::Error for SyntaxError {}

/// The name in a word that has the form of a flag.
pub fn name_in(word: &str) -> Option<&str> {
    let body = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
    body.split('=').next().filter(|_| !body.is_empty())
}

/// Removes the first flag and its value from `words`. `find` looks up a name. Returns `None`, and
/// removes nothing, where the flags end.
///
/// # Errors
/// The flag is unknown, or lacks its value.
pub fn take<'a, F: Declared>(
    words: &mut &'a [String],
    find: impl FnOnce(&str) -> Option<F>,
) -> Result<Option<Given<'a, F>>, SyntaxError> {
    let Some((word, mut rest)) = words.split_first() else { return Ok(None) };
    let Some(name) = name_in(word) else { return Ok(None) };
    let flag = find(name).ok_or_else(|| SyntaxError::Unknown(name.to_owned()))?;
    let value = match word.split_once('=') {
        Some((_, value)) => value,
        None if flag.is_switch() => "true",
        None => rest.split_off_first().ok_or_else(|| SyntaxError::NoValue(name.to_owned()))?,
    };
    *words = rest;
    Ok(Some(Given { flag, value }))
}

/// Accepts the spellings of Go's `strconv.ParseBool`.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}
