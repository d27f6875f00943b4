//! One state on disk: a file with the records and leases, the position in the log that they reach,
//! and the host's rows. Batches are written one at a time, each atomically. Any number of threads
//! can read old records meanwhile.

mod batches;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate_kv::{
    Flush, History, HistoryError, HistoryFailure, KeptLease, KvEvent, KvState, LeaseId, RecordId,
    Revision,
};

use crate::checksum::{CHECKSUM_BYTES, seal, unsealed, verified};
use crate::directory::Directory;
use crate::engine::{Commit, Engine, Fault, Tables, View};
use crate::error::{Damage, Part, StoreError};
use crate::items::Item;
use crate::jobs::Done;
use crate::lease;
use crate::lock;
use crate::position::{Identity, POSITION_ROW, Position, PositionRow, SystemSum};
use crate::record::{self, Key, Record, key_after, key_from};
use crate::sequence::Sequence;
use crate::tally::Tally;

/// The part of a key-value store that is on disk.
///
/// Invariants:
/// - Position, records, leases and system rows are always from the same batch.
/// - After a failed write nothing more is written.
pub struct Store {
    /// A rebuild replaces it.
    engine: Mutex<Arc<Engine>>,
    file: PathBuf,
    /// Also keeps the directory locked while this store may write to its file.
    pub(crate) directory: Arc<Directory>,
    /// The content after the last batch. Locked only for moments, so readers never wait for a
    /// batch.
    written: Mutex<Arc<Written>>,
    /// Locked while a batch is written, and during a step of a rebuild.
    pub(crate) writing: Mutex<Writing>,
    /// The result of the delayed batch, once the rebuild has written it.
    delayed_done: Mutex<Option<Done>>,
}

/// What flushes and a rebuild tell each other.
#[derive(Default)]
pub(crate) struct Writing {
    /// During a rebuild: the records that flushes have removed since its last step.
    pub(crate) removed: Option<Vec<RecordId>>,
    /// A batch that has met damage.
    pub(crate) delayed: Option<Batch>,
    was_rebuilt: bool,
}

/// The content of the file, except for records and leases.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    pub(crate) row: PositionRow,
    /// The host's rows, as they are stored.
    pub(crate) system: BTreeMap<u64, Vec<u8>>,
}

/// Changes that become durable together.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    pub(crate) position: Position,
    pub(crate) flush: Flush,
    /// Rows of the host to write, or to remove if they are empty.
    pub(crate) system: Vec<(u64, Vec<u8>)>,
    pub(crate) items: Vec<Item>,
    /// The revisions of the checkpoints in use and in the making.
    pub(crate) marks: BTreeSet<Revision>,
}

impl Store {
    /// A store with this content, on an engine that does not have it yet: see `write_first`.
    pub(crate) fn new(
        directory: &Arc<Directory>,
        engine: Arc<Engine>,
        written: Written,
    ) -> Arc<Self> {
        directory.alarm.iter().for_each(|alarm| engine.tolerate_damage(alarm));
        Arc::new(Self {
            file: engine.file().into(),
            engine: Mutex::new(engine),
            directory: Arc::clone(directory),
            written: Mutex::new(Arc::new(written)),
            writing: Mutex::default(),
            delayed_done: Mutex::default(),
        })
    }

    /// Writes the position and the system rows of a new store. Only then can the file be opened.
    pub(crate) fn write_first(&self) -> Result<(), StoreError> {
        self.engine().commit(Commit::Quick, |tables| self.written().write_rows(tables))
    }

    pub(crate) fn engine(&self) -> Arc<Engine> {
        Arc::clone(&lock(&self.engine))
    }

    /// Opens the store on an engine, which must belong to `identity`.
    pub(crate) fn open(
        directory: &Arc<Directory>,
        engine: Arc<Engine>,
        identity: Identity,
    ) -> Result<Arc<Self>, StoreError> {
        let written = Written::read(&engine.view()?)?;
        let (file, found) = (engine.file().to_path_buf(), written.row.identity);
        if found.cluster != identity.cluster {
            let (expected, found) = (identity.cluster, found.cluster);
            return Err(StoreError::ForeignCluster { file, expected, found });
        }
        if found.member != identity.member {
            let (expected, found) = (identity.member, found.member);
            return Err(StoreError::ForeignMember { file, expected, found });
        }
        Ok(Self::new(directory, engine, written))
    }

    pub(crate) fn identity(&self) -> Identity {
        self.written().row.identity
    }

