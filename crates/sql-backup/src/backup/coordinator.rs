//! Leads a run through its stages.

use quorate_archive::{Lifetime, Pledge};
use quorate_process::units::format_size;
use quorate_range_cluster::AdminError;
use quorate_range_txn::Error as RangeError;
use quorate_sql_session::{BackupKind, Completion};
use quorate_sql_types::SqlError;

use super::cuts::Cuts;
use super::parts::Frontier;
use super::run::{Origin, Remark, Run, Stage};
use super::seal;
use super::takeover::{MARKER, follow};
use super::worker::worker;
use crate::address::TargetAddress;
use crate::authorship::Authorship;
use crate::error::{BackupError, Result, retry, retry_commit};
use crate::format::{Manifest, Name, Series};
use crate::job::Job;
use crate::ledger::{Base, Ledger, Phase};
use crate::listing::StoredBackups;
use crate::parts::{self, Role, Signals};
use crate::repository::Wanted;
use crate::retention::lifetime;
use crate::words::time;

/// Each backup and each restore reads all manifests of its chain.
const CHAIN_BACKUPS_MAX: usize = 2000;
/// How often a backup begins, if a clone begins one at the same time.
const BEGINNINGS_MAX: usize = 3;
/// The time for the files of unfinished backups, before a backup and after a failed one.
const CLEANING_MS_MAX: u64 = 60_000;
const DISCARDING_MS_MAX: u64 = 10_000;
/// The schedule deletes after its backups too. Before one, it only makes some room.
const SCHEDULED_CLEANING_MS_MAX: u64 = 2000;
/// How often a run that makes progress renews its hold, and its picture of the ranges.
const RENEWAL_MS: u64 = 60_000;

pub(crate) struct Coordinator<'a> {
    job: &'a Job,
    run: Run,
}

impl<'a> Coordinator<'a> {
    /// Continues the location's chain if that is possible. It does so even before a full backup, so
    /// that no moment lies between two chains.
    pub(crate) async fn begin(
        job: &'a Job,
        kind: BackupKind,
        origin: Origin,
    ) -> Result<Completion> {
        let (store, repository) = (job.store(), &job.repository);
        for _ in 0..BEGINNINGS_MAX {
            let listing = repository.list().await?;
            // This job still has its place, so no listed file belongs to a later one.
            let ledger = job.confirm().await?;
            let mut remarks = Vec::new();
            let series = clear_series(job, origin, &listing, &ledger, &mut remarks).await?;

            let node = store.node();
            let at = retry!(store, node.timestamp())?;
            // It keeps the horizon back until a hold takes over.
            let _snapshot = retry!(store, node.transactions().begin_at(at))?;
            let timeline = retry!(store, node.confirmed_timeline())?;
            Authorship::record(job, at).await?;
            let base = ledger.base(repository.address()).map(|base| base.name);
            let run = Run {
                full: Name { series, at, chain: at },
                job: job.started,
                node: node.process().node,
                origin,
                address: repository.address().clone(),
                marker: String::new(),
                unix_ms: node.unix_ms(),
                timeline: Some(timeline),
                base: base.filter(|base| base.series == series),
                needs_rows: kind == BackupKind::Full,
                seals: 0,
                progressed: at,
                remarks,
            };
            let mut coordinator = Self { job, run };
            let foreign = Box::pin(coordinator.prepare(listing, &ledger)).await;
            if foreign.as_ref().is_ok_and(Vec::is_empty) {
                return Box::pin(coordinator.finish()).await;
            }
            coordinator.discard().await;
            foreign?;
        }
        let cause = "a clone of this cluster keeps beginning backups there".into();
        Err(BackupError::Target { location: repository.to_string(), cause })
    }

    pub(crate) async fn resume(job: &'a Job, run: Run) -> Result<Completion> {
        tracing::info!(location = %run.address, at = time(run.full.at), "resuming a backup");
        let node = job.store().node().process().node;
        Box::pin(Self { job, run: Run { job: job.started, node, ..run } }.finish()).await
    }

    /// Writes the marker, and the pledge of a schedule. Returns the backups that a clone has meanwhile
    /// begun in the same series.
    async fn prepare(&mut self, listing: StoredBackups, ledger: &Ledger) -> Result<Vec<Name>> {
        match self.run.base {
            None => self.run.needs_rows = true,
            Some(base) => match self.check_chain(&listing, base).await {
                Ok(length) => self.run.needs_rows |= length + 1 >= CHAIN_BACKUPS_MAX,
                Err(error) => self.break_chain(error)?,
            },
        }
        if let Some(stage) = self.run.stage() {
            self.write_marker(stage).await?;
        }
        let listing = self.job.repository.list().await?;
        let record = Authorship::read(self.job.store()).await?;
        let series = self.run.full.series;
        let foreign = record.authors(series, &listing, ledger, &self.run.address).foreign;
        if foreign.is_empty() && self.run.origin == Origin::Schedule {
            self.pledge(&listing, lifetime(&self.job.site.settings())).await?;
        }
        Ok(foreign)
    }

