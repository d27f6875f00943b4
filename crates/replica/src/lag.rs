//! Judges how well the state machine keeps up with the log. The core acts on the resulting
//! [`Fitness`], and describes [how](quorate_raft::fitness).
//!
//! The *backlog* is the committed entries that are not applied. Their number says little, because an
//! entry may hold one command or thousands. So it is measured in time and in bytes:
//!
//! - A member is *behind* if an entry has waited too long. That only decides who leads. Withheld entries
//!   would leave a gap in its log after each stall, which a failover would have to close first.
//! - It *lags* from the time at which its backlog is large, until it is fit again. Its leader sends it
//!   nothing while the quorum can do without it. It catches up later, from the log or a snapshot.
//! - If the quorum needs it, it takes entries until the backlog reaches its bound. Then it is *full*, and
//!   callers slow down to its pace. A repair lifts the bound, because it may need entries to end.
//! - A host with many groups cannot afford that bound for each. It
//!   [makes](LagConfig::late_follower_is_full) a follower full as soon as it is behind.
//! - A leader that is behind for long hands over, if a voter is fit. A long command delays all members
//!   alike, so it causes no transfer.

use quorate_raft::{Fitness, LogIndex, Millis, Node, NodeId, Ready, Recovered, Role};

use crate::config::LagConfig;
use crate::retention::{LogSizes, mark_bytes};

/// Milliseconds between two transfers. A failing transfer blocks the group's proposals.
const TRANSFER_RETRY_MS: u64 = 3000;

/// Invariants:
/// - A member without a backlog is fit, so nothing that it waits for is withheld from it.
#[derive(Debug)]
pub(crate) struct LagPolicy {
    config: LagConfig,
    sizes: LogSizes,
    /// One committed entry after another is timed on its way to the state.
    watched: Option<Unapplied>,
    /// The sum of the waits in a row that were too long.
    earlier_lag_ms: u64,
    /// When the latest of those waits ended.
    wait_ended: Millis,
    /// The last entry of the latest snapshot that was handed out to be installed.
    installing: LogIndex,
    /// A repair may delay applying, and may need the leader's entries to end.
    pub(crate) is_repairing: bool,
    pub(crate) latest_transfer: Option<(Millis, NodeId)>,
    transfers: usize,
}

/// An entry that was known to be committed at some time, and was not applied.
#[derive(Clone, Copy, Debug)]
struct Unapplied {
    index: LogIndex,
    since: Millis,
    /// The part of its wait that the replica's clock has missed.
    rested_ms: u64,
}

impl Unapplied {
    fn waited_ms(&self, now: Millis) -> u64 {
        now.since(self.since).saturating_add(self.rested_ms)
    }
}

impl LagPolicy {
    pub(crate) fn new(config: LagConfig, recovered: &Recovered) -> Self {
        let Recovered { snapshot, last, sizes, .. } = recovered;
        let mark_bytes = mark_bytes(config.lagging_bytes);
        Self {
            config,
            sizes: LogSizes::recovered(mark_bytes, snapshot.last.index, *last, sizes),
            watched: None,
            earlier_lag_ms: 0,
            wait_ended: Millis(0),
            installing: LogIndex(0),
            is_repairing: false,
            latest_transfer: None,
            transfers: 0,
        }
    }

