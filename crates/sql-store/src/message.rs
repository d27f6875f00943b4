//! The messages between the stores of a cluster. Each may be lost, come late, or be sent again.

use std::sync::Arc;

use bytes::Bytes;
use quorate_range_cluster::Node;
use quorate_range_placement::{NodeNumber, Timestamp, WriterNumber};
use quorate_range_txn::{Edges, Effort, Extension, Reducer, Rewritten, Task, TransactionId};
use quorate_sql_schema::TableLock;
use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

use crate::advisory::await_tickets;
use crate::format::record;
use crate::locks::{Listed, Request, RequestId, Turn};
use crate::rows::{ChangeRecipe, PageRanker, PushedReader};
use crate::schema::{Delta, Member};
use crate::sequences::{Draw, Offer, Position};
use crate::sessions::{self, SessionAnswer, SessionQuestion};
use crate::slots::Owner;
use crate::statistics;
use crate::store::Shared;
use crate::transaction_ids::member_bound;
use crate::writer_numbers;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Only this member may answer, not a later run or epoch of its node.
    Member(Member, MemberQuestion),
    /// The transaction of these requests is decided, or has given them up.
    Release(Vec<RequestId>),
    /// To the node that has reserved values of a counter.
    Draw(Draw),
    Sessions(SessionQuestion),
    /// A transaction has committed notifications.
    Nudge,
    /// Does this owner still use its slot?
    SlotOwner(Owner),
    /// To the node that has last had the counter, before the caller has read its row.
    Offer(Draw),
    /// Like `Release`, with the change of the catalog that the transaction has committed.
    ReleaseWith(Vec<RequestId>, Delta),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum MemberQuestion {
    /// Queues a request, and waits for its grant. The last attempt has no time to wait.
    Lock { request: Request, wait_ms: u64 },
    /// Which strong locks do the member's transactions hold or await?
    Requests,
    /// Which of these advisory tickets conflict with the mode, after a wait?
    Tickets { numbers: Vec<u64>, mode: TableLock, wait_ms: u64 },
    /// Which is the member's lowest transaction ID that this snapshot cannot rely on?
    IdBound(Timestamp),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The node is no longer that member.
    Replaced,
    Turn(Turn),
    Requests(Vec<Listed>),
    Released,
    /// `None` if another node has taken the counter.
    Drawn(Option<Position>),
    Sessions(SessionAnswer),
    Tickets(Vec<u64>),
    Nudged {
        has_listeners: bool,
    },
    SlotOwner {
        counts: bool,
    },
    /// `None` if the node has no block that it can continue.
    Offer(Option<Offer>),
    /// At most the snapshot. `None` if that is too old.
    IdBound(Option<Timestamp>),
}

impl Shared {
    async fn respond(&self, question: Question) -> Option<Answer> {
        Some(match question {
            Question::Member(member, question) => self.respond_as(member, question).await,
            Question::Release(ids) => self.release(&ids).await.map(|()| Answer::Released).ok()?,
            Question::SlotOwner(owner) => {
                Answer::SlotOwner { counts: self.state().slots.owners.contains(&owner) }
            }
            Question::Draw(draw) => {
                Answer::Drawn(self.counters.serve_draw(&self.node, &draw).await.ok()?)
            }
            Question::Offer(draw) => {
                Answer::Offer(self.counters.serve_offer(&self.node, &draw).await.ok()?)
            }
            Question::ReleaseWith(ids, delta) => {
                self.release_with(&ids, &delta).await.map(|()| Answer::Released).ok()?
            }
            Question::Nudge => {
                Answer::Nudged { has_listeners: self.on_nudge.get().is_some_and(|nudge| nudge()) }
            }
            Question::Sessions(question) => {
                Answer::Sessions(self.answer_about_sessions(question).await)
            }
        })
    }

    async fn respond_as(&self, member: Member, question: MemberQuestion) -> Answer {
        let answer = match question {
            MemberQuestion::Lock { request, wait_ms } => {
                Answer::Turn(self.await_turn(request, wait_ms).await)
            }
            MemberQuestion::Tickets { numbers, mode, wait_ms } => Answer::Tickets(
                await_tickets(&self.node, &self.tickets, numbers, mode, wait_ms).await,
            ),
            MemberQuestion::IdBound(snapshot) => {
                Answer::IdBound(member_bound(self, member.epoch, snapshot).await)
            }
            MemberQuestion::Requests => {
                Answer::Requests(self.state().own_requests.values().cloned().collect())
            }
        };
        // This comes last. A node that joins again grants locks without a wait for its old
        // transactions, so the requester must ban them.
        let is_member =
            member.process == self.node.process() && self.state().joined <= member.epoch;
        if is_member { answer } else { Answer::Replaced }
    }

    pub(crate) fn ask(
        &self,
        node: NodeNumber,
        question: &Question,
    ) -> impl Future<Output = Option<Answer>> {
        ask(&self.node, node, question)
    }
}

impl Extension for Shared {
    fn answer(self: Arc<Self>, message: Bytes) -> Task<Option<Bytes>> {
        Box::pin(async move {
            Some(record::encode(&self.respond(record::decode(&message).ok()?).await?))
        })
    }

    fn reducer(&self, program: &[u8], effort: Effort) -> Option<Box<dyn Reducer>> {
        if let Some(sampler) = statistics::PageSampler::load(program) {
            return Some(Box::new(sampler));
        }
        if let Some(ranker) = PageRanker::load(self.services.evaluator, program, effort) {
            return Some(Box::new(ranker));
        }
        Some(Box::new(PushedReader::load(self.services.evaluator, program, effort).ok()?))
    }

    fn rewrite(&self, program: &[u8], value: &[u8]) -> Option<Rewritten> {
        ChangeRecipe::rewrite(self.services.evaluator, program, value)
    }

    fn fill_in(&self, key: &[u8], value: &[u8], number: WriterNumber) -> Option<Bytes> {
        self.writer_mark.note(&self.node, number);
        writer_numbers::fill_in(key, value, number)
    }

    fn blockers(&self, lock: &[u8], waiter: TransactionId, edges: Edges) -> Vec<TransactionId> {
        if let Ok(ticket) = lock.try_into().map(u64::from_be_bytes) {
            return Vec::from_iter(sessions::lock(&self.tickets).transaction_of(ticket));
        }
        let Ok(object) = lock.try_into().map(Oid::from_be_bytes) else { return Vec::new() };
        self.state().locks.blockers(object, waiter, edges)
    }
}

/// Asks once.
pub(crate) async fn ask(node: &Node, peer: NodeNumber, question: &Question) -> Option<Answer> {
    record::decode(&node.transactions().ask(peer, record::encode(question)).await?).ok()
}
