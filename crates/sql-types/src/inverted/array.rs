//! Arrays have a hashed term for each element.

use super::term::Hash;
use super::{Class, Operator, Search, Term, scalar};
use crate::Value;

pub(super) struct Elements;

impl Class for Elements {
    fn terms(&self, value: &Value) -> Vec<Term> {
        let elements = value.as_array().map_or(&[][..], |array| array.elements());
        let present = elements.iter().filter(|element| !element.is_null());
        present.map(|element| Hash::START.add(&scalar::key_of(element)).term()).collect()
    }

    fn serves(&self, operator: Operator) -> bool {
        matches!(operator, Operator::Contains | Operator::Overlaps)
    }

    fn search(&self, operator: Operator, operand: &Value) -> Option<Search> {
        Some(match operator {
            Operator::Overlaps => Search::any_term(self.terms(operand)),
            _ => Search::all_terms(self.terms(operand)),
        })
    }
}
