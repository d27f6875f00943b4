//! Writes batches to a store's file, and to the file that replaces it after damage.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_kv::{KeptLease, KvState, LeaseId, RecordId, Revision};

use super::{Batch, Store, Writing, Written, seal_system};
use crate::engine::{Commit, Engine, Fault, Tables};
use crate::error::StoreError;
use crate::jobs::Done;
use crate::position::{POSITION_ROW, PositionRow, SystemSum};
use crate::record::{self, key_of};
use crate::tally::Tally;
use crate::{items, lease, lock};

impl Store {
    /// Writes a batch, which is durable when this returns, unless it must wait for a rebuild.
    pub(crate) fn flush(&self, mut batch: Batch) -> Result<Done, StoreError> {
        let mut writing = lock(&self.writing);
        let (engine, written) = (self.engine(), self.written());
        if writing.was_rebuilt {
            batch.drop_lost_marks(&written.row);
        }
        let (next, done) = match batch.write(&engine, &written) {
            Err(error) if error.is_corrupt() && self.is_being_mended() => {
                writing.delayed = Some(batch);
                return Ok(Done::Delayed);
            }
            written => written?,
        };
        *lock(&self.written) = Arc::new(next);
        lock(&engine.gaps).forget(&batch.flush.forgotten);
        if let Some(removed) = &mut writing.removed {
            removed.extend(batch.flush.forgotten);
        }
        Ok(done)
    }

    /// The state after the delayed batch, if there is one.
    pub(crate) fn next_state(&self, writing: &Writing) -> KvState {
        writing.delayed.as_ref().map_or_else(|| self.state(), |batch| batch.flush.state)
    }

    /// Writes the delayed batch to a rebuilt file with this content, and continues with that file
    /// once `publish` has named it.
    pub(crate) fn replace_engine(
        &self,
        engine: &Arc<Engine>,
        mut written: Written,
        writing: &mut Writing,
        publish: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut done = None;
        if let Some(batch) = &mut writing.delayed {
            batch.drop_lost_marks(&written.row);
            let (next, flushed) = batch.write(engine, &written)?;
            (written, done) = (next, Some(flushed));
        }
        if let Err(error) = publish() {
            // The name may be that of either file, so the old one must take no more batches.
            self.engine().stop(&error);
            return Err(error);
        }
        self.directory.alarm.iter().for_each(|alarm| engine.tolerate_damage(alarm));
        *lock(&self.engine) = Arc::clone(engine);
        *lock(&self.written) = Arc::new(written);
        (writing.delayed, writing.was_rebuilt) = (None, true);
        let mut waiting = lock(&self.delayed_done);
        *waiting = done.or(waiting.take());
        Ok(())
    }

    pub(crate) fn take_delayed_flush(&self) -> Option<Done> {
        lock(&self.delayed_done).take()
    }
}

impl Batch {
    /// Checks the caller's duties, before the call into the engine, where a panic would count as
    /// damage.
    fn check(&self, row: &PositionRow) {
        let first = RecordId::first_of(row.state.revision.next());
        let mut ids = self.flush.records.iter().map(|(id, _)| *id);
        assert!(ids.next().is_none_or(|id| id >= first), "records are new");
        assert!(self.flush.records.is_sorted_by(|a, b| a.0 < b.0), "records are in order");
        assert!(self.position.index >= row.position.index, "a store does not go back");
        assert!(self.flush.state.revision >= row.state.revision, "a store does not go back");
        let own = self.system.iter().any(|(number, _)| *number == POSITION_ROW);
        assert!(!own, "row 0 is the store's own");
        let new_marks = self.marks.iter().filter(|revision| !row.marks.contains_key(revision));
        for revision in new_marks {
            let early = row.state.revision <= *revision;
            assert!(early, "a mark is set before the records after it are written");
        }
    }

    /// Removes the marks of checkpoints from before a rebuild.
    fn drop_lost_marks(&mut self, row: &PositionRow) {
        self.marks.retain(|mark| row.marks.contains_key(mark) || row.state.revision <= *mark);
    }

    /// Commits the batch to a file with the content `written`. Returns the new content.
    fn write(&self, engine: &Engine, written: &Written) -> Result<(Written, Done), StoreError> {
        self.check(&written.row);
        engine.commit(Commit::Quick, |tables| {
            let mut next = written.clone();
            next.row.position = self.position.clone();
            next.set_marks(&self.marks);
            let mut row = Vec::new();
            let mut added = Tally::default();
            let records = &self.flush.records;
            tables.append(records.iter().enumerate().map(|(place, (id, event))| {
                let ends_revision =
                    records.get(place + 1).is_none_or(|(after, _)| after.main > id.main);
                record::encode(*id, event, ends_revision, &mut row);
                next.each_tally(*id, |tally| tally.add(*id, row.len()));
                added.add(*id, row.len());
                (key_of(*id), row.clone())
            }))?;
            for id in &self.flush.forgotten {
                // It may already have been removed before the last start.
                if let Some(bytes) = tables.remove(&key_of(*id))? {
                    next.each_tally(*id, |tally| tally.remove(*id, bytes));
                }
            }
            for (id, there) in &self.flush.leases {
                next.change_lease(tables, *id, *there)?;
            }
            for (number, content) in &self.system {
                let row = (!content.is_empty()).then(|| seal_system(*number, content));
                tables.set_system(*number, row.as_deref())?;
                match row {
                    Some(row) => next.system.insert(*number, row),
                    None => next.system.remove(number),
                };
            }
            items::write(tables, &mut next.system, &self.items)?;
            // A rebuild may have raised it, which the index does not know.
            let checkpoint_min = self.flush.state.checkpoint_min.max(next.row.state.checkpoint_min);
            next.row.state = KvState { checkpoint_min, ..self.flush.state };
            next.row.system = SystemSum::of(&next.system);
            tables.set_system(POSITION_ROW, Some(&next.row.encode()))?;
            Ok((next, Done::Flushed { index: self.position.index, record_bytes: added.bytes }))
        })
    }
}

impl Written {
    /// Changes the tallies that include this record.
    fn each_tally(&mut self, id: RecordId, change: impl Fn(&mut Tally)) {
        change(&mut self.row.records);
        for (_, tally) in self.row.marks.range_mut(..id.main) {
            change(tally);
        }
    }

    /// Writes a lease, or removes it.
    fn change_lease(
        &mut self,
        tables: &mut Tables<'_>,
        id: LeaseId,
        there: Option<KeptLease>,
    ) -> Result<(), Fault> {
        let row = there.map(|kept| lease::encode(id, kept));
        if let Some(bytes) = tables.set_lease(lease::lease_number(id), row.as_deref())? {
            self.row.leases.remove(lease::counted(id), bytes);
        }
        if let Some(row) = row {
            self.row.leases.add(lease::counted(id), row.len());
        }
        Ok(())
    }

    /// Removes the marks that are no longer wanted, and adds the new ones, whose tallies are empty
    /// because no later record is on disk yet.
    fn set_marks(&mut self, wanted: &BTreeSet<Revision>) {
        self.row.marks.retain(|revision, _| wanted.contains(revision));
        for revision in wanted {
            self.row.marks.entry(*revision).or_default();
        }
    }
}
