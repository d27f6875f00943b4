//! Judges how well the state machine keeps up with the log. The core acts on the resulting
//! [`Fitness`], and describes [how](quorate_raft::fitness).
//!
//! The *backlog* is the committed entries that are not applied. Their number says little, because an
//! entry may hold one command or thousands. So it is measured in time and in bytes:
//!
//! - A member *lags* if an entry has waited too long, or if the backlog is large. Its leader then sends
//!   it nothing while the quorum can do without it. It catches up later, from the log or a snapshot.
//! - If the quorum needs it, it first takes all entries that were committed without it, so that the
//!   group serves again at once. New entries cost *credit*, which it earns by applying. Without credit
//!   it is *full*. So callers slow down, until the backlog is gone.
//! - It is also full if the backlog reaches its bound, whatever the quorum needs.
//! - A leader that lags for long hands over, if a voter is fit. A long command delays all members alike,
//!   so it causes no transfer.

use quorate_raft::{Entry, Fitness, LogIndex, Millis, Node, NodeId, Ready, Role};

use crate::config::LagConfig;

/// Bytes that a lagging member must apply for each new byte. With more than 1, its backlog shrinks.
const APPLIED_BYTES_PER_NEW_BYTE: i64 = 2;
/// Milliseconds between two transfers. A failing transfer blocks the group's proposals.
const TRANSFER_RETRY_MS: u64 = 3000;

/// Invariants:
/// - A member without a backlog is fit, so nothing that it waits for is withheld from it.
#[derive(Debug)]
pub(crate) struct LagPolicy {
    config: LagConfig,
    /// One committed entry after another is timed on its way to the state.
    watched: Option<Unapplied>,
    /// The sum of the waits in a row that were too long.
    earlier_lag_ms: u64,
    /// Applied bytes that new entries have not used up. Entries that were under way make it negative.
    credit_bytes: i64,
    /// The credit with which it begins to lag.
    allowance_bytes: i64,
    /// The last entry of the latest snapshot that was handed out to be installed.
    installing: LogIndex,
    /// A repair may delay applying, and may need the leader's entries to end.
    pub(crate) is_repairing: bool,
    transfer_due: Millis,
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
    pub(crate) fn new(config: LagConfig) -> Self {
        let allowance = i64::try_from(config.allowance_bytes).unwrap_or(i64::MAX);
        let allowance_bytes = allowance.saturating_mul(APPLIED_BYTES_PER_NEW_BYTE);
        Self {
            config,
            watched: None,
            earlier_lag_ms: 0,
            credit_bytes: allowance_bytes,
            allowance_bytes,
            installing: LogIndex(0),
            is_repairing: false,
            transfer_due: Millis(0),
            transfers: 0,
        }
    }

    /// Tells the core how fit it is, and lets a slow leader hand over.
    pub(crate) fn steer(&mut self, now: Millis, backlog_bytes: u64, node: &mut Node) {
        let waited_ms = self.watch(now, node);
        let is_late = waited_ms.is_some_and(|waited_ms| {
            // The entry behind a late one has waited too, before it was watched.
            waited_ms > self.config.wait_ms_max || self.earlier_lag_ms > 0
        });
        if !is_late && backlog_bytes <= self.config.lagging_bytes {
            self.credit_bytes = self.allowance_bytes;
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
        }
        let newest = Unapplied { index: commit, since: now, rested_ms: 0 };
        (applied < commit).then(|| self.watched.get_or_insert(newest).waited_ms(now))
    }

    fn unfitness(&self, backlog_bytes: u64, node: &Node) -> Fitness {
        if self.is_repairing {
            Fitness::Restoring
        } else if backlog_bytes >= self.config.backlog_bytes_max {
            Fitness::Full
        } else if node.applied_index() < self.installing {
            Fitness::Restoring
        } else if self.credit_bytes <= 0 && node.role().role != Role::Leader {
            Fitness::Full
        } else {
            Fitness::Lagging
        }
    }

    fn maybe_hand_over(&mut self, now: Millis, node: &mut Node) {
        if now < self.transfer_due {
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
        self.transfer_due = now.after(TRANSFER_RETRY_MS);
        node.transfer_leadership(successors[turn]);
    }

    /// Records the core's output.
    pub(crate) fn observe(&mut self, ready: &Ready, node: &Node) {
        if let Some(snapshot) = &ready.install {
            self.installing = snapshot.last.index;
        }
        if matches!(node.fitness(), Fitness::Lagging | Fitness::Full)
            && node.role().role != Role::Leader
            && let Some(persist) = &ready.persist
        {
            let new = persist.entries.iter().filter(|entry| entry.id.index > node.commit_index());
            let bytes: usize = new.map(Entry::size_bytes).sum();
            self.credit_bytes -= bytes as i64 * APPLIED_BYTES_PER_NEW_BYTE;
        }
    }

    /// Records that the replica's clock stood still.
    pub(crate) fn rested(&mut self, ms: u64) {
        if let Some(watched) = &mut self.watched {
            watched.rested_ms = watched.rested_ms.saturating_add(ms);
        }
    }

    /// Records that entries of this size were applied.
    pub(crate) fn applied(&mut self, bytes: usize) {
        // Credit cannot be saved up for a burst. But any credit is enough for one more request.
        let credit_bytes_max = self.allowance_bytes.max(1);
        self.credit_bytes = self.credit_bytes.saturating_add(bytes as i64).min(credit_bytes_max);
    }
}
