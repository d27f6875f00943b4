//! Grants and frees the strong locks of all members on this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{join_all, select};
use quorate_range_txn::Error;

use super::{Listed, Request, RequestId, Turn};
use crate::errors::Attempt;
use crate::message::{Answer, MemberQuestion};
use crate::schema::{Delta, Member};
use crate::store::Shared;

/// Milliseconds between two reviews.
const REVIEW_MS: u64 = 200;

impl Shared {
    pub(crate) async fn await_turn(&self, request: Request, wait_ms: u64) -> Turn {
        let id = request.id;
        if let Some(version) = request.observes
            && self.reach(version).await.is_err()
        {
            self.sleep(wait_ms).await;
            return Turn::Behind;
        }
        // A transaction enters its weak requests itself. No review would remove a late copy.
        if !request.mode.is_weak() {
            self.state().locks.enter(request);
        }
        if wait_ms > 0 {
            let granted = self.state().locks.watch(id);
            select(granted, self.sleep(wait_ms)).await;
        } else if self.state().locks.turn(id) == Turn::Behind {
            // The request is about to fail, but the holder's release may be on its way.
            self.review_locks().await;
        }
        self.state().locks.turn(id)
    }

    /// The holder may have changed the catalog, so the node loads that before any waiter continues.
    pub(crate) async fn release(&self, ids: &[RequestId]) -> Attempt {
        self.refresh().await.map(|_| self.remove_requests(ids))
    }

    /// The same without a read, if the node has the catalog from just before the holder's change.
    pub(crate) async fn release_with(&self, ids: &[RequestId], delta: &Delta) -> Attempt {
        self.apply_delta(delta).await.map(|()| self.remove_requests(ids))
    }

    fn remove_requests(&self, ids: &[RequestId]) {
        let locks = &mut self.state().locks;
        ids.iter().for_each(|id| locks.remove(*id));
    }

    pub(crate) async fn watch_locks(self: Arc<Self>) {
        loop {
            self.sleep(REVIEW_MS).await;
            self.review_locks().await;
        }
    }

    /// Asks the owners of strong requests whether they still need them. That repairs lost and late
    /// messages, and frees the locks of dead nodes. After a failure, the next review tries again.
    async fn review_locks(&self) {
        let mut by_member = BTreeMap::<Member, Vec<RequestId>>::new();
        for request in self.state().locks.strong_requests() {
            by_member.entry(request.member()).or_default().push(request.id);
        }
        join_all(by_member.into_iter().map(|(member, ids)| self.review(member, ids))).await;
    }

    async fn review(&self, member: Member, mut ids: Vec<RequestId>) -> Attempt {
        let listed = self.requests_of(member).await?;
        for firm in listed.iter().filter(|listed| listed.is_firm) {
            self.state().locks.make_firm(firm.request.id);
        }
        ids.retain(|id| listed.binary_search_by_key(id, |listed| listed.request.id).is_err());
        if ids.is_empty() { Ok(()) } else { self.release(&ids).await }
    }

    /// The member's strong requests whose transactions can still commit, ascending by ID.
    pub(crate) async fn requests_of(&self, member: Member) -> Attempt<Vec<Listed>> {
        match self.ask_member(member, MemberQuestion::Requests).await? {
            Some(Answer::Requests(listed)) => Ok(listed),
            Some(_) => Err(Error::Protocol.into()),
            None => Ok(Vec::new()),
        }
    }
}
