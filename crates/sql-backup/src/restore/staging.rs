//! Gets the storages for a restore, and fills them: first from the full backup, then from each
//! incremental one in turn.
//!
//! A stage begins once the stage before it is complete. Each block is one transaction. In a cluster
//! with other data, each node writes for at most half of the time. Until the commit, the rows
//! follow the cluster's placement rule.
//!
//! # Late and lost writes
//!
//! - A block of a discarded run could commit after the erasure. But its snapshot saw its claim, so
//!   it began before the marks for erasure, and the fence before the erasure settles it.
//! - A block of a deposed worker could commit after a block of the next stage. But its snapshot
//!   precedes that stage's writes, so under REPEATABLE READ it fails at the newer version.
//! - A full backup during the load includes the run's storages, because the next incremental backup
//!   would lack their rows.
//! - A forced recovery can lose loaded rows. So the run has the count of recoveries, and is
//!   discarded once another recovery has begun.
//!
//! # Continuing a run
//!
//! Only a command continues a run, because the operator must read its warnings, and a failed
//! command must not create a database later. Without a command, the leader of the system range
//! discards the run after `quorate.backup_hold`.
//!
//! The command plans anew. It takes the run over if it finds the same mapping, and if its chain has
//! the run's stage; otherwise it discards the run. A dry run or a refused command discards nothing.
//! If the command names a later moment within that stage, the stage begins again, and overwrites
//! every key that it has written.
//!
//! The command verifies only the newer backups. If an older file has become unreadable, the restore
//! fails when it needs that file, and the loaded rows stay.

use quorate_process::units::format_size;
use quorate_range_placement::Timestamp;
use quorate_sql_store::transfer;
use quorate_sql_types::Notice;

use super::contents::Contents;
use super::load::Pace;
use super::mapping::Mapping;
use super::numbering::Numbering;
use super::parts::{LoadFrontier, LoadStage, Portions, Upcoming};
use super::run::RestoreRun;
use super::worker::Loading;
use crate::error::{Result, retry, retry_commit};
use crate::format::{Manifest, Name};
use crate::job::Job;
use crate::ledger::Ledger;
use crate::parts::{self, Role, Signals, Window};
use crate::records;
use crate::repository::Wanted;
use crate::words::{notice, warning};

/// What a command restores.
pub(super) struct Order<'a> {
    pub(super) job: &'a Job,
    pub(super) contents: &'a Contents,
    /// From a full backup up to `last`.
    pub(super) chain: &'a [Manifest],
    pub(super) last: Name,
    pub(super) at: Timestamp,
    pub(super) pace: Pace,
}

/// The reserved storages.
pub(super) struct Staging {
    pub(super) numbering: Numbering,
    mapping: Mapping,
    /// The record that owns the storages.
    pub(super) run: RestoreRun,
    /// So many backups of the chain were loaded before.
    loaded_backups: usize,
    /// Says what became of an interrupted restore.
    pub(super) remark: Option<Notice>,
}

