//! Keeps a group's membership current. A leader records the incarnation of each member and promotes
//! learners that are to be voters. A removed member stops.
//!
//! The recorded incarnation identifies a disk. If a member returns with an empty disk and does not
//! know it, every member that reads the log notices. Until it is recorded, shortly after a member's
//! first start, only members that were connected to it would notice.
//!
//! A member that knows of its loss is quarantined, until the leader records a number that is derived
//! from its incarnation. That entry reinstates it (`quorate_raft::quarantine`).

use std::collections::BTreeMap;

use quorate_raft::{
    Configuration, ConfigurationChange, Member, MemberChange, Millis, Node, NodeId, ProposalOutcome,
};

use super::{HostConfig, Reinstatement, StopCause};

/// Milliseconds between two automatic changes.
const AUTOMATIC_CHANGE_PAUSE_MS: u64 = 500;
/// Milliseconds that a removed member continues, so that the others learn that it knows.
const LINGER_MS: u64 = 2000;

/// What a host knows about its group's members.
#[derive(Debug)]
pub(super) struct Membership {
    member: NodeId,
    promoted: fn(&Member) -> Option<Member>,
    is_reborn: fn(u64) -> bool,
    pub(super) numbers: Option<Reinstatement>,
    pub(super) reinstates: bool,
    /// The latest configuration, committed or not.
    configuration: Configuration,
    /// The incarnation with which each member last connected, including this one.
    pub(super) incarnations: BTreeMap<NodeId, u64>,
    /// The automatic change under way, by its sequence number.
    pub(super) automatic_change: Option<u64>,
    automatic_change_not_before: Millis,
    /// The learner whose promotion was last tried.
    promoted_last: NodeId,
    /// Another member reported that this one was removed.
    pub(super) is_disowned: bool,
    /// Whether a configuration since the start has named this member.
    was_in_force: bool,
    /// Whether a committed configuration has named this member. Without one, a configuration that
    /// lacks this member may be older than its joining.
    was_member: bool,
    leaves_at: Option<Millis>,
}

impl Membership {
    pub(super) fn new(member: NodeId, config: HostConfig) -> Self {
        let HostConfig { incarnation, committed, promoted, is_reborn, .. } = config;
        Self {
            member,
            promoted,
            is_reborn,
            numbers: None,
            reinstates: false,
            configuration: Configuration::default(),
            incarnations: BTreeMap::from([(member, incarnation)]),
            automatic_change: None,
            automatic_change_not_before: Millis(0),
            promoted_last: NodeId(0),
            is_disowned: false,
            was_in_force: false,
            was_member: committed.members.contains_key(&member),
            leaves_at: None,
        }
    }

    /// Handles a new configuration, committed or not.
    pub(super) fn in_force(&mut self, configuration: Configuration) {
        let members = &configuration.members;
        let leaves = |id| id != self.member && self.configuration.members.contains_key(&id);
        // The log outweighs an earlier connection, unless that reported a lost disk.
        self.incarnations.retain(|id, heard| match members.get(id) {
            Some(known) => {
                known.incarnation == 0 || known.incarnation == *heard || (self.is_reborn)(*heard)
            }
            // A peer may connect before this member has the entry that adds it.
            None => !leaves(*id),
        });
        self.configuration = configuration;
        self.was_in_force |= self.configuration.members.contains_key(&self.member);
    }

    /// Handles a committed configuration. Returns whether it is the first without this member.
    pub(super) fn committed(&mut self, configuration: &Configuration, now: Millis) -> bool {
        if configuration.members.contains_key(&self.member) {
            self.was_member = true;
            self.leaves_at = None;
            return false;
        }
        let leaves = self.was_member && self.leaves_at.is_none();
        if leaves {
            self.leaves_at = Some(now.after(LINGER_MS));
        }
        leaves
    }

    /// The next automatic change. There is one at a time, and a failed one is tried again.
    pub(super) fn take_automatic_change(&mut self, now: Millis) -> Option<ConfigurationChange> {
        if !self.may_change(now) {
            return None;
        }
        let mut steps: Vec<_> = self.unrecorded().collect();
        if steps.is_empty() {
            steps = self.promotion()?;
        }
        let expected = Some(self.configuration.version);
        Some(ConfigurationChange { expected, steps, always_joint: false })
    }

