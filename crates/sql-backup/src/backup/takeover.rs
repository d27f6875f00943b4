//! What other nodes and sessions do with a run: continue it, wait for it, or end it.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_sql_session::Completion;
use quorate_sql_store::Store;
use quorate_sql_types::{SqlError, SqlState};

use super::parts::Frontier;
use super::run::{IDLE_HOURS_MAX, Origin, Outcome, Run, canceled};
use crate::authorship::Authorship;
use crate::error::{BackupError, Result, retry};
use crate::format::Name;
use crate::job::{Job, remove_jobs};
use crate::ledger::{Command, Ledger};
use crate::listing::StoredBackups;
use crate::parts::Window;
use crate::repository::Repository;
use crate::site::{LOOK_MS, Site, Usage};
use crate::{ListedFile, TargetAddress};

pub(super) const MARKER: &str = "A node has worked on this backup.\n";
const OF_ORIGINAL: &str = "the backup may belong to the cluster of which this one is a copy";
/// A new backup gives the other nodes this long to resume a run that its own node cannot.
const ADOPTION_MS_MAX: u64 = 15_000;

/// Fails unless this node sees the same files as the run's first coordinator, and no other cluster
/// has continued the run.
pub(super) async fn reach(site: &Site, run: &Run) -> Result<Repository> {
    let refusal = |cause: &str| BackupError::Target {
        location: run.address.to_string(),
        cause: cause.into(),
    };
    let (store, series) = (&site.store, run.full.series);
    if !Authorship::read(store).await?.owns(series, store.node()) {
        return Err(refusal(OF_ORIGINAL));
    }
    let repository = site.open(&run.address, Usage::Continued)?;
    match repository.files.read(&run.marker, MARKER.len()).await {
        Err(BackupError::File { .. }) => {
            return Err(refusal("it lacks the files that another node has written there"));
        }
        read => read?,
    };
    let listing = repository.list().await?;
    if has_second_writer(store, &repository, &listing, run).await? {
        Authorship::leave(store, &repository, series, &listing).await?;
        return Err(refusal(OF_ORIGINAL));
    }
    Ok(repository)
}

/// A machine that is cloned during a backup has the same run as its original. Each stage, claim and
/// seal is stored before its files are written. So a file that is ahead of the stored run comes from
/// another cluster. If both are equally far, [their seals](super::seal) decide after the work is done.
async fn has_second_writer(
    store: &Store,
    repository: &Repository,
    listing: &StoredBackups,
    run: &Run,
) -> Result<bool> {
    let Some(stage) = run.stage() else { return Ok(false) };
    let (listed, mut claims) = (listing.by_name.get(&stage.name), BTreeSet::new());
    if listed.is_some_and(|listed| listed.has_folder) {
        let mut note = |file: ListedFile| claims.extend(Name::claim_of(&file.name));
        repository.files.visit(&stage.name.folder(), &mut note).await?;
    }
    // The records are read after the files, because this cluster's own nodes may be writing.
    let window = retry!(store, Window::<Frontier>::read(store))?;
    let run = retry!(store, Run::read(store))?.filter(|now| now.stage() == Some(stage));
    let Some((window, run)) = window.zip(run) else { return Ok(false) };
    let has_later_stage = stage.name != run.full && listing.by_name.contains_key(&run.full);
    let has_later_seal =
        listed.is_some_and(|it| it.manifests.keys().any(|seal| *seal >= run.seals));
    Ok(has_later_stage || has_later_seal || claims.into_iter().any(|it| !window.has_granted(it)))
}

/// A coordinator's failure ends the run, so a candidate first shows that it may write too.
async fn qualify(site: &Site, run: &Run) -> Result<Repository> {
    let repository = reach(site, run).await?;
    if let Some(stage) = run.stage() {
        let now = retry!(site.store, site.store.node().timestamp())?;
        repository.files.put(stage.name.marker(now), MARKER.into()).await?;
    }
    Ok(repository)
}

/// The run, if it has no coordinator.
async fn orphan(site: &Site) -> Result<Option<Run>> {
    let store = &site.store;
    let Some(run) = retry!(store, Run::read(store))? else { return Ok(None) };
    Ok((!retry!(store, Ledger::read(store))?.runs(Command::Backup)).then_some(run))
}

