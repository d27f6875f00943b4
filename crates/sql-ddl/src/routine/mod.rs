//! Functions and procedures, and what aggregates share with them.
//!
//! No statement here waits for a running call. Claims order the changes: the name's claim keeps
//! signatures unique, the definition's claim admits one writer, and each dependent keeps the
//! routine's existence until it commits.

mod aggregate;
mod cast;
mod create;
mod lookup;
mod options;
mod parameters;
mod replacement;

pub(crate) use lookup::covers;
use quorate_sql_parser::ddl::{
    DropRoutines, HeaderChange, RoutineClass, RoutineName, RoutineOptions, RoutineStatement,
};
use quorate_sql_schema::{Address, Object, Pending, Routine, RoutineKind};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::Context;
use crate::removal::Removal;

pub(crate) fn start<'a>(
    class: RoutineClass,
    statement: &'a RoutineStatement,
    context: &'a mut Context<'_>,
) -> Pending<'a, ()> {
    match statement {
        RoutineStatement::Create(create) => Box::pin(context.create_routine(class, create)),
        RoutineStatement::Alter(name, options) => {
            Box::pin(context.alter_routine(class, name, options))
        }
        RoutineStatement::AlterHeader(name, change) => {
            Box::pin(context.alter_routine_header(class, name, change))
        }
        RoutineStatement::Drop(drop) => Box::pin(context.drop_routines(class, drop)),
    }
}

impl Context<'_> {
    /// Finds a routine of the user's, and excludes other changes of it.
    async fn open_routine(&mut self, class: RoutineClass, name: &RoutineName) -> Result<Routine> {
        let mut claimed = None;
        loop {
            let routine = self.find_user_routine(class, name)?;
            self.check_owner(routine.owner, class.noun(), &routine.name)?;
            if claimed.replace(routine.oid) == Some(routine.oid) {
                return Ok(Routine::clone(&routine));
            }
            self.transaction.claim(&[Claim::Definition(routine.oid)]).await?;
        }
    }

    async fn alter_routine(
        &mut self,
        class: RoutineClass,
        name: &RoutineName,
        options: &RoutineOptions,
    ) -> Result<()> {
        let mut routine = self.open_routine(class, name).await?;
        if routine.kind == RoutineKind::Aggregate {
            return Err(is_aggregate(name));
        }
        self.apply_options(&mut routine, options)?;
        self.transaction.put(Object::Routine(routine.into()));
        Ok(())
    }

    async fn alter_routine_header(
        &mut self,
        class: RoutineClass,
        name: &RoutineName,
        change: &HeaderChange,
    ) -> Result<()> {
        let oid = self.open_routine(class, name).await?.oid;
        self.edit_header(oid).apply(change).await
    }

    async fn drop_routines(&mut self, class: RoutineClass, drop: &DropRoutines) -> Result<()> {
        let mut targets = Vec::new();
        for name in &drop.names {
            match self.routine_to_drop(class, name).await {
                Err(error) if drop.if_exists && error.code == SqlState::UNDEFINED_FUNCTION => {
                    let (noun, name) = (class.noun(), lookup::as_written(name));
                    self.notify(format!("{noun} {name} does not exist, skipping"));
                }
                Err(error) if drop.if_exists => self.skip(error)?,
                opened => targets.push(Address::of(opened?)),
            }
        }
        Removal::new(self).run(&targets, drop.behavior).await
    }

    async fn routine_to_drop(&mut self, class: RoutineClass, name: &RoutineName) -> Result<Oid> {
        let mut claimed = None;
        loop {
            let found = self.find_signature(class, name)?;
            if class == RoutineClass::Function && found.kind == RoutineKind::Aggregate {
                return Err(
                    is_aggregate(name).with_hint("Use DROP AGGREGATE to drop aggregate functions.")
                );
            }
            let Some(routine) = self.catalog().routine(found.oid) else {
                return Err(error!(
                    DEPENDENT_OBJECTS_STILL_EXIST,
                    "cannot drop function {} because it is built in", name.name
                ));
            };
            if !self.acts_as(self.header(routine.schema)?.owner) {
                self.check_owner(routine.owner, class.noun(), &routine.name)?;
            }
            if claimed.replace(found.oid) == Some(found.oid) {
                return Ok(found.oid);
            }
            self.transaction.claim(&[Claim::Definition(found.oid)]).await?;
        }
    }
}

fn is_aggregate(name: &RoutineName) -> SqlError {
    error!(WRONG_OBJECT_TYPE, "\"{}\" is an aggregate function", name.name)
}

pub(crate) fn duplicate_function(name: &str) -> SqlError {
    error!(DUPLICATE_FUNCTION, "function \"{name}\" already exists with same argument types")
}
