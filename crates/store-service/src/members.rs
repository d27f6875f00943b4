//! The members as clients see and change them. Raft decides which changes are valid. Here are the
//! checks that etcd makes first, against changes that would probably cost the quorum
//! (`--strict-reconfig-check`).

use std::collections::BTreeMap;

use quorate_net::description::Description;
use quorate_net::identity::member_id;
use quorate_net::url::Url;
use quorate_raft::{
    ChangeRefusal, Configuration, ConfigurationChange, Member, MemberChange, NodeId,
};

use crate::error::ServiceError;
use crate::info::ApiLimits;
use crate::machine::{KvMachine, MemberAttributes};

/// The members, with the attributes that they have published.
#[derive(Clone, Debug, Default)]
pub struct Members {
    configuration: Configuration,
    published: BTreeMap<NodeId, MemberAttributes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMember {
    pub id: NodeId,
    /// Its name; empty until its first start.
    pub name: String,
    pub peer_urls: Vec<Url>,
    pub client_urls: Vec<String>,
    pub is_voter: bool,
}

/// The members that the one which serves a request can reach.
#[derive(Clone, Debug)]
pub struct Reachable {
    /// That member itself.
    pub own: NodeId,
    /// The peers with which it is connected.
    pub peers: Vec<NodeId>,
}

impl Reachable {
    fn contains(&self, id: NodeId) -> bool {
        id == self.own || self.peers.contains(&id)
    }
}

/// A member that a client wants to add.
#[derive(Clone, Debug)]
pub struct NewMember {
    pub peer_urls: Vec<Url>,
    /// Whether it stays a learner until a client promotes it.
    pub is_learner: bool,
}

impl Members {
    /// The members that the machine has applied.
    pub fn of(machine: &KvMachine) -> Self {
        let configuration = machine.configuration().clone();
        let published = configuration.members.keys().filter_map(|&id| machine.member(id).cloned());
        let published = published.map(|attributes| (NodeId(attributes.member_id), attributes));
        Self { published: published.collect(), configuration }
    }

    pub(crate) fn with(self, configuration: Configuration) -> Self {
        Self { configuration, ..self }
    }

    /// All members, ordered by ID.
    pub fn iter(&self) -> impl Iterator<Item = ClusterMember> {
        self.configuration.members.keys().filter_map(|&id| self.get(id))
    }

    pub fn get(&self, id: NodeId) -> Option<ClusterMember> {
        let Description { name, peer_urls, .. } =
            Description::of(self.configuration.members.get(&id)?);
        let (name, client_urls) = match self.published.get(&id) {
            Some(published) => (published.name.clone(), published.client_urls.clone()),
            None => (name, Vec::new()),
        };
        Some(ClusterMember {
            id,
            name,
            peer_urls,
            client_urls,
            is_voter: self.configuration.is_voter(id),
        })
    }

    /// The voters, including added voters that are still catching up.
    fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.configuration.members.keys().copied().filter(|&id| !self.is_learner(id))
    }

    /// Whether the member was added as a voter and is still catching up.
    pub fn waits_for_vote(&self, id: NodeId) -> bool {
        self.configuration.learners.contains(&id) && !self.is_learner(id)
    }

    /// Whether the member was added as a learner and not promoted.
    pub fn is_learner(&self, id: NodeId) -> bool {
        let described = self.configuration.members.get(&id).map(Description::of);
        let becomes_voter = described.is_some_and(|description| description.becomes_voter);
        let counts = self.configuration.is_voter(id) || becomes_voter;
        self.configuration.learners.contains(&id) && !counts
    }

    /// Whether the member has ever been started: before that, it has no name.
    fn is_started(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(|member| !member.name.is_empty())
    }

    fn change(&self, step: MemberChange) -> ConfigurationChange {
        let expected = Some(self.configuration.version);
        ConfigurationChange { expected, steps: vec![step], always_joint: false }
    }

