//! Refuses to cut a transaction ID down to 32 bits.
//!
//! In PostgreSQL, that gives the `xmin` of the transaction's rows. Here it equals no `xmin`, and wraps
//! around every 16 seconds. No check can follow such a value through a variable or a parameter, so it must
//! not arise. Two uses stay:
//!
//! - The direct comparison with a column of `pg_locks` or `pg_stat_activity`, which has the same 32 bits.
//! - The text of the remainder, outside routines and stored texts. Tools that show a schema keep it for
//!   `age`, which takes every row of the catalog for new.

use quorate_sql_functions::{Comparison, SessionFunction};
use quorate_sql_parser::ast::{self, ExprKind};
use quorate_sql_plan::Plan;
use quorate_sql_plan::expr::{Expr, Op, Var};
use quorate_sql_types::{Category, Numeric, Result, SqlError, Type, Value};

use crate::transaction_id::{subquery_outputs, uncast};
use crate::{Binder, at};

/// The columns that show the low 32 bits of an ID.
const ID_COLUMNS: [&str; 2] = ["transactionid", "backend_xid"];

/// An expression is bound before its parent. So a narrowing waits here until the outermost expression
/// ends, unless its parent excuses it.
#[derive(Default)]
pub(crate) struct NarrowedIds {
    /// The variables that hold a whole ID.
    id_vars: Vec<Var>,
    /// The expressions that are being bound.
    depth: u32,
    /// The positions of the narrowings without an excuse.
    pending: Vec<u32>,
}

impl NarrowedIds {
    pub(crate) fn trace(&mut self, plan: &Plan, value: &Expr, var: Var) {
        if self.holds_id(plan, value) {
            self.id_vars.push(var);
        }
    }

    /// Comes before an expression is bound. Returns what [`Binder::check_narrowing`] needs.
    pub(crate) fn enter(&mut self) -> usize {
        self.depth += 1;
        self.pending.len()
    }

    /// Follows an expression that could not be bound.
    pub(crate) fn abandon(&mut self, earlier: usize) {
        self.depth -= 1;
        self.pending.truncate(earlier);
    }

    fn holds_id(&self, plan: &Plan, expr: &Expr) -> bool {
        let holds = |part: &Expr| self.holds_id(plan, part);
        expr.ty == Type::XID8
            || match &expr.op {
                Op::Var(var) => self.id_vars.contains(var),
                Op::Subquery(own) => subquery_outputs(plan, *own).iter().any(holds),
                Op::Cast(_) | Op::Fit(..) | Op::Coalesce | Op::Greatest | Op::Least | Op::Case => {
                    expr.args.iter().any(holds)
                }
                Op::Call(function) => match function.session_function() {
                    Some(
                        SessionFunction::TransactionId | SessionFunction::AssignedTransactionId,
                    ) => true,
                    _ => match function.name() {
                        "txid_snapshot_xmin" => true,
                        "+" | "-" | "numeric" => expr.args.iter().any(holds),
                        _ => false,
                    },
                },
                _ => false,
            }
    }

    fn narrows(&self, plan: &Plan, expr: &Expr) -> bool {
        match (&expr.op, &expr.args[..]) {
            (Op::Cast(_) | Op::Call(_), [id]) if expr.ty == Type::XID => {
                id.ty == Type::XID8 && !matches!(uncast(id).op, Op::Constant(_))
            }
            (Op::Cast(_) | Op::Call(_) | Op::Fit(..), [id, ..]) if expr.ty == Type::BIT => {
                self.holds_id(plan, id)
            }
            _ => cut_to_32_bits(expr).is_some_and(|value| self.holds_id(plan, value)),
        }
    }
}

impl Binder<'_> {
    /// Follows each expression. `earlier` is the result of [`NarrowedIds::enter`].
    pub(crate) fn check_narrowing(
        &mut self,
        written: &ast::Expr,
        bound: &Expr,
        earlier: usize,
    ) -> Result<()> {
        // A stored text can still be printed and dropped.
        if self.xids.narrowed.narrows(&self.plan, bound) && !self.printer.is_active() {
            self.xids.narrowed.pending.push(written.position);
        } else if self.xids.narrowed.pending.len() > earlier && self.excuses(written, bound) {
            self.xids.narrowed.pending.truncate(earlier);
        }
        let narrowed = &mut self.xids.narrowed;
        narrowed.depth -= 1;
        if narrowed.depth > 0 || narrowed.pending.is_empty() {
            return Ok(());
        }
        Err(at(std::mem::take(&mut narrowed.pending)[0])(refusal()))
    }

    fn excuses(&self, written: &ast::Expr, bound: &Expr) -> bool {
        match (&written.kind, &bound.op) {
            (
                ExprKind::Infix(left, _, right) | ExprKind::IsDistinct(left, right),
                Op::Compare(Comparison::Eq | Comparison::Ne) | Op::IsDistinct | Op::Call(_),
            ) => {
                bound.ty == Type::BOOL
                    && (is_id_column(left) || is_id_column(right))
                    && bound.args.iter().any(|side| matches!(uncast(side).op, Op::Var(_)))
            }
            (ExprKind::Cast(..), _) => {
                let value = uncast(bound);
                bound.ty.category() == Category::String
                    && matches!(value.op, Op::Call(function) if function.name() == "%")
                    && self.xids.narrowed.narrows(&self.plan, value)
                    && self.text.variables.get().is_none()
                    && self.lookup.stored().is_none()
            }
            _ => false,
        }
    }
}

/// The number whose low 32 bits an expression takes. Any other divisor or mask only spreads numbers over
/// classes, which works with these IDs too.
pub(crate) fn cut_to_32_bits(expr: &Expr) -> Option<&Expr> {
    let (Op::Call(function), [left, right]) = (&expr.op, &expr.args[..]) else { return None };
    match function.name() {
        "%" | "mod" | "int8mod" | "&" | "int8and" if is_32_bit_span(right) => Some(left),
        "&" | "int8and" if is_32_bit_span(left) => Some(right),
        _ => None,
    }
}

/// Whether it is the constant 2^32 or 2^32 - 1.
fn is_32_bit_span(expr: &Expr) -> bool {
    [1 << 32, (1 << 32) - 1].into_iter().any(|span: i64| match &uncast(&expr.clone().folded()).op {
        Op::Constant(Value::Int(number)) => *number == span,
        Op::Constant(Value::Numeric(number)) => *number == Numeric::from(span),
        _ => false,
    })
}

fn is_id_column(expr: &ast::Expr) -> bool {
    match &expr.kind {
        ExprKind::Cast(value, _) => is_id_column(value),
        ExprKind::Column(_, name) => ID_COLUMNS.contains(&name.as_str()),
        _ => false,
    }
}

fn refusal() -> SqlError {
    SqlError::unsupported("narrowing a transaction ID to 32 bits")
        .with_detail("The result would equal no xmin, and would repeat every 16 seconds.")
        .with_hint(
            "Store the whole result of pg_current_xact_id() in an xid8 column, and compare that.",
        )
}
