//! Declares flags, and reads them as Go's package `flag` does.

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

pub(crate) fn parse_switch(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

pub(super) fn asks_for_help(word: &str) -> bool {
    ["-h", "-help", "--help"].contains(&word)
}

/// Where flags may stand.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    /// As in Go, so that a value or a child's argument can begin with a hyphen.
    BeforeOperands,
    Anywhere,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum FlagError {
    #[error("help requested")]
    Help,
    #[error("flag provided but not defined: -{0}")]
    Unknown(String),
    #[error("flag needs an argument: -{0}")]
    NoValue(&'static str),
    #[error("invalid boolean value {value:?} for -{flag}")]
    Switch { flag: &'static str, value: String },
}

#[derive(Debug)]
pub(super) struct Setting {
    pub(super) flag: &'static str,
    pub(super) value: String,
    pub(super) operands_before: usize,
}

/// The words after the name of a command.
#[derive(Debug, Default)]
pub(super) struct Arguments {
    pub(super) settings: Vec<Setting>,
    pub(super) operands: Vec<String>,
}

impl Arguments {
    pub(super) fn parse(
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
                        && parse_switch(value).is_none() =>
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

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<String, FlagError> {
        let flags = [Flag::switch("on", ""), Flag::value("name", "NAME", "")];
        let words = Vec::from_iter(line.split(' ').map(str::to_owned));
        let Arguments { settings, operands } =
            Arguments::parse(&flags, Placement::BeforeOperands, &words)?;
        assert!(words.ends_with(&operands));
        let settings =
            settings.iter().map(|Setting { flag, value, .. }| format!("{flag}:{value} "));
        Ok(format!("{}| {}", String::from_iter(settings), operands.join(" ")))
    }

    const LINES: [(&str, &str); 4] = [
        ("-on false", "on:true | false"),
        ("--name=a=b -name -h -on=0 -", "name:a=b name:-h on:0 | -"),
        ("key -1 -h -- -on", "| key -1 -h -- -on"),
        ("-name= -- -on", "name: | -on"),
    ];

    #[test]
    fn flags_end_at_the_first_operand() {
        for (line, expected) in LINES {
            assert_eq!(parse(line).unwrap(), expected);
        }
        assert_eq!(parse("-on -h"), Err(FlagError::Help));
        assert_eq!(parse("-name"), Err(FlagError::NoValue("name")));
        assert_eq!(parse("-tokn=secret"), Err(FlagError::Unknown("tokn".to_owned())));
        assert!(matches!(parse("-on=yes"), Err(FlagError::Switch { .. })));
    }

    #[test]
    fn fuzz_flags_of_consul() {
        let samples = LINES.map(|(line, _)| line);
        quorate_fuzz::fuzz(2, &samples, |bytes| parse(&String::from_utf8_lossy(bytes)).is_ok());
    }
}
