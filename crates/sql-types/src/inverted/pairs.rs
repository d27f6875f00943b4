//! An `hstore` has a hashed term for each key, and one for each key together with its value.

use super::term::Hash;
use super::{Class, Operator, Search, Term};
use crate::Value;
use crate::hstore::Pair;

pub(super) struct Pairs;

impl Class for Pairs {
    fn terms(&self, value: &Value) -> Vec<Term> {
        let Value::Hstore(hstore) = value else { return Vec::new() };
        hstore.pairs().flat_map(|pair| [key_term(pair.0), pair_term(pair)]).collect()
    }

    fn serves(&self, operator: Operator) -> bool {
        use Operator::{Contains, HasAllKeys, HasAnyKey, HasKey};
        matches!(operator, Contains | HasKey | HasAnyKey | HasAllKeys)
    }

    fn search(&self, operator: Operator, operand: &Value) -> Option<Search> {
        let terms: Vec<_> = match operand {
            Value::Text(key) => vec![key_term(key)],
            Value::Array(keys) => {
                keys.elements().iter().filter_map(Value::as_str).map(key_term).collect()
            }
            Value::Hstore(hstore) => hstore.pairs().map(pair_term).collect(),
            _ => return None,
        };
        Some(match operator {
            Operator::HasAnyKey => Search::any_term(terms),
            _ => Search::all_terms(terms),
        })
    }
}

fn key_term(key: &str) -> Term {
    Hash::START.key(key).term()
}

/// No text has a zero byte, so that byte stands for NULL.
fn pair_term((key, value): Pair<'_>) -> Term {
    Hash::START.key(key).key(value.unwrap_or("\0")).term()
}
