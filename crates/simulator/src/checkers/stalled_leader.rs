//! A leader whose disk has stalled falls silent, so that its followers can replace it (etcd #13527,
//! hashicorp/raft #503).

use std::collections::BTreeMap;

use quorate_raft::{Millis, NodeId};

use super::Verdict;
use crate::violation::Checker;

/// The patience in election timeouts. An operator may double the timeout, and the leader looks at
/// its disk only before a heartbeat.
const TIMEOUTS_MAX: u64 = 3;

/// A batch of writes: the member's life, and the batch's number in it.
pub(crate) type Batch = (u64, u64);

#[derive(Debug, Default)]
pub(crate) struct StalledLeader {
    /// The latest batch of each leader, and the time of its first heartbeat during that batch.
    since: BTreeMap<NodeId, (Batch, Millis)>,
}

impl StalledLeader {
    /// A leader that others could replace sends a heartbeat while this batch is under way.
    pub(crate) fn heartbeat(
        &mut self,
        leader: NodeId,
        batch: Batch,
        now: Millis,
        election_ms: u64,
    ) -> Verdict {
        let first = self.since.entry(leader).or_insert((batch, now));
        if first.0 != batch {
            *first = (batch, now);
        }
        let stalled_ms = now.since(first.1);
        Checker::Liveness.require(stalled_ms <= TIMEOUTS_MAX * election_ms, || {
            format!("{leader} sends heartbeats although its disk has stalled for {stalled_ms} ms")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_heartbeats_during_one_long_write_count() {
        let mut checker = StalledLeader::default();
        let mut beat = |batch, now| checker.heartbeat(NodeId(1), batch, Millis(now), 100).is_ok();
        assert!(beat((1, 1), 0) && beat((1, 1), 300));
        assert!(beat((1, 2), 400), "the next write");
        assert!(beat((2, 2), 800), "the next life");
        assert!(!beat((2, 2), 1101));
    }
}
