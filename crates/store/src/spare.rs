//! A second source of records, for a store without a [`Mender`](crate::Mender). A record is the same
//! on every member, so a peer's copy can stand in for a damaged one until the host has replaced the
//! store.

use quorate_kv::{KvEvent, RecordId};

use crate::error::StoreError;
use crate::store::Store;

/// Provides records that a store cannot read. See [`Store::set_spare`].
pub trait SpareRecords: Send + Sync {
    /// Returns the records at these IDs, in this order, or `None` if one is unavailable. The
    /// reading thread waits for it, so it needs a timeout.
    ///
    /// `cause` is why the store failed. The host must still stop the member: later flushes may fail.
    fn records(&self, ids: &[RecordId], cause: &StoreError) -> Option<Vec<KvEvent>>;
}

impl Store {
    /// Makes [`History::read`](quorate_kv::History::read) ask `spare` if it fails, in this store and
    /// in its successors. Slices still fail, because a peer may have compacted more. Only
    /// the first call has an effect.
    ///
    /// `spare` must not own the store, or the directory stays locked.
    pub fn set_spare(&self, spare: Box<dyn SpareRecords>) {
        let _ = self.directory.spare.set(spare);
    }

    /// Reads records for the spare of another store. `None` if one is not flushed yet, or compacted.
    ///
    /// # Errors
    /// Damage, and errors of the disk. This store's own spare is not asked.
    pub fn lend(&self, ids: &[RecordId]) -> Result<Option<Vec<KvEvent>>, StoreError> {
        Ok(self.find_records(ids)?.into_iter().collect())
    }
}
