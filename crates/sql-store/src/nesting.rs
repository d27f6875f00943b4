//! Protects a statement from the statements that its routines and triggers run.
//!
//! A statement locks a batch of rows, and then changes them one by one. A nested statement may change
//! one of them first. The outer copy is then *outdated*: a write from it would undo that change, and
//! remove the wrong index entries.
//!
//! When a routine first needs the storage, the transaction writes the held rows, and suspends the
//! calling statement. That statement's events wait on a stack, where neither SET CONSTRAINTS nor a
//! nested rollback reaches them.
//!
//! For example, an UPDATE has locked rows 1 to 3, and the BEFORE trigger of row 2 deletes row 3:
//!
//! 1. The transaction holds the new row 1. It writes that row before the DELETE begins, so the trigger
//!    sees it.
//! 2. The DELETE adds the ID of row 3 to the UPDATE's outdated rows. A rollback of the trigger's block
//!    would remove it again.
//! 3. The UPDATE continues with row 2. Its copy of row 3 is outdated, so it fails with 27000.

use std::any::Any;
use std::collections::BTreeSet;

use quorate_sql_resources::{Reservation, Share};
use quorate_sql_schema::{Catalog, Operation, Privileges, RelationUse, Row, Table, TableLock};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value};

use crate::events::DueEvents;
use crate::format::row::{Handle, RowId};

/// About the memory for one row in [`OutdatedRows`].
const OUTDATED_ROW_BYTES: usize = 64;

/// The unfinished work of the open statement, and of the suspended ones around it.
#[derive(Default)]
pub(crate) struct Nesting {
    pub(crate) open: Work,
    /// From the outermost. A statement that only reads has no entry, so cursors can resume in any order.
    outer: Vec<Work>,
    /// Counts the nested writes, so that a rollback can forget the later ones.
    write_count: u64,
}

/// What one statement must keep while others run.
#[derive(Default)]
pub(crate) struct Work {
    pub(crate) due: DueEvents,
    /// The executor's transition tables.
    pub(crate) trigger_state: Option<Box<dyn Any + Send + Sync>>,
    targets: Vec<Target>,
    outdated: OutdatedRows,
    /// While it is suspended, the spool must keep the events before this place.
    spool_end: u64,
}

/// A relation that a statement changes.
#[derive(Default)]
struct Target {
    relation: Oid,
    /// Whether the statement may still update or delete its rows.
    replaces_rows: bool,
    /// DDL copies or validates its rows, and would miss any nested write.
    is_frozen: bool,
}

/// `ids` and `history` always have the same rows.
#[derive(Default)]
struct OutdatedRows {
    ids: BTreeSet<RowId>,
    /// The same rows, each with the number of the write that added it, in ascending order.
    history: Vec<(u64, RowId)>,
    memory: Reservation,
}

/// The part of a savepoint for [`Nesting`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct NestingMark {
    depth: usize,
    write_count: u64,
}

impl Work {
    pub(crate) fn set_targets(&mut self, relations: &[RelationUse]) {
        self.targets.clear();
        for used in relations.iter().filter(|used| used.mode == TableLock::RowExclusive) {
            self.target(used.oid).replaces_rows |=
                used.privileges.intersects(Privileges::UPDATE | Privileges::DELETE);
        }
    }

    fn target(&mut self, relation: Oid) -> &mut Target {
        let known = self.targets.iter().position(|target| target.relation == relation);
        let place = known.unwrap_or(self.targets.len());
        self.targets.extend(known.is_none().then_some(Target { relation, ..Target::default() }));
        &mut self.targets[place]
    }

    /// Its changes so far are complete. The action of a foreign key may follow on one table.
    pub(crate) fn replace_rows_only_in(&mut self, table: Option<Oid>) {
        self.outdated = OutdatedRows::default();
        self.targets.iter_mut().for_each(|target| target.replaces_rows = false);
        if let Some(table) = table {
            self.target(table).replaces_rows = true;
        }
    }

    pub(crate) fn end(&mut self) {
        self.targets.clear();
        self.outdated = OutdatedRows::default();
        self.trigger_state = None;
    }
}

