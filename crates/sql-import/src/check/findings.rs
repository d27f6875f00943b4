//! Collects and prints the results of the check.

use std::fmt;

use quorate_sql_client::{ClientError, Report};

use crate::{ImportError, Result};

/// In the order of printing, so that the worst stay on the screen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    /// It matters during the move.
    Note,
    /// The application can notice it after the switch.
    Differs,
    /// It stops the import.
    Fails,
}

struct Finding {
    verdict: Verdict,
    problem: String,
    advice: String,
    subjects: Vec<String>,
}

#[derive(Default)]
pub(super) struct Findings(Vec<Finding>);

impl Findings {
    /// Subjects with the same problem share a finding.
    pub(super) fn add(&mut self, verdict: Verdict, problem: &str, advice: &str, subject: String) {
        if let Some(finding) = self.0.iter_mut().find(|finding| finding.problem == problem) {
            return finding.subjects.push(subject);
        }
        let place = self.0.partition_point(|finding| finding.verdict <= verdict);
        let (problem, advice) = (problem.into(), advice.into());
        self.0.insert(place, Finding { verdict, problem, advice, subjects: vec![subject] });
    }

    pub(super) fn failures(&self) -> usize {
        self.0.iter().filter(|finding| finding.verdict == Verdict::Fails).count()
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Finding { verdict, problem, advice, subjects } in &self.0 {
            writeln!(f, "\n{verdict:?}: {problem}")?;
            for line in subjects.iter().flat_map(|subject| subject.lines()) {
                writeln!(f, "    {line}")?;
            }
            writeln!(f, "  {advice}")?;
        }
        if self.0.is_empty() { Ok(()) } else { writeln!(f) }
    }
}

/// A server's error that another attempt would get too.
pub(super) struct Refusal(Report);

impl Refusal {
    /// Passes on all other errors, because they say nothing about the import.
    pub(super) fn of<T>(outcome: Result<T>) -> Result<Option<Self>> {
        match outcome {
            Ok(_) => Ok(None),
            Err(error) if error.is_passing() => Err(error),
            Err(ImportError::Client { error: ClientError::Server(report), .. }) => {
                Ok(Some(Self(report)))
            }
            Err(error) => Err(error),
        }
    }

    pub(super) fn sqlstate(&self) -> &str {
        self.0.field(b'C').unwrap_or_default()
    }

    pub(super) fn message(&self) -> &str {
        self.0.field(b'M').unwrap_or_default()
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.message(), self.sqlstate())?;
        self.0.field(b'H').map_or(Ok(()), |hint| write!(f, ". {hint}"))
    }
}
