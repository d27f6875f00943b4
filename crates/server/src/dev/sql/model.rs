//! What the supervisor wants of the nodes, and what it has seen of them.

use std::collections::VecDeque;

use super::Survey;
use super::ports::{Ports, address};
use crate::dev::model::{Note, Wanted, push};

const NOTES_MAX: usize = 100;

#[derive(Default)]
pub(in crate::dev) struct Model {
    pub(in crate::dev) nodes: Vec<Node>,
    /// Whether all nodes have been ready, and a demo has set up its sample.
    pub(in crate::dev) has_started: bool,
    /// The number of pages and stories that need surveys.
    pub(in crate::dev) watchers: usize,
    /// The latest survey that succeeded.
    pub(in crate::dev) survey: Survey,
    /// Why the latest survey failed.
    pub(in crate::dev) problem: Option<String>,
    /// What the database has answered to a story.
    pub(in crate::dev) answers: Vec<Note>,
    pub(super) notes: VecDeque<Note>,
    pub(super) is_stopping: bool,
}

#[derive(Clone, Default)]
pub(in crate::dev) struct Node {
    pub(in crate::dev) name: String,
    pub(in crate::dev) zone: &'static str,
    pub(in crate::dev) wanted: Wanted,
    pub(in crate::dev) delay_ms: u64,
    /// Messages reach only the nodes on the same side.
    pub(super) side: usize,
    pub(super) ports: Ports,
    pub(super) process: Option<u32>,
    /// Whether the current process has been ready.
    pub(super) is_ready: bool,
    /// Whether any process has shown that the cluster gave this node a number.
    pub(super) has_joined: bool,
    /// It was decommissioned, and must not start again.
    pub(super) has_left: bool,
}

impl Node {
    pub(super) fn new(position: usize, zone: &'static str, ports: Ports) -> Self {
        Self { name: format!("n{}", position + 1), zone, ports, ..Self::default() }
    }

    pub(super) fn state(&self) -> &'static str {
        match self.wanted {
            _ if self.has_left => "removed",
            Wanted::Stopped => "stopped",
            Wanted::Paused => "paused",
            Wanted::Running if self.is_ready => "running",
            Wanted::Running => "starting",
        }
    }

    /// Whether its process has done what is wanted.
    pub(super) fn is_settled(&self) -> bool {
        match self.wanted {
            Wanted::Running => self.is_ready || self.has_left,
            Wanted::Paused => true,
            Wanted::Stopped => self.process.is_none(),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_ready && self.wanted == Wanted::Running
    }

    pub(in crate::dev) fn url(&self) -> String {
        url(&[self])
    }

    pub(in crate::dev) fn console(&self) -> String {
        format!("http://{}/console", address(self.ports.http))
    }
}

impl Model {
    pub(in crate::dev) fn is_settled(&self) -> bool {
        self.nodes.iter().all(Node::is_settled)
    }

    /// The nodes of the cluster. Those most likely to serve come first.
    pub(in crate::dev) fn by_health(&self) -> Vec<&Node> {
        let mut nodes = Vec::from_iter(self.nodes.iter().filter(|node| !node.has_left));
        nodes.sort_by_key(|node| {
            let apart =
                self.nodes.iter().filter(|peer| peer.is_running() && peer.side != node.side);
            (node.wanted != Wanted::Running, !node.is_ready, apart.count(), node.delay_ms)
        });
        nodes
    }

    /// One URL with all hosts.
    pub(in crate::dev) fn url(&self) -> String {
        url(&self.by_health())
    }

    pub(in crate::dev) fn note(&mut self, text: String) {
        push(&mut self.notes, Note::new(text), NOTES_MAX);
    }
}

fn url(nodes: &[&Node]) -> String {
    let hosts = Vec::from_iter(nodes.iter().map(|node| address(node.ports.sql)));
    format!("postgres://postgres@{}/postgres", hosts.join(","))
}
