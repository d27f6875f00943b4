//! Runs statements: those of a client, and those of the routines that they call.
//!
//! ```text
//!   prepared --> portal --> statement --> query --> rows --> reply
//!                               |           |
//!                               +--> transaction
//! ```

mod activity;
mod constraints;
mod create_as;
mod current_row;
mod cursor;
mod explain;
mod function_call;
mod leaf_locks;
mod lone;
mod opening;
mod plan_locks;
mod portal;
mod portals;
mod prepared;
mod procedure;
mod query;
mod reply;
mod retry;
mod rows;
mod scroll;
mod snapshot;
mod statement;
mod statements;
mod temporary;
mod transaction;

use std::sync::Arc;

use quorate_sql_store::SqlTransaction;

pub(crate) use self::cursor::{CursorOptions, Kept};
pub(crate) use self::portal::{Portal, State as PortalState};
pub(crate) use self::portals::{PortalMark, Portals};
pub use self::query::CHANGED_RESULT_TYPE;
pub(crate) use self::query::{changes_rows, check_columns};
pub(crate) use self::rows::{Rows, tag_count, text_columns};
pub(crate) use self::statement::{Invocation, Outcome, Place};
pub(crate) use self::statements::{Prepared, PreparedStatements};
pub(crate) use self::temporary::drop_schema;
pub(crate) use self::transaction::Block;
use crate::environment::Environment;

/// Borrows the two halves of a session. A running statement lends the same halves to its executor,
/// so a routine can join them into a new runner.
pub(crate) struct Runner<'a> {
    pub(crate) environment: &'a mut Environment,
    pub(crate) transaction: Slot<'a>,
}

/// A runner's access to the storage's transaction.
pub(crate) enum Slot<'a> {
    /// It may begin and end transactions.
    Own(&'a mut Option<Box<SqlTransaction>>),
    /// It runs inside another statement.
    Borrowed(&'a mut SqlTransaction),
}

impl Slot<'_> {
    pub(crate) fn as_ref(&self) -> Option<&SqlTransaction> {
        match self {
            Self::Own(transaction) => transaction.as_deref(),
            Self::Borrowed(transaction) => Some(transaction),
        }
    }

    pub(crate) fn as_mut(&mut self) -> Option<&mut SqlTransaction> {
        match self {
            Self::Own(transaction) => transaction.as_deref_mut(),
            Self::Borrowed(transaction) => Some(transaction),
        }
    }

    fn get_or_insert_with(
        &mut self,
        begin: impl FnOnce() -> Box<SqlTransaction>,
    ) -> &mut SqlTransaction {
        match self {
            Self::Own(transaction) => transaction.get_or_insert_with(begin),
            Self::Borrowed(transaction) => transaction,
        }
    }

    fn take(&mut self) -> Option<Box<SqlTransaction>> {
        let Self::Own(transaction) = self else { panic!("a statement outlives its transaction") };
        transaction.take()
    }
}

impl Runner<'_> {
    pub(crate) fn reborrow(&mut self) -> Runner<'_> {
        let transaction = match &mut self.transaction {
            Slot::Own(transaction) => Slot::Own(transaction),
            Slot::Borrowed(transaction) => Slot::Borrowed(transaction),
        };
        Runner { environment: self.environment, transaction }
    }

    /// Lets a routine see the transaction's catalog, and the latest settings and role.
    pub(crate) fn follow_catalog(&mut self) {
        let catalog = self.transaction.as_ref().map(SqlTransaction::catalog);
        if !catalog.is_some_and(|catalog| self.environment.follows(catalog)) {
            self.refresh();
        }
    }

    /// Lets the next step see the latest catalog and settings.
    pub(crate) fn refresh(&mut self) {
        let own = self.transaction.as_ref().or(self.environment.lock_holder.as_deref());
        self.environment.own_rows = own.map(SqlTransaction::own_rows).unwrap_or_default();
        self.environment.snapshot_catalog = own.and_then(SqlTransaction::snapshot_catalog).cloned();
        let own = own.map(|transaction| Arc::clone(transaction.catalog()));
        self.environment.follow(own.unwrap_or_else(|| self.environment.service.store.catalog()));
    }
}