    /// The position in the log that the store reaches.
    pub fn position(&self) -> Position {
        self.written().row.position.clone()
    }

    /// The revision, digest and similar values at the position.
    pub fn state(&self) -> KvState {
        self.written().row.state
    }

    /// The host's rows at the position.
    pub fn system(&self) -> Vec<(u64, Vec<u8>)> {
        self.written().system_content()
    }

    /// The number of records.
    pub fn record_count(&self) -> u64 {
        self.written().row.records.count
    }

    /// Bytes of the records, without the engine's overhead.
    pub fn record_bytes(&self) -> u64 {
        self.written().row.records.bytes
    }

    /// Bytes of the records and leases, without the engine's overhead.
    pub(crate) fn used_bytes(&self) -> u64 {
        let row = &self.written().row;
        row.records.bytes.saturating_add(row.leases.bytes)
    }

    /// Bytes of the records after the checkpoint of `revision`.
    pub(crate) fn record_bytes_after(&self, revision: Revision) -> u64 {
        self.written().row.marks.get(&revision).map_or(0, |tally| tally.bytes)
    }

    pub(crate) fn has_mark(&self, checkpoint: Revision) -> bool {
        self.written().row.marks.contains_key(&checkpoint)
    }

    /// Whether the file is damaged, and a mender takes care of that.
    pub(crate) fn is_being_mended(&self) -> bool {
        self.directory.alarm.is_some() && self.failure().is_some_and(|error| error.is_corrupt())
    }

