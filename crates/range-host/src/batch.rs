//! Lets the commands that wait for a range share one entry.
//!
//! Each entry costs every replica a record in its log, and some work in Raft and in the applier. So the
//! small commands that a leader gets before its next write form a [`Command::Batch`]. A lazy resolution
//! waits up to 10 ms for that write, and so usually rides on the next commit. This needs format level 3.
//!
//! This changes no outcome. The commands keep their order, each is checked by itself, and they share an
//! entry only if their proposers have assumed the same term and generation.

use std::sync::Arc;

use quorate_range_placement::FormatLevel;

#[cfg(doc)]
use crate::command::Command;
use crate::command::{Outcome, Proposal};
use crate::record::encode_at;
use crate::request::{Refusal, Reply};

/// Commands in one entry.
const COMMANDS_MAX: usize = 64;
/// Their bytes. A larger command gains little from sharing.
const BYTES_MAX: usize = 64 << 10;
/// The place of [`Command::Batch`] among its variants.
const BATCH_VARIANT: u32 = 9;

/// The tasks that wait for an entry.
pub(crate) enum Proposers {
    One(Reply<Outcome>),
    /// In the order of the commands.
    Several(Vec<Reply<Outcome>>),
}

impl Proposers {
    /// Without an outcome, the range has refused the entry.
    pub(crate) fn answer(self, outcome: Option<Outcome>) {
        match (self, outcome) {
            (all, None) => {
                all.refusals(Refusal::Moved).for_each(|(to, why)| drop(to.send(Err(why))));
            }
            (Self::One(reply), Some(outcome)) => drop(reply.send(Ok(outcome))),
            (Self::Several(replies), Some(Outcome::Batch(outcomes))) => {
                assert_eq!(replies.len(), outcomes.len(), "each command has an outcome");
                for (reply, outcome) in replies.into_iter().zip(outcomes) {
                    let _ = reply.send(Ok(Outcome::Data(outcome)));
                }
            }
            (Self::Several(_), other) => unreachable!("a batch ended with {other:?}"),
        }
    }

    pub(crate) fn refusals(
        self,
        refusal: Refusal,
    ) -> impl Iterator<Item = (Reply<Outcome>, Refusal)> {
        let (one, several) = match self {
            Self::One(reply) => (Some(reply), Vec::new()),
            Self::Several(replies) => (None, replies),
        };
        one.into_iter().chain(several).map(move |reply| (reply, refusal))
    }
}

/// The proposals for a range's next entry. All have the same term and generation, so one guard serves
/// them all.
#[derive(Default)]
pub(crate) struct Batch {
    waiting: Vec<(Proposal, Reply<Outcome>)>,
    bytes: usize,
}

/// An entry for Raft.
pub(crate) struct Gathered {
    pub(crate) data: Arc<[u8]>,
    pub(crate) proposers: Proposers,
}

impl Batch {
    /// Whether the proposal can follow the waiting ones in their entry.
    pub(crate) fn admits(&self, next: &Proposal) -> bool {
        self.waiting.last().is_none_or(|(last, _)| {
            last.may_share_entry
                && next.may_share_entry
                && (last.term, last.generation) == (next.term, next.generation)
                && self.waiting.len() < COMMANDS_MAX
                && self.bytes + next.data.len() <= BYTES_MAX
        })
    }

    pub(crate) fn push(&mut self, proposal: Proposal, reply: Reply<Outcome>) {
        debug_assert!(self.admits(&proposal), "commands share an entry under different guards");
        self.bytes += proposal.data.len();
        self.waiting.push((proposal, reply));
    }

    pub(crate) fn take(&mut self) -> Option<Gathered> {
        let &Proposal { term, generation, .. } = &self.waiting.first()?.0;
        let bytes = std::mem::take(&mut self.bytes);
        if self.waiting.len() == 1 {
            let (Proposal { data, .. }, reply) = self.waiting.pop()?;
            return Some(Gathered { data, proposers: Proposers::One(reply) });
        }
        // The proposers have encoded their commands. Each loses its guard, and the batch gets one.
        let guard = (term, generation, BATCH_VARIANT);
        let mut data = encode_at(FormatLevel::THREE, &guard);
        let guard_bytes = data.len();
        data.reserve(bytes);
        quorate_range_mvcc::append_postcard(&mut data, &self.waiting.len());
        let mut replies = Vec::with_capacity(self.waiting.len());
        for (proposal, reply) in self.waiting.drain(..) {
            data.extend_from_slice(&proposal.data[guard_bytes..]);
            replies.push(reply);
        }
        Some(Gathered { data: data.into(), proposers: Proposers::Several(replies) })
    }
}

#[cfg(test)]
mod tests {
    use futures_channel::oneshot;
    use quorate_range_mvcc as mvcc;
    use quorate_range_placement::{Descriptor, NodeNumber, Process, RangeId, Span, Timestamp};

    use super::*;
    use crate::command::{Command, Guarded};

    fn proposal(term: u64, generation: u64, command: mvcc::Command) -> Proposal {
        let (replicas, learners) = Default::default();
        let (id, span) = (RangeId::FIRST, Span::all());
        let range = Descriptor { id, span, generation, configuration: 0, replicas, learners };
        Proposal::new(&range, term, Command::Data(command))
    }

    fn resolution(key_bytes: usize) -> mvcc::Command {
        let resolution = mvcc::Resolution {
            id: mvcc::TransactionId {
                number: 1,
                coordinator: Process { node: NodeNumber(1), boot: 1 },
            },
            decision: mvcc::Decision::Aborted,
            keys: vec![vec![7; key_bytes].into()],
        };
        mvcc::Command::ResolveAll(vec![resolution])
    }

    #[test]
    fn a_batch_decodes_as_its_commands_with_their_guard() {
        for (term, generation) in [(1, 0), (1 << 20, 300)] {
            let (mut batch, commands) = (Batch::default(), [1, 200, 3].map(resolution));
            for command in commands.clone() {
                batch.push(proposal(term, generation, command), oneshot::channel().0);
            }
            let data = batch.take().unwrap().data;
            let guarded = Guarded::decode(&data).unwrap();
            assert_eq!((data[0], guarded.term.0, guarded.generation), (3, term, generation));
            assert!(matches!(guarded.command, Command::Batch(found) if found == commands));
        }
    }

    #[test]
    fn only_small_commands_with_one_guard_share_an_entry() {
        let mut batch = Batch::default();
        batch.push(proposal(2, 5, resolution(1)), oneshot::channel().0);
        assert!(batch.admits(&proposal(2, 5, resolution(1))));
        assert!(!batch.admits(&proposal(3, 5, resolution(1))));
        assert!(!batch.admits(&proposal(2, 6, resolution(1))));
        assert!(!batch.admits(&proposal(2, 5, resolution(BYTES_MAX))));
        assert!(!batch.admits(&proposal(2, 5, mvcc::Command::Fence(Timestamp::ZERO))));
    }
}