    /// Tells the core how fit it is, and lets a slow leader hand over.
    pub(crate) fn steer(&mut self, now: Millis, node: &mut Node) {
        // The size may be too high by a mark's distance, which must not make a healthy member lag.
        let backlog_bytes = self.sizes.unapplied_bytes(node).saturating_sub(self.sizes.mark_bytes);
        let waited_ms = self.watch(now, node);
        let is_late = waited_ms.is_some_and(|waited_ms| {
            // The entry behind a late one has waited too, before it was watched.
            waited_ms > self.config.wait_ms_max || self.earlier_lag_ms > 0
        });
        if !is_late && backlog_bytes <= self.config.lagging_bytes {
            if node.fitness() != Fitness::Fit {
                node.set_fitness(Fitness::Fit);
            }
            return;
        }
        node.set_fitness(self.unfitness(backlog_bytes, node));
        // Without a present lag, the member may have recovered while it had nothing to apply.
        let present_ms = waited_ms.filter(|&waited_ms| waited_ms > self.config.wait_ms_max);
        let lag_ms = present_ms.map_or(0, |present_ms| self.earlier_lag_ms + present_ms);
        if self.config.hand_over_after_ms.is_some_and(|limit_ms| lag_ms >= limit_ms) {
            self.maybe_hand_over(now, node);
        }
    }

    /// Returns for how long the watched entry has waited; `None` without a backlog.
    fn watch(&mut self, now: Millis, node: &Node) -> Option<u64> {
        let (commit, applied) = (node.commit_index(), node.applied_index());
        if let Some(done) = self.watched.take_if(|watched| watched.index <= applied) {
            let waited_ms = done.waited_ms(now);
            // A leader's callers send more only when it has answered. So its backlog ends again and
            // again, however slow it is.
            let goes_on = || applied < commit || node.role().role == Role::Leader;
            let was_late = waited_ms > self.config.wait_ms_max && goes_on();
            self.earlier_lag_ms = if was_late { self.earlier_lag_ms + waited_ms } else { 0 };
            self.wait_ended = now;
        }
        // A member that had time to be idle has kept up.
        if self.watched.is_none() && now.since(self.wait_ended) > self.config.wait_ms_max {
            self.earlier_lag_ms = 0;
        }
        let newest = Unapplied { index: commit, since: now, rested_ms: 0 };
        (applied < commit).then(|| self.watched.get_or_insert(newest).waited_ms(now))
    }

    fn unfitness(&self, backlog_bytes: u64, node: &Node) -> Fitness {
        let was_spared = matches!(node.fitness(), Fitness::Lagging | Fitness::Full);
        if self.is_repairing {
            Fitness::Behind
        } else if backlog_bytes >= self.config.backlog_bytes_max {
            Fitness::Full
        } else if node.applied_index() < self.installing {
            Fitness::Behind
        } else if self.config.late_follower_is_full && node.role().role != Role::Leader {
            Fitness::Full
        } else if was_spared || backlog_bytes > self.config.lagging_bytes {
            Fitness::Lagging
        } else {
            Fitness::Behind
        }
    }

    fn maybe_hand_over(&mut self, now: Millis, node: &mut Node) {
        if self.latest_transfer.is_some_and(|(began, _)| now.since(began) < TRANSFER_RETRY_MS) {
            return;
        }
        // Only a leader has the progress of its peers. A follower reports before it answers a heartbeat.
        let fit = node.progress().filter(|peer| {
            node.configuration().is_voter(peer.id)
                && peer.matched >= node.commit_index()
                && node.is_fit_to_lead(peer.id)
                && node.silence(peer.id).is_some_and(|(_, has_answered)| has_answered)
        });
        let successors: Vec<NodeId> = fit.map(|peer| peer.id).collect();
        // They take turns, because a voter may be unable to campaign.
        let Some(turn) = self.transfers.checked_rem(successors.len()) else { return };
        self.transfers += 1;
        self.latest_transfer = Some((now, successors[turn]));
        node.transfer_leadership(successors[turn]);
    }

    /// Records the core's output.
    pub(crate) fn observe(&mut self, ready: &Ready) {
        if let Some(snapshot) = &ready.install {
            self.installing = snapshot.last.index;
        }
        self.sizes.observe(ready);
    }

    /// Records that the replica's clock stood still.
    pub(crate) fn rested(&mut self, ms: u64) {
        if let Some(watched) = &mut self.watched {
            watched.rested_ms = watched.rested_ms.saturating_add(ms);
        }
    }
}
