//! Works through the events of a statement.
//!
//! An action adds its own events to the end of the queue. So cascades need no recursion, and cycles end
//! when no further row changes.

use std::collections::{BTreeSet, VecDeque};

use quorate_sql_exec::{Context, Host};
use quorate_sql_resources::Reservation;
use quorate_sql_schema::{ForeignKey, KeyAction, Storage, TableLock};
use quorate_sql_store::{Cause, Event, EventKind, SqlTransaction};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlState};

use crate::link::Link;

/// The checks of small writes wait for each other until they have this many rows.
const BATCH_ROWS: usize = 1024;
/// Or until their values have this size.
const BATCH_BYTES: usize = 1 << 20;

/// A transaction with its session. Checks and actions need no rights.
pub struct Enforcer<'a> {
    /// After an error, it must be rolled back.
    pub transaction: &'a mut SqlTransaction,
    /// For defaults, checks, triggers and messages.
    pub host: &'a mut dyn Host,
}

/// The next events of a round.
#[derive(Default)]
struct Batch {
    events: VecDeque<Event>,
    /// The foreign keys for which all its children have looked for their parents once.
    searched: BTreeSet<Cause>,
    memory: Reservation,
}

impl Enforcer<'_> {
    /// Handles all due events, and the events of their actions. The caller then ends the statement.
    ///
    /// # Errors
    /// 23503, 23001 or 23505; the errors of changed children and of triggers; those of locks.
    pub async fn handle_events(&mut self) -> Result<()> {
        self.transaction.write_gathered().await?;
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
            // A deferred trigger can queue itself without an end.
            if self.transaction.has_deferred_events() {
                yield_now().await;
            }
        }
        Ok(())
    }

    pub(crate) fn context(&mut self) -> Context<'_> {
        Context { storage: self.transaction, host: self.host }
    }

    async fn drain(&mut self) -> Result<()> {
        while self.transaction.begin_round()? {
            self.handle_round().await?;
        }
        Ok(())
    }

    async fn handle_round(&mut self) -> Result<()> {
        let view = self.transaction.statement_view();
        loop {
            let mut batch = Batch::default();
            let has_more = self.fill(&mut batch)?;
            self.lock_parents_ahead(&batch.events).await?;
            while let Some(event) = batch.events.pop_front() {
                match &event.trigger {
                    Some(queued) => Box::pin(self.fire_queued(queued)).await?,
                    None if event.rows.is_empty() => {}
                    None => self.enforce(event, &mut batch).await?,
                }
                // A check is a new statement, but a STABLE trigger sees what the firing one saw.
                if let Some(view) = &view {
                    self.transaction.enter_view(view);
                }
            }
            self.transaction.free_spare_locks();
            if !has_more {
                return Ok(());
            }
            yield_now().await;
        }
    }

    /// Joins the checks with the same cause, unless a trigger lies between them. Returns false if it
    /// has reached the end of the round.
    fn fill(&mut self, batch: &mut Batch) -> Result<bool> {
        let mut rows = 0;
        while let Some(event) = self.transaction.next_event()? {
            rows += event.rows.len().max(1);
            batch.memory.record(batch.memory.bytes() + event.memory_size(), self.host.share());
            // An action must not join another event, which may have a later change of the same key.
            let acts = self.changes_children(event.cause);
            let mut checks =
                batch.events.iter_mut().rev().take_while(|other| other.trigger.is_none());
            match checks.find(|other| other.cause == event.cause) {
                Some(other) => other.rows.extend(event.rows),
                None => batch.events.push_back(event),
            }
            if acts || rows >= BATCH_ROWS || batch.memory.bytes() >= BATCH_BYTES {
                return Ok(true);
            }
        }
        Ok(false)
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

    async fn enforce(&mut self, mut event: Event, rest: &mut Batch) -> Result<()> {
        let cause = event.cause;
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
        let Some(table) = self.transaction.open_for_event(other, mode).await? else {
            return Ok(());
        };
        let Some(link) = Link::find(self.transaction.catalog(), cause.owner, cause.constraint)
        else {
            let mut indexes = table.indexes.iter();
            let place = indexes.position(|index| index.constraint == Some(cause.constraint));
            let Some(place) = place else { return Ok(()) };
            return Box::pin(self.transaction.check_distinct(&table, place, event.rows)).await;
        };
        if let Some(action) = self.action(cause) {
            return Box::pin(self.act(&link, cause.kind, action, event.rows)).await;
        }
        // One request also serves the children behind triggers. If such a child finds no parent now, it
        // looks again in its turn, since a trigger may add one.
        let mut events = vec![&mut event];
        if rest.searched.insert(cause) {
            events.extend(rest.events.iter_mut().filter(|later| later.cause == cause));
        }
        self.find_parents(&link, events).await?;
        self.refuse_orphans(&link, &event.rows).await
    }
}
