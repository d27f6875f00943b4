//! Declares flags, and reads them as Go's package `flag` does.

use quorate_consul_catalog::formats::parse_bool;

/// A flag of a command. An empty text is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flag {
    pub(crate) name: &'static str,
    /// Stands for the value in the help. A switch has none.
    pub(super) placeholder: &'static str,
    pub(super) help: &'static str,
    pub(super) default: &'static str,
    pub(super) variable: &'static str,
}

impl Flag {
    /// `-name`, or `-name=false`.
    pub const fn switch(name: &'static str, help: &'static str) -> Self {
        Self::value(name, "", help)
    }

    /// `-name VALUE`, or `-name=VALUE`.
    pub const fn value(name: &'static str, placeholder: &'static str, help: &'static str) -> Self {
        Self { name, placeholder, help, default: "", variable: "" }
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
}

pub(super) fn asks_for_help(word: &str) -> bool {
    ["-h", "-help", "--help"].contains(&word)
}

/// Where flags may stand.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Placement {
    /// As in Go, so that a value or a child's argument can begin with a hyphen.
    BeforeOperands,
    /// Also between and after the operands.
    Anywhere,
}

/// Why the words do not lead to a run of the command.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    /// The user wants the help instead.
    #[error("help requested")]
    Help,
    /// The command has no flag of this name.
    #[error("flag provided but not defined: -{0}")]
    Unknown(String),
    /// The last word is a flag that needs a value.
    #[error("flag needs an argument: -{0}")]
    NoValue(&'static str),
    /// A switch has a value that is not boolean.
    #[error("invalid boolean value {value:?} for -{flag}")]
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
    pub(super) operands_before: usize,
}

/// The words after the name of a command.
#[derive(Debug, Default)]
pub struct Arguments {
    /// The flags, in the order of their use.
    pub settings: Vec<Setting>,
    /// All other words.
    pub operands: Vec<String>,
}

impl Arguments {
    /// Separates flags from operands.
    pub fn parse(
        flags: &[Flag],
        placement: Placement,
        words: &[String],
    ) -> Result<Self, FlagError> {
        let (mut arguments, mut words) = (Self::default(), words.iter());
        while let Some(word) = words.next().filter(|word| *word != "--") {
            if asks_for_help(word) {
                return Err(FlagError::Help);
            }
            let bare = word.strip_prefix("--").or_else(|| word.strip_prefix('-'));
            let Some(bare) = bare.filter(|bare| !bare.is_empty()) else {
                arguments.operands.push(word.clone());
                match placement {
                    Placement::BeforeOperands => break,
                    Placement::Anywhere => continue,
                }
            };
            let (name, attached) =
                bare.split_once('=').map_or((bare, None), |(name, value)| (name, Some(value)));
            let flag = flags.iter().find(|flag| flag.name == name);
            let flag = flag.ok_or_else(|| FlagError::Unknown(name.to_owned()))?;
            let is_switch = flag.placeholder.is_empty();
            let value = match attached {
                // The commands of earlier releases take any other value as "off".
                Some(value)
                    if is_switch
                        && placement == Placement::BeforeOperands
                        && parse_bool(value).is_none() =>
                {
                    return Err(FlagError::Switch { flag: flag.name, value: value.to_owned() });
                }
                Some(value) => value,
                None if is_switch => "true",
                None => words.next().ok_or(FlagError::NoValue(flag.name))?,
            };
            let operands_before = arguments.operands.len();
            arguments.settings.push(Setting {
                flag: flag.name,
                value: value.to_owned(),
                operands_before,
            });
        }
        arguments.operands.extend(words.cloned());
        Ok(arguments)
    }
}
