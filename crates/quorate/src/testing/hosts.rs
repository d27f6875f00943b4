//! Real hosts in one process.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::site::Site;
use crate::blocking::Host;
use crate::hosts::{Kinds, kinds_in_memory, kinds_on_disk};
use crate::timers::block_on;
use crate::{Machine, StateMachine, Stored, StoredMachine};

/// As a [`Cluster`](super::Cluster), for the [hosts](crate::Host) of many groups. They begin without groups.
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
/// let mut hosts = quorate::testing::Hosts::start(3, |_name| Counter::default());
/// hosts.host(0).create_group("visits", hosts.addresses(0..3))?;
/// hosts.host(0).member("visits")?.propose(&5)?;
///
/// let new = hosts.add_host();
/// hosts.host(0).move_group("visits", hosts.addresses([1, 2, new]))?;
/// assert_eq!(hosts.host(new).member("visits")?.read(|counter| counter.0)?, 5);
/// # Ok::<(), quorate::Error>(())
/// ```
pub struct Hosts<M: Machine> {
    site: Site,
    kinds: Kinds<M>,
    /// All hosts, also stopped ones.
    hosts: Vec<Host<M>>,
}

impl<M: StateMachine> Hosts<M> {
    /// Starts `count` hosts. `initial` is that of [`Host::start`](crate::Host::start).
    pub fn start(count: usize, initial: impl Fn(&str) -> M + Send + Sync + 'static) -> Self {
        Self::start_of(count, kinds_in_memory(initial))
    }
}

impl<S: StoredMachine> Hosts<Stored<S>> {
    /// As [`start`](Hosts::start), for states on disk.
    pub fn start_stored(
        count: usize,
        open: impl Fn(&str, &Path) -> io::Result<S> + Send + Sync + 'static,
    ) -> Self {
        Self::start_of(count, kinds_on_disk(open))
    }
}

impl<M: Machine> Hosts<M> {
    fn start_of(count: usize, kinds: Kinds<M>) -> Self {
        let mut hosts = Self { site: Site::new(count), kinds, hosts: Vec::new() };
        for index in 0..count {
            hosts.hosts.push(hosts.start_host(index));
        }
        (0..count).for_each(|index| hosts.await_enrolment(index));
        hosts
    }

    /// The handle of a host. After a [`restart`](Self::restart), get it and its members again. Use `.into()`
    /// for the async form.
    pub fn host(&self, index: usize) -> Host<M> {
        self.hosts[index].clone()
    }

    /// The addresses of these hosts.
    pub fn addresses(&self, indexes: impl IntoIterator<Item = usize>) -> Vec<String> {
        indexes.into_iter().map(|index| self.site.address(index)).collect()
    }

    /// The directory of a host.
    pub fn directory(&self, index: usize) -> PathBuf {
        self.site.directory(index)
    }

    /// Cuts these hosts off from the others. They still reach each other.
    pub fn partition(&self, apart: &[usize]) {
        self.site.cut_off(apart.iter().map(|&index| self.hosts[index].0.id()));
    }

    /// Ends the partition.
    pub fn heal(&self) {
        self.partition(&[]);
    }

    /// Stops a host without notice to the others.
    pub fn stop(&self, index: usize) {
        let host = &self.hosts[index];
        self.site.silently(host.0.id(), || host.stop());
    }

    /// Stops a host if it runs, and starts it again from its directory.
    pub fn restart(&mut self, index: usize) {
        self.stop(index);
        self.hosts[index] = self.start_host(index);
    }

    /// Restarts a host with an empty directory, as after the loss of its disk.
    pub fn wipe(&mut self, index: usize) {
        self.stop(index);
        self.site.wipe(index);
        self.restart(index);
    }

    /// Adds and starts a host, and returns its number. A majority of the hosts must be running.
    pub fn add_host(&mut self) -> usize {
        let index = self.hosts.len();
        let running = self.hosts.iter().find(|host| host.groups().is_ok());
        running
            .expect("a majority of the hosts runs")
            .add_host(&self.site.address(index))
            .expect("the host is added");
        self.hosts.push(self.start_host(index));
        self.await_enrolment(index);
        index
    }

    fn await_enrolment(&self, index: usize) {
        let enrolled = block_on(self.hosts[index].0.await_enrolment(super::site::PATIENCE));
        enrolled.unwrap_or_else(|error| panic!("host {index} cannot take groups: {error}"));
    }

    fn start_host(&self, index: usize) -> Host<M> {
        let config = self.site.config(index, self.hosts.len());
        block_on(crate::Host::start_of(config, Arc::clone(&self.kinds)))
            .map(Host)
            .unwrap_or_else(|error| panic!("host {index} does not start: {error}"))
    }
}

impl<M: Machine> Drop for Hosts<M> {
    fn drop(&mut self) {
        (0..self.hosts.len()).for_each(|index| self.stop(index));
    }
}
