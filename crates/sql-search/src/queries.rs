//! The operators on queries.

use std::collections::BTreeSet;

use quorate_sql_types::search::{Connective, QueryNode, TsQuery};
use quorate_sql_types::{Result, work};

/// `&&`, `||` and `<->`, which ignore an empty operand.
pub fn join(connective: Connective, left: &TsQuery, right: &TsQuery) -> Result<TsQuery> {
    TsQuery::new(join_present(connective, left.root().cloned(), right.root().cloned()))
}

fn join_present(
    connective: Connective,
    left: Option<QueryNode>,
    right: Option<QueryNode>,
) -> Option<QueryNode> {
    left.into_iter().chain(right).reduce(|left, right| QueryNode::join(connective, left, right))
}

/// `!!`.
pub fn negate(query: &TsQuery) -> Result<TsQuery> {
    TsQuery::new(query.root().map(|root| QueryNode::Not(root.clone().into())))
}

/// `@>`, which compares only the lexemes.
pub fn contains(whole: &TsQuery, part: &TsQuery) -> bool {
    let lexemes = BTreeSet::from_iter(whole.terms().map(|term| &term.lexeme));
    part.terms().all(|term| lexemes.contains(&term.lexeme))
}

/// `querytree`: the part that narrows the search in an index, or `T` if there is none.
pub fn indexable_text(query: &TsQuery) -> Result<String> {
    Ok(match query.root().map(without_negations) {
        Some(None) => "T".into(),
        root => TsQuery::new(root.flatten())?.to_string(),
    })
}

fn without_negations(node: &QueryNode) -> Option<QueryNode> {
    work::spend(2);
    match node {
        QueryNode::Term(_) => Some(node.clone()),
        QueryNode::Not(_) => None,
        QueryNode::Join(Connective::Or, left, right) => Some(QueryNode::join(
            Connective::Or,
            without_negations(left)?,
            without_negations(right)?,
        )),
        QueryNode::Join(connective, left, right) => {
            join_present(*connective, without_negations(left), without_negations(right))
        }
    }
}
