//! The record of the unfinished restore.
//!
//! It owns the staged storages, so they outlast the job. The commit that removes it either publishes
//! them, or marks them for erasure. Every change locks and writes the ledger, whose new version makes
//! a late commit of an earlier change fail.

use std::ops::Range;

use bytes::Bytes;
use quorate_range_placement::{NodeNumber, Roster, Timestamp};
use quorate_range_txn::{ScanOptions, Transaction};
use quorate_sql_store::Store;
use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

use super::mapping::Mapping;
use super::parts::{self, LoadStage};
use crate::TargetAddress;
use crate::error::{BackupError, Result, retry_commit};
use crate::format::{Name, Series};
use crate::ledger::{Command, Ledger};
use crate::records::{self, Record, encode};
use crate::site::Site;

/// The mapping grows with the catalog, so it is stored in pieces of this size.
const MAPPING_ROW_BYTES: usize = 256 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreRun {
    /// Unique. It stays when another job continues the run.
    pub(super) id: Timestamp,
    /// The job that coordinates it, or last did, and its node.
    pub(crate) job: Timestamp,
    pub(crate) node: NodeNumber,
    pub(crate) address: TargetAddress,
    /// The last backup of its chain. The needed files up to it are verified, and have this size.
    pub(super) verified: Name,
    pub(crate) bytes: u64,
    /// The forced recoveries that were complete before it began.
    pub(super) recoveries: u32,
    /// The OIDs from which its numbering follows.
    pub(super) unused_oids: Range<Oid>,
    pub(crate) staged: Range<u32>,
    pub(super) mapping_rows: u32,
    /// When the cluster noticed that it has no coordinator.
    pub(super) interrupted: Option<Timestamp>,
}

/// A transaction that has locked the ledger and the run.
struct Change {
    transaction: Transaction,
    ledger: Ledger,
    run: Option<RestoreRun>,
}

impl Change {
    async fn begin(store: &Store) -> Result<Self> {
        let mut transaction = records::begin(store);
        let ledger = Ledger::lock(&mut transaction).await?;
        let run = RestoreRun::lock(&mut transaction).await?;
        Ok(Self { transaction, ledger, run })
    }

    async fn commit(mut self) -> Result {
        self.ledger.write(&mut self.transaction).await?;
        self.transaction.commit().await?;
        Ok(())
    }
}

impl RestoreRun {
    pub(crate) async fn read(store: &Store) -> Result<Option<Self>> {
        records::read(store, Record::Restore.key()).await
    }

    pub(crate) async fn read_in(transaction: &mut Transaction) -> Result<Option<Self>> {
        transaction.get(Record::Restore.key()).await?.as_ref().map(records::decode).transpose()
    }

    /// The transaction must have locked the ledger.
    pub(super) async fn lock(transaction: &mut Transaction) -> Result<Option<Self>> {
        records::lock(transaction, Record::Restore.key()).await
    }

    /// A forced recovery may have lost rows of parts that count as finished, also before its end.
    pub(super) fn has_its_rows(&self, roster: &Roster) -> bool {
        self.recoveries >= roster.version.recoveries
    }

    pub(crate) fn reads(&self, series: Series) -> bool {
        self.verified.series == series
    }

    fn mapping_key(&self, row: u32) -> Bytes {
        Record::Mapping.key_with(&[&self.id.0.to_be_bytes()[..], &row.to_be_bytes()].concat())
    }

    /// Fails with `Abandoned` if the run has ended.
    pub(super) async fn mapping(&self, store: &Store) -> Result<Mapping> {
        let span = Record::Mapping.span(&self.id.0.to_be_bytes());
        let rows = store.node().transactions().scan(span, ScanOptions::default()).await?;
        if rows.len() != self.mapping_rows as usize {
            return Err(BackupError::Abandoned);
        }
        records::decode_bytes(&Vec::from_iter(rows.into_iter().map(|row| row.value)).concat())
    }

    /// Stores a new run.
    pub(super) async fn create(
        &mut self,
        transaction: &mut Transaction,
        mapping: &Mapping,
    ) -> Result {
        for piece in encode(mapping).chunks(MAPPING_ROW_BYTES) {
            let (key, value) = (self.mapping_key(self.mapping_rows), Bytes::copy_from_slice(piece));
            transaction.write_covered(key, Some(value)).await?;
            self.mapping_rows += 1;
        }
        self.write(transaction).await
    }

    async fn write(&self, transaction: &mut Transaction) -> Result {
        Ok(transaction.write_covered(Record::Restore.key(), Some(encode(self))).await?)
    }

