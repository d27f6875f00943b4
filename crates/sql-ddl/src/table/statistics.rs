//! Statistics objects. They get PostgreSQL's checks, so that a dump restores there.

use std::collections::BTreeSet;

use quorate_sql_bind::Purpose;
use quorate_sql_exec::Host;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{CreateStatistics, KeyPart, Persistence, StatisticsChange};
use quorate_sql_schema::{
    Catalog, ColumnId, Object, Part, Properties, StatisticsObject, StoredSql, Table, TableLock,
};
use quorate_sql_store::Claim;
use quorate_sql_types::{Notice, Oid, Result, SqlError, SqlState};

use super::{bind_table_expression, check_column_name, position_of, reparse_stored};
use crate::errors::vanished;
use crate::header::alter_header;
use crate::names::{candidates, creation_schema};
use crate::parts::{Locks, Lookup, Notices, Writer};
use crate::tuning::checked_target;

/// The columns and expressions of one object.
const PARTS_MAX: usize = 8;

/// The list after ON, once it is bound.
#[derive(Default)]
struct BoundParts {
    columns: BTreeSet<ColumnId>,
    expressions: Vec<StoredSql>,
}

pub(crate) async fn create_statistics(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    create: &CreateStatistics,
) -> Result<()> {
    let table = writer.locks.open_table(&create.table, TableLock::ShareUpdateExclusive).await?;
    match define_statistics(
        writer,
        host,
        &table,
        create.name.as_ref(),
        &create.kinds,
        &create.parts,
    )
    .await
    {
        Err(error) if create.if_not_exists && error.code == SqlState::DUPLICATE_OBJECT => {
            notices.push(Notice::new(error.code, format!("{}, skipping", error.message)));
            Ok(())
        }
        defined => defined.map(drop),
    }
}

async fn define_statistics(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    table: &Table,
    name: Option<&QualifiedName>,
    kinds: &[String],
    parts: &[KeyPart],
) -> Result<Oid> {
    let (schema, name) = match name {
        Some(name) => {
            (creation_schema(writer, name, Persistence::Permanent).await?, name.name.clone())
        }
        None => (table.schema, generate_statistics_name(writer.catalog(), table, parts)),
    };
    writer.lookup().check_creator(writer.user(), schema)?;
    writer.locks.depend_on(&[schema, writer.user()]).await?;
    reserve_statistics_name(&mut writer.locks, schema, &name).await?;
    let BoundParts { columns, expressions } = bind_parts(writer, host, table, parts).await?;
    let kinds = match (columns.len(), expressions.len()) {
        (0, 1) if kinds.is_empty() => Vec::new(),
        (0, 1) => {
            return Err(SqlError::unsupported("a kind of statistics on a single expression"));
        }
        (1, 0) => {
            return Err(error!(
                INVALID_OBJECT_DEFINITION,
                "extended statistics require at least 2 columns"
            ));
        }
        _ => checked_kinds(kinds)?,
    };
    let oid = writer.new_oid().await?;
    let columns = Vec::from_iter(columns);
    put_statistics(
        writer,
        StatisticsObject {
            oid,
            schema,
            name,
            owner: writer.user(),
            table: table.oid,
            columns,
            expressions,
            kinds,
            target: None,
        },
    );
    Ok(oid)
}

async fn bind_parts(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    table: &Table,
    written: &[KeyPart],
) -> Result<BoundParts> {
    if written.len() > PARTS_MAX {
        return Err(error!(
            TOO_MANY_COLUMNS,
            "cannot have more than {PARTS_MAX} columns in statistics"
        ));
    }
    let mut parts = BoundParts::default();
    let mut printed = BTreeSet::new();
    for part in written {
        let mut add_column = |position: usize| {
            let column = &table.columns[position];
            (column.ty, parts.columns.insert(column.id))
        };
        let (ty, is_new) = match part {
            KeyPart::Column(name) if check_column_name(name).is_err() => {
                return Err(SqlError::unsupported("statistics on a system column"));
            }
            KeyPart::Column(name) => add_column(position_of(table, name)?),
            KeyPart::Expression(source) => {
                let bound =
                    bind_table_expression(writer, host, table, source, Purpose::Statistics).await?;
                if let Some(position) = bound.position {
                    add_column(position)
                } else {
                    let text = reparse_stored(
                        writer.lookup(),
                        host,
                        table,
                        &bound.sql,
                        Purpose::Statistics,
                    )?
                    .text;
                    parts.expressions.push(bound.sql);
                    (bound.ty, printed.insert(text))
                }
            }
        };
        if !is_new {
            return Err(error!(
                DUPLICATE_COLUMN,
                "duplicate column or expression in statistics definition"
            ));
        }
        if (written.len() > 1 || parts.expressions.is_empty()) && !ty.is_ordered() {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "type {ty} cannot be used in statistics because it has no order"
            ));
        }
    }
    let read = parts.expressions.iter().flat_map(|sql| &sql.row).map(|column| &column.id);
    let generation = |id: &ColumnId| &table.columns[table.position_of(*id)].generation;
    if read.chain(&parts.columns).flat_map(generation).any(|own| own.is_virtual) {
        return Err(SqlError::unsupported("statistics on a virtual generated column"));
    }
    Ok(parts)
}

