//! Keeps a transaction from answering, or committing, with what it has read without its locks.
//!
//! A failover can drop *row* locks. If another transaction then changes such a row, a later read could
//! lay the own writes over that commit, and show a state that never existed: a deleted row, or an
//! entry without a row. So such a read, and any error about data, verifies the locks first.
//!
//! A rollback to a savepoint frees *table* locks, but SERIALIZABLE still validates the reads. DDL can
//! then replace a storage, and later writes would pass by the validated keys. So the commit takes those
//! locks again without a wait, and fails if a storage has been replaced.

use quorate_range_txn::{self as txn, Isolation};
use quorate_sql_schema::{Catalog, Index, StorageId, Table, TableLock, Wait};
use quorate_sql_types::{Oid, SqlError, SqlState};

use crate::errors::{Attempt, Fault, not_serializable};
use crate::format::keys;
use crate::locks::HeldLocks;
use crate::rows::RowAccess;
use crate::{Extent, SqlTransaction};

/// The classes of SQLSTATE that can result from the contents of rows.
const CLASSES_ABOUT_DATA: [&str; 10] = ["20", "21", "22", "23", "27", "2F", "44", "54", "P0", "XX"];

#[derive(Default)]
pub(crate) struct Verified {
    /// The transaction's round trips when it last verified all row locks.
    all_at: Option<u64>,
    /// What SERIALIZABLE has read under table locks that it has since freed.
    unlocked_reads: Vec<UnlockedRead>,
    /// A statement has ended, and has left the check of its unique keys to the commit.
    pub(crate) has_keys_for_commit: bool,
}

#[derive(PartialEq, Eq)]
struct UnlockedRead {
    table: Oid,
    storage: StorageId,
}

/// The storages of the table, and of those indexes that pass the test.
fn storages(table: &Table, counts: fn(&Index) -> bool) -> impl Iterator<Item = StorageId> {
    let indexes = table.secondary_indexes().iter().filter(move |index| counts(index));
    indexes.map(|index| index.storage).chain([table.storage])
}

impl SqlTransaction {
    /// Returns 40001 instead of an error about data, if a lost lock or a deposed leader may have
    /// caused it. Call it before the rollback.
    pub async fn verify_error(&mut self, error: SqlError) -> SqlError {
        // A routine can choose any code.
        let is_about_data =
            error.is_raised || CLASSES_ABOUT_DATA.contains(&&error.code.as_str()[..2]);
        if !is_about_data || self.verified.all_at == Some(self.access.inner.round_trips()) {
            return error;
        }
        if let Err(failure) = self.access.inner.verify_locks().await {
            return self.explain(failure);
        }
        self.verified.all_at = Some(self.access.inner.round_trips());
        error
    }

    /// Makes the checks that a statement has left to its commit, so that the client may get its
    /// result although no commit follows.
    pub async fn verify_result(&mut self) -> Result<(), SqlError> {
        self.access.inner.verify_locks().await.map_err(|error| self.explain(error))?;
        self.access.inner.flush().await.map_err(|error| self.explain(error))
    }

    /// Checks the keys that a statement has left to the commit, because more runs first: DDL could
    /// replace their index, and a routine's handler could catch their error.
    pub(crate) async fn check_keys_for_commit(&mut self) -> Result<(), SqlError> {
        if std::mem::take(&mut self.verified.has_keys_for_commit) {
            Box::pin(self.verify_result()).await?;
        }
        Ok(())
    }

    /// Locks those tables again for the commit, and fails unless writers still use the same storages.
    pub(crate) async fn verify_unlocked_reads(&mut self) -> Attempt {
        let conflict = || {
            let detail = "Another transaction has changed a table that this one read before a \
                          rollback to a savepoint.";
            Fault::Sql(not_serializable("concurrent DDL", detail.into()))
        };
        for read in std::mem::take(&mut self.verified.unlocked_reads) {
            match self.acquire(read.table, TableLock::AccessShare, Wait::NoWait).await {
                Err(Fault::Sql(error)) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
                    return Err(conflict());
                }
                locked => locked?,
            };
            self.catch_up()?;
            let table = self.draft.committed.table(read.table).ok_or_else(conflict)?;
            if !storages(table, Index::is_ready).any(|storage| storage == read.storage) {
                return Err(conflict());
            }
        }
        Ok(())
    }
}

impl RowAccess {
    /// Follows a read that could show commits of others beside the own locks and writes. Once for each
    /// statement suffices, because its snapshot cannot get newer.
    pub(crate) async fn verify_read(&mut self) -> Attempt {
        let statement = self.statement;
        // Higher levels read a snapshot from before their locks. Constraints answer only with errors.
        let sees_later_commits =
            self.inner.isolation() == Isolation::ReadCommitted || statement.is_ddl;
        let answers_first = statement.extent == Extent::Part && !statement.is_enforcing;
        if sees_later_commits && answers_first && !statement.has_verified_locks {
            if self.inner.has_steps() {
                Box::pin(self.inner.verify_locks()).await?;
            }
            self.statement.has_verified_locks = true;
        }
        Ok(())
    }

    /// Whether the transaction has locked or written a row of this table.
    pub(crate) fn has_touched(&self, table: &Table) -> bool {
        self.inner.has_steps() && self.inner.has_steps_in(&keys::all_of(table.storage))
    }

    /// Follows the access to one row by its key, in a table that the transaction had touched before.
    /// In any other table, a committed row cannot contradict an own one.
    pub(crate) async fn verify_row(&mut self, row: Option<&txn::Row>) -> Attempt {
        let is_harmless = |row: &txn::Row| row.version.is_none() || self.inner.precedes_locks(row);
        if row.is_some_and(is_harmless) { Ok(()) } else { self.verify_read().await }
    }
}

impl Verified {
    /// Comes before a rollback frees all but the first table locks.
    pub(crate) fn note_unlocked_reads(
        &mut self,
        inner: &txn::Transaction,
        locks: &HeldLocks,
        committed: &Catalog,
        kept_locks: usize,
    ) {
        if inner.isolation() != Isolation::Serializable {
            return;
        }
        let freed = locks.objects_after(kept_locks);
        for table in freed.filter_map(|object| committed.table(object)) {
            for storage in storages(table, |_| true) {
                let read = UnlockedRead { table: table.oid, storage };
                if inner.has_read(&keys::all_of(storage)) && !self.unlocked_reads.contains(&read) {
                    self.unlocked_reads.push(read);
                }
            }
        }
    }

    pub(crate) fn has_unlocked_reads(&self) -> bool {
        !self.unlocked_reads.is_empty()
    }
}
