//! A plan in the making. The shares of its nodes include the running and the planned steps, while its
//! ranges keep the voters that the survey found.
//!
//! Nodes 4 and 5 are both empty, and a hundred ranges need a new replica. By the survey alone, each
//! would choose node 4. So each step adds its range to the receiver's share at once, and the next range
//! finds node 5 emptier.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::nodes::{Liveness, Measure, Nodes, Slot};
use super::rules::{crowding, effective_rule, permits};
use super::{Obstacle, STAGE_STEPS_MAX};
use crate::{Action, RangeId, RangeReport, Rule, Step, Survey};

/// A range is tiny below this fraction of the size at which it splits.
const TINY_DIVISOR: u64 = 16;
/// A range is idle below this fraction of the load at which it splits.
const IDLE_DIVISOR: u64 = 500;
/// Full ranges that must still fit on a node after an optional move. Without this margin, balance
/// would refill a disk that has just been relieved.
const HEADROOM_RANGES: u64 = 4;
/// Timestamps cost the system range's leader about this fraction of what all other ranges cost their leaders.
const TIMESTAMP_SOURCE_DIVISOR: u64 = 8;
/// Each of its other voters pays about this fraction, for confirming the leader's term.
const TIMESTAMP_VOTER_DIVISOR: u64 = 24;

pub(super) struct Draft<'a> {
    pub(super) survey: &'a Survey,
    pub(super) nodes: Nodes<'a>,
    /// In the order of the survey.
    pub(super) ranges: Vec<Range<'a>>,
    pub(super) steps: Vec<Step>,
    pub(super) obstacles: Vec<Obstacle>,
    /// The number of steps before the current stage.
    stage_start: usize,
}

pub(super) struct Range<'a> {
    pub(super) report: &'a RangeReport,
    pub(super) rule: Cow<'a, Rule>,
    pub(super) voters: Vec<Slot>,
    pub(super) learner: Option<Slot>,
    pub(super) leader: Option<Slot>,
    /// The measure that its replicas are placed by.
    pub(super) size_class: Measure,
    /// Whether it has a running or a planned step.
    pub(super) is_busy: bool,
    /// Whether balance must leave it alone.
    pub(super) is_pinned: bool,
    /// Requests a second; 0 if it is nearly idle.
    load: u64,
}

/// How much a move matters, and so how far it may fill a disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    Needed,
    Optional,
}

impl<'a> Draft<'a> {
    pub(super) fn new(survey: &'a Survey) -> Self {
        let mut nodes = Nodes::new(survey);
        let ranges = survey.ranges.iter().map(|it| Range::enter(survey, it, &mut nodes)).collect();
        let (steps, obstacles) = (Vec::new(), Vec::new());
        let mut draft = Self { survey, nodes, ranges, steps, obstacles, stage_start: 0 };

        let mut running = BTreeMap::new();
        for step in &survey.steps {
            running.insert(step.range.id, &step.action);
            if let Action::Merge(right) = &step.action {
                running.insert(right.id, &step.action);
            }
        }
        for (at, range) in survey.ranges.iter().enumerate() {
            if let Some(action) = running.get(&range.descriptor.id) {
                draft.anticipate(at, action);
            }
        }
        draft.charge_for_timestamps();
        draft.nodes.rank();
        draft
    }

    /// The system range works for the transactions of the whole cluster. So its voters count as leaders of a
    /// part of all ranges, and balance gives them fewer others.
    fn charge_for_timestamps(&mut self) {
        let Some((system, others)) = self.ranges.split_first() else { return };
        let is_relief = |node| self.nodes[node].is_serving() && !system.voters.contains(&node);
        if system.report.descriptor.id != RangeId::SYSTEM || !self.nodes.slots().any(is_relief) {
            return;
        }
        for measure in LEADER_MEASURES {
            let total =
                others.iter().map(|range| range.weight(measure)).fold(0, u64::saturating_add);
            for &voter in &system.voters {
                let is_source = system.leader == Some(voter);
                let divisor =
                    if is_source { TIMESTAMP_SOURCE_DIVISOR } else { TIMESTAMP_VOTER_DIVISOR };
                self.nodes[voter].gain(measure, total / divisor);
            }
        }
    }

    pub(super) fn begin_stage(&mut self) {
        self.stage_start = self.steps.len();
    }

