//! Turns the findings of the [watchdog](crate::watchdog) into what this node does and says.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_channel::oneshot;
use quorate_range_placement::NodeNumber;

use crate::node::Node;
use crate::shared::{Shared, lock};
use crate::watchdog::{Part, Sickness, Watchdog};

/// Milliseconds between two empty tasks, which show that the threads for tasks still run.
const PROBE_MS: u64 = 500;

#[derive(Default)]
pub(crate) struct Health {
    pub(crate) watchdog: Watchdog,
    pub(crate) sickness: Option<Sickness>,
    /// Whether a call would never get an answer.
    pub(crate) are_tasks_blocked: bool,
    probe: Option<oneshot::Receiver<()>>,
    probe_due: u64,
}

impl Health {
    /// Renews the sickness. `healthy` are the peers that could take over.
    pub(crate) fn examine(
        &mut self,
        shared: &Arc<Shared>,
        healthy: &BTreeSet<NodeNumber>,
        now: u64,
    ) {
        self.probe_tasks(shared, now);
        self.are_tasks_blocked = self.watchdog.is_stalled(Part::Tasks, now);
        let found = match self.watchdog.examine(now) {
            // Commits wait for the flush that does not end.
            Some(Sickness::Stalled(part)) if lock(&shared.figures).0.is_apply_blocked => {
                Some(Sickness::Withdrawn(part))
            }
            found => found,
        };
        self.sickness = match found {
            Some(Sickness::Withdrawn(part)) if is_needed(shared, healthy) => {
                Some(Sickness::Stalled(part))
            }
            found => found,
        };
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

/// Whether one of this node's ranges has no quorum of healthy peers. Two sick nodes may withdraw at
/// once. Each then sees that the other is not healthy, and returns.
fn is_needed(shared: &Shared, healthy: &BTreeSet<NodeNumber>) -> bool {
    let known = shared.known();
    let mut ranges = known.replicas.values().map(|status| &status.descriptor);
    ranges.any(|range| {
        range.voters().any(|node| node == shared.process.node)
            && 2 * range.voters().filter(|node| healthy.contains(node)).count()
                <= range.voters().count()
    })
}

impl Node {
    /// `None` while the node is well. A full disk shows in its [status](Self::status).
    pub fn sickness(&self) -> Option<Sickness> {
        self.shared.known().sickness
    }
}
