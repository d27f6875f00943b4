//! Rebuilds a store from stored data: from a checkpoint and the records after it, or from all
//! records.

use std::sync::Arc;

use quorate_codec::Malformed;
use thiserror::Error;

use crate::checkpoint_rows::{ROWS_VERSION, Row, RowReader};
use crate::config::{KvConfig, LEASE_TTL_SECONDS_MAX};
use crate::history::{History, KeptLease, KvState};
use crate::index::{Entry, Index, KeyHistory};
use crate::kv::Kv;
use crate::lease::Leases;
use crate::response::KvEvent;
use crate::revision::{LeaseId, RecordId, Revision};

/// Why stored data cannot be loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LoadError {
    /// Records that this checkpoint needs were removed after a later one was stored.
    #[error(
        "the checkpoint of revision {checkpoint} is outdated: the oldest usable revision is {min}"
    )]
    CheckpointReplaced {
        /// The revision of the checkpoint.
        checkpoint: Revision,
        /// The oldest usable revision.
        min: Revision,
    },
    /// The records end before the checkpoint's revision.
    #[error(
        "the checkpoint of revision {checkpoint} is ahead of the records, which end at revision \
         {revision}"
    )]
    CheckpointAhead {
        /// The revision of the checkpoint.
        checkpoint: Revision,
        /// The revision of the last record.
        revision: Revision,
    },
    /// The rows have a later format, or are not rows.
    #[error(
        "the checkpoint has row format {version}, but this program supports only {ROWS_VERSION}"
    )]
    UnknownRows {
        /// The version found.
        version: u8,
    },
    /// A row is truncated, or has a number of more than 64 bits.
    #[error("a checkpoint row is truncated or malformed")]
    MalformedRow,
    /// A row has an impossible value.
    #[error("a checkpoint row has {what}")]
    InvalidRow {
        /// The problem.
        what: &'static str,
    },
    /// A record is in the wrong place.
    #[error("the record at {id} {what}")]
    InvalidRecord {
        /// Its ID.
        id: RecordId,
        /// The problem.
        what: &'static str,
    },
    /// A lease is invalid, or appears twice.
    #[error("lease {} is invalid or duplicated", .lease.0)]
    InvalidLease {
        /// The lease.
        lease: LeaseId,
    },
    /// A key is attached to a missing lease.
    #[error("a key is attached to lease {}, which does not exist", .lease.0)]
    UnknownLease {
        /// The lease.
        lease: LeaseId,
    },
    /// The state contradicts itself.
    #[error("inconsistent state: revision {revision}, compacted at revision {compact_revision}")]
    InvalidState {
        /// The store's revision.
        revision: Revision,
        /// The compact revision.
        compact_revision: Revision,
    },
}

impl From<Malformed> for LoadError {
    fn from(_: Malformed) -> Self {
        LoadError::MalformedRow
    }
}

/// Collects stored data and builds a store from it. After an error, start again with a new loader.
///
/// In one case the index may name records that were removed: a row was written, and then compaction
/// removed records of a key that was put and deleted in the same revision. No read finds such an
/// entry, because the revision's last record hides it. The next compaction removes it.
#[derive(Debug)]
pub struct Loader {
    config: KvConfig,
    state: KvState,
    history: Arc<dyn History>,
    checkpoint: Option<Revision>,
    /// The keys of the checkpoint in order. Building the tree from all of them at once is much
    /// faster than inserting each, and leaves no half-empty nodes.
    rows: Vec<(Box<[u8]>, KeyHistory)>,
    /// Replaces `rows` as soon as a record is added.
    index: Option<Index>,
    leases: Leases,
    /// Deferred tombstones, which the checkpoint lists.
    listed: Vec<RecordId>,
    /// The last record that was added.
    last: Option<RecordId>,
}

impl Loader {
    /// Loads a store in `state`, which is from the last flush to `history`. Add the rows of the
    /// checkpoint, if there is one, and then all later records.
    ///
    /// # Errors
    /// The checkpoint does not match the records, or the state is inconsistent.
    ///
    /// # Panics
    /// As [`Kv::new`].
    pub fn new(
        config: KvConfig,
        state: KvState,
        history: Arc<dyn History>,
        checkpoint: Option<Revision>,
    ) -> Result<Loader, LoadError> {
        config.check();
        let KvState { revision, compact_revision, checkpoint_min: min, .. } = state;
        if revision < Revision(1) || compact_revision > revision {
            return Err(LoadError::InvalidState { revision, compact_revision });
        }
        if let Some(checkpoint) = checkpoint {
            if checkpoint < min {
                return Err(LoadError::CheckpointReplaced { checkpoint, min });
            }
            if checkpoint > revision {
                return Err(LoadError::CheckpointAhead { checkpoint, revision });
            }
        }
        Ok(Loader {
            config,
            state,
            history,
            checkpoint,
            rows: Vec::new(),
            index: None,
            leases: Leases::default(),
            listed: Vec::new(),
            last: None,
        })
    }

