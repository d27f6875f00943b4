//! What the scheduler needs to know of a replica.

use std::collections::BTreeSet;
use std::fmt::Display;

use quorate_raft::{EntryId, LogIndex, Millis, Node, NodeId, Role};
use quorate_replica::Event;

/// One replica of a group, with whatever its host keeps beside it.
pub trait Group {
    /// Names the replica within its host.
    type Id: Copy + Ord + Display;
    /// Names a host.
    type Host: Copy + Ord;

    /// Timers within this many milliseconds are exact. Later ones are rounded up, so that the heartbeats
    /// of many groups share a frame.
    const EXACT_TIMER_MS: u64;

    /// The host that has a replica.
    fn host_of(replica: NodeId) -> Self::Host;

    /// It never changes.
    fn id(&self) -> Self::Id;

    /// The group's replica on a host.
    fn replica_on(&self, host: Self::Host) -> Option<NodeId>;

    /// The core.
    fn node(&self) -> &Node;

    /// Comes before the inputs of a batch. `clock` is the replica's own time, which stands still while it
    /// rests. While `is_behind`, it must accept no new entries.
    fn begin(&mut self, clock: Millis, is_behind: bool);

    /// Passes an event to the replica.
    fn event(&mut self, event: Event);

    /// As [`quorate_replica::Host::learn_commit`].
    fn learn_commit(&mut self, entry: EntryId);

    /// On the replica's clock.
    fn next_deadline(&self) -> Option<Millis>;

    /// False while it has work of its own that needs timers, such as a repair.
    fn may_rest(&self) -> bool;

    /// Whether callers wait for its proposals.
    fn has_proposals(&self) -> bool;

    /// Whether callers wait for its reads.
    fn has_reads(&self) -> bool;

    /// The last entry whose effects are durable without the log.
    fn flushed(&self) -> LogIndex;

    /// Whether it is the leader.
    fn leads(&self) -> bool {
        self.node().role().role == Role::Leader
    }
}

/// The voters, and during a swap also the earlier ones. A decision needs a majority of each.
pub fn electorates(node: &Node) -> impl Iterator<Item = &BTreeSet<NodeId>> {
    let configuration = node.configuration();
    [&configuration.voters, &configuration.outgoing].into_iter().filter(|voters| !voters.is_empty())
}
