//! The work in the background. The leader of the system range makes the scheduled backups, ends
//! abandoned jobs, and adjusts the holds. All state is in the cluster, so a new leader continues.
//! Any node that can use its location resumes an interrupted backup, and helps with a restore.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_archive::Notes;
use quorate_range_cluster::AdminError;
use quorate_sql_session::BackupKind;
use quorate_sql_store::BackupSettings;

use crate::Agent;
use crate::address::TargetAddress;
use crate::authorship::{Authors, Authorship};
use crate::backup::{Coordinator, Origin, Run, adopt};
use crate::error::{Result, retry};
use crate::format::Name;
use crate::job::{Job, remove_jobs};
use crate::ledger::{Base, Command, JobRecord, Ledger, has_vanished};
use crate::listing::StoredBackups;
use crate::repository::Request;
use crate::restore::{self, RestoreRun};

const ROUND_MS: u64 = 1000;
/// Deletions take at most half of the interval, or this long. The next backup continues them.
const DELETING_MS_MIN: u64 = 10_000;
/// The longest time before a failed backup is repeated.
const RETRY_S_MAX: u64 = 60;

/// The state of backups, as a node last saw it.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// Seconds between scheduled backups; 0 without a schedule.
    pub interval_s: u64,
    /// Seconds since the last one began, or else since this node learned of the schedule.
    pub age_s: u64,
    /// The size of that backup.
    pub bytes: u64,
    /// Why the last attempt failed.
    pub failure: Option<String>,
    /// Seconds of history that backups hold, for any location.
    pub held_s: u64,
    /// The note of a split that keeps expired backups. Only the node that runs the schedule knows it.
    pub split: Option<String>,
}

/// What a node remembers for [`Health`].
pub(crate) struct Seen {
    pub(crate) ledger: Ledger,
    unscheduled_ms: u64,
    split: Option<String>,
}

impl Seen {
    pub(crate) fn new(now_ms: u64) -> Self {
        Self { ledger: Ledger::default(), unscheduled_ms: now_ms, split: None }
    }
}

/// Intervals begin at multiples of their length. A backup from a later interval does not count, so
/// a clock that was once ahead stops nothing. Chains are named after timestamps, which may be ahead.
fn due(
    base: Option<&Base>,
    settings: &BackupSettings,
    unix_ms: u64,
    timestamps_ahead_ms: u64,
) -> Option<BackupKind> {
    let Some(base) = base else { return Some(BackupKind::Full) };
    let interval = |ms: u64| ms / 1000 / settings.interval_s;
    let full_interval = |ms: u64| ms / 1000 / settings.full_interval_s;
    let needs_full =
        full_interval(base.name.chain.unix_ms()) < full_interval(unix_ms + timestamps_ahead_ms);
    let kind = if needs_full { BackupKind::Full } else { BackupKind::Incremental };
    (interval(base.unix_ms) != interval(unix_ms)).then_some(kind)
}

fn scheduled_base<'a>(ledger: &'a Ledger, settings: &BackupSettings) -> Option<&'a Base> {
    ledger.base(&TargetAddress::of_schedule(settings)?)
}

impl Agent {
    /// Asks no other node.
    pub fn health(&self) -> Health {
        let (seen, settings, now_ms) = (self.seen(), self.site.settings(), self.unix_ms());
        let age_s = |base: &Base| now_ms.abs_diff(base.unix_ms) / 1000;
        let ages = seen.ledger.bases.iter().map(age_s);
        let held_s = ages.filter(|age| *age < settings.hold_s).max().unwrap_or(0);
        if settings.location.is_none() {
            return Health { held_s, ..Health::default() };
        }
        let base = scheduled_base(&seen.ledger, &settings);
        Health {
            interval_s: settings.interval_s,
            age_s: base.map_or((self.site.now_ms() - seen.unscheduled_ms) / 1000, age_s),
            bytes: base.map_or(0, |base| base.bytes),
            failure: seen.ledger.failure.clone(),
            held_s,
            split: seen.split.clone().filter(|_| self.leads()),
        }
    }

    fn leads(&self) -> bool {
        self.site.store.node().raised_horizon().is_some()
    }

    fn unix_ms(&self) -> u64 {
        self.site.store.node().unix_ms()
    }

