//! Decides which conditions may see the rows that a policy or a security barrier hides.

use super::{Expr, Op, Var};

impl Expr {
    /// Whether an error or a routine could reveal the values of these variables.
    pub fn can_leak(&self, is_hidden: &dyn Fn(Var) -> bool) -> bool {
        let is_secret =
            |part: &Self| part.op == Op::Operand || part.as_var().is_some_and(is_hidden);
        let has_secret = |part: &Self| part.any(&is_secret);
        // The number of a volatile function's calls would show the number of hidden rows.
        self.is_volatile()
            || self.reads(is_hidden)
                && self.any(&|part| !part.op.is_leakproof() && has_secret(part))
    }

    /// Whether a user can notice that it has run, by an error or a routine. For `a = 1 AND b = f()`,
    /// that shows whether some row has `a = 1`.
    pub(crate) fn is_observable(&self) -> bool {
        self.any(&|part| !part.op.is_leakproof())
    }
}

impl Op {
    fn is_leakproof(&self) -> bool {
        match self {
            Self::Call(function) | Self::Any(function) | Self::All(function) => {
                function.is_leakproof()
            }
            Self::Routine(call) => call.routine.is_leakproof,
            Self::WithElement | Self::WithSlice => false,
            other => !other.can_fail(),
        }
    }
}
