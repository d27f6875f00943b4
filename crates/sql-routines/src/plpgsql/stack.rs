//! The running calls of a session, for `PG_CONTEXT` and the contexts of notices.

use std::fmt;
use std::sync::Arc;

use quorate_sql_types::SqlError;

use super::program::{Location, Program, Quote};

#[derive(Default)]
pub(crate) struct CallStack {
    /// From the outermost call. The session limits their number.
    pub(super) running: Vec<Activation>,
    /// What ended calls have done since their last yield. So many short calls yield too.
    pub(super) steps: usize,
}

pub(super) struct Activation {
    pub(super) program: Arc<Program>,
    pub(super) location: Location,
    /// The statement that it waits for.
    pub(super) running: Option<Quote>,
}

impl fmt::Display for Activation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PL/pgSQL function {}{}", self.program.title, self.location)
    }
}

impl CallStack {
    /// Adds the outermost `count` calls to a context.
    pub(super) fn trace(&self, mut report: SqlError, count: usize) -> SqlError {
        for activation in self.running[..count].iter().rev() {
            report = activation.running.iter().fold(report, SqlError::within).within(activation);
        }
        report
    }
}
