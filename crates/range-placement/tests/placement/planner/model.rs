//! A survey that carries out steps, and checks what every plan must keep.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_placement::planner::{self, Plan};
use quorate_range_placement::{
    Action, Descriptor, NodeNumber, NodeRecord, NodeReport, NodeState, Presence, RangeId,
    RangeReport, ReplicaId, Step, Survey,
};

pub(super) const MIB: u64 = 1 << 20;
const PLANS_MAX: usize = 600;

pub(super) struct Model {
    pub(super) survey: Survey,
    last_range: u64,
}

impl Model {
    pub(super) fn new(zones: &[&str]) -> Self {
        let roster = crate::roster(zones);
        let report = |descriptor: Descriptor| RangeReport {
            descriptor: descriptor.into(),
            term: 1,
            bytes: 0,
            is_merging: false,
            leader: Some(NodeNumber(1)),
            requests_per_second: 0,
            calm_ms: 0,
            is_divergent: false,
            usage: quorate_range_placement::RangeUsage::default(),
        };
        let answers = |node: &NodeRecord| (node.number, Presence::Answers(NodeReport::default()));
        let survey = Survey {
            policy: Arc::default(),
            nodes: roster.nodes.iter().map(answers).collect(),
            ranges: vec![report((*roster.system).clone()), report(roster.first_range())],
            gaps: Vec::new(),
            steps: Vec::new(),
            range_bytes_max: 64 * MIB,
            roster: roster.into(),
        };
        Self { survey, last_range: RangeId::FIRST.0 }
    }

    pub(super) fn join(&mut self, zone: &str) {
        let roster = Arc::make_mut(&mut self.survey.roster);
        roster.last_node.0 += 1;
        let (number, zone, state) = (roster.last_node, zone.to_owned(), NodeState::Active);
        roster.nodes.push(NodeRecord { number, zone, state, ..roster.nodes[0].clone() });
        self.survey.nodes.insert(number, Presence::Answers(NodeReport::default()));
    }

    pub(super) fn set_state(&mut self, node: NodeNumber, state: NodeState) {
        let nodes = &mut Arc::make_mut(&mut self.survey.roster).nodes;
        nodes.iter_mut().find(|it| it.number == node).unwrap().state = state;
    }

    pub(super) fn set_presence(&mut self, node: NodeNumber, presence: Presence) {
        self.survey.nodes.insert(node, presence);
        (0..self.survey.ranges.len()).for_each(|at| self.elect(at));
    }

    /// The position of the range that begins at this key, after a split if necessary.
    pub(super) fn split(&mut self, key: Bytes) -> usize {
        let ranges = &mut self.survey.ranges;
        let at = ranges.iter().rposition(|it| it.descriptor.span.contains(&key)).unwrap();
        let (left, id) = (&mut ranges[at], RangeId(self.last_range + 1));
        let Some(right) = Arc::make_mut(&mut left.descriptor).split_off(key, id) else { return at };

        let right = RangeReport { descriptor: right.into(), ..left.clone() };
        ranges.insert(at + 1, right);
        self.last_range = id.0;
        at + 1
    }

    pub(super) fn place(&mut self, at: usize, voters: &[NodeNumber], learners: &[NodeNumber]) {
        let range = Arc::make_mut(&mut self.survey.ranges[at].descriptor);
        let nodes = BTreeSet::from_iter(voters.iter().chain(learners));
        range.replicas = nodes.into_iter().map(|&node| ReplicaId { node, added: 0 }).collect();
        range.learners = learners.to_vec();
        range.configuration += 1;
        self.elect(at);
    }

    pub(super) fn plan(&self) -> Plan {
        let plan = planner::plan(&self.survey);
        let mut busy = BTreeSet::new();
        for step in self.survey.steps.iter().chain(&plan.steps) {
            assert!(busy.insert(step.range.id), "a second step: {step:?}");
            if let Action::Merge(right) = &step.action {
                assert!(busy.insert(right.id), "a second step: {step:?}");
            }
        }
        plan
    }

