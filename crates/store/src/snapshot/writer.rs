//! Receives a snapshot: builds a file and an index chunk by chunk, while the old state stays in
//! use.

use std::fmt;
use std::sync::Arc;

use quorate_disk::File;
use quorate_kv::{LoadError, Loader};

use super::chunk::{Body, Chunk, Rows, SnapshotId, decode_announcement};
use crate::checksum::verified;
use crate::directory::{Incoming, StateName};
use crate::engine::{Commit, Engine};
use crate::error::{Damage, Part, StoreError};
use crate::items;
use crate::lease::{self, lease_at};
use crate::position::{Position, PositionRow};
use crate::record::{Key, decode, id_of};
use crate::store::{Store, Written};
use crate::stored_kv::{Home, StagedKv};
use crate::tally::Tally;

/// Receives a snapshot. If it is dropped before the end, its file is removed. If the process ends
/// first, the next start removes the file.
///
/// After an error, except about the order of chunks, it must be dropped.
pub struct SnapshotWriter {
    home: Home,
    incoming: Option<Incoming>,
    /// The empty file, until the first chunk comes.
    file: Option<Box<dyn File>>,
    under_way: Option<UnderWay>,
    next: u64,
    complete: bool,
}

/// The state of a snapshot after its first chunk.
struct UnderWay {
    snapshot: SnapshotId,
    name: StateName,
    announced: PositionRow,
    engine: Arc<Engine>,
    store: Arc<Store>,
    loader: Loader,
    /// The records and leases received so far.
    records: Tally,
    leases: Tally,
    items: Tally,
    last: Option<Key>,
    /// Rows that are not yet written, and their bytes.
    record_rows: Vec<(Key, Vec<u8>)>,
    lease_rows: Vec<(u64, Vec<u8>)>,
    item_rows: Vec<(Vec<u8>, Vec<u8>)>,
    rows_bytes: usize,
}

impl SnapshotWriter {
    pub(crate) fn new(home: Home) -> Result<Self, StoreError> {
        let (incoming, file) = home.directory.begin_incoming()?;
        let (incoming, file) = (Some(incoming), Some(file));
        Ok(Self { home, incoming, file, under_way: None, next: 0, complete: false })
    }

    /// The number of the chunk to request.
    pub fn next_chunk(&self) -> u64 {
        self.next
    }

    /// Whether the last chunk was received.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// The position in the log that the snapshot reaches; `None` before the first chunk.
    pub fn position(&self) -> Option<&Position> {
        self.under_way.as_ref().map(|under_way| &under_way.announced.position)
    }

    /// Receives the next chunk.
    ///
    /// # Errors
    /// [`StoreError::ChunkOutOfOrder`] and [`StoreError::ForeignChunk`], after which the right
    /// chunk may still come; [`StoreError::DamagedSnapshot`], [`StoreError::ForeignCluster`] and
    /// [`StoreError::NewerFormat`] because of the sender; errors of the disk.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let Chunk { format, number, snapshot, body } =
            Chunk::decode(&self.home.directory.incoming_path(), bytes, self.next)?;
        if self.under_way.as_ref().is_some_and(|under_way| under_way.snapshot != snapshot) {
            return Err(StoreError::ForeignChunk { index: snapshot.index, term: snapshot.term });
        }
        if number != self.next || self.complete {
            return Err(StoreError::ChunkOutOfOrder { expected: self.next, found: number });
        }
        let damaged = |damage| StoreError::DamagedSnapshot { part: Part::Chunk(number), damage };
        match (body, &mut self.under_way) {
            (Body::Announcement(body), None) => {
                let announced = decode_announcement(format, snapshot, body)?;
                self.under_way = Some(self.begin(snapshot, announced)?);
            }
            (Body::Records { rows, last }, Some(under_way)) => {
                under_way.take_records(rows, damaged)?;
                under_way.commit_from(self.home.config.snapshot_commit_bytes)?;
                self.complete = last;
            }
            (Body::Leases(rows), Some(under_way)) if under_way.last.is_none() => {
                under_way.take_leases(rows, damaged)?;
                under_way.commit_from(self.home.config.snapshot_commit_bytes)?;
            }
            (Body::Items(rows), Some(under_way)) if under_way.last.is_none() => {
                under_way.take_items(rows).map_err(damaged)?;
                under_way.commit_from(self.home.config.snapshot_commit_bytes)?;
            }
            _ => return Err(damaged(Damage::Misplaced)),
        }
        self.next += 1;
        Ok(())
    }

    /// Completes the file and makes it durable as a state that a start can find. The log decides
    /// whether the state is used.
    ///
    /// # Errors
    /// [`StoreError::DamagedSnapshot`] if the content is incomplete or not as announced;
    /// [`StoreError::SnapshotExists`]; errors of the disk.
    pub fn finish(mut self) -> Result<StagedKv, StoreError> {
        let damaged = |damage| StoreError::DamagedSnapshot { part: Part::Chunks, damage };
        let under_way = self.under_way.take().filter(|_| self.complete);
        let mut under_way = under_way.ok_or_else(|| damaged(Damage::Short))?;
        under_way.commit_from(0)?;
        let UnderWay { name, announced, store, loader, records, leases, items, .. } = under_way;
        if (records, leases) != (announced.records, announced.leases)
            || items != items::tally(&store.written().system)
        {
            return Err(damaged(Damage::Count));
        }
        store.write_first()?;
        let kv = loader
            .finish()
            .map_err(|source| StoreError::Index { file: store.file().into(), source })?;
        let incoming =
            self.incoming.take().expect("only `finish` takes it, and consumes the writer");
        let name = incoming.publish(name)?;
        Ok(StagedKv::new(name, store, kv))
    }

    fn begin(&mut self, snapshot: SnapshotId, announced: Written) -> Result<UnderWay, StoreError> {
        let Written { row: announced, system } = announced;
        let name = self.home.directory.name_at(&announced.position);
        let path = self.home.directory.records(name);
        let (expected, found) = (self.home.identity.cluster, announced.identity.cluster);
        if found != expected {
            return Err(StoreError::ForeignCluster { file: path, expected, found });
        }
        let file = self.file.take().expect("a snapshot begins once");
        let engine = Engine::create(file, &path, self.home.config.cache_bytes)?;
        let row = PositionRow { identity: self.home.identity, ..announced.clone() };
        let store = Store::new(&self.home.directory, Arc::clone(&engine), Written { row, system });
        let loader = Loader::new(self.home.kv_config, announced.state, store.clone(), None)
            .map_err(|source| StoreError::Index { file: path, source })?;
        Ok(UnderWay {
            snapshot,
            name,
            announced,
            engine,
            store,
            loader,
            records: Tally::default(),
            leases: Tally::default(),
            items: Tally::default(),
            last: None,
            record_rows: Vec::new(),
            lease_rows: Vec::new(),
            item_rows: Vec::new(),
            rows_bytes: 0,
        })
    }
}

