//! Declares flags, and reads them as Go's package `flag` does.

use quorate_process::go_flags::{self, Declared, Given, SyntaxError, parse_bool};

/// A flag of a command. An empty text is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flag {
    pub(crate) name: &'static str,
    /// Stands for the value in the help. A switch has none.
    pub(super) placeholder: &'static str,
    pub(crate) help: &'static str,
    pub(super) default: &'static str,
    pub(crate) variable: &'static str,
    pub(crate) class: Class,
}

/// What becomes of a flag and its variable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// The command reads it.
    Obeyed,
    /// It limits no access, chooses no target and changes no answer, and has no effect.
    Tunes,
    /// The command does not run if the flag asks for this feature.
    Refused(&'static str),
}

impl Flag {
    /// `-name`, or `-name=false`.
    pub const fn switch(name: &'static str, help: &'static str) -> Self {
        Self::value(name, "", help)
    }

    /// `-name VALUE`, or `-name=VALUE`.
    pub const fn value(name: &'static str, placeholder: &'static str, help: &'static str) -> Self {
        Self { name, placeholder, help, default: "", variable: "", class: Class::Obeyed }
    }

    /// Sets the value that applies without the flag and its variable.
    #[must_use]
    pub const fn default(self, default: &'static str) -> Self {
        Self { default, ..self }
    }

    /// Names the environment variable that stands in for the flag.
    #[must_use]
    pub const fn variable(self, variable: &'static str) -> Self {
        Self { variable, ..self }
    }

    pub(crate) const fn tunes(self) -> Self {
        Self { class: Class::Tunes, ..self }
    }

    pub(crate) const fn refused(self, feature: &'static str) -> Self {
        Self { class: Class::Refused(feature), ..self }
    }
}

impl Declared for &Flag {
    fn is_switch(&self) -> bool {
        self.placeholder.is_empty()
    }
}

pub(super) fn asks_for_help(word: &str) -> bool {
    ["-h", "-help", "--help"].contains(&word)
}

/// Why the words do not lead to a run of the command.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    /// The user wants the help instead.
    #[error("help requested")]
    Help,
    /// A flag is unknown, or lacks its value.
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    /// A switch has a value that is not boolean.
    #[error("invalid boolean value {value:?} for -{flag}: use true or false")]
    Switch {
        /// The name, without hyphens.
        flag: &'static str,
        /// The text after `=`.
        value: String,
    },
}

/// One use of a flag.
#[derive(Debug)]
pub struct Setting {
    /// The name, without hyphens.
    pub flag: &'static str,
    /// `true` for a switch without a value.
    pub value: String,
}

/// The words after the name of a command.
#[derive(Debug)]
pub struct Arguments {
    /// The flags, in the order of their use.
    pub settings: Vec<Setting>,
    /// All other words.
    pub operands: Vec<String>,
}

impl Arguments {
    /// Separates flags from operands. Flags come first, so that an operand such as a child's argument
    /// can begin with a hyphen.
    pub fn parse(flags: &[Flag], mut words: &[String]) -> Result<Self, FlagError> {
        let find = |name: &str| flags.iter().find(|flag| flag.name == name);
        let mut settings = Vec::new();
        loop {
            if words.first().is_some_and(|word| asks_for_help(word)) {
                return Err(FlagError::Help);
            }
            let Some(Given { flag, value }) = go_flags::take(&mut words, find)? else { break };
            if flag.is_switch() && parse_bool(value).is_none() {
                return Err(FlagError::Switch { flag: flag.name, value: value.to_owned() });
            }
            settings.push(Setting { flag: flag.name, value: value.to_owned() });
        }
        let operands = match words {
            [separator, rest @ ..] if separator == "--" => rest,
            all => all,
        };
        Ok(Self { settings, operands: operands.to_vec() })
    }
}
