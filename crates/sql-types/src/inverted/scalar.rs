//! A scalar has one ordered term: its key in a B-tree.

use super::{Class, Operator, Search, Term, term};
use crate::Value;
use crate::key::{self, Order};

pub(super) struct Scalars;

impl Class for Scalars {
    fn terms(&self, value: &Value) -> Vec<Term> {
        vec![term::ordered(&key_of(value))]
    }

    fn serves(&self, operator: Operator) -> bool {
        operator.is_bound() || matches!(operator, Operator::Equal | Operator::Is)
    }

    fn search(&self, operator: Operator, operand: &Value) -> Option<Search> {
        Some(term::compared(operator, &key_of(operand)))
    }
}

pub(super) fn key_of(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    key::encode(value, Order::ASC, &mut bytes);
    bytes
}
