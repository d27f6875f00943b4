#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

/// An error with the name of a code, and a formatted message.
macro_rules! error {
    ($code:ident, $($message:tt)+) => {
        quorate_sql_types::SqlError::new(quorate_sql_types::SqlState::$code, format!($($message)+))
    };
}

mod access;
mod alter;
mod collation;
mod context;
mod database;
mod drop;
mod extension;
mod header;
mod limits;
mod locale;
mod maintenance;
mod names;
mod outdated_indexes;
mod parameters;
mod placement;
mod planning;
mod publication;
mod rehearsal;
mod removal;
mod rename;
mod routine;
mod schema_elements;
mod search;
mod sequence;
mod table;
mod template;
mod trigger;
mod tuning;
mod types;
mod view;

pub use context::{Context, Profile};
use quorate_sql_parser::ddl::{Ddl, DropObjects, Maintenance, ObjectKind, Reindex};
use quorate_sql_schema::Pending;
use quorate_sql_types::Result;

/// Runs a statement within the context's transaction, and returns its command tag.
///
/// # Errors
/// PostgreSQL's. The caller must then roll back, as after a dropped future.
pub async fn execute(ddl: &Ddl, mut context: Context<'_>) -> Result<String> {
    check_place(ddl, &context)?;
    context.keep_template_empty(ddl)?;
    Box::pin(context.begin(ddl)).await?;
    let mut tag = ddl.command().to_owned();
    // DROP OWNED is among the statements on access.
    let may_regroup = matches!(ddl, Ddl::AlterRelation(_) | Ddl::Drop(_) | Ddl::Access(_));
    let before = context.transaction.catalog_before_regrouping().filter(|_| may_regroup);
    let sizes = context.sizes_before(ddl);
    start(ddl, &mut context, &mut tag).await?;
    sizes.map_or(Ok(()), |before| context.check_sizes(&before))?;
    Box::pin(context.rebuild_outdated_indexes()).await?;
    if let Some(before) = before {
        Box::pin(context.transaction.log_regroupings(&before)).await?;
    }
    // The query of CREATE TABLE AS can change rows.
    Box::pin(context.enforcer().handle_events()).await?;
    context.transaction.end_statement().await?;
    Ok(tag)
}

fn check_place(ddl: &Ddl, context: &Context<'_>) -> Result<()> {
    let command = ddl.command();
    let in_block = |form| {
        error!(ACTIVE_SQL_TRANSACTION, "{command}{form} cannot run inside a transaction block")
    };
    match ddl {
        Ddl::CreateDatabase(..)
        | Ddl::Drop(DropObjects { kind: ObjectKind::Database, .. })
        | Ddl::AlterSystem { .. }
        | Ddl::Reindex(Reindex { kind: ObjectKind::Schema | ObjectKind::Database, .. })
        | Ddl::Maintain(Maintenance::Vacuum | Maintenance::VacuumAnalyze, ..)
        | Ddl::Cluster(None)
            if context.is_in_block =>
        {
            Err(in_block(""))
        }
        Ddl::CreateIndex(create) if create.is_concurrent && context.is_in_block => {
            Err(in_block(" CONCURRENTLY"))
        }
        Ddl::Drop(drop) if drop.is_concurrent && context.is_in_block => {
            Err(in_block(" CONCURRENTLY"))
        }
        Ddl::Reindex(reindex) if reindex.is_concurrent && context.is_in_block => {
            Err(in_block(" CONCURRENTLY"))
        }
        Ddl::Lock(_) if !context.is_in_block => Err(error!(
            NO_ACTIVE_SQL_TRANSACTION,
            "{command} can only be used in transaction blocks"
        )),
        _ => Ok(()),
    }
}

