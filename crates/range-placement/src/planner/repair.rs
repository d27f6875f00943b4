//! The steps that are not optional: for missing replicas, leaving nodes, rules and full disks.
//!
//! A dead node leaves range 5 with two of three voters, and range 9 with four of five. Another failure
//! would stop only range 5, so its step comes first. Each step adds the new voter and removes the dead
//! one in one change.
//!
//! # Priorities
//!
//! 1. Replace a voter whose node is lost, has been silent for `dead_after_ms`, or is silent and
//!    leaving. The system range comes first, and then the ranges closest to losing their quorum.
//! 2. Replace a voter whose node is leaving.
//! 3. Add, remove or replace a voter if the count or the zones differ from the rule.
//! 4. Split a range that has keys of two rules. For that range, this precedes any move.
//! 5. Replace a voter if several share a zone needlessly, or if none is in the leader's zone.
//! 6. Move two full ranges' worth of bytes off a full disk, and look again.
//! 7. Promote or remove a learner that a split or a failure has left.
//! 8. Transfer the leadership if the leader is outside its zone, or its node is about to stop.
//!
//! # Rules
//!
//! - Missing nodes never lower the number of replicas. A voter without a replacement stays, and is
//!   an obstacle.
//! - A range gets an even number of voters only on its way to an odd number, unless its rule asks
//!   for it. So a cluster of one gets no second voter until a third node joins.
//! - A rule that cannot be met does not stop healing. A dead voter is then replaced in a zone that
//!   has the range already.
//! - A receiver needs room for twice the range. From priority 5 on, it also needs room for four
//!   full ranges.

use super::balance::is_gain;
use super::draft::{Draft, Range, Urgency};
use super::nodes::{Liveness, Measure, Slot};
use super::rules::{border_in, lacks_voters, permits};
use super::{Cause, Obstacle};
use crate::{Action, RangeId};

/// Full ranges that leave a full disk at a time. Then the next report shows whether that was enough.
const RELIEF_RANGES: u64 = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// Repairs need the bandwidth of the nodes.
    Copying,
    /// All is repaired, except what obstacles prevent.
    Done,
}

/// What is wrong with a range, the most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Defect {
    DeadVoter,
    LeavingVoter,
    Count,
    ForbiddenZone,
    TwoRules,
    CrowdedZone,
    FullDisk,
    Learner,
}

pub(super) fn repair(draft: &mut Draft<'_>) -> Progress {
    let mut queue = Vec::from_iter(draft.ranges.iter().enumerate().filter_map(|(at, range)| {
        let defect = defect(draft, range)?;
        let holds_keys = range.report.descriptor.id != RangeId::SYSTEM;
        let spare_votes = (draft.answering_voters(range) * 2).saturating_sub(range.voters.len());
        Some((defect, holds_keys, spare_votes, at))
    }));
    queue.sort_unstable();

    let mut progress = Progress::Done;
    for (defect, _, _, at) in queue {
        let range = &draft.ranges[at];
        let mut repair = Repair { draft, range, obstacles: Vec::new() };
        if draft.has_quorum(range) && !draft.is_ready(range) {
            // Any move under way shows the other defects for a while.
            if range.is_busy
                && !matches!(defect, Defect::Count | Defect::CrowdedZone | Defect::Learner)
            {
                progress = Progress::Copying;
            }
            draft.obstacles.extend(repair.lasting_obstacles());
            continue;
        }
        let (action, obstacles) = (repair.next_action(), repair.obstacles);
        draft.obstacles.extend(obstacles);
        if let Some(action) = action {
            if defect != Defect::Learner && matches!(action, Action::Move { add: Some(_), .. }) {
                progress = Progress::Copying;
            }
            draft.push(at, action);
            // Its step may not have fitted into this plan.
            draft.ranges[at].is_busy = true;
        }
    }
    progress
}

/// Moves leaders into the zones of their rules, and off the nodes that are sick or about to stop.
pub(super) fn place_leaders(draft: &mut Draft<'_>) {
    draft.begin_stage();
    for at in 0..draft.ranges.len() {
        let range = &draft.ranges[at];
        let Some(leader) = range.leader.filter(|_| draft.is_ready(range)) else { continue };
        let must_go = draft.nodes[leader].is_draining();
        let wanted =
            range.rule.leader_zone.as_ref().filter(|_| !draft.is_leader_zone(range, leader));
        if !must_go && wanted.is_none() {
            continue;
        }
        let able = range.voters.iter().copied().filter(|&node| draft.nodes[node].can_lead());
        let best = able.min_by_key(|&node| {
            (!draft.is_leader_zone(range, node), draft.nodes[node].share(Measure::Leaders))
        });
        if let Some(successor) = best.filter(|&it| must_go || draft.is_leader_zone(range, it)) {
            draft.push(at, Action::Lead(draft.nodes[successor].number));
        } else if let Some(name) = wanted {
            let zone = draft.nodes.zones.iter().find(|zone| zone.name == name);
            let is_empty = zone.is_none_or(|zone| zone.receivers(Measure::Bytes).is_empty());
            if is_empty || !permits(&range.rule, name) {
                let cause = Cause::EmptyLeaderZone(name.clone());
                let range = range.report.descriptor.id;
                draft.obstacles.push(Obstacle { range, node: None, cause });
            }
        }
    }
}

