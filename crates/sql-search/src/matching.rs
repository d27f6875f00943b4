//! Decides whether a document satisfies a query.
//!
//! Outside a phrase, each node is just true or false. Inside one, it has a set of places.

use quorate_sql_types::search::{Connective, QueryNode, Term, TsQuery, TsVector};
use quorate_sql_types::work;

/// The operator `@@`.
pub fn matches(vector: &TsVector, query: &TsQuery) -> bool {
    query.root().is_some_and(|root| satisfies(vector, root))
}

pub(crate) trait Document {
    fn has(&self, term: &Term) -> bool;

    /// Ascending and distinct. `None` if the term occurs at an unknown place.
    fn places(&self, term: &Term) -> Option<Vec<usize>>;
}

impl Document for TsVector {
    fn has(&self, term: &Term) -> bool {
        self.find(term).any(|lexeme| {
            !lexeme.has_positions()
                || lexeme.positions().any(|position| term.weights.accepts(position.weight()))
        })
    }

    fn places(&self, term: &Term) -> Option<Vec<usize>> {
        let mut places = Vec::new();
        for lexeme in self.find(term) {
            if !lexeme.has_positions() {
                return None;
            }
            work::spend(lexeme.positions().len());
            let accepted =
                lexeme.positions().filter(|position| term.weights.accepts(position.weight()));
            places.extend(accepted.map(|position| usize::from(position.place())));
        }
        places.sort_unstable();
        places.dedup();
        Some(places)
    }
}

pub(crate) fn satisfies(document: &impl Document, node: &QueryNode) -> bool {
    work::spend(1);
    match node {
        QueryNode::Term(term) => document.has(term),
        QueryNode::Not(operand) => !satisfies(document, operand),
        QueryNode::Join(Connective::And, left, right) => {
            satisfies(document, left) && satisfies(document, right)
        }
        QueryNode::Join(Connective::Or, left, right) => {
            satisfies(document, left) || satisfies(document, right)
        }
        QueryNode::Join(Connective::Phrase(_), ..) => {
            locate(document, node).is_some_and(|found| !found.is_nowhere())
        }
    }
}

/// Where a part of a phrase matches.
#[derive(Default)]
pub(crate) struct Matches {
    /// The place of the last word of each match.
    pub ends: Vec<usize>,
    /// It matches everywhere but at those places.
    pub is_negated: bool,
    /// The distance from the first word of a match to its last.
    pub width: usize,
}

impl Matches {
    pub(crate) fn is_nowhere(&self) -> bool {
        self.ends.is_empty() && !self.is_negated
    }

    fn shift(&mut self, distance: usize) {
        self.ends.iter_mut().for_each(|end| *end += distance);
    }

    /// Applies an operator to each place. The result lists the places whose answer differs from
    /// that for the unlisted ones.
    pub(crate) fn combine(
        &self,
        other: &Self,
        width: usize,
        operator: fn(bool, bool) -> bool,
    ) -> Self {
        work::spend(1 + self.ends.len() + other.ends.len());
        let is_negated = operator(self.is_negated, other.is_negated);
        let [mut left, mut right] = [self, other].map(|side| side.ends.iter().copied().peekable());
        let mut ends = Vec::new();
        while let Some(end) = left.peek().into_iter().chain(right.peek()).min().copied() {
            let on_left = left.next_if_eq(&end).is_some() != self.is_negated;
            let on_right = right.next_if_eq(&end).is_some() != other.is_negated;
            if operator(on_left, on_right) != is_negated {
                ends.push(end);
            }
        }
        Self { ends, is_negated, width }
    }
}

/// `None` if the answer depends on an unknown place.
pub(crate) fn locate(document: &impl Document, node: &QueryNode) -> Option<Matches> {
    work::spend(1);
    let (connective, left, right) = match node {
        QueryNode::Term(term) => {
            return Some(Matches { ends: document.places(term)?, ..Matches::default() });
        }
        QueryNode::Not(operand) => {
            return locate(document, operand)
                .map(|found| Matches { is_negated: !found.is_negated, ..found });
        }
        QueryNode::Join(connective, left, right) => (*connective, left, right),
    };
    let mut sides = [None, None];
    for (side, operand) in sides.iter_mut().zip([left, right]) {
        *side = locate(document, operand);
        if side.as_ref().is_some_and(Matches::is_nowhere) {
            // An operand without a match adds no width.
            *side = Some(Matches::default());
            if connective != Connective::Or {
                return side.take();
            }
        }
    }
    let [Some(mut left), Some(mut right)] = sides else { return None };
    let width = match connective {
        Connective::Phrase(distance) => left.width + usize::from(distance) + right.width,
        // These operands must begin at the same place.
        Connective::And | Connective::Or => {
            right.shift(left.width.saturating_sub(right.width));
            left.width.max(right.width)
        }
    };
    left.shift(width - left.width);
    Some(match connective {
        Connective::Or => left.combine(&right, width, |left, right| left || right),
        _ => left.combine(&right, width, |left, right| left && right),
    })
}
