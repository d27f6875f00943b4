//! One node's share of a backup: it claims a part, writes its files, and claims the next.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use quorate_range_placement::Timestamp;

use super::copier::{Copier, Meter, Scope};
use super::parts::{Amount, Part, PartState, Tally, open_parts};
use super::run::Run;
use super::takeover::{reach, until_ended};
use crate::error::{BackupError, Result, retry};
use crate::format::PartFile;
use crate::job::REPORT_MS;
use crate::ledger::has_vanished;
use crate::repository::Repository;
use crate::site::Site;

/// How often a node without a part looks for one.
const IDLE_MS: u64 = 1000;
/// After a failure, a node leaves the work to the others for this long. Each further one doubles it.
const ABSENCE_MS_MIN: u64 = 5000;
const ABSENCE_MS_MAX: u64 = 600_000;
/// A helper gives its part back after so many reports during retries. Only its own way to the
/// location may be broken.
const RETRYING_REPORTS_MAX: u64 = 20;

pub(super) struct Worker<'a> {
    site: &'a Site,
    repository: &'a Repository,
    /// Another run may have another location.
    run: Timestamp,
    scope: Option<Scope>,
    retrying_reports_max: u64,
}

/// Takes part in each run whose location this node can use. Its failures fail no backup, because the
/// coordinator writes the parts that remain.
pub(crate) async fn help(site: Arc<Site>) {
    loop {
        site.sleep(IDLE_MS).await;
        if let Ok(Some(run)) = Run::read(&site.store).await
            && !run.full.series.is_interim()
        {
            tokio::select! {
                biased;
                () = until_ended(&site, run.full.at, IDLE_MS) => {}
                never = Box::pin(keep_helping(&site, &run)) => match never {},
            }
        }
    }
}

async fn keep_helping(site: &Site, run: &Run) -> Infallible {
    let mut absence_ms = ABSENCE_MS_MIN;
    loop {
        let Err(error) = help_with(site, run).await;
        tracing::warn!(%error, "this node leaves the running backup to the other nodes");
        site.sleep(absence_ms).await;
        absence_ms = ABSENCE_MS_MAX.min(absence_ms * 2);
    }
}

async fn help_with(site: &Site, run: &Run) -> Result<Infallible> {
    let repository = reach(site, run).await?;
    let mut worker = Worker::new(site, &repository, run.full.at);
    worker.retrying_reports_max = RETRYING_REPORTS_MAX;
    loop {
        // On the coordinator's node, its own worker has the turn.
        let turn = site.writing.lock().await;
        let has_worked = !site.is_stopping() && worker.write_next_part().await?;
        drop(turn);
        if !has_worked {
            site.sleep(IDLE_MS).await;
        }
    }
}

impl<'a> Worker<'a> {
    pub(super) fn new(site: &'a Site, repository: &'a Repository, run: Timestamp) -> Self {
        Self { site, repository, run, scope: None, retrying_reports_max: u64::MAX }
    }

    /// Returns whether it has found a part. The caller holds [`Site::writing`].
    pub(super) async fn write_next_part(&mut self) -> Result<bool> {
        let site = self.site;
        let part = match retry!(site.store, self.claim()) {
            Ok(Some(part)) => part,
            Ok(None) => return Ok(false),
            Err(BackupError::Abandoned) => return Ok(true),
            Err(error) => return Err(error),
        };
        let meter = Meter { bytes_read: part.written.bytes.into(), ..Meter::default() };
        count_workers(site, &meter).await;
        let reporting = report(site, self.repository, self.retrying_reports_max, &part, &meter);
        let outcome = tokio::select! {
            biased;
            outcome = Box::pin(self.write(&part, &meter)) => outcome,
            Err(error) = Box::pin(reporting) => Err(error),
        };
        let state = if outcome.is_ok() { PartState::Finished } else { PartState::Free };
        let released = part.update(&site.store, None, &|part| part.state = state).await;
        match outcome.and(released) {
            Ok(_) | Err(BackupError::Abandoned) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Prefers the ranges that this node leads, and then its other replicas.
    async fn claim(&self) -> Result<Option<Part>> {
        let (store, node) = (&self.site.store, self.site.store.node());
        let (own, now) = (node.process(), node.timestamp().await?);
        let mut parts = open_parts(store).await?;
        parts.retain(|part| match part.state {
            _ if part.stage.name.at != self.run => false,
            PartState::Free => true,
            // A node writes one part at a time, so its own claim is a leftover.
            PartState::Claimed { by, reported } => {
                by == own || has_vanished(by, reported, node.peer(by.node), now)
            }
            PartState::Finished => false,
        });
        let nearest = parts.into_iter().min_by_key(|part| {
            let distance = part.holders.iter().position(|holder| *holder == own.node);
            (distance.unwrap_or(usize::MAX), part.number)
        });
        let Some(found) = nearest else { return Ok(None) };
        let take = |part: &mut Part| {
            part.attempt = found.attempt + 1;
            part.state = PartState::Claimed { by: own, reported: now };
        };
        found.update(store, None, &take).await.map(Some)
    }

    async fn write(&mut self, part: &Part, meter: &Meter) -> Result {
        let store = &self.site.store;
        self.scope.take_if(|scope| scope.stage != part.stage);
        let scope = match &mut self.scope {
            Some(scope) => scope,
            none => none.insert(Scope::read(store, part.stage).await?),
        };
        let (window, written_to) = (part.span.clone(), part.written_to.clone());
        let mut copier = Copier::open(self.site, meter, scope, window, written_to).await?;
        let mut written = part.written;
        while let Some(packed) = copier.next_file().await? {
            written =
                Amount { files: written.files + 1, bytes: written.bytes + packed.entry_bytes };
            let name = part.stage.name.part_file(part.number, part.attempt, written.files);
            let last = packed.last.clone();
            let file = packed.write(self.repository, name, written.files).await?;
            let file = PartFile { part: part.number, attempt: part.attempt, file };
            let note = |part: &mut Part| {
                part.written = written;
                part.written_to = Some(last.clone());
            };
            part.update(store, Some(&file), &note).await?;
        }
        Ok(())
    }
}

/// Keeps the claim alive, and fails once it is lost.
async fn report(
    site: &Site,
    repository: &Repository,
    retrying_reports_max: u64,
    part: &Part,
    meter: &Meter,
) -> Result<Infallible> {
    let (store, by) = (&site.store, site.store.node().process());
    let mut retrying_reports = 0;
    while retrying_reports < retrying_reports_max {
        site.sleep(REPORT_MS).await;
        retrying_reports = if repository.files.is_retrying() { retrying_reports + 1 } else { 0 };
        let reported = retry!(store, store.node().timestamp())?;
        let note = |part: &mut Part| {
            part.state = PartState::Claimed { by, reported };
            part.bytes_read = meter.bytes_read.load(Relaxed);
        };
        part.update(store, None, &note).await?;
        count_workers(site, meter).await;
    }
    Err(BackupError::Target {
        location: repository.to_string(),
        cause: "its requests keep failing".into(),
    })
}

async fn count_workers(site: &Site, meter: &Meter) {
    if let Ok(Some(tally)) = Tally::read(&site.store).await {
        meter.workers.store(tally.workers.len() as u64, Relaxed);
    }
}