    async fn pledge(&self, listing: &StoredBackups, lifetime: Lifetime) -> Result {
        let (Name { series, at, .. }, process) = (self.run.full, self.job.store().node().process());
        let pledge = Pledge { from: at.0, writer: process.boot, lifetime };
        self.job.repository.put_note(listing.notes(series).missing_pledge(pledge)).await
    }

    /// Without a schedule, nothing expires the backup. So a clone that begins one must not either.
    async fn pledge_if_unscheduled(&self) -> Result {
        let scheduled = TargetAddress::of_schedule(&self.job.site.settings());
        if self.run.origin == Origin::Schedule
            || scheduled.is_some_and(|address| address.has_place_of(&self.run.address))
        {
            return Ok(());
        }
        self.pledge(&self.job.repository.list().await?, Lifetime::Unlimited).await
    }

    async fn write_marker(&mut self, stage: Stage) -> Result {
        self.run.marker = stage.name.marker(self.job.started);
        self.job.repository.files.put(self.run.marker.clone(), MARKER.into()).await
    }

    /// Returns its length.
    async fn check_chain(&self, listing: &StoredBackups, base: Name) -> Result<usize> {
        let (store, repository) = (self.job.store(), &self.job.repository);
        let mut history = retry!(store, store.node().transactions().begin_at(base.at))?;
        retry!(store, history.get(quorate_sql_store::transfer::ledger_key()))?;
        let chain = repository.chain(listing, base).await?;
        for manifest in &chain {
            repository.check_lengths(listing, manifest, Wanted::All).await?;
        }
        Ok(chain.len())
    }

    /// Turns to a full backup, if that avoids the error.
    fn break_chain(&mut self, error: BackupError) -> Result {
        let reason = match (&error, self.run.base) {
            (BackupError::File { .. }, Some(_)) => error.to_string(),
            (
                BackupError::Range(RangeError::TooOld) | BackupError::System(AdminError::TooOld(_)),
                Some(base),
            ) => {
                let since = time(base.at);
                format!("the changes since {since} are no longer kept (quorate.backup_hold)")
            }
            _ => return Err(error),
        };
        let message = format!("a full backup is needed, because {reason}");
        tracing::warn!(location = %self.run.address, "{message}");
        self.run.remarks.push(Remark::Warning(message));
        (self.run.base, self.run.needs_rows, self.run.seals) = (None, true, 0);
        Ok(())
    }

    async fn finish(mut self) -> Result<Completion> {
        let job = self.job;
        let failure = match self.write_stages().await {
            Ok(()) => None,
            Err(BackupError::Abandoned) => {
                return follow(&job.site, self.run.full.at).await;
            }
            Err(error) if error.may_pass() => {
                job.suspend();
                let hint = "The cluster continues the backup once it has recovered. \
                            Follow it with `quorate sql backup --wait`.";
                return Err(SqlError::from(error).with_hint(hint).into());
            }
            Err(error) => Some(SqlError::from(error)),
        };
        // If the end cannot be recorded, a successor records it.
        job.suspend();
        let ended = Run::end_own(job.store(), job.started, failure.clone()).await;
        if failure.is_some() && ended.is_ok() {
            self.discard().await;
        }
        self.run.outcome(failure).into_result()
    }

    async fn write_stages(&mut self) -> Result {
        // A successor must own the run to end it, also if it fails at once or has nothing to write.
        self.run.save(self.job.store(), None).await?;
        while let Some(stage) = self.run.stage() {
            if let Err(error) = Box::pin(self.write_stage(stage)).await {
                self.break_chain(error)?;
            }
        }
        Ok(())
    }

    async fn write_stage(&mut self, stage: Stage) -> Result {
        let (job, store, Stage { name, after }) = (self.job, self.job.store(), stage);
        let _history =
            retry!(store, store.node().transactions().begin_at(after.unwrap_or(name.at)))?;
        self.save_with_hold().await?;
        // Each folder needs its own marker before any data, because its deletion begins there.
        if !self.run.marker.starts_with(&name.folder()) {
            self.write_marker(stage).await?;
            self.run.save(store, None).await?;
        }
        let cuts = Cuts::plan(store, stage).await?;
        match after {
            Some(_) => job.begin_phase(Phase::CopyingChanges, None),
            None => job.begin_phase(Phase::CopyingRows, Some(cuts.bytes)),
        }
        let attempt = self.run.seals;
        Box::pin(self.write_together(stage, cuts)).await?;
        job.begin_phase(Phase::Finishing, None);
        self.run.seals += 1;
        self.run.save(store, None).await?;
        let naming = Authorship::read(store).await?.naming(name.at);
        let indexes = seal::write_indexes(job, name, naming, attempt).await?;
        let timeline = self.run.timeline.clone().unwrap_or_default();
        let manifest = Manifest { name, after, files: Vec::new(), timeline, indexes, naming };
        Box::pin(self.pledge_if_unscheduled()).await?;
        let bytes = seal::write_manifest(job, &manifest, attempt, &self.run.marker).await?;
        self.record(name, bytes).await
    }

    async fn save_with_hold(&self) -> Result {
        let store = self.job.store();
        // Saved first, so that the run's end releases the hold.
        self.run.save(store, None).await?;
        retry!(store, store.node().hold(self.run.hold()))?;
        Ok(())
    }

