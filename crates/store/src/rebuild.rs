//! Copies a damaged or sparsely used file to a new one in steps, while reads and flushes continue.
//!
//! Records never change, and new ones come at the end. So a step copies the next records as of the
//! latest flush, and repeats in the copy the removals that flushes have made since the last step.
//! The last step copies everything else, and the new file takes the old one's name.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_disk::OpenOptions;
use quorate_kv::{KvState, RecordId};

use crate::checksum::verified;
use crate::config::StoreConfig;
use crate::directory::Directory;
use crate::engine::{Commit, Engine, Fault, Rows, Tables, View};
use crate::error::{Damage, Part, StoreError};
use crate::record::{Key, decode, key_after, key_of};
use crate::sequence::Sequence;
use crate::store::{Store, Writing, Written, read_leases};
use crate::tally::Tally;
use crate::{items, lock};

/// A file that is being rebuilt. Dropping it removes the unfinished file.
pub(crate) struct Rebuild {
    pub(crate) store: Arc<Store>,
    engine: Arc<Engine>,
    /// The first record that is not copied.
    next: RecordId,
    records: Tally,
    step_bytes: usize,
    /// Last, so that the engine is closed before.
    _file: Unfinished,
}

struct Unfinished(Arc<Directory>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        // It may have its final name. Otherwise the next start removes it.
        let _ = self.0.disk.remove(&self.0.rebuilt_path());
        self.0.is_rebuilding.store(false, Ordering::Release);
    }
}

impl Rebuild {
    /// Returns `None` while another rebuild is under way.
    pub(crate) fn begin(
        store: &Arc<Store>,
        config: &StoreConfig,
    ) -> Result<Option<Self>, StoreError> {
        if store.directory.is_rebuilding.swap(true, Ordering::AcqRel) {
            return Ok(None);
        }
        let _file = Unfinished(Arc::clone(&store.directory));
        let file =
            store.directory.disk.open(&store.directory.rebuilt_path(), OpenOptions::Create)?;
        file.set_length(0)?;
        let engine = Engine::create(file, store.file(), config.cache_bytes)?;
        lock(&store.writing).removed = Some(Vec::new());
        let (next, records) = (RecordId::default(), Tally::default());
        let step_bytes = config.snapshot_commit_bytes;
        Ok(Some(Self { store: Arc::clone(store), engine, next, records, step_bytes, _file }))
    }

    /// Copies some records. Breaks after the last step, which calls `publish` to rename the file.
    ///
    /// # Errors
    /// The damage that the step has met, which may be a gap without a patch; errors of the disk.
    pub(crate) fn step(
        &mut self,
        publish: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<ControlFlow<()>, StoreError> {
        let store = Arc::clone(&self.store);
        let mut writing = lock(&store.writing);
        let (written, state) = (store.written(), store.next_state(&writing));
        let state = KvState { revision: written.row.state.revision, ..state };
        let view = store.view()?.impatient().assuming(state);
        let (rows, rest) = self.read(&view, &state)?;
        let removed = writing.removed.replace(Vec::new()).unwrap_or_default();
        self.engine.commit(Commit::Plain, |tables| {
            for id in removed.into_iter().filter(|id| *id < self.next) {
                if let Some(bytes) = tables.remove(&key_of(id))? {
                    self.records.remove(id, bytes);
                }
            }
            rows.iter().for_each(|(id, row)| self.records.add(*id, row.len()));
            tables.append(rows.iter().map(|(id, row)| (key_of(*id), row)))
        })?;
        self.next = rest.unwrap_or(RecordId::first_of(state.revision.next()));
        if rest.is_some() {
            return Ok(ControlFlow::Continue(()));
        }
        self.finish(&view, &written, &mut writing, publish).map(ControlFlow::Break)
    }

    /// Reads the rows of a step. Also returns the first record after them, if there is one.
    fn read(&self, view: &View, state: &KvState) -> Result<(Rows, Option<RecordId>), StoreError> {
        let (mut rows, mut bytes, mut rest) = (Rows::new(), 0, None);
        let mut sequence = Sequence::new(state, self.next, state.revision);
        let (engine, end): (_, Key) = (view.engine(), key_after(state.revision));
        view.walk(&key_of(self.next), Some(&end), |id, row| {
            if bytes >= self.step_bytes {
                rest = Some(id);
                return Ok(ControlFlow::Break(()));
            }
            let record = decode(id, row).map_err(|it| engine.corrupt(Part::Record(id), it))?;
            sequence.next(id, record.ends_revision).map_err(|gap| gap.error(engine))?;
            bytes += row.len();
            rows.push((id, row.to_vec()));
            Ok(ControlFlow::Continue(()))
        })?;
        if rest.is_none() {
            sequence.end().map_err(|gap| gap.error(engine))?;
        }
        Ok((rows, rest))
    }

    fn finish(
        &self,
        view: &View,
        old: &Written,
        writing: &mut Writing,
        publish: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut written = old.clone();
        {
            // A patch may lack obsolete records.
            let gaps = lock(&view.engine().gaps);
            if self.records != old.row.records && !gaps.was_patched && writing.delayed.is_none() {
                drop(gaps);
                let part = Part::RecordsAfter(RecordId::default());
                return Err(view.engine().corrupt(part, Damage::Count));
            }
            let removed = &mut written.row.state.checkpoint_min;
            *removed = gaps.tombstones_removed_through.max(*removed);
        }
        written.row.records = self.records;
        // A checkpoint may need tombstones that a patch lacks.
        written.row.marks.clear();
        self.engine.commit(Commit::Quick, |tables| {
            copy_leases(view, old, tables)?;
            copy_items(view, old, tables)?;
            written.write_rows(tables)
        })?;
        self.store.replace_engine(&self.engine, written, writing, publish)
    }
}

impl Drop for Rebuild {
    fn drop(&mut self) {
        lock(&self.store.writing).removed = None;
    }
}

fn copy_leases(view: &View, old: &Written, tables: &mut Tables<'_>) -> Result<(), Fault> {
    read_leases(view, old.row.leases, |_, _| Ok(())).map_err(Fault::Store)?;
    // The rows stay as they are, because their version decides their length.
    let mut leases = Vec::new();
    let take = |number, row: &[u8]| {
        leases.push((number, row.to_vec()));
        Ok(ControlFlow::Continue(()))
    };
    view.walk_leases(0, take).map_err(Fault::Store)?;
    leases.iter().try_for_each(|(number, row)| tables.set_lease(*number, Some(row)).map(drop))
}

fn copy_items(view: &View, old: &Written, tables: &mut Tables<'_>) -> Result<(), Fault> {
    let (mut found, mut written) = (Tally::default(), Ok(None));
    let corrupt = |damage| view.engine().corrupt(Part::Items, damage);
    let walked = view.walk_items(&[], |name, row| {
        verified(name, row).map_err(corrupt)?;
        found.add(items::counted(name), row.len());
        written = tables.set_item(name, Some(row));
        Ok(if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    });
    written?;
    walked.map_err(Fault::Store)?;
    if found == items::tally(&old.system) {
        Ok(())
    } else {
        Err(Fault::Store(corrupt(Damage::Count)))
    }
}
