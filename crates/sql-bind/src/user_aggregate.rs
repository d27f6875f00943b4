//! Calls of users' aggregates, and the choice of their functions.

use quorate_sql_functions::{
    Binding, CallShape, Class, Function, FunctionKind, Role, entry_with_oid,
};
use quorate_sql_parser::ast;
use quorate_sql_plan::RoutineCall;
use quorate_sql_plan::expr::{Aggregator, Derivation, Expr, Op, Reduction, Var};
use quorate_sql_schema::{AggregateSteps, Routine, RoutineKind, StateAccess};
use quorate_sql_types::{DRAWN_OIDS_END, Oid, Result, SqlState, Type};

use crate::routine::{adopt_routines, need_execute};
use crate::typer::Typer;
use crate::{Binder, Parameters, Scope, error, unsupported};

pub(crate) fn bind_user_aggregate(
    binder: &mut Binder<'_>,
    written: &ast::Call,
    call: &RoutineCall,
    parts: &AggregateSteps,
    binding: &Binding,
    args: Vec<Expr>,
) -> Result<Expr> {
    let routine = &call.routine;
    if !written.argument_names.is_empty() && written.over.is_none() {
        return Err(error!(FEATURE_NOT_SUPPORTED, 0, "aggregates cannot use named arguments"));
    }
    if written.over.is_some() && parts.finish_access != StateAccess::ReadOnly {
        let problem = "cannot be called with OVER";
        return Err(error!(
            FEATURE_NOT_SUPPORTED,
            0, "aggregate function {} {problem}", routine.name
        ));
    }
    need_execute(&mut binder.plan, routine.oid);
    // It is the aggregate's owner who needs the right on its functions.
    let functions = Vec::from_iter(parts.finish.into_iter().chain([parts.transition]));
    if let Err(refusal) = binder.lookup.catalog().check_execute(routine.owner, &functions) {
        binder.plan.refusal.get_or_insert(refusal);
    }
    // The parts are no part of our text, so nothing may record or print them.
    let mut inner = Binder::new(binder.lookup.scope(), Parameters::None);
    inner.budget = binder.budget.at_same_depth();
    let reduction =
        reduction(&mut inner.typer(), routine, parts, binding.type_for(parts.state)?, &args)?;
    adopt_routines(&mut binder.plan, &inner.plan);
    binder.plan.is_cacheable &= inner.plan.is_cacheable;
    let function = Aggregator::User(reduction.into());
    let bound = Expr::new(Op::Routine(call.clone().into()), args, call.result);
    match &written.over {
        Some(over) => binder.window_call(written, over, function, bound),
        None => binder.aggregate(written, function, bound),
    }
}

fn reduction(
    typer: &mut Typer<'_, '_>,
    routine: &Routine,
    parts: &AggregateSteps,
    state: Type,
    args: &[Expr],
) -> Result<Reduction> {
    let initial = match &parts.initial {
        Some(text) => typer.cast(Expr::constant(text.as_str().into(), Type::UNKNOWN), state)?,
        None => Expr::null(state),
    };
    let mut present = Expr::var(Var(0), state);
    if state.is_collatable() {
        present.collation = Derivation::of_all(args);
    }
    let operand = |(arg, place): (&Expr, usize)| Expr {
        collation: arg.collation,
        ..Expr::var(Var(place), arg.ty)
    };
    let operands = [present.clone()].into_iter().chain(args.iter().zip(1..).map(operand));
    let transition = typer.call_by_oid(parts.transition, operands.collect())?;
    let is_strict = match typer.lookup.catalog().routine(parts.transition) {
        Some(function) => function.is_strict,
        None => entry_with_oid(parts.transition).is_some_and(|entry| entry.is_strict),
    };
    // ALTER FUNCTION can make it strict after CREATE AGGREGATE has checked this.
    if is_strict
        && parts.initial.is_none()
        && args.first().is_none_or(|first| !has_values_of(first.ty, state))
    {
        let need = "starts from its first input, which must therefore have the type of its state";
        return Err(error!(INVALID_FUNCTION_DEFINITION, 0, "aggregate {} {need}", routine.name));
    }
    let extra = args.iter().filter(|_| parts.finish_takes_arguments).map(|arg| Expr::null(arg.ty));
    let finish = match parts.finish {
        Some(function) => {
            typer.call_by_oid(function, [present].into_iter().chain(extra).collect())?
        }
        None => present,
    };
    Ok(Reduction { name: routine.name.clone(), initial, transition, is_strict, finish })
}

/// Whether each value of the first type is one of the second, without a conversion.
pub fn has_values_of(source: Type, target: Type) -> bool {
    source == target
        || source.base() == target
        || source.is_row() && target == Type::RECORD
        || matches!(
            (source.base(), target),
            (Type::VARCHAR, Type::TEXT) | (Type::TEXT, Type::VARCHAR) | (Type::CIDR, Type::INET)
        )
        || source.holds_oid() && target == Type::OID
}