    pub(super) fn is_stage_full(&self) -> bool {
        self.steps.len() - self.stage_start >= STAGE_STEPS_MAX
    }

    /// Adds a step for the range at this position, unless the stage is full.
    pub(super) fn push(&mut self, at: usize, action: Action) {
        let range = &self.ranges[at];
        let votes = |node| range.voters.iter().any(|&voter| self.nodes[voter].number == node);
        assert!(!range.is_busy, "a range takes one step at a time");
        assert!(self.has_quorum(range), "a range changes through its own log");
        match action {
            Action::Move { add: Some(node), .. } => assert!(!votes(node), "a node has one replica"),
            Action::Lead(node) => assert!(votes(node), "only a voter leads"),
            _ => {}
        }
        if !self.is_stage_full() {
            self.anticipate(at, &action);
            self.nodes.rank();
            self.steps.push(Step { range: Arc::clone(&self.ranges[at].report.descriptor), action });
        }
    }

    pub(super) fn movement(&self, add: Option<Slot>, remove: Option<Slot>) -> Action {
        let number = |slot| self.nodes[slot].number;
        Action::Move { add: add.map(number), remove: remove.map(number) }
    }

    pub(super) fn answering_voters(&self, range: &Range<'_>) -> usize {
        range.voters.iter().filter(|&&it| self.nodes[it].liveness == Liveness::Answers).count()
    }

    /// Whether every voter answers.
    pub(super) fn is_whole(&self, range: &Range<'_>) -> bool {
        self.answering_voters(range) == range.voters.len()
    }

    /// Whether a voter is sick or about to stop. An optional step could then wait for it.
    pub(super) fn has_draining_voter(&self, range: &Range<'_>) -> bool {
        range.voters.iter().any(|&voter| self.nodes[voter].is_draining())
    }

    pub(super) fn has_quorum(&self, range: &Range<'_>) -> bool {
        self.answering_voters(range) * 2 > range.voters.len()
    }

    /// Whether the range can take a step now.
    pub(super) fn is_ready(&self, range: &Range<'_>) -> bool {
        !range.is_busy && range.leader.is_some() && self.has_quorum(range)
    }

    pub(super) fn permits(&self, range: &Range<'_>, node: Slot) -> bool {
        permits(&range.rule, self.nodes.zone_name(node))
    }

    pub(super) fn is_leader_zone(&self, range: &Range<'_>, node: Slot) -> bool {
        range.rule.leader_zone.as_deref() == Some(self.nodes.zone_name(node))
    }

    /// How badly the zone of `node` suits a replica that takes the place of `replaced`.
    pub(super) fn crowding(&self, range: &Range<'_>, node: Slot, replaced: Option<Slot>) -> usize {
        let others = range.voters.iter().filter(|&&voter| Some(voter) != replaced);
        let living = others.map(|&it| &self.nodes[it]).filter(|it| it.liveness != Liveness::Dead);
        let neighbours = living.filter(|it| it.zone == self.nodes[node].zone).count();
        crowding(&range.rule, self.nodes.zone_name(node), neighbours)
    }

    /// Whether a move leaves the range spread over the zones at least as well as it is.
    pub(super) fn keeps_spread(&self, range: &Range<'_>, from: Slot, to: Slot) -> bool {
        self.crowding(range, to, Some(from)) <= self.crowding(range, from, Some(from))
    }

    /// Whether the node could become a voter, apart from its zone.
    pub(super) fn can_take(&self, range: &Range<'_>, node: Slot, urgency: Urgency) -> bool {
        let spare_ranges = if urgency == Urgency::Optional { HEADROOM_RANGES } else { 0 };
        let headroom = self.survey.range_bytes_max.saturating_mul(spare_ranges);
        // For a moment, the node has both the snapshot's file and its rows.
        let bytes = range.report.bytes.saturating_mul(2).saturating_add(headroom);
        !range.voters.contains(&node)
            && self.nodes[node].is_serving()
            && self.nodes[node].has_room(bytes)
    }

    /// The range's learner and the emptiest node of each zone, as far as they could become voters.
    pub(super) fn candidates(
        &self,
        range: &Range<'_>,
        urgency: Urgency,
    ) -> impl Iterator<Item = Slot> {
        let can_take = move |node: &Slot| self.can_take(range, *node, urgency);
        let zones = self.nodes.zones.iter().map(|zone| zone.receivers(range.size_class));
        let emptiest = zones.filter_map(move |nodes| nodes.iter().copied().find(can_take));
        emptiest.chain(range.learner.filter(can_take))
    }