fn generate_statistics_name(catalog: &Catalog, table: &Table, parts: &[KeyPart]) -> String {
    let names = parts.iter().map(|part| match part {
        KeyPart::Column(name) => name.as_str(),
        KeyPart::Expression(_) => "expr",
    });
    let columns = Vec::from_iter(names).join("_");
    let is_free = |name: &String| catalog.statistics_named(table.schema, name).is_none();
    candidates(&table.name, &columns, "stat").find(is_free).expect("they never end")
}

pub(crate) async fn reserve_statistics_name(
    locks: &mut Locks<'_>,
    schema: Oid,
    name: &str,
) -> Result<()> {
    locks.claim(&[Claim::NameIn(schema, name)]).await?;
    match locks.catalog().statistics_named(schema, name) {
        Some(_) => Err(error!(DUPLICATE_OBJECT, "statistics object \"{name}\" already exists")),
        None => Ok(()),
    }
}

pub(crate) fn find_statistics(lookup: Lookup<'_>, name: &QualifiedName) -> Result<Oid> {
    let catalog = lookup.catalog();
    let path = lookup.path();
    let found = match lookup.stated_schema(name)? {
        Some(schema) => {
            catalog.usable_schema(&path, &schema.name)?;
            catalog.statistics_named(schema.oid, &name.name)
        }
        None => catalog.search_statistics(&path, &name.name),
    };
    found.ok_or_else(|| error!(UNDEFINED_OBJECT, "statistics object \"{name}\" does not exist"))
}

/// Finds an object of the user's, in order to change or drop it.
pub(crate) async fn open_statistics(
    locks: &mut Locks<'_>,
    name: &QualifiedName,
) -> Result<StatisticsObject> {
    let oid = find_statistics(locks.lookup(), name)?;
    locks.lookup().require_ownership(oid)?;
    let statistics = claim_statistics(locks, oid).await?.ok_or_else(|| vanished(oid))?;
    locks.lookup().require_ownership(oid).map(|()| statistics)
}

async fn claim_statistics(locks: &mut Locks<'_>, oid: Oid) -> Result<Option<StatisticsObject>> {
    locks.claim(&[Claim::Definition(oid)]).await?;
    Ok(locks.catalog().statistics_object(oid).map(|own| StatisticsObject::clone(own)))
}

fn put_statistics(writer: &mut Writer<'_>, statistics: StatisticsObject) {
    writer.put(Object::StatisticsObject(statistics.into()));
}

pub(crate) async fn alter_statistics(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    name: &QualifiedName,
    change: &StatisticsChange,
) -> Result<()> {
    match (open_statistics(&mut writer.locks, name).await, change) {
        (Err(error), StatisticsChange::Target { if_exists: true, .. }) => notices.skip(error),
        (opened, StatisticsChange::Header(change)) => {
            alter_header(writer, host, opened?.oid, change).await
        }
        (opened, StatisticsChange::Target { target, .. }) => {
            let target = checked_target(notices, *target)?;
            put_statistics(writer, StatisticsObject { target, ..opened? });
            Ok(())
        }
    }
}

/// What would create the object again.
fn parts_of(
    lookup: Lookup<'_>,
    host: &dyn Host,
    table: &Table,
    statistics: &StatisticsObject,
) -> Result<Vec<KeyPart>> {
    let column =
        |id: &ColumnId| Ok(KeyPart::Column(table.columns[table.position_of(*id)].name.clone()));
    let expression = |sql| {
        reparse_stored(lookup, host, table, sql, Purpose::Statistics).map(KeyPart::Expression)
    };
    statistics
        .columns
        .iter()
        .map(column)
        .chain(statistics.expressions.iter().map(expression))
        .collect()
}

/// Follows ALTER COLUMN TYPE.
pub(super) async fn rebind_statistics(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    old: &Table,
    new: &Table,
) -> Result<()> {
    for found in writer.catalog().statistics_objects_on(old.oid) {
        let Some(statistics) = claim_statistics(&mut writer.locks, found.oid).await? else {
            continue;
        };
        let written = parts_of(writer.lookup(), host, old, &statistics)?;
        let BoundParts { columns, expressions } = bind_parts(writer, host, new, &written).await?;
        let columns = Vec::from_iter(columns);
        put_statistics(writer, StatisticsObject { columns, expressions, ..statistics });
    }
    Ok(())
}

/// LIKE … INCLUDING STATISTICS. Returns the comments that the copies could have.
pub(super) async fn copy_statistics(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    model: &Table,
    new: &Table,
) -> Result<Vec<Properties>> {
    let mut commented = Vec::new();
    for statistics in writer.catalog().statistics_objects_on(model.oid) {
        let parts = parts_of(writer.lookup(), host, model, &statistics)?;
        let object = define_statistics(writer, host, new, None, &statistics.kinds, &parts).await?;
        let properties = writer.catalog().properties(statistics.oid);
        if properties.comments.contains_key(&Part::Whole) {
            commented.push(Properties { object, ..properties.clone() });
        }
    }
    Ok(commented)
}

fn checked_kinds(written: &[String]) -> Result<Vec<String>> {
    let known = StatisticsObject::KINDS.map(|(name, _)| name.to_owned());
    if let Some(unknown) = written.iter().find(|kind| !known.contains(kind)) {
        return Err(error!(SYNTAX_ERROR, "unrecognized statistics kind \"{unknown}\""));
    }
    Ok(known.into_iter().filter(|kind| written.is_empty() || written.contains(kind)).collect())
}
