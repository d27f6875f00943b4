//! The values of a command's flags and operands.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use quorate_consul_catalog::formats::GoDuration;
use quorate_process::go_flags::{name_in, parse_bool};

use super::flag::Arguments;
use super::{Failure, Flag, LogFormat, Outcome, Program};

/// A parsed command line. A flag that the command does not declare has no value.
pub struct Line {
    arguments: Arguments,
    /// The value of each flag's variable, or else its default.
    fallbacks: BTreeMap<&'static str, String>,
    pub(crate) program: &'static Program,
}

/// The value of an environment variable, unless it is empty.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl Line {
    pub(super) fn new(program: &'static Program, flags: &[Flag], arguments: Arguments) -> Self {
        let fallback = |flag: &Flag| variable(flag.variable).unwrap_or(flag.default.to_owned());
        let fallbacks = flags.iter().map(|flag| (flag.name, fallback(flag))).collect();
        Self { arguments, fallbacks, program }
    }

    /// Each value of a flag on the command line, in order.
    pub fn values(&self, flag: &str) -> Vec<&str> {
        let settings = self.arguments.settings.iter().filter(|setting| setting.flag == flag);
        settings.map(|setting| &*setting.value).collect()
    }

    pub fn is_given(&self, flag: &str) -> bool {
        !self.values(flag).is_empty()
    }

    /// The flag's last value, or else its variable, its default, or an empty text.
    pub fn text(&self, flag: &str) -> &str {
        let fallback = self.fallbacks.get(flag).map_or("", String::as_str);
        self.values(flag).pop().unwrap_or(fallback)
    }

    /// As [`Line::text`], unless that is empty.
    pub fn value(&self, flag: &str) -> Option<&str> {
        Some(self.text(flag)).filter(|text| !text.is_empty())
    }

    /// As [`Line::value`], for a flag that the command needs.
    pub fn required(&self, flag: &str) -> Result<&str, Failure> {
        self.value(flag)
            .ok_or_else(|| Failure::usage(format_args!("Missing required '-{flag}' flag")))
    }

    pub fn is_on(&self, flag: &str) -> bool {
        parse_bool(self.text(flag)) == Some(true)
    }

    /// The value as a number or the like.
    pub fn parsed<T: FromStr>(&self, flag: &str) -> Result<Option<T>, Failure> {
        self.converted(flag, "", |text| text.parse().ok())
    }

    /// The value as a time such as `1m30s`.
    pub fn duration(&self, flag: &str) -> Result<Option<Duration>, Failure> {
        self.converted(flag, ": use a time with a unit, such as 30s", |text| {
            let GoDuration(duration) = serde_json::from_value(text.into()).ok()?;
            (!text.is_empty() && !text.starts_with('-')).then_some(duration)
        })
    }

    /// An empty value is converted too: `-modify-index=$UNSET` must not mean "no condition".
    fn converted<T>(
        &self,
        flag: &str,
        remedy: &str,
        convert: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        match self.text(flag) {
            "" if !self.is_given(flag) => Ok(None),
            text => convert(text).map(Some).ok_or_else(|| invalid(flag, text, remedy)),
        }
    }

    /// The value, which must be among the choices.
    pub fn choice(&self, flag: &str, choices: &[&str]) -> Result<&str, Failure> {
        match self.text(flag) {
            text if choices.contains(&text) => Ok(text),
            text => Err(invalid(flag, text, &format!(": use {}", choices.join(" or ")))),
        }
    }

    /// The values of a repeated flag of the form `KEY=VALUE`.
    pub fn pairs(&self, flag: &str) -> Result<BTreeMap<String, String>, Failure> {
        let pair = |text: &str| match text.split_once('=') {
            Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
            None => Err(invalid(flag, text, ": use KEY=VALUE")),
        };
        self.values(flag).into_iter().map(pair).collect()
    }

    /// The words after the flags.
    pub fn operands(&self) -> &[String] {
        &self.arguments.operands
    }

    /// Fails if one of the command's flags follows an operand, where it would count as another.
    pub fn refuse_late_flags(&self) -> Outcome {
        let mut names = self.operands().iter().skip(1).filter_map(|word| name_in(word));
        names.find(|name| self.fallbacks.contains_key(name)).map_or(Ok(()), |name| {
            Err(Failure::usage(format_args!("Put the flag -{name} before the other arguments")))
        })
    }

    /// The values of these flags, and then the operands, in the order of the command line.
    pub fn operands_with(&self, flags: &[&str]) -> Vec<&str> {
        let given = self.arguments.settings.iter().filter(|setting| flags.contains(&setting.flag));
        given.map(|setting| &setting.value).chain(self.operands()).map(String::as_str).collect()
    }

    /// The operands, if there are `N`.
    pub fn exactly<const N: usize>(&self) -> Result<[&str; N], Failure> {
        match self.operands().len() {
            count if count < N => {
                Err(Failure::usage(format_args!("Too few arguments (expected {N}, got {count})")))
            }
            _ => self.at_most(),
        }
    }

    /// Up to `N` operands. The missing ones are empty.
    pub fn at_most<const N: usize>(&self) -> Result<[&str; N], Failure> {
        let operands = self.operands();
        match operands.len() {
            count if count > N => {
                self.refuse_late_flags()?;
                Err(Failure::usage(format_args!("Too many arguments (expected {N}, got {count})")))
            }
            _ => Ok(std::array::from_fn(|place| operands.get(place).map_or("", String::as_str))),
        }
    }

    /// Starts the log of a command that keeps running.
    pub fn start_logging(&self, level: &str, format: LogFormat) -> Outcome {
        (self.program.start_logging)(level, format)
    }
}

fn invalid(flag: &str, value: &str, remedy: &str) -> Failure {
    Failure::usage(format_args!("invalid value {value:?} for flag -{flag}{remedy}"))
}
