//! Fixes what a bound query sees, if its Execute does not come next.
//!
//! PostgreSQL takes the snapshot of a query at Bind. That would cost the usual Execute its shortcuts and its
//! retries. So a portal opens like a cursor only when the difference could show: before another statement of
//! the session, and before a Sync that leaves the transaction open.

use quorate_sql_parser::Statement;
use quorate_sql_plan::Plan;
use quorate_sql_types::Result;

use super::Runner;
use super::portal::{Portal, State};
use super::prepared::Loaded;
use super::query::{changes_rows, check_columns};
use super::rows::Rows;
use super::statement::{Invocation, Place};
use crate::service::count;
use crate::{Request, Status};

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

impl Runner<'_> {
    /// The name of a portal that must open before this request.
    pub(crate) fn portal_due_before(&mut self, request: &Request) -> Option<String> {
        let spared = match request {
            _ if self.environment.status == Status::Failed => return None,
            Request::Execute { portal, .. } => Some(portal.as_str()),
            // These close the unnamed portal.
            Request::Query(_) | Request::Series(_) => Some(""),
            Request::FunctionCall(_) => None,
            Request::Sync if !self.is_in_implicit_transaction() => None,
            _ => return None,
        };
        self.environment.portals.first_due(spared)
    }

    pub(crate) async fn open_bound(&mut self, name: String) -> Result<()> {
        let mut portal = self.take_portal(&name)?;
        if let State::Bound {
            statement: Loaded { prepared, source: Some(source) },
            parameters,
            catalog,
            opening,
            ..
        } = &mut portal.state
        {
            count(&self.environment.service.counters.statements);
            // No later statement is its whole transaction.
            self.enter_transaction().statements += 1;
            let invocation = Invocation {
                prepared: Some(prepared),
                parameters,
                parameters_catalog: catalog.as_deref(),
                ..Invocation::new(source, Place::WithinText)
            };
            let mut rows = self.open_rows(invocation).await?;
            check_columns(prepared.columns().unwrap_or_default(), rows.columns())?;
            self.pause(&mut rows);
            *opening = Opening::Done(rows);
        }
        self.charge_plan(&mut portal)?;
        self.environment.portals.insert(name, portal);
        Ok(())
    }
}
