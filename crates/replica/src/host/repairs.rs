//! Connects a host with its [repair](crate::repair).

use quorate_raft::repair::{Adoption, Remains};
use quorate_raft::{LogIndex, NodeId, SnapshotMeta, Term};

use super::Host;
use crate::event::Event;
use crate::repair::{LogAnswer, RepairAction, RepairEvent, RepairStatus};

/// A staged state that no leader has announced.
#[derive(Debug)]
pub(super) struct Offered<S> {
    term: Term,
    pub(super) meta: SnapshotMeta,
    state: S,
}

impl<P, R, S> Host<P, R, S> {
    /// Makes the member owe the entries that its log has lost. Call it before any event.
    pub fn owe(&mut self, remains: Remains) {
        self.repair.owe(&mut self.replica, remains);
    }

    /// Reports that the disk [may be an outdated copy](quorate_raft::doubt). Call it before any event,
    /// at each start until [`Report::Trusted`](crate::repair::Report::Trusted).
    pub fn doubt(&mut self) {
        self.repair.doubt(&mut self.replica);
    }

    /// Like [`doubt`](Self::doubt), but [holds](quorate_raft::Node::doubt_and_hold) the member.
    pub fn doubt_and_hold(&mut self) {
        self.doubt();
        self.replica.node_mut().doubt_and_hold();
    }

    /// See [`Node::release`](quorate_raft::Node::release).
    pub fn release(&mut self, later: Option<NodeId>) {
        self.replica.handle(self.now, Event::Tick);
        self.replica.node_mut().release(later);
    }

    /// Reports that the state machine is an empty stand-in, with `Recovered::applied` at the log's
    /// snapshot. The member votes and appends. It applies and serves nothing until it has
    /// [adopted](Self::adopt) a state, or received a snapshot. Call it before any event.
    pub fn lack_state(&mut self) {
        self.replica.lack_state();
        self.repair.handle(self.now, &mut self.replica, RepairEvent::StateDamaged);
    }

    /// Passes an event to the repair.
    pub fn repair_event(&mut self, event: RepairEvent) {
        // The core learns the time only with an event.
        self.replica.handle(self.now, Event::Tick);
        self.repair.handle(self.now, &mut self.replica, event);
    }

    /// Adds a committed state that a repair has fetched or rebuilt, and which is durable. `term` is
    /// the term of the member that had it, once that state was fixed.
    pub fn adopt(&mut self, term: Term, meta: SnapshotMeta, state: S) {
        self.replica.handle(self.now, Event::Tick);
        self.offered.push(Offered { term, meta, state });
    }

    /// The work of the repair. Call it after [`take_actions`](Self::take_actions).
    pub fn take_repair_actions(&mut self) -> Vec<RepairAction> {
        self.repair.take_actions()
    }

    /// Begins the answer to a peer's [`Question::Log`](crate::repair::Question::Log). The host adds
    /// those of the entries that it can read from its log.
    pub fn describe_log(&self, from: LogIndex, to: LogIndex) -> LogAnswer {
        self.repair.describe_log(&self.replica, from, to)
    }

    /// The damage that the member knows of.
    pub fn repair_status(&self) -> RepairStatus {
        self.repair.status(&self.replica)
    }

    /// Offers the waiting states to the replica, and lets the repair act. Returns the outdated ones.
    pub(super) fn step_repair(&mut self) -> Vec<(SnapshotMeta, S)> {
        let mut outdated = Vec::new();
        for offered in std::mem::take(&mut self.offered) {
            match self.replica.node_mut().adopt_state(offered.term, offered.meta.clone()) {
                Adoption::Later => {
                    self.offered.push(offered);
                    continue;
                }
                Adoption::Accepted => self.staged.insert_accepted(offered.meta, offered.state),
                Adoption::Outdated => outdated.push((offered.meta, offered.state)),
            }
            self.repair.state_offered(self.now);
        }
        self.repair.step(self.now, &mut self.replica);
        outdated
    }
}
