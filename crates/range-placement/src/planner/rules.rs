//! What a policy means for one range.
//!
//! A table with five replicas should survive two failures. That is of no use if those stop the system
//! range or the catalog, which every query needs. So these two ranges follow wider rules.
//!
//! The system range has five replicas, or the highest count of any rule, in any zone. It takes the
//! next lower odd count if nodes are too few, or if one of three or more zones would get a
//! majority. It never has fewer than the default rule asks for. A dead node counts until it is
//! replaced.
//!
//! The first range holds the SQL catalog. It gets the highest count of any rule in the same way,
//! within its own zones.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;

use super::nodes::{Liveness, liveness};
use crate::{
    Descriptor, NodeRecord, NodeState, Policy, RangeId, Roster, Rule, SYSTEM_REPLICAS, Span, Survey,
};

/// With fewer zones, one of them always has half of the votes.
const ZONES_TO_SURVIVE_ONE: usize = 3;

/// The rule that a range follows.
///
/// All ranges depend on the system range, and all tables on the catalog in the first range. So these
/// two get as many replicas as any rule asks for, as far as the nodes allow.
pub fn rule_of(survey: &Survey, range: &Descriptor) -> Rule {
    effective_rule(survey, range).into_owned()
}

pub(super) fn effective_rule<'a>(survey: &'a Survey, range: &Descriptor) -> Cow<'a, Rule> {
    let policy = &survey.policy;
    let own = policy.rule(&range.span.start);
    if !range.span.start.is_empty() {
        return Cow::Borrowed(own);
    }
    let counts = policy.spans.iter().map(|it| it.rule.replicas);
    let highest = counts.fold(policy.default.replicas, usize::max);
    if range.id != RangeId::SYSTEM {
        return Cow::Owned(widen(survey, range, own.clone(), highest));
    }
    // It holds no rows of tables, so it may use every zone.
    let least = Rule { zones: Vec::new(), ..policy.default.clone() };
    Cow::Owned(widen(survey, range, least, highest.max(SYSTEM_REPLICAS)))
}

/// Raises the number of replicas towards `wish`, unless that gives one zone a majority. A dead node
/// counts while it is a voter, so that its death costs no further copy. Once it is replaced, it must not
/// keep the range from shrinking for a decommission.
fn widen(survey: &Survey, range: &Descriptor, rule: Rule, wish: usize) -> Rule {
    let mut zones = BTreeMap::<&str, usize>::new();
    let counts = |node: &&NodeRecord| {
        liveness(survey, node) != Liveness::Dead || range.voters().any(|it| it == node.number)
    };
    for node in eligible(&survey.roster, &rule).filter(counts) {
        *zones.entry(&node.zone).or_default() += 1;
    }
    let fits = |count: usize| {
        let in_zone_max = if zones.len() < ZONES_TO_SURVIVE_ONE { count } else { count / 2 };
        zones.values().map(|&nodes| nodes.min(in_zone_max)).sum::<usize>() >= count
    };
    let widest = (rule.replicas..=wish).rfind(|&count| count % 2 == 1 && fits(count));
    Rule { replicas: widest.unwrap_or(rule.replicas), ..rule }
}

/// The nodes that stay in the cluster, and that the rule permits.
pub(super) fn eligible<'a>(
    roster: &'a Roster,
    rule: &Rule,
) -> impl Iterator<Item = &'a NodeRecord> {
    roster.nodes.iter().filter(|node| node.state == NodeState::Active && permits(rule, &node.zone))
}

pub(super) fn permits(rule: &Rule, zone: &str) -> bool {
    rule.zones.is_empty() || rule.zones.iter().any(|permitted| permitted == zone)
}

/// Whether a range has fewer voters than it should. A cluster of one or two nodes is not at fault
/// for the three replicas that it starts with as its rule.
pub(super) fn lacks_voters(roster: &Roster, rule: &Rule, voters: usize) -> bool {
    let is_small = rule.replicas == Rule::default().replicas && roster.nodes.len() < rule.replicas;
    voters < rule.replicas && !is_small
}

/// How badly a zone suits a replica, if `neighbours` other replicas are in it. The best placement has
/// the lowest sum: one replica in the leader's zone, and all spread as evenly as possible.
pub(super) fn crowding(rule: &Rule, zone: &str, neighbours: usize) -> usize {
    let is_needed = neighbours == 0 && rule.leader_zone.as_deref() == Some(zone);
    if is_needed { 0 } else { neighbours + 1 }
}

/// A key inside `span` at which the rule changes. It is the middle one, so that both halves can go on
/// splitting at the same time.
pub(super) fn border_in<'a>(policy: &'a Policy, span: &Span) -> Option<&'a Bytes> {
    let first = policy.spans.partition_point(|it| it.span.end <= span.start);
    let touched = policy.spans[first..].iter().take_while(|it| it.span.start < span.end);
    let edges = touched.flat_map(|it| [&it.span.start, &it.span.end]);
    let mut before = policy.rule(&span.start);
    let borders = Vec::from_iter(edges.filter(|key| span.contains(key)).filter(|key| {
        let after = policy.rule(key);
        std::mem::replace(&mut before, after) != after
    }));
    borders.get(borders.len() / 2).copied()
}
