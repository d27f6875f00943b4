//! Tells the backups that this cluster has written from those of its clones.
//!
//! # Example: a machine that is cloned for staging
//!
//! Production backs up at 09:00, and its disk is cloned at 09:30. No file shows that the clone is a
//! copy, so both clusters have the same ID, series and location. Production backs up again at 10:00,
//! and the clone starts at 10:30. If the clone continued the series, a restore of production would
//! yield the rows of staging, and each retention would delete the other cluster's backups.
//!
//! So a cluster records the position of each backup before it writes a file. The clone lists the
//! location, and finds the backup of 10:00, which it has not recorded. It leaves that series for good,
//! and begins a new one. Production has recorded all backups in its series, and continues it.
//!
//! # Steps of a backup
//!
//! 1. List the location, and then read the record. Leave a series that has a *foreign* backup.
//! 2. Record the position. So the backup is never foreign, whichever of its writes succeed.
//! 3. Write the marker, and look for a foreign backup again. Of two clusters that begin together, at
//!    least one now finds the other's marker. It deletes its own, and returns to step 1.
//!
//! # Caveats
//!
//! - Nothing says which cluster is the original. The first to write after the split keeps the series.
//!   [Notes](quorate_archive::Notes) keep it from expiring the backups that both clusters share.
//! - The record needs format level 4, because an older node writes backups without recording them.

use std::collections::BTreeSet;

use quorate_range_cluster::Node;
use quorate_range_placement::{FormatLevel, Timestamp};
use quorate_sql_store::Store;
use serde::{Deserialize, Serialize};

use crate::TargetAddress;
use crate::backup::{Outcome, Run};
use crate::error::{Result, retry, retry_commit};
use crate::format::{Name, Naming, Series};
use crate::job::Job;
use crate::ledger::Ledger;
use crate::listing::StoredBackups;
use crate::records::{self, Record, encode};
use crate::repository::Repository;

/// With the default schedule, the record reaches back six weeks.
const RUNS_MAX: usize = 1000;

/// The record. It covers all locations, because two names can mean one location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Authorship {
    /// See [`Series::branch`].
    branch: u32,
    /// The last run before the record began. All backups up to it count as the cluster's own.
    inherited: Timestamp,
    /// An attempt before this position may have left a marker that nothing in the cluster names.
    complete_from: Timestamp,
    /// The last run that has made room for later ones.
    forgotten: Timestamp,
    /// The positions of all later runs, whatever their outcome.
    runs: BTreeSet<Timestamp>,
}

/// The backups of a cluster's present series at one location, by their authors.
#[derive(Default)]
pub(crate) struct Authors {
    /// The backups that another cluster has written or begun, oldest first.
    pub(crate) foreign: Vec<Name>,
    /// The backups that this cluster has begun, and not finished.
    pub(crate) own_unfinished: Vec<Name>,
}

impl Authorship {
    /// Read it after the listing that it is to judge.
    pub(crate) async fn read(store: &Store) -> Result<Self> {
        match retry!(store, records::read(store, Record::Authorship.key()))? {
            Some(stored) => Ok(stored),
            None if store.node().format_level() >= FormatLevel::FOUR => Self::first(store).await,
            None => Ok(Self::after(Timestamp::MAX)),
        }
    }

    /// The record of a cluster that has none yet. It follows the last run that the cluster remembers,
    /// and not the clock, so it inherits nothing that the original wrote after the split.
    async fn first(store: &Store) -> Result<Self> {
        // A run that ends meanwhile becomes an outcome.
        let running = retry!(store, Run::read(store))?.map(|run| run.full.at);
        let ended = Outcome::recent(store).await?.into_iter().map(|outcome| outcome.at);
        let bases = retry!(store, Ledger::read(store))?.bases.into_iter().map(|base| base.name.at);
        Ok(Self::after(ended.chain(bases).chain(running).max().unwrap_or(Timestamp::ZERO)))
    }

    fn after(inherited: Timestamp) -> Self {
        let complete_from = if inherited == Timestamp::ZERO { inherited } else { Timestamp::MAX };
        let (forgotten, runs) = (Timestamp::ZERO, BTreeSet::new());
        Self { branch: 0, inherited, complete_from, forgotten, runs }
    }

    /// The series of new backups. A cluster that has evidence of a copy stays out of its original's
    /// series from the start.
    pub(crate) fn series(&self, node: &Node) -> Series {
        let own = Series::of(&node.roster(), self.branch);
        if node.runtime().may_be_clone() { own.interim() } else { own }
    }

    /// Whether the cluster may delete earlier backups of this series, and continue interrupted ones.
    pub(crate) fn owns(&self, series: Series, node: &Node) -> bool {
        series == self.series(node) && !series.is_interim()
    }

    /// A run is recorded if it has begun at format level 4. So all nodes agree on its names, also if
    /// the level rises meanwhile.
    pub(crate) fn naming(&self, run: Timestamp) -> Naming {
        if self.runs.contains(&run) { Naming::Hashed } else { Naming::Numbered }
    }

