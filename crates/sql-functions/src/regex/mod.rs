//! PostgreSQL's regular expressions.
//!
//! A library decides whether a match exists. It cannot tell where: it prefers the first alternative
//! that matches, while PostgreSQL takes the longest or shortest match, and then divides it among the
//! groups. Nor does it have lookaround. For these we simulate a Thompson automaton, in which each
//! part of the pattern is a range of instructions that can also run alone.

mod compile;
mod parse;
mod run;
mod screen;
mod set;
mod trigrams;
mod verify;

use quorate_sql_types::{Collation, Result, SqlError, SqlState};

pub(crate) use compile::Regex;
pub(crate) use run::Matcher;
pub(crate) use trigrams::required_trigrams;

#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Flags {
    ignore_case: bool,
    /// `.` and `[^x]` do not match a newline.
    stop_at_newline: bool,
    /// `^` and `$` match at newlines too.
    anchor_lines: bool,
    /// White space and comments in the pattern mean nothing.
    expanded: bool,
    literal: bool,
    /// Decides case, classes and words.
    collation: Collation,
}

impl Flags {
    /// # Errors
    /// 0A000 for a nondeterministic collation.
    pub(crate) fn new(collation: Collation) -> Result<Self> {
        if !collation.is_deterministic() {
            let message = "nondeterministic collations are not supported for regular expressions";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(Self { collation, ..Self::default() })
    }

    /// Returns whether the letter is a flag.
    pub(crate) fn set(&mut self, letter: char) -> Result<bool> {
        match letter {
            'i' | 'c' => self.ignore_case = letter == 'i',
            'x' | 't' => self.expanded = letter == 'x',
            'q' => self.literal = true,
            'n' | 'm' | 'p' | 'w' | 's' => {
                self.stop_at_newline = "nmp".contains(letter);
                self.anchor_lines = "nmw".contains(letter);
            }
            'b' | 'e' => {
                return Err(SqlError::unsupported(format_args!(
                    "regular expression option \"{letter}\""
                )));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// `text ~ pattern` in the collation C.
///
/// # Errors
/// 2201B for an invalid pattern.
pub fn matches_regex(text: &str, pattern: &str) -> Result<bool> {
    let regex = Regex::cached(pattern, Flags::default())?;
    Matcher::new(&regex, text, 0).is_match()
}

fn invalid(problem: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_REGULAR_EXPRESSION,
        format!("invalid regular expression: {problem}"),
    )
}

/// Whether an error blames the pattern, and not a feature or a limit of ours.
pub(crate) fn blames_pattern(error: &SqlError) -> bool {
    error.code != SqlState::FEATURE_NOT_SUPPORTED && error.message != too_complex().message
}

fn too_complex() -> SqlError {
    invalid("regular expression is too complex")
}