    /// The next round repeats what fails.
    pub(crate) async fn watch_ledger(self: Arc<Self>) {
        let mut held = None;
        loop {
            self.site.sleep(ROUND_MS).await;
            let settings = self.site.settings();
            if settings.location.is_none() {
                self.seen().unscheduled_ms = self.site.now_ms();
            }
            let Ok(ledger) = Ledger::read(&self.site.store).await else { continue };
            self.seen().ledger = ledger.clone();
            if !self.leads() || !self.site.store.catalog().is_loaded() {
                held = None;
                continue;
            }
            if !ledger.jobs.is_empty() {
                let _ = self.end_abandoned_jobs().await;
            }
            // Only an unpublished restore leaves such OIDs.
            if !ledger.unused_oids.is_empty() && !ledger.runs(Command::Restore) {
                let _ = Box::pin(RestoreRun::expire(&self.site)).await;
            }
            let wanted = Some((ledger.bases.clone(), settings.hold_s));
            if held != wanted
                && self.hold(&ledger.bases, settings.hold_s).await.is_ok()
                && let Some((mut former, _)) = std::mem::replace(&mut held, wanted)
            {
                // The hold of an entry that was renamed or pushed out ends now.
                former.retain(|old| ledger.bases.iter().all(|new| new.place() != old.place()));
                let _ = self.hold(&former, 0).await;
            }
        }
    }

    async fn end_abandoned_jobs(&self) -> Result {
        let node = self.site.store.node();
        let now = node.timestamp().await?;
        remove_jobs(&self.site.store, &|job: &JobRecord| {
            has_vanished(job.process, job.reported, node.peer(job.process.node), now)
        })
        .await
    }

