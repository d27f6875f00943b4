//! An address has the term of a scalar, and a second term with the bits of its network. So the
//! term of a network is a prefix of those of its subnets.

use super::scalar::Scalars;
use super::{Class, Operator, Search, Term, term};
use crate::Value;

pub(super) struct Networks;

impl Class for Networks {
    fn terms(&self, value: &Value) -> Vec<Term> {
        let mut terms = Scalars.terms(value);
        terms.extend(digits(value).map(|digits| term::ordered(&digits)));
        terms
    }

    fn serves(&self, operator: Operator) -> bool {
        Scalars.serves(operator)
            || matches!(operator, Operator::Subnet | Operator::Supernet | Operator::Overlaps)
    }

    fn search(&self, operator: Operator, operand: &Value) -> Option<Search> {
        if Scalars.serves(operator) {
            return Scalars.search(operator, operand);
        }
        let digits = digits(operand)?;
        let supernets = (1..=digits.len()).map(|length| term::ordered(&digits[..length]));
        Some(match operator {
            Operator::Subnet => term::beginning_with(&digits),
            Operator::Supernet => Search::any_term(supernets),
            _ => Search::any([term::beginning_with(&digits), Search::any_term(supernets)]),
        })
    }
}

/// The width of the address, with which no key begins, and a byte for each bit.
fn digits(value: &Value) -> Option<Vec<u8>> {
    let Value::Inet(address) = value else { return None };
    let digit = |place| b'0' + ((address.bits() >> (address.width() - place)) & 1) as u8;
    Some([address.width()].into_iter().chain((1..=address.prefix()).map(digit)).collect())
}
