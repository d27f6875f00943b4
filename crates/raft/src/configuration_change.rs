//! Computes the configuration that follows from a requested change. `membership` decides when a
//! leader may append it.
//!
//! A single voter can be added or removed directly, because majorities of the old and new voters
//! always overlap (dissertation, section 4.1). Any other change goes through a joint configuration,
//! in which decisions need a majority of both sets (section 4.3). Learners and member records
//! affect no majority, so they change along with either.

use alloc::vec::Vec;

use crate::configuration::{Configuration, Member};
use crate::types::NodeId;

/// A requested membership change. All its steps take effect together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConfigurationChange {
    /// The version of the configuration to change. If another one is current, the change is
    /// refused. `None` accepts any.
    pub expected: Option<u64>,
    /// Applied in order. An empty list asks to leave a joint configuration.
    pub steps: Vec<MemberChange>,
    /// Use a joint configuration even if a direct change is possible.
    pub always_joint: bool,
}

/// One step of a membership change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum MemberChange {
    /// Adds a voter, which counts at once, however far it is behind. It is safer to add a learner
    /// and promote it once it has caught up.
    AddVoter {
        /// The new member.
        id: NodeId,
        /// Its record.
        member: Member,
    },
    /// Adds a learner.
    AddLearner {
        /// The new member.
        id: NodeId,
        /// Its record.
        member: Member,
    },
    /// Makes a voter of a learner that has caught up.
    Promote {
        /// The learner.
        id: NodeId,
    },
    /// Makes a learner of a voter.
    Demote {
        /// The voter.
        id: NodeId,
    },
    /// Removes a member.
    Remove {
        /// The member.
        id: NodeId,
    },
    /// Replaces the record of a member, such as its address or incarnation.
    Record {
        /// The member.
        id: NodeId,
        /// Its new record.
        member: Member,
    },
}

/// Why a membership change was refused. It had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ChangeRefusal {
    /// The leader has not committed an entry of its own term, so an earlier change may still be
    /// under way (the 2015 bug in the dissertation's single-server changes). Try again in a moment.
    NotReady,
    /// An earlier change is not committed, or the group is in a joint configuration.
    Pending,
    /// The expected configuration is not the current one.
    Outdated {
        /// The current version.
        in_force: u64,
    },
    /// The change has no effect.
    Unchanged,
    /// No voter would be left.
    NoVoters,
    /// The configuration would exceed the maximum number of members.
    TooMany,
    /// This member already exists.
    Member(NodeId),
    /// There is no such member.
    NotMember(NodeId),
    /// The member is not a learner.
    NotLearner(NodeId),
    /// The member is not a voter.
    NotVoter(NodeId),
    /// The member lacks too many entries to become a voter, or is [unstarted](crate::unstarted).
    NotCaughtUp(NodeId),
}

impl MemberChange {
    /// The member that the step changes.
    pub fn member(&self) -> NodeId {
        match self {
            Self::AddVoter { id, .. }
            | Self::AddLearner { id, .. }
            | Self::Promote { id }
            | Self::Demote { id }
            | Self::Remove { id }
            | Self::Record { id, .. } => *id,
        }
    }

    /// Applies the step to `target`, which is not joint.
    fn apply(&self, target: &mut Configuration) -> Result<(), ChangeRefusal> {
        let id = self.member();
        let known = target.members.contains_key(&id);
        match self {
            Self::AddVoter { .. } | Self::AddLearner { .. } if known => {
                return Err(ChangeRefusal::Member(id));
            }
            Self::AddVoter { member, .. } => {
                target.voters.insert(id);
                target.members.insert(id, member.clone());
            }
            Self::AddLearner { member, .. } => {
                target.learners.insert(id);
                target.members.insert(id, member.clone());
            }
            _ if !known => return Err(ChangeRefusal::NotMember(id)),
            Self::Promote { .. } => {
                if !target.learners.remove(&id) {
                    return Err(ChangeRefusal::NotLearner(id));
                }
                target.voters.insert(id);
            }
            Self::Demote { .. } => {
                if !target.voters.remove(&id) {
                    return Err(ChangeRefusal::NotVoter(id));
                }
                target.learners.insert(id);
            }
            Self::Remove { .. } => {
                target.voters.remove(&id);
                target.learners.remove(&id);
                target.members.remove(&id);
            }
            Self::Record { member, .. } => {
                target.members.insert(id, member.clone());
            }
        }
        Ok(())
    }
}

impl Configuration {
    /// Whether decisions need a majority of both the old and the new voters.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// The configuration that follows this joint one.
    pub fn left(&self) -> Self {
        let version = self.version + 1;
        let mut next = Self { version, outgoing: Default::default(), ..self.clone() };
        let replicas = next.replicas();
        next.members.retain(|id, _| replicas.contains(id));
        next
    }

