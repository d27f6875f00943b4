//! Builds the index in memory from a checkpoint and the later records, or without a usable
//! checkpoint from all records. Compares what was read with the tallies in the position.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_kv::{Kv, KvConfig, Loader, RecordId, Revision};

use crate::checkpoint::{CheckpointReader, Next};
use crate::directory::{Directory, StateName};
use crate::error::{Damage, Part, StoreError};
use crate::position::PositionRow;
use crate::record::key_from;
use crate::store::{Store, read_leases, walk_records};
use crate::tally::Tally;

/// A store with its index in memory.
pub(crate) struct Loaded {
    pub(crate) kv: Kv,
    pub(crate) checkpoint: Option<UsedCheckpoint>,
    /// The errors of newer checkpoints, which were ignored.
    pub(crate) warnings: Vec<StoreError>,
}

/// The checkpoint that an index was built from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UsedCheckpoint {
    pub(crate) revision: Revision,
    pub(crate) file_bytes: u64,
    /// Bytes of the records after it.
    pub(crate) record_bytes_since: u64,
}

/// Builds the index of a state from the newest usable checkpoint.
pub(crate) fn load(
    directory: &Directory,
    state: StateName,
    store: &Arc<Store>,
    checkpoints: &[Revision],
    config: KvConfig,
) -> Result<Loaded, StoreError> {
    let mut warnings = Vec::new();
    let row = store.written().row.clone();
    for &revision in checkpoints {
        // A checkpoint without a mark is a leftover, and the tally of the records after it is
        // unknown.
        let Some(&expected) = row.marks.get(&revision) else { continue };
        match load_from(directory, state, store, &row, revision, expected, config) {
            Ok((kv, file_bytes)) => {
                let record_bytes_since = expected.bytes;
                let checkpoint = Some(UsedCheckpoint { revision, file_bytes, record_bytes_since });
                return Ok(Loaded { kv, checkpoint, warnings });
            }
            Err(error) => warnings.push(error),
        }
    }
    let index_error = |source| StoreError::Index { file: store.file().into(), source };
    let loader = Loader::new(config, row.state, store.clone(), None).map_err(index_error)?;
    let loader = load_records(store, loader, RecordId::default(), &row, row.records)?;
    Ok(Loaded { kv: loader.finish().map_err(index_error)?, checkpoint: None, warnings })
}

fn load_from(
    directory: &Directory,
    state: StateName,
    store: &Arc<Store>,
    row: &PositionRow,
    revision: Revision,
    expected: Tally,
    config: KvConfig,
) -> Result<(Kv, u64), StoreError> {
    let path = directory.checkpoint(state, revision);
    let index_error = |source| StoreError::Index { file: path.clone(), source };
    let mut reader = CheckpointReader::open(&*directory.disk, &path, row.identity, revision)?;
    let mut loader =
        Loader::new(config, row.state, store.clone(), Some(revision)).map_err(index_error)?;
    let ended = loop {
        match reader.next()? {
            Next::Rows(rows) => loader.rows(&rows).map_err(index_error)?,
            Next::End { ended } => break ended,
        }
    };
    if ended > row.state.revision {
        let (part, damage) = (Part::Footer, Damage::Misplaced);
        return Err(StoreError::Corrupt { file: path, part, damage });
    }
    let from = RecordId::first_of(revision.next());
    let loader = load_records(store, loader, from, row, expected)?;
    Ok((loader.finish().map_err(index_error)?, reader.file_bytes()))
}