/// Boxed, so that a session's future need not have room for the largest statement.
fn start<'a>(ddl: &'a Ddl, context: &'a mut Context<'_>, tag: &'a mut String) -> Pending<'a, ()> {
    match ddl {
        Ddl::CreateDatabase(name, options) => Box::pin(context.create_database(name, options)),
        Ddl::AlterDatabase(name, options) => Box::pin(context.alter_database(name, options)),
        Ddl::AlterExtension(name, change) => Box::pin(context.alter_extension(name, change)),
        Ddl::CreateStatistics(create) => Box::pin(context.create_statistics(create)),
        Ddl::AlterStatistics(name, change) => Box::pin(context.alter_statistics(name, change)),
        Ddl::Cluster(table) => Box::pin(context.cluster(table.as_ref())),
        Ddl::Checkpoint => Box::pin(std::future::ready(context.checkpoint())),
        Ddl::Access(statement) => access::start(statement, context),
        Ddl::CreateSchema(create) => Box::pin(context.create_schema(create)),
        Ddl::CreateCollation(create) => Box::pin(context.create_collation(create)),
        Ddl::Search(statement) => Box::pin(context.search_statement(statement)),
        Ddl::AlterCollation(name, change) => Box::pin(context.alter_collation(name, change)),
        Ddl::CreateTable(create) => Box::pin(context.create_table(create)),
        Ddl::CreateTableAs(create) => Box::pin(context.create_table_as(create, tag)),
        Ddl::CreateIndex(create) if create.is_concurrent => {
            Box::pin(context.create_index_concurrently(create))
        }
        Ddl::CreateIndex(create) => Box::pin(context.create_index(create)),
        Ddl::CreateView(create) => Box::pin(context.create_view(create)),
        Ddl::CreateMaterialized(create) => Box::pin(context.create_materialized(create, tag)),
        Ddl::InvalidateConstraints(query) => Box::pin(context.invalidate_constraints(query, tag)),
        Ddl::Refresh(name, form) => Box::pin(context.refresh(name, *form)),
        Ddl::CreateSequence(name, options) => Box::pin(context.create_sequence(name, options)),
        Ddl::CreateEnum(name, labels) => Box::pin(context.create_enum(name, labels)),
        Ddl::CreateComposite(name, columns) => Box::pin(context.create_composite(name, columns)),
        Ddl::CreateDomain(create) => Box::pin(context.create_domain(create)),
        Ddl::AlterDomain(name, change) => Box::pin(context.alter_domain(name, change)),
        Ddl::CreateExtension(create) => Box::pin(context.create_extension(create)),
        Ddl::CreatePublication(create) => Box::pin(context.create_publication(create)),
        Ddl::AlterPublication(name, change) => Box::pin(context.alter_publication(name, change)),
        Ddl::CreateAggregate(create) => Box::pin(context.create_aggregate(create)),
        Ddl::CreateCast(create) => Box::pin(context.create_cast(create)),
        Ddl::DropCast(drop) => Box::pin(context.drop_cast(drop)),
        Ddl::Routine(class, statement) => routine::start(*class, statement, context),
        Ddl::CreateTrigger(create) => Box::pin(context.create_trigger(create)),
        Ddl::RenameTrigger(relation, names) => Box::pin(context.rename_trigger(relation, names)),
        Ddl::DropTrigger(relation, part) => Box::pin(context.drop_trigger(relation, part)),
        Ddl::Policy(statement) => Box::pin(context.change_policy(statement)),
        Ddl::AlterType(name, change) => Box::pin(context.alter_type(name, change)),
        Ddl::AlterRelation(alter) => Box::pin(context.alter_relation(alter)),
        Ddl::AlterOwner(ObjectKind::Database, name, owner) => {
            Box::pin(context.give_database(name, owner))
        }
        Ddl::AlterOwner(_, name, owner) => Box::pin(context.give_schema(name, owner)),
        Ddl::AlterSystem { setting, value } => {
            Box::pin(context.alter_system(setting.as_deref(), value.as_deref()))
        }
        Ddl::Rename(ObjectKind::Database, names) => Box::pin(context.rename_database(names)),
        Ddl::Rename(_, names) => Box::pin(context.rename_schema(names)),
        Ddl::Reindex(reindex) => Box::pin(context.reindex(reindex)),
        Ddl::Drop(drop) if drop.is_concurrent => Box::pin(context.drop_index_concurrently(drop)),
        Ddl::Drop(drop) => Box::pin(context.drop_objects(drop)),
        Ddl::Truncate(truncate) => Box::pin(context.truncate(truncate)),
        Ddl::Lock(lock) => Box::pin(context.lock_tables(lock)),
        Ddl::Maintain(work, tables, locked) => Box::pin(context.maintain(*work, tables, *locked)),
    }
}
