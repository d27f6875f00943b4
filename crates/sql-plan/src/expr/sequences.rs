//! Finds the expressions whose order shows in the values of sequences.

use std::collections::BTreeSet;

use quorate_sql_functions::{Effect, FunctionKind};
use quorate_sql_types::{Oid, Value, Volatility};

use super::{Expr, Op};

/// The sequences that some expressions draw from, set or read.
#[derive(Default)]
pub struct UsedSequences {
    named: BTreeSet<Oid>,
    /// Also any other: by `lastval`, by a computed name, or inside a subquery or routine.
    has_unknown: bool,
}

impl UsedSequences {
    /// For code that may use any sequence.
    pub fn unknown() -> Self {
        Self { named: BTreeSet::new(), has_unknown: true }
    }

    /// Those of one expression.
    pub fn of(expr: &Expr) -> Self {
        let mut used = Self::default();
        used.add(expr);
        used
    }

    /// Adds those of an expression.
    pub fn add(&mut self, expr: &Expr) {
        expr.walk(&mut |part| match &part.op {
            Op::Identity(sequence) => drop(self.named.insert(*sequence)),
            Op::Call(function) => {
                use Effect::{CurrVal, LastVal, NextVal, SetVal};
                if let FunctionKind::Effect(NextVal | SetVal | CurrVal | LastVal) = function.kind()
                {
                    let named =
                        part.args.first().and_then(Expr::as_constant).and_then(Value::as_oid);
                    self.has_unknown |= named.is_none();
                    self.named.extend(named);
                }
            }
            other => self.has_unknown |= other.volatility() == Volatility::Volatile,
        });
    }

    /// Whether they use none.
    pub fn is_empty(&self) -> bool {
        self.named.is_empty() && !self.has_unknown
    }

    /// Whether both can use the same sequence, so that their order matters.
    pub fn meets(&self, other: &Self) -> bool {
        !self.is_empty()
            && !other.is_empty()
            && (self.has_unknown || other.has_unknown || !self.named.is_disjoint(&other.named))
    }
}
