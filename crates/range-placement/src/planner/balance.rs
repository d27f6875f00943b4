//! Evens out the shares of the nodes, one measure after the other.
//!
//! A step compares two nodes, and never a node with the average: zones and rules can make the average
//! unreachable. Each step lowers the sum of the squared shares, so the steps come to an end.
//!
//! For example, three nodes in the zones a, b and c have 480 MiB each. Two nodes join in zone a,
//! and one in zone b. Each range keeps one replica in each zone, so replicas move only within a
//! zone. In the end, each node of zone a has 160 MiB, each of zone b 240 MiB, and the node of zone
//! c still 480.
//!
//! # Margins
//!
//! The fullest node gives a range to the emptiest suitable node, if they differ by more than 10 %.
//! Even without that range, the giver must have more than the taker has now, by a margin:
//!
//! - Bytes move replicas above 1/16 of the largest size. The margin is a quarter of the range, and
//!   at least 5 % of the taker's bytes.
//! - Requests a second move leaders above 1 % of a hot range's load. The margin is half of the
//!   taker's load, plus 5 % of a hot range's.
//! - Smaller replicas and idle leaders are counted, with a margin of 1.
//!
//! # Leaders
//!
//! A range is *busy* above 5 % of a hot range's load. If another voter sends three quarters of a
//! busy range's requests for 20 s, that voter becomes the leader. This precedes the other rules.
//! The voter needs a quarter of its processor time idle after taking all work of the present
//! leader, unless the nodes share their processors and none has time to spare. It keeps the range
//! while it sends over half of the requests.
//!
//! A busy range with over three quarters of all load moves to the system range's leader, and stays
//! while it has over half. Balance never touches the system range itself. A node that lags, drains,
//! leaves or is full gets no leader.
//!
//! Timestamps cost the system range's voters work for every transaction. So once some nodes are not
//! among those voters, its leader counts as leading a further eighth of all other ranges and their
//! load, and each other voter a twenty-fourth.
//!
//! # Caveats
//!
//! All nodes get equal shares, whatever their disks and processors. Load moves leaders, but no
//! replicas.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::draft::{Draft, Range, Urgency};
use super::nodes::{Measure, Slot};
use crate::{Action, RangeId};

/// Two nodes are level within this fraction of the larger share.
const TOLERANCE_DIVISOR: u64 = 10;
/// Two nodes are also level within this many tiny replicas, or leaders.
const COUNT_TOLERANCE: u64 = 2;
/// A move must still be a gain after a drift by this fraction.
const DRIFT_DIVISOR: u64 = 4;
/// Below this fraction, a range does not move for its load. Idle ranges move regardless of load, so
/// noise must not carry a range from one class into the other.
const LOAD_MIN_DIVISOR: u64 = 100;
/// Up to this many ranges, only load moves leaders. A transaction is faster if one node leads all of
/// its ranges.
const FEW_RANGES: usize = 8;
/// A range with this multiple of all other load moves to the node that hands out the timestamps.
const DOMINANT_LOAD_FACTOR: u64 = 3;

pub(super) fn balance_replicas(draft: &mut Draft<'_>) {
    draft.begin_stage();
    level(draft, Measure::Bytes);
    level(draft, Measure::TinyReplicas);
}

pub(super) fn balance_leaders(draft: &mut Draft<'_>) {
    draft.begin_stage();
    follow_callers(draft);
    lead_beside_timestamps(draft);
    level(draft, Measure::Load);
    if draft.ranges.len() > FEW_RANGES {
        level(draft, Measure::Leaders);
    }
}

