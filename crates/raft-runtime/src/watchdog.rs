//! Makes a sick leader hand over, although it still sends heartbeats.
//!
//! Raft itself notices only a log that completes no write. But a leader whose log falls ever further
//! behind soon refuses all proposals as overload, and a leader that cannot read its log brings no
//! follower up to date. The replica itself [watches its state machine](quorate_replica::lag).
//!
//! The only remedy is a transfer to a voter that has all committed entries. So a sick member still
//! votes and follows, and may be elected again.

use std::fmt;

use quorate_raft::{Fitness, LogIndex, Millis, Node, NodeId, ProgressState, Status};

/// Milliseconds without progress after which a member is sick.
const STALL_MS: u64 = 3000;
/// Milliseconds from which the log lags behind a quorum. Such lags in a row add up to a stall.
const LAG_MS: u64 = 250;
/// Milliseconds between two examinations, at least.
const INTERVAL_MS: u64 = 50;
/// Milliseconds between two transfers. A failing transfer blocks the group's proposals.
const RETRY_MS: u64 = 3000;
/// Milliseconds of silence after which a peer is no successor.
const SILENCE_MS: u64 = 1000;
/// Milliseconds between two warnings about a slow state machine.
const WARNING_INTERVAL_MS: u64 = 60_000;

/// Why a member should not lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sickness {
    HungRead,
    SlowLog,
    SlowMachine,
}

impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HungRead => "a read from this member's log hangs",
            Self::SlowLog => "this member writes its log far more slowly than the others",
            Self::SlowMachine => "this member applies committed entries too slowly",
        })
    }
}

pub(super) fn log_transfer(to: NodeId, why: Sickness) {
    tracing::warn!(to = %format_args!("{:x}", to.0), "transferring leadership: {why}");
}

#[derive(Default)]
pub(super) struct Watchdog {
    examination_due: Millis,
    lagging: Step,
    warning_due: Millis,
    reading: Step,
    log_lag: LogLag,
    transfer_due: Millis,
    transfers: usize,
    noted_transfer: Option<(Millis, NodeId)>,
}

impl Watchdog {
    /// Returns the voter to which this member should hand over now, and why. `log_read` identifies
    /// the read of the log that is under way.
    pub(super) fn examine(
        &mut self,
        node: &Node,
        log_read: Option<u64>,
        now: Millis,
    ) -> Option<(NodeId, Sickness)> {
        if now < self.examination_due {
            return None;
        }
        self.examination_due = now.after(INTERVAL_MS);
        let status = node.status();
        self.log_fitness(node, now);
        let sickness =
            self.sickness(&status, log_read, now).filter(|_| now >= self.transfer_due)?;
        // Only a leader has the progress of its peers.
        let current = node.progress().filter(|peer| {
            node.configuration().is_voter(peer.id)
                && peer.state != ProgressState::Snapshot
                && peer.matched >= status.commit
                && node.silence(peer.id).is_some_and(|(silent_ms, _)| silent_ms < SILENCE_MS)
        });
        let mut successors = Vec::from_iter(current.map(|peer| peer.id));
        if successors.iter().any(|&peer| node.is_fit_to_lead(peer)) {
            successors.retain(|&peer| node.is_fit_to_lead(peer));
        }
        // They take turns, because one may be sick too.
        let successor = successors[self.transfers.checked_rem(successors.len())?];
        self.transfers += 1;
        self.transfer_due = now.after(RETRY_MS);
        Some((successor, sickness))
    }

    /// Returns the successor once for each transfer that the replica has begun by itself.
    pub(super) fn note_transfer(&mut self, latest: Option<(Millis, NodeId)>) -> Option<NodeId> {
        let earlier = std::mem::replace(&mut self.noted_transfer, latest);
        latest.filter(|_| latest != earlier).map(|(_, successor)| successor)
    }

