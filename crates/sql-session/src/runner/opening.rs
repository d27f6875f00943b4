//! Fixes what a bound query sees, if its Execute does not come next.
//!
//! PostgreSQL takes the snapshot of a query at Bind. That would cost the usual Execute its shortcuts and its
//! retries. So a portal opens like a cursor only when the difference could show: before another statement of
//! the session, and before a Sync that leaves the transaction open.

use quorate_sql_parser::Statement;
use quorate_sql_plan::Plan;

use super::portal::{Portal, State};
use super::prepared::Loaded;
use super::query::changes_rows;
use super::rows::Rows;

/// When a bound statement gets its snapshot.
pub(crate) enum Opening {
    /// As in PostgreSQL, for changes and commands.
    AtExecute,
    /// At its Execute, or before anything else happens.
    Due,
    /// It has one, but has read nothing.
    Done(Box<Rows>),
}

impl Opening {
    pub(super) fn of(statement: &Loaded, plan: &Plan) -> Self {
        let source = statement.source.as_ref();
        let is_query =
            source.is_some_and(|source| matches!(*source.statement, Statement::Query(_)));
        let reads = !plan.relations.is_empty() || plan.calls_routines;
        let only_reads = plan.returns_rows && !changes_rows(plan) && !plan.has_feed;
        if is_query && reads && only_reads { Self::Due } else { Self::AtExecute }
    }

    #[inline]
    pub(super) fn take_rows(&mut self) -> Option<Box<Rows>> {
        match std::mem::replace(self, Self::AtExecute) {
            Self::Done(rows) => Some(rows),
            Self::AtExecute | Self::Due => None,
        }
    }
}

impl Portal {
    pub(super) fn is_due(&self) -> bool {
        matches!(self.state, State::Bound { opening: Opening::Due, .. })
    }

    pub(super) fn starts_at_execute(&self) -> bool {
        matches!(self.state, State::Bound { opening: Opening::AtExecute | Opening::Due, .. })
    }
}
