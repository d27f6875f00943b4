//! The file with the recorded counts.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, Result, bail, ensure};

use crate::case::{CASES, Case};
use crate::counts::{Unit, rounded};

const HEADER: &str = "\
# The cost of one operation. A count may exceed its line by the spread.
# `cargo xtask costs` compares and updates this file: see docs/internals/costs.md.
";
const COLUMNS: &str = "# case         unit              count    spread  reason for the last rise";
const PLATFORM_PREFIX: &str = "platform: ";

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Record {
    /// The compiler and the kind of processor at the last change.
    pub(crate) platform: String,
    pub(crate) lines: BTreeMap<Key, Line>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) case: Case,
    pub(crate) unit: Unit,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Line {
    pub(crate) count: f64,
    /// How far unchanged code may differ from the count, in the same unit.
    pub(crate) spread: f64,
    /// Empty if the count has never risen.
    pub(crate) reason: String,
}

impl Record {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut record = Self::default();
        for (index, line) in text.lines().enumerate() {
            if let Some(platform) = line.strip_prefix(PLATFORM_PREFIX) {
                record.platform = platform.to_owned();
            } else if !line.trim().is_empty() && !line.starts_with('#') {
                record.add_line(line).with_context(|| format!("line {}", index + 1))?;
            }
        }
        Ok(record)
    }

    fn add_line(&mut self, text: &str) -> Result<()> {
        let [case, unit, count, spread, ref reason @ ..] =
            Vec::from_iter(text.split_whitespace())[..]
        else {
            bail!("expected a case, a unit, a count and a spread");
        };
        let key = Key { case: named(case, &CASES)?, unit: named(unit, &Unit::ALL)? };
        let line =
            Line { count: amount(count)?, spread: amount(spread)?, reason: reason.join(" ") };
        ensure!(self.lines.insert(key, line).is_none(), "{case} has two lines for {unit}");
        Ok(())
    }
}

fn named<T: Copy + fmt::Display>(name: &str, known: &[T]) -> Result<T> {
    let found = known.iter().find(|candidate| candidate.to_string() == name);
    found.copied().with_context(|| format!("`{name}` is unknown"))
}

fn amount(text: &str) -> Result<f64> {
    let number = text.parse().ok().filter(|number: &f64| number.is_finite() && *number >= 0.0);
    number.with_context(|| format!("`{text}` is not a count"))
}

impl fmt::Display for Record {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{HEADER}\n{PLATFORM_PREFIX}{}\n\n{COLUMNS}", self.platform)?;
        let mut previous_case = None;
        for (Key { case, unit }, line) in &self.lines {
            if previous_case.replace(case) != Some(case) {
                writeln!(formatter)?;
            }
            let count = rounded(line.count);
            let spread = rounded(line.spread);
            let text = format!("{case:15}{unit:13}{count:10}{spread:10}  {}", line.reason);
            writeln!(formatter, "{}", text.trim_end())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_survives_printing() {
        let text =
            "platform: a b\none/read allocations 45.25 0.5 row security\none/copy syncs 0.00033 0";
        let record = Record::parse(text).unwrap();
        assert_eq!(record.lines.len(), 2);
        assert_eq!(Record::parse(&record.to_string()).unwrap(), record);
    }

    #[test]
    fn lines_that_would_check_nothing_are_rejected() {
        for text in [
            "one/read syncs 1",
            "one/reed syncs 1 1",
            "one/read sinks 1 1",
            "one/read syncs NaN 1",
            "one/read syncs 1 inf",
            "one/read syncs 1 1\none/read syncs 2 1",
        ] {
            assert!(Record::parse(text).is_err(), "{text}");
        }
    }
}
