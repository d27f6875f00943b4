//! Keeps events until they are due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_sql_schema::{Table, TableLock, Wait};
use quorate_sql_types::{Oid, Result};
use serde::{Deserialize, Serialize};

use super::spool::{Selection, Spool};
use super::{Cause, Event, Recorder};
use crate::{Isolation, SqlTransaction};

/// When a deferrable constraint is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Timing {
    /// At the end of each statement.
    Immediate,
    /// Before the commit.
    Deferred,
}

#[derive(Default)]
pub(crate) struct EventQueue {
    spool: Spool,
    /// The open statement must handle these. Its actions add more at the end.
    due: Selection,
    pub(crate) agenda: Agenda,
}

/// What outlasts a statement, and what a savepoint restores.
#[derive(Clone, Debug, Default)]
pub(crate) struct Agenda {
    deferred: Selection,
    /// The causes of those events.
    causes: BTreeSet<Cause>,
    /// Neither this agenda nor an earlier one has an event after this place in the spool.
    end: u64,
    /// From SET CONSTRAINTS ALL.
    of_all: Option<Timing>,
    /// From later SET CONSTRAINTS with names.
    of_each: BTreeMap<Oid, Timing>,
}

impl Agenda {
    fn defers(&self, cause: &Cause) -> bool {
        let chosen = self.of_each.get(&cause.constraint).copied().or(self.of_all);
        cause.initially.is_some_and(|initially| chosen.unwrap_or(initially) == Timing::Deferred)
    }
}

impl EventQueue {
    pub(crate) fn restore(&mut self, agenda: &Agenda) {
        self.agenda.clone_from(agenda);
        self.due = Selection::default();
        self.spool.truncate(agenda.end);
    }
}

impl SqlTransaction {
    pub(crate) fn record(&mut self, recorder: Recorder) -> Result<()> {
        for event in recorder.into_events() {
            if !self.defer_event(&event)? {
                self.events.spool.push(&event, &mut self.events.due, &self.share)?;
            }
        }
        Ok(())
    }

    /// Whether events must be handled before the open statement ends.
    pub fn has_due_events(&self) -> bool {
        !self.events.due.is_empty()
    }

    /// Whether events must be handled before the commit.
    pub fn has_deferred_events(&self) -> bool {
        !self.events.agenda.deferred.is_empty()
    }

    /// The checks that changes of this table's rows still await.
    pub fn deferred_for(&self, table: Oid) -> Vec<Cause> {
        self.events.agenda.causes.iter().filter(|cause| cause.changed == table).copied().collect()
    }

    /// SET CONSTRAINTS, for some constraints or for all. If that makes a deferred event due, all of
    /// them come up again.
    pub fn set_timing(&mut self, constraints: Option<&[Oid]>, timing: Timing) {
        let EventQueue { agenda, due, .. } = &mut self.events;
        assert!(due.is_empty(), "the last statement has handled its events");
        match constraints {
            Some(constraints) => {
                agenda.of_each.extend(constraints.iter().map(|oid| (*oid, timing)));
            }
            None => (agenda.of_all, agenda.of_each) = (Some(timing), BTreeMap::new()),
        }
        if !agenda.causes.iter().all(|cause| agenda.defers(cause)) {
            agenda.causes.clear();
            *due = std::mem::take(&mut agenda.deferred);
        }
    }

    /// Takes the oldest event of the open statement.
    pub fn next_event(&mut self) -> Result<Option<Event>> {
        let EventQueue { spool, due, agenda } = &mut self.events;
        let event = spool.pop(due)?;
        if due.is_empty() {
            spool.truncate(agenda.end);
        }
        Ok(event)
    }

    /// Keeps an event for later if its constraint is deferred. Returns whether it is.
    pub fn defer_event(&mut self, event: &Event) -> Result<bool> {
        let EventQueue { spool, agenda, .. } = &mut self.events;
        let is_deferred = agenda.defers(&event.cause);
        if is_deferred {
            spool.push(event, &mut agenda.deferred, &self.share)?;
            agenda.causes.insert(event.cause);
            agenda.end = spool.end();
        }
        Ok(is_deferred)
    }

    /// Locks a table for the work on an event, and returns it unless it was dropped.
    ///
    /// That work counts as a new statement, so it can change rows again. Each of its scans takes a new
    /// timestamp at every isolation level, and so sees the commits of all earlier holders of its locks.
    pub async fn open_for_event(
        &mut self,
        table: Oid,
        mode: TableLock,
    ) -> Result<Option<Arc<Table>>> {
        self.end_contest();
        self.lock_object(table, mode, Wait::Block).await?;
        if self.inner.isolation() != Isolation::ReadCommitted {
            let snapshot = self.inner.snapshot().await.map_err(|error| self.explain(error))?;
            self.restrict_to(snapshot, table)?;
        }
        self.statement.is_enforcing = true;
        self.inner.begin_statement().map_err(|error| self.explain(error))?;
        Ok(self.catalog().table(table).cloned())
    }
}
