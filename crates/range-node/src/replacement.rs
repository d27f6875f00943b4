//! Finds the copies that the cluster has lost with this node's former disk, and is still replacing.
//!
//! Until they exist, a stop of another node costs a quorum. No other node can signal that, because
//! readiness also routes clients. So the new node stays unready, wherever the copies go.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_range_cluster::Node;
use quorate_range_placement::planner::{self, Cause};
use quorate_range_placement::{Action, NodeNumber, NodeState, RangeId, Roster, Survey};
use tokio::time::{Instant, sleep};

use crate::shared::Shared;

const PAUSE_MIN: Duration = Duration::from_millis(500);
/// A survey costs each node time for each range.
const PAUSE_PER_RANGE: Duration = Duration::from_millis(3);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A range that cannot be copied for this long is lost or blocked, and not merely in an election.
const PATIENCE: Duration = Duration::from_secs(5);

/// What the node still waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Replacement {
    /// No survey has shown that yet.
    Unknown,
    Missing {
        ranges: usize,
    },
    /// Only copies that the cluster cannot make now. Clients may come, but no other node may stop.
    Blocked {
        ranges: usize,
    },
    /// Nothing.
    #[default]
    Done,
}

/// The copies for which a node answers.
#[derive(Clone, Copy)]
pub(crate) struct Duty {
    own: NodeNumber,
    /// It has come empty to a cluster that has given up nodes. Their ranges no longer name them, but
    /// have too few voters.
    follows_recovery: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Shortfall {
    /// The ranges that get a copy.
    ranges: usize,
    /// Whether others may lack one, but cannot get it now.
    has_blocked: bool,
    /// The ranges that cannot get a copy now, and still have a voter on the lost disk.
    stuck: usize,
}

impl Duty {
    /// Call it before the node can receive a replica.
    pub(crate) fn of(node: &Node) -> Option<Self> {
        let roster = node.roster();
        let follows_recovery = roster.recovered > 0 && node.states().all().is_empty();
        Some(Self { own: node.process().node, follows_recovery }).filter(|duty| duty.lasts(&roster))
    }

    fn lasts(self, roster: &Roster) -> bool {
        self.follows_recovery || !self.predecessors(roster).is_empty()
    }

    /// The roster lists a lost node until no range names it, so this outlasts a restart.
    fn predecessors(self, roster: &Roster) -> Vec<NodeNumber> {
        let address = roster.node(self.own).map(|own| &own.address);
        let lost = roster.nodes.iter().filter(|node| node.state == NodeState::Lost);
        lost.filter(|node| Some(&node.address) == address).map(|node| node.number).collect()
    }

    /// `None` while the system range has no leader, as in the moment before the peers answer.
    fn shortfall(self, survey: &Survey) -> Option<Shortfall> {
        survey.ranges.first().filter(|range| range.descriptor.id == RangeId::SYSTEM)?.leader?;
        let (plan, predecessors) = (planner::plan(survey), self.predecessors(&survey.roster));
        let obstacles = plan.obstacles.iter().filter(|obstacle| {
            obstacle.node.is_some_and(|node| predecessors.contains(&node))
                && obstacle.cause != Cause::NodeAway(self.own)
        });
        let blocked = BTreeSet::from_iter(obstacles.map(|obstacle| obstacle.range));
        let steps = plan.steps.iter().chain(&survey.steps);
        let growth = steps.filter(|step| matches!(step.action, Action::Move { add: Some(_), .. }));
        let growing = BTreeSet::from_iter(growth.map(|step| step.range.id));

        // A range that no node reports may still name the lost disk.
        let stuck = if predecessors.is_empty() { 0 } else { survey.gaps.len() };
        let mut shortfall = Shortfall { ranges: 0, has_blocked: !survey.gaps.is_empty(), stuck };
        for report in &survey.ranges {
            let range = &*report.descriptor;
            let gets_copy = if range.voters().any(|node| predecessors.contains(&node)) {
                let can_copy = report.leader.is_some() && !blocked.contains(&range.id);
                shortfall.stuck += usize::from(!can_copy);
                can_copy
            } else if self.follows_recovery
                && range.voters().count() < planner::rule_of(survey, range).replicas
            {
                growing.contains(&range.id)
            } else {
                continue;
            };
            shortfall.ranges += usize::from(gets_copy);
            shortfall.has_blocked |= !gets_copy;
        }
        Some(shortfall)
    }

