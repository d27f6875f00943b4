//! Changes the members of a group, and its leader.

use std::sync::Arc;

use quorate_net::description::Description;
use quorate_net::random_u64;
use quorate_net::transport::Roster;
use quorate_net::url::Url;
use quorate_raft::{
    ChangeRefusal, Configuration, ConfigurationChange, DropReason, MemberChange, NodeId,
};
use quorate_raft_runtime::ProposeError;

use crate::config::address_of;
use crate::entry::Entry;
use crate::error::Error;
use crate::group::Role;
use crate::machine::Machine;
use crate::member::{Failure, Member, Repeat, Threads};
use crate::supervisor::Run;

/// The group as a change finds it.
struct Current {
    configuration: Configuration,
    /// The address that the caller has named.
    url: Url,
    /// This member, and those with which it is connected.
    reachable: Vec<NodeId>,
}

impl<M: Machine> Member<M> {
    /// Adds a member, which can start before or after this call. It is a learner at first, and
    /// becomes a voter by itself when it has caught up. So a member that never starts does no harm.
    ///
    /// # Errors
    /// [`Error::AlreadyMember`], [`Error::TooManyMembers`], [`Error::InvalidAddress`], [`Error::NeedsTls`], or as
    /// [`propose`](Self::propose).
    pub async fn add_voter(&self, address: &str) -> Result<(), Error> {
        self.new_url(address)?;
        self.change(address, |group| group.add(Role::Voter)).await
    }

    /// Adds a member that has no vote until it is [promoted](Self::promote).
    ///
    /// # Errors
    /// As [`add_voter`](Self::add_voter).
    pub async fn add_learner(&self, address: &str) -> Result<(), Error> {
        self.new_url(address)?;
        self.change(address, |group| group.add(Role::Learner)).await
    }

    /// Makes a voter of a learner, once it has caught up.
    ///
    /// # Errors
    /// [`Error::NotMember`], [`Error::NotLearner`], [`Error::NotCaughtUp`], or as
    /// [`propose`](Self::propose).
    pub async fn promote(&self, address: &str) -> Result<(), Error> {
        self.change(address, Current::promote).await
    }

    /// Removes a member, which then stops. To return, it must be added again, and start with an empty
    /// directory.
    ///
    /// # Errors
    /// [`Error::NotMember`], [`Error::WouldLoseMajority`], or as [`propose`](Self::propose).
    pub async fn remove(&self, address: &str) -> Result<(), Error> {
        self.change(address, Current::remove).await
    }

    /// Gives a member another address. It keeps its data and its vote. Restart it there afterwards: the others
    /// no longer seek it at `address`. If it is not running, it then needs
    /// [`Config::moved_from`](crate::Config::moved_from).
    ///
    /// # Errors
    /// [`Error::NotMember`], [`Error::AlreadyMember`], [`Error::InvalidAddress`], [`Error::NeedsTls`], or as
    /// [`propose`](Self::propose). After an unknown outcome, [`group`](Self::group) shows the address.
    pub async fn change_address(&self, address: &str, new_address: &str) -> Result<(), Error> {
        let new_url = &self.new_url(new_address)?;
        self.change(address, |group| group.change_address(new_url)).await
    }

    /// Makes a voter the leader, and waits until it leads. Commands wait meanwhile.
    ///
    /// # Errors
    /// [`Error::NotMember`], [`Error::NotVoter`], [`Error::NotCaughtUp`], or as
    /// [`read`](Self::read).
    pub async fn transfer_leadership(&self, address: &str) -> Result<(), Error> {
        let url = &self.url(address)?;
        let transfer = |run: Arc<Run<M>>| async move {
            let group = Current::of(&run, url).await?;
            let to = group.named().map_err(Failure::Final)?;
            if !group.configuration.is_voter(to) {
                return Err(Failure::Final(Error::NotVoter(group.address())));
            }
            let mut roles = run.handle.role_changes();
            if roles.borrow().leader == Some(to) {
                return Ok(());
            }
            let late = Failure::Transient(Error::NotCaughtUp(group.address()));
            // The leader refuses commands during a transfer, so it must not begin a hopeless transfer.
            if !group.reachable.contains(&to) {
                return Err(late);
            }
            // Only the leader can hand over, and the log is the way to it.
            run.handle.propose(Entry::Transfer(to).encode()).await?;
            let leads = async { roles.wait_for(|role| role.leader == Some(to)).await.is_ok() };
            let patience = self.shared.config.election_timeout * 2;
            if self.shared.timers.timeout(patience, leads).await == Ok(true) {
                Ok(())
            } else {
                Err(late)
            }
        };
        self.retry(Repeat::Harmless, transfer).await
    }

    pub(crate) fn url(&self, address: &str) -> Result<Url, Error> {
        let url = self.shared.config.member_url(address);
        url.ok_or_else(|| Error::InvalidAddress(address.to_owned()))
    }