    /// The replica acts on its fitness by itself. This only tells the operator.
    fn log_fitness(&mut self, node: &Node, now: Millis) {
        let lags = node.fitness() != Fitness::Fit;
        if self.lagging.waited_ms(lags.then_some(0), now) >= STALL_MS && now >= self.warning_due {
            self.warning_due = now.after(WARNING_INTERVAL_MS);
            let unapplied = node.commit_index().0 - node.applied_index().0;
            tracing::warn!(unapplied, "{}", Sickness::SlowMachine);
        }
    }

    fn sickness(
        &mut self,
        status: &Status,
        log_read: Option<u64>,
        now: Millis,
    ) -> Option<Sickness> {
        let reading_ms = self.reading.waited_ms(log_read, now);
        let lag_ms = self.log_lag.total_ms(status.commit, status.durable, now);
        if reading_ms >= STALL_MS {
            Some(Sickness::HungRead)
        } else {
            (lag_ms >= STALL_MS).then_some(Sickness::SlowLog)
        }
    }
}

/// The step that a thread is at.
#[derive(Default)]
struct Step {
    /// `None` while the thread has no work.
    number: Option<u64>,
    since: Millis,
}

impl Step {
    fn waited_ms(&mut self, number: Option<u64>, now: Millis) -> u64 {
        if number.is_none() || number != self.number {
            *self = Self { number, since: now };
        }
        now.since(self.since)
    }
}

/// How long committed entries take to become durable here. Disks that are all slow cause no lag.
#[derive(Default)]
struct LogLag {
    /// The commit index at the last look.
    commit: LogIndex,
    awaited: Option<(LogIndex, Millis)>,
    /// The sum of the lags in a row.
    earlier_ms: u64,
}

impl LogLag {
    fn total_ms(&mut self, commit: LogIndex, durable: LogIndex, now: Millis) -> u64 {
        let has_committed = std::mem::replace(&mut self.commit, commit) < commit;
        if let Some((_, since)) = self.awaited.take_if(|(index, _)| *index <= durable) {
            let lag_ms = now.since(since);
            self.earlier_ms = if lag_ms >= LAG_MS { self.earlier_ms + lag_ms } else { 0 };
        } else if has_committed && commit <= durable {
            self.earlier_ms = 0;
        }
        if durable < commit {
            self.awaited.get_or_insert((commit, now));
        }
        let present_ms = self.awaited.map_or(0, |(_, since)| now.since(since));
        // Without a present lag, the disk may have recovered while nothing was written.
        if present_ms >= LAG_MS { self.earlier_ms + present_ms } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One entry is committed every second, and becomes durable after its lag. Returns the peak.
    fn lag_after(lags_ms: &[u64]) -> u64 {
        let mut log_lag = LogLag::default();
        let totals = (0..lags_ms.len() as u64 * 1000).step_by(50).map(|now| {
            let commit = now / 1000 + 1;
            let durable = commit - u64::from(now % 1000 < lags_ms[now as usize / 1000]);
            log_lag.total_ms(LogIndex(commit), LogIndex(durable), Millis(now))
        });
        totals.max().unwrap_or(0)
    }

    #[test]
    fn lags_of_the_log_add_up_until_it_keeps_pace() {
        assert_eq!(lag_after(&[800; 4]), 3150);
        assert_eq!(lag_after(&[800, 800, 0, 800, 800, 100, 800]), 1550);
        assert_eq!(lag_after(&[200; 30]), 0);
    }

    #[test]
    fn each_transfer_of_the_replica_is_noted_once() {
        let (mut watchdog, to) = (Watchdog::default(), NodeId(2));
        let looks = [None, Some(1), Some(1), Some(4000)].map(|at| at.map(|at| (Millis(at), to)));
        let noted = looks.map(|latest| watchdog.note_transfer(latest));
        assert_eq!(noted, [None, Some(to), None, Some(to)]);
    }

    #[test]
    fn a_thread_waits_only_while_it_stays_at_one_step() {
        let mut step = Step::default();
        let looks = [(None, 0), (None, 9), (Some(1), 10), (Some(1), 15), (Some(2), 16)];
        assert_eq!(looks.map(|(number, now)| step.waited_ms(number, Millis(now))), [0, 0, 0, 5, 0]);
    }
}
