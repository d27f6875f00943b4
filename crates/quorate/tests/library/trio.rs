//! Three members with settings of the test's choice.

use std::path::PathBuf;
use std::time::Duration;

use quorate::Config;
use quorate::blocking::Member;
use tempfile::TempDir;

use crate::{Counter, count, free_addresses, increment};

pub(crate) struct Trio {
    pub(crate) root: TempDir,
    pub(crate) addresses: [String; 3],
}

impl Trio {
    pub(crate) fn new() -> Self {
        Self { root: TempDir::new().unwrap(), addresses: free_addresses() }
    }

    /// Stopped members that have counted to 100, and whose logs no longer begin with the first entry.
    pub(crate) fn filled() -> Self {
        let trio = Self::new();
        let members = [0, 1, 2].map(|index| trio.start(index));
        increment(&members[0], 100);
        members.iter().for_each(|member| assert_eq!(count(member), 100));
        stop(&members);
        trio
    }

    pub(crate) fn directory(&self, index: usize) -> PathBuf {
        self.root.path().join(index.to_string())
    }

    pub(crate) fn config(&self, index: usize) -> Config {
        Config::new(self.directory(index), &self.addresses[index], &self.addresses)
            .election_timeout(Duration::from_millis(400))
            .snapshot_after_bytes(2048)
    }

    pub(crate) fn start(&self, index: usize) -> Member<Counter> {
        start(self.config(index))
    }
}

pub(crate) fn start(config: Config) -> Member<Counter> {
    Member::start(config, Counter::default).unwrap()
}

pub(crate) fn stop(members: &[Member<Counter>]) {
    for member in members {
        member.stop();
    }
}
