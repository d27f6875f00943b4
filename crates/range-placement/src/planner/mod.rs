//! Decides where replicas and leaders belong: a pure function from a [`Survey`] to the next steps.
//!
//! Node 3 of four dies. At first the plan moves no replica, because the node may only restart. After
//! five minutes, each of its ranges gets a step "move a replica from node 3" to the node that lacks
//! one. When node 3 returns, later plans give it its share again.
//!
//! The planner remembers nothing, so any node can take over its work. It still comes to an end,
//! because no stage undoes the work of an earlier one:
//!
//! 1. `repair` replaces missing and leaving replicas, follows the rules, and relieves full disks.
//! 2. `balance` evens out bytes, replicas and leaders. It takes only steps that keep the rules, and
//!    that narrow a gap by more than sizes and loads drift.
//! 3. `merges` gathers small neighbours on the same nodes, and joins them. Balance leaves them alone.
//!
//! Each step changes a draft of the cluster, from which the later steps follow.
//!
//! A plan has at most one step for each range. It also lists *obstacles*, which only an operator
//! can resolve. The system range's leader runs the planner, and `range-cluster` carries out the
//! steps.
//!
//! Balance and merges start no move while a repair copies data, or while a node is silent but not
//! yet dead. A node that is sick, recovers or is about to stop holds up only the optional moves and
//! merges of its own ranges.
//!
//! The time for a plan grows with replicas times zones. The worst case is a rule that no node
//! meets, since each range then searches all nodes. The example `large_plan` measures that time.
//!
//! The scripts in `tests/placement/planner/scripts` show each rule. Random clusters check that
//! plans end, that every range ends healthy or with an obstacle, and that noise keeps no range
//! moving. `SEEDS=1000 cargo test -p quorate-range-placement` runs more of them.

mod balance;
mod draft;
mod health;
mod merges;
mod nodes;
mod repair;
mod rules;

use std::collections::BTreeSet;

use self::draft::Draft;
pub use self::health::{Cause, Health, Obstacle, health};
pub use self::rules::rule_of;
use crate::{Action, NodeNumber, NodeState, Step, Survey};

/// Steps that one stage adds to a plan at most. The next plan has the rest.
pub const STAGE_STEPS_MAX: usize = 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The most urgent first. A range has at most one, and none while another is under way.
    pub steps: Vec<Step>,
    /// What only an operator can resolve.
    pub obstacles: Vec<Obstacle>,
    /// The decommissioning and lost nodes that no range needs any more.
    pub emptied: Vec<NodeNumber>,
}

/// Plans the next steps. Its time grows with the number of replicas times the number of zones.
pub fn plan(survey: &Survey) -> Plan {
    let mut draft = Draft::new(survey);
    let progress = repair::repair(&mut draft);
    repair::place_leaders(&mut draft);

    // Optional moves would compete with repairs for the nodes' bandwidth. And while a node is away,
    // they would aim at a balance that its return or its death upsets.
    let may_move = progress == repair::Progress::Done && !draft.nodes.is_any_away();
    let runs = merges::reserve_runs(&mut draft);
    if may_move {
        balance::balance_replicas(&mut draft);
    }
    balance::balance_leaders(&mut draft);
    if may_move && survey.is_complete() {
        merges::merge(&mut draft, &runs);
    }
    Plan { steps: draft.steps, obstacles: draft.obstacles, emptied: emptied(survey) }
}

fn emptied(survey: &Survey) -> Vec<NodeNumber> {
    let leaving = survey.roster.nodes.iter().filter(|node| node.state != NodeState::Active);
    let mut empty = BTreeSet::from_iter(leaving.map(|node| node.number));
    empty.retain(|&node| survey.report(node).is_none_or(|report| report.replicas == 0));
    if empty.is_empty() || !survey.is_complete() {
        return Vec::new();
    }
    let reported = survey.ranges.iter().map(|range| &range.descriptor);
    let changing = survey.steps.iter().map(|step| &step.range);
    let receivers = survey.steps.iter().filter_map(|step| match step.action {
        Action::Move { add, .. } => add,
        _ => None,
    });
    for node in reported.chain(changing).flat_map(|range| range.nodes()).chain(receivers) {
        empty.remove(&node);
    }
    Vec::from_iter(empty)
}
