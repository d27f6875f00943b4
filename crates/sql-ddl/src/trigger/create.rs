//! CREATE TRIGGER.

use quorate_sql_bind::describe_trigger_condition;
use quorate_sql_exec::Host;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{
    self, CreateTrigger, Existing, RoutineClass, RoutineName, TriggerEvent,
};
use quorate_sql_schema::{
    ColumnId, Enabled, Operation, Privileges, Relation, TableLock, Trigger, TriggerConstraint,
    TriggerLevel, TriggerTiming, Wait,
};
use quorate_sql_types::{Oid, Result, SqlError, Type};

use super::{change_triggers, check_holder, duplicate_trigger, find_trigger};
use crate::parts::{Locks, Lookup, Statement, Writer};
use crate::routine::lookup::find_routine;
use crate::table::partition::trigger::copy_trigger_to_partitions;
use crate::table::{check_unused, deferral};

pub(crate) async fn create_trigger(
    statement: &mut Statement<'_>,
    create: &CreateTrigger,
) -> Result<()> {
    check_holder(&statement.lookup().find(&create.relation)?)?;
    let relation =
        open_for_trigger(statement.locks(), &create.relation, TableLock::ShareRowExclusive).await?;
    check_holder(&relation)?;
    let mut trigger = Trigger {
        oid: 0,
        name: create.name.clone(),
        function: 0,
        arguments: create.arguments.clone(),
        timing: timing(create.timing),
        level: if create.is_for_rows { TriggerLevel::Row } else { TriggerLevel::Statement },
        operations: create.events.iter().copied().map(operation).collect(),
        columns: trigger_columns(statement.lookup(), relation.oid(), &create.columns)?,
        condition: None,
        old_table: create.old_table.clone(),
        new_table: create.new_table.clone(),
        constraint: None,
        enabled: Enabled::Origin,
    };
    check_relation(&relation, &trigger)?;
    check_form(create)?;
    check_transition_tables(&trigger)?;
    if let Some(source) = &create.condition {
        let bound = statement.writer.locks.bind_stored(statement.host, |scope| {
            Ok((describe_trigger_condition(source, &trigger, &relation, scope)?, ()))
        });
        trigger.condition = Some(bound.await?.0);
    }
    trigger.function =
        trigger_function(&mut statement.writer.locks, statement.host, &create.function).await?;
    trigger.oid = trigger_oid(&mut statement.writer, &relation, create).await?;
    trigger.constraint = trigger_constraint(&mut statement.writer, &relation, create).await?;
    let holder = relation.oid();
    change_triggers(&mut statement.writer, relation, |triggers| {
        triggers.retain(|old| old.oid != trigger.oid);
        triggers.push(trigger.clone());
    });
    copy_trigger_to_partitions(statement, holder, &trigger, create.existing).await
}

async fn open_for_trigger(
    locks: &mut Locks<'_>,
    name: &QualifiedName,
    mode: TableLock,
) -> Result<Relation> {
    locks.open_with(name, mode, Wait::Block, Some(Privileges::TRIGGER)).await
}

fn trigger_columns(lookup: Lookup<'_>, relation: Oid, names: &[String]) -> Result<Vec<ColumnId>> {
    let mut ids = Vec::new();
    for name in names {
        let id = lookup.column_named(relation, name)?;
        if ids.contains(&id) {
            return Err(error!(DUPLICATE_COLUMN, "column \"{name}\" specified more than once"));
        }
        ids.push(id);
    }
    Ok(ids)
}

/// Only the creator needs EXECUTE. The roles that fire the trigger do not.
async fn trigger_function(
    locks: &mut Locks<'_>,
    host: &mut dyn Host,
    name: &QualifiedName,
) -> Result<Oid> {
    let signature = RoutineName { name: name.clone(), parameters: Some(Vec::new()) };
    let oid = find_routine(locks.lookup(), host, RoutineClass::Function, &signature)?;
    locks.catalog().check_execute(locks.user(), &[oid])?;
    let built_in = quorate_sql_functions::entry_with_oid(oid);
    match locks.catalog().routine(oid).map(|routine| routine.result) {
        Some(Type::TRIGGER) => locks.keep(&[oid]).await.map(|()| oid),
        None if oid == Trigger::SUPPRESS_REDUNDANT_UPDATES => Ok(oid),
        None if matches!(oid, Trigger::UPDATE_TSVECTOR | Trigger::UPDATE_TSVECTOR_BY_COLUMN) => {
            Ok(oid)
        }
        None if built_in.is_some_and(|entry| entry.result == Type::TRIGGER.oid()) => {
            Err(SqlError::unsupported(format_args!("function {name}")))
        }
        _ => Err(error!(INVALID_OBJECT_DEFINITION, "function {name} must return type trigger")),
    }
}

