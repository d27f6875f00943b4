//! Calls of functions.

use quorate_sql_functions::{Argument, FunctionKind, Home, Resolved, Role, arrange_arguments};
use quorate_sql_functions::{CallShape, Resolver, extensions_with, home_of, resolve_function};
use quorate_sql_parser::ast;
use quorate_sql_plan::expr::{Aggregator, Derivation, Expr, Op};
use quorate_sql_schema::{Extension, RoutineKind};
use quorate_sql_types::{CastContext, Result, SqlError, Type, Typmod, Value};

use crate::coerce::{fit, is_built_in};
use crate::collation::finish_call;
use crate::names::Clause;
use crate::record::Field;
use crate::stored::add_once;
use crate::{Binder, Scope, error};

pub(crate) fn misplaced_set(construct: &str) -> SqlError {
    error!(FEATURE_NOT_SUPPORTED, 0, "set-returning functions are not allowed in {construct}")
}

/// Whether it names one of Quorate's own functions. They always need their schema.
pub(crate) fn is_own(name: &ast::QualifiedName) -> bool {
    name.schema.as_deref() == Some("quorate")
}

/// The extension of this database to which a function belongs.
pub(crate) fn installed_extension<'a>(
    name: &ast::QualifiedName,
    scope: &Scope<'a>,
) -> Option<&'a Extension> {
    let has_user_schema = name.schema.as_ref().is_some_and(|schema| schema != "pg_catalog");
    let wanted = match home_of(&name.name) {
        Home::Extension(extension) => extension,
        Home::Catalog if has_user_schema => extensions_with(&name.name).next()?,
        Home::Catalog | Home::InformationSchema => return None,
    };
    let installed = &scope.catalog.database(scope.path.database)?.extensions;
    installed.iter().find(|extension| extension.name == wanted.name)
}

pub(crate) fn shape_of<'c>(call: &'c ast::Call, types: &'c [Type]) -> CallShape<'c> {
    CallShape { types, names: &call.argument_names, passes_array: call.variadic }
}

pub(crate) fn types_of(args: &[Expr]) -> Vec<Type> {
    args.iter().map(|arg| arg.ty).collect()
}

pub(crate) fn check_no_aggregate_clause(call: &ast::Call) -> Result<()> {
    let ast::Call { name, star, distinct, order_by, filter, within_group, over, .. } = call;
    let clauses = [
        ("*", *star),
        ("DISTINCT", *distinct),
        ("WITHIN GROUP", *within_group),
        ("ORDER BY", !order_by.is_empty()),
        ("FILTER", filter.is_some()),
        ("OVER", over.is_some()),
    ];
    let Some((clause, _)) = clauses.iter().find(|(_, present)| *present) else { return Ok(()) };
    Err(error!(WRONG_OBJECT_TYPE, 0, "{clause} specified, but {name} is not an aggregate function"))
}

