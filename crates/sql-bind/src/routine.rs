//! Calls of users' functions and procedures.

use std::mem::take;
use std::sync::Arc;

use quorate_sql_functions::{Binding, Volatility, entry_with_oid};
use quorate_sql_parser::{Sourced, ast, parse_expression};
use quorate_sql_plan::expr::{Derivation, Expr, InlineBody, Op, Var};
use quorate_sql_plan::tree::Node;
use quorate_sql_plan::{Plan, ProcedureCall, RecordField, RoutineCall};
use quorate_sql_schema::{Routine, RoutineBody, RoutineKind, RowLayouts, StoredSql};
use quorate_sql_types::{CastContext, CollationId, Oid, Result, SqlState, Type, Typmod};

use crate::budget::Budget;
use crate::call::{check_no_aggregate_clause, count_set_call, shape_of, types_of};
use crate::inline::Inliner;
use crate::lookup::Lookup;
use crate::names::Clause;
use crate::overload::{Chosen, written_parameters};
use crate::print::Printing;
use crate::print::printed_head;
use crate::record::Field;
use crate::stored::{add_once, record};
use crate::typer::Typer;
use crate::user_aggregate::{bind_user_aggregate, check_plain};
use crate::variables::declared_fields;
use crate::{Binder, Column, Parameters, Rows, Scope, at, error};

/// The levels that binding a default counts as. It can call its own routine.
const DEFAULT_DEPTH: u32 = 8;

/// Plans CALL. The plan's only row holds the inputs. Fails like [`plan`](crate::plan()).
pub fn plan_call(call: &ast::Call, scope: &Scope<'_>, parameters: Parameters<'_>) -> Result<Plan> {
    let mut binder = Binder::new(scope, parameters);
    // JDBC declares each output as `void`.
    for ty in binder.plan.parameters.iter_mut().filter(|ty| **ty == Type::VOID) {
        *ty = Type::UNKNOWN;
    }
    binder.open_level(Clause::OfRow("CALL arguments"));
    let inputs = binder.procedure_call(call).map_err(at(call.name.position))?;
    let columns = inputs.into_iter().map(|input| Column::new("", input)).collect();
    binder.finish(Rows { node: Node::default(), columns, first_var: Var(0) }, scope.catalog)
}

/// Checks the default of a parameter of this type. Fails like [`plan`](crate::plan()).
pub fn describe_parameter_default(
    source: &Sourced<ast::Expr>,
    ty: Type,
    scope: &Scope<'_>,
) -> Result<StoredSql> {
    let (recording, _) = record(scope, |binder| binder.parameter_default(&source.tree, ty))?;
    Ok(recording.store(&source.text))
}

/// The routine with the types and the collation of these arguments.
fn instantiate(routine: &Arc<Routine>, binding: &Binding, args: &[Expr]) -> Result<RoutineCall> {
    let parameters = routine.parameters.iter().map(|own| binding.type_for(own.ty));
    let mut fields = Vec::new();
    if routine.kind == RoutineKind::Procedure || routine.outputs().count() > 1 {
        for (output, number) in routine.outputs().zip(1..) {
            let name = if output.name.is_empty() {
                format!("column{number}")
            } else {
                output.name.clone()
            };
            fields.push(RecordField {
                name,
                ty: binding.type_for(output.ty)?,
                typmod: Typmod::NONE,
            });
        }
    }
    let collation = match Derivation::of_all(args) {
        Derivation::Implicit(id) | Derivation::Explicit(id) => Some(id),
        _ => None,
    };
    Ok(RoutineCall {
        routine: Arc::clone(routine),
        argument_rows: RowLayouts::default(),
        result_rows: RowLayouts::default(),
        parameters: parameters.collect::<Result<_>>()?,
        result: binding.type_for(routine.result)?,
        fields,
        collation: collation.filter(|id| *id != CollationId::DEFAULT),
        inlined: InlineBody::default(),
    })
}

/// Applies a column definition list.
fn define_fields(call: &mut RoutineCall, defined: &[Field]) -> Result<()> {
    let problem = match call.result {
        _ if defined.is_empty() => return Ok(()),
        Type::RECORD if call.fields.is_empty() => {
            let field = |own: &Field| RecordField {
                name: own.name.clone(),
                ty: own.ty,
                typmod: own.typmod,
            };
            call.fields = defined.iter().map(field).collect();
            return Ok(());
        }
        Type::RECORD => "not allowed, since the function's OUT parameters already name the columns",
        ty if ty.is_row() => {
            "not allowed, since the function's result type already names the columns"
        }
        _ => "not allowed, since the function does not return \"record\"",
    };
    Err(error!(SYNTAX_ERROR, 0, "a column definition list is {problem}"))
}

