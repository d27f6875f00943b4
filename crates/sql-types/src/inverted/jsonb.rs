//! Documents have a hashed term for each scalar, and optionally for each key at the top.

use super::term::Hash;
use super::{Class, Operator, Search, Term};
use crate::Value;
use crate::json::Node;
use crate::json::path::{Expr, Step};

#[derive(PartialEq)]
pub(super) enum Documents {
    WithKeys,
    OnlyPaths,
}

impl Class for Documents {
    fn terms(&self, value: &Value) -> Vec<Term> {
        let mut terms = Vec::new();
        if let Value::Jsonb(document) = value {
            scalars(document.root(), Hash::START, &mut terms);
            if *self == Self::WithKeys {
                terms.extend(document.root().names().map(name));
            }
        }
        terms
    }

    fn serves(&self, operator: Operator) -> bool {
        match operator {
            Operator::Contains | Operator::PathExists | Operator::Matches => true,
            Operator::HasKey | Operator::HasAnyKey | Operator::HasAllKeys => {
                *self == Self::WithKeys
            }
            _ => false,
        }
    }

    fn search(&self, operator: Operator, operand: &Value) -> Option<Search> {
        let mut terms = Vec::new();
        match (operator, operand) {
            (Operator::HasKey, Value::Text(key)) => terms.push(name(key)),
            (Operator::HasAnyKey | Operator::HasAllKeys, Value::Array(keys)) => {
                terms.extend(keys.elements().iter().filter_map(Value::as_str).map(name));
            }
            (Operator::PathExists, Value::JsonPath(path)) => {
                _ = locate(&path.expr, None, &mut terms);
            }
            (Operator::Matches, Value::JsonPath(path)) => require(&path.expr, None, &mut terms),
            _ => terms = Self::OnlyPaths.terms(operand),
        }
        Some(match operator {
            Operator::HasAnyKey => Search::any_term(terms),
            _ => Search::all_terms(terms),
        })
    }
}

fn name(key: &str) -> Term {
    Hash::START.key(key).term()
}

/// Arrays add nothing to a path: containment ignores positions, and lax paths look through arrays.
fn scalars(node: Node<'_>, path: Hash, terms: &mut Vec<Term>) {
    if node.kind().is_scalar() {
        terms.push(path.add(&[node.kind() as u8]).add(node.identity()).term());
    }
    node.elements().for_each(|element| scalars(element, path, terms));
    node.members().for_each(|(key, value)| scalars(value, path.key(key), terms));
}

/// Adds terms without which the expression yields no item. Returns the path of its items, if all
/// have the same. `current` is the path of `@`.
fn locate(expr: &Expr, current: Option<Hash>, terms: &mut Vec<Term>) -> Option<Hash> {
    match expr {
        Expr::Root => Some(Hash::START),
        Expr::Current => current,
        Expr::Steps(head, steps) => {
            steps.iter().try_fold(locate(head, current, terms)?, |path, step| match step {
                Step::Key(key) => Some(path.key(key)),
                Step::AnyElement | Step::Elements(_) => Some(path),
                Step::Filter(predicate) => {
                    require(predicate, Some(path), terms);
                    Some(path)
                }
                Step::AnyKey | Step::Descendants(_) | Step::Method(..) => None,
            })
        }
        _ => None,
    }
}

/// Adds terms without which the predicate is not true.
fn require(predicate: &Expr, current: Option<Hash>, terms: &mut Vec<Term>) {
    match predicate {
        Expr::Connect("&&", both) => both.iter().for_each(|side| require(side, current, terms)),
        Expr::Exists(items) => _ = locate(items, current, terms),
        Expr::Compare("==", both) => {
            if let [items, Expr::Literal(scalar)] | [Expr::Literal(scalar), items] = &**both
                && let Some(path) = locate(items, current, terms)
            {
                scalars(scalar.root(), path, terms);
            }
        }
        _ => {}
    }
}