    /// Stores the run, and makes this its stage. Fails if its job was given up.
    pub(super) async fn enter(&self, store: &Store, stage: LoadStage) -> Result {
        retry_commit!(store, self.try_enter(store, stage))
    }

    async fn try_enter(&self, store: &Store, stage: LoadStage) -> Result {
        let mut change = Change::begin(store).await?;
        change.ledger.job(self.job)?;
        change.run.as_ref().filter(|run| run.id == self.id).ok_or(BackupError::Abandoned)?;
        self.write(&mut change.transaction).await?;
        parts::set_stage(&mut change.transaction, Some(stage)).await?;
        change.commit().await
    }

    /// Removes all of its records, which deposes its workers. The caller publishes the storages.
    pub(super) async fn remove(&self, transaction: &mut Transaction) -> Result {
        transaction.write_covered(Record::Restore.key(), None).await?;
        for row in 0..self.mapping_rows {
            transaction.write_covered(self.mapping_key(row), None).await?;
        }
        parts::set_stage(transaction, None).await
    }

    /// Removes it, and marks its storages for erasure.
    pub(super) async fn discard(&self, store: &Store, transaction: &mut Transaction) -> Result {
        self.remove(transaction).await?;
        Ok(store.abandon(transaction, self.staged.clone()).await?)
    }

    /// Discards the run that this job still coordinates.
    pub(crate) async fn discard_own(store: &Store, job: Timestamp) -> Result {
        retry_commit!(store, Self::try_discard_own(store, job))
    }

    async fn try_discard_own(store: &Store, job: Timestamp) -> Result {
        let mut change = Change::begin(store).await?;
        // Without its job, a new command may be about to continue the run.
        let is_running = change.ledger.job(job).is_ok();
        let Some(run) = change.run.take().filter(|run| is_running && run.job == job) else {
            return Ok(());
        };
        run.discard(store, &mut change.transaction).await?;
        change.commit().await
    }

    /// Notes when a run has lost its coordinator, and discards it once it has waited too long. Any
    /// job of a restore keeps it, so a command that has chosen to continue it can rely on that.
    pub(crate) async fn expire(site: &Site) -> Result {
        let (store, node) = (&site.store, site.store.node());
        let Some(seen) = Self::read(store).await? else { return Ok(()) };
        let now = node.timestamp().await?;
        if seen.interrupted.is_some() && !seen.is_hopeless(site, now) {
            return Ok(());
        }
        // Just after a start, the cached settings are outdated.
        store.confirmed_catalog().await?;
        let mut change = Change::begin(store).await?;
        if change.ledger.runs(Command::Restore) || change.run.as_ref() != Some(&seen) {
            return Ok(());
        }
        let location = &seen.address;
        if seen.is_hopeless(site, now) {
            seen.discard(store, &mut change.transaction).await?;
            change.commit().await?;
            tracing::warn!(%location, "gave up an interrupted restore; its rows will be erased");
        } else if seen.interrupted.is_none() {
            Self { interrupted: Some(now), ..seen.clone() }.write(&mut change.transaction).await?;
            change.commit().await?;
            tracing::warn!(%location, "a restore was interrupted; repeat its command to continue");
        }
        Ok(())
    }

    fn is_hopeless(&self, site: &Site, now: Timestamp) -> bool {
        let waited_s = |since: Timestamp| now.unix_ms().saturating_sub(since.unix_ms()) / 1000;
        let is_late = self.interrupted.is_some_and(|at| waited_s(at) >= site.settings().hold_s);
        !self.has_its_rows(&site.store.node().roster())
            || is_late && site.store.node().clock_agreement().permits_deletion()
    }
}

#[cfg(test)]
mod tests {
    use format_samples::Samples;
    use quorate_range_placement::NodeRecord;

    use super::*;
    use crate::restore::refuse_during_recovery;

    #[test]
    fn a_recovery_voids_a_run_from_its_beginning() {
        let mut samples = Samples::default();
        let run = RestoreRun { recoveries: 0, ..samples.add::<RestoreRun>().remove(0) };
        let mut roster = Roster::of_founders(1, vec![samples.add::<NodeRecord>().remove(0)]);
        assert!(run.has_its_rows(&roster) && refuse_during_recovery(&roster, 0).is_ok());
        roster.version.recoveries = 1;
        assert!(!run.has_its_rows(&roster) && refuse_during_recovery(&roster, 0).is_err());
    }
}