    /// Plans to add a member at these URLs, and chooses its ID. A new voter is added as a learner
    /// that is promoted automatically. A configuration counts as soon as it is in the log, so a
    /// voter that is not started yet could cost the quorum. With one voter before it, this very
    /// change could not be committed.
    ///
    /// # Errors
    /// What etcd reports, in etcd's order.
    pub fn add(
        &self,
        new: &NewMember,
        now_unix_s: u64,
        reachable: &Reachable,
        limits: &ApiLimits,
    ) -> Result<(NodeId, ConfigurationChange), ServiceError> {
        if limits.strict_reconfiguration {
            if !new.is_learner {
                self.check_one_voter_more(0)?;
            }
            self.check_reachable(reachable)?;
        }
        let urls = &new.peer_urls;
        let texts: Vec<_> = urls.iter().map(Url::to_string).collect();
        // The version makes the ID unique, even if members are added in the same second.
        let id = member_id(&texts, &self.configuration.version.to_string(), Some(now_unix_s));
        self.check_urls(id, urls)?;
        let learners = self.configuration.learners.iter().filter(|&&id| self.is_learner(id));
        if new.is_learner && learners.count() >= limits.learners_max {
            return Err(ServiceError::TooManyLearners);
        }
        let description = Description {
            name: String::new(),
            peer_urls: urls.to_vec(),
            becomes_voter: !new.is_learner,
        };
        let member = Member { incarnation: 0, context: description.encode() };
        Ok((id, self.change(MemberChange::AddLearner { id, member })))
    }

    /// Requires that a quorum of the voters, with one more, has been started. The second voter of a
    /// cluster is an exception, because there is no other way to add it. `started_too` is 1 if the
    /// new voter itself has been started.
    fn check_one_voter_more(&self, started_too: usize) -> Result<(), ServiceError> {
        let voters = self.voters().count() + 1;
        let started = self.voters().filter(|&voter| self.is_started(voter)).count();
        let second = started == 1 && voters == 2;
        if second || started + started_too > voters / 2 {
            Ok(())
        } else {
            Err(ServiceError::NotEnoughStartedMembers)
        }
    }

    /// Requires that the reachable voters are a quorum after one more is added, which may never
    /// start. etcd checks this for a learner too, because it will probably be promoted.
    fn check_reachable(&self, reachable: &Reachable) -> Result<(), ServiceError> {
        let voters = self.voters().count();
        let up = self.voters().filter(|&voter| reachable.contains(voter)).count();
        match voters == 1 || up > voters.div_ceil(2) {
            true => Ok(()),
            false => Err(ServiceError::UnhealthyCluster),
        }
    }

    fn check_urls(&self, id: NodeId, urls: &[Url]) -> Result<(), ServiceError> {
        let others = self.configuration.members.iter().filter(|&(&other, _)| other != id);
        let mut taken = others.flat_map(|(_, member)| Description::of(member).peer_urls);
        match taken.any(|taken| urls.contains(&taken)) {
            true => Err(ServiceError::PeerUrlsExist),
            false => Ok(()),
        }
    }

    /// Plans to remove a member.
    ///
    /// # Errors
    /// As [`Members::add`].
    pub fn remove(
        &self,
        id: NodeId,
        reachable: &Reachable,
        limits: &ApiLimits,
    ) -> Result<ConfigurationChange, ServiceError> {
        if limits.strict_reconfiguration && !self.is_learner(id) {
            let voters: Vec<_> = self.voters().collect();
            let left = || voters.iter().filter(|&&voter| voter != id);
            let started = left().filter(|&&voter| self.is_started(voter)).count();
            if started <= left().count() / 2 {
                return Err(ServiceError::NotEnoughStartedMembers);
            }
            // Voters that are up but still catching up count in no quorum yet: wait for them first.
            let mut pending = left().filter(|&&voter| !self.configuration.is_voter(voter));
            if pending.any(|&voter| reachable.contains(voter)) {
                return Err(ServiceError::Change(ChangeRefusal::Pending));
            }
            // Removing a member that is down does not weaken the quorum.
            let is_down = !reachable.contains(id);
            let up = voters.iter().filter(|&&voter| reachable.contains(voter)).count();
            if !is_down && up < 2 + voters.len().saturating_sub(1) / 2 {
                return Err(ServiceError::UnhealthyCluster);
            }
        }
        Ok(self.change(MemberChange::Remove { id }))
    }

    /// Plans to change the peer URLs of a member.
    ///
    /// # Errors
    /// As [`Members::add`].
    pub fn update(&self, id: NodeId, urls: &[Url]) -> Result<ConfigurationChange, ServiceError> {
        self.check_urls(id, urls)?;
        Ok(self.change(self.record_urls(id, urls.to_vec())))
    }