    async fn write_together(&mut self, stage: Stage, cuts: Cuts) -> Result {
        let (job, signals) = (self.job, Signals::default());
        let worker = worker(&job.site, &job.repository, stage.name.at, Role::Coordinator);
        tokio::select! {
            biased;
            outcome = self.dispatch(stage, cuts, &signals) => outcome,
            Err(error) = worker.serve(&signals) => Err(error),
        }
    }

    /// Keeps the slots filled until all parts are finished.
    async fn dispatch(&mut self, stage: Stage, mut cuts: Cuts, signals: &Signals) -> Result {
        let (job, store) = (self.job, self.job.store());
        let (mut renewed_ms, mut renewed_at) = (job.site.now_ms(), None);
        loop {
            let cut = |frontier: &mut Frontier, slot| frontier.cut(slot, &cuts);
            let tally = retry_commit!(store, parts::refill(store, stage, &cut))?.tally();
            job.advance_to(tally.done.bytes)?;
            if tally.is_complete {
                return Ok(());
            }
            let has_progressed = tally.done.bytes > *renewed_at.get_or_insert(tally.done.bytes);
            if has_progressed && job.site.now_ms() - renewed_ms > RENEWAL_MS {
                (renewed_ms, renewed_at) = (job.site.now_ms(), None);
                self.run.progressed = retry!(store, store.node().timestamp())?;
                self.save_with_hold().await?;
                cuts = Cuts::plan(store, stage).await?;
            }
            signals.until_next_refill(&job.site).await;
        }
    }

    /// The former hold covers the new base, so it moves last.
    async fn record(&mut self, name: Name, bytes: u64) -> Result {
        let (store, run) = (self.job.store(), &mut self.run);
        if run.base.take().is_none() {
            run.needs_rows = false;
        }
        run.seals = 0;
        run.remarks.push(Remark::Notice(format!(
            "wrote and verified the {} backup of {} (position {}): {} in {}",
            name.kind().name(),
            time(name.at),
            name.at,
            format_size(bytes),
            run.address
        )));
        let location = run.address.ledger_name();
        let base = Base { location, name, bytes, unix_ms: run.unix_ms };
        run.save(store, Some(&base)).await?;
        let took_ms = store.node().unix_ms().saturating_sub(run.unix_ms);
        let took = std::time::Duration::from_millis(took_ms);
        tracing::info!(%name, bytes, ?took, "wrote and verified a backup");
        let hold = base.hold(self.job.site.settings().hold_s);
        if let Err(error) = retry!(store, store.node().hold(hold)) {
            tracing::warn!(%error, "cannot hold old versions, so the next backup may be a full one");
        }
        Ok(())
    }

    /// Deletes the files of the failed stage. The next backup removes what this leaves.
    async fn discard(&self) {
        let (job, Some(stage)) = (self.job, self.run.stage()) else { return };
        let discarding = async {
            // A deposed coordinator must not touch what its successor continues.
            if job.confirm().await.is_ok()
                && let Ok(listing) = job.repository.list().await
                // A clone may have the same run. It may have finished it, or have kept the series.
                && !listing.is_finished(stage.name)
                && let Ok(record) = Authorship::read(job.store()).await
                && record.series(job.store().node()).branch() == stage.name.series.branch()
            {
                job.repository.delete(&listing, vec![stage.name]).await;
            }
        };
        job.site.within(DISCARDING_MS_MAX, Box::pin(discarding)).await;
    }
}

/// Returns a series that only this cluster has written to, and deletes its unfinished backups.
async fn clear_series(
    job: &Job,
    origin: Origin,
    listing: &StoredBackups,
    ledger: &Ledger,
    remarks: &mut Vec<Remark>,
) -> Result<Series> {
    let (store, repository) = (job.store(), &job.repository);
    let record = Authorship::read(store).await?;
    let series = record.series(store.node());
    // The cluster may have met its clone at another location.
    if let Some(last) = ledger.last_backup(repository.address())
        && last.series.branch() < series.branch()
    {
        repository.put_note(listing.notes(last.series).missing_split(last.at.0)).await?;
    }
    let authors = record.authors(series, listing, ledger, repository.address());
    if let Some(foreign) = authors.foreign.first() {
        Authorship::leave(store, repository, series, listing).await?;
        let next = Authorship::read(store).await?.series(store.node());
        let message = format!(
            "began the series {next}, because this cluster has not written the backup of {} in \
             series {series}: it has a clone, or was rolled back. It no longer deletes backups of \
             that series",
            time(foreign.at)
        );
        tracing::warn!(location = %repository, "{message}");
        remarks.push(Remark::Warning(message));
        return Ok(next);
    }
    let limit_ms = match origin {
        Origin::Command => CLEANING_MS_MAX,
        Origin::Schedule => SCHEDULED_CLEANING_MS_MAX,
    };
    if record.owns(series, store.node()) {
        job.site.within(limit_ms, repository.delete(listing, authors.own_unfinished)).await;
    }
    Ok(series)
}
