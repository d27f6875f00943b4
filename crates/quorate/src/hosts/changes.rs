//! The calls that change the groups and the hosts.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;

use quorate_net::random_u64;
use quorate_net::transport::Roster;
use quorate_raft::NodeId;

use super::Host;
use super::catalog::{Catalog, Change, Record, Refusal, Stage};
use super::session::View;
use crate::config::address_of;
use crate::error::Error;
use crate::group;
use crate::machine::Machine;
use crate::member::RETRY_PAUSE;

const NAME_BYTES_MAX: usize = 255;
/// More voters only slow a group down. During a move, it has up to twice as many members.
const HOSTS_MAX: usize = 9;

/// A group, and the IDs of the hosts that it was given.
struct Placed {
    number: u64,
    hosts: Vec<u64>,
}

impl<M: Machine> Host<M> {
    /// Creates a group with one voter on each of these hosts, which need not include this one. Its name is any
    /// text of at most 255 bytes. It has 1 to 9 hosts, which must have run once.
    ///
    /// # Errors
    /// [`Error::GroupExists`], [`Error::InvalidGroup`], [`Error::TooManyGroups`], [`Error::InvalidAddress`],
    /// [`Error::NotMember`], [`Error::NotCaughtUp`], [`Error::Unfinished`] while a group of that name is being
    /// removed, or as [`Member::propose`](crate::Member::propose).
    pub fn create_group(
        &self,
        name: &str,
        hosts: impl IntoIterator<Item = impl Display>,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        let (name, addresses) =
            (Arc::from(name), Vec::from_iter(hosts.into_iter().map(|it| it.to_string())));
        async move {
            let create = |hosts, leap| Change::Create { name: Arc::clone(&name), hosts, leap };
            self.place(&name, &addresses, create).await.map(drop)
        }
    }

    /// Moves a group to these hosts, and waits until it is there. It serves meanwhile, and needs a majority of
    /// its present members. Its new members get the state first. Then the hosts that it has left delete theirs.
    ///
    /// A later call for the group replaces this one. Use that to take back a move to a host that has failed.
    ///
    /// # Errors
    /// [`Error::Unfinished`] after the request timeout. [`Error::MoveReplaced`], [`Error::NoGroup`], or as
    /// [`create_group`](Self::create_group).
    pub fn move_group(
        &self,
        name: &str,
        hosts: impl IntoIterator<Item = impl Display>,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        let (name, addresses) =
            (Arc::from(name), Vec::from_iter(hosts.into_iter().map(|it| it.to_string())));
        async move {
            let begin = |hosts, leap| Change::Move { name: Arc::clone(&name), hosts, leap };
            let Placed { number, hosts } = self.place(&name, &addresses, begin).await?;
            let is_over =
                |record: Option<&Record>| record.is_none_or(|it| it.stage != Stage::Moving);
            let catalog = self.await_record(&name, number, is_over).await?;
            let record = catalog.record_of(&name, number).filter(|it| !it.is_removed());
            let record = record.ok_or_else(|| Error::NoGroup(name.to_string()))?;
            let is_asked =
                |replica| catalog.host_of(replica).is_some_and(|it| hosts.contains(&it.0));
            let is_there = record.wanted.len() == hosts.len() && record.replicas().all(is_asked);
            is_there.then_some(()).ok_or_else(|| Error::MoveReplaced(name.to_string()))
        }
    }

    /// Removes a group, and **deletes its data** on all its hosts. Returns once the group can commit nothing
    /// more, and its name is free. That needs a majority of its hosts to run, or during a move all of them. A
    /// [removed](Self::remove_host) host counts too.
    ///
    /// # Errors
    /// [`Error::NoGroup`], [`Error::Unfinished`] after the request timeout, or as
    /// [`Member::propose`](crate::Member::propose).
    pub async fn remove_group(&self, name: &str) -> Result<(), Error> {
        check_name(name).map_err(|_| Error::NoGroup(name.to_owned()))?;
        let removal = self.change(&Change::Remove { name: name.into() }).await?;
        let number = removal.map_err(|_| Error::NoGroup(name.to_owned()))?;
        self.await_record(name, number, |record| record.is_none()).await.map(drop)
    }

    /// Adds a host, which can start before or after this call. It gets no groups by itself.
    ///
    /// # Errors
    /// As [`Member::add_voter`](crate::Member::add_voter).
    pub async fn add_host(&self, address: &str) -> Result<(), Error> {
        let view = self.confirmed_view().await?;
        match self.find_host(&view, address) {
            Ok(NodeId(host)) if view.catalog.released.contains(&host) => {
                self.change(&Change::Retain { host }).await.map(drop)
            }
            _ => self.shared.root.add_voter(address).await,
        }
    }