/// Adds all leases, and the records from `from` on, whose tally must be `expected`.
fn load_records(
    store: &Store,
    mut loader: Loader,
    from: RecordId,
    row: &PositionRow,
    expected: Tally,
) -> Result<Loader, StoreError> {
    let view = store.view()?;
    let index_error = |source| StoreError::Index { file: store.file().into(), source };
    read_leases(&view, row.leases, |lease, kept| loader.lease(lease, kept).map_err(index_error))?;
    let mut tally = Tally::default();
    walk_records(&view, &key_from(from), None, |id, record, bytes| {
        tally.add(id, bytes);
        loader.record(id, &record.event).map_err(index_error)?;
        Ok(ControlFlow::Continue(()))
    })?;
    if tally != expected {
        return Err(view.engine().corrupt(Part::RecordsAfter(from), Damage::Count));
    }
    Ok(loader)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_disk::{Disk, MemoryDisk, OpenOptions};
    use quorate_kv::{Command, History, LeaseGrantRequest, LeaseId, PutRequest};

    use super::*;
    use crate::engine::{Commit, Engine};
    use crate::record::key_of;
    use crate::{Identity, LogExtent, Position, StoreConfig, StoredKv};

    const RECORDS: &str = "store/0000000000000000-0000000000000000.records";

    fn open(disk: &MemoryDisk) -> Result<crate::Opened, StoreError> {
        let term_of = |_| Some(0);
        let log = LogExtent { first: 0, last: 100, term_of: &term_of };
        let identity = Identity { cluster: 1, member: 1 };
        let config = StoreConfig { checkpoint_bytes_min: 500, ..StoreConfig::default() };
        let disk = Arc::new(disk.clone());
        StoredKv::open(disk, Path::new("store"), identity, &log, config, KvConfig::default())
    }

    /// A lease, ten records, a checkpoint, and five more records.
    fn stored(disk: &MemoryDisk) {
        let mut stored = open(disk).unwrap().stored;
        let grant = LeaseGrantRequest { lease: LeaseId(7), ttl_seconds: 60 };
        stored.apply(1, 1, &Command::LeaseGrant(grant)).unwrap();
        for index in 1..=15_u8 {
            let (key, value) = (vec![index], vec![b'v'; 60]);
            let put = PutRequest { key, value, ..PutRequest::default() };
            stored.apply(1, 2, &Command::Put(put)).unwrap();
            let index = u64::from(index);
            let position = Position { index, ..Position::default() };
            let mut jobs = vec![stored.take_flush(position, vec![(1, vec![1]), (2, vec![2])])];
            while let Some(job) = jobs.pop() {
                stored.done(job.run().unwrap());
                if index <= 10 {
                    jobs.extend(stored.background().unwrap().job);
                }
            }
        }
    }

    /// Removes a record from the file without updating the position, as an error in the engine
    /// would.
    fn lose(disk: &MemoryDisk, main: i64) {
        let path = Path::new(RECORDS);
        let file = disk.open(path, OpenOptions::ReadWrite).unwrap();
        let engine = Engine::open(file, path, 1 << 20).unwrap();
        let key = key_of(RecordId::first_of(Revision(main)));
        let lost = engine.commit(Commit::Quick, |tables| tables.remove(&key)).unwrap();
        assert!(lost.is_some());
    }

    #[test]
    fn a_system_row_that_has_gone_missing_is_noticed() {
        let disk = MemoryDisk::new(1);
        stored(&disk);
        let path = Path::new(RECORDS);
        let file = disk.open(path, OpenOptions::ReadWrite).unwrap();
        let engine = Engine::open(file, path, 1 << 20).unwrap();
        engine.commit(Commit::Quick, |tables| tables.set_system(1, None)).unwrap();
        drop(engine);
        assert!(matches!(open(&disk), Err(StoreError::Corrupt { damage: Damage::Count, .. })));
    }

    #[test]
    fn a_lease_that_has_gone_missing_is_noticed() {
        let disk = MemoryDisk::new(1);
        stored(&disk);
        let path = Path::new(RECORDS);
        let file = disk.open(path, OpenOptions::ReadWrite).unwrap();
        let engine = Engine::open(file, path, 1 << 20).unwrap();
        let lost = engine.commit(Commit::Quick, |tables| tables.set_lease(7, None)).unwrap();
        assert!(lost.is_some());
        drop(engine);
        assert!(matches!(
            open(&disk),
            Err(StoreError::Corrupt { part: Part::Leases, damage: Damage::Count, .. })
        ));
    }

    #[test]
    fn a_record_that_has_gone_missing_is_noticed() {
        let disk = MemoryDisk::new(1);
        stored(&disk);
        let opened = open(&disk.fork()).unwrap();
        let used = opened.stored.kv().key_count();
        assert_eq!((used, opened.warnings.len()), (15, 0));

        let after = disk.fork();
        lose(&after, 14);
        assert!(matches!(
            open(&after),
            Err(StoreError::Corrupt { part: Part::RecordsAfter(_), damage: Damage::Count, .. })
        ));

        // A start does not read records from before the checkpoint. A later read finds the damage.
        let before = disk.fork();
        lose(&before, 3);
        let opened = open(&before).unwrap();
        let store = opened.stored.store();
        assert!(opened.warnings.is_empty());
        assert!(store.read(&[RecordId::first_of(Revision(3))]).is_err());
        assert!(store.slice(RecordId::default(), Revision(100), 100).is_err());
        assert!(matches!(
            store.failure(),
            Some(StoreError::Corrupt { part: Part::RecordsAfter(at), .. }) if at.main.0 == 3
        ));
    }
}