/// Makes this node the coordinator of a run that has lost its own.
pub(crate) async fn adopt(site: &Arc<Site>) -> Result<Option<(Job, Run)>> {
    let Some(seen) = orphan(site).await? else { return Ok(None) };
    if end_if_hopeless(site, &seen).await? {
        return Ok(None);
    }
    let repository = qualify(site, &seen).await?;
    let Some(job) = Job::try_begin(site, Command::Backup, &repository).await? else {
        return Ok(None);
    };
    let run = retry!(site.store, Run::read(&site.store))?.filter(|run| run.full == seen.full);
    Ok(run.map(|run| (job, run)))
}

/// Ends a run without a coordinator that no node should continue. Returns whether it is such a run.
async fn end_if_hopeless(site: &Site, run: &Run) -> Result<bool> {
    let (store, node) = (&site.store, site.store.node());
    // Just after a start, the cached settings are the defaults.
    retry!(store, store.confirmed_catalog())?;
    let (series, roster) = (run.full.series, node.roster());
    let reason = if series.cluster == roster.cluster && series.recoveries() < roster.recovered {
        "a forced recovery has changed the data".into()
    } else if !Authorship::read(store).await?.owns(series, node) {
        OF_ORIGINAL.into()
    } else if run.origin == Origin::Schedule
        && TargetAddress::of_schedule(&site.settings()).as_ref() != Some(&run.address)
    {
        "the schedule has another location or key".into()
    } else if retry!(store, node.timestamp())? > run.hold().expires {
        format!("it made no progress for {IDLE_HOURS_MAX} hours")
    } else {
        return Ok(false);
    };
    give_up(site, run, &reason).await.map(|()| true)
}

async fn give_up(site: &Site, seen: &Run, reason: &str) -> Result {
    let message = format!("the interrupted backup to {} was given up: {reason}", seen.address);
    let failure = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, &message);
    let is_orphan =
        |ledger: &mut Ledger, run: &Run| run.job == seen.job && !ledger.runs(Command::Backup);
    Run::end(&site.store, &is_orphan, Some(failure)).await?;
    tracing::warn!("{message}");
    Ok(())
}

/// Waits until no backup runs or can be resumed, and takes the ledger's job for a new one.
pub(crate) async fn begin_job(site: &Arc<Site>, repository: &Repository) -> Result<Job> {
    let (store, mut resumable) = (&site.store, None);
    loop {
        if retry!(store, Run::read(store))?.is_none() {
            if let Some(job) = Job::try_begin(site, Command::Backup, repository).await?
                && retry!(store, Run::read(store))?.is_none()
            {
                return Ok(job);
            }
        } else if let Some(run) = orphan(site).await?
            && resumable.replace(run.job) != Some(run.job)
            && qualify(site, &run).await.is_err()
        {
            // Perhaps only a dead node has its directory, which must not stop all backups.
            site.within(ADOPTION_MS_MAX, until_ended(site, run.full.at, LOOK_MS)).await;
            if orphan(site).await?.is_some_and(|later| later.job == run.job) {
                give_up(site, &run, "no running node can use that location").await?;
            }
            resumable = None;
        }
        site.sleep(LOOK_MS).await;
    }
}

/// Outlasts any loss of the quorum, as the run does.
pub(super) async fn until_ended(site: &Site, at: Timestamp, interval_ms: u64) {
    while !Run::read(&site.store).await.is_ok_and(|run| run.is_none_or(|run| run.full.at != at)) {
        site.sleep(interval_ms).await;
    }
}

/// Waits for the run with this position, whichever node coordinates it.
pub(crate) async fn follow(site: &Site, at: Timestamp) -> Result<Completion> {
    until_ended(site, at, LOOK_MS).await;
    let outcome = Outcome::recent(&site.store).await?.into_iter().find(|ended| ended.at == at);
    outcome.ok_or(BackupError::Abandoned)?.into_result()
}

/// Returns whether a backup was running.
pub(crate) async fn cancel(site: &Site) -> Result<bool> {
    let store = &site.store;
    let jobs = retry!(store, Ledger::read(store))?.jobs;
    let job = jobs.iter().find(|job| job.command == Command::Backup).map(|job| job.started);
    // A job that still prepares can then store no run.
    remove_jobs(store, &|other| Some(other.started) == job).await?;
    let Some(seen) = retry!(store, Run::read(store))? else { return Ok(job.is_some()) };
    let depose = |ledger: &mut Ledger, run: &Run| {
        ledger.jobs.retain(|job| job.command != Command::Backup);
        run.full == seen.full
    };
    Run::end(store, &depose, Some(canceled())).await.map(|()| true)
}
