//! Applies built-in functions to bound arguments.

use quorate_sql_functions::{
    Argument, Function, FunctionKind, Resolved, Resolver, Role, SessionFunction, arrange_arguments,
    resolve_function,
};
use quorate_sql_parser::ast;
use quorate_sql_plan::expr::{Derivation, Expr, Op};
use quorate_sql_schema::LargeObjectSchema;
use quorate_sql_types::{CastContext, Result, Type, Typmod, Value};

use crate::call::{is_own, types_of};
use crate::coerce::fit;
use crate::collation::finish_call;
use crate::error;
use crate::extract::copy_expr;
use crate::json::json_fits;
use crate::lookup::Lookup;
use crate::names::{Clause, Names};
use crate::record::{Field, Records};
use crate::table_function::with_defined_fields;
use crate::typer::Typer;

impl Typer<'_, '_> {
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
        if function.casts_to_text() && !self.printer.is_active() {
            function = self.follow_casts_to_text(function, &mut args)?;
        }
        self.plan.casts_node_tree |= args.iter().any(|arg| arg.ty == Type::PG_NODE_TREE);
        self.plan.changes_settings |= matches!(function.name(), "set_config" | "set_limit");
        if self.lookup.is_recording() {
            self.lookup.note_level(function.since_level());
            // A call such as `tsvector(name)` is a cast, which declares no level.
            self.lookup.note_level(resolved.result.since_level());
        }
        function = function.with_first_argument(args.first().and_then(Expr::as_constant));
        self.plan.reads_catalog |= function.reads_search_objects();
        self.plan.calls_routines |= function.query_runner().is_some();
        self.plan.calls_volatile_routines |= function.query_runner().is_some();
        if let Some(own @ (SessionFunction::CurrentSnapshot | SessionFunction::LargeObject(_))) =
            function.session_function()
        {
            // Like a routine, it must agree with the statement's scans, so those need the snapshot.
            self.plan.calls_routines = true;
            self.plan.bounds_open_transactions |= own == SessionFunction::CurrentSnapshot;
        }
        self.plan.has_feed |= function.is_feed();
        let reads_catalog = !function.is_operator() && function.reads_catalog();
        self.plan.reads_catalog |= reads_catalog;
        let asks_catalog = reads_catalog || function.query_runner().is_some();
        *self.catalog_calls += usize::from(asks_catalog);
        *self.session_uses += usize::from(asks_catalog || identifies_session(function));
        self.lookup.check_explicit(Derivation::of_all(&args))?;
        if let FunctionKind::Aggregate | FunctionKind::Window(_) = function.kind() {
            // Their clauses come first.
            return Ok(Expr::new(Op::Call(function), args, resolved.result));
        }
        let collating = self.comparer().collate_call(&mut function, &mut args)?;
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

    pub(crate) fn resolve(&mut self, call: &ast::Call, mut args: Vec<Expr>) -> Result<Expr> {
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
        let mut resolved = resolve(&self.lookup.resolver(), name, &types_of(&args))?;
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
            self.lookup.note_level(resolved.function.since_level());
            return self.lookup.collation_for(args.remove(0));
        }
        if args
            .first()
            .is_some_and(|arg| matches!(arg.ty.base(), Type::INT2VECTOR | Type::OIDVECTOR))
            && let Some(if_empty) = shape_of_empty_vector(resolved.function.name())
            && !self.printer.is_active()
            && !self.lookup.keeps_former_meaning()
        {
            let call = self.apply(&resolved, args)?;
            return self.vector_shape(call, if_empty);
        }
        let call = self.apply(&resolved, args)?;
        if resolved.function.role() == Some(Role::Comment) && !self.printer.is_active() {
            return self.with_large_object_comment(call);
        }
        if resolved.function.role() == Some(Role::TestsRecord)
            && call.args[0].ty.base().is_composite()
        {
            return json_fits(self, call.args);
        }
        Ok(call)
    }

    /// Lets a call of `obj_description` find the comment of a large object, which is a row.
    fn with_large_object_comment(&mut self, mut call: Expr) -> Result<Expr> {
        const OF_LARGE_OBJECT: &str = "quorate.large_object_comment";
        if let Some(table) = call.args.get(1) {
            if table.as_constant().and_then(Value::as_str) != Some("pg_largeobject") {
                return Ok(call);
            }
            call.args.truncate(1);
            return self.function(OF_LARGE_OBJECT, call.args);
        }
        // The first large object changes the catalog, and so ends this plan.
        if self.lookup.is_recording()
            || LargeObjectSchema::of(self.lookup.catalog(), self.lookup.path().database).is_none()
        {
            return Ok(call);
        }
        let (ty, operand) = (call.ty, call.args[0].as_operand());
        let object = std::mem::replace(&mut call.args[0], operand.clone());
        let comments = vec![call, self.function(OF_LARGE_OBJECT, vec![operand])?];
        Ok(Expr::new(Op::Let, vec![object, Expr::new(Op::Coalesce, comments, ty)], ty))
    }

    /// Adds the case of an empty vector to a call such as `array_length(vector, 1)`.
    fn vector_shape(&mut self, mut call: Expr, if_empty: Value) -> Result<Expr> {
        let (ty, operand) = (call.ty, call.args[0].as_operand());
        let vector = std::mem::replace(&mut call.args[0], operand.clone());
        let integer = |number| Expr::constant(Value::Int(number), Type::INT4);
        let count = self.function("cardinality", vec![operand])?;
        let mut tests = vec![self.operator(count, "=", integer(0))?];
        if let Some(dimension) = call.args.get(1) {
            let dimension = copy_expr(self.plan, self.budget, dimension)?;
            tests.push(self.operator(dimension, "=", integer(1))?);
        }
        let arms = vec![Expr::connect(Op::And, tests), Expr::constant(if_empty, ty), call];
        Ok(Expr::new(Op::Let, vec![vector, Expr::new(Op::Case, arms, ty)], ty))
    }
}