fn defect(draft: &Draft<'_>, range: &Range<'_>) -> Option<Defect> {
    let has_border = border_in(&draft.survey.policy, &range.report.descriptor.span).is_some();
    let defects = [
        range.voters.iter().filter_map(|&voter| reason_to_go(draft, range, voter)).min(),
        (!draft.has_quorum(range)).then_some(Defect::DeadVoter),
        (range.voters.len() != range.rule.replicas).then_some(Defect::Count),
        has_border.then_some(Defect::TwoRules),
        spread(draft, range).map(|_| Defect::CrowdedZone),
        range.voters.iter().any(|&voter| draft.nodes[voter].is_full()).then_some(Defect::FullDisk),
        range.learner.map(|_| Defect::Learner),
    ];
    defects.into_iter().flatten().min()
}

fn reason_to_go(draft: &Draft<'_>, range: &Range<'_>, voter: Slot) -> Option<Defect> {
    if draft.nodes[voter].liveness == Liveness::Dead {
        Some(Defect::DeadVoter)
    } else if draft.nodes[voter].is_leaving {
        Some(Defect::LeavingVoter)
    } else {
        (!draft.permits(range, voter)).then_some(Defect::ForbiddenZone)
    }
}

/// The voter that the range misses least.
fn most_dispensable(draft: &Draft<'_>, range: &Range<'_>) -> Option<Slot> {
    range.voters.iter().copied().max_by_key(|&voter| {
        let reason = reason_to_go(draft, range, voter).map(std::cmp::Reverse);
        let crowding = draft.crowding(range, voter, Some(voter));
        let node = &draft.nodes[voter];
        let may_go = !range.is_pinned || Some(voter) != range.leader;
        (reason, crowding, node.is_full(), may_go, node.share(range.size_class))
    })
}

/// A move into a zone that has fewer of the range's replicas, or into the leader's zone.
fn spread(draft: &Draft<'_>, range: &Range<'_>) -> Option<Action> {
    let from = most_dispensable(draft, range)?;
    let crowding = draft.crowding(range, from, Some(from));
    if !draft.is_whole(range) || (crowding <= 1 && range.rule.leader_zone.is_none()) {
        return None;
    }
    let to = draft.target(range, Some(from), Urgency::Optional)?;
    (draft.crowding(range, to, Some(from)) < crowding).then(|| draft.movement(Some(to), Some(from)))
}

/// The search for the next step of one range.
struct Repair<'a> {
    draft: &'a Draft<'a>,
    range: &'a Range<'a>,
    obstacles: Vec<Obstacle>,
}

