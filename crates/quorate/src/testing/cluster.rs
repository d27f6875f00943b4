//! Real members in one process.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use super::site::{PATIENCE, POLL, Site};
use crate::blocking::Member;
use crate::snapshots::{OnDisk, SharedKind, in_memory};
use crate::timers::block_on;
use crate::{Error, Machine, Role, StateMachine, Stored, StoredMachine};

/// A group for tests. Its members have real threads and logs, and talk over Unix sockets. They are
/// numbered from 0. They take a snapshot after every few dozen commands, and their calls time out
/// after three seconds.
///
/// The methods block, also in async tests, and panic if they fail. Dropping the cluster stops the
/// members and removes their data.
///
/// ```
/// # use quorate::{Snapshot, StateMachine};
/// # #[derive(Default)]
/// # struct Counter(u64);
/// # impl StateMachine for Counter {
/// #     type Command = u64;
/// #     type Response = u64;
/// #     fn apply(&mut self, amount: u64) -> u64 { self.0 += amount; self.0 }
/// #     fn snapshot(&self) -> Snapshot { Snapshot::of(self.0) }
/// #     fn restore(&mut self, input: &mut dyn std::io::Read) -> std::io::Result<()> {
/// #         Snapshot::read(input).map(|count| self.0 = count)
/// #     }
/// # }
/// let mut cluster = quorate::testing::Cluster::start(3, Counter::default);
/// let leader = cluster.leader();
/// cluster.partition(&[leader]);
/// let other = cluster.member(cluster.leader());
/// other.propose_once(other.ticket()?, &5)?;
///
/// cluster.heal();
/// cluster.restart(leader);
/// assert_eq!(cluster.member(leader).read(|counter| counter.0)?, 5);
/// # Ok::<(), quorate::Error>(())
/// ```
pub struct Cluster<M: Machine> {
    site: Site,
    kind: SharedKind<M>,
    /// All members, also stopped ones.
    members: Vec<Member<M>>,
}

impl<M: StateMachine> Cluster<M> {
    /// Founds a group of `count` voters, and waits for its leader.
    pub fn start(count: usize, initial: impl Fn() -> M + Send + Sync + 'static) -> Self {
        Self::start_of(count, in_memory(initial))
    }
}

impl<S: StoredMachine> Cluster<Stored<S>> {
    /// As [`start`](Cluster::start), for a state on disk.
    pub fn start_stored(
        count: usize,
        open: impl Fn(&Path) -> io::Result<S> + Send + Sync + 'static,
    ) -> Self {
        Self::start_of(count, OnDisk::new(open))
    }
}

impl<M: Machine> Cluster<M> {
    fn start_of(count: usize, kind: SharedKind<M>) -> Self {
        let mut cluster = Self { site: Site::new(count), kind, members: Vec::new() };
        for index in 0..count {
            cluster.members.push(cluster.start_member(index));
        }
        for (index, member) in cluster.members.iter().enumerate() {
            match member.wait_for(PATIENCE, |group| group.leader.is_some()) {
                Ok(_) => {}
                Err(Error::Stopped) => panic!("member {index} has stopped: {}", member.stopped()),
                Err(error) => panic!("member {index} finds no leader: {error}"),
            }
        }
        cluster
    }

    /// The handle of a member. After a [`restart`](Self::restart), get it again. Use `.into()` for
    /// the async form.
    pub fn member(&self, index: usize) -> Member<M> {
        self.members[index].clone()
    }

    /// The directory of a member.
    pub fn directory(&self, index: usize) -> PathBuf {
        self.site.directory(index)
    }

    /// Waits for a leader that reaches a majority, and returns its number.
    pub fn leader(&self) -> usize {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let leads = |index: &usize| {
                let member = &self.members[*index];
                let leads = || member.group().leader.as_deref() == Some(member.address());
                // A leader that is cut off still believes that it leads, but cannot read.
                leads() && member.read(|_| ()).is_ok() && leads()
            };
            if let Some(leader) = (0..self.members.len()).find(leads) {
                return leader;
            }
            assert!(Instant::now() < deadline, "no leader: is a majority running and connected?");
            std::thread::sleep(POLL);
        }
    }

    /// Cuts these members off from the others. They still reach each other.
    pub fn partition(&self, apart: &[usize]) {
        self.site.cut_off(apart.iter().map(|&index| self.members[index].0.id()));
    }

    /// Ends the partition.
    pub fn heal(&self) {
        self.partition(&[]);
    }

    /// Stops a member without notice to the others.
    pub fn stop(&self, index: usize) {
        let member = &self.members[index];
        self.site.silently(member.0.id(), || member.stop());
    }

    /// Stops a member if it runs, and starts it again from its directory.
    pub fn restart(&mut self, index: usize) {
        self.stop(index);
        self.members[index] = self.start_member(index);
    }

    /// Restarts a member with an empty directory, as after the loss of its disk.
    pub fn wipe(&mut self, index: usize) {
        self.stop(index);
        self.site.wipe(index);
        self.restart(index);
    }

    /// Adds and starts a member, waits until it votes, and returns its number.
    pub fn add_voter(&mut self) -> usize {
        let index = self.members.len();
        let address = self.site.address(index);
        self.member(self.leader()).add_voter(&address).expect("the leader adds a member");
        self.members.push(self.start_member(index));
        let votes = |group: &crate::Group| group.role_of(&address) == Some(Role::Voter);
        self.member(index).wait_for(PATIENCE, votes).expect("the new member catches up");
        index
    }

    fn start_member(&self, index: usize) -> Member<M> {
        let config = self.site.config(index, self.members.len());
        block_on(crate::Member::start_of(config, Arc::clone(&self.kind)))
            .map(Member)
            .unwrap_or_else(|error| panic!("member {index} does not start: {error}"))
    }
}

impl<M: Machine> Drop for Cluster<M> {
    fn drop(&mut self) {
        (0..self.members.len()).for_each(|index| self.stop(index));
    }
}