    /// The best permitted node for a new voter.
    pub(super) fn target(
        &self,
        range: &Range<'_>,
        replaced: Option<Slot>,
        urgency: Urgency,
    ) -> Option<Slot> {
        self.candidates(range, urgency).filter(|&it| self.permits(range, it)).min_by_key(|&node| {
            let needs_snapshot = Some(node) != range.learner;
            let share = self.nodes[node].share(range.size_class);
            (self.crowding(range, node, replaced), needs_snapshot, share, node)
        })
    }

    /// Changes the shares as the action will. A running action may be partly done.
    fn anticipate(&mut self, at: usize, action: &Action) {
        let (range, nodes) = (&mut self.ranges[at], &mut self.nodes);
        range.is_busy = true;
        match *action {
            Action::Move { add, remove } => {
                let add = add.map(|it| nodes.slot(it)).filter(|it| !range.voters.contains(it));
                let remove = remove.map(|it| nodes.slot(it)).filter(|it| range.voters.contains(it));
                range.shift(nodes, REPLICA_MEASURES, remove, add);
                if let Some(node) = add.map(|it| &mut nodes[it]) {
                    node.incoming_bytes = node.incoming_bytes.saturating_add(range.report.bytes);
                }
                if let Some(node) = remove.map(|it| &mut nodes[it]) {
                    node.outgoing_bytes = node.outgoing_bytes.saturating_add(range.report.bytes);
                }
                if remove == range.leader {
                    range.shift(nodes, LEADER_MEASURES, remove, None);
                }
            }
            Action::Lead(successor) => {
                let successor = nodes.slot(successor);
                range.shift(nodes, LEADER_MEASURES, range.leader, Some(successor));
            }
            Action::Split(_) | Action::Merge(_) => {}
        }
    }
}

const REPLICA_MEASURES: [Measure; 2] = [Measure::Bytes, Measure::TinyReplicas];
const LEADER_MEASURES: [Measure; 2] = [Measure::Load, Measure::Leaders];

impl<'a> Range<'a> {
    /// Also adds the range to the shares of its nodes.
    fn enter(survey: &'a Survey, report: &'a RangeReport, nodes: &mut Nodes<'a>) -> Self {
        let descriptor = &report.descriptor;
        let is_tiny = report.bytes <= survey.range_bytes_max / TINY_DIVISOR;
        let idle_max = survey.policy.settings.hot_requests_per_second / IDLE_DIVISOR;
        let range = Self {
            report,
            rule: effective_rule(survey, descriptor),
            voters: descriptor.voters().map(|node| nodes.slot(node)).collect(),
            learner: descriptor.learners.first().map(|&node| nodes.slot(node)),
            leader: report.leader.map(|node| nodes.slot(node)),
            size_class: if is_tiny { Measure::TinyReplicas } else { Measure::Bytes },
            is_busy: report.is_merging,
            // A change of the system range delays every commit. A move of a divergent range could
            // replace its correct copy.
            is_pinned: descriptor.id == RangeId::SYSTEM || report.is_divergent,
            load: if report.requests_per_second > idle_max {
                report.requests_per_second
            } else {
                0
            },
        };
        for &voter in &range.voters {
            range.shift(nodes, REPLICA_MEASURES, None, Some(voter));
        }
        range.shift(nodes, LEADER_MEASURES, None, range.leader);
        range
    }

    /// What one replica, or the leader, adds to the share of its node.
    pub(super) fn weight(&self, measure: Measure) -> u64 {
        match measure {
            Measure::Bytes => self.report.bytes,
            Measure::TinyReplicas => u64::from(self.size_class == Measure::TinyReplicas),
            Measure::Load => self.load,
            Measure::Leaders => 1,
        }
    }

    fn shift(&self, nodes: &mut Nodes<'_>, of: [Measure; 2], from: Option<Slot>, to: Option<Slot>) {
        for measure in of {
            if let Some(from) = from {
                nodes[from].lose(measure, self.weight(measure));
            }
            if let Some(to) = to {
                nodes[to].gain(measure, self.weight(measure));
            }
        }
    }
}
