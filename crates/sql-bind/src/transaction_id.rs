//! Refuses the uses of `xmin` that take it for a transaction ID.

use quorate_sql_functions::{Comparison, Volatility};
use quorate_sql_plan::expr::{Expr, Op, SubqueryRef, Var};
use quorate_sql_plan::{Plan, Subquery, SubqueryKind};
use quorate_sql_schema::SystemColumn;
use quorate_sql_types::{Category, Result, SqlError, Type, Value};

use crate::Binder;
use crate::narrowed_id::{NarrowedIds, cut_to_32_bits};

/// Follows two kinds of values through the variables of a plan. An `xmin` here comes from a counter
/// of its own, so comparing it with the ID of a transaction would give a wrong answer without an error.
/// Any bound can be such an ID. And the rows from before the first use of `xmin` have no order.
#[derive(Default)]
pub(crate) struct TransactionIds {
    /// The variables that hold an `xmin`.
    xmin_vars: Vec<Var>,
    /// The variables that are computed from the ID of the session's transaction.
    transaction_id_vars: Vec<Var>,
    pub(crate) narrowed: NarrowedIds,
}

impl Binder<'_> {
    /// Refuses an operation that takes an `xmin` for a transaction ID, such as a search for new rows.
    /// A stored text can still be printed.
    pub(crate) fn check_use_of_xmin(&self, expr: &Expr) -> Result<()> {
        if self.plan.reads_system_columns
            && !self.printer.is_active()
            && expr.any(&|part| self.xids.misuses_xmin(&self.plan, part))
        {
            return Err(not_a_transaction());
        }
        Ok(())
    }
}

impl TransactionIds {
    /// Refuses an `xmin` as a key that sorts rows, or that alone groups them.
    pub(crate) fn check_key_is_not_xmin(&self, plan: &Plan, key: &Expr) -> Result<()> {
        if self.holds_xmin(plan, key) { Err(not_a_transaction()) } else { Ok(()) }
    }

    /// Lets the checks follow a value into the variable that stands for it.
    pub(crate) fn trace_xids(&mut self, plan: &Plan, value: &Expr, var: Var) {
        self.narrowed.trace(plan, value, var);
        if self.holds_xmin(plan, value) {
            self.xmin_vars.push(var);
        } else if self.uses_transaction_id(plan, value) {
            self.transaction_id_vars.push(var);
        }
    }

    /// Also true for such a column of a view, a subquery or a common table.
    fn holds_xmin(&self, plan: &Plan, expr: &Expr) -> bool {
        plan.reads_system_columns
            && match uncast(expr).op {
                Op::Var(var) => self.xmin_vars.contains(&var),
                Op::Subquery(own) => {
                    subquery_outputs(plan, own).iter().any(|output| self.holds_xmin(plan, output))
                }
                _ if is_xmax(uncast(expr)) => false,
                Op::Coalesce | Op::Case | Op::Window(..) => {
                    uncast(expr).args.iter().any(|value| self.holds_xmin(plan, value))
                }
                // A simple CASE, or NULLIF, which ends with its operand.
                Op::Let => match &uncast(expr).args[..] {
                    [operand, body] => {
                        let is_result = body.args.last() == Some(&operand.as_operand());
                        self.holds_xmin(plan, body) || is_result && self.holds_xmin(plan, operand)
                    }
                    _ => false,
                },
                _ => is_xmin(expr),
            }
    }

    /// Also true for an array that is built from an `xmin`, as the right side of ANY.
    fn offers_xmin(&self, plan: &Plan, side: &Expr) -> bool {
        let side = uncast(side);
        let values = match side.op {
            Op::Array => side.args.as_slice(),
            Op::Subquery(own) => match plan.subqueries.get(own.id) {
                Some(Subquery { kind: SubqueryKind::Array, tree: Some(tree), .. }) => {
                    &tree.outputs[..]
                }
                _ => std::slice::from_ref(side),
            },
            _ => std::slice::from_ref(side),
        };
        values.iter().any(|value| self.holds_xmin(plan, value))
    }

    /// Whether the value is computed from an `xid8`, or from a call such as `txid_current()`, also in a
    /// subquery. A number that is cut to 32 bits counts too, since an ID can come through a variable or a
    /// parameter.
    fn uses_transaction_id(&self, plan: &Plan, expr: &Expr) -> bool {
        expr.any(&|part| match part.op {
            _ if part.ty == Type::XID8 => true,
            Op::Var(var) => self.transaction_id_vars.contains(&var),
            Op::Subquery(own) => subquery_outputs(plan, own)
                .iter()
                .any(|output| self.uses_transaction_id(plan, output)),
            _ => (part.ty == Type::INT8 && asks_session(part)) || cut_to_32_bits(part).is_some(),
        })
    }

    fn misuses_xmin(&self, plan: &Plan, expr: &Expr) -> bool {
        let Some(xmin) = expr.args.iter().find(|argument| self.holds_xmin(plan, argument)) else {
            return false;
        };
        let gives_number = expr.ty.category() == Category::Numeric;
        match &expr.op {
            // The binder cannot tell whether two values of `xmin` belong to the same row.
            Op::Compare(Comparison::Eq | Comparison::Ne)
            | Op::IsDistinct
            | Op::Any(_)
            | Op::All(_) => {
                expr.args.iter().all(|side| self.offers_xmin(plan, side))
                    || expr.any(&asks_session)
                    || self.uses_transaction_id(plan, expr)
            }
            Op::Compare(_) | Op::Greatest | Op::Least => true,
            // Arithmetic, `age` and `max` are wrong, while building a string or its hash is not.
            Op::Call(_) => gives_number && xmin.ty.category() != Category::String,
            Op::Aggregate { .. } | Op::Window(..) => gives_number,
            _ => false,
        }
    }
}

/// Empty unless the subquery's value is that of its column.
pub(crate) fn subquery_outputs(plan: &Plan, subquery: SubqueryRef) -> &[Expr] {
    match plan.subqueries.get(subquery.id) {
        Some(Subquery { kind: SubqueryKind::Scalar, tree: Some(tree), .. }) => &tree.outputs,
        _ => &[],
    }
}

/// Such a function, as `txid_current()`, cannot return an earlier `xmin` of the row.
fn asks_session(expr: &Expr) -> bool {
    matches!(&expr.op, Op::Call(function)
        if function.volatility() != Volatility::Immutable && expr.args.is_empty())
}

pub(crate) fn uncast(expr: &Expr) -> &Expr {
    match expr.op {
        Op::Cast(_) | Op::Fit(..) | Op::Collate(_) => uncast(&expr.args[0]),
        _ => expr,
    }
}

fn is_xmin(expr: &Expr) -> bool {
    matches!(uncast(expr).op, Op::System(SystemColumn::Xmin | SystemColumn::TrackedXmin { .. }))
}

/// `xmax` is bound as a CASE on the handle of the replaced row, with `xmin` as its last result.
fn is_xmax(expr: &Expr) -> bool {
    matches!((&expr.op, &expr.args[..]), (Op::Case, [is_new, none, own])
        if is_xmin(own) && is_new.op == Op::IsNull && none.as_constant() == Some(&Value::Oid(0))
            && is_new.args.first().is_some_and(|handle| handle.ty == Type::BYTEA))
}

fn not_a_transaction() -> SqlError {
    SqlError::unsupported("xmin as a transaction ID")
        .with_detail("A statement can only test whether it equals a saved xmin of the same row.")
        .with_hint(
            "Within one statement, compare ctid. To find changed rows, compare the values in the \
             client, or use a feed.",
        )
}
