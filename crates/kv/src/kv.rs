//! The store itself, and access to its records.

use std::sync::Arc;

use crate::compaction::Compaction;
use crate::config::KvConfig;
use crate::digest::Digest;
use crate::flush::Handover;
use crate::history::{History, HistoryError, HistoryFailure, KvState};
use crate::index::{Index, KeyHistory};
use crate::lease::Leases;
use crate::pins::Pins;
use crate::response::{KeyValue, KvEvent};
use crate::revision::{RecordId, Revision};
use crate::ring::Ring;

/// Most records that are read from the history at once where most of them may be dropped again. Their
/// sizes are unknown before, and each may be as large as a request.
pub(crate) const EXAMINED_RECORDS_MAX: usize = 16;
/// Bytes of such records after which other work gets its turn.
pub(crate) const EXAMINED_BYTES_MAX: usize = 4 << 20;

/// How many keys of a slice a visit counts as, if it copies or compares this many bytes.
pub(crate) fn visit_cost(bytes: usize) -> usize {
    1 + bytes / 1024
}

/// The key-value state machine.
///
/// Invariants:
/// - `revision`, the readable data at each revision, and `digest` depend only on the applied
///   commands. The contents of memory, flushes, and the progress of `compaction` do not.
/// - Each entry of the index names a record that is in the ring or was flushed. Each useful record
///   has an entry. (For an exception that no read can see, see the [loader](crate::Loader).)
/// - If a live key has a lease, that lease exists and lists the key. Leases list no other keys.
/// - No record is newer than `revision`, except while a command is applied.
#[derive(Debug)]
pub struct Kv {
    pub(crate) config: KvConfig,
    pub(crate) revision: Revision,
    pub(crate) index: Index,
    pub(crate) leases: Leases,
    pub(crate) ring: Ring,
    pub(crate) history: Arc<dyn History>,
    pub(crate) handover: Handover,
    pub(crate) compaction: Compaction,
    pub(crate) pins: Pins,
    pub(crate) digest: Digest,
    /// The last key that the sweep of cached values has visited.
    pub(crate) sweep_hand: Option<Box<[u8]>>,
    /// Set when a command could not read a record, and may be half done.
    pub(crate) failed: Option<HistoryError>,
}

/// Begins and continues reads that pin a revision. Several threads can do that at once.
#[derive(Clone, Copy, Debug)]
pub struct Reads<'a>(pub(crate) &'a Kv);

