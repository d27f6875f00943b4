//! Findings about ranges.
//!
//! Failures are a range without a quorum or an intact copy, replicas that differ, and an unfinished
//! recovery. Warnings are a range without a leader or with too few copies, replicas that must or
//! cannot move, and a zone whose loss would stop a range.

use std::collections::{BTreeMap, BTreeSet};

use quorate_range_placement::planner::{self, Health};
use quorate_range_placement::{Descriptor, NodeNumber, RangeReport, Survey};

use super::{CORRECT_JOIN, Facts, Finding};
use crate::admin::has_lost_keys;
use crate::admin::words::{self, listed};

const RECOVER_GAPS: &str = "all replicas of their range may come from copies that are older than that range. \
    If this lasts, keep those copies, and restore a backup. `quorate sql recover --damaged` shows what it \
    would cost to continue (docs/runbooks/sql-copies.md)";
const RESTORE_QUORUM: &str = "start the missing nodes, and delete no data directory. If their disks \
    are lost, `quorate sql recover` shows what a recovery would cost (docs/runbooks/sql-recovery.md)";
/// The older nodes have no contact with this one, but may have a quorum among themselves.
const REJOIN_OLDER_NODES: &str = "restart this node with its old program, and upgrade to each release \
    in turn. If it no longer starts so, give all nodes this release (docs/sql-operations/upgrade.md)";

pub(super) fn examine(facts: &Facts<'_>) -> Vec<Finding> {
    let mut findings = Vec::from_iter(without_intact_copy(facts));
    findings.extend(quorums(facts));
    let roster = &facts.survey.roster;
    if roster.recovered < roster.version.recoveries {
        findings.push(Finding::failure(
            "a recovery has not finished",
            "if it was interrupted, repeat `quorate sql recover` with the same nodes",
        ));
    }
    findings.extend(copies(facts));
    findings.extend(zones(facts));
    findings.extend(select(facts, |range| range.is_divergent).map(|ranges| {
        Finding::failure(
            format!("the replicas of {ranges} differ, and no majority agrees"),
            "dump these tables, keep all data directories, and check disks and memory \
             (docs/runbooks/sql-failures.md)",
        )
    }));
    findings
}

/// Names the matching ranges, if there are any.
pub(super) fn select(facts: &Facts<'_>, matches: impl Fn(&RangeReport) -> bool) -> Option<String> {
    let ranges = facts.survey.ranges.iter().filter(|range| matches(range));
    let ranges = Vec::from_iter(ranges.map(|range| &*range.descriptor));
    (!ranges.is_empty()).then(|| words::ranges(facts.serving_layer, &ranges))
}

fn has_quorum_without(survey: &Survey, range: &Descriptor, gone: &[NodeNumber]) -> bool {
    let left = range.voters().filter(|node| !gone.contains(node) && survey.report(*node).is_some());
    left.count() * 2 > range.voters().count()
}

/// A range that cannot has a failure, and needs no warnings.
fn can_serve(facts: &Facts<'_>, range: &Descriptor) -> bool {
    has_quorum_without(&facts.survey, range, &[]) && !facts.lacks_intact_copy(range)
}

/// Whether the range has a quorum only with these nodes.
fn needs(survey: &Survey, range: &Descriptor, nodes: &[NodeNumber]) -> bool {
    has_quorum_without(survey, range, &[]) && !has_quorum_without(survey, range, nodes)
}

fn without_intact_copy(facts: &Facts<'_>) -> Option<Finding> {
    let ranges = select(facts, |range| facts.lacks_intact_copy(&range.descriptor))?;
    Some(Finding::failure(
        format!("no intact copy of {ranges} is left: all replicas have lost rows to damage"),
        "waiting does not help. Keep all data directories, and run `quorate sql recover --damaged`. It \
         combines the copies, and lists the rows that none has. Give those up, or restore a backup \
         into a new cluster (docs/runbooks/sql-recovery.md)",
    ))
}

fn quorums(facts: &Facts<'_>) -> Vec<Finding> {
    let Facts { survey, serving_layer, .. } = facts;
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for range in survey.ranges.iter().map(|range| &*range.descriptor) {
        if !has_quorum_without(survey, range, &[]) {
            groups.entry(survey.availability(range).missing).or_default().push(range);
        }
    }
    let remedy = if facts.unsupported.is_empty() { RESTORE_QUORUM } else { REJOIN_OLDER_NODES };
    let mut findings = Vec::from_iter(groups.iter().map(|(missing, ranges)| {
        let (cause, remedy) = match missing.iter().any(|node| facts.uncalled.contains(node)) {
            true => ("this node has no link to", CORRECT_JOIN),
            false => ("cannot reach", remedy),
        };
        let (ranges, missing) = (words::ranges(*serving_layer, ranges), listed("node", missing));
        Finding::failure(format!("no quorum for {ranges}: {cause} {missing}"), remedy)
    }));
    if !survey.gaps.is_empty() {
        let owner =
            words::tables(*serving_layer, &survey.gaps).unwrap_or_else(|| "the database".into());
        let problem = format!("no answering node has a replica of some keys of {owner}");
        let remedy = if has_lost_keys(survey) { remedy } else { RECOVER_GAPS };
        findings.push(Finding::failure(problem, remedy));
    }
    let is_unled = |it: &RangeReport| it.leader.is_none() && can_serve(facts, &it.descriptor);
    findings.extend(select(facts, is_unled).map(|ranges| {
        let remedy = "an election takes a moment. If this lasts, check the nodes' logs and disks";
        Finding::warning(format!("no leader for {ranges}"), remedy)
    }));
    findings
}

