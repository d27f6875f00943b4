//! Calls of functions and aggregates.

use quorate_sql_functions::{FunctionKind, Resolved, resolve_function};
use quorate_sql_parser::ast;
use quorate_sql_plan::expr::{AggregateSpec, Expr, Op};
use quorate_sql_types::{CastContext, Result, SqlError, Type, Typmod, Value};

use crate::coerce::{check_ordered, fit, is_built_in};
use crate::names::Clause;
use crate::order::order_of;
use crate::{Binder, error, unsupported};

pub(crate) fn misplaced_set(construct: &str) -> SqlError {
    error!(FEATURE_NOT_SUPPORTED, 0, "set-returning functions are not allowed in {construct}")
}

pub(crate) fn misplaced_aggregate(clause: Clause, position: u32) -> SqlError {
    error!(GROUPING_ERROR, position, "aggregate functions are not allowed in {}", clause.name())
}

/// Puts named arguments into their places. Only `make_interval` is commonly called with names.
fn place_named(function: &str, mut args: Vec<Expr>, names: &[String]) -> Result<Vec<Expr>> {
    const PARAMETERS: [&str; 7] = ["years", "months", "weeks", "days", "hours", "mins", "secs"];
    if function != "make_interval" {
        return Err(unsupported(format_args!("calling {function} with named arguments"), 0));
    }
    let mut named = Vec::from_iter(names.iter().zip(args.split_off(args.len() - names.len())));
    for parameter in PARAMETERS.iter().skip(args.len()) {
        let given = named.iter().position(|(name, _)| name == parameter);
        args.push(
            given.map_or(Expr::constant(Value::Int(0), Type::INT4), |place| named.remove(place).1),
        );
    }
    match named.first() {
        None => Ok(args),
        Some((name, _)) => Err(error!(
            UNDEFINED_FUNCTION,
            0, "function {function} has no free parameter \"{name}\""
        )),
    }
}

