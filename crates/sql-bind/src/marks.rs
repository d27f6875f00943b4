//! Marks, which tell apart the keys of grouping sets that have one value.
//!
//! An expression normally means the key that it equals. There are three exceptions:
//!
//! - A constant is a key only as the result column that GROUP BY names.
//! - A result column that repeats an earlier one is another key.
//! - COLLATE makes another key, even without grouping sets: it can form other groups.

use quorate_sql_functions::Volatility;
use quorate_sql_parser::ast::{self, ExprKind};
use quorate_sql_plan::expr::{Derivation, Expr, Mark, Op};
use quorate_sql_types::Type;

use crate::{Binder, Column};

impl Binder<'_> {
    /// Marks an expression whose text ends with COLLATE.
    pub(crate) fn mark_collation(&mut self, expr: &mut Expr, written: &ast::Expr) {
        let (ExprKind::Collate(..), Derivation::Explicit(id)) = (&written.kind, expr.collation)
        else {
            return;
        };
        if expr.ty != Type::UNKNOWN && self.level().has_group_by {
            add(expr, Mark::Collation(id));
        }
    }
}

/// Marks a result column that GROUP BY names, if equal expressions do not mean that key.
pub(crate) fn mark_column(columns: &mut [Column<'_>], place: usize) {
    let expr = &columns[place].expr;
    let is_repeated = columns[..place].iter().any(|earlier| earlier.expr == *expr);
    if !matches!(expr.op, Op::Mark(Mark::Column(_))) && (is_repeated || is_constant(expr)) {
        add(&mut columns[place].expr, Mark::Column(place));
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

fn add(expr: &mut Expr, mark: Mark) {
    *expr = std::mem::take(expr).within(Op::Mark(mark));
}
