//! Marks, which tell apart the keys of grouping sets that have one value.
//!
//! An expression normally means the key that it equals. There are two exceptions:
//!
//! - A constant is a key only as the result column that GROUP BY names.
//! - A result column that repeats an earlier one is another key.

use quorate_sql_functions::Volatility;
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::Type;

use crate::Column;
use crate::grouping_sets::is_same_key;

/// Marks a result column that GROUP BY names, if equal expressions do not mean that key.
pub(crate) fn mark_column(columns: &mut [Column<'_>], place: usize) {
    let expr = &columns[place].expr;
    let is_repeated = columns[..place].iter().any(|earlier| is_same_key(&earlier.expr, expr));
    if !matches!(expr.op, Op::Mark(_)) && (is_repeated || is_constant(expr)) {
        columns[place].expr = std::mem::take(&mut columns[place].expr).within(Op::Mark(place));
    }
}

pub(crate) fn unmarked(mut expr: &Expr) -> &Expr {
    while let Op::Mark(_) = expr.op {
        expr = &expr.args[0];
    }
    expr
}

/// Whether it has the same value for all rows of its query.
pub(crate) fn is_constant(expr: &Expr) -> bool {
    !expr.any(&|part| match part.op {
        Op::Parameter(_) => false,
        // The column `tableoid` is bound as a constant.
        Op::Constant(_) => part.ty == Type::OID,
        Op::Var(_) | Op::Aggregate { .. } | Op::Grouping(_) | Op::Window(..) => true,
        _ => part.returns_set() || part.op.volatility() == Volatility::Volatile,
    })
}