impl Order<'_> {
    pub(super) fn needed(&self) -> Wanted<'_> {
        Wanted::Storages(&self.contents.storages)
    }

    /// The storages of an interrupted restore, if its rows lead to the result of this one. The
    /// moment may be later, since `--at '1 hour ago'` and the newest backup move on.
    pub(super) async fn find_interrupted(&self) -> Result<Option<Staging>> {
        let store = self.job.store();
        let Some(run) = RestoreRun::read(store).await? else { return Ok(None) };
        let numbering = Numbering::new(self.contents, run.unused_oids.clone());
        let mapping = Mapping::new(self.contents, &numbering);
        if !run.has_its_rows(&store.node().roster())
            || numbering.staged != run.staged
            || run.mapping(store).await? != mapping
        {
            return Ok(None);
        }
        let Some(window) = Window::<LoadFrontier>::read(store).await? else { return Ok(None) };
        let mut stages = self.chain.iter().map(|it| LoadStage::new(run.id, it.name, self.at));
        let Some(loaded_backups) = stages.position(|it| it.covers(window.frontier.stage)) else {
            return Ok(None);
        };
        let remark = Some(notice(format!(
            "continued an interrupted restore, which had loaded {}",
            format_size(window.tally().done.bytes)
        )));
        Ok(Some(Staging { numbering, mapping, run, loaded_backups, remark }))
    }

    /// Reserves OIDs and storages. That discards an interrupted restore, whose OIDs it may take.
    pub(super) async fn reserve(&self, bytes: u64) -> Result<Staging> {
        let (job, store, node) = (self.job, self.job.store(), self.job.store().node());
        let mut transaction = records::begin(store);
        let mut ledger = Ledger::lock(&mut transaction).await?;
        ledger.job(job.started)?;
        let mut remark = None;
        if let Some(other) = RestoreRun::lock(&mut transaction).await? {
            other.discard(store, &mut transaction).await?;
            // Otherwise an earlier attempt has committed, but received no answer.
            remark = (other.job != job.started).then(|| {
                let from = &other.address;
                warning(format!(
                    "discarded an interrupted restore from {from}, which this one cannot continue"
                ))
            });
        }
        let next = transfer::next_oid(&mut transaction).await?;
        // So the second attempt at a restore can keep the OIDs too.
        let unused = &ledger.unused_oids;
        let first_unused = if unused.end == next { unused.start } else { next };
        let numbering = Numbering::new(self.contents, first_unused..next);
        let mapping = Mapping::new(self.contents, &numbering);
        ledger.unused_oids = first_unused..numbering.staged.end;
        let mut run = RestoreRun {
            id: node.timestamp().await?,
            job: job.started,
            node: node.process().node,
            address: job.repository.address().clone(),
            verified: self.last,
            bytes,
            recoveries: node.roster().recovered,
            unused_oids: first_unused..next,
            staged: numbering.staged.clone(),
            mapping_rows: 0,
            interrupted: None,
        };
        run.create(&mut transaction, &mapping).await?;
        transfer::set_next_oid(&mut transaction, numbering.staged.end).await?;
        ledger.write(&mut transaction).await?;
        transaction.commit().await?;
        Ok(Staging { numbering, mapping, run, loaded_backups: 0, remark })
    }

    /// Returns the highest number in a row ID. `bytes` is the size of the needed files.
    pub(super) async fn load(&self, staging: &Staging, bytes: u64) -> Result<u64> {
        let (job, mapping) = (self.job, &staging.mapping);
        let run = RestoreRun {
            job: job.started,
            node: job.store().node().process().node,
            address: job.repository.address().clone(),
            verified: self.last,
            bytes,
            interrupted: None,
            ..staging.run.clone()
        };
        let (site, repository, role) = (&*job.site, &job.repository, Role::Coordinator);
        let loading = Loading { site, repository, role, run: run.id, mapping };
        let mut row_number = 0;
        // A backup may write the keys of the one before, so each waits until that one is complete.
        for manifest in self.chain.iter().skip(staging.loaded_backups) {
            let (stage, signals) =
                (LoadStage::new(run.id, manifest.name, self.at), Signals::default());
            run.enter(job.store(), stage).await?;
            row_number = tokio::select! {
                biased;
                outcome = self.dispatch(stage, manifest, &signals) => outcome?,
                Err(error) = loading.worker().serve(&signals) => return Err(error),
            };
        }
        Ok(row_number)
    }

    /// Keeps the slots filled until all parts are finished.
    async fn dispatch(
        &self,
        stage: LoadStage,
        manifest: &Manifest,
        signals: &Signals,
    ) -> Result<u64> {
        let (job, store) = (self.job, self.job.store());
        let portions = Portions::new(&job.repository, manifest, self.needed());
        let mut upcoming = Upcoming::new(portions, self.pace);
        let frontier = retry!(store, Window::<LoadFrontier>::read(store))?.map(|it| it.frontier);
        let mut cut_parts = frontier.map_or(0, |frontier| frontier.parts);
        loop {
            upcoming.advance_to(cut_parts).await?;
            let cut = |frontier: &mut LoadFrontier, slot| upcoming.cut(frontier, slot);
            let window = retry_commit!(store, parts::refill(store, stage, &cut))?;
            let tally = window.tally();
            job.advance_to(tally.done.bytes)?;
            if tally.is_complete {
                return Ok(window.frontier.row_number);
            }
            cut_parts = window.frontier.parts;
            signals.until_next_refill(&job.site).await;
        }
    }
}
