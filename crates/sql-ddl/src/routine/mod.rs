//! Functions and procedures, and what aggregates share with them.
//!
//! No statement here waits for a running call. Claims order the changes: the name's claim keeps
//! signatures unique, the definition's claim admits one writer, and each dependent keeps the
//! routine's existence until it commits.

pub(crate) mod aggregate;
pub(crate) mod cast;
mod create;
pub(crate) mod lookup;
mod options;
mod parameters;
mod replacement;

use self::create::create_routine;
use self::lookup::{find_signature, find_user_routine};
use self::options::apply_options;
pub(crate) use lookup::covers;
use quorate_sql_exec::Host;
use quorate_sql_functions::entry_with_oid;
use quorate_sql_parser::ddl::{
    DropRoutines, HeaderChange, RoutineClass, RoutineName, RoutineOptions, RoutineStatement,
};
use quorate_sql_schema::{Address, Object, Pending, Routine, RoutineKind};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::header::alter_header;
use crate::parts::{Locks, Statement, Writer};
use crate::removal::Removal;

pub(crate) fn start<'a>(
    class: RoutineClass,
    routine: &'a RoutineStatement,
    statement: &'a mut Statement<'_>,
) -> Pending<'a, ()> {
    match routine {
        RoutineStatement::Create(create) => Box::pin(create_routine(
            &mut statement.writer,
            statement.host,
            &mut statement.notices,
            class,
            create,
        )),
        RoutineStatement::Alter(name, options) => {
            Box::pin(alter_routine(&mut statement.writer, statement.host, class, name, options))
        }
        RoutineStatement::AlterHeader(name, change) => Box::pin(alter_routine_header(
            &mut statement.writer,
            statement.host,
            class,
            name,
            change,
        )),
        RoutineStatement::Drop(drop) => Box::pin(drop_routines(statement, class, drop)),
    }
}

/// Finds a routine of the user's, and excludes other changes of it.
async fn open_routine(
    locks: &mut Locks<'_>,
    host: &mut dyn Host,
    class: RoutineClass,
    name: &RoutineName,
) -> Result<Routine> {
    let mut claimed = None;
    loop {
        let routine = find_user_routine(locks.lookup(), host, class, name)?;
        locks.lookup().check_owner(routine.owner, class.noun(), &routine.name)?;
        if claimed.replace(routine.oid) == Some(routine.oid) {
            return Ok(Routine::clone(&routine));
        }
        locks.claim(&[Claim::Definition(routine.oid)]).await?;
    }
}

async fn alter_routine(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    class: RoutineClass,
    name: &RoutineName,
    options: &RoutineOptions,
) -> Result<()> {
    let mut routine = open_routine(&mut writer.locks, host, class, name).await?;
    if routine.kind == RoutineKind::Aggregate {
        return Err(is_aggregate(name));
    }
    apply_options(writer.lookup(), host, &mut routine, options)?;
    writer.put(Object::Routine(routine.into()));
    Ok(())
}

async fn alter_routine_header(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    class: RoutineClass,
    name: &RoutineName,
    change: &HeaderChange,
) -> Result<()> {
    let oid = open_routine(&mut writer.locks, host, class, name).await?.oid;
    alter_header(writer, host, oid, change).await
}

async fn drop_routines(
    statement: &mut Statement<'_>,
    class: RoutineClass,
    drop: &DropRoutines,
) -> Result<()> {
    let mut targets = Vec::new();
    for name in &drop.names {
        match routine_to_drop(&mut statement.writer.locks, statement.host, class, name).await {
            Err(error) if drop.if_exists && error.code == SqlState::UNDEFINED_FUNCTION => {
                let noun = class.noun();
                let name = lookup::as_written(name);
                statement.notices.notify(format!("{noun} {name} does not exist, skipping"));
            }
            Err(error) if drop.if_exists => statement.notices.skip(error)?,
            opened => targets.push(Address::of(opened?)),
        }
    }
    Removal::new(statement).run(&targets, drop.behavior).await
}

async fn routine_to_drop(
    locks: &mut Locks<'_>,
    host: &mut dyn Host,
    class: RoutineClass,
    name: &RoutineName,
) -> Result<Oid> {
    let mut claimed = None;
    loop {
        let found = find_signature(locks.lookup(), host, class, name)?;
        if class == RoutineClass::Function && found.kind == RoutineKind::Aggregate {
            return Err(is_aggregate(name).with_hint("An aggregate needs DROP AGGREGATE."));
        }
        let Some(routine) = locks.catalog().routine(found.oid) else {
            return Err(error!(
                DEPENDENT_OBJECTS_STILL_EXIST,
                "cannot drop function {} because it is built in", name.name
            ));
        };
        if !locks.lookup().acts_as(locks.lookup().header(routine.schema)?.owner) {
            locks.lookup().check_owner(routine.owner, class.noun(), &routine.name)?;
        }
        if claimed.replace(found.oid) == Some(found.oid) {
            return Ok(found.oid);
        }
        locks.claim(&[Claim::Definition(found.oid)]).await?;
    }
}

fn is_aggregate(name: &RoutineName) -> SqlError {
    error!(WRONG_OBJECT_TYPE, "\"{}\" is an aggregate function", name.name)
}

pub(crate) fn duplicate_function(name: &str) -> SqlError {
    error!(DUPLICATE_FUNCTION, "function \"{name}\" already exists with same argument types")
}

/// An aggregate or a cast stores only the OIDs of built-in functions, so no stored text notes their level.
async fn require_level_of_functions(writer: &mut Writer<'_>, functions: &[Oid]) -> Result<()> {
    for oid in functions {
        let Some(entry) = entry_with_oid(*oid) else { continue };
        let Some(level) = entry.since_level() else { continue };
        writer.require_level(level, &format!("function {}", entry.name)).await?;
    }
    Ok(())
}
