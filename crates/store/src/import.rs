//! Creates the store of a new member from the content of a backup.

mod bulk_file;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use quorate_disk::Disk;
use quorate_kv::{KeptLease, KvEvent, KvState, LeaseId, RecordId, Revision};

use crate::config::StoreConfig;
use crate::directory::{Directory, Incoming, OnDamageDo, StateName};
use crate::engine::{Commit, Engine};
use crate::error::StoreError;
use crate::items::{self, Item};
use crate::lease::{self, lease_number};
use crate::position::{Identity, POSITION_ROW, Position, PositionRow, SystemSum};
use crate::record::{Key, encode, key_of};
use crate::store::{Store, Written, seal_system};
use crate::tally::Tally;
use bulk_file::BulkFile;

/// Pages are written once and not read again, so the cache only has to hold one commit.
const CACHED_COMMITS: usize = 4;

/// A new store that is being filled. If it is dropped before the end, its file is removed.
pub struct Import {
    directory: Arc<Directory>,
    incoming: Incoming,
    file: BulkFile,
    engine: Arc<Engine>,
    name: StateName,
    identity: Identity,
    commit_bytes: usize,
    records: Tally,
    leases: Tally,
    /// The store's own system rows.
    system: BTreeMap<u64, Vec<u8>>,
    /// Covers all records, so that members with different content have different digests.
    digest: u32,
    /// The last record, until it is known whether it ends its revision.
    last: Option<(RecordId, KvEvent)>,
    /// Rows that are not yet written, as places in `rows`.
    record_rows: Vec<(Key, Range<usize>)>,
    rows: Vec<u8>,
    /// Room for encoding a row.
    row: Vec<u8>,
}

impl Import {
    /// Begins a store in `root`, which must have none, for a member whose log begins at `position`.
    ///
    /// # Errors
    /// [`StoreError::SnapshotExists`] if there is a store, and errors of the disk.
    pub fn begin(
        disk: Arc<dyn Disk>,
        root: &Path,
        identity: Identity,
        position: &Position,
        config: &StoreConfig,
    ) -> Result<Self, StoreError> {
        let (directory, listing) = Directory::open(disk, root, OnDamageDo::Fail)?;
        if let Some(existing) = listing.states.first() {
            return Err(StoreError::SnapshotExists { file: directory.records(*existing) });
        }
        let name = StateName { index: position.index, term: position.term };
        let (incoming, file) = directory.begin_incoming()?;
        let file = BulkFile::new(file);
        let cache_bytes = config.snapshot_commit_bytes.saturating_mul(CACHED_COMMITS);
        let engine = Engine::create(Box::new(file.clone()), &directory.records(name), cache_bytes)?;
        Ok(Self {
            directory,
            incoming,
            file,
            engine,
            name,
            identity,
            commit_bytes: config.snapshot_commit_bytes,
            records: Tally::default(),
            leases: Tally::default(),
            system: BTreeMap::new(),
            digest: 0,
            last: None,
            record_rows: Vec::new(),
            rows: Vec::new(),
            row: Vec::new(),
        })
    }

    /// Adds a record. Its ID must be greater than those before it.
    ///
    /// # Errors
    /// Errors of the disk.
    ///
    /// # Panics
    /// If the records are not in order.
    pub fn record(&mut self, id: RecordId, event: KvEvent) -> Result<(), StoreError> {
        let before = self.last.replace((id, event));
        assert!(before.as_ref().is_none_or(|(last, _)| *last < id), "records are in order");
        self.push(before, Some(id));
        self.commit_from(self.commit_bytes)
    }

    /// Adds the leases.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn leases(&mut self, leases: &[(LeaseId, KeptLease)]) -> Result<(), StoreError> {
        let tally = &mut self.leases;
        self.engine.commit(Commit::Plain, |tables| {
            for (id, kept) in leases {
                let row = lease::encode(*id, *kept);
                tally.add(lease::counted(*id), row.len());
                tables.set_lease(lease_number(*id), Some(&row))?;
            }
            Ok(())
        })
    }

    /// Adds the host's items.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn items(&mut self, items: &[Item]) -> Result<(), StoreError> {
        self.engine.commit(Commit::Plain, |tables| items::write(tables, &mut self.system, items))
    }

    /// Completes the store. `digest` of the state is replaced by a checksum of the records.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn finish(
        mut self,
        position: Position,
        state: KvState,
        system: &[(u64, Vec<u8>)],
    ) -> Result<(), StoreError> {
        let last = self.last.take();
        self.push(last, None);
        self.commit_from(0)?;
        let sealed = system.iter().map(|(number, row)| (*number, seal_system(*number, row)));
        let system: BTreeMap<u64, Vec<u8>> = sealed.chain(self.system).collect();
        let row = PositionRow {
            identity: self.identity,
            position,
            state: KvState { digest: u64::from(self.digest), ..state },
            records: self.records,
            leases: self.leases,
            system: SystemSum::of(&system),
            marks: BTreeMap::new(),
        };
        Store::new(&self.directory, self.engine, Written { row, system }).write_first()?;
        self.file.finish()?;
        self.incoming.publish(self.name)?;
        Ok(())
    }

    /// Raises the revision of a store that was just imported and flushed, and counts all earlier
    /// revisions as compacted. Only the file changes: open the store again before any other use.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn raise_revision(store: &Store, revision: Revision) -> Result<(), StoreError> {
        let mut row = store.written().row.clone();
        let revision = revision.max(row.state.revision);
        row.state = KvState { revision, compact_revision: revision, ..row.state };
        let engine = Arc::clone(store.view()?.engine());
        engine.commit(Commit::Quick, |tables| tables.set_system(POSITION_ROW, Some(&row.encode())))
    }

    /// Encodes a record, which ends its revision unless `next` has the same.
    fn push(&mut self, record: Option<(RecordId, KvEvent)>, next: Option<RecordId>) {
        let Some((id, event)) = record else { return };
        let ends_revision = next.is_none_or(|next| next.main > id.main);
        encode(id, &event, ends_revision, &mut self.row);
        self.digest = crc32c::crc32c_append(self.digest, &self.row);
        self.records.add(id, self.row.len());
        let start = self.rows.len();
        self.rows.extend_from_slice(&self.row);
        self.record_rows.push((key_of(id), start..self.rows.len()));
    }

    /// Writes the gathered rows if they have at least `bytes_min` bytes.
    fn commit_from(&mut self, bytes_min: usize) -> Result<(), StoreError> {
        if self.rows.len() < bytes_min {
            return Ok(());
        }
        let rows = self.record_rows.iter().map(|(key, place)| (*key, &self.rows[place.clone()]));
        self.engine.commit(Commit::Plain, |tables| tables.append(rows))?;
        self.record_rows.clear();
        self.rows.clear();
        Ok(())
    }
}

impl fmt::Debug for Import {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Import").field("identity", &self.identity).finish_non_exhaustive()
    }
}
