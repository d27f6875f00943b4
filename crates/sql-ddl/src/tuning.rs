//! Checks and stores the clauses that only tune PostgreSQL.

use std::sync::Arc;

use quorate_sql_parser::ddl::{ClusteredTable, ColumnClause, Tuning};
use quorate_sql_schema::{
    Catalog, Column, ColumnStorage, ColumnTuning, Compression, KeySource, Privileges, Relation,
    Table, TableLock, Wait, oids,
};
use quorate_sql_types::{Notice, Result, SqlState};

use crate::errors::wrong_kind;
use crate::parameters::{Holder, changed_options};
use crate::parts::{Inputs, Lookup, Notices, Writer};
use crate::table::partition::index::cluster_leaves;
use crate::table::position_of;

/// As in PostgreSQL.
const STATISTICS_TARGET_MAX: i64 = 10_000;

/// The lock that PostgreSQL takes.
pub(crate) fn lock_mode(tuning: &Tuning) -> TableLock {
    match tuning {
        Tuning::Column(_, ColumnClause::SetOptions(_) | ColumnClause::ResetOptions(_))
        | Tuning::KeyStatistics(..)
        | Tuning::ClusterOn(_) => TableLock::ShareUpdateExclusive,
        _ => TableLock::AccessExclusive,
    }
}

pub(crate) fn tune(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    mut relation: Relation,
    tuning: &Tuning,
) -> Result<()> {
    match (&mut relation, tuning) {
        (Relation::Table(_), Tuning::DefaultLayout)
        | (Relation::Table(_) | Relation::Index(..), Tuning::DefaultTablespace) => {
            return Ok(());
        }
        (Relation::Table(table), Tuning::Column(name, clause)) => {
            let position = position_of(table, name)?;
            tune_column(&mut Arc::make_mut(table).columns[position], clause)?;
        }
        (Relation::Table(table), Tuning::ClusterOn(name)) => {
            name.iter().try_for_each(|name| check_clusterable(writer.catalog(), table, name))?;
            for index in &mut Arc::make_mut(table).indexes {
                index.is_clustered = Some(&index.name) == name.as_ref();
            }
        }
        (Relation::Index(table, place), Tuning::KeyStatistics(number, target)) => {
            let target = checked_target(notices, *target)?;
            *key_target(Arc::make_mut(table), *place, *number)? = target;
        }
        (Relation::Table(_), Tuning::KeyStatistics(..)) => {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "only the columns of an index can be named by number"
            ));
        }
        (other, _) => return Err(wrong_kind(other, "table")),
    }
    writer.put_relation(relation);
    Ok(())
}

pub(crate) fn tune_column(column: &mut Column, clause: &ColumnClause) -> Result<()> {
    let mut tuning = column.tuning.take().unwrap_or_default();
    match clause {
        ColumnClause::Storage(word) => tuning.storage = storage(column, word)?,
        ColumnClause::Compression(word) => tuning.compression = compression(column, word)?,
        ColumnClause::SetOptions(new) => {
            tuning.options = changed_options(Holder::Column, &tuning.options, &[], new)?;
        }
        ColumnClause::ResetOptions(names) => {
            tuning.options = changed_options(Holder::Column, &tuning.options, names, &[])?;
        }
    }
    column.tuning = (*tuning != ColumnTuning::default()).then_some(tuning);
    Ok(())
}

/// The value of SET STATISTICS as descriptors have it.
pub(crate) fn checked_target(notices: &mut Notices<'_>, target: i64) -> Result<Option<u32>> {
    if target < -1 {
        return Err(error!(INVALID_PARAMETER_VALUE, "statistics target {target} is too low"));
    }
    if target > STATISTICS_TARGET_MAX {
        let warning = format!("lowering statistics target to {STATISTICS_TARGET_MAX}");
        notices.push(Notice::warning(SqlState::INVALID_PARAMETER_VALUE, warning));
    }
    Ok(target.min(STATISTICS_TARGET_MAX).try_into().ok())
}

/// SET STATISTICS for a named column of an index.
pub(crate) fn tune_key(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    table: Arc<Table>,
    place: usize,
    column: &str,
    target: i64,
) -> Result<()> {
    let index = &table.indexes[place];
    let Some(key) = index.columns.iter().position(|key| key.name(&table) == column) else {
        return Err(error!(
            UNDEFINED_COLUMN,
            "column \"{column}\" of relation \"{}\" does not exist", index.name
        ));
    };
    tune(writer, notices, Relation::Index(table, place), &Tuning::KeyStatistics(key + 1, target))
}

