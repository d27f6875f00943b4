//! Turns the findings of the [watchdog](crate::watchdog) into what this node does and says.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_channel::oneshot;
use quorate_range_placement::{NodeNumber, RangeId};

use crate::node::Node;
use crate::shared::Shared;
use crate::watchdog::{Part, Sickness, Watchdog};

/// Milliseconds between two empty tasks, which show that the threads for tasks still run.
const PROBE_MS: u64 = 500;
/// Two sick nodes may withdraw at once, and then both return. Each waits these milliseconds for every
/// peer with a lower number before it tries again, so that one goes first.
const TURN_MS: u64 = 500;

#[derive(Default)]
pub(crate) struct Health {
    pub(crate) watchdog: Watchdog,
    pub(crate) sickness: Option<Sickness>,
    /// Whether a call would never get an answer.
    pub(crate) are_tasks_blocked: bool,
    probe: Option<oneshot::Receiver<()>>,
    probe_due: u64,
    /// When a range last kept the node from withdrawing.
    needed_at: Option<u64>,
}

impl Health {
    /// Renews the sickness. `answering` are the peers that run and have not withdrawn.
    pub(crate) fn examine(
        &mut self,
        shared: &Arc<Shared>,
        answering: &BTreeSet<NodeNumber>,
        now: u64,
    ) {
        self.probe_tasks(shared, now);
        self.are_tasks_blocked = self.watchdog.is_stalled(Part::Tasks, now);
        self.sickness = self.watchdog.examine(now);
        if let Some(Sickness::Withdrawn(part)) = self.sickness {
            if is_needed(shared, answering) {
                self.needed_at = Some(now);
            }
            let wait_ms = answering.range(..shared.process.node).count() as u64 * TURN_MS;
            if self.needed_at.is_some_and(|at| now <= at + wait_ms) {
                self.sickness = Some(Sickness::Stalled(part));
            }
        }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        matches!(self.sickness, Some(Sickness::Stalled(_)))
    }

    fn probe_tasks(&mut self, shared: &Arc<Shared>, now: u64) {
        if self.probe.take_if(|probe| probe.try_recv() != Ok(None)).is_some() {
            self.watchdog.advanced(Part::Tasks, now);
        }
        if self.probe.is_none() && now >= self.probe_due {
            let (ran, probe) = oneshot::channel();
            (self.probe, self.probe_due) = (Some(probe), (now + 1).next_multiple_of(PROBE_MS));
            self.watchdog.waits(Part::Tasks, now);
            shared.spawn(async move |_| drop(ran));
        }
    }
}

/// Whether one of this node's ranges has no quorum without it. A table with a single copy does not
/// count: it is stalled anyway, and must not keep the node's locks from passing on.
fn is_needed(shared: &Shared, answering: &BTreeSet<NodeNumber>) -> bool {
    let known = shared.known();
    known.replicas.values().map(|status| &status.descriptor).any(|range| {
        let voters = range.voters().count();
        (voters > 1 || range.id == RangeId::SYSTEM)
            && range.voters().any(|node| node == shared.process.node)
            && 2 * range.voters().filter(|node| answering.contains(node)).count() <= voters
    })
}

impl Node {
    /// `None` while the node is well. A full disk shows in its [status](Self::status).
    pub fn sickness(&self) -> Option<Sickness> {
        self.shared.known().sickness
    }
}
