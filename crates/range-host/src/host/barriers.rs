//! A barrier proves that a leader's state is current: no later leader existed when the caller needed
//! it, and the leader has applied all that it had committed.
//!
//! The proof is a round of heartbeats (dissertation, section 6.4). But if the caller's own replica
//! was still in the leader's term, and the two are a quorum, the call itself is that round.

use std::collections::VecDeque;

use quorate_raft::{LogIndex, NodeId, Term};
use quorate_range_placement::Witness;

use super::group::Group;
use crate::request::{Refusal, Reply};

/// Barriers that may wait at one replica.
const BARRIERS_MAX: usize = 65_536;

/// Counts the barriers of a replica that need heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BarrierNumber(u64);

/// The barriers of the term that a replica serves. They stay here, because the replica would carry
/// its reads over into the next term.
#[derive(Default)]
pub(super) struct Barriers {
    last: BarrierNumber,
    /// They wait for a Raft read.
    reading: VecDeque<(BarrierNumber, Reply<()>)>,
    /// They are proved, and wait for an index to be applied.
    witnessed: VecDeque<(LogIndex, Reply<()>)>,
}

impl Barriers {
    /// Ends these barriers, and all earlier ones.
    pub(super) fn end_reads(&mut self, numbers: &[BarrierNumber], result: Result<(), Refusal>) {
        let last = numbers.last();
        while let Some((_, reply)) = self.reading.pop_front_if(|(number, _)| Some(&*number) <= last)
        {
            let _ = reply.send(result);
        }
    }

    pub(super) fn applied(&mut self, applied: LogIndex) {
        while let Some((_, reply)) = self.witnessed.pop_front_if(|(index, _)| *index <= applied) {
            let _ = reply.send(Ok(()));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.reading.is_empty() && self.witnessed.is_empty()
    }

    pub(super) fn fail_all(&mut self) {
        self.end_reads(&[self.last], Err(Refusal::Moved));
        for (_, reply) in self.witnessed.drain(..) {
            let _ = reply.send(Err(Refusal::Moved));
        }
    }
}

impl Group {
    pub(super) fn begin_barrier(&mut self, term: u64, witness: Option<Witness>, reply: Reply<()>) {
        if !self.serves(Term(term)) {
            let _ = reply.send(Err(Refusal::Moved));
        } else if self.barriers.reading.len() + self.barriers.witnessed.len() >= BARRIERS_MAX {
            let _ = reply.send(Err(Refusal::Busy));
        } else if witness.is_some_and(|witness| self.completes_quorum(witness)) {
            self.barriers.witnessed.push_back((self.node().status().commit, reply));
        } else {
            self.barriers.last.0 += 1;
            self.barriers.reading.push_back((self.barriers.last, reply));
            self.raft.read(self.barriers.last);
        }
    }

    fn completes_quorum(&self, witness: Witness) -> bool {
        let (node, replica) = (self.node(), NodeId(witness.replica.into()));
        let configuration = node.configuration();
        // The descriptor has the applied configuration, so an equal one is committed.
        let is_settled =
            configuration.version == self.descriptor.configuration && !configuration.is_joint();
        let votes = configuration.voters.iter().filter(|&&id| id == node.id() || id == replica);
        witness.range == self.descriptor.id
            && witness.term == node.term().0
            && is_settled
            && 2 * votes.count() > configuration.voters.len()
    }
}