    /// Removes a host without groups, which then stops. To return, it must be added again, and start with an
    /// empty directory. After an interrupted call, it gets no groups until you [add it](Self::add_host) again.
    ///
    /// # Errors
    /// [`Error::HostInUse`], or as [`Member::remove`](crate::Member::remove).
    pub async fn remove_host(&self, address: &str) -> Result<(), Error> {
        let host = loop {
            let view = self.confirmed_view().await?;
            let host = self.find_host(&view, address)?;
            if let Some(group) = view.catalog.group_on(host) {
                return Err(Error::HostInUse { host: address.to_owned(), group: group.to_owned() });
            }
            // Otherwise another call has just placed a group there.
            if self.change(&Change::Release { host: host.0 }).await?.is_ok() {
                break host;
            }
        };
        let removal = self.shared.root.remove(address).await;
        if removal.as_ref().is_err_and(|error| !error.may_have_applied()) {
            let _ = self.change(&Change::Retain { host: host.0 }).await;
        }
        removal
    }

    /// Gives a host another address, for all its groups.
    ///
    /// # Errors
    /// As [`Member::change_address`](crate::Member::change_address), which also has the steps.
    pub async fn change_address(&self, address: &str, new_address: &str) -> Result<(), Error> {
        self.shared.root.change_address(address, new_address).await
    }

    fn find_host(&self, view: &View, address: &str) -> Result<NodeId, Error> {
        let url = self.shared.root.url(address)?;
        let roster = Roster { configuration: view.hosts.clone(), ..Roster::default() };
        let found = roster.find(std::slice::from_ref(&url)).map(|(id, _)| id);
        found.ok_or_else(|| Error::NotMember(address_of(&url)))
    }

    /// Commits a change once, also across a failover.
    async fn change(&self, change: &Change) -> Result<Result<u64, Refusal>, Error> {
        let root = &self.shared.root;
        root.propose_once(root.ticket().await?, change).await
    }

    /// Commits the change that places a group on these hosts. It first waits for
    /// a host that has only just started.
    async fn place(
        &self,
        name: &str,
        addresses: &[String],
        change: impl Fn(Vec<u64>, u16) -> Change,
    ) -> Result<Placed, Error> {
        check_name(name)?;
        if !(1..=HOSTS_MAX).contains(&addresses.len()) {
            return Err(Error::InvalidGroup("it needs 1 to 9 hosts"));
        }
        let root = &self.shared.root.shared;
        let deadline = Instant::now() + root.config.request_timeout;
        loop {
            let view = self.confirmed_view().await?;
            let mut hosts = Vec::new();
            for address in addresses {
                let host = self.find_host(&view, address)?;
                if hosts.contains(&host.0) {
                    return Err(Error::InvalidGroup("a host is named twice"));
                }
                hosts.push(host.0);
            }
            let unenrolled =
                hosts.iter().copied().find(|&it| view.catalog.number_of_host(NodeId(it)).is_none());
            let outcome = match unenrolled {
                Some(host) => Err(Refusal::NotEnrolled(host)),
                None => self.change(&change(hosts.clone(), random_u64() as u16)).await?,
            };
            match outcome {
                Ok(number) => return Ok(Placed { number, hosts }),
                Err(Refusal::NoGroup) => return Err(Error::NoGroup(name.to_owned())),
                Err(Refusal::Removing) => return Err(Error::Unfinished(name.to_owned())),
                Err(Refusal::GroupExists) => return Err(Error::GroupExists(name.to_owned())),
                Err(Refusal::TooManyGroups | Refusal::Exhausted) => {
                    return Err(Error::TooManyGroups);
                }
                Err(Refusal::NotEnrolled(host)) if Instant::now() >= deadline => {
                    return Err(Error::NotCaughtUp(group::address(
                        &view.hosts.members[&NodeId(host)],
                    )));
                }
                Err(Refusal::Released(host)) => {
                    return Err(Error::NotMember(group::address(
                        &view.hosts.members[&NodeId(host)],
                    )));
                }
                Err(Refusal::HostInUse) => unreachable!("only a release is refused so"),
                Err(Refusal::NotEnrolled(_)) => root.timers.sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Waits until the record of this group meets a condition, and returns the catalog of that time. The
    /// condition gets `None` if the group is gone.
    async fn await_record(
        &self,
        name: &str,
        number: u64,
        condition: impl Fn(Option<&Record>) -> bool,
    ) -> Result<Catalog, Error> {
        let root = &self.shared.root;
        let waiting = async {
            let mut views = self.shared.view.clone();
            loop {
                // That view is cheap to watch, but may be from before the change.
                let seems_met =
                    condition(views.borrow_and_update().catalog.record_of(name, number));
                if seems_met
                    && let Ok(latest) = root.read(Catalog::clone).await
                    && condition(latest.record_of(name, number))
                {
                    return Some(latest);
                }
                views.changed().await.ok()?;
            }
        };
        let ended = root.shared.timers.timeout(root.shared.config.request_timeout, waiting).await;
        ended.ok().flatten().ok_or_else(|| Error::Unfinished(name.to_owned()))
    }
}

fn check_name(name: &str) -> Result<(), Error> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) {
        Ok(())
    } else {
        Err(Error::InvalidGroup("its name needs 1 to 255 bytes"))
    }
}