    /// The next configuration towards the result of `change`: the result itself, or a joint one.
    /// `self` is not joint.
    pub(crate) fn changed_by(
        &self,
        change: &ConfigurationChange,
        members_max: usize,
    ) -> Result<Self, ChangeRefusal> {
        let mut target = self.clone();
        for step in &change.steps {
            step.apply(&mut target)?;
        }
        if target == *self {
            return Err(ChangeRefusal::Unchanged);
        }
        if target.voters.is_empty() {
            return Err(ChangeRefusal::NoVoters);
        }
        if target.members.len() > members_max {
            return Err(ChangeRefusal::TooMany);
        }
        target.version += 1;
        let voters_changed = self.voters.symmetric_difference(&target.voters).count();
        if voters_changed > 1 || change.always_joint {
            target.outgoing = self.voters.clone();
            // Removed voters stay members until the joint configuration is left.
            for id in &self.voters {
                let member = self.members.get(id).cloned().unwrap_or_default();
                target.members.entry(*id).or_insert(member);
            }
        }
        Ok(target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use alloc::collections::BTreeSet;
    use alloc::vec;

    use proptest::prelude::*;

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().map(|&id| NodeId(id)).collect()
    }

    fn change(steps: Vec<MemberChange>) -> ConfigurationChange {
        ConfigurationChange { steps, ..ConfigurationChange::default() }
    }

    fn add(id: u64) -> MemberChange {
        MemberChange::AddVoter { id: NodeId(id), member: Member::default() }
    }

    fn learn(id: u64) -> MemberChange {
        MemberChange::AddLearner { id: NodeId(id), member: Member::default() }
    }

    fn remove(id: u64) -> MemberChange {
        MemberChange::Remove { id: NodeId(id) }
    }

    fn of(ids: &[u64]) -> Configuration {
        Configuration::of_voters(ids.iter().map(|&id| NodeId(id)))
    }

    #[test]
    fn one_voter_more_or_less_needs_no_joint_configuration() {
        for steps in [vec![add(4)], vec![remove(3)], vec![add(4), learn(5)]] {
            let next = of(&[1, 2, 3]).changed_by(&change(steps), 9).unwrap();
            assert!(!next.is_joint());
        }
        let joint = ConfigurationChange { always_joint: true, ..change(vec![add(4)]) };
        assert!(of(&[1, 2, 3]).changed_by(&joint, 9).unwrap().is_joint());
    }

    #[test]
    fn a_replaced_voter_stays_until_the_joint_configuration_is_left() {
        let next = of(&[1, 2, 3]).changed_by(&change(vec![add(4), remove(3)]), 9).unwrap();
        assert_eq!((&next.voters, &next.outgoing), (&set(&[1, 2, 4]), &set(&[1, 2, 3])));
        assert_eq!(next.replicas(), set(&[1, 2, 3, 4]));
        assert!(next.members.contains_key(&NodeId(3)));
        assert_eq!(next.left(), Configuration { version: 2, ..of(&[1, 2, 4]) });
    }

    /// A demoted voter still votes in the outgoing half until the joint configuration is left. It
    /// receives the log all along.
    #[test]
    fn a_demoted_voter_learns_on() {
        let demote = MemberChange::Demote { id: NodeId(3) };
        let next = of(&[1, 2, 3]).changed_by(&change(vec![demote, add(4)]), 9).unwrap();
        assert!(next.is_voter(NodeId(3)) && next.learners.contains(&NodeId(3)));
        let left = next.left();
        assert!(!left.is_voter(NodeId(3)) && left.learners.contains(&NodeId(3)));
    }

    #[test]
    fn invalid_changes_are_refused() {
        let promote = |id| MemberChange::Promote { id: NodeId(id) };
        let demote = |id| MemberChange::Demote { id: NodeId(id) };
        let table = [
            (vec![add(1)], ChangeRefusal::Member(NodeId(1))),
            (vec![learn(3)], ChangeRefusal::Member(NodeId(3))),
            (vec![remove(9)], ChangeRefusal::NotMember(NodeId(9))),
            (vec![promote(1)], ChangeRefusal::NotLearner(NodeId(1))),
            (vec![learn(4), demote(4)], ChangeRefusal::NotVoter(NodeId(4))),
            (vec![remove(1), remove(2), remove(3)], ChangeRefusal::NoVoters),
            (vec![demote(1), demote(2), demote(3)], ChangeRefusal::NoVoters),
            (vec![learn(4), remove(4)], ChangeRefusal::Unchanged),
            (vec![add(4), add(5)], ChangeRefusal::TooMany),
        ];
        for (steps, expected) in table {
            let refused = of(&[1, 2, 3]).changed_by(&change(steps.clone()), 4);
            assert_eq!(refused, Err(expected), "{steps:?}");
        }
    }

    proptest! {
        /// For any change, successive configurations never have disjoint majorities, and the last
        /// one is the requested one.
        #[test]
        fn neighbouring_configurations_share_a_member_of_every_quorum(
            voters in proptest::collection::btree_set(1u64..7, 1..6),
            kinds in proptest::collection::vec((0u8..5, 1u64..8), 1..5),
            always_joint: bool,
        ) {
            let old = Configuration::of_voters(voters.iter().map(|&id| NodeId(id)));
            let steps = kinds.iter().map(|&(kind, id)| match kind {
                0 => add(id),
                1 => learn(id),
                2 => MemberChange::Promote { id: NodeId(id) },
                3 => MemberChange::Demote { id: NodeId(id) },
                _ => remove(id),
            });
            let change = ConfigurationChange { always_joint, ..change(steps.collect()) };
            let Ok(next) = old.changed_by(&change, 9) else { return Ok(()) };
            let mut way = vec![old, next.clone()];
            if next.is_joint() {
                way.push(next.left());
            }
            for pair in way.windows(2) {
                for quorum in 0u32..1 << 8 {
                    let of_first = |id: NodeId| quorum >> id.0 & 1 == 1;
                    let first = crate::quorum::is_quorum(&pair[0], of_first);
                    let second = crate::quorum::is_quorum(&pair[1], |id| !of_first(id));
                    prop_assert!(!(first && second), "{pair:?} {quorum:b}");
                }
            }
            let last = &way[way.len() - 1];
            prop_assert!(!last.is_joint() && last.voters.is_disjoint(&last.learners));
            prop_assert!(last.replicas().iter().all(|id| last.members.contains_key(id)));
        }
    }
}