impl Nesting {
    /// Returns the level at which the statement's work waits, if it has any.
    pub(crate) fn suspend(&mut self, spool_end: u64) -> Option<usize> {
        if self.open.targets.is_empty() && self.open.due.is_empty() {
            return None;
        }
        self.open.spool_end = spool_end;
        self.outer.push(std::mem::take(&mut self.open));
        Some(self.outer.len() - 1)
    }

    pub(crate) fn resume(&mut self, level: Option<usize>) {
        // Failed statements may have left deeper levels behind.
        let first = level.map_or(self.outer.len(), |level| level.min(self.outer.len()));
        self.open = self.outer.drain(first..).next().unwrap_or_default();
    }

    /// The suspended statements have no event after this place in the spool.
    pub(crate) fn spool_end(&self) -> u64 {
        self.outer.last().map_or(0, |work| work.spool_end)
    }

    pub(crate) fn mark(&self) -> NestingMark {
        NestingMark { depth: self.outer.len(), write_count: self.write_count }
    }

    pub(crate) fn restore(&mut self, mark: NestingMark) {
        self.open = Work::default();
        self.outer.truncate(mark.depth);
        for Work { outdated, .. } in &mut self.outer {
            while let Some((_, id)) =
                outdated.history.pop_if(|(write, _)| *write > mark.write_count)
            {
                let was_outdated = outdated.ids.remove(&id);
                assert!(was_outdated, "the history has only outdated rows");
            }
        }
    }

    pub(crate) fn check_is_writable(&self, table: &Table) -> Result<()> {
        let mut targets = self.outer.iter().flat_map(|work| &work.targets);
        if !targets.any(|target| target.relation == table.oid && target.is_frozen) {
            return Ok(());
        }
        let message = format!(
            "cannot change rows of \"{}\" because this session is rewriting or validating it",
            table.name
        );
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message).only_in_quorate())
    }

    pub(crate) fn check_is_current(&self, row: RowId, operation: Operation) -> Result<()> {
        if !self.open.outdated.ids.contains(&row) {
            return Ok(());
        }
        let verb = if operation == Operation::Delete { "deleted" } else { "updated" };
        let message = format!(
            "a trigger or function of this statement has already changed the row to be {verb}"
        );
        Err(SqlError::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, message).with_hint(
            "Change other rows in an AFTER trigger, which runs once the statement has made its \
             changes.",
        ))
    }

    pub(crate) fn mark_in_use(&mut self, relation: Oid) {
        self.open.target(relation);
    }

    pub(crate) fn freeze(&mut self, table: Oid) {
        self.open.target(table).is_frozen = true;
    }

    pub(crate) fn is_in_use(&self, catalog: &Catalog, relation: Oid) -> bool {
        let mut targets = self.outer.iter().flat_map(|work| &work.targets);
        let table = catalog.table(relation);
        targets.any(|target| {
            target.relation == relation
                || table.is_some_and(|table| catalog.lies_below(table, target.relation))
        })
    }

    /// Tells the suspended statements about the rows that the open one updates or deletes.
    pub(crate) fn outdate<'a>(
        &mut self,
        catalog: &Catalog,
        share: &Share,
        table: &Table,
        rows: &(impl Iterator<Item = &'a Row> + Clone),
    ) -> Result<()> {
        let Nesting { outer, write_count, .. } = self;
        *write_count += 1;
        let covers = |target: Oid| target == table.oid || catalog.lies_below(table, target);
        for Work { targets, outdated, .. } in outer {
            if !targets.iter().any(|target| covers(target.relation) && target.replaces_rows) {
                continue;
            }
            for row in rows.clone() {
                let id = Handle::of_row(table, row)?.header.id;
                if outdated.ids.insert(id) {
                    outdated.history.push((*write_count, id));
                }
            }
            assert_eq!(outdated.ids.len(), outdated.history.len(), "a rollback can undo each row");
            outdated.memory.resize(outdated.ids.len() * OUTDATED_ROW_BYTES, share)?;
        }
        Ok(())
    }

    pub(crate) fn check_row_is_current(
        &self,
        table: &Table,
        row: &[Value],
        operation: Operation,
    ) -> Result<()> {
        if self.open.outdated.ids.is_empty() {
            return Ok(());
        }
        self.check_is_current(Handle::of_row(table, row)?.header.id, operation)
    }
}
