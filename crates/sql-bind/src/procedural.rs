//! The expressions, assignments and conversions that PL/pgSQL evaluates without a plan.

use std::cell::Cell;

use quorate_sql_functions::{FunctionKind, find_cast};
use quorate_sql_parser::ast::{self, ExprKind};
use quorate_sql_plan::expr::{Expr, Op, Var};
use quorate_sql_plan::{Plan, Variable};
use quorate_sql_schema::Column;
use quorate_sql_types::{CastContext, Oid, Result, Type, Typmod, Value, text};

use crate::assign_part::{CastRules, assign_to};
use crate::extract::copy_expr;
use crate::names::Clause;
use crate::typer::Typer;
use crate::{Binder, Parameters, Scope, error};

/// Sessions keep simple expressions, so constants may grow by only this much when they are folded.
const FOLDED_BYTES_MAX: usize = 4096;

/// An expression that needs no query. Its row holds the routine's variables, each at its slot.
pub struct SimpleExpression {
    /// It may request calls of routines, and nothing else.
    pub expr: Expr,
    /// The variables that it reads.
    pub variables: Vec<Variable>,
    /// The routines on which the user needs EXECUTE.
    pub routines: Vec<Oid>,
}

/// Where the value of an expression goes.
#[derive(Clone, Copy)]
pub enum Destination<'a> {
    /// It keeps its type.
    Any,
    /// It is converted to this type.
    Type(Type),
    /// It replaces the variable, or a part of it. The result is the variable's new value.
    Variable(&'a Variable, &'a ast::Target),
}

/// Binds an expression of PL/pgSQL. `None` if it needs a query. Fails like [`plan`](crate::plan()).
pub fn bind_simple<'a>(
    expr: &ast::Expr,
    destination: Destination<'_>,
    scope: &Scope<'a>,
    parameters: Parameters<'a>,
) -> Result<Option<SimpleExpression>> {
    if matches!(expr.kind, ExprKind::Star(_) | ExprKind::Field(_, None)) {
        return Ok(None);
    }
    let mut binder = Binder::new(scope, parameters);

    binder.open_level(Clause::Select);
    let bound = binder.expr(expr).and_then(|value| deliver(&mut binder, value, destination));
    // An error of a subquery counts only under the locks that a query takes.
    if binder.budget.has_relations() {
        return Ok(None);
    }
    let bound = bound?;
    if binder.plan.refusal.is_some() || bound.any(&needs_query) {
        return Ok(None);
    }
    // Folding brings in the bodies of inlined functions.
    Ok(Some(finish_simple(binder.plan, bound)).filter(|simple| !simple.expr.any(&needs_query)))
}

/// Converts the only parameter as an assignment of PL/pgSQL does. Fails like [`plan`](crate::plan()).
pub fn bind_conversion(
    from: Type,
    to: Type,
    typmod: Typmod,
    scope: &Scope<'_>,
) -> Result<SimpleExpression> {
    let mut binder = Binder::new(scope, Parameters::None);
    binder.open_level(Clause::Select);
    let from = if from == Type::UNKNOWN { Type::TEXT } else { from };
    let value = Expr::new(Op::Parameter(0), Vec::new(), from);
    let converted = convert_loosely(&mut binder.typer(), value, to, typmod)?;
    Ok(finish_simple(binder.plan, converted))
}

fn needs_query(part: &Expr) -> bool {
    match &part.op {
        Op::Call(function) => function.kind() != FunctionKind::Scalar || function.reads_catalog(),
        Op::Aggregate { .. } | Op::Window(..) | Op::Grouping(_) | Op::Subquery(_) => true,
        _ => part.returns_set(),
    }
}

fn in_slot(variable: &Variable) -> Expr {
    let whole = Var(variable.slot);
    match &variable.field {
        None => Expr::var(whole, variable.ty),
        Some(field) => {
            Expr::new(Op::Field(field.position), vec![Expr::var(whole, Type::RECORD)], variable.ty)
        }
    }
}

fn constant_bytes(expr: &Expr) -> usize {
    let mut bytes = 0;
    expr.walk(&mut |part| bytes += part.as_constant().map_or(0, Value::memory_size));
    bytes
}

fn deliver(binder: &mut Binder<'_>, mut value: Expr, destination: Destination<'_>) -> Result<Expr> {
    match destination {
        Destination::Any => binder.typer().settle(&mut value).map(|()| value),
        Destination::Type(ty) => convert_loosely(&mut binder.typer(), value, ty, Typmod::NONE),
        Destination::Variable(variable, target) if target.steps.is_empty() => {
            convert_loosely(&mut binder.typer(), value, variable.ty, variable.typmod)
        }
        Destination::Variable(variable, target) => {
            let Variable { ty, typmod, .. } = *variable;
            let column = Column { typmod, ..Column::new(1, &target.column.name, ty) };
            assign_to(binder, in_slot(variable), target, value, &column, CastRules::PlPgSql)
        }
    }
}

/// Applies the assignment cast. Without one, the target type reads the value's text form.
pub(crate) fn convert_loosely(
    typer: &mut Typer<'_, '_>,
    mut value: Expr,
    ty: Type,
    typmod: Typmod,
) -> Result<Expr> {
    // Each assignment must read a literal such as `now` again.
    if !text::input_is_immutable(ty.innermost()) && !ty.innermost().is_user_defined() {
        typer.settle(&mut value)?;
    }
    let lacks_cast = Cell::new(false);
    let refusal = |from: Type| {
        lacks_cast.set(true);
        error!(CANNOT_COERCE, 0, "cannot cast type {from} to {ty}")
    };
    let context = CastContext::Assignment;
    let copy = copy_expr(typer.plan, typer.budget, &value)?;
    let converted = typer.convert_to_fit(copy, (ty, typmod), context, &refusal);
    if !lacks_cast.get() {
        return converted;
    }
    // For these two, only the cast to `name` gives the text form.
    let is_special = matches!(value.ty.base(), Type::BOOL | Type::INET);
    let string = if is_special { Type::NAME } else { Type::TEXT };
    let write = find_cast(value.ty, string, context).ok_or_else(|| refusal(value.ty))?;
    let written = Expr::new(Op::Cast(write), vec![value], Type::UNKNOWN);
    typer.convert_to_fit(written, (ty, typmod), context, &refusal)
}

fn finish_simple(plan: Plan, mut expr: Expr) -> SimpleExpression {
    let folded = expr.clone().folded().with_typmod(expr.typmod);
    if constant_bytes(&folded) <= constant_bytes(&expr) + FOLDED_BYTES_MAX {
        expr = folded;
    }
    let variables = plan.variables;
    expr.replace(&mut |part| match part.op {
        Op::Parameter(place) => variables.get(place).map(in_slot),
        _ => None,
    });
    SimpleExpression { expr, variables, routines: plan.routines }
}