/// The place of the plan's parameter, if the argument is only that.
fn as_parameter(argument: &Expr) -> Option<usize> {
    match argument.op {
        Op::Parameter(place) => Some(place),
        Op::Guard(_) => as_parameter(&argument.args[0]),
        _ => None,
    }
}

impl<'a> Binder<'a> {
    /// `defined` is the call's column definition list, which may be empty.
    pub(crate) fn routine_call(
        &mut self,
        written: &ast::Call,
        chosen: &Chosen<'a>,
        mut args: Vec<Expr>,
        defined: &[Field],
    ) -> Result<Expr> {
        self.session_uses += 1;
        let binding = self.pass_arguments(chosen, &mut args)?;
        let mut call = instantiate(chosen.routine, &binding, &args)?;
        define_fields(&mut call, defined)?;
        let fields = declared_fields(&self.lookup, &call.fields);
        let head = self
            .printer
            .is_active()
            .then(|| printed_head(&self.lookup, &self.printer, written, chosen, &args));
        let mut bound = if let RoutineBody::Aggregate(parts) = &chosen.routine.body {
            bind_user_aggregate(self, written, &call, &parts.steps, &binding, args)?
        } else {
            check_no_aggregate_clause(written)?;
            if chosen.routine.returns_set {
                count_set_call(&mut self.text.names)?;
            }
            invoke(
                &self.inliner,
                &self.lookup,
                &mut self.plan,
                &mut self.budget,
                &self.printer,
                call,
                args,
            )?
        };
        if let Some(head) = head {
            self.printer.show_with_level(&self.text.names, |out, level| {
                out.routine(written, &head, &level.windows, &mut bound);
            });
        }
        Ok(if fields.is_empty() {
            bound
        } else {
            self.records.with_fields(&self.lookup, bound, fields)
        })
    }

    /// Turns the written arguments into one for each parameter, with that parameter's actual type.
    fn pass_arguments(&mut self, chosen: &Chosen<'a>, args: &mut Vec<Expr>) -> Result<Binding> {
        let Chosen { routine, matched } = chosen;
        let parameters = written_parameters(routine, routine.kind);
        // The defaults have a say in the polymorphic types, so they come first.
        let mut places = matched.places.clone();
        let mut declared = matched.types.clone();
        for (place, parameter) in parameters.iter().enumerate() {
            if let Some(sql) = parameter.default.as_ref().filter(|_| !places.contains(&place)) {
                args.push(self.stored_parameter_default(sql, parameter.ty)?);
                places.push(place);
                declared.push(parameter.ty);
            }
        }
        let binding = self.lookup.resolver().bind_polymorphic(&declared, &types_of(args))?;
        let given = std::mem::replace(args, vec![Expr::default(); parameters.len()]);
        let mut collected = Vec::new();
        for ((value, place), ty) in given.into_iter().zip(places).zip(declared) {
            let value = self.typer().pass(value, binding.type_for(ty)?)?;
            if matched.collects && place + 1 == parameters.len() {
                collected.push(value);
            } else {
                args[place] = value;
            }
        }
        if let (true, Some(last), Some(parameter)) =
            (matched.collects, args.last_mut(), parameters.last())
        {
            *last = Expr::new(Op::Array, collected, binding.type_for(parameter.ty)?);
        }
        self.lookup.check_explicit(Derivation::of_all(&*args)).map(|()| binding)
    }

    pub(crate) fn stored_parameter_default(
        &mut self,
        sql: &'a StoredSql,
        ty: Type,
    ) -> Result<Expr> {
        self.budget.descend_unchecked(DEFAULT_DEPTH);
        let value =
            self.within(sql, |binder| binder.parameter_default(&parse_expression(&sql.text)?, ty))?;
        self.budget.ascend(DEFAULT_DEPTH);
        Ok(Expr { position: 0, ..value })
    }

    fn parameter_default(&mut self, expr: &ast::Expr, ty: Type) -> Result<Expr> {
        self.open_level(Clause::OfRow("DEFAULT expressions"));
        let value = self.expr(expr)?;
        if ty.is_polymorphic()
            && self.lookup.resolver().bind_polymorphic(&[ty], &[value.ty]).is_ok()
        {
            return Ok(value);
        }
        self.typer().require(value, ty, "DEFAULT")
    }