    fn may_change(&self, now: Millis) -> bool {
        let settled = !self.configuration.is_joint() && self.automatic_change.is_none();
        settled && now >= self.automatic_change_not_before
    }

    /// The members that have lost a disk, each with the number that reinstates its current one.
    fn reborn(&self) -> impl Iterator<Item = (NodeId, &Member, u64)> {
        let reborn = self.incarnations.iter().filter(|(_, heard)| (self.is_reborn)(**heard));
        reborn.filter_map(|(&id, &heard)| {
            Some((id, self.configuration.members.get(&id)?, (self.numbers?.reinstated)(heard)))
        })
    }

    /// The members whose current disks the log has reinstated.
    pub(super) fn reinstated(&self) -> impl Iterator<Item = NodeId> {
        self.reborn().filter(|(_, known, number)| known.incarnation == *number).map(|(id, ..)| id)
    }

    /// The change that reinstates a member, if the core allows it.
    pub(super) fn reinstatement(&self, now: Millis, node: &Node) -> Option<ConfigurationChange> {
        if !self.reinstates || !self.may_change(now) {
            return None;
        }
        let mut waiting =
            self.reborn().filter(|(id, known, _)| !self.is_outdated(self.incarnations[id], known));
        let (id, known, incarnation) = waiting.find(|(id, ..)| node.may_reinstate(*id))?;
        let steps =
            vec![MemberChange::Record { id, member: Member { incarnation, ..known.clone() } }];
        let expected = Some(self.configuration.version);
        Some(ConfigurationChange { expected, steps, always_joint: false })
    }

    /// A peer has lost its disk, so the entry that reinstated that disk no longer counts.
    pub(super) fn peer_reborn(&mut self, peer: NodeId) {
        if self.numbers.is_some() {
            self.incarnations.remove(&peer);
        }
    }

    /// Whether the log has reinstated this disk, or knows a later one.
    fn is_outdated(&self, heard: u64, known: &Member) -> bool {
        let numbers = self.numbers.filter(|_| (self.is_reborn)(heard));
        numbers.is_some_and(|Reinstatement { reinstated, is_replaced_by }| {
            reinstated(heard) == known.incarnation || is_replaced_by(heard, known.incarnation)
        })
    }

    fn unrecorded(&self) -> impl Iterator<Item = MemberChange> {
        self.configuration.members.iter().filter_map(|(&id, known)| {
            let incarnation = *self.incarnations.get(&id)?;
            let member = Member { incarnation, context: known.context.clone() };
            // Hosts without incarnations use 0.
            (incarnation != 0 && member != *known && !self.is_outdated(incarnation, known))
                .then_some(MemberChange::Record { id, member })
        })
    }

    /// Tries learners in turn, since only the core knows which have caught up.
    fn promotion(&mut self) -> Option<Vec<MemberChange>> {
        let Configuration { learners, members, .. } = &self.configuration;
        let mut waiting =
            learners.iter().filter_map(|&id| Some((id, (self.promoted)(members.get(&id)?)?)));
        let first = waiting.clone().next()?;
        let turn = waiting.find(|&(id, _)| id > self.promoted_last);
        let (id, member) = turn.unwrap_or(first);
        self.promoted_last = id;
        Some(vec![MemberChange::Promote { id }, MemberChange::Record { id, member }])
    }

    /// A proposal ended; it may be the automatic change.
    pub(super) fn automatic_change_ended(
        &mut self,
        sequence: u64,
        outcome: ProposalOutcome,
        now: Millis,
    ) {
        if self.automatic_change == Some(sequence) {
            self.automatic_change = None;
            // A founder that connects a moment after the others must not wait for its record.
            let awaits_member = self.configuration.members.values().any(|it| it.incarnation == 0);
            if !(awaits_member && matches!(outcome, ProposalOutcome::Committed(_))) {
                self.automatic_change_not_before = now.after(AUTOMATIC_CHANGE_PAUSE_MS);
            }
        }
    }

