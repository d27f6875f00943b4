//! Requests of this member's clients that have not ended yet.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use crate::types::Millis;

/// Pending requests by ID, each with a value and a deadline.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Pending<K, V> {
    requests: BTreeMap<K, V>,
    /// In order of arrival, and so of deadlines. Some of these requests may have ended.
    pub(crate) deadlines: VecDeque<(Millis, K)>,
}

impl<K: Copy + Ord, V> Pending<K, V> {
    pub(crate) fn count(&self) -> usize {
        self.requests.len()
    }

    pub(crate) fn insert(&mut self, id: K, value: V, deadline: Millis) {
        let earlier = self.requests.insert(id, value);
        assert!(earlier.is_none(), "the ID of a pending request is not reused");
        self.deadlines.push_back((deadline, id));
    }

    pub(crate) fn contains(&self, id: K) -> bool {
        self.requests.contains_key(&id)
    }

    pub(crate) fn remove(&mut self, id: K) -> Option<V> {
        self.requests.remove(&id)
    }

    /// Removes the requests whose values meet the condition.
    pub(crate) fn extract(&mut self, condition: impl Fn(&V) -> bool) -> Vec<(K, V)> {
        self.requests.extract_if(.., |_, value| condition(value)).collect()
    }

    /// The earliest deadline. Its request may have ended, since waking early is harmless.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        self.deadlines.front().map(|&(deadline, _)| deadline)
    }

    pub(crate) fn take_overdue(&mut self, now: Millis) -> Vec<K> {
        let mut overdue = Vec::new();
        // Also drops requests that have ended, or the queue would grow until they time out.
        while let Some(&(deadline, id)) = self.deadlines.front()
            && (deadline <= now || !self.requests.contains_key(&id))
        {
            self.deadlines.pop_front();
            overdue.extend(self.remove(id).map(|_| id));
        }
        overdue
    }

    pub(crate) fn take_all(&mut self) -> Vec<K> {
        self.deadlines.clear();
        core::mem::take(&mut self.requests).into_keys().collect()
    }
}
