//! CREATE CAST and DROP CAST.

use quorate_sql_bind::{has_values_of, resolve_type};
use quorate_sql_exec::Host;
use quorate_sql_functions::{Class, Resolver, entry_with_oid, is_listed_cast};
use quorate_sql_parser::ast::TypeName;
use quorate_sql_parser::ddl::{CreateCast, DropCast, RoutineClass};
use quorate_sql_schema::{Address, Object, RoutineKind, UserCast};
use quorate_sql_store::Claim;
use quorate_sql_types::{Category, Notice, Oid, Result, SqlError, SqlState, Type};

use super::lookup::find_routine;
use super::require_level_of_functions;
use crate::errors::vanished;
use crate::extension::keep_extensions_of;
use crate::parts::{Locks, Lookup, Notices, Statement, Writer};
use crate::removal::Removal;
use crate::types::use_routine_type;

pub(crate) async fn create_cast(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    create: &CreateCast,
) -> Result<()> {
    let [source, target] = cast_types(writer.lookup(), host, &create.types)?;
    check_owns_either(writer.lookup(), [source, target])?;
    for (side, ty) in [("source", source), ("target", target)] {
        if matches!(ty.category(), Category::Pseudo | Category::Unknown) {
            return Err(error!(WRONG_OBJECT_TYPE, "{side} data type {ty} is a pseudo-type"));
        }
        use_routine_type(writer, ty).await?;
    }
    if source.is_domain() || target.is_domain() {
        let side = if source.is_domain() { "source" } else { "target" };
        let message = format!("the cast has no effect, since its {side} is a domain");
        notices.push(Notice::warning(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let function = create
        .function
        .as_ref()
        .map(|name| find_routine(writer.lookup(), host, RoutineClass::Function, name))
        .transpose()?;
    if let Some(function) = function {
        use_cast_function(&mut writer.locks, function, [source, target]).await?;
        // PostgreSQL's `to_json` and its relatives would call it, at any depth of a value.
        if target == Type::JSON && (source.is_enum() || source == Type::CITEXT) {
            return Err(SqlError::unsupported("a cast function from an enum or citext to json")
                .with_hint("Call the function directly."));
        }
    }
    if source == target {
        return Err(error!(INVALID_OBJECT_DEFINITION, "a cast needs two different types"));
    }
    // The pair serves as its name. No schema can have this one.
    let database = writer.database();
    let name = format!("pg_cast {} {}", source.oid(), target.oid());
    writer.locks.depend_on(&[database]).await?;
    writer.locks.claim(&[Claim::NameIn(database, &name)]).await?;
    if is_listed_cast(source, target)
        || writer.catalog().user_cast(database, source, target).is_some()
    {
        return Err(error!(
            DUPLICATE_OBJECT,
            "cast from type {source} to type {target} already exists"
        ));
    }
    require_level_of_functions(writer, function.as_slice()).await?;
    let oid = writer.new_oid().await?;
    let extension = keep_extensions_of(&mut writer.locks, function.as_slice()).await?.pop();
    let cast =
        UserCast { oid, database, source, target, context: create.context, function, extension };
    writer.put(Object::Cast(cast.into()));
    Ok(())
}

async fn use_cast_function(
    locks: &mut Locks<'_>,
    oid: Oid,
    [source, target]: [Type; 2],
) -> Result<()> {
    let (inputs, result, is_plain) = if let Some(entry) = entry_with_oid(oid) {
        if !entry.is_implemented() {
            return Err(SqlError::unsupported(format_args!("function {entry}")));
        }
        let inputs = entry.parameters.iter().map(|oid| Type::try_from(*oid));
        (inputs.collect::<Result<_>>()?, entry.result.try_into()?, entry.class == Class::Function)
    } else {
        locks.keep(&[oid]).await?;
        let routine = locks.catalog().routine(oid).ok_or_else(|| vanished(oid))?;
        (
            routine.input_types(),
            routine.result,
            routine.kind == RoutineKind::Function && !routine.returns_set,
        )
    };
    let takes_source = |input: Type| {
        has_values_of(source, input)
            || input.is_polymorphic()
                && Resolver::default().bind_polymorphic(&[input], &[source]).is_ok()
    };
    let problem = match inputs[..] {
        [first, ..] if !takes_source(first) => "take the source data type",
        _ if !has_values_of(result, target) => "return the target data type",
        _ if !is_plain => "be a normal function that returns no set",
        [_] => return Ok(()),
        [_, Type::INT4] | [_, Type::INT4, Type::BOOL] => {
            return Err(SqlError::unsupported("a cast function that takes a type modifier"));
        }
        _ => "take one argument",
    };
    Err(error!(INVALID_OBJECT_DEFINITION, "cast function must {problem}"))
}

pub(crate) async fn drop_cast(statement: &mut Statement<'_>, drop: &DropCast) -> Result<()> {
    let mut claimed = None;
    loop {
        let oid = match find_owned_cast(statement.lookup(), statement.host, &drop.types) {
            Err(error) if drop.if_exists => {
                return statement.notices.skip(error.name_types(statement.host));
            }
            found => found?,
        };
        if claimed.replace(oid) == Some(oid) {
            return Removal::new(statement).run(&[Address::of(oid)], drop.behavior).await;
        }
        statement.locks().claim(&[Claim::Definition(oid)]).await?;
    }
}

/// Finds a cast from or to a type of the user's.
pub(crate) fn find_owned_cast(
    lookup: Lookup<'_>,
    host: &dyn Host,
    names: &[TypeName; 2],
) -> Result<Oid> {
    let [source, target] = cast_types(lookup, host, names)?;
    let subject = format!("cast from type {source} to type {target}");
    match lookup.catalog().user_cast(lookup.database(), source, target) {
        Some(cast) => check_owns_either(lookup, [source, target]).map(|()| cast.oid),
        None if is_listed_cast(source, target) => {
            Err(error!(DEPENDENT_OBJECTS_STILL_EXIST, "{subject} is built in"))
        }
        None => Err(error!(UNDEFINED_OBJECT, "{subject} does not exist")),
    }
}

fn cast_types(
    lookup: Lookup<'_>,
    host: &dyn Host,
    [source, target]: &[TypeName; 2],
) -> Result<[Type; 2]> {
    lookup.bind(host, |scope| Ok([resolve_type(source, scope)?.0, resolve_type(target, scope)?.0]))
}

fn check_owns_either(lookup: Lookup<'_>, [source, target]: [Type; 2]) -> Result<()> {
    let mut definitions = source.definition().into_iter().chain(target.definition());
    if lookup.is_superuser() || definitions.any(|oid| lookup.require_ownership(oid).is_ok()) {
        return Ok(());
    }
    Err(error!(INSUFFICIENT_PRIVILEGE, "must be owner of type {source} or type {target}"))
}
