//! Joins small neighbours that are calm, or whose commits would be cheaper in one range.
//!
//! A large deletion leaves ranges 5, 6 and 7 nearly empty, on different nodes. Only ranges on the same
//! nodes can merge. So 6 and 7 first move to the nodes of 5, which then absorbs them.
//!
//! A *run* is a series of neighbours that will become one range. All of them move to the nodes of the
//! first. A merge within a run changes neither its size nor its first range, so the next plan finds the
//! same run. Pairs would instead change partners after each merge, and turn around halfway.
//!
//! The ranges of a run are calm, have one rule, and together have at most half of the largest size.
//! A busy range counts as calm once over a sixteenth of its requests have been parts of commits in
//! several ranges, for `merge_after_ms`. The leader of the first range must then have the processor
//! time for the whole run, or the run would split again.
//!
//! Nothing merges while any range lacks a leader, or has a silent voter.

use std::collections::BTreeSet;
use std::ops;
use std::sync::Arc;

use super::draft::{Draft, Range, Urgency};
use super::nodes::{Measure, Slot};
use super::rules::border_in;
use crate::{Action, Survey};

/// A run has at most this fraction of the size at which a range splits.
const RUN_DIVISOR: u64 = 2;

/// Finds the runs, as positions of ranges, and withdraws them from balance.
pub(super) fn reserve_runs(draft: &mut Draft<'_>) -> Vec<ops::Range<usize>> {
    let mut runs = Vec::new();
    // A merge needs every replica of both sides, and it complicates a recovery.
    if !draft.survey.gaps.is_empty() || !draft.ranges.iter().all(|range| draft.is_whole(range)) {
        return runs;
    }
    let mut start = 0;
    while start < draft.ranges.len() {
        let end = start + run_length(draft, &draft.ranges[start..]);
        if end - start > 1 {
            draft.ranges[start..end].iter_mut().for_each(|range| range.is_pinned = true);
            runs.push(start..end);
        }
        start = end;
    }
    // Other ranges must not make way for replicas that are about to vanish.
    for range in runs.iter().flat_map(|run| &draft.ranges[run.start + 1..run.end]) {
        for &voter in &range.voters {
            draft.nodes[voter].lose(Measure::TinyReplicas, range.weight(Measure::TinyReplicas));
        }
    }
    draft.nodes.rank();
    runs
}

pub(super) fn merge(draft: &mut Draft<'_>, runs: &[ops::Range<usize>]) {
    draft.begin_stage();
    let mut runs = runs.to_vec();
    runs.retain(|run| {
        !draft.ranges[run.clone()].iter().any(|range| draft.has_draining_voter(range))
    });
    for at in runs.iter().flat_map(|run| run.start + 1..run.end) {
        let (left, right) = (&draft.ranges[at - 1], &draft.ranges[at]);
        if draft.is_ready(left) && draft.is_ready(right) && is_aligned(left, right) {
            draft.push(at - 1, Action::Merge(Arc::clone(&right.report.descriptor)));
            draft.ranges[at].is_busy = true;
        }
    }
    for run in &runs {
        for at in run.start + 1..run.end {
            if draft.is_stage_full() {
                return;
            }
            let (left, range) = (&draft.ranges[at - 1], &draft.ranges[at]);
            // On the nodes of its left neighbour, it only waits for its turn to merge.
            if draft.is_ready(range)
                && !is_aligned(left, range)
                && let Some(action) = approach(draft, range, &draft.ranges[run.start])
            {
                draft.push(at, action);
            }
        }
    }
}

fn run_bytes_max(survey: &Survey) -> u64 {
    survey.range_bytes_max / RUN_DIVISOR
}

/// The length of the run that begins with the first of these ranges; at least 1.
fn run_length(draft: &Draft<'_>, ranges: &[Range<'_>]) -> usize {
    let (first, policy) = (&ranges[0], &draft.survey.policy);
    let first_span = &first.report.descriptor.span;
    let (mut bytes, mut end) = (0_u64, &first_span.start);
    let (bytes_max, mut busy_leaders) = (run_bytes_max(draft.survey), BTreeSet::new());
    let members = ranges.iter().take_while(|range| {
        let span = &range.report.descriptor.span;
        bytes = bytes.saturating_add(range.report.bytes);
        // Only a leader knows the load. An election must not break up the run.
        let is_calm =
            range.leader.is_none() || range.report.calm_ms >= policy.settings.merge_after_ms;
        let is_divided = range.report.usage.divided_ms >= policy.settings.merge_after_ms.max(1);
        busy_leaders.extend(range.leader.filter(|_| !is_calm));
        // The merged range must not split again for its load.
        let fits = || first.leader.is_some_and(|node| draft.nodes.can_absorb(node, &busy_leaders));
        bytes <= bytes_max
            && (is_calm || (is_divided && fits()))
            && !range.is_pinned
            && *std::mem::replace(&mut end, &span.end) == span.start
            && range.rule == first.rule
            && policy.rule(&span.start) == policy.rule(&first_span.start)
            && border_in(policy, span).is_none()
            && (range.is_busy || first.is_busy || can_follow(draft, range, first))
    });
    members.count().max(1)
}

/// Whether the range could get the same voters as `first`.
fn can_follow(draft: &Draft<'_>, range: &Range<'_>, first: &Range<'_>) -> bool {
    range.voters.len() == first.voters.len()
        && only_in(first, range).all(|node| is_open(draft, range, node))
}

/// A move towards the nodes of `first` that no rule would undo.
fn approach(draft: &Draft<'_>, range: &Range<'_>, first: &Range<'_>) -> Option<Action> {
    if first.learner.is_some() || !can_follow(draft, range, first) {
        return None;
    }
    let moves =
        only_in(range, first).flat_map(|from| only_in(first, range).map(move |to| (from, to)));
    let harmless = moves.filter(|&(from, to)| draft.keeps_spread(range, from, to));
    // The leader goes last, so that it hands over only once.
    let (from, to) = harmless.min_by_key(|&(from, _)| Some(from) == range.leader)?;
    Some(draft.movement(Some(to), Some(from)))
}

fn is_open(draft: &Draft<'_>, range: &Range<'_>, node: Slot) -> bool {
    draft.permits(range, node) && draft.can_take(range, node, Urgency::Optional)
}

fn is_aligned(left: &Range<'_>, right: &Range<'_>) -> bool {
    left.voters.len() == right.voters.len() && only_in(left, right).next().is_none()
}

/// The voters of `range` that `other` lacks.
fn only_in(range: &Range<'_>, other: &Range<'_>) -> impl Iterator<Item = Slot> {
    range.voters.iter().copied().filter(|voter| !other.voters.contains(voter))
}
