//! One node's share of a backup or restore: it claims a part, does its work, and claims the next.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::{Mutex, Notify};

use super::{Frontier, Part, PartState, Standing, Tally, open_parts, update};
use crate::error::{BackupError, Result, retry};
use crate::job::REPORT_MS;
use crate::ledger::{Command, has_vanished};
use crate::repository::{Repository, Request};
use crate::site::{LOOK_MS, Site};

/// How often a node without a part looks for one.
pub(crate) const IDLE_MS: u64 = 1000;
/// After a failure, a node leaves the work to the others for this long. Each further one doubles it.
const ABSENCE_MS_MIN: u64 = 5000;
const ABSENCE_MS_MAX: u64 = 600_000;
/// A helper gives its part back after so many reports during retries. Only its own way to the
/// location may be broken.
const RETRYING_REPORTS_MAX: u64 = 20;

/// What a node does with the parts of one run.
pub(crate) trait Labor: Send + Sync {
    type Frontier: Frontier;

    /// Held while the node has a part.
    fn turn(site: &Site) -> &Mutex<()>;

    /// Whether the part belongs to this run. Another run may have another location.
    fn accepts(&self, part: &PartOf<Self>) -> bool;

    /// Does all that remains of a claimed part.
    fn perform<'a>(&'a mut self, part: &'a PartOf<Self>, meter: &'a Meter) -> Request<'a>;
}

type PartOf<L> = <<L as Labor>::Frontier as Frontier>::Part;

/// Connects the work on a part with the task that reports for it.
#[derive(Default)]
pub(crate) struct Meter {
    pub(crate) bytes_read: AtomicU64,
    /// The nodes that share `quorate.backup_rate`.
    workers: AtomicU64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Its failure ends the run.
    Coordinator,
    /// Its failures end nothing, because the coordinator takes the parts that remain.
    Helper,
}

/// Connects the coordinator with its own worker.
#[derive(Default)]
pub(crate) struct Signals {
    has_worked: Notify,
    has_refilled: Notify,
}

pub(crate) struct Worker<'a, L> {
    pub(crate) site: &'a Site,
    pub(crate) repository: &'a Repository,
    pub(crate) role: Role,
    pub(crate) labor: L,
}

impl Meter {
    /// Pauses until a step has taken as long as this node's share of the rate demands.
    pub(crate) async fn keep_rate(&self, site: &Site, began_ms: u64, bytes: u64) {
        site.keep_rate(began_ms, bytes * self.workers.load(Relaxed).max(1)).await;
    }
}

impl Signals {
    /// Wakes the worker after a refill, and waits until the next one is due.
    pub(crate) async fn until_next_refill(&self, site: &Site) {
        self.has_refilled.notify_one();
        site.within(LOOK_MS, self.has_worked.notified()).await;
    }
}

/// Repeats a helper's work after each failure, until the caller drops it at the end of the run.
pub(crate) async fn keep_helping<F: Future<Output = Result<!>>>(
    site: &Site,
    command: Command,
    help: impl Fn() -> F,
) -> ! {
    let mut absence_ms = ABSENCE_MS_MIN;
    loop {
        let Err(error) = Box::pin(help()).await;
        let command = command.name();
        tracing::warn!(%error, "this node leaves the running {command} to the other nodes");
        site.sleep(absence_ms).await;
        absence_ms = ABSENCE_MS_MAX.min(absence_ms * 2);
    }
}

