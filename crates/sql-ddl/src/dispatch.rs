//! Finds the function that runs a statement, and passes it the parts that it needs.

use quorate_sql_parser::ddl::{Ddl, DropObjects, Maintenance, ObjectKind, Reindex};
use quorate_sql_schema::Pending;
use quorate_sql_types::Result;

use crate::access::policy::change_policy;
use crate::alter::alter_relation;
use crate::collation::{alter_collation, create_collation};
use crate::database::{
    alter_database, create_database, create_schema, give_database, give_schema, rename_database,
    rename_schema,
};
use crate::drop::drop_objects;
use crate::extension::{alter_extension, create_extension};
use crate::maintenance::{lock_tables, maintain, reindex_objects, truncate_tables};
use crate::parts::{Inputs, Statement};
use crate::placement::alter_system;
use crate::publication::{alter_publication, create_publication};
use crate::routine::aggregate::create_aggregate;
use crate::routine::cast::{create_cast, drop_cast};
use crate::search::search_statement;
use crate::sequence::create_sequence;
use crate::table::concurrent::{create_index_concurrently, drop_index_concurrently};
use crate::table::create::{create_table, create_table_as};
use crate::table::index::create_index;
use crate::table::invalidation::invalidate_constraints;
use crate::table::materialized::{create_materialized, refresh};
use crate::table::statistics::{alter_statistics, create_statistics};
use crate::trigger::create::create_trigger;
use crate::trigger::{drop_trigger, rename_trigger};
use crate::tuning::{checkpoint, cluster};
use crate::types::alter_type;
use crate::types::composite::create_composite;
use crate::types::domain::{alter_domain, create_domain};
use crate::types::enums::create_enum;
use crate::types::range::create_range;
use crate::view::create_view;
use crate::{access, routine};

/// Refuses a statement that must, or must not, run inside a transaction block.
pub(crate) fn check_transaction_block(ddl: &Ddl, inputs: &Inputs<'_>) -> Result<()> {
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
            if inputs.is_in_block =>
        {
            Err(in_block(""))
        }
        Ddl::CreateIndex(create) if create.is_concurrent && inputs.is_in_block => {
            Err(in_block(" CONCURRENTLY"))
        }
        Ddl::Drop(drop) if drop.is_concurrent && inputs.is_in_block => {
            Err(in_block(" CONCURRENTLY"))
        }
        Ddl::Reindex(reindex) if reindex.is_concurrent && inputs.is_in_block => {
            Err(in_block(" CONCURRENTLY"))
        }
        Ddl::Lock(_) if !inputs.is_in_block => Err(error!(
            NO_ACTIVE_SQL_TRANSACTION,
            "{command} can only be used in transaction blocks"
        )),
        _ => Ok(()),
    }
}

/// Boxed, since CREATE SCHEMA starts further statements.
pub(crate) fn start<'a>(
    ddl: &'a Ddl,
    statement: &'a mut Statement<'_>,
    tag: &'a mut String,
) -> Pending<'a, ()> {
    Box::pin(run(ddl, statement, tag))
}