    pub(crate) fn authors(
        &self,
        series: Series,
        listing: &StoredBackups,
        ledger: &Ledger,
        address: &TargetAddress,
    ) -> Authors {
        let (last_written, mut authors) = (ledger.last_written(address), Authors::default());
        for name in listing.backups(series) {
            let is_finished = listing.is_finished(name);
            // Among forgotten runs, only the ledger can still expose a clone's backup.
            let is_unexpected = is_finished && last_written.is_some_and(|last| last < name.at);
            let is_own = name.at <= self.inherited
                || (name.at <= self.forgotten && !is_unexpected)
                || self.runs.contains(&name.at);
            if is_own && !is_finished {
                authors.own_unfinished.push(name);
            } else if !is_own && (is_finished || name.at >= self.complete_from) {
                authors.foreign.push(name);
            }
        }
        authors
    }

    /// Records a run before it writes its first file. Fails if the job was given up.
    pub(crate) async fn record(job: &Job, at: Timestamp) -> Result {
        let add = |record: &mut Self, ledger: &mut Ledger| {
            record.add(at);
            ledger.job(job.started).map(drop)
        };
        retry_commit!(job.store(), Self::try_update(job.store(), &add))
    }

    fn add(&mut self, at: Timestamp) {
        self.complete_from = self.complete_from.min(at);
        self.runs.insert(at);
        while self.runs.len() > RUNS_MAX {
            self.forgotten = self.runs.pop_first().expect("it has too many runs");
        }
    }

    /// Leaves a series that another cluster writes to, for a series that the location does not have.
    pub(crate) async fn leave(
        store: &Store,
        repository: &Repository,
        series: Series,
        listing: &StoredBackups,
    ) -> Result {
        // The note comes first, because a cluster that has left never looks at the series again.
        let (record, ledger) = (Self::read(store).await?, retry!(store, Ledger::read(store))?);
        let foreign = record.authors(series, listing, &ledger, repository.address()).foreign;
        if let Some(last) = listing.backups(series).rfind(|name| !foreign.contains(name)) {
            repository.put_note(listing.notes(series).missing_split(last.at.0)).await?;
        }
        let of_cluster =
            listing.by_name.keys().filter(|name| name.series.cluster == series.cluster);
        let taken = BTreeSet::from_iter(of_cluster.map(|name| name.series.branch()));
        let mut free = series.branch() + 1;
        while taken.contains(&free) {
            free += 1;
        }
        let leave = |record: &mut Self, _: &mut Ledger| {
            record.branch = record.branch.max(free);
            Ok(())
        };
        retry_commit!(store, Self::try_update(store, &leave))
    }

    /// The change must be idempotent. Below format level 4, it has no effect.
    async fn try_update(
        store: &Store,
        change: &(dyn Fn(&mut Self, &mut Ledger) -> Result + Sync),
    ) -> Result {
        // Another node may know of the level first, so a stored record counts at any level.
        let unlocked = Self::read(store).await?;
        if unlocked.inherited == Timestamp::MAX {
            return Ok(());
        }
        let (mut transaction, key) = (records::begin(store), Record::Authorship.key());
        let mut ledger = Ledger::lock(&mut transaction).await?;
        let mut record = records::lock(&mut transaction, key.clone()).await?.unwrap_or(unlocked);
        change(&mut record, &mut ledger)?;
        // The ledger's new version makes this commit fail if the job has ended meanwhile.
        ledger.write(&mut transaction).await?;
        transaction.write_covered(key, Some(encode(&record))).await?;
        transaction.commit().await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::Base;

    const SERIES: Series = Series { cluster: 1, number: 1 };

    fn name(at: u64) -> Name {
        Name { series: SERIES, at: Timestamp(at), chain: Timestamp(at) }
    }

    /// The cluster's last backup at this location has the position 20.
    fn authors(record: &Authorship, finished: &[u64], unfinished: &[u64]) -> Authors {
        let address = TargetAddress { location: "/b".into(), recipients: String::new() };
        let mut ledger = Ledger::default();
        let location = address.ledger_name();
        ledger.set_base(Base { location, name: name(20), bytes: 0, unix_ms: 0 });
        let manifests = finished.iter().map(|at| name(*at).manifest());
        let folders = unfinished.iter().map(|at| name(*at).folder());
        record.authors(SERIES, &StoredBackups::of(manifests.chain(folders)), &ledger, &address)
    }

    #[test]
    fn an_unrecorded_backup_is_foreign_also_between_recorded_ones() {
        let mut record = Authorship::after(Timestamp::ZERO);
        [10, 20, 30].map(Timestamp).into_iter().for_each(|at| record.add(at));
        let found = authors(&record, &[10, 15, 20], &[5, 30]);
        assert_eq!(found.foreign, [name(5), name(15)]);
        assert_eq!(found.own_unfinished, [name(30)]);
    }

    #[test]
    fn a_marker_from_before_the_record_is_left_alone() {
        let mut record = Authorship::after(Timestamp(20));
        record.add(Timestamp(30));
        let found = authors(&record, &[10, 20, 26], &[15, 25, 35]);
        assert_eq!(found.foreign, [name(26), name(35)]);
        assert_eq!(found.own_unfinished, [name(15)]);
    }

    #[test]
    fn forgotten_runs_stay_own_but_hide_no_later_backup_at_their_location() {
        let mut record = Authorship::after(Timestamp::ZERO);
        let runs = [10, 20, 30].into_iter().chain((100..).take(RUNS_MAX));
        runs.for_each(|at| record.add(Timestamp(at)));
        assert_eq!(record.runs.len(), RUNS_MAX);
        let found = authors(&record, &[10, 20, 25], &[30]);
        assert_eq!(found.foreign, [name(25)]);
        assert_eq!(found.own_unfinished, [name(30)]);
    }
}