    /// Runs whole plans until one is empty. Returns their steps.
    pub(super) fn settle(&mut self) -> Vec<Step> {
        self.settle_with(|steps| steps)
    }

    /// `some` chooses how many of the planned steps start, and how many of the running ones end.
    pub(super) fn settle_with(&mut self, mut some: impl FnMut(usize) -> usize) -> Vec<Step> {
        let mut done = Vec::new();
        for _ in 0..PLANS_MAX {
            let planned = self.plan().steps;
            if planned.is_empty() && self.survey.steps.is_empty() {
                return done;
            }
            self.survey.steps.extend_from_slice(&planned[..some(planned.len())]);
            for _ in 0..some(self.survey.steps.len()) {
                let step = self.survey.steps.remove(0);
                self.carry_out(&step);
                done.push(step);
            }
        }
        panic!("the planner does not end: {:#?}", &done[done.len() - 4..]);
    }

    /// For each node that answers and stays, a sum over its voters.
    pub(super) fn shares(
        &self,
        weight: impl Fn(NodeNumber, &RangeReport) -> u64,
    ) -> BTreeMap<NodeNumber, u64> {
        let share = |node| {
            let ranges = self.survey.ranges.iter();
            let own = ranges.filter(|range| range.descriptor.voters().any(|it| it == node));
            (node, own.map(|range| weight(node, range)).sum())
        };
        self.survey.nodes.keys().copied().filter(|&node| self.serves(node)).map(share).collect()
    }

    fn serves(&self, node: NodeNumber) -> bool {
        self.survey.report(node).is_some()
            && self.survey.roster.node(node).is_some_and(|it| it.state == NodeState::Active)
    }

    fn carry_out(&mut self, step: &Step) {
        let at = self.survey.ranges.iter().position(|it| it.descriptor == step.range).unwrap();
        let rule = planner::rule_of(&self.survey, &step.range);
        let mut voters = Vec::from_iter(step.range.voters());
        match &step.action {
            &Action::Move { add, remove } => {
                assert!(add.is_none_or(|it| self.serves(it) && !voters.contains(&it)), "{step:?}");
                assert!(remove.is_none_or(|it| step.range.replica_on(it).is_some()), "{step:?}");
                let (before, mut learners) = (voters.len(), step.range.learners.clone());
                learners.retain(|&node| ![add, remove].contains(&Some(node)));
                voters.retain(|&node| Some(node) != remove);
                voters.extend(add);
                assert!(voters.len() >= before.min(rule.replicas), "a copy less: {step:?}");
                self.place(at, &voters, &learners);
                assert!(self.survey.ranges[at].leader.is_some(), "no quorum after {step:?}");
            }
            &Action::Lead(node) => {
                assert!(voters.contains(&node) && self.serves(node), "{step:?}");
                self.survey.ranges[at].leader = Some(node);
            }
            Action::Split(key) => {
                self.survey.ranges[at].bytes /= 2;
                assert_eq!(self.split(key.clone()), at + 1);
            }
            Action::Merge(right) => {
                let absorbed = self.survey.ranges.remove(at + 1);
                assert_eq!((&absorbed.descriptor, &right.replicas), (right, &step.range.replicas));
                assert!(right.learners.is_empty() && step.range.learners.is_empty());
                let left = &mut self.survey.ranges[at];
                left.bytes += absorbed.bytes;
                Arc::make_mut(&mut left.descriptor).span.end = right.span.end.clone();
            }
        }
    }

    fn elect(&mut self, at: usize) {
        let range = &self.survey.ranges[at];
        let has_quorum = self.survey.availability(&range.descriptor).has_quorum();
        let able = range.descriptor.voters().filter(|&node| self.survey.report(node).is_some());
        let leader = able.min_by_key(|&node| Some(node) != range.leader);
        self.survey.ranges[at].leader = leader.filter(|_| has_quorum);
    }
}