    async fn hold(&self, bases: &[Base], seconds: u64) -> Result {
        for base in bases {
            match self.site.store.node().hold(base.hold(seconds)).await {
                Ok(()) | Err(AdminError::TooOld(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    pub(crate) async fn follow_schedule(self: Arc<Self>) {
        loop {
            self.site.sleep(ROUND_MS).await;
            let settings = self.site.settings();
            let Some(address) = TargetAddress::of_schedule(&settings) else { continue };
            if self.leads()
                && self.due(&self.seen().ledger).is_some()
                && !self.run_scheduled(&address, Box::pin(self.back_up_if_due())).await
            {
                let pause_ms = settings.interval_s.min(RETRY_S_MAX) * 1000;
                self.site.within(pause_ms, self.until_moved(&address)).await;
            }
        }
    }

    pub(crate) async fn resume_backups(self: Arc<Self>) {
        while !self.site.is_stopping() {
            if let Ok(Some((job, run))) = Box::pin(adopt(&self.site)).await {
                // A deposed coordinator waits for its successor, which may have to be this node.
                self.site.host.spawn(Box::pin(self.clone().resume(job, run)));
            }
            self.site.sleep(ROUND_MS).await;
        }
    }

    pub(crate) async fn help_with_restores(self: Arc<Self>) {
        loop {
            self.site.sleep(ROUND_MS).await;
            // The node reads the ledger anyway, so an idle cluster pays nothing for this.
            if self.seen().ledger.runs(Command::Restore) {
                Box::pin(restore::help(&self.site)).await;
            }
        }
    }

    async fn resume(self: Arc<Self>, job: Job, run: Run) {
        let (address, origin) = (run.address.clone(), run.origin);
        let resumed = Box::pin(Coordinator::resume(&job, run));
        if origin == Origin::Schedule {
            let work = async {
                resumed.await?;
                self.delete_expired(&job).await
            };
            self.run_scheduled(&address, Box::pin(work)).await;
        } else if let Err(error) = resumed.await {
            tracing::error!(%error, "the resumed backup failed; the cluster keeps serving");
        }
    }

    /// Ends the work if the schedule moves, and otherwise records its outcome. Returns false after a failure.
    async fn run_scheduled(&self, address: &TargetAddress, work: Request<'_>) -> bool {
        let failure = tokio::select! {
            biased;
            outcome = work => outcome.err().map(|error| error.to_string()),
            () = self.until_moved(address) => return true,
        };
        let note = |ledger: &mut Ledger| {
            ledger.failure.clone_from(&failure);
            Ok(())
        };
        if let Ok(ledger) = Ledger::update(&self.site.store, &note).await {
            self.seen().ledger = ledger;
        }
        if let Some(error) = &failure {
            tracing::error!(%error, "the scheduled backup failed; the cluster keeps serving");
        }
        failure.is_none()
    }

    /// A failed attempt may have written its incremental backup, but it counts as not made.
    fn due(&self, ledger: &Ledger) -> Option<BackupKind> {
        let settings = self.site.settings();
        let mut base = scheduled_base(ledger, &settings).cloned();
        if let Some(base) = base.as_mut().filter(|_| ledger.failure.is_some()) {
            base.unix_ms = 0;
        }
        due(base.as_ref(), &settings, self.unix_ms(), self.site.store.node().timestamps_ahead_ms())
    }

    async fn until_moved(&self, from: &TargetAddress) {
        while TargetAddress::of_schedule(&self.site.settings()).as_ref() == Some(from) {
            self.site.sleep(ROUND_MS).await;
        }
    }

    async fn back_up_if_due(&self) -> Result {
        let job = self.begin_backup(None).await?;
        // Another node may have made it during that wait.
        let Some(kind) = self.due(&job.confirm().await?) else { return Ok(()) };
        Coordinator::begin(&job, kind, Origin::Schedule).await?;
        self.delete_expired(&job).await
    }

    async fn delete_expired(&self, job: &Job) -> Result {
        let (repository, listing) = (&job.repository, job.repository.list().await?);
        // Another node may have finished this job's backup.
        let Ok(ledger) = job.confirm().await else { return Ok(()) };
        // A restore may be reading the oldest chain, or may continue to.
        let interrupted = retry!(job.store(), RestoreRun::read(job.store()))?;
        let (record, node) = (Authorship::read(job.store()).await?, job.store().node());
        if let Some(newest) = ledger.base(repository.address())
            && record.owns(newest.name.series, node)
            && let Authors { foreign, own_unfinished: mut backups } =
                record.authors(newest.name.series, &listing, &ledger, repository.address())
            // The next backup leaves such a series.
            && foreign.is_empty()
            && !ledger.runs(Command::Restore)
            && interrupted.is_none_or(|run| !run.reads(newest.name.series))
            && node.clock_agreement().permits_deletion()
        {
            backups.extend(self.expired(&listing, newest.name));
            let deleting = async {
                repository.delete(&listing, backups).await;
                repository.delete_outdated_notes(&listing, newest.name.series).await;
            };
            let limit_ms = DELETING_MS_MIN.max(self.site.settings().interval_s * 1000 / 2);
            self.site.within(limit_ms, deleting).await;
        }
        Ok(())
    }

    /// The backups that neither the retention nor a note keeps.
    fn expired(&self, listing: &StoredBackups, newest: Name) -> Vec<Name> {
        let BackupSettings { retention, interval_s, .. } = self.site.settings();
        let (node, mut expired) =
            (self.site.store.node(), listing.expired(newest, retention, interval_s));
        let roster = node.roster();
        let running = roster.members().filter_map(|member| Some(node.peer(member.number)?.boot));
        let noted = listing.noted_chains(newest, &expired, &Vec::from_iter(running));
        self.seen().split = noted.values().find(|note| Notes::is_split(note)).cloned();
        for note in BTreeSet::from_iter(noted.values()) {
            tracing::warn!(
                note,
                "keeps backups beyond quorate.backup_keep; if no other cluster needs them, delete \
                 this file at their location"
            );
        }
        expired.retain(|name| !noted.contains_key(&name.chain));
        expired
    }
}

#[cfg(test)]
mod tests {
    use quorate_range_placement::Timestamp;
    use quorate_sql_schema::Catalog;

    use super::*;
    use crate::format::Series;

    #[test]
    fn by_default_each_hour_has_a_backup_and_each_day_a_full_one() {
        let (settings, minute) = (BackupSettings::of(&Catalog::default()), 60_000);
        let at = Timestamp::of_unix_ms(90 * minute);
        let name = Name { series: Series { cluster: 1, number: 1 }, at, chain: at };
        let base = Base { location: String::new(), name, bytes: 0, unix_ms: at.unix_ms() };
        let [full, incremental] = [BackupKind::Full, BackupKind::Incremental].map(Some);
        assert_eq!(
            [119, 120, 1439, 1440, 59].map(|now| due(Some(&base), &settings, now * minute, 0)),
            [None, incremental, incremental, full, incremental]
        );
        assert_eq!(due(None, &settings, 0, 0), full);
        assert_eq!(due(Some(&base), &settings, 59 * minute, 1440 * minute), full);
    }
}
