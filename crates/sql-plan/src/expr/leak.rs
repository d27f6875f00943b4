//! Decides which conditions may see the rows that a policy or a security barrier hides.

use super::{Expr, Op, Var};

impl Expr {
    /// Whether an error or a routine could reveal the values of these variables. Any function may
    /// compute the other side of a comparison, so `id = current_setting(…)::int` can use an index.
    pub fn can_leak(&self, is_hidden: &dyn Fn(Var) -> bool) -> bool {
        let is_secret =
            |part: &Self| part.op == Op::Operand || part.as_var().is_some_and(is_hidden);
        let has_secret = |part: &Self| part.any(&is_secret);
        // The number of a volatile function's calls would show the number of hidden rows.
        self.is_volatile()
            || self.reads(is_hidden)
                && self.any(&|part| !part.op.is_leakproof() && has_secret(part))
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
