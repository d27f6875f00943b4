//! Stores the messages in transit. Delivering a message does not remove it from the network, so any
//! message may arrive late, repeatedly or never, in any order and without limit.
//!
//! Two rules keep the set small without excluding any behaviour:
//!
//! - A response that its receiver will always ignore counts as lost.
//! - A request that its receiver will only answer with a later term is reduced to its kind.

use quorate_raft::{AppendResult, EntryId, Envelope, LogIndex, Message, Role, Term};

use super::copies::Answer;
use super::facts::Facts;
use super::index::Distinct;
use super::member::{id, place, small};

/// A message, with facts that are needed often.
#[derive(Debug)]
pub(crate) struct Wire {
    pub(crate) envelope: Envelope,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) term: u8,
    /// The leader and the follower, if the message belongs to the leader's current probe.
    pub(crate) probe: Option<(usize, usize)>,
}

/// All messages that were ever seen, by number.
#[derive(Debug)]
pub(crate) struct Network {
    wires: Distinct<Wire>,
    pub(crate) answers: Distinct<Answer>,
}

impl Network {
    pub(crate) fn new() -> Self {
        Self { wires: Distinct::new(), answers: Distinct::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.wires.len()
    }

    pub(crate) fn wire(&self, number: u32) -> &Wire {
        self.wires.get(number)
    }

    /// Returns the message's number.
    pub(crate) fn number(&mut self, envelope: Envelope) -> u32 {
        self.wires.number(envelope, |envelope| {
            let (from, to) = (place(envelope.from), place(envelope.to));
            let probe = match &envelope.message {
                Message::AppendRequest { sequence: 1, .. } => Some((from, to)),
                Message::AppendResponse { sequence: 1, result: AppendResult::Rejected { .. } } => {
                    Some((to, from))
                }
                _ => None,
            };
            let term = small(envelope.term);
            Wire { envelope, from, to, term, probe }
        })
    }

    /// Returns the same message after a renaming of the members.
    pub(crate) fn renamed(&mut self, number: u32, places: &[usize]) -> u32 {
        let Wire { envelope, from, to, .. } = self.wire(number);
        let mut envelope = envelope.clone();
        (envelope.from, envelope.to) = (id(places[*from]), id(places[*to]));
        self.number(envelope)
    }

    /// Returns the same message after the end of its probe.
    pub(crate) fn without_probe(&mut self, number: u32) -> u32 {
        let mut envelope = self.wire(number).envelope.clone();
        if let Message::AppendRequest { sequence, .. } | Message::AppendResponse { sequence, .. } =
            &mut envelope.message
        {
            *sequence = 0;
        }
        self.number(envelope)
    }

    /// Reduces a message to what its receiver can still observe; `None` if that is nothing.
    pub(crate) fn settled(&mut self, number: u32, receiver: &Facts) -> Option<u32> {
        let Wire { envelope, term, .. } = self.wire(number);
        let (term, late) = (*term, *term < receiver.term_min);
        match envelope.message {
            // The receiver answers a late request with its own term.
            Message::AppendRequest { .. }
            | Message::Heartbeat { .. }
            | Message::VoteRequest { .. }
            | Message::PreVoteRequest { .. } => {
                Some(if late { self.stale(number) } else { number })
            }
            _ if late => None,
            // A member campaigns only once in a term.
            Message::VoteResponse { .. } if term == receiver.term_min => {
                let campaigns = receiver.role == Role::Candidate && receiver.term == term;
                campaigns.then_some(number)
            }
            _ => Some(number),
        }
    }

    /// Reduces a request to its kind.
    fn stale(&mut self, number: u32) -> u32 {
        let envelope = &self.wire(number).envelope;
        let last = EntryId::default();
        let message = match envelope.message {
            Message::AppendRequest { sequence, .. } => Message::AppendRequest {
                sequence,
                previous: last,
                entries: Vec::new(),
                commit: LogIndex(0),
            },
            Message::Heartbeat { sequence, .. } => {
                Message::Heartbeat { sequence, commit: LogIndex(0) }
            }
            Message::VoteRequest { .. } => Message::VoteRequest { last, transfer: false },
            _ => return number,
        };
        let stale = Envelope { term: Term(0), message, ..*envelope };
        self.number(stale)
    }
}
