//! The terms of inverted indexes.
//!
//! A term is a hash of something that a value contains, so it has a fixed size. An index returns
//! candidates, and the query tests each of them again. Terms are on disk:
//! [`crate::codec::VERSION`] covers them.

use crate::Value;
use crate::json::Node;
use crate::json::path::{Expr, Step};
use crate::key::{self, Order};

/// An operator class of an inverted index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TermClass {
    /// `jsonb_ops`: the terms of `jsonb_path_ops`, and one for each key at the top.
    Jsonb,
    /// `jsonb_path_ops`: a term for each scalar, together with the keys that lead to it.
    JsonbPath,
    /// `array_ops`: a term for each element but NULL.
    Array,
}

/// An operator that an inverted index can serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// `@>`
    Contains,
    /// `&&`
    Overlaps,
    /// `@?`
    PathExists,
    /// `@@`
    PathMatches,
    /// `?`
    HasKey,
    /// `?|`
    HasAnyKey,
    /// `?&`
    HasAllKeys,
}

impl Operator {
    /// Its spelling in SQL.
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Contains => "@>",
            Self::Overlaps => "&&",
            Self::PathExists => "@?",
            Self::PathMatches => "@@",
            Self::HasKey => "?",
            Self::HasAnyKey => "?|",
            Self::HasAllKeys => "?&",
        }
    }
}

/// The rows for which an operator can be true.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Search {
    /// Rows with each of these terms. The list is not empty.
    All(Vec<u64>),
    /// Rows with at least one of these terms.
    Any(Vec<u64>),
    /// Any row, even without terms.
    Everything,
}

impl TermClass {
    /// The terms of a stored value, sorted and distinct.
    pub fn terms(self, value: &Value) -> Vec<u64> {
        let mut terms = contents(value);
        if let (Self::Jsonb, Value::Jsonb(document)) = (self, value) {
            terms.extend(document.root().names().map(name));
        }
        distinct(terms)
    }

    /// Whether the index helps with `indexed operator operand`.
    pub fn serves(self, operator: Operator) -> bool {
        match operator {
            Operator::Contains => true,
            Operator::Overlaps => self == Self::Array,
            Operator::PathExists | Operator::PathMatches => self != Self::Array,
            Operator::HasKey | Operator::HasAnyKey | Operator::HasAllKeys => self == Self::Jsonb,
        }
    }

    /// The candidates for `indexed operator operand`.
    pub fn search(self, operator: Operator, operand: &Value) -> Search {
        let mut terms = Vec::new();
        match (operator, operand) {
            _ if !self.serves(operator) => return Search::Everything,
            (_, Value::Null) => return Search::Any(terms),
            (Operator::HasKey, Value::Text(key)) => terms.push(name(key)),
            (Operator::HasAnyKey | Operator::HasAllKeys, Value::Array(keys)) => {
                terms.extend(keys.elements().iter().filter_map(Value::as_str).map(name));
            }
            (Operator::PathExists, Value::JsonPath(path)) => {
                _ = locate(&path.expr, None, &mut terms);
            }
            (Operator::PathMatches, Value::JsonPath(path)) => require(&path.expr, None, &mut terms),
            _ => terms = contents(operand),
        }
        match operator {
            Operator::HasAnyKey | Operator::Overlaps => Search::Any(distinct(terms)),
            _ if terms.is_empty() => Search::Everything,
            _ => Search::All(distinct(terms)),
        }
    }
}

/// FNV-1a, which can continue from the hash of a prefix.
#[derive(Clone, Copy)]
struct Hash(u64);

impl Hash {
    const START: Self = Self(0xCBF2_9CE4_8422_2325);

    fn add(self, bytes: &[u8]) -> Self {
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01B3);
        Self(bytes.iter().fold(self.0, step))
    }

    fn key(self, key: &str) -> Self {
        self.add(key.as_bytes()).add(&[0xFF])
    }
}

fn name(key: &str) -> u64 {
    Hash::START.key(key).0
}

fn distinct(mut terms: Vec<u64>) -> Vec<u64> {
    terms.sort_unstable();
    terms.dedup();
    terms
}

fn contents(value: &Value) -> Vec<u64> {
    let (mut terms, mut bytes) = (Vec::new(), Vec::new());
    match value {
        Value::Jsonb(document) => scalars(document.root(), Hash::START, &mut terms),
        Value::Array(array) => {
            for element in array.elements().iter().filter(|element| !element.is_null()) {
                bytes.clear();
                key::encode(element, Order::ASC, &mut bytes);
                terms.push(Hash::START.add(&bytes).0);
            }
        }
        _ => {}
    }
    terms
}

/// Arrays add nothing to a path: containment ignores positions, and lax paths look through arrays.
fn scalars(node: Node<'_>, path: Hash, terms: &mut Vec<u64>) {
    if node.kind().is_scalar() {
        terms.push(path.add(&[node.kind() as u8]).add(node.identity()).0);
    }
    node.elements().for_each(|element| scalars(element, path, terms));
    node.members().for_each(|(key, value)| scalars(value, path.key(key), terms));
}

/// Adds terms without which the expression yields no item. Returns the path of its items, if all
/// have the same. `current` is the path of `@`.
fn locate(expr: &Expr, current: Option<Hash>, terms: &mut Vec<u64>) -> Option<Hash> {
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
fn require(predicate: &Expr, current: Option<Hash>, terms: &mut Vec<u64>) {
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