    /// Keeps the state's [`Replacement`] current, until no copy can be missing any more.
    pub(crate) async fn watch(mut self, shared: Arc<Shared>, node: Node) {
        let mut patient_until = Instant::now() + PATIENCE;
        while self.lasts(&node.roster()) {
            let survey = node.survey().await;
            match self.shortfall(&survey) {
                None => patient_until = Instant::now() + PATIENCE,
                Some(Shortfall { ranges: ranges @ 1.., .. }) => {
                    patient_until = Instant::now() + PATIENCE;
                    shared.state().replacement = Replacement::Missing { ranges };
                }
                Some(Shortfall { has_blocked: true, .. }) if Instant::now() < patient_until => {}
                Some(Shortfall { stuck, .. }) => {
                    // A later lack of voters has another cause, such as a new rule.
                    self.follows_recovery = false;
                    shared.state().replacement = match stuck {
                        0 => Replacement::Done,
                        ranges => Replacement::Blocked { ranges },
                    };
                }
            }
            let ranges = u32::try_from(survey.ranges.len()).unwrap_or(u32::MAX);
            sleep(PAUSE_PER_RANGE.saturating_mul(ranges).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
        shared.state().replacement = Replacement::Done;
    }
}

#[cfg(test)]
mod tests {
    use quorate_range_placement::{Descriptor, NodeReport, Presence, RangeReport, ReplicaId};

    use super::*;
    use crate::founding::cluster_of;
    use crate::founding::tests::waiting;

    const NEW: NodeNumber = NodeNumber(4);

    /// Node 4 has the address of the lost node 3. Both ranges have these voters.
    fn survey(voters: &[u32]) -> Survey {
        let mut roster = cluster_of(7, &[1, 2, 3, 4].map(|node| waiting(node, &[])));
        let records = &mut Arc::make_mut(&mut roster).nodes;
        (records[2].state, records[3].address) = (NodeState::Lost, records[2].address.clone());
        let replicas = voters.iter().map(|&node| ReplicaId { node: NodeNumber(node), added: 0 });
        let ranges =
            [Descriptor::clone(&roster.system), roster.first_range()].map(|range| RangeReport {
                descriptor: Descriptor { replicas: replicas.clone().collect(), ..range }.into(),
                term: 1,
                bytes: 1 << 20,
                is_merging: false,
                leader: Some(NodeNumber(1)),
                requests_per_second: 0,
                calm_ms: 0,
                is_divergent: false,
                usage: quorate_range_placement::RangeUsage::default(),
            });
        let answers = |node| (NodeNumber(node), Presence::Answers(NodeReport::default()));
        let (policy, gaps, steps) = Default::default();
        let (nodes, ranges) = ([1, 2, 4].map(answers).into(), ranges.into());
        Survey { roster, policy, nodes, ranges, gaps, steps, range_bytes_max: 64 << 20 }
    }

    fn missing(own: NodeNumber, survey: &Survey) -> Option<usize> {
        Some(Duty { own, follows_recovery: false }.shortfall(survey)?.ranges)
    }

    #[test]
    fn only_the_successor_waits_and_only_for_its_predecessor() {
        assert_eq!(missing(NEW, &survey(&[1, 2, 3])), Some(2));
        assert_eq!(missing(NodeNumber(2), &survey(&[1, 2, 3])), Some(0));
        let mut replaced = survey(&[1, 2, 4]);
        assert_eq!(missing(NEW, &replaced), Some(0));
        replaced.nodes.insert(NodeNumber(2), Presence::Silent(u64::MAX));
        assert_eq!(missing(NEW, &replaced), Some(0));
    }

    #[test]
    fn a_copy_that_cannot_be_made_does_not_count() {
        let mut damaged = survey(&[1, 2, 3]);
        damaged.ranges[1].leader = None;
        assert_eq!(missing(NEW, &damaged), Some(1));
        damaged.ranges[0].leader = None;
        assert_eq!(missing(NEW, &damaged), None);

        let mut small_disk = survey(&[1, 2, 3]);
        let report = NodeReport { room_bytes: Some(0), ..NodeReport::default() };
        small_disk.nodes.insert(NEW, Presence::Answers(report));
        assert_eq!(missing(NEW, &small_disk), Some(0));

        let mut without_quorum = survey(&[1, 2, 3]);
        without_quorum.nodes.insert(NodeNumber(2), Presence::Silent(0));
        assert_eq!(missing(NEW, &without_quorum), Some(0));
    }

    #[test]
    fn a_copy_that_waits_for_another_node_is_still_owed() {
        let mut without_quorum = survey(&[1, 2, 3]);
        without_quorum.nodes.insert(NodeNumber(2), Presence::Silent(0));
        let stuck = |own| Duty { own, follows_recovery: false }.shortfall(&without_quorum);
        assert_eq!([NEW, NodeNumber(1)].map(|own| stuck(own).unwrap().stuck), [2, 0]);

        let mut unreported = survey(&[1, 2, 4]);
        unreported.gaps.extend(unreported.ranges.pop().map(|range| range.descriptor.span.clone()));
        let duty = Duty { own: NEW, follows_recovery: false };
        assert_eq!(duty.shortfall(&unreported).unwrap().stuck, 1);
    }

    #[test]
    fn after_a_recovery_it_waits_for_the_missing_voters() {
        let duty = Duty { own: NEW, follows_recovery: true };
        for (voters, ranges) in [(&[1][..], 2), (&[1, 4], 2), (&[1, 2, 4], 0)] {
            let expected = Shortfall { ranges, has_blocked: false, stuck: 0 };
            assert_eq!(duty.shortfall(&survey(voters)), Some(expected));
        }
        assert_eq!(missing(NEW, &survey(&[1])), Some(0));
    }
}
