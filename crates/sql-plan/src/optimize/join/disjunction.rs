//! What a join can draw from a condition with alternatives.

use quorate_sql_functions::Comparison;
use quorate_sql_types::Type;

use crate::expr::{Expr, Op, Var};
use crate::tree::HashKeys;

/// A larger condition is not examined.
const SIZE_MAX: usize = 2_000;

/// From `a.x = 1 AND b.y = 2 OR a.x = 3 AND b.y = 4` follows `a.x = 1 OR a.x = 3`, which can reduce
/// `a` before the join. `is_foreign` marks the variables of the other tables.
pub(super) fn restriction(condition: &Expr, is_foreign: &dyn Fn(Var) -> bool) -> Option<Expr> {
    if !matches!(condition.op, Op::Or) || condition.size() > SIZE_MAX {
        return None;
    }
    // The rest of its branch may guard a test that can fail.
    let own_part = |branch: &Expr| {
        let is_own = |test: &&Expr| {
            !test.reads(is_foreign) && test.is_repeatable() && !test.can_fail_on(&|_| true)
        };
        let own = Vec::from_iter(branch.conjuncts().iter().filter(is_own).cloned());
        (!own.is_empty()).then(|| Expr::connect(Op::And, own))
    };
    Some(
        Expr::connect(Op::Or, condition.args.iter().map(own_part).collect::<Option<_>>()?).folded(),
    )
}

/// Reads `stored = ANY (list)` and `stored = x OR stored = y` as one key with several values.
pub(super) fn list_keys(condition: &Expr, is_stored: &dyn Fn(Var) -> bool) -> Option<HashKeys> {
    let mut keys = HashKeys { is_list: true, ..HashKeys::default() };
    let is_list = match (&condition.op, &condition.args[..]) {
        (Op::Any(operator), [stored, list]) if operator.comparison() == Some(Comparison::Eq) => {
            !list.reads(is_stored)
                && keys.add(&stored.clone().compare(Comparison::Eq, list.clone()), is_stored)
        }
        (Op::Or, branches) => {
            let is_list = branches.iter().all(|branch| keys.add(branch, is_stored))
                && keys.stored.iter().all(|stored| stored.has_value_of(&keys.stored[0]))
                && !keys.probe.iter().any(Expr::can_fail);
            keys.stored.truncate(1);
            keys.probe = vec![Expr::new(Op::Array, keys.probe, Type::UNKNOWN)];
            is_list
        }
        _ => false,
    };
    (is_list && condition.is_repeatable()).then_some(keys)
}
