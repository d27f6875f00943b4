//! Decides which expressions may run at a range.
//!
//! A range has no session, and gives a program only a short time. So it runs only small expressions
//! of immutable, cheap operations. The executor first computes the parts that ignore the row.

use quorate_sql_functions::Volatility;
use quorate_sql_types::{Collating, Collation};

use crate::expr::{Expr, Op, Vars};
use crate::tree::PUSHED_DEPTH_MAX;

/// The most operations in the conditions of a scan, and in its aggregates.
pub(crate) const PUSHED_SIZE_MAX: usize = 500;

/// Whether a range may evaluate the expression on a row with these variables.
pub fn can_push(expr: &Expr, row: Vars) -> bool {
    expr.is_repeatable() && !expr.calls_routine() && fits(expr, row, PUSHED_DEPTH_MAX)
}

fn fits(expr: &Expr, row: Vars, depth_left: usize) -> bool {
    let is_cheap = match &expr.op {
        _ if depth_left == 0 => return false,
        // A program takes such values without a wait, but `pg_current_snapshot()` asks other nodes.
        _ if expr.is_fixed_for(row) => return !expr.has_effects(),
        Op::Call(function) => function.is_cheap(),
        Op::Any(operator) | Op::All(operator) if operator.collation() != Collation::C => false,
        Op::Any(_) | Op::All(_) => super::key_test::list_length(&expr.args[1])
            .is_some_and(|length| length <= PUSHED_SIZE_MAX),
        Op::Collate(Collating::Fields(_)) | Op::Uncollate(_) => false,
        Op::Fit(..) | Op::Array | Op::NestedArray | Op::Row(_) | Op::Json(..) => false,
        Op::Guard(_) | Op::MayHold | Op::System(_) | Op::LeafOid(_) => false,
        _ => true,
    };
    is_cheap
        && expr.op.volatility() == Volatility::Immutable
        && expr.args.iter().all(|arg| fits(arg, row, depth_left - 1))
}

/// Takes out the conditions to push. A condition that can fail never overtakes another, which may
/// be its guard, as in `code ~ '^[0-9]+$' AND code::int > 5`.
pub(crate) fn take_filters(filters: &mut Vec<Expr>, row: Vars) -> Vec<Expr> {
    filters.sort_by_cached_key(Expr::test_rank);
    let mut size = 0;
    let mut overtakes = false;
    let pushed = filters.extract_if(.., |test| {
        let is_pushed = size + test.size() <= PUSHED_SIZE_MAX
            && can_push(test, row)
            && !(overtakes && test.can_fail());
        size += if is_pushed { test.size() } else { 0 };
        overtakes |= !is_pushed;
        is_pushed
    });
    pushed.collect()
}