    /// Adds a lease. Call it for each lease, at any time before [`finish`](Self::finish).
    ///
    /// # Errors
    /// The lease is invalid, or was added already.
    pub fn lease(&mut self, lease: LeaseId, kept: KeptLease) -> Result<(), LoadError> {
        let lasts = (1..=LEASE_TTL_SECONDS_MAX).contains(&kept.ttl_seconds);
        let valid = lease != LeaseId(0) && lasts;
        if !valid || !self.leases.load(lease, kept) {
            return Err(LoadError::InvalidLease { lease });
        }
        Ok(())
    }

    /// Adds a block of the checkpoint's rows. Call it for each block, in the order of writing,
    /// before any record.
    ///
    /// # Errors
    /// The block was not written by [`Kv::checkpoint_slice`].
    ///
    /// # Panics
    /// If a record was added already.
    pub fn rows(&mut self, block: &[u8]) -> Result<(), LoadError> {
        assert!(self.index.is_none(), "rows come before records");
        let revision = self.checkpoint.unwrap_or_default();
        let mut rows = RowReader::new(block, revision)?;
        while let Some(row) = rows.row()? {
            match row {
                Row::Key(key, history) => {
                    if self.rows.last().is_some_and(|(last, _)| *last >= key) {
                        return Err(LoadError::InvalidRow { what: "a key out of order" });
                    }
                    self.rows.push((key, history));
                }
                Row::Deferred(id) => self.listed.push(id),
            }
        }
        Ok(())
    }

    /// Adds a record. Call it for each record after the checkpoint's revision, in order.
    ///
    /// # Errors
    /// The record is out of order, after the store's revision, or belongs to another revision.
    pub fn record(&mut self, id: RecordId, event: &KvEvent) -> Result<(), LoadError> {
        let invalid = |what| Err(LoadError::InvalidRecord { id, what });
        if self.last.is_some_and(|last| id <= last) {
            return invalid("is out of order");
        }
        if id.main <= self.checkpoint.unwrap_or_default() {
            return invalid("is before the checkpoint");
        }
        if id.main > self.state.revision {
            return invalid("is after the store's revision");
        }
        self.last = Some(id);
        if event.mod_revision() != id.main || event.key().is_empty() {
            return invalid("is not a record of its revision");
        }
        let cached_bytes_max = self.config.cached_bytes_max;
        self.index().add(id, event.key(), cached_bytes_max, |_| match event {
            KvEvent::Put(record) => Some(Arc::clone(record)),
            KvEvent::Delete { .. } => None,
        });
        Ok(())
    }

    fn index(&mut self) -> &mut Index {
        self.index.get_or_insert_with(|| Index::from_sorted(std::mem::take(&mut self.rows)))
    }

    /// Builds the store, after all rows, records and leases were added.
    ///
    /// # Errors
    /// A key is attached to a lease that was not added.
    pub fn finish(mut self) -> Result<Kv, LoadError> {
        let trimmed = self.trim();
        let mut kv = Kv::with(self.config, Arc::clone(&self.history), &self.state);
        kv.index = std::mem::take(self.index());
        kv.handover.checkpoint = self.checkpoint;
        kv.handover.checkpoint_min = self.state.checkpoint_min;
        let mut leases = self.leases;
        for (key, history) in kv.index.all(None) {
            let lease = history.live().map_or(LeaseId(0), |numbers| numbers.lease);
            if lease != LeaseId(0) && !leases.attach(lease, key) {
                return Err(LoadError::UnknownLease { lease });
            }
        }
        kv.leases = leases;
        for entry in trimmed {
            if entry.tombstone {
                kv.forget_tombstone(entry.id());
            } else if entry.main > self.checkpoint.unwrap_or_default() {
                kv.forget(entry.id());
            }
            // Other values from rows were removed by the compaction that the state describes.
        }
        self.listed.into_iter().for_each(|id| kv.forget_tombstone(id));
        Ok(kv)
    }

    /// Drops the entries that compaction has removed, and returns them (rule 4 in `checkpoint.rs`).
    fn trim(&mut self) -> Vec<Entry> {
        let KvState { compacted_before, compact_revision, .. } = self.state;
        let mut trimmed = Vec::new();
        self.index().retain(|history| {
            let Some(last) = history.last_before(compacted_before) else { return true };
            let and_tombstone = last.main < compact_revision;
            !history.forget(last.id(), and_tombstone, &mut trimmed)
        });
        trimmed
    }
}
