//! A barrier proves that a leader's state is current: no later leader existed when the caller needed
//! it, and the leader has applied all that it had committed.
//!
//! The proof is a round of heartbeats (dissertation, section 6.4). Most callers need none: see
//! [`RangeStatus::is_confirmed`](crate::RangeStatus::is_confirmed).

use std::collections::VecDeque;

use quorate_raft::Term;

use super::group::Group;
use crate::request::{Refusal, Reply};

/// Barriers that may wait at one replica.
const BARRIERS_MAX: usize = 65_536;

/// Counts the barriers of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BarrierNumber(u64);

/// The barriers of the term that a replica serves. They stay here, because the replica would carry
/// its reads over into the next term.
#[derive(Default)]
pub(super) struct Barriers {
    last: BarrierNumber,
    /// They wait for a Raft read.
    reading: VecDeque<(BarrierNumber, Reply<()>)>,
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

    pub(super) fn is_empty(&self) -> bool {
        self.reading.is_empty()
    }

    pub(super) fn fail_all(&mut self) {
        self.end_reads(&[self.last], Err(Refusal::Moved));
    }
}

impl Group {
    pub(super) fn begin_barrier(&mut self, term: u64, reply: Reply<()>) {
        if !self.serves(Term(term)) {
            let _ = reply.send(Err(Refusal::Moved));
        } else if self.barriers.reading.len() >= BARRIERS_MAX {
            let _ = reply.send(Err(Refusal::Busy));
        } else {
            self.barriers.last.0 += 1;
            self.barriers.reading.push_back((self.barriers.last, reply));
            self.raft.read(self.barriers.last);
        }
    }

    /// Whether its log has no split, merge or change of voters that it has yet to apply.
    pub(super) fn is_steady(&self) -> bool {
        let configuration = self.node().configuration();
        // The descriptor has the applied configuration, so an equal one is committed.
        configuration.version == self.descriptor.configuration
            && !configuration.is_joint()
            && self.reshaping_until.is_none()
    }
}
