//! The table locks of one transaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use quorate_sql_schema::TableLock;
use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

use super::{Request, RequestId};
use crate::message::Question;
use crate::schema::Delta;
use crate::store::Shared;
use crate::writers::Writer;

/// So many locks are searched in turn. A scan of partitions can take thousands.
const UNSORTED_MAX: usize = 32;

/// Dropping it frees them. That must not happen while the transaction can still commit.
///
/// # Invariants
/// - The node lists each strong request exactly as long as it is here. Members free the ones that it no
///   longer lists.
/// - A wait is always for the newest request.
pub(crate) struct HeldLocks {
    pub(super) shared: Arc<Shared>,
    /// Oldest first.
    locks: Vec<Held>,
    /// The object and the place of each lock after the unsorted ones.
    sorted: BTreeSet<(Oid, usize)>,
    /// It is here because it too must outlast a commit without an answer.
    pub(crate) writer: Writer,
}

struct Held {
    id: RequestId,
    mode: TableLock,
    is_granted: bool,
}

/// A strong request, as its own node reports it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Listed {
    pub(crate) request: Request,
    /// Whether all members have granted it.
    pub(crate) is_firm: bool,
}

impl HeldLocks {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, locks: Vec::new(), sorted: BTreeSet::new(), writer: Writer::default() }
    }

    pub(crate) fn count(&self) -> usize {
        self.locks.len()
    }

    pub(super) fn newest(&self) -> Option<RequestId> {
        self.locks.last().map(|lock| lock.id)
    }

    pub(crate) fn has_strong(&self) -> bool {
        self.locks.iter().any(|lock| !lock.mode.is_weak())
    }

    /// The objects of all but the first locks.
    pub(crate) fn objects_after(&self, count: usize) -> impl Iterator<Item = Oid> {
        self.locks.iter().skip(count).map(|lock| lock.id.object)
    }

    pub(crate) fn modes(&self, object: Oid) -> impl Iterator<Item = TableLock> {
        let later = self.sorted.range((object, 0)..=(object, usize::MAX));
        let candidates =
            self.locks.iter().take(UNSORTED_MAX).chain(later.map(|(_, place)| &self.locks[*place]));
        let held = candidates.filter(move |lock| lock.id.object == object && lock.is_granted);
        held.map(|lock| lock.mode)
    }

    /// Enters a weak request in the node's table, or lists a strong one. Returns whether it is granted.
    pub(crate) fn add(&mut self, request: Request) -> bool {
        let id = request.id;
        let mode = request.mode;
        let mut state = self.shared.state();
        let is_granted = if mode.is_weak() {
            state.locks.enter(request)
        } else {
            let earlier = state.own_requests.insert(id, Listed { request, is_firm: false });
            assert!(earlier.is_none(), "each request has its own number");
            false
        };
        if self.locks.len() >= UNSORTED_MAX {
            self.sorted.insert((id.object, self.locks.len()));
        }
        self.locks.push(Held { id, mode, is_granted });
        is_granted
    }

    /// Notes the grant of all but the first requests.
    pub(crate) fn grant_after(&mut self, count: usize) {
        for lock in &mut self.locks[count..] {
            lock.is_granted = true;
            if let Some(listed) = self.shared.state().own_requests.get_mut(&lock.id) {
                listed.is_firm = true;
            }
        }
    }

    /// Frees all but the first locks. The members learn that in the background.
    pub(crate) fn truncate(&mut self, count: usize) {
        let strong = self.forget(count);
        if !strong.is_empty() {
            let announcing = announce(self.shared.clone(), Question::Release(strong));
            self.shared.node.runtime().spawn(Box::pin(announcing));
        }
    }

    /// Frees all locks, and waits until the members that answer have the transaction's changes.
    pub(crate) async fn release(mut self, delta: Option<Delta>) {
        let strong = self.forget(0);
        if !strong.is_empty() {
            let question = match delta.filter(Delta::can_travel) {
                Some(delta) => Question::ReleaseWith(strong, delta),
                None => Question::Release(strong),
            };
            Box::pin(announce(self.shared.clone(), question)).await;
        }
    }

    /// Returns the strong requests, which the members still have.
    fn forget(&mut self, kept: usize) -> Vec<RequestId> {
        let mut strong = Vec::new();
        if kept < self.locks.len() {
            let mut state = self.shared.state();
            for (Held { id, mode, .. }, place) in self.locks.drain(kept..).zip(kept..) {
                self.sorted.remove(&(id.object, place));
                if mode.is_weak() {
                    state.locks.remove(id);
                } else {
                    let listed = state.own_requests.remove(&id);
                    assert!(listed.is_some(), "a strong request stays listed until it is freed");
                    strong.push(id);
                }
            }
        }
        strong
    }
}

impl Drop for HeldLocks {
    fn drop(&mut self) {
        self.truncate(0);
        self.writer.finish(&self.shared);
    }
}

/// A member that misses this message soon asks by itself.
async fn announce(shared: Arc<Shared>, question: Question) {
    let members = shared.state().members.clone();
    join_all(members.iter().map(|member| shared.ask(member.process.node, &question))).await;
}
