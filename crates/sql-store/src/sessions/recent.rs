//! A node's recent use of resources, and the events that it has seen. Both are only in its memory.
//! Entries travel with their age, so the clocks of the nodes need not agree.

use std::collections::VecDeque;

use quorate_range_cluster::Node;
use quorate_range_placement::NodeNumber;
use serde::{Deserialize, Serialize};

use super::{Monitor, Peers, SessionAnswer, SessionQuestion, Traffic, lock};

/// An hour of resources.
const ENTRIES_MAX: usize = Traffic::SLOTS as usize;

/// What a node uses at one moment.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ResourceUse {
    /// Processor seconds per second, if the system reports them.
    pub cores: Option<f64>,
    /// Resident memory, if the system reports it.
    pub memory_bytes: Option<u64>,
    /// The size of its engine's files and its log.
    pub disk_bytes: u64,
    /// Its open sessions.
    pub sessions: u64,
}

/// A change that a node has seen.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClusterEvent {
    /// Such as `node` or `range`.
    pub topic: String,
    /// One sentence, the same on all nodes that see the change.
    pub text: String,
    /// Whether something has failed.
    pub is_trouble: bool,
}

/// An entry of some node.
#[derive(Debug)]
pub struct Recorded<T> {
    pub node: NodeNumber,
    /// Its time, by the clock of the asking node.
    pub unix_ms: u64,
    /// The entry.
    pub value: T,
}

/// The latest entries with their monotonic times, oldest first.
pub(crate) struct Recent<T>(VecDeque<(u64, T)>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T: Clone> Recent<T> {
    fn push(&mut self, now_ms: u64, value: T) {
        if self.0.len() == ENTRIES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((now_ms, value));
    }

    pub(super) fn with_ages(&self, now_ms: u64, within_ms: u64) -> Vec<(u64, T)> {
        let aged = self.0.iter().map(|(at_ms, value)| (now_ms.saturating_sub(*at_ms), value));
        aged.filter(|(age, _)| *age <= within_ms).map(|(age, value)| (age, value.clone())).collect()
    }
}

impl Monitor {
    pub(crate) fn session_count(&self) -> usize {
        lock(&self.sessions).open.len()
    }

    pub(crate) fn record_resources(&self, node: &Node, used: ResourceUse) {
        lock(&self.resources).push(node.runtime().now_ms(), used);
    }

    pub(crate) fn record_event(&self, node: &Node, event: ClusterEvent) {
        lock(&self.cluster_events).push(node.runtime().now_ms(), event);
    }
}

impl Peers<'_> {
    pub(crate) async fn recent_resources(&self, within_ms: u64) -> Vec<Recorded<ResourceUse>> {
        let entries = |answer| match answer {
            SessionAnswer::Resources(entries) => entries,
            _ => Vec::new(),
        };
        self.gather(|| SessionQuestion::Resources { within_ms }, entries).await
    }

    pub(crate) async fn recent_events(&self) -> Vec<Recorded<ClusterEvent>> {
        let entries = |answer| match answer {
            SessionAnswer::Events(entries) => entries,
            _ => Vec::new(),
        };
        self.gather(|| SessionQuestion::Events, entries).await
    }

    async fn gather<T>(
        &self,
        question: impl Fn() -> SessionQuestion,
        entries: fn(SessionAnswer) -> Vec<(u64, T)>,
    ) -> Vec<Recorded<T>> {
        let asked_ms = self.node.runtime().unix_ms();
        let answers = self.ask_all(question).await;
        let mut all = Vec::new();
        for (node, answer) in answers {
            for (age_ms, value) in entries(answer) {
                all.push(Recorded { node, unix_ms: asked_ms.saturating_sub(age_ms), value });
            }
        }
        all.sort_by_key(|entry| entry.unix_ms);
        all
    }
}