impl Binder<'_> {
    /// Calls a built-in function, without checking that the clause allows it.
    pub(crate) fn function(&mut self, name: &str, args: Vec<Expr>) -> Result<Expr> {
        self.apply(&resolve_function(name, &Vec::from_iter(args.iter().map(|arg| arg.ty)))?, args)
    }

    pub(crate) fn apply(&mut self, resolved: &Resolved, mut args: Vec<Expr>) -> Result<Expr> {
        for (arg, ty) in args.iter_mut().zip(&resolved.arguments).filter(|(arg, ty)| arg.ty != **ty)
        {
            *arg = self.cast(std::mem::take(arg), *ty)?;
        }
        let function = resolved.function;
        self.plan.reads_catalog |= !function.is_operator() && function.reads_catalog();
        Ok(Expr::new(
            function.comparison().map_or(Op::Call(function), Op::Compare),
            args,
            resolved.result,
        ))
    }

    pub(crate) fn session_value(&mut self, keyword: &str, precision: Option<i32>) -> Result<Expr> {
        let name = match keyword {
            "user" | "current_role" => "current_user",
            "current_catalog" => "current_database",
            other => other,
        };
        let value = self.function(name, Vec::new())?;
        let typmod = Typmod::new(value.ty, precision.as_slice())?;
        Ok(fit(value, typmod, CastContext::Explicit))
    }

    pub(crate) fn call(&mut self, call: &ast::Call) -> Result<Expr> {
        let ast::Call { name, arguments, argument_names, star, distinct, order_by, filter } = call;
        let mut args = self.exprs(arguments)?;
        if !is_built_in(name, &self.scope)? {
            let types = Vec::from_iter(args.iter().map(|arg| arg.ty.to_string())).join(", ");
            return Err(error!(UNDEFINED_FUNCTION, 0, "function {name}({types}) does not exist"));
        }
        if !argument_names.is_empty() {
            args = place_named(&name.name, args, argument_names)?;
        }
        let bound = match &args[..] {
            // The argument stays, because it may be an aggregate or return a set.
            [only] if name.name == "pg_typeof" => {
                args.push(Expr::constant(Value::Oid(only.ty.oid()), Type::REGTYPE));
                Expr::new(Op::Let, args, Type::REGTYPE)
            }
            _ => self.function(&name.name, args)?,
        };
        if let Op::Call(function) = bound.op
            && function.kind() == FunctionKind::Aggregate
        {
            let order = order_by.iter().map(order_of).collect();
            return self.aggregate(
                call,
                AggregateSpec { function, distinct: *distinct, order },
                bound,
            );
        }
        let modifiers = [
            ("*", *star),
            ("DISTINCT", *distinct),
            ("ORDER BY", !order_by.is_empty()),
            ("FILTER", filter.is_some()),
        ];
        if let Some((modifier, _)) = modifiers.iter().find(|(_, present)| *present) {
            return Err(error!(
                WRONG_OBJECT_TYPE,
                0, "{modifier} specified, but {name} is not an aggregate function"
            ));
        }
        if bound.returns_set() {
            let level = self.level();
            if !matches!(
                level.clause,
                Clause::Select | Clause::GroupBy | Clause::FromFunction | Clause::InsertedRow
            ) {
                return Err(misplaced_set(level.clause.name()));
            }
            level.set_calls += 1;
        }
        Ok(bound)
    }

    fn aggregate(&mut self, call: &ast::Call, spec: AggregateSpec, bound: Expr) -> Result<Expr> {
        let Expr { mut args, ty, .. } = bound;
        if args.is_empty() && !call.star {
            let rule = "must be used to call a parameterless aggregate function";
            return Err(error!(WRONG_OBJECT_TYPE, 0, "{}(*) {rule}", call.name));
        }
        if call.distinct {
            args.iter_mut()
                .try_for_each(|arg| self.settle(arg).and_then(|()| check_ordered(arg)))?;
        }
        for item in &call.order_by {
            let mut key = self.expr(&item.expr)?;
            self.settle(&mut key)?;
            check_ordered(&key)?;
            let is_key =
                |arg: &Expr| *arg == key || matches!(arg.op, Op::Cast(_)) && arg.args[0] == key;
            if call.distinct && !args.iter().any(is_key) {
                let rule = "ORDER BY expressions must appear in argument list";
                return Err(error!(
                    INVALID_COLUMN_REFERENCE,
                    key.position, "in an aggregate with DISTINCT, {rule}"
                ));
            }
            args.push(key);
        }
        args.push(Expr::connect(Op::And, self.filter(call.filter.as_ref(), Clause::Filter)?));
        if args.iter().any(|arg| arg.any(&Expr::returns_set)) {
            return Err(misplaced_set("aggregate function calls"));
        }
        let level = self.aggregated_level(&args)?;
        let query = &mut self.text.levels[level];
        if !matches!(query.clause, Clause::Select | Clause::Having) {
            return Err(misplaced_aggregate(query.clause, 0));
        }
        if query.reads_working_table {
            let place = "a recursive query's recursive term";
            return Err(error!(
                INVALID_RECURSION,
                0, "aggregate functions are not allowed in {place}"
            ));
        }
        query.has_aggregates = true;
        Ok(Expr::new(Op::Aggregate { spec: spec.into(), level }, args, ty))
    }

    /// An aggregate belongs to the innermost query whose columns it reads.
    fn aggregated_level(&self, args: &[Expr]) -> Result<usize> {
        let levels = &self.text.levels;
        let (mut innermost, mut nested) = (None, None);
        for arg in args {
            arg.walk(&mut |part| match part.op {
                Op::Var(var) if !self.generations.contains(&var) => {
                    innermost =
                        innermost.max(levels.iter().rposition(|level| level.first_var <= var));
                }
                Op::Aggregate { level, .. } => nested = nested.max(Some((level, part.position))),
                _ => {}
            });
        }
        match nested {
            Some((level, position)) if Some(level) >= innermost => {
                Err(error!(GROUPING_ERROR, position, "aggregate function calls cannot be nested"))
            }
            _ => Ok(innermost.unwrap_or(levels.len() - 1)),
        }
    }
}