impl Kv {
    /// The reads in slices, for a caller that shares the store with other readers.
    pub fn reads(&self) -> Reads<'_> {
        Reads(self)
    }

    /// Creates an empty store at revision 1. Its records go to `history` when they are
    /// [flushed](Self::take_flush).
    ///
    /// # Panics
    /// If a limit that must be at least 1 is 0 ([`KvConfig`]).
    pub fn new(config: KvConfig, history: Arc<dyn History>) -> Kv {
        let state = KvState {
            revision: Revision(1),
            compact_revision: Revision(-1),
            compacted_before: RecordId::default(),
            digest: 0,
            checkpoint_min: Revision(0),
        };
        Kv::with(config, history, &state)
    }

    /// A store in this state, with an empty index. Its records, if any, are in `history`.
    pub(crate) fn with(config: KvConfig, history: Arc<dyn History>, state: &KvState) -> Kv {
        config.check();
        Kv {
            config,
            revision: state.revision,
            index: Index::default(),
            leases: Leases::default(),
            ring: Ring::new(RecordId::first_of(state.revision.next())),
            history,
            handover: Handover::default(),
            compaction: Compaction::resumed(state.compact_revision, state.compacted_before),
            pins: Pins::default(),
            digest: Digest::resumed(state.digest),
            sweep_hand: None,
            failed: None,
        }
    }

    /// The revision of the last change.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The oldest readable revision; -1 before the first compaction, as in etcd.
    pub fn compact_revision(&self) -> Revision {
        self.compaction.revision()
    }

    /// A checksum of the state and its history. It is equal on members that have applied the same
    /// commands. It is updated with every change, so this call is cheap.
    pub fn digest(&self) -> u64 {
        self.digest.value()
    }

    /// The number of keys.
    pub fn key_count(&self) -> usize {
        self.index.live_count()
    }

    /// The approximate size of the index of all keys and their revisions in bytes.
    pub fn index_bytes(&self) -> usize {
        self.index.bytes()
    }

    /// The size of the cached values in bytes, even where they share memory with the ring.
    pub fn cached_bytes(&self) -> usize {
        self.index.cached_bytes()
    }

    /// The size of the records in the ring in bytes.
    pub fn ring_bytes(&self) -> usize {
        self.ring.bytes()
    }

    /// The approximate size that the records will have in the history that are not there yet, in
    /// bytes.
    pub fn unflushed_bytes(&self) -> usize {
        self.ring.unflushed_bytes()
    }

    pub(crate) fn state(&self) -> KvState {
        KvState {
            revision: self.revision,
            compact_revision: self.compaction.revision(),
            compacted_before: self.compaction.walked_before(),
            digest: self.digest.value(),
            checkpoint_min: self.handover.checkpoint_min,
        }
    }

    /// The latest record of a key, if the key exists.
    pub(crate) fn latest_record(&self, key: &[u8]) -> Result<Option<Arc<KeyValue>>, HistoryError> {
        match self.index.get(key) {
            Some(history) if history.is_live() => self.latest_of(history).map(Some),
            _ => Ok(None),
        }
    }

    /// The latest record of an existing key.
    pub(crate) fn latest_of(&self, history: &KeyHistory) -> Result<Arc<KeyValue>, HistoryError> {
        let id = history.latest().id();
        match history.cached().or_else(|| self.ring_value(id)) {
            Some(record) => Ok(Arc::clone(record)),
            None => Ok(read_values(&*self.history, &[id])?.remove(0)),
        }
    }

    /// The value at `id`, which the index has named, if it is in the ring.
    pub(crate) fn ring_value(&self, id: RecordId) -> Option<&Arc<KeyValue>> {
        match self.ring.record(id) {
            Some(KvEvent::Put(record)) => Some(record),
            Some(KvEvent::Delete { .. }) => panic!("the index names a tombstone as a value: {id}"),
            None => {
                assert!(id < self.ring.flushed(), "a record left memory unflushed: {id}");
                None
            }
        }
    }

    /// Reads at most `count_max` records from `from` up to and including revision `through`, from
    /// the history and the ring.
    pub(crate) fn records_from(
        &self,
        from: RecordId,
        through: Revision,
        count_max: usize,
    ) -> Result<Vec<(RecordId, KvEvent)>, HistoryError> {
        let mut records = Vec::new();
        let ring_start = self.ring.starts_at();
        if from < ring_start {
            records = self.history.slice(from, through, count_max)?;
            // Later records are in the ring too.
            records.truncate(records.partition_point(|(id, _)| *id < ring_start));
        }
        let left = count_max.saturating_sub(records.len());
        records.extend(self.ring.slice(from.max(ring_start), through, left));
        Ok(records)
    }
}

/// Reads the values at these IDs, in this order.
pub(crate) fn read_values(
    history: &dyn History,
    ids: &[RecordId],
) -> Result<Vec<Arc<KeyValue>>, HistoryError> {
    let Some(first) = ids.first() else { return Ok(Vec::new()) };
    let events = history.read(ids)?;
    if events.len() != ids.len() {
        return Err(HistoryError { at: *first, failure: HistoryFailure::Missing });
    }
    let values = ids.iter().zip(events).map(|(id, event)| match event {
        KvEvent::Put(record) if record.mod_revision == id.main => Ok(record),
        _ => Err(HistoryError { at: *id, failure: HistoryFailure::Corrupt }),
    });
    values.collect()
}