async fn trigger_oid(
    writer: &mut Writer<'_>,
    relation: &Relation,
    create: &CreateTrigger,
) -> Result<Oid> {
    let name = &create.name;
    let table = relation.name();
    match find_trigger(relation, name) {
        Err(_) => writer.new_oid().await,
        Ok(_) if create.existing == Existing::Refuse => Err(duplicate_trigger(relation, name)),
        Ok(old) if old.constraint.is_none() => Ok(old.oid),
        Ok(_) => Err(error!(
            DUPLICATE_OBJECT,
            "trigger \"{name}\" for relation \"{table}\" is a constraint trigger"
        )),
    }
}

async fn trigger_constraint(
    writer: &mut Writer<'_>,
    relation: &Relation,
    create: &CreateTrigger,
) -> Result<Option<TriggerConstraint>> {
    let (Relation::Table(table), Some(written)) = (relation, create.deferral) else {
        return Ok(None);
    };
    check_unused(table, &create.name)?;
    let referenced = match &create.referenced {
        Some(name) => {
            Some(open_for_trigger(&mut writer.locks, name, TableLock::AccessShare).await?.oid())
        }
        None => None,
    };
    let oid = writer.new_oid().await?;
    Ok(Some(TriggerConstraint { oid, deferral: deferral(written), referenced }))
}

fn timing(written: ddl::TriggerTiming) -> TriggerTiming {
    match written {
        ddl::TriggerTiming::Before => TriggerTiming::Before,
        ddl::TriggerTiming::After => TriggerTiming::After,
        ddl::TriggerTiming::InsteadOf => TriggerTiming::InsteadOf,
    }
}

fn operation(event: TriggerEvent) -> Operation {
    match event {
        TriggerEvent::Insert => Operation::Insert,
        TriggerEvent::Delete => Operation::Delete,
        TriggerEvent::Update => Operation::Update,
        TriggerEvent::Truncate => Operation::Truncate,
    }
}

fn check_relation(relation: &Relation, trigger: &Trigger) -> Result<()> {
    let is_instead = trigger.timing == TriggerTiming::InsteadOf;
    let detail = match relation {
        Relation::Table(_) if is_instead => "INSTEAD OF is only for views.",
        Relation::View(_) if !is_instead && trigger.level == TriggerLevel::Row => {
            "On a view, a row trigger must be INSTEAD OF."
        }
        Relation::View(_) if trigger.operations.contains(&Operation::Truncate) => {
            "A view is never truncated."
        }
        Relation::View(_) if trigger.old_table.is_some() || trigger.new_table.is_some() => {
            "Only the triggers of tables can use REFERENCING."
        }
        _ => return Ok(()),
    };
    Err(error!(WRONG_OBJECT_TYPE, "\"{}\" is a {}", relation.name(), relation.noun())
        .with_detail(detail))
}

fn check_form(create: &CreateTrigger) -> Result<()> {
    if create.is_for_rows && create.events.contains(&TriggerEvent::Truncate) {
        return Err(error!(FEATURE_NOT_SUPPORTED, "a trigger on TRUNCATE cannot run for each row"));
    }
    let problem = match create.timing {
        ddl::TriggerTiming::InsteadOf if !create.is_for_rows => "must be FOR EACH ROW",
        ddl::TriggerTiming::InsteadOf if create.condition.is_some() => {
            "cannot have WHEN conditions"
        }
        ddl::TriggerTiming::InsteadOf if !create.columns.is_empty() => "cannot have column lists",
        _ => return Ok(()),
    };
    Err(error!(FEATURE_NOT_SUPPORTED, "INSTEAD OF triggers {problem}"))
}

fn check_transition_tables(trigger: &Trigger) -> Result<()> {
    let invalid = |message: &str| Err(error!(INVALID_OBJECT_DEFINITION, "{message}"));
    let refused = |feature: &str| {
        Err(error!(FEATURE_NOT_SUPPORTED, "a trigger with {feature} cannot have transition tables"))
    };
    match (&trigger.old_table, &trigger.new_table, &trigger.operations[..]) {
        (None, None, _) => Ok(()),
        _ if trigger.timing != TriggerTiming::After => {
            invalid("only an AFTER trigger has transition tables")
        }
        (_, _, [.., Operation::Truncate]) => Err(error!(
            FEATURE_NOT_SUPPORTED,
            "a trigger on TRUNCATE cannot have transition tables"
        )),
        (_, _, [_, _, ..]) => refused("more than one event"),
        _ if !trigger.columns.is_empty() => refused("column lists"),
        (_, Some(_), [Operation::Delete]) => {
            invalid("NEW TABLE needs a trigger on INSERT or UPDATE")
        }
        (Some(_), _, [Operation::Insert]) => {
            invalid("OLD TABLE needs a trigger on UPDATE or DELETE")
        }
        (old, new, _) if old == new => invalid("OLD TABLE and NEW TABLE need different names"),
        _ => Ok(()),
    }
}
