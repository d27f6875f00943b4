//! The directories, sockets and settings of the processes that a test runs within its own.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft::NodeId;

use super::{Partition, Scratch};
use crate::{Config, Stopped};

/// How long a method waits for the members, even on a busy machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
pub(super) const POLL: Duration = Duration::from_millis(5);

pub(super) struct Site {
    root: Scratch,
    founders: usize,
    partition: Arc<Partition>,
}

impl Site {
    pub(super) fn new(founders: usize) -> Self {
        assert!(founders > 0, "a cluster needs a member");
        Self { root: Scratch::new(), founders, partition: Arc::default() }
    }

    pub(super) fn directory(&self, index: usize) -> PathBuf {
        self.root.0.join(index.to_string())
    }

    pub(super) fn address(&self, index: usize) -> String {
        format!("unix://{}.socket", self.directory(index).display())
    }

    /// The settings of one process, after `started` have run.
    pub(super) fn config(&self, index: usize, started: usize) -> Config {
        // The first member must know where to ask after the loss of its disk.
        let peers = (0..self.founders.max(started)).map(|peer| self.address(peer));
        let mut config = Config::new(self.directory(index), self.address(index), peers)
            .election_timeout(Duration::from_millis(400))
            .request_timeout(Duration::from_secs(3))
            .snapshot_after_bytes(2048);
        config.partition = Some(Arc::clone(&self.partition));
        config
    }

    pub(super) fn cut_off(&self, apart: impl Iterator<Item = NodeId>) {
        self.partition.sides().apart = apart.collect();
    }

    /// Stops a member without notice to the others.
    pub(super) fn silently(&self, member: NodeId, stop: impl FnOnce() -> Stopped) {
        self.partition.sides().silenced = Some(member);
        stop();
        self.partition.sides().silenced = None;
    }

    pub(super) fn wipe(&self, index: usize) {
        quorate_raft_runtime::remove_directory(&self.directory(index))
            .expect("the directory is ours");
    }
}