impl Repair<'_> {
    fn next_action(&mut self) -> Option<Action> {
        let Self { draft, range, .. } = *self;
        let descriptor = &range.report.descriptor;
        if !draft.has_quorum(range) {
            self.report_lost_quorum();
            return None;
        }
        // A split copies nothing. Before it, a move would apply one rule to the keys of another.
        if let Some(border) = border_in(&draft.survey.policy, &descriptor.span) {
            return Some(Action::Split(border.clone()));
        }
        let action = if range.voters.len() > range.rule.replicas {
            self.shrink()
        } else {
            self.replace()
                .or_else(|| self.grow())
                .or_else(|| spread(draft, range))
                .or_else(|| self.relieve())
                .or_else(|| self.finish_move())
        };
        // A learner that the next step does not promote is in the way.
        let Some(learner) = range.learner else { return action };
        match action {
            Some(Action::Move { add, .. }) if add == Some(draft.nodes[learner].number) => action,
            _ => Some(draft.movement(None, Some(learner))),
        }
    }

    /// What neither a running step nor an election will resolve.
    fn lasting_obstacles(mut self) -> Vec<Obstacle> {
        if self.range.voters.len() <= self.range.rule.replicas && self.outsiders().next().is_none()
        {
            self.replace();
        }
        self.obstacles
    }

    /// Gives up a copy that answers only if all others answer too.
    fn shrink(&self) -> Option<Action> {
        let Self { draft, range, .. } = *self;
        let voter = most_dispensable(draft, range)?;
        let is_safe = draft.is_whole(range) || draft.nodes[voter].liveness != Liveness::Answers;
        is_safe.then(|| draft.movement(None, Some(voter)))
    }

    fn replace(&mut self) -> Option<Action> {
        let Self { draft, range, .. } = *self;
        let with_reason = |&voter: &Slot| Some((reason_to_go(draft, range, voter)?, voter));
        let mut going = Vec::from_iter(range.voters.iter().filter_map(with_reason));
        going.sort_unstable();
        let &(reason, from) = going.first()?;
        let mut to = draft.target(range, Some(from), Urgency::Needed);
        if to.is_none() && reason == Defect::DeadVoter {
            // A rule that cannot be met must not stop healing in the zones that have the data anyway.
            let has_data = |zone| range.voters.iter().any(|&it| draft.nodes[it].zone == zone);
            let candidates = draft.candidates(range, Urgency::Needed);
            to = (candidates.filter(|&node| has_data(draft.nodes[node].zone)))
                .min_by_key(|&node| draft.crowding(range, node, Some(from)));
        }
        if to.is_none() {
            let cause = self.why_no_target();
            going.iter().for_each(|&(_, voter)| self.report(Some(voter), cause.clone()));
        }
        to.map(|to| draft.movement(Some(to), Some(from)))
    }

    fn grow(&mut self) -> Option<Action> {
        let Self { draft, range, .. } = *self;
        let count = range.voters.len();
        if count == range.rule.replicas {
            return None;
        }
        // An even number of voters survives no more failures than one voter less, and has more nodes
        // that can fail. So it is only a passage, unless the rule asks for it.
        let needed = if count % 2 == 1 && count + 1 < range.rule.replicas { 2 } else { 1 };
        let able = self.outsiders().filter(|&node| draft.can_take(range, node, Urgency::Needed));
        if able.take(needed).count() == needed {
            return Some(draft.movement(draft.target(range, None, Urgency::Needed), None));
        }
        if self.obstacles.is_empty() && lacks_voters(&draft.survey.roster, &range.rule, count) {
            self.report(None, self.why_no_target());
        }
        None
    }

    fn relieve(&mut self) -> Option<Action> {
        let Self { draft, range, .. } = *self;
        let enough = draft.survey.range_bytes_max.saturating_mul(RELIEF_RANGES);
        for &from in &range.voters {
            let node = &draft.nodes[from];
            if !node.is_full() || node.outgoing_bytes >= enough || range.is_pinned {
                continue;
            }
            let to = draft.target(range, Some(from), Urgency::Optional);
            if to.is_some_and(|to| draft.keeps_spread(range, from, to)) {
                return Some(draft.movement(to, Some(from)));
            }
            self.report(Some(from), Cause::NoRoom);
        }
        None
    }

    /// A split or a failure has interrupted a move. Its learner may have the rows already.
    fn finish_move(&self) -> Option<Action> {
        let Self { draft, range, .. } = *self;
        let to = range.learner.filter(|&node| {
            draft.permits(range, node) && draft.can_take(range, node, Urgency::Optional)
        })?;
        let sources = range.voters.iter().copied().filter(|&it| draft.keeps_spread(range, it, to));
        let from = sources.max_by_key(|&node| draft.nodes[node].share(range.size_class))?;
        let is_useful = !range.is_pinned && is_gain(draft, range, range.size_class, from, to);
        is_useful.then(|| draft.movement(Some(to), Some(from)))
    }

    /// The permitted nodes that stay in the cluster, and have no vote in the range.
    fn outsiders(&self) -> impl Iterator<Item = Slot> {
        let Self { draft, range, .. } = *self;
        draft.nodes.slots().filter(move |&node| {
            !draft.nodes[node].is_leaving
                && !range.voters.contains(&node)
                && draft.permits(range, node)
        })
    }

    fn why_no_target(&self) -> Cause {
        let Self { draft, range, .. } = *self;
        let ruled = draft.survey.policy.rule(&range.report.descriptor.span.start).replicas;
        match self.outsiders().find(|&node| !draft.can_take(range, node, Urgency::Needed)) {
            Some(node) if draft.nodes[node].is_serving() => Cause::NoRoom,
            Some(node) => Cause::NodeAway(draft.nodes[node].number),
            None if range.rule.replicas > ruled => Cause::NoSpareNode,
            None => Cause::TooFewNodes(range.rule.clone().into_owned()),
        }
    }

    fn report_lost_quorum(&mut self) {
        let Self { draft, range, .. } = *self;
        let cause = Cause::NoQuorum(draft.survey.availability(&range.report.descriptor));
        for &node in range.voters.iter().chain(&range.learner) {
            if draft.nodes[node].is_leaving {
                self.report(Some(node), cause.clone());
            }
        }
        if self.obstacles.is_empty() {
            self.report(None, cause);
        }
    }

    fn report(&mut self, node: Option<Slot>, cause: Cause) {
        let node = node.map(|slot| self.draft.nodes[slot].number);
        self.obstacles.push(Obstacle { range: self.range.report.descriptor.id, node, cause });
    }
}
