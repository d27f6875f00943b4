//! Calls to one node, which need no leadership and no quorum.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{Either, select};
use quorate_range_host::{LoanAnswer, LoanStep, Proof};
use quorate_range_placement::{Descriptor, NodeNumber, RangeId, Span};
use serde::{Deserialize, Serialize};

use crate::calls::{Answer, Call};
use crate::checks::Sum;
use crate::inspection::Inspection;
use crate::load::Load;
use crate::loans::serve_loan;
use crate::recovery::{Holdings, Treatment};
use crate::shared::Shared;
use crate::survey::{Page, own_report};
use crate::unresolved::{UnresolvedPage, unresolved_page};
use crate::usage::{Usage, own_usage};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Reports on its replicas, from this one on.
    Report(RangeId),
    /// Describes its replica of a range.
    Describe(RangeId),
    FlushMerge {
        left: RangeId,
        right: Arc<Descriptor>,
    },
    /// Sums up its replica as of the check at this index.
    Sum {
        range: RangeId,
        index: u64,
    },
    InheritLoad(RangeId, Load),
    /// Lists what it has for a recovery, from this range on.
    Holdings(RangeId),
    Treat(Box<Treatment>),
    /// Reports its damage, and searches these replicas for more.
    Inspect(Vec<RangeId>),
    /// Only for a node that has reported damage in this range.
    Loan(RangeId, LoanStep),
    /// Gets an answer only if that is so.
    IsFenced(RangeId),
    /// Lists the write intents with records in `homes`, from this range on.
    Unresolved {
        from: RangeId,
        homes: Vec<Span>,
    },
    /// Reports on its processors, and on the busy ranges that it leads. Since format level 3.
    Usage,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    Report(Box<Page>),
    Described(Proof),
    Sum(Sum),
    Holdings(Box<Holdings>),
    Inspection(Inspection),
    /// `None` if the replica refuses the step.
    Loan(Option<LoanAnswer>),
    Unresolved(UnresolvedPage),
    Usage(Usage),
}

/// Puts a question to any node, including this one.
pub(crate) trait AskNode: Sync {
    /// Asks once, now. The result is `None` if the node has no answer within this time.
    fn ask(
        &self,
        node: NodeNumber,
        question: Question,
        timeout_ms: u64,
    ) -> impl Future<Output = Option<Reply>> + Send;
}

impl AskNode for Arc<Shared> {
    fn ask(
        &self,
        node: NodeNumber,
        question: Question,
        timeout_ms: u64,
    ) -> impl Future<Output = Option<Reply>> + Send {
        select(self.call(node, Call::Node(question)), self.runtime.sleep(timeout_ms)).map(|ended| {
            match ended {
                Either::Left((Ok(Answer::Node(reply)), _)) => reply,
                _ => None,
            }
        })
    }
}

impl Shared {
    pub(crate) async fn answer(self: &Arc<Self>, question: Question) -> Option<Reply> {
        match question {
            Question::Report(from) => {
                return Some(Reply::Report(
                    own_report(
                        &self.knowledge,
                        &self.orders,
                        &self.states,
                        &self.loads,
                        &self.figures,
                        &*self.runtime,
                        from,
                    )
                    .into(),
                ));
            }
            Question::Describe(range) => {
                return Some(Reply::Described(self.states.get(range)?.into_proof()));
            }
            Question::Sum { range, index } => return self.sum(range, index).await.map(Reply::Sum),
            Question::Holdings(from) => {
                return Some(Reply::Holdings(self.holdings(from).await?.into()));
            }
            Question::Inspect(ranges) => return self.inspect(ranges).await.map(Reply::Inspection),
            Question::Loan(range, step) => return serve_loan(&self.orders, range, step).await,
            Question::Unresolved { from, homes } => {
                return Some(Reply::Unresolved(
                    unresolved_page(&self.states, &*self.runtime, from, &homes).await,
                ));
            }
            Question::Usage => return Some(Reply::Usage(own_usage(&self.knowledge, &self.loads))),
            Question::IsFenced(range) => {
                self.knowledge.read().replicas.get(&range)?.is_fenced.then_some(())?;
            }
            Question::FlushMerge { left, right } => self.flush_merge(left, &right).await?,
            Question::InheritLoad(range, load) => self.loads.inherit(range, load),
            Question::Treat(treatment) => self.treat(*treatment).await?,
        }
        Some(Reply::Done)
    }
}