/// A function that CREATE AGGREGATE names.
pub struct SupportFunction {
    /// It can be built in.
    pub oid: Oid,
    /// For the given arguments. It is polymorphic only if one of them is.
    pub result: Type,
    /// Whether a NULL argument skips the call.
    pub is_strict: bool,
}

/// Resolution needs actual types. So each polymorphic family poses as an enum that no catalog has.
fn stand_in(ty: Type) -> Type {
    let [element, compatible] = [2, 4].map(|distance| Type::of_enum(DRAWN_OIDS_END - distance));
    match ty {
        Type::ANYELEMENT | Type::ANYNONARRAY | Type::ANYENUM => element,
        Type::ANYCOMPATIBLE | Type::ANYCOMPATIBLENONARRAY => compatible,
        Type::ANYARRAY => element.array().unwrap_or(ty),
        Type::ANYCOMPATIBLEARRAY => compatible.array().unwrap_or(ty),
        Type::ANYRANGE => Type::of_range(DRAWN_OIDS_END - 6, Type::VOID),
        Type::ANYCOMPATIBLERANGE => Type::of_range(DRAWN_OIDS_END - 8, Type::VOID),
        _ => ty,
    }
}

/// Finds the function that takes these types without a conversion. They can be polymorphic.
///
/// # Errors
/// 42883 if there is none, 42804 if it needs a cast or returns a set, and 0A000 if Quorate lacks it.
pub fn find_support_function(
    name: &ast::QualifiedName,
    declared: &[Type],
    scope: &Scope<'_>,
) -> Result<SupportFunction> {
    let mut binder = Binder::new(scope, Parameters::None);
    let types = Vec::from_iter(declared.iter().copied().map(stand_in));
    let resolver = binder.lookup.resolver();
    let written = CallShape::positional(declared);
    let undefined =
        || error!(UNDEFINED_FUNCTION, 0, "function {} does not exist", written.describe(name));
    let call = CallShape { passes_array: true, ..CallShape::positional(&types) };
    let chosen = binder.lookup.choose_by_path(name, call, RoutineKind::Function)?;
    let (mut found, returns_set, parameters) = if let Some(routine) = chosen.map(|own| own.routine)
    {
        let inputs = routine.input_types();
        if routine.kind != RoutineKind::Function || inputs.len() != types.len() {
            return Err(undefined());
        }
        let binding = resolver.bind_polymorphic(&inputs, &types)?;
        let Routine { oid, is_strict, returns_set, result, .. } = **routine;
        let parameters = inputs.iter().map(|ty| binding.type_for(*ty)).collect::<Result<_>>()?;
        (
            SupportFunction { oid, result: binding.type_for(result)?, is_strict },
            returns_set,
            parameters,
        )
    } else {
        let resolved = resolver.function(&name.name, &types).map_err(|error| {
            if error.code == SqlState::UNDEFINED_FUNCTION { undefined() } else { error }
        })?;
        let entry = resolved.function.entry();
        let is_plain =
            matches!(entry.class, Class::Function | Class::SetReturning) && entry.oid != 0;
        let has_parameters =
            entry.parameters.len() == types.len() && resolved.function.variadic_from().is_none();
        if !is_plain || !has_parameters || !binder.lookup.is_callable(name)? {
            return Err(undefined());
        }
        check_plain(resolved.function)?;
        let found =
            SupportFunction { oid: entry.oid, result: resolved.result, is_strict: entry.is_strict };
        (found, entry.class == Class::SetReturning, resolved.arguments)
    };
    if returns_set || !types.iter().zip(&parameters).all(|(given, own)| has_values_of(*given, *own))
    {
        let problem =
            if returns_set { "returns a set" } else { "would need a cast of its arguments" };
        return Err(error!(DATATYPE_MISMATCH, 0, "function {} {problem}", written.describe(name)));
    }
    let families =
        [Type::ANYELEMENT, Type::ANYARRAY, Type::ANYCOMPATIBLE, Type::ANYCOMPATIBLEARRAY];
    let mut originals = declared.iter().copied().chain(families);
    found.result = originals.find(|ty| stand_in(*ty) == found.result).unwrap_or(found.result);
    Ok(found)
}

/// Some built-in functions work only where a statement names them.
pub(crate) fn check_plain(function: Function) -> Result<()> {
    use Role::{CollationOf, TakesColumns, TestsRecord, TypeOf};
    if matches!(function.kind(), FunctionKind::Effect(_))
        || matches!(function.role(), Some(CollationOf | TakesColumns | TestsRecord | TypeOf))
    {
        return Err(unsupported(
            format_args!("function {} in an aggregate or a cast", function.name()),
            0,
        ));
    }
    Ok(())
}