impl<L: Labor> Worker<'_, L> {
    pub(crate) async fn help(mut self) -> Result<!> {
        let site = self.site;
        loop {
            // On the coordinator's node, its own worker has the turn.
            let turn = L::turn(site).lock().await;
            let has_worked = !site.is_stopping() && self.do_next_part().await?;
            drop(turn);
            if !has_worked {
                site.sleep(IDLE_MS).await;
            }
        }
    }

    /// The coordinator is a worker too, since no other node may see the location.
    pub(crate) async fn serve(mut self, signals: &Signals) -> Result<!> {
        let _turn = L::turn(self.site).lock().await;
        loop {
            signals.has_refilled.notified().await;
            while self.do_next_part().await? {
                signals.has_worked.notify_one();
            }
        }
    }

    /// Returns whether it has found a part. The caller has the turn.
    async fn do_next_part(&mut self) -> Result<bool> {
        let site = self.site;
        let part = match retry!(site.store, self.claim()) {
            Ok(Some(part)) => part,
            Ok(None) => return Ok(false),
            Err(BackupError::Abandoned) => return Ok(true),
            Err(error) => return Err(error),
        };
        let meter = Meter { bytes_read: part.kept().bytes.into(), ..Meter::default() };
        count_workers::<L>(site, &meter).await;
        let reporting = report::<L>(site, self.repository, self.role, &part, &meter);
        let outcome = tokio::select! {
            biased;
            outcome = self.labor.perform(&part, &meter) => outcome,
            Err(error) = Box::pin(reporting) => Err(error),
        };
        let state = if outcome.is_ok() { PartState::Finished } else { PartState::Free };
        let release = |part: &mut PartOf<L>| {
            part.set_standing(Standing { state, ..part.standing() });
        };
        let released = update(&site.store, &part, None, &release).await;
        match outcome.and(released) {
            Ok(_) | Err(BackupError::Abandoned) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Prefers the parts that name this node among their holders.
    async fn claim(&self) -> Result<Option<PartOf<L>>> {
        let (store, node) = (&self.site.store, self.site.store.node());
        let (own, now) = (node.process(), node.timestamp().await?);
        let mut parts = open_parts::<PartOf<L>>(store).await?;
        parts.retain(|part| match part.standing().state {
            _ if !self.labor.accepts(part) => false,
            PartState::Free => true,
            // A node has one part at a time, so its own claim is a leftover.
            PartState::Claimed { by, reported } => {
                by == own || has_vanished(by, reported, node.peer(by.node), now)
            }
            PartState::Finished => false,
        });
        let nearest = parts.into_iter().min_by_key(|part| {
            let distance = part.holders().iter().position(|holder| *holder == own.node);
            (distance.unwrap_or(usize::MAX), part.standing().number)
        });
        let Some(found) = nearest else { return Ok(None) };
        let attempt = found.standing().attempt + 1;
        let state = PartState::Claimed { by: own, reported: now };
        let take = |part: &mut PartOf<L>| {
            part.set_standing(Standing { attempt, state, ..part.standing() });
        };
        update(store, &found, None, &take).await.map(Some)
    }
}

/// Keeps the claim alive, and fails once it is lost.
async fn report<L: Labor>(
    site: &Site,
    repository: &Repository,
    role: Role,
    part: &PartOf<L>,
    meter: &Meter,
) -> Result<!> {
    let (store, by) = (&site.store, site.store.node().process());
    let mut retrying_reports = 0;
    while role == Role::Coordinator || retrying_reports < RETRYING_REPORTS_MAX {
        site.sleep(REPORT_MS).await;
        retrying_reports = if repository.files.is_retrying() { retrying_reports + 1 } else { 0 };
        let state = PartState::Claimed { by, reported: retry!(store, store.node().timestamp())? };
        let note = |part: &mut PartOf<L>| {
            let bytes_read = meter.bytes_read.load(Relaxed);
            part.set_standing(Standing { state, bytes_read, ..part.standing() });
        };
        update(store, part, None, &note).await?;
        count_workers::<L>(site, meter).await;
    }
    Err(BackupError::Target {
        location: repository.to_string(),
        cause: "its requests keep failing".into(),
    })
}

async fn count_workers<L: Labor>(site: &Site, meter: &Meter) {
    if let Ok(tally) = Tally::read::<L::Frontier>(&site.store).await {
        meter.workers.store(tally.workers.len() as u64, Relaxed);
    }
}