/// Lets a busy range be led by the node that sends most of its requests, which then need no network.
///
/// The range stays there until that node is short of processor time, and another has some to spare. It
/// comes only if the node could do all the work of the present leader. So it does not return after it
/// has left.
fn follow_callers(draft: &mut Draft<'_>) {
    let has_helper = draft.nodes.has_any_spare();
    // For each node, those whose work it takes in this plan.
    let mut relieved = BTreeMap::<Slot, BTreeSet<Slot>>::new();
    for at in 0..draft.ranges.len() {
        let range = &draft.ranges[at];
        let (Some(from), Some(caller)) = (range.leader, range.report.usage.main_caller) else {
            continue;
        };
        let Some(leader) = draft.nodes[from].processors() else { continue };
        if draft.nodes[from].number == caller {
            draft.ranges[at].is_pinned |= !(leader.is_short() && has_helper);
            continue;
        }
        let to = successors(draft, range, from).find(|&to| draft.nodes[to].number == caller);
        let Some(to) = to.filter(|_| draft.is_ready(range) && !range.is_pinned) else { continue };
        let mut givers = relieved.get(&to).cloned().unwrap_or_default();
        givers.insert(from);
        if draft.nodes.can_absorb(to, &givers) {
            draft.push(at, Action::Lead(caller));
            relieved.insert(to, givers);
        }
    }
}

/// Gives a range with most of the cluster's load to the system range's leader. Each of its commits
/// then saves a call for its timestamp, during which it holds its locks.
fn lead_beside_timestamps(draft: &mut Draft<'_>) {
    let system = draft.ranges.first().filter(|range| range.report.descriptor.id == RangeId::SYSTEM);
    let Some(to) = system.filter(|range| !range.is_busy).and_then(|range| range.leader) else {
        return;
    };
    let loads = draft.ranges.iter().map(|range| range.weight(Measure::Load)).enumerate().skip(1);
    let Some((at, load)) = loads.clone().max_by_key(|&(_, load)| load) else { return };
    let other_load = loads.map(|(_, load)| load).fold(0, u64::saturating_add) - load;
    let range = &draft.ranges[at];
    let Some(from) = range.leader else { return };
    if from == to {
        // It stays with a smaller share than it needs to come, so that noise cannot move it back.
        draft.ranges[at].is_pinned |= load > other_load;
        return;
    }
    let load_min = draft.survey.policy.settings.busy_requests_per_second();
    let is_dominant = load > other_load.saturating_mul(DOMINANT_LOAD_FACTOR).max(load_min);
    let can_move = draft.is_ready(range) && !range.is_pinned;
    if is_dominant && can_move && successors(draft, range, from).any(|node| node == to) {
        draft.push(at, Action::Lead(draft.nodes[to].number));
    }
}

/// Whether it is worth a step to pass the range's weight from one node to another.
pub(super) fn is_gain(
    draft: &Draft<'_>,
    range: &Range<'_>,
    measure: Measure,
    from: Slot,
    to: Slot,
) -> bool {
    let (from, to) = (&draft.nodes[from], &draft.nodes[to]);
    // What the giver has besides this range. The opposite step compares the same two figures, so they
    // must change by twice the margin before the range returns.
    let rest = |measure| from.share(measure).saturating_sub(range.weight(measure));
    let margin = match measure {
        Measure::Bytes => {
            (range.weight(measure) / DRIFT_DIVISOR).max(to.share(measure) / TOLERANCE_DIVISOR / 2)
        }
        Measure::TinyReplicas | Measure::Leaders => COUNT_TOLERANCE - 1,
        // Loads come from samples, and swing widely.
        Measure::Load => {
            to.share(measure) / 2 + draft.survey.policy.settings.busy_requests_per_second()
        }
    };
    let upsets_load = measure == Measure::Leaders
        && range.weight(Measure::Load) > 0
        && rest(Measure::Load)
            < to.share(Measure::Load).saturating_add(to.share(Measure::Load) / DRIFT_DIVISOR);
    !upsets_load
        && !is_level(from.share(measure), to.share(measure))
        && rest(measure) > to.share(measure).saturating_add(margin)
}

fn is_level(giver: u64, taker: u64) -> bool {
    giver.saturating_sub(taker) <= giver / TOLERANCE_DIVISOR
}

