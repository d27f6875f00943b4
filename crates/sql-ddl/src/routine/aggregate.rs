//! CREATE AGGREGATE.

use quorate_sql_bind::{SupportFunction, find_support_function, has_values_of, resolve_type};
use quorate_sql_exec::Host;
use quorate_sql_functions::resolve_operator;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{
    AggregateOptions, CreateAggregate, Persistence, RoutineOptions, StepOptions,
};
use quorate_sql_schema::{
    AggregateSteps, Parallel, Routine, RoutineBody, RoutineKind, StateAccess, UserAggregate,
};
use quorate_sql_types::{
    Category, Notice, Oid, Result, SqlError, SqlState, Type, Typmod, Volatility, text,
};

use super::create::store_routine;
use super::options::apply_options;
use super::parameters::{check_polymorphism, declare_parameters};
use super::require_level_of_functions;
use crate::extension::keep_extensions_of;
use crate::names::creation_schema;
use crate::parts::{Locks, Notices, Writer};
use crate::types::use_routine_type;

/// One way to compute an aggregate, with what its functions imply.
struct CheckedSteps {
    steps: AggregateSteps,
    result: Type,
    is_strict: bool,
}

fn invalid(message: &str) -> SqlError {
    error!(INVALID_FUNCTION_DEFINITION, "{message}")
}

fn state_access(word: Option<&str>) -> Result<StateAccess> {
    match word {
        None | Some("read_only") => Ok(StateAccess::ReadOnly),
        Some("shareable") => Ok(StateAccess::Shareable),
        Some("read_write") => Ok(StateAccess::ReadWrite),
        Some(_) => Err(error!(
            SYNTAX_ERROR,
            "FINALFUNC_MODIFY must be READ_ONLY, SHAREABLE, or READ_WRITE"
        )),
    }
}

fn sort_operator(symbol: &str, inputs: &[Type]) -> Result<Oid> {
    let [input] = *inputs else {
        return Err(invalid("SORTOP needs an aggregate with one argument"));
    };
    Ok(resolve_operator(symbol, Some(input), input)?.function.entry().oid)
}

pub(crate) async fn create_aggregate(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    create: &CreateAggregate,
) -> Result<()> {
    let options = &create.options;
    let kind = RoutineKind::Aggregate;
    let schema = creation_schema(writer, &create.name, Persistence::Permanent).await?;
    for name in &options.unknown {
        let message = format!("aggregate attribute \"{name}\" not recognized");
        notices.push(Notice::warning(SqlState::SYNTAX_ERROR, message));
    }
    let mut routine = Routine {
        oid: 0,
        schema,
        name: create.name.name.clone(),
        owner: writer.user(),
        kind,
        parameters: declare_parameters(&mut writer.locks, host, notices, &create.parameters, kind)
            .await?,
        result: Type::VOID,
        returns_set: false,
        body: RoutineBody::Atomic(Vec::new()),
        volatility: Volatility::Immutable,
        is_strict: false,
        is_security_definer: false,
        is_leakproof: false,
        parallel: Parallel::Unsafe,
        cost: 1.0,
        rows: 0.0,
        settings: Vec::new(),
    };
    let parallel = options.parallel.clone();
    apply_options(
        writer.lookup(),
        host,
        &mut routine,
        &RoutineOptions { parallel, ..Default::default() },
    )?;
    let CheckedSteps { steps, result, .. } =
        aggregate_steps(writer, host, &options.steps, &routine).await?;
    routine.result = result;
    let mut aggregate = with_tuning(writer, host, steps, options, &routine).await?;
    let functions = Vec::from_iter(aggregate.functions());
    require_level_of_functions(writer, &functions).await?;
    aggregate.extensions = keep_extensions_of(&mut writer.locks, &functions).await?;
    routine.body = RoutineBody::Aggregate(aggregate);
    store_routine(writer, host, routine, create.existing).await.map(drop)
}

