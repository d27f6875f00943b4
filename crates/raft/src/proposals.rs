//! Proposals, from a client's request at any member to their outcome.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::fitness::Fitness;
use crate::message::{Message, Proposal};
use crate::node::Node;
use crate::outcome::{DropReason, ProposalOutcome};
use crate::types::{Entry, NodeId, Payload, RequestId, Term};

/// How many of a member's latest proposals a leader remembers. Older ones are ignored: their
/// clients get no answer, but nothing is applied twice.
const SEEN_WINDOW: u64 = 65_536;
/// How many refusals of one process a leader remembers: as many as a queue forwards at once.
const REFUSALS_MAX: usize = 4096;
/// How many processes a leader remembers proposals of. The oldest is dropped first.
const SEEN_BOOTS_MAX: usize = 1024;

/// The forwarded proposals that a leader has seen in its term. Memory is enough, because a term is
/// led by one process and a forward counts only in the term it was sent in. It outlives the
/// leadership, so that a late copy of an accepted proposal is not refused.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct SeenForwards {
    /// The term that this member led.
    pub(crate) term: Term,
    pub(crate) boots: BTreeMap<(NodeId, u64), Seen>,
    order: VecDeque<(NodeId, u64)>,
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Seen {
    highest: u64,
    recent: BTreeSet<u64>,
    /// A copy of a refused proposal is refused again, because the first answer may be lost.
    pub(crate) refused: BTreeMap<u64, DropReason>,
}

impl SeenForwards {
    pub(crate) fn of_term(term: Term) -> Self {
        Self { term, ..Self::default() }
    }

    /// Records a proposal. Returns false if it was, or may have been, seen before.
    pub(crate) fn is_new(&mut self, request: RequestId) -> bool {
        let boot = (request.member, request.boot);
        if !self.boots.contains_key(&boot) {
            if self.order.len() == SEEN_BOOTS_MAX
                && let Some(oldest) = self.order.pop_front()
            {
                self.boots.remove(&oldest);
            }
            self.order.push_back(boot);
        }
        let seen = self.boots.entry(boot).or_default();
        let forgotten_below = seen.highest.saturating_sub(SEEN_WINDOW);
        if request.sequence < forgotten_below || !seen.recent.insert(request.sequence) {
            return false;
        }
        if request.sequence > seen.highest {
            seen.highest = request.sequence;
            let keep_from = seen.highest.saturating_sub(SEEN_WINDOW);
            while seen.recent.first().is_some_and(|&oldest| oldest < keep_from) {
                seen.recent.pop_first();
            }
        }
        true
    }

    fn note_refusal(&mut self, request: RequestId, reason: DropReason) {
        let Some(seen) = self.boots.get_mut(&(request.member, request.boot)) else { return };
        seen.refused.insert(request.sequence, reason);
        if seen.refused.len() > REFUSALS_MAX {
            seen.refused.pop_first();
        }
    }

    fn refusal(&self, request: RequestId) -> Option<DropReason> {
        self.boots.get(&(request.member, request.boot))?.refused.get(&request.sequence).copied()
    }
}

impl Node {
    /// Proposes a command. Reports exactly one outcome, in a later [`Ready`](crate::Ready).
    ///
    /// # Panics
    /// If a pending proposal has the same request ID. IDs must never be reused.
    pub fn propose(&mut self, proposal: Proposal) {
        let request = proposal.request;
        let result = self.submit(proposal);
        self.track_proposal(request, result);
    }

    fn submit(&mut self, proposal: Proposal) -> Result<(), DropReason> {
        if proposal.data.len() > self.config.command_bytes_max {
            return Err(DropReason::TooLarge);
        }
        if self.overloaded {
            return Err(DropReason::Overload);
        }
        match self.leader_to_forward_to()? {
            None => self.accept(proposal),
            Some(leader) => {
                self.forward(leader, proposal);
                Ok(())
            }
        }
    }

    /// Where to send a client's request: `None` if this member leads.
    pub(crate) fn leader_to_forward_to(&self) -> Result<Option<NodeId>, DropReason> {
        if self.proposals.count() >= self.config.proposals_max {
            return Err(DropReason::Overload);
        }
        match self.leader() {
            Some(leader) if leader == self.config.id => Ok(None),
            Some(leader) if self.config.forward_proposals => Ok(Some(leader)),
            None if self.config.forward_proposals => Err(DropReason::NoLeader),
            leader => Err(DropReason::NotLeader { leader }),
        }
    }