async fn run(ddl: &Ddl, statement: &mut Statement<'_>, tag: &mut String) -> Result<()> {
    use Ddl::*;
    let Statement { writer, host, notices, inputs, .. } = statement;
    // Boxed, so that no statement needs room for the largest one.
    let work: Pending<'_, ()> = match ddl {
        CreateDatabase(name, options) => Box::pin(create_database(statement, name, options)),
        Access(written) => access::start(written, statement),
        CreateSchema(create) => Box::pin(create_schema(statement, create)),
        Search(written) => Box::pin(search_statement(statement, written)),
        CreateTable(create) => Box::pin(create_table(statement, create)),
        CreateTableAs(create) => Box::pin(create_table_as(statement, create, tag)),
        CreateIndex(create) if create.is_concurrent => {
            Box::pin(create_index_concurrently(statement, create))
        }
        CreateIndex(create) => Box::pin(create_index(statement, create)),
        CreateView(create) => Box::pin(create_view(statement, create)),
        CreateMaterialized(create) => Box::pin(create_materialized(statement, create, tag)),
        InvalidateConstraints(query) => Box::pin(invalidate_constraints(statement, query, tag)),
        Refresh(name, form) => Box::pin(refresh(statement, name, *form)),
        CreateComposite(name, columns) => Box::pin(create_composite(statement, name, columns)),
        CreateDomain(create) => Box::pin(create_domain(statement, create)),
        CreateRange(create) => Box::pin(create_range(statement, create)),
        AlterDomain(name, change) => Box::pin(alter_domain(statement, name, change)),
        DropCast(drop) => Box::pin(drop_cast(statement, drop)),
        Routine(class, written) => routine::start(*class, written, statement),
        CreateTrigger(create) => Box::pin(create_trigger(statement, create)),
        DropTrigger(relation, part) => Box::pin(drop_trigger(statement, relation, part)),
        AlterType(name, change) => Box::pin(alter_type(statement, name, change)),
        AlterRelation(alter) => Box::pin(alter_relation(statement, alter)),
        Rename(ObjectKind::Database, names) => Box::pin(rename_database(statement, names)),
        Reindex(reindex) => Box::pin(reindex_objects(statement, reindex)),
        Drop(drop) if drop.is_concurrent => Box::pin(drop_index_concurrently(statement, drop)),
        Drop(drop) => Box::pin(drop_objects(statement, drop)),
        Truncate(truncate) => Box::pin(truncate_tables(statement, truncate)),
        Maintain(work, tables, locked) => Box::pin(maintain(statement, *work, tables, *locked)),
        // The remaining statements touch no row and evaluate no expression, so they get only parts.
        AlterDatabase(name, options) => Box::pin(alter_database(writer, name, options)),
        AlterExtension(name, change) => Box::pin(alter_extension(writer, notices, name, change)),
        CreateStatistics(create) => Box::pin(create_statistics(writer, *host, notices, create)),
        AlterStatistics(name, change) => {
            Box::pin(alter_statistics(writer, *host, notices, name, change))
        }
        Cluster(table) => Box::pin(cluster(writer, notices, inputs, table.as_ref())),
        Checkpoint => Box::pin(std::future::ready(checkpoint(statement.lookup()))),
        CreateCollation(create) => Box::pin(create_collation(writer, *host, notices, create)),
        AlterCollation(name, change) => {
            Box::pin(alter_collation(writer, *host, notices, name, change))
        }
        CreateSequence(name, options) => {
            Box::pin(create_sequence(writer, *host, notices, name, options))
        }
        CreateEnum(name, labels) => Box::pin(create_enum(writer, name, labels)),
        CreateExtension(create) => Box::pin(create_extension(writer, notices, create)),
        CreatePublication(create) => Box::pin(create_publication(writer, *host, create)),
        AlterPublication(name, change) => Box::pin(alter_publication(writer, *host, name, change)),
        CreateAggregate(create) => Box::pin(create_aggregate(writer, *host, notices, create)),
        CreateCast(create) => Box::pin(create_cast(writer, *host, notices, create)),
        RenameTrigger(relation, names) => Box::pin(rename_trigger(writer, relation, names)),
        Policy(written) => Box::pin(change_policy(writer, *host, notices, written)),
        AlterOwner(ObjectKind::Database, name, owner) => {
            Box::pin(give_database(writer, name, owner))
        }
        AlterOwner(_, name, owner) => Box::pin(give_schema(writer, name, owner)),
        AlterSystem { setting, value } => {
            Box::pin(alter_system(writer, notices, setting.as_deref(), value.as_deref()))
        }
        Rename(_, names) => Box::pin(rename_schema(writer, names)),
        Lock(lock) => Box::pin(lock_tables(statement.locks(), lock)),
    };
    work.await
}