impl UnderWay {
    fn take_records(
        &mut self,
        mut rows: Rows<'_>,
        damaged: impl Fn(Damage) -> StoreError,
    ) -> Result<(), StoreError> {
        while let Some((key, row)) = rows.next().map_err(&damaged)? {
            let id = id_of(&key).map_err(&damaged)?;
            if self.last.is_some_and(|last| last >= key) {
                return Err(damaged(Damage::Misplaced));
            }
            self.last = Some(key);
            let record = decode(id, row).map_err(&damaged)?;
            self.loader.record(id, &record.event).map_err(index_error(&self.engine))?;
            self.records.add(id, row.len());
            self.rows_bytes += row.len();
            self.record_rows.push((key, row.to_vec()));
        }
        Ok(())
    }

    fn take_leases(
        &mut self,
        mut rows: Rows<'_>,
        damaged: impl Fn(Damage) -> StoreError,
    ) -> Result<(), StoreError> {
        while let Some((key, row)) = rows.next().map_err(&damaged)? {
            let number = u64::from_le_bytes(key);
            let id = lease_at(number);
            let kept = lease::decode(id, row).map_err(&damaged)?;
            self.loader.lease(id, kept).map_err(index_error(&self.engine))?;
            self.leases.add(lease::counted(id), row.len());
            self.rows_bytes += row.len();
            self.lease_rows.push((number, row.to_vec()));
        }
        Ok(())
    }

    fn take_items(&mut self, mut rows: Rows<'_>) -> Result<(), Damage> {
        while let Some((length, both)) = rows.next()? {
            let (name, row) =
                both.split_at_checked(u32::from_le_bytes(length) as usize).ok_or(Damage::Short)?;
            verified(name, row)?;
            self.items.add(items::counted(name), row.len());
            self.rows_bytes += both.len();
            self.item_rows.push((name.to_vec(), row.to_vec()));
        }
        Ok(())
    }

    /// Writes the received rows if they have at least `bytes_min` bytes. A plain commit is enough,
    /// because after a crash the file is removed.
    fn commit_from(&mut self, bytes_min: usize) -> Result<(), StoreError> {
        if self.rows_bytes < bytes_min {
            return Ok(());
        }
        self.rows_bytes = 0;
        let records = std::mem::take(&mut self.record_rows);
        let leases = std::mem::take(&mut self.lease_rows);
        self.engine.commit(Commit::Plain, |tables| {
            for (name, row) in self.item_rows.drain(..) {
                tables.set_item(&name, Some(&row))?;
            }
            for (number, row) in &leases {
                tables.set_lease(*number, Some(row))?;
            }
            records.iter().try_for_each(|(key, row)| tables.insert(key, row))
        })
    }
}

fn index_error(engine: &Engine) -> impl FnOnce(LoadError) -> StoreError {
    |source| StoreError::Index { file: engine.file().into(), source }
}

impl fmt::Debug for SnapshotWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotWriter")
            .field("next", &self.next)
            .field("complete", &self.complete)
            .finish_non_exhaustive()
    }
}