    /// Why the member must stop now, if it must.
    pub(super) fn stop_cause(&self, now: Millis) -> Option<StopCause> {
        match self.leaves_at {
            Some(at) => (at <= now).then_some(StopCause::Removed),
            None if !self.is_disowned => None,
            // Its own log contains the removal, and the peer's report shows that it is committed.
            None if self.was_in_force && !self.configuration.members.contains_key(&self.member) => {
                Some(StopCause::Removed)
            }
            None => Some(StopCause::Disowned),
        }
    }

    /// When `stop_cause` changes without an event. Automatic changes need no timer: leaders wake
    /// often.
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.leaves_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: NodeId = NodeId(1);
    const REBORN: u64 = 1 << 32;

    fn of(ids: &[u64]) -> Configuration {
        Configuration::of_voters(ids.iter().map(|&id| NodeId(id)))
    }

    /// The context of learners that are to become voters.
    const TO_BE_PROMOTED: &[u8] = b"voter";

    fn promoted(member: &Member) -> Option<Member> {
        let context = b"".as_slice().into();
        (&*member.context == TO_BE_PROMOTED).then(|| Member { context, ..member.clone() })
    }

    fn started(committed: Configuration) -> Membership {
        let is_reborn = |incarnation| incarnation >= REBORN;
        let config = HostConfig { boot: 0, incarnation: 11, committed, promoted, is_reborn };
        Membership::new(OWN, config)
    }

    fn membership(ids: &[u64]) -> Membership {
        let mut membership = started(Configuration::default());
        membership.in_force(of(ids));
        membership
    }

    #[test]
    fn incarnations_are_recorded_at_once_and_once() {
        let mut membership = started(Configuration::default());
        // Peers connect before the first configuration is known.
        membership.incarnations.insert(NodeId(3), 33);
        membership.incarnations.insert(NodeId(9), 99);
        membership.in_force(of(&[1, 2, 3]));
        let change = membership.take_automatic_change(Millis(0)).expect("two are new");
        let ids: Vec<_> = change.steps.iter().map(MemberChange::member).collect();
        assert_eq!((ids, change.expected), (vec![NodeId(1), NodeId(3)], Some(0)));
        membership.automatic_change = Some(7);
        assert_eq!(membership.take_automatic_change(Millis(0)), None);
        membership.automatic_change_ended(8, ProposalOutcome::Unknown, Millis(0));
        assert_eq!(membership.take_automatic_change(Millis(0)), None);
        membership.automatic_change_ended(7, ProposalOutcome::Unknown, Millis(0));
        assert_eq!(membership.take_automatic_change(Millis(AUTOMATIC_CHANGE_PAUSE_MS - 1)), None);
        assert_eq!(
            membership.take_automatic_change(Millis(AUTOMATIC_CHANGE_PAUSE_MS)),
            Some(change)
        );
        let mut recorded = of(&[1, 2, 3]);
        for (id, incarnation) in [(1, 11), (3, 33)] {
            let member = Member { incarnation, ..Member::default() };
            recorded.members.insert(NodeId(id), member);
        }
        membership.in_force(recorded.clone());
        assert_eq!(membership.take_automatic_change(Millis(AUTOMATIC_CHANGE_PAUSE_MS)), None);
        recorded.members.insert(NodeId(9), Member::default());
        membership.in_force(recorded);
        let change = membership
            .take_automatic_change(Millis(AUTOMATIC_CHANGE_PAUSE_MS))
            .expect("one is new");
        assert_eq!(change.steps.iter().map(MemberChange::member).collect::<Vec<_>>(), [NodeId(9)]);
    }