    /// Plans to give a member the URLs at which it runs. Another member with one of them gets the
    /// former URLs of this one, until its own are claimed. URLs must stay unique, because a member
    /// without data finds its ID by them.
    ///
    /// # Errors
    /// There is no such member, or several others have these URLs.
    pub fn claim(&self, id: NodeId, urls: &[Url]) -> Result<ConfigurationChange, ServiceError> {
        let former = self.get(id).ok_or(ServiceError::Change(ChangeRefusal::NotMember(id)))?;
        let mut displaced = self
            .iter()
            .filter(|other| other.id != id && other.peer_urls.iter().any(|url| urls.contains(url)));
        let first = displaced.next();
        if displaced.next().is_some() {
            self.check_urls(id, urls)?;
        }
        let mut change = self.change(self.record_urls(id, urls.to_vec()));
        change.steps.extend(first.map(|other| self.record_urls(other.id, former.peer_urls)));
        Ok(change)
    }

    fn record_urls(&self, id: NodeId, peer_urls: Vec<Url>) -> MemberChange {
        let known = self.configuration.members.get(&id).cloned().unwrap_or_default();
        let context = Description { peer_urls, ..Description::of(&known) }.encode();
        MemberChange::Record { id, member: Member { context, ..known } }
    }

    /// Plans to promote a learner to a voter.
    ///
    /// # Errors
    /// As [`Members::add`].
    pub fn promote(
        &self,
        id: NodeId,
        limits: &ApiLimits,
    ) -> Result<ConfigurationChange, ServiceError> {
        if self.configuration.members.contains_key(&id) && !self.is_learner(id) {
            return Err(ServiceError::Change(ChangeRefusal::NotLearner(id)));
        }
        if limits.strict_reconfiguration && self.is_learner(id) {
            self.check_one_voter_more(usize::from(self.is_started(id)))?;
        }
        Ok(self.change(MemberChange::Promote { id }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [u64; 3] = [1, 2, 3];

    fn url(port: u16) -> Url {
        Url::new("h", port)
    }

    /// Voters, the first `started` of which have been started. The port of each is its ID.
    fn members(ids: &[u64], started: usize) -> Members {
        let mut members = Members::default();
        for (place, &id) in ids.iter().enumerate() {
            let name = if place < started { format!("m{id}") } else { String::new() };
            let peer_urls = vec![url(id as u16)];
            let context = Description { name, peer_urls, becomes_voter: false }.encode();
            members.configuration.voters.insert(NodeId(id));
            let member = Member { incarnation: id, context };
            members.configuration.members.insert(NodeId(id), member);
        }
        members
    }

    /// As member 1 sees them.
    fn ids(ids: &[u64]) -> Reachable {
        Reachable { own: NodeId(1), peers: ids.iter().map(|&id| NodeId(id)).collect() }
    }

    fn new(port: u16, is_learner: bool) -> NewMember {
        NewMember { peer_urls: vec![url(port)], is_learner }
    }

    fn add(
        members: &Members,
        port: u16,
        learner: bool,
        active: &[u64],
    ) -> Result<(), ServiceError> {
        members.add(&new(port, learner), 1, &ids(active), &ApiLimits::default()).map(|_| ())
    }

    #[test]
    fn a_voter_is_added_only_where_the_quorum_can_stand_it() {
        assert_eq!(add(&members(&ALL, 3), 4, false, &ALL), Ok(()));
        let not_enough = Err(ServiceError::NotEnoughStartedMembers);
        assert_eq!(add(&members(&ALL, 2), 4, false, &ALL), not_enough);
        assert_eq!(add(&members(&ALL, 3), 4, false, &[1, 2]), Err(ServiceError::UnhealthyCluster));
        assert_eq!(add(&members(&[1], 1), 2, false, &[1]), Ok(()), "the second of two");
        assert_eq!(add(&members(&[1, 2], 1), 3, false, &[1, 2]), not_enough);
        let lax = ApiLimits { strict_reconfiguration: false, ..ApiLimits::default() };
        let added = members(&ALL, 1).add(&new(4, false), 1, &ids(&[1]), &lax);
        assert!(added.is_ok());
    }

    /// etcd requires quorum(n + 1), because it counts the added member as down.
    #[test]
    fn a_member_is_added_if_the_reachable_voters_stay_a_quorum() {
        let ids = [1, 2, 3, 4, 5];
        let unhealthy = Err(ServiceError::UnhealthyCluster);
        for (voters, needed) in [(2, 2), (3, 3), (4, 3), (5, 4)] {
            let members = members(&ids[..voters], voters);
            for learner in [true, false] {
                assert_eq!(add(&members, 9, learner, &ids[..needed]), Ok(()), "{voters}");
                assert_eq!(add(&members, 9, learner, &ids[..needed - 1]), unhealthy, "{voters}");
            }
        }
    }

    #[test]
    fn a_learner_costs_no_quorum_and_there_is_one_at_a_time() {
        let mut members = members(&ALL, 2);
        assert_eq!(add(&members, 4, true, &ALL), Ok(()));
        members.configuration.learners.insert(NodeId(9));
        assert_eq!(add(&members, 4, true, &ALL), Err(ServiceError::TooManyLearners));
    }

    /// As in etcd, clients see a voter that is not up yet.
    #[test]
    fn a_voter_begins_as_a_learner_that_becomes_one() {
        let mut members = members(&ALL, 3);
        let all = ids(&ALL);
        let added = members.add(&new(4, false), 1, &all, &ApiLimits::default());
        let (id, change) = added.expect("all are up");
        let context = b"=http://h:4 voter".as_slice().into();
        let member = Member { incarnation: 0, context };
        assert_eq!(change.steps, [MemberChange::AddLearner { id, member: member.clone() }]);
        members.configuration.learners.insert(id);
        members.configuration.members.insert(id, member);
        assert!(members.get(id).is_some() && !members.is_learner(id));
        let promoted = members.promote(id, &ApiLimits::default());
        assert_eq!(promoted, Err(ServiceError::Change(ChangeRefusal::NotLearner(id))));
        // Of four voters one is down. Three of five would be a quorum, two would not.
        assert_eq!(add(&members, 5, false, &ALL), Ok(()));
        assert_eq!(add(&members, 5, true, &ALL), Ok(()));
        assert_eq!(add(&members, 5, true, &ALL[..2]), Err(ServiceError::UnhealthyCluster));
    }

    #[test]
    fn votes_that_are_on_their_way_come_first() {
        let mut members = members(&[1, 2, 3], 3);
        let waiting = NodeId(3);
        members.configuration.voters.remove(&waiting);
        members.configuration.learners.insert(waiting);
        let context = b"m3=http://h:3 voter".as_slice().into();
        members.configuration.members.insert(waiting, Member { incarnation: 3, context });
        assert!(members.waits_for_vote(waiting));
        let remove = |id: u64, active: &[u64]| {
            members.remove(NodeId(id), &ids(active), &ApiLimits::default()).map(|_| ())
        };
        assert_eq!(remove(2, &ALL), Err(ServiceError::Change(ChangeRefusal::Pending)));
        assert_eq!(remove(3, &ALL), Ok(()), "itself");
        assert_eq!(remove(2, &[1]), Ok(()), "a member that is down may stay down");
    }

    #[test]
    fn an_address_belongs_to_one_member() {
        assert_eq!(add(&members(&ALL, 3), 2, false, &ALL), Err(ServiceError::PeerUrlsExist));
        let update = |port| members(&ALL, 3).update(NodeId(1), &[url(port)]);
        assert_eq!(update(2), Err(ServiceError::PeerUrlsExist));
        let change = update(1).expect("its own");
        let member = Member { incarnation: 1, context: b"m1=http://h:1".as_slice().into() };
        assert_eq!(change.steps, [MemberChange::Record { id: NodeId(1), member }]);
    }

    #[test]
    fn a_member_is_removed_only_where_a_quorum_stays_up() {
        let remove = |members: &Members, id, active: &[u64]| {
            members.remove(NodeId(id), &ids(active), &ApiLimits::default()).map(|_| ())
        };
        assert_eq!(remove(&members(&ALL, 3), 2, &ALL), Ok(()));
        assert_eq!(remove(&members(&ALL, 3), 3, &[1, 2]), Ok(()), "it is down");
        let unhealthy = Err(ServiceError::UnhealthyCluster);
        assert_eq!(remove(&members(&ALL, 3), 2, &[1, 2]), unhealthy);
        let not_enough = Err(ServiceError::NotEnoughStartedMembers);
        assert_eq!(remove(&members(&ALL, 2), 2, &ALL), not_enough);
        assert_eq!(remove(&members(&[1], 1), 1, &[1]), not_enough, "no voter would be left");
    }
}
