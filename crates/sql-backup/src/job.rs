//! A running backup or restore: its place in the ledger, its progress and its pace.

use std::time::Duration;

use quorate_range_placement::{FormatLevel, Timestamp};
use quorate_sql_store::{BackupSettings, Store};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{BackupError, Result, retry};
use crate::ledger::{Command, JobRecord, Ledger, Phase, Progress};
use crate::target::Target;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How often a waiting job looks at the ledger, and a pausing one at the rate.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// Dropping it removes it from the ledger, and so discards what it has staged.
pub(crate) struct Job {
    pub(crate) store: Store,
    pub(crate) started: Timestamp,
    progress: watch::Sender<Progress>,
}

impl Job {
    /// Waits until no other job in the cluster runs this command. Two names can mean one location, so
    /// the location does not matter.
    pub(crate) async fn begin(store: &Store, command: Command, target: &Target) -> Result<Self> {
        let store = store.clone();
        loop {
            if !retry!(Ledger::read(&store))?.runs(command) {
                // The task ends its commit even if the caller is dropped, and then drops the job.
                let entered = tokio::spawn(Self::enter(store.clone(), command, target.clone()));
                match entered.await {
                    Ok(Err(BackupError::Abandoned)) | Err(_) => {}
                    Ok(result) => return result,
                }
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    async fn enter(store: Store, command: Command, target: Target) -> Result<Self> {
        let (started, process) = (retry!(store.node().timestamp())?, store.node().process());
        let progress = Progress::default();
        let record = JobRecord {
            started,
            command,
            process,
            location: target.to_string(),
            reported: started,
            progress,
            staged: None,
        };
        Ledger::update(&store, &|ledger| {
            if !ledger.runs(command) {
                ledger.jobs.push(record.clone());
            }
            ledger.job(started).map(drop)
        })
        .await?;
        let (progress, reports) = watch::channel(progress);
        tokio::spawn(report(store.clone(), started, target, reports));
        Ok(Self { store, started, progress })
    }

    /// The current ledger. Fails if the cluster has given the job up.
    pub(crate) async fn confirm(&self) -> Result<Ledger> {
        let mut ledger = retry!(Ledger::read(&self.store))?;
        ledger.job(self.started)?;
        Ok(ledger)
    }

    pub(crate) fn begin_phase(&self, phase: Phase, bytes_total: Option<u64>) {
        self.progress.send_replace(Progress { phase, bytes_done: 0, bytes_total });
    }

    /// Fails once the node knows that the job was given up.
    pub(crate) fn advance(&self, bytes: usize) -> Result {
        self.progress.send_modify(|progress| progress.bytes_done += bytes as u64);
        if self.progress.is_closed() { Err(BackupError::Abandoned) } else { Ok(()) }
    }

    /// Pauses until a step has taken as long as the rate demands. A new rate applies at once.
    pub(crate) async fn keep_rate(&self, began: Instant, bytes: usize) {
        loop {
            let rate = BackupSettings::of(&self.store.catalog()).bytes_per_second;
            match Duration::from_secs_f64(bytes as f64 / rate as f64).checked_sub(began.elapsed()) {
                Some(left) => sleep(left.min(LOOK_INTERVAL)).await,
                None => return,
            }
        }
    }
}

/// Publishes the progress until the job is dropped, and then removes it.
async fn report(
    store: Store,
    started: Timestamp,
    target: Target,
    mut reports: watch::Receiver<Progress>,
) {
    while timeout(REPORT_INTERVAL, async { while reports.changed().await.is_ok() {} })
        .await
        .is_err()
    {
        let Ok(now) = store.node().timestamp().await else { continue };
        let mut progress = *reports.borrow();
        if target.is_retrying() && store.node().format_level() >= FormatLevel::TWO {
            progress.phase = Phase::Retrying;
        }
        let note = |ledger: &mut Ledger| {
            ledger.job(started).map(|job| (job.reported, job.progress) = (now, progress))
        };
        if let Err(BackupError::Abandoned) = Ledger::update(&store, &note).await {
            return;
        }
    }
    // If this fails, the record ends for lack of reports.
    let _ = remove_jobs(&store, &|job| job.started == started).await;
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