async fn aggregate_steps(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    options: &StepOptions,
    routine: &Routine,
) -> Result<CheckedSteps> {
    let state =
        options.state.as_ref().ok_or_else(|| invalid("aggregate stype must be specified"))?;
    let transition =
        options.transition.as_ref().ok_or_else(|| invalid("aggregate sfunc must be specified"))?;
    let state = writer.lookup().bind(host, |scope| resolve_type(state, scope))?.0;
    if state.is_polymorphic() {
        check_polymorphism(&Routine { result: state, ..routine.clone() })
            .map_err(|_| invalid("cannot determine transition data type"))?;
    } else if matches!(state.category(), Category::Pseudo | Category::Unknown) {
        return Err(invalid(&format!("aggregate transition data type cannot be {state}")));
    } else if let Some(initial) = &options.initial {
        writer
            .lookup()
            .bind(host, |scope| text::input(initial, state, Typmod::NONE, scope.format))?;
    }
    use_routine_type(writer, state).await?;
    let types = [vec![state], routine.input_types()].concat();
    let transition =
        state_function(&mut writer.locks, host, transition, &types, "transition").await?;
    let can_start = types.get(1).is_some_and(|first| has_values_of(*first, state));
    if transition.is_strict && options.initial.is_none() && !can_start {
        return Err(invalid(
            "a strict transition function needs INITCOND, or an input of the state's type",
        ));
    }
    let StepOptions { finish_takes_arguments, state_bytes, .. } = *options;
    let finish = match &options.finish {
        Some(name) if finish_takes_arguments => {
            Some(support_function(&mut writer.locks, host, name, &types).await?)
        }
        Some(name) => Some(support_function(&mut writer.locks, host, name, &[state]).await?),
        None => None,
    };
    if finish_takes_arguments && finish.as_ref().is_some_and(|finish| finish.is_strict) {
        return Err(invalid(
            "FINALFUNC_EXTRA passes nulls, so the final function cannot be STRICT",
        ));
    }
    let steps = AggregateSteps {
        transition: transition.oid,
        state,
        initial: options.initial.clone(),
        finish: finish.as_ref().map(|finish| finish.oid),
        finish_takes_arguments,
        finish_access: state_access(options.finish_access.as_deref())?,
        state_bytes,
    };
    Ok(CheckedSteps {
        steps,
        result: finish.map_or(state, |finish| finish.result),
        is_strict: transition.is_strict,
    })
}

/// No call uses these parts, but PostgreSQL must be able to load them from a dump.
async fn with_tuning(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    steps: AggregateSteps,
    options: &AggregateOptions,
    routine: &Routine,
) -> Result<UserAggregate> {
    let inputs = routine.input_types();
    let combine = match &options.combine {
        Some(name) => Some(
            state_function(&mut writer.locks, host, name, &[steps.state; 2], "combine").await?.oid,
        ),
        None => None,
    };
    let sort_operator =
        options.sort_operator.as_ref().map(|symbol| sort_operator(symbol, &inputs)).transpose()?;
    let plain = UserAggregate {
        steps,
        moving: None,
        inverse: None,
        combine,
        sort_operator,
        extensions: Vec::new(),
    };
    let inverse = match (&options.moving, &options.inverse) {
        (
            StepOptions {
                state: None,
                transition: None,
                finish: None,
                initial: None,
                state_bytes: 0,
                ..
            },
            None,
        ) => return Ok(plain),
        (StepOptions { state: Some(_), transition: Some(_), .. }, Some(inverse)) => inverse,
        _ => return Err(invalid("a moving aggregate needs mstype, msfunc and minvfunc")),
    };
    let moving = aggregate_steps(writer, host, &options.moving, routine).await?;
    let types = [vec![moving.steps.state], inputs].concat();
    let inverse =
        state_function(&mut writer.locks, host, inverse, &types, "inverse transition").await?;
    if inverse.is_strict != moving.is_strict {
        return Err(invalid(
            "the transition function and its inverse must both be STRICT, or neither",
        ));
    }
    if moving.result != routine.result {
        return Err(invalid("the moving and the plain implementation must return the same type"));
    }
    Ok(UserAggregate { moving: Some(moving.steps), inverse: Some(inverse.oid), ..plain })
}

/// A function that returns the type of its first argument.
async fn state_function(
    locks: &mut Locks<'_>,
    host: &mut dyn Host,
    name: &QualifiedName,
    types: &[Type],
    job: &str,
) -> Result<SupportFunction> {
    let function = support_function(locks, host, name, types).await?;
    if function.result != types[0] {
        return Err(error!(
            DATATYPE_MISMATCH,
            "return type of {job} function {name} is not {}", types[0]
        ));
    }
    Ok(function)
}

async fn support_function(
    locks: &mut Locks<'_>,
    host: &mut dyn Host,
    name: &QualifiedName,
    types: &[Type],
) -> Result<SupportFunction> {
    let function = locks.lookup().bind(host, |scope| find_support_function(name, types, scope))?;
    if locks.catalog().routine(function.oid).is_some() {
        locks.keep(&[function.oid]).await?;
    }
    locks.catalog().check_execute(locks.user(), &[function.oid]).map(|()| function)
}