/// Lets the fullest node give away one range, again and again. Each node offers each range once.
fn level(draft: &mut Draft<'_>, measure: Measure) {
    let mut offers = offers(draft, measure);
    let entry = |draft: &Draft<'_>, node: Slot| (draft.nodes[node].share(measure), node);
    let mut givers = BinaryHeap::from_iter(draft.nodes.slots().map(|node| entry(draft, node)));
    let mut has_deferred = vec![false; offers.len()];
    while let Some((_, from)) = givers.pop().filter(|_| !draft.is_stage_full()) {
        let step = std::iter::from_fn(|| offers[from.0].pop()).find_map(|at| {
            let range = &draft.ranges[at];
            let action = give(draft, range, measure, from)?;
            has_deferred[from.0] |= range.is_busy;
            (!range.is_busy).then_some((at, action))
        });
        match step {
            Some((at, action)) => {
                draft.push(at, action);
                givers.push(entry(draft, from));
            }
            // It has more to give once its ranges are free. If emptier nodes gave in its place, it
            // would have to refill them later.
            None if has_deferred[from.0] => return,
            None => {}
        }
    }
}

/// For each node, the positions of the ranges that it could give away.
fn offers(draft: &Draft<'_>, measure: Measure) -> Vec<Vec<usize>> {
    let serving = draft.nodes.slots().filter(|&node| draft.nodes[node].is_serving());
    let least = serving.map(|node| draft.nodes[node].share(measure)).min().unwrap_or(u64::MAX);
    let load_min = draft.survey.policy.settings.hot_requests_per_second / LOAD_MIN_DIVISOR;
    let mut offers = vec![Vec::new(); draft.nodes.slots().len()];
    for (at, range) in draft.ranges.iter().enumerate() {
        // While a cluster of two waits for its third node, a move would double the risk.
        let is_only_copy = range.voters.len() == 1 && range.rule.replicas > 1;
        if is_only_copy || range.is_pinned || range.leader.is_none() || !draft.has_quorum(range) {
            continue;
        }
        let holders = match measure {
            Measure::Load if range.weight(measure) <= load_min => &[],
            Measure::Load | Measure::Leaders => range.leader.as_slice(),
            _ if draft.has_draining_voter(range) => &[],
            _ if measure == range.size_class && draft.is_whole(range) => &range.voters,
            _ => &[],
        };
        for node in holders.iter().filter(|&&it| !is_level(draft.nodes[it].share(measure), least)) {
            offers[node.0].push(at);
        }
    }
    // Neighbours tend to be busy at the same time. This order scatters them.
    offers.iter_mut().for_each(|ranges| ranges.sort_unstable_by_key(|at| at.reverse_bits()));
    offers
}

/// The step that passes the range to the emptiest suitable node, if that is a gain.
fn give(draft: &Draft<'_>, range: &Range<'_>, measure: Measure, from: Slot) -> Option<Action> {
    let is_gain = |to: &Slot| is_gain(draft, range, measure, from, *to);
    if matches!(measure, Measure::Bytes | Measure::TinyReplicas) {
        let to = draft.target(range, Some(from), Urgency::Optional).filter(is_gain)?;
        return draft.keeps_spread(range, from, to).then(|| draft.movement(Some(to), Some(from)));
    }
    let gainers = successors(draft, range, from).filter(is_gain);
    let to = gainers.min_by_key(|&to| draft.nodes[to].share(measure))?;
    Some(Action::Lead(draft.nodes[to].number))
}

/// The voters that can take the leadership without moving it out of its preferred zone.
fn successors(draft: &Draft<'_>, range: &Range<'_>, from: Slot) -> impl Iterator<Item = Slot> {
    range.voters.iter().copied().filter(move |&to| {
        let keeps_zone = draft.is_leader_zone(range, to) || !draft.is_leader_zone(range, from);
        draft.nodes[to].can_lead() && keeps_zone
    })
}