    /// Waits for the outcome of a request that was appended or forwarded in this term.
    pub(crate) fn track_proposal(&mut self, request: RequestId, result: Result<(), DropReason>) {
        match result {
            Ok(()) => {
                let deadline = self.now.after(self.config.proposal_timeout_ms);
                self.proposals.insert(request, self.term(), deadline);
            }
            Err(reason) => self.end_proposals([request], ProposalOutcome::Dropped(reason)),
        }
    }

    /// Adds the proposal to the latest message if that forwards to the same leader and has room.
    fn forward(&mut self, leader: NodeId, proposal: Proposal) {
        let bytes = proposal.data.len();
        if let Some(latest) = self.ready.messages.last_mut()
            && latest.to == leader
            && latest.term == self.hard_state.term
            && let Message::Forward { proposals } = &mut latest.message
            && self.forwarding_bytes + bytes <= self.config.append_bytes_max
        {
            self.forwarding_bytes += bytes;
            proposals.push(proposal);
            return;
        }
        self.forwarding_bytes = bytes;
        self.send(leader, Message::Forward { proposals: Vec::from([proposal]) });
    }

    /// Handles proposals that a follower forwarded. They count only once and in the term in which
    /// they were sent, so a refusal is final even if the network repeats the message. A member that
    /// has forgotten that it led that term does not know about earlier copies, and does not answer.
    pub(crate) fn handle_forward(&mut self, from: NodeId, term: Term, proposals: Vec<Proposal>) {
        if term != self.forwards.term {
            return;
        }
        let mut refused: Vec<(DropReason, Vec<RequestId>)> = Vec::new();
        for proposal in proposals {
            let request = proposal.request;
            let refusal = if self.forwards.is_new(request) {
                self.accept(proposal).err()
            } else {
                self.forwards.refusal(request)
            };
            if let Some(reason) = refusal {
                self.forwards.note_refusal(request, reason);
                match refused.iter_mut().find(|(other, _)| *other == reason) {
                    Some((_, requests)) => requests.push(request),
                    None => refused.push((reason, Vec::from([request]))),
                }
            }
        }
        for (reason, requests) in refused {
            self.send(from, Message::ForwardRefused { requests, reason });
        }
    }

    fn accept(&mut self, proposal: Proposal) -> Result<(), DropReason> {
        let leader = self.accepting_leader()?;
        if proposal.data.len() > self.config.command_bytes_max {
            return Err(DropReason::TooLarge);
        }
        let applies_too_slowly =
            self.fitness == Fitness::Full || leader.throttled.is_overdue_at(self.log.commit());
        let is_window_full = leader.uncommitted.bytes >= self.config.uncommitted_bytes_max;
        if self.overloaded || applies_too_slowly || is_window_full {
            return Err(DropReason::Overload);
        }
        let Proposal { request, data } = proposal;
        self.append_own(Payload::Command { request, data });
        Ok(())
    }

    /// Ends the proposals that these committed entries decide: their own, and all of earlier terms.
    /// A leader accepts a proposal only in the term in which it was submitted. Once an entry of a
    /// later term is committed, no more entries of that term can follow, so a proposal that is still
    /// missing has no effect and never will.
    pub(crate) fn end_decided_proposals(&mut self, entries: &[Entry]) {
        let mut decided = self.log.term(self.log.handed_out()).unwrap_or_default();
        for entry in entries {
            if let Some(request) = entry.payload.request()
                && self.proposals.remove(request).is_some()
            {
                self.end_proposals([request], ProposalOutcome::Committed(entry.id));
            }
            if entry.id.term > decided {
                decided = entry.id.term;
                self.end_proposals_before(decided, ProposalOutcome::Superseded);
            }
        }
    }

    /// Ends the proposals of earlier terms.
    pub(crate) fn end_proposals_before(&mut self, term: Term, outcome: ProposalOutcome) {
        let mut ended = self.proposals.extract(|submitted| *submitted < term);
        ended.sort_by_key(|&(request, submitted)| (submitted, request));
        self.end_proposals(ended.into_iter().map(|(request, _)| request), outcome);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(boot: u64, sequence: u64) -> RequestId {
        RequestId { member: NodeId(2), boot, sequence }
    }

    /// fluree #1839: a forwarded command whose answer was lost arrived twice and was applied twice.
    #[test]
    fn a_forward_is_new_once() {
        let mut seen = SeenForwards::default();
        assert!(seen.is_new(request(1, 5)));
        assert!(!seen.is_new(request(1, 5)));
        assert!(seen.is_new(request(1, 3)), "order does not matter");
        assert!(seen.is_new(request(2, 5)), "another boot, another numbering");
        assert!(seen.is_new(request(1, 5 + 2 * SEEN_WINDOW)));
        assert!(!seen.is_new(request(1, 4)), "too old to tell");
    }
}