    /// A leader that does not know of a member's loss must not restore the old incarnation.
    #[test]
    fn the_log_outweighs_earlier_connections_but_not_a_loss() {
        const REBORN_OF_2: u64 = REBORN + 2;
        let recorded = |incarnation_of_2| {
            let mut configuration = of(&[1, 2]);
            for (id, incarnation) in [(1, 11), (2, incarnation_of_2)] {
                let member = Member { incarnation, ..Member::default() };
                configuration.members.insert(NodeId(id), member);
            }
            configuration
        };
        let mut membership = membership(&[1, 2]);
        membership.incarnations.insert(NodeId(2), 22);
        membership.in_force(recorded(REBORN_OF_2));
        assert_eq!(membership.take_automatic_change(Millis(0)), None);
        // A connection that reports a loss outweighs the log.
        membership.incarnations.insert(NodeId(2), REBORN_OF_2);
        membership.in_force(recorded(22));
        let change = membership.take_automatic_change(Millis(0)).expect("a loss to be recorded");
        assert_eq!(change.steps.iter().map(MemberChange::member).collect::<Vec<_>>(), [NodeId(2)]);
    }

    #[test]
    fn learners_that_are_to_be_voters_take_turns() {
        let mut configuration = of(&[1]);
        configuration.members.get_mut(&OWN).expect("a member").incarnation = 11;
        for (id, context) in [(2, TO_BE_PROMOTED), (3, b"learner"), (4, TO_BE_PROMOTED)] {
            configuration.learners.insert(NodeId(id));
            let member = Member { incarnation: id, context: context.into() };
            configuration.members.insert(NodeId(id), member);
        }
        let mut membership = started(Configuration::default());
        membership.in_force(configuration);
        for turn in [2, 4, 2] {
            let change = membership.take_automatic_change(Millis(0)).expect("two wait");
            let id = NodeId(turn);
            let member = Member { incarnation: turn, context: b"".as_slice().into() };
            let expected = [MemberChange::Promote { id }, MemberChange::Record { id, member }];
            assert_eq!(change.steps, expected);
        }
    }

    /// The log that a joining member receives begins before it was a member.
    #[test]
    fn a_joining_member_ignores_earlier_configurations() {
        let mut membership = membership(&[2, 3]);
        assert!(!membership.committed(&of(&[2, 3]), Millis(0)));
        assert_eq!(membership.stop_cause(Millis(u64::MAX)), None);
        membership.committed(&of(&[1, 2, 3]), Millis(1));
        assert!(membership.committed(&of(&[2, 3]), Millis(2)));
        assert!(!membership.committed(&of(&[2]), Millis(3)));
        assert_eq!(membership.next_deadline(), Some(Millis(2 + LINGER_MS)));
        assert_eq!(membership.stop_cause(Millis(1 + LINGER_MS)), None);
        assert_eq!(membership.stop_cause(Millis(2 + LINGER_MS)), Some(StopCause::Removed));
    }

    /// After a restart, earlier entries are not applied again.
    #[test]
    fn a_restarted_member_notices_its_removal() {
        let mut membership = started(of(&[1, 2, 3]));
        membership.committed(&of(&[2, 3]), Millis(2));
        assert_eq!(membership.stop_cause(Millis(2 + LINGER_MS)), Some(StopCause::Removed));
    }

    /// The leader stepped down before it could report the removal as committed.
    #[test]
    fn a_removal_in_the_log_counts_once_a_peer_confirms_it() {
        let mut membership = membership(&[1, 2, 3]);
        membership.in_force(of(&[2, 3]));
        assert_eq!(membership.stop_cause(Millis(1)), None);
        membership.is_disowned = true;
        assert_eq!(membership.stop_cause(Millis(1)), Some(StopCause::Removed));
        // A member that finds its removal in the log at its start was away.
        let mut away = started(Configuration::default());
        away.in_force(of(&[2, 3]));
        away.is_disowned = true;
        assert_eq!(away.stop_cause(Millis(1)), Some(StopCause::Disowned));
    }

    #[test]
    fn one_report_of_its_removal_stops_a_member() {
        let mut away = membership(&[1, 2, 3]);
        away.is_disowned = true;
        assert_eq!(away.stop_cause(Millis(1)), Some(StopCause::Disowned));
        let mut leaving = membership(&[1, 2, 3]);
        leaving.committed(&of(&[1, 2, 3]), Millis(1));
        leaving.committed(&of(&[2, 3]), Millis(2));
        leaving.is_disowned = true;
        assert_eq!(leaving.stop_cause(Millis(3)), None);
        assert_eq!(leaving.stop_cause(Millis(2 + LINGER_MS)), Some(StopCause::Removed));
    }
}