fn copies(facts: &Facts<'_>) -> Vec<Finding> {
    let Facts { survey, serving_layer, .. } = facts;
    let lost = survey.ranges.iter().filter(|it| !can_serve(facts, &it.descriptor));
    let lost = BTreeSet::from_iter(lost.map(|range| range.descriptor.id));
    let mut obstacles = planner::plan(survey).obstacles;
    obstacles.retain(|obstacle| !lost.contains(&obstacle.range));
    let blocked = BTreeSet::from_iter(obstacles.iter().map(|obstacle| obstacle.range));
    let causes = words::by_cause(*serving_layer, survey, obstacles.iter()).into_iter();
    let mut findings = Vec::from_iter(causes.map(|(cause, ranges)| {
        Finding::warning(format!("cannot follow the rule of {ranges}"), cause)
    }));
    // The finding about a silent node names the copies that are missing with it.
    let is_silent = |node| !survey.roster.excludes(node) && survey.report(node).is_none();
    let with_health = |health: Health| {
        select(facts, |it| {
            !blocked.contains(&it.descriptor.id)
                && !it.descriptor.voters().any(is_silent)
                && planner::health(survey, it) == health
        })
    };
    findings.extend(with_health(Health::Underreplicated).map(|ranges| {
        let remedy =
            "stop no node, and wait: the cluster adds copies by itself (quorate.move_rate)";
        Finding::warning(format!("too few copies of {ranges}"), remedy)
    }));
    let is_single = |it: &RangeReport| {
        it.descriptor.voters().count() == 1 && planner::rule_of(survey, &it.descriptor).replicas > 1
    };
    findings.extend(select(facts, is_single).filter(|_| survey.roster.members().count() < 3).map(
        |ranges| {
            Finding::warning(
                format!("there is only one copy of {ranges}"),
                "add nodes with --join: the cluster makes three copies once it has three nodes",
            )
        },
    ));
    findings.extend(with_health(Health::Misplaced).map(|ranges| {
        let problem = format!("the replicas of {ranges} do not follow their rule yet");
        Finding::warning(problem, "wait while they move: the view quorate.moves shows that")
    }));
    findings
}

/// Zones with at least half of a range's voters. A rule that permits only one zone wants that.
fn zones(facts: &Facts<'_>) -> Vec<Finding> {
    let survey = &facts.survey;
    let mut zones = BTreeMap::<_, Vec<_>>::new();
    survey.roster.members().for_each(|node| zones.entry(&node.zone).or_default().push(node.number));
    let findings = zones.iter().filter(|_| zones.len() > 1).filter_map(|(zone, nodes)| {
        if zone.is_empty() {
            let problem =
                format!("no zone is set for {}, unlike the others", listed("node", nodes));
            return Some(Finding::warning(problem, "restart each with --zone"));
        }
        let ranges = select(facts, |RangeReport { descriptor, .. }| {
            let within = descriptor.voters().filter(|node| nodes.contains(node)).count();
            within * 2 >= descriptor.voters().count()
                && planner::rule_of(survey, descriptor).zones.len() != 1
        })?;
        Some(Finding::warning(
            format!("the loss of zone {zone} would stop {ranges}"),
            "run nodes in at least three zones, permit them in `zones`, and keep three replicas",
        ))
    });
    findings.collect()
}

/// Nodes that answer, but that a quorum should not count on.
fn unsteady(survey: &Survey) -> Vec<NodeNumber> {
    let is_unsteady = |node| {
        survey.report(node).is_some_and(|it| it.is_catching_up || it.is_draining || it.is_disk_full)
    };
    survey.nodes.keys().copied().filter(|&node| is_unsteady(node)).collect()
}

pub(crate) fn safe_to_stop(survey: &Survey, damaged: &[NodeNumber]) -> Vec<NodeNumber> {
    let unsteady = unsteady(survey);
    let mut safe =
        BTreeSet::from_iter(survey.nodes.keys().filter(|it| survey.report(**it).is_some()));
    for range in survey.ranges.iter().map(|range| &range.descriptor) {
        for node in range.voters() {
            if !has_quorum_without(survey, range, &[&unsteady, damaged, &[node]].concat()) {
                safe.remove(&node);
            }
        }
    }
    safe.into_iter().copied().collect()
}

pub(super) fn stop(facts: &Facts<'_>, nodes: &[NodeNumber]) -> Option<Finding> {
    let gone = [nodes, &unsteady(&facts.survey), &facts.damaged()].concat();
    let ranges = select(facts, |RangeReport { descriptor, .. }| {
        descriptor.voters().any(|it| nodes.contains(&it)) && needs(&facts.survey, descriptor, &gone)
    })?;
    let safe = safe_to_stop(&facts.survey, &facts.damaged());
    let remedy = match nodes.iter().all(|node| safe.contains(node)) {
        true => "stop them one at a time, and wait until each is ready again",
        false => "wait until the other nodes are ready, or give these ranges more replicas",
    };
    let problem = format!("a stop of {} would stop {ranges}", listed("node", nodes));
    Some(Finding::failure(problem, remedy))
}
