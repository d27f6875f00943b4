//! The calls that a node has made to its own replicas.
//!
//! A former leader answers a write when it applies the entry. If it is stalled, that may never
//! happen, and the caller would keep its locks. So these calls can fail, as those of a peer can.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures_channel::oneshot;
use quorate_range_placement::RangeId;

use crate::calls::Answer;
use crate::shared::lock;

/// Each call has a task, which limits their number.
#[derive(Clone, Default)]
pub(crate) struct OwnCalls(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    last_id: u64,
    callers: BTreeMap<u64, Caller>,
}

struct Caller {
    range: RangeId,
    reply: oneshot::Sender<Answer>,
}

/// The call fails if this is dropped without an answer.
pub(crate) struct OwnCall {
    calls: Option<OwnCalls>,
    id: u64,
}

impl OwnCalls {
    pub(crate) fn begin(&self, range: RangeId, reply: oneshot::Sender<Answer>) -> OwnCall {
        let mut table = lock(&self.0);
        table.last_id += 1;
        let id = table.last_id;
        table.callers.insert(id, Caller { range, reply });
        OwnCall { calls: Some(self.clone()), id }
    }

    /// Their tasks continue, so the callers must take the outcome as unknown.
    pub(crate) fn fail(&self, is_concerned: impl Fn(RangeId) -> bool) {
        let ranges =
            Vec::from_iter(lock(&self.0).callers.iter().map(|(&id, caller)| (id, caller.range)));
        for (id, _) in ranges.into_iter().filter(|&(_, range)| is_concerned(range)) {
            drop(self.remove(id));
        }
    }

    fn remove(&self, id: u64) -> Option<Caller> {
        lock(&self.0).callers.remove(&id)
    }
}

impl OwnCall {
    pub(crate) fn answer(mut self, answer: Answer) {
        if let Some(caller) = self.take_caller() {
            drop(caller.reply.send(answer));
        }
    }

    fn take_caller(&mut self) -> Option<Caller> {
        self.calls.take()?.remove(self.id)
    }
}

impl Drop for OwnCall {
    fn drop(&mut self) {
        drop(self.take_caller());
    }
}
