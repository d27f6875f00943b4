//! A `tsvector` or `tsquery` has an ordered term for each lexeme. Positions and weights stay in the row.

use super::term::{self, ORDERED_BYTES_MAX};
use super::{Class, Operator, Search, Term};
use crate::Value;
use crate::search::{Connective, QueryNode};

/// How often AND and OR can alternate in a search. It ignores the deeper parts of a query.
const DEPTH_MAX: usize = 32;

pub(super) struct Vectors;

impl Class for Vectors {
    fn terms(&self, value: &Value) -> Vec<Term> {
        let Value::TsVector(vector) = value else { return Vec::new() };
        vector.lexemes().map(|lexeme| term::ordered(lexeme.bytes)).collect()
    }

    fn serves(&self, operator: Operator) -> bool {
        operator == Operator::Matches
    }

    fn search(&self, _: Operator, operand: &Value) -> Option<Search> {
        let Value::TsQuery(query) = operand else { return None };
        Some(query.root().map_or(Search::NOTHING, |root| required(root, 0)))
    }
}

/// A phrase requires what AND does, and NOT requires nothing.
fn required(node: &QueryNode, depth: usize) -> Search {
    let is_or = match node {
        QueryNode::Term(word) if word.is_prefix => {
            return term::beginning_with(word.lexeme.as_bytes());
        }
        QueryNode::Term(word) => return Search::Term(term::ordered(word.lexeme.as_bytes())),
        QueryNode::Join(connective, ..) if depth < DEPTH_MAX => *connective == Connective::Or,
        QueryNode::Join(..) | QueryNode::Not(_) => return Search::EVERYTHING,
    };
    let (mut open, mut operands) = (vec![node], Vec::new());
    while let Some(next) = open.pop() {
        match next {
            QueryNode::Join(connective, left, right)
                if (*connective == Connective::Or) == is_or =>
            {
                open.extend([&**left, &**right]);
            }
            operand => operands.push(required(operand, depth + 1)),
        }
    }
    if is_or { Search::any(operands) } else { Search::all(operands) }
}

/// Whether the search for this `tsquery` finds only vectors that match it.
pub fn is_exact(operand: &Value) -> bool {
    let Value::TsQuery(query) = operand else { return false };
    query.terms().count() <= DEPTH_MAX
        && query.nodes().all(|node| match node {
            QueryNode::Term(word) => {
                word.weights.is_empty() && word.lexeme.len() < ORDERED_BYTES_MAX
            }
            QueryNode::Join(connective, ..) => !matches!(connective, Connective::Phrase(_)),
            QueryNode::Not(_) => false,
        })
}

/// The empty query has the empty term, since every query contains it.
pub(super) struct Queries;

impl Class for Queries {
    fn terms(&self, value: &Value) -> Vec<Term> {
        let Value::TsQuery(query) = value else { return Vec::new() };
        let lexemes = query.terms().map(|word| term::ordered(word.lexeme.as_bytes()));
        lexemes.chain(query.root().is_none().then(|| term::ordered(&[]))).collect()
    }

    fn serves(&self, operator: Operator) -> bool {
        matches!(operator, Operator::Contains | Operator::ContainedBy)
    }

    fn search(&self, operator: Operator, operand: &Value) -> Option<Search> {
        let (terms, empty) = (self.terms(operand).into_iter(), term::ordered(&[]));
        Some(match operator {
            Operator::Contains => Search::all_terms(terms.filter(|term| *term != empty)),
            _ => Search::any_term(terms.chain([empty])),
        })
    }
}
