//! Finds the shortest runs of pieces that satisfy a query.

use std::ops::Range;

use quorate_sql_types::search::{Connective, QueryNode};
use quorate_sql_types::work;

use crate::hits::{Hit, Hits, Window};
use crate::matching::{Matches, locate, satisfies};

pub(super) fn find(root: &QueryNode, by_term: &Hits, all: &[Hit]) -> Vec<Range<usize>> {
    let needs = needs(&by_term.within(0..usize::MAX), root).unwrap_or_default();
    let (mut covers, mut start) = (Vec::new(), 0);
    while let Some(places) = next_candidate(&needs, start) {
        let [from, to] =
            [places.start, places.end].map(|place| all.partition_point(|hit| hit.place < place));
        if from < to {
            // The needs leave out negations, so the query has the last word.
            let cover = all[from].index..all[to - 1].index + 1;
            if satisfies(&by_term.within(cover.clone()), root) {
                covers.push(cover);
            }
        }
        start = places.start + 1;
    }
    covers
}

/// Goes forward until it has met every need, and from there back as little as possible.
fn next_candidate(needs: &[Matches], start: usize) -> Option<Range<usize>> {
    work::spend(2 * needs.len());
    let mut last = start;
    for Matches { ends, .. } in needs {
        last = last.max(*ends.get(ends.partition_point(|end| *end < start))?);
    }
    let beginnings = needs.iter().map(|Matches { ends, width, .. }| {
        let begun = &ends[..ends.partition_point(|end| *end <= last + width)];
        begun.last().map_or(0, |end| end.saturating_sub(*width))
    });
    Some(beginnings.min()?.max(start)..last + 1)
}

/// Sets of places, of each of which a cover needs one. `None` if the document does not match.
fn needs(document: &Window<'_>, node: &QueryNode) -> Option<Vec<Matches>> {
    match node {
        QueryNode::Not(operand) => (!satisfies(document, operand)).then(Vec::new),
        QueryNode::Join(Connective::And, left, right) => {
            let mut both = needs(document, left)?;
            both.extend(needs(document, right)?);
            Some(both)
        }
        QueryNode::Join(Connective::Or, left, right) => {
            [left, right].into_iter().filter_map(|side| needs(document, side)).reduce(either)
        }
        QueryNode::Term(_) | QueryNode::Join(Connective::Phrase(_), ..) => {
            let found = locate(document, node).filter(|found| !found.is_nowhere())?;
            Some(if found.is_negated { Vec::new() } else { vec![found] })
        }
    }
}

/// `a & b | c` needs `a | c` and `b | c`.
fn either(left: Vec<Matches>, right: Vec<Matches>) -> Vec<Matches> {
    if left.is_empty() || right.is_empty() {
        return if left.is_empty() { right } else { left };
    }
    let union = |own: &Matches, other: &Matches| {
        own.combine(other, own.width.max(other.width), |own, other| own || other)
    };
    left.iter().flat_map(|own| right.iter().map(move |other| union(own, other))).collect()
}