    /// The length of the file. If it has holes, it takes less space on the disk.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn file_bytes(&self) -> Result<u64, StoreError> {
        self.engine().length()
    }

    /// The bytes that the file occupies on the disk, which a [defragmentation](crate::Defragmentation)
    /// lowers. At least [`record_bytes`](Self::record_bytes), also if the disk compresses or fails.
    pub fn disk_bytes(&self) -> u64 {
        self.engine().occupied().unwrap_or(0).max(self.record_bytes())
    }

    /// The file.
    pub fn file(&self) -> &Path {
        &self.file
    }

    /// The reason for the last [`HistoryError`], or for refused writes.
    pub fn failure(&self) -> Option<StoreError> {
        self.engine().failure()
    }

    /// Checks a page of the file, counted from 0, without the store's cache. Only pages that were
    /// read or written since the start are checked, so read all records first. Returns the bytes
    /// read; `None` after the last such page.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`], and errors of the disk.
    pub fn scrub(&self, page: u64) -> Result<Option<usize>, StoreError> {
        self.engine().scrub(page)
    }

    /// A view of the current content, which later batches do not change.
    pub(crate) fn view(&self) -> Result<View, StoreError> {
        self.engine().view()
    }

    pub(crate) fn written(&self) -> Arc<Written> {
        Arc::clone(&lock(&self.written))
    }

    fn read_records(&self, ids: &[RecordId]) -> Result<Vec<KvEvent>, StoreError> {
        let keys: Vec<Key> = ids.iter().map(|id| key_from(*id)).collect();
        let mut events = Vec::with_capacity(ids.len());
        self.view()?.records(&keys, |place, row| {
            let record = row.map(|row| record::decode(ids[place], row)).transpose();
            let record =
                record.map_err(|damage| self.engine().corrupt(Part::Record(ids[place]), damage))?;
            events.push(record.map(|record| record.event));
            Ok(())
        })?;
        let missing = |id| self.engine().corrupt(Part::Record(id), Damage::Missing);
        let found = events.into_iter().zip(ids);
        found.map(|(event, id)| event.ok_or_else(|| missing(*id))).collect()
    }

    fn read_slice(
        &self,
        from: RecordId,
        through: Revision,
        count_max: usize,
    ) -> Result<Vec<(RecordId, KvEvent)>, StoreError> {
        // Watchers and compactions try again, and the latter must not delay commands.
        let view = self.view()?.impatient();
        let state = PositionRow::read(&view)?.state;
        let mut sequence = Sequence::new(&state, from, through);
        let mut records = Vec::new();
        if count_max == 0 {
            return Ok(records);
        }
        walk_records(&view, &key_from(from), Some(&key_after(through)), |id, record, _| {
            sequence.next(id, record.ends_revision).map_err(|gap| gap.error(view.engine()))?;
            records.push((id, record.event));
            Ok(if records.len() == count_max {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        if records.len() < count_max {
            sequence.end().map_err(|gap| gap.error(view.engine()))?;
        }
        Ok(records)
    }
}

/// The error for `kv`, which has no types of this crate. `Store::failure` has the details.
fn history_error(at: RecordId, error: &StoreError) -> HistoryError {
    let StoreError::Corrupt { part, damage, .. } = error else {
        return HistoryError { at, failure: HistoryFailure::Unreadable };
    };
    let is_missing = matches!(damage, Damage::Missing);
    let failure = if is_missing { HistoryFailure::Missing } else { HistoryFailure::Corrupt };
    match part {
        Part::Record(id) | Part::RecordsAfter(id) => HistoryError { at: *id, failure },
        _ => HistoryError { at, failure },
    }
}

impl History for Store {
    fn read(&self, ids: &[RecordId]) -> Result<Vec<KvEvent>, HistoryError> {
        let at = ids.first().copied().unwrap_or_default();
        self.read_records(ids).map_err(|error| history_error(at, &error))
    }

    fn slice(
        &self,
        from: RecordId,
        through: Revision,
        count_max: usize,
    ) -> Result<Vec<(RecordId, KvEvent)>, HistoryError> {
        self.read_slice(from, through, count_max).map_err(|error| history_error(from, &error))
    }
}

impl PositionRow {
    /// Reads the position from a view.
    pub(crate) fn read(view: &View) -> Result<Self, StoreError> {
        Self::found(view.engine(), view.system_row(POSITION_ROW)?)
    }

    fn found(engine: &Engine, row: Option<Vec<u8>>) -> Result<Self, StoreError> {
        let row = row.ok_or_else(|| engine.corrupt(Part::Position, Damage::Missing))?;
        Self::decode(engine.file(), &row)
    }
}

impl Written {
    /// Reads and verifies the content of a view.
    pub(crate) fn read(view: &View) -> Result<Self, StoreError> {
        let engine = view.engine();
        let mut system = view.system()?;
        let row = PositionRow::found(engine, system.remove(&POSITION_ROW))?;
        for (number, row) in &system {
            verified(&number.to_le_bytes(), row)
                .map_err(|damage| engine.corrupt(Part::System(*number), damage))?;
        }
        if row.system != SystemSum::of(&system) {
            return Err(engine.corrupt(Part::System(POSITION_ROW), Damage::Count));
        }
        Ok(Self { row, system })
    }

    /// The host's rows without their checksums, which were verified before.
    pub(crate) fn system_content(&self) -> Vec<(u64, Vec<u8>)> {
        let content = |row: &Vec<u8>| row[CHECKSUM_BYTES..].to_vec();
        self.system.iter().map(|(number, row)| (*number, content(row))).collect()
    }

    /// Writes the position and the system rows to a new file.
    pub(crate) fn write_rows(&self, tables: &mut Tables<'_>) -> Result<(), Fault> {
        for (number, row) in &self.system {
            tables.set_system(*number, Some(row))?;
        }
        tables.set_system(POSITION_ROW, Some(&self.row.encode()))
    }
}

/// Decodes the records from `from` to before `end`, and calls `take` with each and the length of
/// its row.
pub(crate) fn walk_records(
    view: &View,
    from: &Key,
    end: Option<&Key>,
    mut take: impl FnMut(RecordId, Record, usize) -> Result<ControlFlow<()>, StoreError>,
) -> Result<(), StoreError> {
    view.walk(from, end, |id, row| {
        let record = record::decode(id, row)
            .map_err(|damage| view.engine().corrupt(Part::Record(id), damage))?;
        take(id, record, row.len())
    })
}

/// Calls `take` with every lease. Their tally must be `expected`.
pub(crate) fn read_leases(
    view: &View,
    expected: Tally,
    mut take: impl FnMut(LeaseId, KeptLease) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut tally = Tally::default();
    view.walk_leases(0, |number, row| {
        let id = lease::lease_at(number);
        let kept = lease::decode(id, row)
            .map_err(|damage| view.engine().corrupt(Part::Lease(id), damage))?;
        tally.add(lease::counted(id), row.len());
        take(id, kept)?;
        Ok(ControlFlow::Continue(()))
    })?;
    if tally != expected {
        return Err(view.engine().corrupt(Part::Leases, Damage::Count));
    }
    Ok(())
}

/// Encodes a row of the host.
pub(crate) fn seal_system(number: u64, content: &[u8]) -> Vec<u8> {
    let mut row = unsealed(content.len());
    row.extend_from_slice(content);
    seal(&number.to_le_bytes(), &mut row);
    row
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("file", &self.file()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