/// Rows stay in the order of their primary key, so this only marks the index.
pub(crate) async fn cluster(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    inputs: &Inputs<'_>,
    named: Option<&ClusteredTable>,
) -> Result<()> {
    let Some(ClusteredTable { table, index }) = named else { return Ok(()) };
    let mode = TableLock::ShareUpdateExclusive;
    let needed = Some(Privileges::MAINTAIN);
    let table = match writer.locks.open_with(table, mode, Wait::Block, needed).await? {
        Relation::Table(table) => table,
        other => return Err(wrong_kind(&other, "table or materialized view")),
    };
    match index {
        Some(name) if table.is_partitioned() => {
            check_clusterable(writer.catalog(), &table, name)?;
            cluster_leaves(writer, notices, inputs, &table, name).await
        }
        Some(_) => tune(writer, notices, Relation::Table(table), &Tuning::ClusterOn(index.clone())),
        None if table.indexes.iter().any(|index| index.is_clustered) => Ok(()),
        None => Err(error!(
            UNDEFINED_OBJECT,
            "table \"{}\" has no index that is marked for CLUSTER", table.name
        )),
    }
}

fn check_clusterable(catalog: &Catalog, table: &Table, name: &str) -> Result<()> {
    let Some(index) = table.indexes.iter().find(|index| index.name == name) else {
        let subject = format!("for table \"{}\"", table.name);
        return Err(match catalog.relation_named(table.schema, name) {
            Some(_) => error!(WRONG_OBJECT_TYPE, "\"{name}\" is not an index {subject}"),
            None => error!(UNDEFINED_OBJECT, "index \"{name}\" {subject} does not exist"),
        });
    };
    let kind = match index.declared_method().name() {
        _ if index.predicate.is_some() => "partial",
        _ if !index.is_ready() => "invalid",
        "btree" | "gist" => return Ok(()),
        unordered => unordered,
    };
    Err(error!(FEATURE_NOT_SUPPORTED, "cannot cluster on {kind} index \"{name}\""))
}

/// Every commit is durable already.
pub(crate) fn checkpoint(lookup: Lookup<'_>) -> Result<()> {
    if lookup.acts_as(oids::CHECKPOINT) {
        return Ok(());
    }
    Err(error!(INSUFFICIENT_PRIVILEGE, "permission denied to execute CHECKPOINT command")
        .with_detail("It needs the privileges of the role \"pg_checkpoint\"."))
}

/// `number` counts the columns of the index from 1.
fn key_target(table: &mut Table, place: usize, number: usize) -> Result<&mut Option<u32>> {
    let index = &mut table.indexes[place];
    let subject = format!("column number {number} of relation \"{}\"", index.name);
    if number > index.columns.len() + index.included.len() {
        return Err(error!(UNDEFINED_COLUMN, "{subject} does not exist"));
    }
    match index.columns.get_mut(number - 1).map(|key| &mut key.source) {
        Some(KeySource::Expression(expression)) => Ok(&mut expression.statistics_target),
        _ => Err(error!(
            FEATURE_NOT_SUPPORTED,
            "cannot alter statistics on non-expression {subject}"
        )
        .with_hint("Alter the statistics of the table's column instead.")),
    }
}

fn storage(Column { ty, .. }: &Column, word: &str) -> Result<Option<ColumnStorage>> {
    let storage = match &*word.to_ascii_lowercase() {
        "default" => return Ok(None),
        "plain" => ColumnStorage::Plain,
        "external" => ColumnStorage::External,
        "extended" => ColumnStorage::Extended,
        "main" => ColumnStorage::Main,
        _ => return Err(error!(INVALID_PARAMETER_VALUE, "invalid storage type \"{word}\"")),
    };
    if storage != ColumnStorage::Plain && ty.length() > 0 {
        return Err(error!(FEATURE_NOT_SUPPORTED, "PLAIN is the only storage for type {ty}"));
    }
    Ok(Some(storage))
}

fn compression(Column { ty, .. }: &Column, word: &str) -> Result<Option<Compression>> {
    match word {
        "default" => Ok(None),
        _ if ty.length() > 0 => {
            Err(error!(FEATURE_NOT_SUPPORTED, "column data type {ty} does not support compression"))
        }
        "pglz" => Ok(Some(Compression::Pglz)),
        "lz4" => Ok(Some(Compression::Lz4)),
        _ => Err(error!(INVALID_PARAMETER_VALUE, "invalid compression method \"{word}\"")),
    }
}