    /// An address that the group is going to call.
    fn new_url(&self, address: &str) -> Result<Url, Error> {
        let url = self.url(address)?;
        match url.bind_address().map(|(ip, _)| self.shared.config.check_protection(&url, ip)) {
            Some(Err(_)) => Err(Error::NeedsTls(address_of(&url))),
            _ => Ok(url),
        }
    }

    async fn change(
        &self,
        address: &str,
        plan: impl Fn(&Current) -> Result<MemberChange, Failure> + Copy,
    ) -> Result<(), Error> {
        if self.shared.threads == Threads::OfHost {
            return Err(Error::Hosted);
        }
        let url = &self.url(address)?;
        // Without this, a wait for the first read could end as an unknown outcome.
        self.read(|_| ()).await?;
        let change = |run: Arc<Run<M>>| async move {
            let group = Current::of(&run, url).await?;
            // The leader refuses the change if the plan is out of date.
            let (expected, steps) = (Some(group.configuration.version), vec![plan(&group)?]);
            let change = ConfigurationChange { expected, steps, always_joint: false };
            match run.handle.change_members(change).await {
                Ok(_)
                | Err(ProposeError::Dropped(DropReason::Change(ChangeRefusal::Unchanged))) => {
                    Ok(())
                }
                Err(ProposeError::Dropped(DropReason::Change(refusal))) => Err(match refusal {
                    ChangeRefusal::TooMany => Failure::Final(Error::TooManyMembers),
                    ChangeRefusal::NotCaughtUp(_) => {
                        Failure::Transient(Error::NotCaughtUp(group.address()))
                    }
                    _ => Failure::Transient(Error::Unavailable),
                }),
                Err(error) => Err(error.into()),
            }
        };
        self.retry(Repeat::Never, change).await
    }
}

impl Current {
    async fn of<M: Machine>(run: &Run<M>, url: &Url) -> Result<Self, Failure> {
        run.handle.confirm_read().await?;
        let mut reachable = run.handle.connected_peers();
        reachable.push(run.handle.status().id);
        let configuration = run.signals.configuration.borrow().clone();
        Ok(Self { configuration, url: url.clone(), reachable })
    }

    fn address(&self) -> String {
        address_of(&self.url)
    }

    /// The member that the caller has named.
    fn named(&self) -> Result<NodeId, Error> {
        self.at(&self.url).ok_or_else(|| Error::NotMember(self.address()))
    }

    fn at(&self, url: &Url) -> Option<NodeId> {
        let roster = Roster { configuration: self.configuration.clone(), ..Roster::default() };
        roster.find(std::slice::from_ref(url)).map(|(id, _)| id)
    }

    fn change_address(&self, new_url: &Url) -> Result<MemberChange, Failure> {
        let id = self.named().map_err(Failure::Final)?;
        if self.at(new_url).is_some_and(|other| other != id) {
            return Err(Failure::Final(Error::AlreadyMember(address_of(new_url))));
        }
        let record = &self.configuration.members[&id];
        let context = Description { peer_urls: vec![new_url.clone()], ..Description::of(record) };
        let member = quorate_raft::Member { context: context.encode(), ..record.clone() };
        Ok(MemberChange::Record { id, member })
    }

    fn add(&self, role: Role) -> Result<MemberChange, Failure> {
        if self.named().is_ok() {
            return Err(Failure::Final(Error::AlreadyMember(self.address())));
        }
        let (peer_urls, becomes_voter) = (vec![self.url.clone()], role == Role::Voter);
        let context = Description { name: String::new(), peer_urls, becomes_voter }.encode();
        // A removed member may have had this address, so it cannot give the ID.
        let id = NodeId(random_u64().max(1));
        Ok(MemberChange::AddLearner {
            id,
            member: quorate_raft::Member { incarnation: 0, context },
        })
    }

    fn promote(&self) -> Result<MemberChange, Failure> {
        let id = self.named().map_err(Failure::Final)?;
        if !self.configuration.learners.contains(&id) {
            return Err(Failure::Final(Error::NotLearner(self.address())));
        }
        // The leader may find the log of a learner complete that has stopped since.
        if !self.reachable.contains(&id) {
            return Err(Failure::Transient(Error::NotCaughtUp(self.address())));
        }
        Ok(MemberChange::Promote { id })
    }

    fn remove(&self) -> Result<MemberChange, Failure> {
        let id = self.named().map_err(Failure::Final)?;
        // A configuration counts as soon as it is in the log. Without a majority, it could neither
        // be committed nor taken back.
        let left = || self.configuration.voters.iter().filter(|voter| **voter != id);
        if left().filter(|voter| self.reachable.contains(voter)).count() <= left().count() / 2 {
            return Err(Failure::Final(Error::WouldLoseMajority));
        }
        Ok(MemberChange::Remove { id })
    }
}
