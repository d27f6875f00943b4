//! Checks the outcomes of proposals and reads. [`Clients`] checks what one member can know: that each
//! request ends once. [`Promises`] checks the outcomes against the whole group, also later.

use quorate_raft::{
    Entry, LogIndex, Node, NodeId, ProposalEnd, ProposalOutcome, ReadEnd, ReadId, ReadOutcome,
    RequestId,
};

use super::disk::count;
use super::facts::Facts;
use super::member::id;
use super::options::{COMMANDS_MAX, READS_MAX};
use crate::checkers::Verdict;
use crate::violation::Checker;

/// A set of commands and changes, with bit n for the request whose sequence is n.
pub(crate) type Requests = u32;

/// A set of reads, with bit n for read n.
pub(crate) type Reads = u8;

/// The ID of a command. It names the same member everywhere, so that it does not tell members apart.
pub(crate) fn command_request(number: u8) -> RequestId {
    RequestId { member: NodeId(1), boot: 1, sequence: number.into() }
}

/// The ID of a change of members.
pub(crate) fn change_request(number: u8) -> RequestId {
    command_request(COMMANDS_MAX + number)
}

fn only(request: RequestId) -> Requests {
    1 << request.sequence
}

pub(crate) fn requests_in<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Requests {
    let requests = entries.into_iter().filter_map(|entry| entry.payload.request());
    requests.fold(0, |set, request| set | only(request))
}

/// Names the first request of a set.
fn named(requests: Requests) -> String {
    let sequence = requests.trailing_zeros();
    match sequence.checked_sub(COMMANDS_MAX.into()) {
        Some(change) => format!("change {change}"),
        None => format!("command {sequence}"),
    }
}

/// The requests that wait at a member. A crash ends them without an outcome.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Clients {
    proposals: Requests,
    pub(crate) reads: Reads,
}

/// The outcomes of one step that promise something about the group.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    dropped: Requests,
    superseded: Requests,
    /// By read: the index at which it may be served.
    confirmed: [Option<u8>; READS_MAX as usize],
}

impl Clients {
    pub(crate) fn propose(&mut self, request: RequestId) {
        self.proposals |= only(request);
    }

    /// `state` has the entries that the member has applied.
    pub(crate) fn end_proposal(
        &mut self,
        ProposalEnd { request, outcome }: ProposalEnd,
        state: &[Entry],
        outcomes: &mut Outcomes,
    ) -> Verdict {
        let this = only(request);
        Checker::Outcomes.require(self.proposals & this != 0, || {
            format!("{} ends as {outcome:?}, but does not wait", named(this))
        })?;
        self.proposals &= !this;
        match outcome {
            ProposalOutcome::Committed(id) => {
                let holds = requests_in(state.iter().filter(|entry| entry.id == id)) == this;
                return Checker::Outcomes.require(holds, || {
                    format!("{} ends as entry {id}, but is not applied there", named(this))
                });
            }
            ProposalOutcome::Dropped(_) => outcomes.dropped |= this,
            ProposalOutcome::Superseded => outcomes.superseded |= this,
            ProposalOutcome::Unknown => {}
        }
        Ok(())
    }

    pub(crate) fn end_read(&mut self, end: ReadEnd, outcomes: &mut Outcomes) -> Verdict {
        let ReadEnd { read: ReadId(number), outcome } = end;
        Checker::Outcomes.require(self.reads >> number & 1 == 1, || {
            format!("read {number} ends as {outcome:?}, but does not wait")
        })?;
        self.reads &= !(1 << number);
        if let ReadOutcome::Confirmed(index) = outcome {
            let number = usize::try_from(number).expect("reads are few");
            outcomes.confirmed[number] = Some(short(index));
        }
        Ok(())
    }

    /// Checks that no client waits for an outcome that cannot come any more.
    pub(crate) fn check_waiting(self, node: &Node, state: &[Entry]) -> Verdict {
        let applied = self.proposals & requests_in(state);
        Checker::Outcomes.require(applied == 0, || {
            format!("{} has applied {}, whose client still waits", node.id(), named(applied))
        })?;
        let mut reads = (0..READS_MAX).filter(|number| self.reads >> number & 1 == 1);
        let are_pending = reads.all(|number| node.is_read_pending(ReadId(number.into())));
        Checker::Outcomes
            .require(are_pending, || format!("{} forgets a read without an outcome", node.id()))
    }
}

fn short(index: LogIndex) -> u8 {
    u8::try_from(count(index)).expect("logs are short here")
}

/// What clients were told, and what their reads must see. It is a part of the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Promises {
    dropped: Requests,
    superseded: Requests,
    committed: Requests,
    /// By read: the last entry that was committed when it was asked; 0 unless the read waits.
    floors: [u8; READS_MAX as usize],
}

impl Promises {
    pub(crate) fn ask_read(&mut self, number: u8, committed: LogIndex) {
        self.floors[usize::from(number)] = short(committed);
    }

    /// Records a step after which the member is `now`, and in which the reads `ended` stopped waiting.
    pub(crate) fn record(&mut self, now: &Facts, outcomes: &Outcomes, ended: Reads) -> Verdict {
        self.dropped |= outcomes.dropped;
        self.superseded |= outcomes.superseded;
        self.committed |= now.committed_requests;
        for (number, floor) in self.floors.iter_mut().enumerate() {
            if let Some(index) = outcomes.confirmed[number] {
                Checker::Linearizability.require(index >= *floor, || {
                    format!(
                        "{} may serve read {number} at {index}, but {floor} was committed before \
                         it was asked",
                        id(now.place)
                    )
                })?;
            }
            if ended >> number & 1 == 1 {
                *floor = 0;
            }
        }
        Ok(())
    }

    /// Checks that requests which were reported as failed have no effect.
    pub(crate) fn check(&self, member: &Facts) -> Verdict {
        let logged = self.dropped & member.requests;
        Checker::Outcomes.require(logged == 0, || {
            format!("{} was refused, but is in the log of {}", named(logged), id(member.place))
        })?;
        let committed = self.superseded & self.committed;
        Checker::Outcomes.require(committed == 0, || {
            format!("{} has ended as superseded, but is committed", named(committed))
        })
    }
}
