//! Changes the cluster's members. An operator requests random changes from any member. At the end
//! of a run, every member becomes a voter.

use std::sync::Arc;

use quorate_raft::{
    Configuration, ConfigurationChange, Member as Attributes, MemberChange, Node, NodeId,
    Replication,
};

use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::focus::Focus;
use crate::member::{Input, Life, Member};
use crate::schedule::Place;
use crate::simulation::Simulation;
use crate::violation::Checker;
use crate::workload::Workload;

/// The context of a learner that the leader should promote.
const TO_BE_PROMOTED: &[u8] = b"voter";

/// The attributes of such a learner after its promotion.
pub(crate) fn promoted(member: &Attributes) -> Option<Attributes> {
    let context = Arc::default();
    (*member.context == *TO_BE_PROMOTED).then(|| Attributes { context, ..member.clone() })
}

impl<W: Workload> Simulation<W> {
    /// Whether leaders record the incarnation of each member, which plain Raft does not.
    pub(crate) fn records_incarnations(&self) -> bool {
        self.options.raft.entry_on_election && self.workload.keeps_attributes()
    }

    /// Whether members that lost their disks regain their votes. That takes heartbeat messages.
    pub(crate) fn reinstates(&self) -> bool {
        self.workload.focus() == Some(Focus::Repairs)
            && self.options.raft.replication == Replication::Immediate
    }

    /// Whether the configuration has the current incarnation of every member.
    fn is_recorded(&self, configuration: &Configuration) -> bool {
        let is_recorded = |member: &Member<W>| {
            if self.reinstates() && member.disks_lost > 0 {
                let votes = |life: &Life<W>| !life.replica().node().is_quarantined();
                return !member.may_be_quarantined() && member.life.as_ref().is_some_and(votes);
            }
            let known = configuration.members.get(&member.id);
            known.is_some_and(|known| known.incarnation == member.incarnation)
        };
        !self.records_incarnations() || self.members.iter().all(is_recorded)
    }

    /// Requests a random change from this member.
    pub(crate) fn change_members(&mut self, place: Place) {
        const EXPECTING_PERMILLE: u64 = 100;
        const JOINT_PERMILLE: u64 = 200;
        let Some(life) = &self.members[place].life else { return };
        let configuration = life.replica().node().configuration().clone();
        let count = 1 + self.fault_rng.position(self.options.faults.change_steps_max);
        let mut steps: Vec<MemberChange> = Vec::new();
        for _ in 0..count {
            let other = &self.members[self.fault_rng.position(self.members.len())];
            // Abandoned members never return to the group.
            let (id, is_known) = (other.id, other.recoveries == self.recoveries);
            if is_known && steps.iter().all(|step| step.member() != id) {
                steps.push(self.step_for(id, &configuration));
            }
        }
        let expects = self.fault_rng.chance(EXPECTING_PERMILLE);
        let expected = expects.then(|| self.fault_rng.below(configuration.version + 2));
        let always_joint = self.fault_rng.chance(JOINT_PERMILLE);
        self.counters.count(Counter::ChangesAsked);
        self.note(format_args!("{} is asked for {steps:?}", self.id_of(place)));
        let change = ConfigurationChange { expected, steps, always_joint };
        self.push_input(place, Input::Change(change));
    }

    fn step_for(&mut self, id: NodeId, configuration: &Configuration) -> MemberChange {
        const SENSELESS_PERMILLE: u64 = 50;
        let member = Attributes::default();
        let either = self.fault_rng.chance(500);
        if self.fault_rng.chance(SENSELESS_PERMILLE) {
            let promotes = self.fault_rng.position(2) == 0;
            return if promotes {
                MemberChange::Promote { id }
            } else {
                MemberChange::Demote { id }
            };
        }
        if configuration.voters.contains(&id) {
            if either { MemberChange::Remove { id } } else { MemberChange::Demote { id } }
        } else if configuration.members.contains_key(&id) {
            if either { MemberChange::Promote { id } } else { MemberChange::Remove { id } }
        } else if either {
            MemberChange::AddVoter { id, member }
        } else {
            let promotes = self.fault_rng.chance(500) && self.workload.keeps_attributes();
            let context = if promotes { TO_BE_PROMOTED } else { b"" };
            let member = Attributes { context: context.into(), ..member };
            MemberChange::AddLearner { id, member }
        }
    }

    /// Makes every member a voter, and waits until the leader has recorded their incarnations.
    pub(crate) fn make_all_voters(&mut self) -> Verdict {
        const RETRY_MS: u64 = 100;
        let are_in = self.poll(RETRY_MS, 0, |simulation| {
            let Some((place, configuration)) = simulation.leading() else { return Ok(false) };
            if configuration.is_joint() {
                return Ok(false);
            }
            let steps = simulation.missing_steps(&configuration);
            if steps.is_empty() {
                return Ok(simulation.is_recorded(&configuration));
            }
            simulation.push_input(place, Input::change_of(steps));
            Ok(false)
        })?;
        Checker::Liveness.require(are_in, || {
            format!("some members could not become voters: {:?}", self.leading())
        })
    }

    /// The leader of the latest term, and its configuration.
    pub(crate) fn leading(&self) -> Option<(Place, Configuration)> {
        let node = |place: Place| Some(self.members[place].life.as_ref()?.replica().node());
        let leaders = (0..self.members.len()).filter(|&place| self.members[place].leads());
        let latest = leaders.max_by_key(|&place| node(place).map(Node::term))?;
        Some((latest, node(latest)?.configuration().clone()))
    }

    /// The steps that would make every member a voter.
    pub(crate) fn missing_steps(&self, configuration: &Configuration) -> Vec<MemberChange> {
        let ids = self.members.iter().map(|member| member.id);
        let missing = ids.filter(|id| !configuration.voters.contains(id)).map(|id| {
            if configuration.members.contains_key(&id) {
                MemberChange::Promote { id }
            } else {
                MemberChange::AddVoter { id, member: Attributes::default() }
            }
        });
        missing.collect()
    }
}
