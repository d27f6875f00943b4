//! Stores the messages in transit. Delivering a message does not remove it from the network, so any
//! message may arrive late, repeatedly or never, in any order and without limit.
//!
//! Two rules keep the set small without excluding any behaviour:
//!
//! - A response that its receiver will always ignore counts as lost.
//! - A request that its receiver will only answer with a later term is reduced to its kind.
//!
//! A third rule leaves out rounds of heartbeats for which no client waits: the request of a read
//! that has ended counts as lost.

use quorate_raft::{
    AppendResult, DropReason, Entry, EntryId, Envelope, LogIndex, Message, Role, Term,
};

use super::clients::Reads;
use super::copies::Answer;
use super::facts::Facts;
use super::index::Distinct;
use super::member::{id, place, small};

/// The number of a heartbeat of an earlier term. That leader may have sent any number of them, so this
/// is above all numbers of a canonical leader: a core that counted its answer would confirm every read.
const STALE_HEARTBEAT: u64 = 100;

/// A message as a host sends it.
#[derive(Debug, Hash)]
pub(crate) struct Packet {
    pub(crate) envelope: Envelope,
    /// The state of a snapshot; empty for other messages.
    pub(crate) state: Vec<Entry>,
}

impl From<Envelope> for Packet {
    fn from(envelope: Envelope) -> Self {
        Self { envelope, state: Vec::new() }
    }
}

/// A message, with facts that are needed often.
#[derive(Debug)]
pub(crate) struct Wire {
    pub(crate) envelope: Envelope,
    /// As in [`Packet`].
    pub(crate) state: Vec<Entry>,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) term: u8,
    /// The leader and the follower, if the message belongs to the leader's current probe.
    pub(crate) probe: Option<(usize, usize)>,
}

impl Wire {
    pub(crate) fn asks_for(&self, reads: Reads) -> bool {
        matches!(self.envelope.message, Message::ReadRequest { read } if reads >> read.0 & 1 == 1)
    }

    /// The number, if this is a heartbeat of that leader or an answer to it.
    pub(crate) fn heartbeat_of(&self, leader: &Facts) -> Option<usize> {
        let (place, sequence) = match self.envelope.message {
            Message::Heartbeat { sequence, .. } => (self.from, sequence),
            Message::HeartbeatResponse { sequence } => (self.to, sequence),
            _ => return None,
        };
        usize::try_from(sequence).ok().filter(|_| (place, self.term) == (leader.place, leader.term))
    }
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
    pub(crate) fn number(&mut self, packet: Packet) -> u32 {
        self.wires.number(packet, |Packet { envelope, state }| {
            let (from, to) = (place(envelope.from), place(envelope.to));
            let probe = match &envelope.message {
                Message::AppendRequest { sequence: 1, .. } => Some((from, to)),
                Message::AppendResponse { sequence: 1, result: AppendResult::Rejected { .. } } => {
                    Some((to, from))
                }
                _ => None,
            };
            let term = small(envelope.term);
            Wire { envelope, state, from, to, term, probe }
        })
    }

    /// Returns the number of a changed copy of a message.
    fn changed(&mut self, number: u32, change: impl FnOnce(&mut Envelope)) -> u32 {
        let Wire { envelope, state, .. } = self.wire(number);
        let mut packet = Packet { envelope: envelope.clone(), state: state.clone() };
        change(&mut packet.envelope);
        self.number(packet)
    }

    /// Returns the same message after a renaming of the members.
    pub(crate) fn renamed(&mut self, number: u32, places: &[usize]) -> u32 {
        let name = |of| id(places[place(of)]);
        self.changed(number, |envelope| {
            (envelope.from, envelope.to) = (name(envelope.from), name(envelope.to));
            if let Message::ForwardRefused { reason: DropReason::NotLeader { leader }, .. } =
                &mut envelope.message
            {
                *leader = leader.map(name);
            }
        })
    }

    /// Returns the same request or answer with another sequence number.
    pub(crate) fn with_sequence(&mut self, number: u32, new: u64) -> u32 {
        self.changed(number, |envelope| {
            if let Message::AppendRequest { sequence, .. }
            | Message::AppendResponse { sequence, .. }
            | Message::Heartbeat { sequence, .. }
            | Message::HeartbeatResponse { sequence } = &mut envelope.message
            {
                *sequence = new;
            }
        })
    }

    /// Reduces a message to what its receiver can still observe; `None` if that is nothing.
    pub(crate) fn settled(&mut self, number: u32, receiver: &Facts) -> Option<u32> {
        let Wire { envelope, term, .. } = self.wire(number);
        let (term, late) = (*term, *term < receiver.term_min);
        match envelope.message {
            // The receiver answers a late request with its own term.
            Message::AppendRequest { .. }
            | Message::Heartbeat { .. }
            | Message::InstallSnapshot { .. }
            | Message::VoteRequest { .. }
            | Message::PreVoteRequest { .. } => {
                Some(if late { self.stale(number) } else { number })
            }
            // The receiver handles these in any later term too.
            Message::ReadRequest { .. }
            | Message::Forward { .. }
            | Message::ForwardChange { .. } => Some(number),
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
            Message::Heartbeat { .. } => {
                Message::Heartbeat { sequence: STALE_HEARTBEAT, commit: LogIndex(0) }
            }
            Message::InstallSnapshot { .. } => {
                Message::InstallSnapshot { snapshot: Default::default() }
            }
            Message::VoteRequest { .. } => Message::VoteRequest { last, transfer: false },
            _ => return number,
        };
        let stale = Envelope { term: Term(0), message, ..*envelope };
        self.number(stale.into())
    }
}
