//! Works through the events of a statement.
//!
//! An action adds its own events to the end of the queue. So cascades need no recursion, and cycles end
//! when no further row changes.

use quorate_sql_exec::{Host, RoleSwitch};
use quorate_sql_schema::{ForeignKey, KeyAction, TableLock};
use quorate_sql_store::{Cause, Event, EventKind, SqlTransaction};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result, SqlState, Value};

use crate::link::Link;

/// The checks of small writes wait for each other until they have this many rows.
const BATCH_ROWS: usize = 1024;
/// Or until their values have this size.
const BATCH_BYTES: usize = 1 << 20;

/// A transaction with its session. Checks and actions need no rights.
pub struct Enforcer<'a> {
    /// After an error, it must be rolled back.
    pub transaction: &'a mut SqlTransaction,
    /// For defaults, checks and messages.
    pub host: &'a mut dyn Host,
}

/// Has another role's rights until it is dropped.
pub(crate) struct Acting<'a> {
    pub(crate) enforcer: Enforcer<'a>,
    user: Oid,
}

impl Drop for Acting<'_> {
    fn drop(&mut self) {
        self.enforcer.transaction.set_user(self.user);
        self.enforcer.host.leave_role();
    }
}

/// Checks that can run in any order, with one event for each cause.
#[derive(Default)]
struct Batch {
    events: Vec<Event>,
    rows: usize,
    bytes: usize,
}

impl Enforcer<'_> {
    /// Handles all due events, and the events of their actions. The caller then ends the statement.
    ///
    /// # Errors
    /// 23503, 23001 or 23505; the errors of changed children; those of locks.
    pub async fn handle_events(&mut self) -> Result<()> {
        let result = self.drain().await;
        // PostgreSQL would have found a duplicate first.
        if result.as_ref().is_err_and(|error| error.code == SqlState::FOREIGN_KEY_VIOLATION) {
            self.transaction.check_keys().await?;
        }
        result
    }

    /// Handles the deferred events before a commit. Fails like [`Self::handle_events`].
    pub async fn handle_deferred(&mut self) -> Result<()> {
        while self.transaction.begin_deferred_round() {
            self.handle_round().await?;
            self.handle_events().await?;
        }
        Ok(())
    }

    pub(crate) fn as_role(&mut self, role: Oid) -> Acting<'_> {
        let user = self.transaction.user();
        self.transaction.set_user(role);
        self.host.enter_role(role, RoleSwitch::Cascade);
        Acting { enforcer: Enforcer { transaction: self.transaction, host: self.host }, user }
    }

    async fn drain(&mut self) -> Result<()> {
        while self.transaction.begin_round()? {
            self.handle_round().await?;
        }
        Ok(())
    }

    async fn handle_round(&mut self) -> Result<()> {
        let mut batch = Batch::default();
        while let Some(event) = self.transaction.next_event()? {
            batch.rows += event.rows.len();
            batch.bytes += event.rows.iter().flatten().map(Value::memory_size).sum::<usize>();
            // An action must not join another event, which may have a later change of the same key.
            let acts = self.changes_children(event.cause);
            match batch.events.iter_mut().find(|other| other.cause == event.cause) {
                Some(other) => other.rows.extend(event.rows),
                None => batch.events.push(event),
            }
            if acts || batch.rows >= BATCH_ROWS || batch.bytes >= BATCH_BYTES {
                self.handle(std::mem::take(&mut batch)).await?;
                yield_now().await;
            }
        }
        self.handle(batch).await
    }

    fn foreign_key(&self, cause: Cause) -> Option<&ForeignKey> {
        let child = self.transaction.catalog().table(cause.owner)?;
        child.foreign_keys.iter().find(|key| key.oid == cause.constraint)
    }

    fn action(&self, cause: Cause) -> Option<KeyAction> {
        match cause.kind {
            EventKind::Deleted => self.foreign_key(cause).map(|key| key.on_delete),
            EventKind::Updated => self.foreign_key(cause).map(|key| key.on_update),
            EventKind::Referenced | EventKind::Taken | EventKind::Triggered => None,
        }
    }

    fn changes_children(&self, cause: Cause) -> bool {
        matches!(
            self.action(cause),
            Some(KeyAction::Cascade | KeyAction::SetNull | KeyAction::SetDefault)
        )
    }

    async fn handle(&mut self, batch: Batch) -> Result<()> {
        for Event { cause, rows, .. } in batch.events {
            let other = match self.foreign_key(cause) {
                Some(key) if cause.kind == EventKind::Referenced => key.parent,
                _ => cause.owner,
            };
            let mode = if self.changes_children(cause) {
                TableLock::RowExclusive
            } else {
                TableLock::RowShare
            };
            // The wait for this lock can end with the constraint dropped.
            let Some(table) = self.transaction.open_for_event(other, mode).await? else { continue };
            if let Some(link) =
                Link::find(self.transaction.catalog(), cause.owner, cause.constraint)
            {
                match self.action(cause) {
                    Some(action) => Box::pin(self.act(&link, cause.kind, action, rows)).await?,
                    None => self.require_parents(&link, &rows).await?,
                }
            } else if let Some(place) =
                table.indexes.iter().position(|it| it.constraint == Some(cause.constraint))
            {
                Box::pin(self.transaction.check_distinct(&table, place, rows)).await?;
            }
        }
        Ok(())
    }
}
