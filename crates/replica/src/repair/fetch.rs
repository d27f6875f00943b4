//! Gets the whole state of a peer, where nothing smaller helps.
//!
//! A state must not be behind what this member has applied. So applying pauses, until a peer has
//! flushed that far and its state has arrived.

use quorate_raft::{LogIndex, Millis, NodeId};

use super::Context;
use super::messages::{RepairAction, Report};

/// Milliseconds for which peers are asked in turn. They flush every few seconds.
const TRYING_MS_MAX: u64 = 5000;
/// Milliseconds between two such requests.
const RETRY_MS: u64 = 250;
/// Milliseconds for which the member applies entries before it pauses again.
const REST_MS: u64 = 3000;

/// A state that would help.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    /// At least one.
    peers: Vec<NodeId>,
    at_least: LogIndex,
}

impl Wanted {
    /// `None` without peers.
    pub(super) fn from(peers: impl Iterator<Item = NodeId>, at_least: LogIndex) -> Option<Self> {
        Some(Self { peers: peers.collect(), at_least }).filter(|wanted| !wanted.peers.is_empty())
    }
}

#[derive(Debug, Default)]
pub(super) struct Fetch {
    /// While applying pauses: when to give up.
    trying_until: Option<Millis>,
    is_receiving: bool,
    /// No request begins before this.
    due: Millis,
    /// Chooses the next peer.
    attempts: usize,
    /// Whether the latest request brought no state.
    has_failed: bool,
    /// Whether the operator knows that no peer sends the state that this member lacks.
    has_warned: bool,
}

impl Fetch {
    pub(super) fn is_idle(&self) -> bool {
        self.trying_until.is_none()
    }

    pub(super) fn is_under_way(&self) -> bool {
        !self.is_idle()
    }

    /// While a state is wanted but not tried, the part that wants it has deadlines of its own.
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        (self.is_under_way() && !self.is_receiving).then_some(self.due)
    }

    pub(super) fn failed(&mut self, now: Millis) {
        (self.is_receiving, self.due) = (false, now.after(RETRY_MS));
        self.has_failed = true;
    }

    /// The state has arrived. It is installed before the next request could begin.
    pub(super) fn ended(&mut self, now: Millis) {
        (self.is_receiving, self.has_failed) = (false, false);
        self.trying_until = self.trying_until.map(|_| now);
    }

    pub(super) fn step(&mut self, context: &mut Context<'_>, wanted: Option<&Wanted>) {
        let now = context.now;
        if self.is_receiving {
            return;
        }
        if self.trying_until.take_if(|until| wanted.is_none() || *until <= now).is_some() {
            self.due = now.after(REST_MS);
            context.replica.resume_applying();
            let is_stuck = wanted.is_some() && self.has_failed && context.replica.lacks_state();
            if is_stuck && !std::mem::replace(&mut self.has_warned, true) {
                context.report(Report::StateWaits);
            }
        }
        let Some(Wanted { peers, at_least }) = wanted.filter(|_| self.due <= now) else { return };
        self.trying_until.get_or_insert(now.after(TRYING_MS_MAX));
        (self.is_receiving, self.attempts) = (true, self.attempts + 1);
        context.replica.pause_applying();
        let at_least = context.replica.node().handed_out().max(*at_least);
        context.request(RepairAction::FetchState {
            peer: peers[self.attempts % peers.len()],
            at_least,
        });
    }
}
