//! The leader and the members, as one member knows them.

use quorate_net::description::Description;
use quorate_raft::{Configuration, Member, RoleStatus};

use crate::config::address_of;

/// What one member knows about its group. It may be out of date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Group {
    /// The address of the leader.
    pub leader: Option<String>,
    /// Rises with each election.
    pub term: u64,
    /// All members, ordered by address.
    pub members: Vec<GroupMember>,
}

/// A member of a [`Group`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    /// The address by which calls name it.
    pub address: String,
    /// Whether it votes.
    pub role: Role,
}

/// What a member may do in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// It counts towards the majority, and can lead.
    Voter,
    /// It has the state and serves calls, but does not vote.
    Learner,
}

impl Group {
    pub(crate) fn new(configuration: &Configuration, status: RoleStatus) -> Self {
        let describe = |(&id, member)| GroupMember {
            address: address(member),
            role: if configuration.is_voter(id) { Role::Voter } else { Role::Learner },
        };
        let mut members: Vec<_> = configuration.members.iter().map(describe).collect();
        members.sort_by(|one, other| one.address.cmp(&other.address));
        let leader = status.leader.and_then(|id| configuration.members.get(&id)).map(address);
        Self { leader, term: status.term.0, members }
    }

    /// The role of the member with this address. `None` if there is no such member.
    pub fn role_of(&self, address: &str) -> Option<Role> {
        let found = self.members.iter().find(|it| it.address.eq_ignore_ascii_case(address));
        found.map(|member| member.role)
    }
}

/// The address in a member's record.
pub(crate) fn address(member: &Member) -> String {
    Description::of(member).peer_urls.first().map(address_of).unwrap_or_default()
}