    /// Binds expressions that the planner only compares, so that their calls need nothing.
    pub(crate) fn without_running<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        let Plan { calls_routines, calls_volatile_routines, reads_catalog, .. } = self.plan;
        let count = self.plan.routines.len();
        let bound = bind(self);
        if self.plan.routines.len() > count {
            self.plan.routines.truncate(count);
            self.plan.reads_catalog = reads_catalog;
            // A later use of these guards must note their calls again.
            self.guard_cache.clear();
            self.plan.calls_routines = calls_routines;
            self.plan.calls_volatile_routines = calls_volatile_routines;
        }
        bound
    }

    /// Returns the inputs.
    fn procedure_call(&mut self, written: &ast::Call) -> Result<Vec<Expr>> {
        let name = &written.name;
        let mut args = self.exprs(&written.arguments)?;
        let types = types_of(&args);
        let shape = shape_of(written, &types);
        let chosen = match self.lookup.choose_routine(name, shape, RoutineKind::Procedure)? {
            Some(chosen) if chosen.routine.kind == RoutineKind::Procedure => chosen,
            None if !self.lookup.is_callable(name)?
                || self
                    .lookup
                    .resolver()
                    .function(&name.name, &types)
                    .is_err_and(|error| error.code == SqlState::UNDEFINED_FUNCTION) =>
            {
                return Err(shape.undefined("procedure", name));
            }
            _ => {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    0,
                    "{} is not a procedure",
                    shape.describe(name)
                )
                .with_hint("Run it with SELECT."));
            }
        };
        check_no_aggregate_clause(written)?;
        let binding = self.pass_arguments(&chosen, &mut args)?;
        let call = instantiate(chosen.routine, &binding, &args)?;
        let call = call.with_rows_of(self.lookup.catalog()).into();
        let mut inputs = Vec::new();
        let mut targets = Vec::new();
        for (parameter, argument) in chosen.routine.parameters.iter().zip(args) {
            targets.extend(parameter.mode.is_output().then(|| as_parameter(&argument)));
            inputs.extend(parameter.mode.is_input().then_some(argument));
        }
        need_execute(&mut self.plan, chosen.routine.oid);
        self.plan.procedure = Some(ProcedureCall { call, targets });
        Ok(inputs)
    }
}

impl Typer<'_, '_> {
    fn pass(&mut self, value: Expr, ty: Type) -> Result<Expr> {
        self.convert(value, ty, CastContext::Implicit, &|from| {
            error!(CANNOT_COERCE, 0, "cannot cast type {from} to {ty}")
        })
    }

    /// Calls the function of a cast or an aggregate, which can be built in. The caller sees to EXECUTE.
    pub(crate) fn call_by_oid(&mut self, oid: Oid, mut args: Vec<Expr>) -> Result<Expr> {
        if let Some(entry) = entry_with_oid(oid) {
            let resolved = self.lookup.resolver().entry(entry, &types_of(&args))?;
            check_plain(resolved.function)?;
            return self.apply(&resolved, args);
        }
        *self.session_uses += 1;
        let routine = self.lookup.routine_with_oid(oid)?;
        let declared = routine.input_types();
        let binding = self.lookup.resolver().bind_polymorphic(&declared, &types_of(&args))?;
        for (arg, ty) in args.iter_mut().zip(declared) {
            *arg = self.pass(take(arg), binding.type_for(ty)?)?;
        }
        Ok(call_expression(self.lookup, self.plan, instantiate(routine, &binding, &args)?, args))
    }
}

/// Calls a function that the user names. `args` has the types of its inputs.
fn invoke(
    inliner: &Inliner,
    lookup: &Lookup<'_>,
    plan: &mut Plan,
    budget: &mut Budget,
    printer: &Printing<'_>,
    call: RoutineCall,
    args: Vec<Expr>,
) -> Result<Expr> {
    need_execute(plan, call.routine.oid);
    budget.spend(call.parameters.len())?;
    Ok(match inliner.inline_body(lookup, plan, budget, printer, &call, &args) {
        Some(inlined) => routine_expression(lookup, RoutineCall { inlined, ..call }, args),
        None => call_expression(lookup, plan, call, args),
    })
}

pub(crate) fn need_execute(plan: &mut Plan, routine: Oid) {
    add_once(&mut plan.routines, routine);
}

fn call_expression(
    lookup: &Lookup<'_>,
    plan: &mut Plan,
    call: RoutineCall,
    args: Vec<Expr>,
) -> Expr {
    plan.calls_routines = true;
    plan.calls_volatile_routines |= call.routine.volatility == Volatility::Volatile;
    routine_expression(lookup, call, args)
}

fn routine_expression(lookup: &Lookup<'_>, call: RoutineCall, args: Vec<Expr>) -> Expr {
    let ty = call.result;
    let mut bound = Expr::new(Op::Routine(call.with_rows_of(lookup.catalog()).into()), args, ty);
    if bound.collation == Derivation::Default {
        bound.collation = lookup.collation_of_type(ty);
    }
    bound
}

/// Takes over what the calls of another binder need.
pub(crate) fn adopt_routines(plan: &mut Plan, inner: &Plan) {
    inner.routines.iter().for_each(|oid| need_execute(plan, *oid));
    plan.changes_settings |= inner.changes_settings;
    plan.casts_node_tree |= inner.casts_node_tree;
    plan.calls_routines |= inner.calls_routines;
    plan.bounds_open_transactions |= inner.bounds_open_transactions;
    plan.calls_volatile_routines |= inner.calls_volatile_routines;
}