impl Binder<'_> {
    /// Calls a built-in function, without checking that the clause allows it.
    pub(crate) fn function(&mut self, name: &str, args: Vec<Expr>) -> Result<Expr> {
        self.apply(&resolve_function(name, &types_of(&args))?, args)
    }

    pub(crate) fn apply(&mut self, resolved: &Resolved, mut args: Vec<Expr>) -> Result<Expr> {
        for (arg, ty) in args.iter_mut().zip(&resolved.arguments).filter(|(arg, ty)| arg.ty != **ty)
        {
            *arg = self.cast_argument(std::mem::take(arg), *ty, resolved.function)?;
        }
        let mut function = resolved.function;
        if function.casts_to_text() && self.printer.is_none() {
            function = self.follow_casts_to_text(function, &mut args)?;
        }
        self.plan.changes_settings |= matches!(function.name(), "set_config" | "set_limit");
        if let Some(sql) = self.recorded() {
            sql.function_level = sql.function_level.max(function.since_level());
        }
        // A call such as `tsvector(name)` is a cast, which declares no level.
        if resolved.result.is_since_level_2() {
            self.note_new_syntax();
        }
        function = function.with_first_argument(args.first().and_then(Expr::as_constant));
        self.plan.reads_catalog |= function.reads_search_objects();
        self.plan.calls_routines |= function.query_runner().is_some();
        self.plan.calls_volatile_routines |= function.query_runner().is_some();
        self.plan.has_feed |= function.is_feed();
        let reads_catalog = !function.is_operator() && function.reads_catalog();
        self.plan.reads_catalog |= reads_catalog;
        self.catalog_calls += usize::from(reads_catalog || function.query_runner().is_some());
        self.check_explicit(Derivation::of_all(&args))?;
        if let FunctionKind::Aggregate | FunctionKind::Window(_) = function.kind() {
            // Their clauses come first.
            return Ok(Expr::new(Op::Call(function), args, resolved.result));
        }
        let collating = self.collate_call(&mut function, &mut args)?;
        let op = function.comparison().map_or(Op::Call(function), Op::Compare);
        Ok(finish_call(Expr::new(op, args, resolved.result), &collating))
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

    /// `fields` is the call's column definition list, which may be empty.
    pub(crate) fn call(&mut self, call: &ast::Call, fields: Vec<Field>) -> Result<Expr> {
        let mut args = self.exprs(&call.arguments)?;
        if self.variables().is_none() && call.argument_names.is_empty() && !call.within_group {
            // JDBC cannot tell inputs from outputs, so it also sends a `void` for each output.
            args.retain(|arg| !matches!((&arg.op, arg.ty), (Op::Parameter(_), Type::VOID)));
        }
        for item in call.order_by.iter().filter(|_| call.within_group) {
            args.push(self.expr(&item.expr)?);
        }
        self.call_with(call, args, fields)
    }

    /// `value.name` means `name(value)` if it is no field. Returns that call, if a function fits.
    pub(crate) fn field_as_call(&mut self, name: &str, ty: Type) -> Option<ast::Call> {
        let name =
            ast::QualifiedName { database: None, schema: None, name: name.into(), position: 0 };
        let chosen =
            self.choose_routine(&name, CallShape::positional(&[ty]), RoutineKind::Function);
        if matches!(chosen, Ok(None)) {
            self.resolver().function(&name.name, &[ty]).ok()?;
        }
        self.note_new_syntax();
        // Only the number of the written arguments matters from here on.
        Some(ast::Call::plain(name, vec![ast::ExprKind::Null.at(0)]))
    }

    pub(crate) fn call_with(
        &mut self,
        call: &ast::Call,
        args: Vec<Expr>,
        fields: Vec<Field>,
    ) -> Result<Expr> {
        let (name, types) = (&call.name, types_of(&args));
        let shape = shape_of(call, &types);
        if let ([only], []) = (&args[..], &fields[..])
            && let Some(converted) = self.call_as_cast(call, only)?
        {
            return Ok(converted);
        }
        if let Some(chosen) = self.choose_routine(name, shape, RoutineKind::Function)? {
            return self.routine_call(call, &chosen, args, &fields);
        }
        if !self.is_callable(name)? {
            return Err(shape.undefined("function", name));
        }
        if let Some(field) = self.call_as_field(call, &args)? {
            self.note_new_syntax();
            return check_no_aggregate_clause(call).map(|()| field);
        }
        let given = self.printer.as_ref().map(|out| out.given(&args)).unwrap_or_default();
        let bound = self.resolve(call, args)?;
        let bound = self.define_result(bound, fields)?;
        let mut bound = self.apply_clauses(call, bound)?;
        if matches!(bound.op, Op::Call(function) if function.takes_columns()) {
            bound = self.guarded_row(bound)?;
        }
        self.print_level(|out, level| out.call(call, &given, &level.windows, &mut bound));
        Ok(bound)
    }

    /// Adds what follows the arguments, and checks that the call may stand here.
    pub(crate) fn apply_clauses(&mut self, call: &ast::Call, bound: Expr) -> Result<Expr> {
        let name = &call.name;
        let Op::Call(function) = bound.op else {
            return check_no_aggregate_clause(call).map(|()| bound);
        };
        match (function.kind(), &call.over) {
            (FunctionKind::Aggregate, None) => {
                return self.aggregate(call, Aggregator::BuiltIn(function), bound);
            }
            (FunctionKind::Aggregate | FunctionKind::Window(_), Some(over)) => {
                return self.window_call(call, over, Aggregator::BuiltIn(function), bound);
            }
            (FunctionKind::Window(_), None) => {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    0, "window function {name} requires an OVER clause"
                ));
            }
            _ => check_no_aggregate_clause(call)?,
        }
        if bound.returns_set() {
            self.count_set_call()?;
        }
        Ok(bound)
    }

    pub(crate) fn count_set_call(&mut self) -> Result<()> {
        let level = self.level();
        if !matches!(
            level.clause,
            Clause::Select | Clause::GroupBy | Clause::FromFunction | Clause::InsertedRow
        ) {
            return Err(misplaced_set(level.clause.name()));
        }
        level.set_calls += 1;
        Ok(())
    }

    /// The functions of extensions are built in, and also appear in the extension's schema.
    pub(crate) fn is_callable(&mut self, name: &ast::QualifiedName) -> Result<bool> {
        if self.text.stored.is_some() {
            return Ok(true);
        }
        let is_built_in = is_built_in(name, &self.scope)? || is_own(name);
        let Some(extension) = installed_extension(name, &self.scope) else {
            return Ok(is_built_in);
        };
        if let Some(sql) = self.recorded() {
            add_once(&mut sql.extensions, extension.name.clone());
        }
        Ok(is_built_in || name.schema.as_deref() == Some(self.schema_name(extension.schema)))
    }

    fn resolve(&mut self, call: &ast::Call, mut args: Vec<Expr>) -> Result<Expr> {
        let own_name = is_own(&call.name).then(|| format!("quorate.{}", call.name.name));
        let name = own_name.as_deref().unwrap_or(&call.name.name);
        if !call.argument_names.is_empty() {
            let places = arrange_arguments(name, &types_of(&args), &call.argument_names)?;
            args = Vec::from_iter(places.into_iter().map(|argument| match argument {
                Argument::Given(place) => std::mem::take(&mut args[place]),
                Argument::Default(value, ty) => Expr::constant(value, ty),
            }));
        }
        let resolve = if call.variadic { Resolver::variadic } else { Resolver::function };
        let mut resolved = resolve(&self.resolver(), name, &types_of(&args))?;
        if resolved.function.ranks_hypothetical_row() {
            let (direct, sorted) = args.split_at_mut(call.arguments.len());
            for (direct, sorted) in direct.iter_mut().zip(sorted) {
                self.unify(vec![sorted, direct], "WITHIN GROUP")?;
                sorted.collation = Derivation::of_all([&*sorted, &*direct]);
                direct.collation = sorted.collation;
            }
            resolved.arguments = types_of(&args);
        }
        if resolved.function.role() == Some(Role::TypeOf) {
            // The argument stays, because it may be an aggregate or return a set.
            args.push(Expr::constant(Value::Oid(args[0].ty.oid()), Type::REGTYPE));
            return Ok(Expr::new(Op::Let, args, Type::REGTYPE));
        }
        if resolved.function.role() == Some(Role::CollationOf) {
            if let Some(sql) = self.recorded() {
                sql.function_level = sql.function_level.max(resolved.function.since_level());
            }
            return self.collation_for(args.remove(0));
        }
        let call = self.apply(&resolved, args)?;
        if resolved.function.role() == Some(Role::TestsRecord)
            && call.args[0].ty.base().is_composite()
        {
            return self.json_fits(call.args);
        }
        Ok(call)
    }

    /// Tells a function such as `json_to_record` which fields to return.
    fn define_result(&mut self, mut call: Expr, defined: Vec<Field>) -> Result<Expr> {
        let takes_columns = matches!(call.op, Op::Call(function) if function.takes_columns());
        let problem = |what| Err(error!(SYNTAX_ERROR, 0, "a column definition list is {what}"));
        let fields = match (takes_columns, defined.is_empty()) {
            (false, true) => return Ok(call),
            (false, false)
                if call.ty == Type::RECORD
                    && matches!(call.op, Op::Call(it) if it.columns().is_empty()) =>
            {
                return self.with_defined_fields(call, defined);
            }
            (false, false) => return problem("not allowed for this function"),
            (true, false) if call.ty != Type::RECORD && call.ty.is_row() => {
                return problem("redundant for a function returning a named composite type");
            }
            (true, false) => defined,
            (true, true) if call.ty != Type::RECORD => {
                if !call.ty.is_row() {
                    return Err(error!(
                        DATATYPE_MISMATCH,
                        0, "the first argument must be a row type"
                    ));
                }
                call.args.push(self.empty_row(call.ty.base()));
                return Ok(call);
            }
            (true, true) => match self.named_fields(&call.args[0]) {
                Some(fields) => fields,
                None if call.args.len() > 1 && self.level().clause != Clause::FromFunction => {
                    return Err(error!(
                        FEATURE_NOT_SUPPORTED,
                        0, "could not determine row type for result"
                    ));
                }
                None => return problem("required for functions returning \"record\""),
            },
        };
        let (names, types): (Vec<_>, Vec<_>) =
            fields.iter().map(|it| (it.name.clone(), it.ty)).unzip();
        let nulls = Value::named_record(names, types, vec![Value::Null; fields.len()]);
        call.args.push(Expr::constant(nulls, Type::RECORD));
        Ok(self.with_fields(call, fields))
    }
}
