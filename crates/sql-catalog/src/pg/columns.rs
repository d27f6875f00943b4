//! `pg_attribute` and `pg_attrdef`.

use std::borrow::Cow;

use quorate_sql_schema::{
    Column, ColumnId, ColumnTuning, Constraint, Generated, Index, KeySource, Relation, Table,
    part_oid,
};
use quorate_sql_types::{NAME_BYTES_MAX, Result, Type, Value, text};

use crate::definitions::Tree;
use crate::fixed::{collation, type_property};
use crate::{Sink, SqlText, Viewer, emit, fill};

/// As in PostgreSQL, indexes and sequences have columns too.
fn columns(relation: &Relation) -> Cow<'_, [Column]> {
    let required = |id, name, ty| Column {
        not_null: Some(Constraint::default()),
        ..Column::new(id, name, ty)
    };
    match relation {
        Relation::Index(table, place) => of_index(table, &table.indexes[*place]).into(),
        Relation::Sequence(_) => Cow::Owned(vec![
            required(1, "last_value", Type::INT8),
            required(2, "log_cnt", Type::INT8),
            required(3, "is_called", Type::BOOL),
        ]),
        _ => relation.columns().into(),
    }
}

fn of_index(table: &Table, index: &Index) -> Vec<Column> {
    let included = Vec::from_iter(index.included.iter().copied().map(KeySource::Column));
    let sources = index.columns.iter().map(|key| &key.source).chain(&included);
    let column = |(source, id): (&KeySource, _)| match source {
        KeySource::Expression(expression) => Column {
            typmod: expression.typmod,
            statistics_target: expression.statistics_target,
            ..Column::new(id, &expression.name, expression.ty)
        },
        KeySource::Column(position) => {
            let stored = &table.columns[*position];
            let tuning = stored
                .tuning
                .as_ref()
                .map(|own| ColumnTuning { options: Vec::new(), ..**own }.into());
            Column {
                typmod: stored.typmod,
                collation: stored.collation,
                tuning,
                ..Column::new(id, &stored.name, stored.ty)
            }
        }
    };
    let mut columns = Vec::from_iter(sources.zip(1..).map(column));
    for (column, key) in columns.iter_mut().zip(&index.columns) {
        column.collation = key.declared_collation(table);
    }
    for place in 1..columns.len() {
        let (earlier, [own, ..]) = columns.split_at_mut(place) else { continue };
        let (name, mut number) = (own.name.clone(), 0);
        while earlier.iter().any(|other| other.name == own.name) {
            number += 1;
            let suffix = number.to_string();
            let kept = name.floor_char_boundary(NAME_BYTES_MAX - suffix.len());
            own.name = [&name[..kept], &suffix].concat();
        }
    }
    columns
}

/// With the dropped columns.
pub(super) fn count(relation: &Relation) -> ColumnId {
    match relation {
        Relation::Table(table) => table.last_column,
        Relation::Composite(composite) => composite.last_column,
        _ => columns(relation).len() as ColumnId,
    }
}

pub(crate) fn attributes(
    viewer: Viewer<'_>,
    relation: &Relation,
    out: &mut Sink<'_>,
) -> Result<()> {
    let (columns, sought) = (columns(relation), out.sought("attnum").and_then(Value::as_int));
    for id in
        (1..=count(relation)).filter(|id| sought.is_none_or(|sought| sought == i64::from(*id)))
    {
        fill!(out, attrelid = relation.oid(), attnum = id, attislocal = true);
        let Ok(position) = columns.binary_search_by_key(&id, |column| column.id) else {
            fill!(out, attlen = -1, atttypmod = -1, attalign = b'i', attstorage = b'p');
            emit!(out, attname = format!("........pg.dropped.{id}........"), attisdropped = true);
            continue;
        };
        let column @ &Column { ty, .. } = &columns[position];
        if matches!(relation, Relation::Table(table) if table.partition.is_some()) {
            fill!(out, attislocal = false, attinhcount = 1);
        }
        fill_tuning(column, out);
        emit!(
            out,
            attname = &column.name,
            atttypid = ty,
            attlen = ty.length(),
            atttypmod = column.typmod.0,
            attndims = i64::from(ty.is_array() && matches!(relation.noun(), "table" | "type")),
            attbyval = type_property(ty, "typbyval"),
            attalign = type_property(ty, "typalign"),
            attnotnull = column.not_null.is_some(),
            atthasdef = column.stored_sql().is_some(),
            atthasmissing = !column.missing.is_null(),
            attmissingval = missing_value(viewer.sql_text(), column)?,
            attidentity = column.identity.map_or(0, |identity| {
                if identity.generated == Generated::Always { b'a' } else { b'd' }
            }),
            attgenerated = column
                .generation
                .as_ref()
                .map_or(0, |generation| if generation.is_virtual { b'v' } else { b's' }),
            attcollation = collation(ty, column.collation),
            attstattarget = column.statistics_target.map(i64::from),
            attacl = viewer
                .catalog
                .properties(relation.oid())
                .column_acls
                .get(&id)
                .filter(|_| !quorate_sql_schema::ignores_grants(relation.oid()))
                .map(|acl| viewer.objects().acl_value(acl)),
        );
    }
    Ok(())
}

/// An `anyarray` with one element, which is its text form.
fn missing_value(sql_text: SqlText<'_>, column: &Column) -> Result<Option<String>> {
    if column.missing.is_null() {
        return Ok(None);
    }
    let element = text::to_string(&column.missing, column.ty, sql_text.format)?;
    text::to_string(&Value::array(vec![element.into()]), Type::TEXT_ARRAY, sql_text.format)
        .map(Some)
}

fn fill_tuning(column: &Column, out: &mut Sink<'_>) {
    fill!(out, attstorage = type_property(column.ty, "typstorage"));
    let Some(ColumnTuning { storage, compression, options }) = column.tuning.as_deref() else {
        return;
    };
    fill!(
        out,
        attcompression = compression.map_or(0, |own| own as u8),
        attoptions = options.clone()
    );
    if let Some(storage) = storage {
        fill!(out, attstorage = *storage as u8);
    }
}

pub(crate) fn defaults(_: Viewer<'_>, relation: &Relation, out: &mut Sink<'_>) -> Result<()> {
    let table: &Table = match relation {
        Relation::Table(table) => table,
        Relation::View(view) => &view.as_table(),
        _ => return Ok(()),
    };
    for column in table.columns.iter().filter(|column| column.stored_sql().is_some()) {
        fill!(out, oid = part_oid(table.oid, column.id), adrelid = table.oid, adnum = column.id);
        emit!(
            out,
            adbin = Tree::with_texts(Tree::Default.of(table, column.id), column.stored_sql())
        );
    }
    Ok(())
}
