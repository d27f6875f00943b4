//! One node's work on a backup or restore: its place in the ledger, and its progress.

use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_sql_store::Store;
use tokio::sync::watch;

use crate::backup::{Run, canceled};
use crate::error::{BackupError, Result, retry};
use crate::ledger::{Command, JobRecord, Ledger, Phase, Progress};
use crate::repository::Repository;
use crate::restore::RestoreRun;
use crate::site::{LOOK_MS, Site};

pub(crate) const REPORT_MS: u64 = 1000;

/// Dropping it removes it from the ledger. That cancels its backup, or discards what it has staged.
pub(crate) struct Job {
    pub(crate) site: Arc<Site>,
    pub(crate) repository: Repository,
    pub(crate) started: Timestamp,
    state: watch::Sender<State>,
}

#[derive(Clone, Copy, Default)]
struct State {
    progress: Progress,
    /// Whether another job may continue its run.
    is_suspended: bool,
}

impl Job {
    /// Waits until no other job in the cluster runs this command. Two names can mean one location, so
    /// the location does not matter.
    pub(crate) async fn begin(
        site: &Arc<Site>,
        command: Command,
        repository: &Repository,
    ) -> Result<Self> {
        loop {
            match Self::try_begin(site, command, repository).await? {
                Some(job) => return Ok(job),
                None => site.sleep(LOOK_MS).await,
            }
        }
    }

    pub(crate) async fn try_begin(
        site: &Arc<Site>,
        command: Command,
        repository: &Repository,
    ) -> Result<Option<Self>> {
        if retry!(site.store, Ledger::read(&site.store))?.runs(command) {
            return Ok(None);
        }
        // The task ends its commit even if the caller is dropped, and then drops the job.
        match site.detach(Box::pin(Self::enter(site.clone(), command, repository.clone()))).await {
            Err(BackupError::Abandoned) => Ok(None),
            entered => entered.map(Some),
        }
    }

    async fn enter(site: Arc<Site>, command: Command, repository: Repository) -> Result<Self> {
        let store = &site.store;
        let started = retry!(store, store.node().timestamp())?;
        let record = JobRecord {
            started,
            command,
            process: store.node().process(),
            location: repository.to_string(),
            reported: started,
            progress: Progress::default(),
            staged: None,
        };
        Ledger::update(store, &|ledger| {
            if !ledger.runs(command) {
                ledger.jobs.push(record.clone());
            }
            ledger.job(started).map(drop)
        })
        .await?;
        let (state, reports) = watch::channel(State::default());
        let reporting = report(site.clone(), repository.clone(), command, started, reports);
        site.host.spawn(Box::pin(reporting));
        Ok(Self { site, repository, started, state })
    }

    pub(crate) fn store(&self) -> &Store {
        &self.site.store
    }

    /// The current ledger. Fails if the cluster has given the job up.
    pub(crate) async fn confirm(&self) -> Result<Ledger> {
        let mut ledger = retry!(self.store(), Ledger::read(self.store()))?;
        ledger.job(self.started)?;
        Ok(ledger)
    }

    pub(crate) fn begin_phase(&self, phase: Phase, bytes_total: Option<u64>) {
        let progress = Progress { phase, bytes_done: 0, bytes_total };
        self.state.send_modify(|state| state.progress = progress);
    }

    /// Fails once the node knows that the job was given up.
    pub(crate) fn advance(&self, bytes: usize) -> Result {
        let bytes_done = self.state.borrow().progress.bytes_done;
        self.advance_to(bytes_done + bytes as u64)
    }

    pub(crate) fn advance_to(&self, bytes_done: u64) -> Result {
        self.state.send_modify(|state| state.progress.bytes_done = bytes_done);
        if self.state.is_closed() { Err(BackupError::Abandoned) } else { Ok(()) }
    }

    /// Its run then outlasts it.
    pub(crate) fn suspend(&self) {
        self.state.send_modify(|state| state.is_suspended = true);
    }
}

/// Publishes the progress until the job is dropped, and then removes it.
async fn report(
    site: Arc<Site>,
    repository: Repository,
    command: Command,
    started: Timestamp,
    mut reports: watch::Receiver<State>,
) {
    let store = &site.store;
    while site.within(REPORT_MS, async { while reports.changed().await.is_ok() {} }).await.is_none()
    {
        let Ok(now) = store.node().timestamp().await else { continue };
        let mut progress = reports.borrow().progress;
        if repository.files.is_retrying() {
            progress.phase = Phase::Retrying;
        }
        let note = |ledger: &mut Ledger| {
            ledger.job(started).map(|job| (job.reported, job.progress) = (now, progress))
        };
        if let Err(BackupError::Abandoned) = Ledger::update(store, &note).await {
            return;
        }
    }
    // A node that stops ends its sessions, but their users have canceled nothing.
    let is_canceled = !reports.borrow().is_suspended && !site.is_stopping();
    if is_canceled {
        let _ = match command {
            Command::Backup => Run::end_own(store, started, Some(canceled())).await,
            Command::Restore => RestoreRun::discard_own(store, started).await,
        };
    }
    // If this fails, the record ends for lack of reports.
    let _ = remove_jobs(store, &|job| job.started == started).await;
}

pub(crate) async fn remove_jobs(
    store: &Store,
    ends: &(dyn Fn(&JobRecord) -> bool + Sync),
) -> Result {
    let remove = |ledger: &mut Ledger| {
        ledger.jobs.retain(|job| !ends(job));
        Ok(())
    };
    Ledger::update(store, &remove).await.map(drop)
}