/// Whether its result can tell a view who reads it. The clock cannot.
fn identifies_session(function: Function) -> bool {
    function.role() == Some(Role::Setting)
        || function.session_function().is_some()
        || function.view().is_some()
        || matches!(
            function.name(),
            "current_user"
                | "getpgusername"
                | "session_user"
                | "system_user"
                | "pg_backend_pid"
                | "inet_client_addr"
                | "inet_client_port"
                | "currval"
                | "lastval"
        )
}

/// Unlike an empty array, an empty `int2vector` or `oidvector` has one dimension. Only its type tells that.
fn shape_of_empty_vector(function: &str) -> Option<Value> {
    Some(match function {
        "array_length" | "array_lower" => Value::Int(0),
        "array_upper" => Value::Int(-1),
        "array_ndims" => Value::Int(1),
        "array_dims" => "[0:-1]".into(),
        _ => return None,
    })
}

/// Tells a function such as `json_to_record` which fields to return.
pub(crate) fn define_result(
    lookup: &mut Lookup<'_>,
    records: &mut Records,
    names: &Names<'_>,
    mut call: Expr,
    defined: Vec<Field>,
) -> Result<Expr> {
    let takes_columns = matches!(call.op, Op::Call(function) if function.takes_columns());
    let problem = |what| Err(error!(SYNTAX_ERROR, 0, "a column definition list is {what}"));
    let fields = match (takes_columns, defined.is_empty()) {
        (false, true) => return Ok(call),
        (false, false)
            if call.ty == Type::RECORD
                && matches!(call.op, Op::Call(function) if function.columns().is_empty()) =>
        {
            return with_defined_fields(lookup, records, call, defined);
        }
        (false, false) => return problem("not allowed for this function"),
        (true, false) if call.ty != Type::RECORD && call.ty.is_row() => {
            return problem(
                "not allowed, since the function's result type already names the columns",
            );
        }
        (true, false) => defined,
        (true, true) if call.ty != Type::RECORD => {
            if !call.ty.is_row() {
                return Err(error!(DATATYPE_MISMATCH, 0, "the first argument must be a row type"));
            }
            call.args.push(lookup.empty_row(call.ty.base()));
            return Ok(call);
        }
        (true, true) => match records.named_fields(lookup, &call.args[0]) {
            Some(fields) => fields,
            None if call.args.len() > 1 && names.innermost().clause != Clause::FromFunction => {
                return Err(error!(
                    FEATURE_NOT_SUPPORTED,
                    0, "cannot tell which columns the result has"
                ));
            }
            None => {
                return problem(
                    "needed, since \"record\" does not say which columns the function returns",
                );
            }
        },
    };
    let field_names = Vec::from_iter(fields.iter().map(|field| field.name.clone()));
    let types = Vec::from_iter(fields.iter().map(|field| field.ty));
    let nulls = Value::named_record(field_names, types, vec![Value::Null; fields.len()]);
    call.args.push(Expr::constant(nulls, Type::RECORD));
    Ok(records.with_fields(lookup, call, fields))
}
