//! The rows about relations and their columns.

use std::borrow::Cow;

use quorate_sql_schema::{Column, Constraint, Generated, Relation};
use quorate_sql_types::{Oid, Type, Value};

use crate::Viewer;
use crate::constraints::index_columns;
use crate::definitions::{Style, view_definition};
use crate::fixed::type_property;
use crate::rows::Sink;

const HEAP: Oid = 2;
const BTREE: Oid = 403;

/// As in PostgreSQL, indexes and sequences have columns too.
fn columns(relation: &Relation) -> Cow<'_, [Column]> {
    match relation {
        Relation::Index(table, place) => index_columns(table, &table.indexes[*place])
            .zip(1..)
            .map(|(column, id)| Column {
                typmod: column.typmod,
                ..Column::new(id, &column.name, column.ty)
            })
            .collect(),
        Relation::Sequence(_) => [
            (1, "last_value", Type::INT8),
            (2, "log_cnt", Type::INT8),
            (3, "is_called", Type::BOOL),
        ]
        .into_iter()
        .map(|(id, name, ty)| Column {
            not_null: Some(Constraint::default()),
            ..Column::new(id, name, ty)
        })
        .collect(),
        _ => relation.columns().into(),
    }
}

impl Viewer<'_> {
    pub(crate) fn class_row(&self, relation: &Relation, out: &mut Sink<'_>) {
        let (kind, method, options): (_, _, &[String]) = match relation {
            Relation::Table(table) => (b'r', HEAP, &table.options),
            Relation::Index(table, place) => (b'i', BTREE, &table.indexes[*place].options),
            Relation::Sequence(_) => (b'S', 0, &[]),
            Relation::Virtual(table) if !table.is_view => (b'r', HEAP, &[]),
            Relation::Virtual(_) | Relation::View(_) => (b'v', 0, &[]),
        };
        let table = self.catalog.table(relation.oid());
        let rows = table.and_then(|table| self.catalog.row_count(table));
        let options =
            (!options.is_empty()).then(|| Value::array(options.iter().map(Value::text).collect()));
        out(&[
            ("oid", Value::Oid(relation.oid())),
            ("relname", relation.name().into()),
            ("relnamespace", Value::Oid(relation.schema())),
            ("relowner", Value::Oid(relation.owner())),
            ("relam", Value::Oid(method)),
            ("reltuples", rows.map_or(-1.0, |rows| rows as f32).into()),
            ("relhasindex", table.is_some_and(|table| !table.indexes.is_empty()).into()),
            ("relpersistence", Value::Char(b'p')),
            ("relkind", Value::Char(kind)),
            ("relnatts", Value::Int(columns(relation).len() as i64)),
            ("relchecks", Value::Int(table.map_or(0, |table| table.checks.len() as i64))),
            ("relispopulated", true.into()),
            ("relreplident", Value::Char(if table.is_some() { b'd' } else { b'n' })),
            ("reloptions", options.into()),
        ]);
    }

    /// Defaults have no stored OID, so we number them from the top of the range.
    pub(crate) fn default_rows(&self, out: &mut Sink<'_>) {
        let columns =
            self.tables().flat_map(|table| table.columns.iter().map(|column| (table.oid, column)));
        for ((table, column), oid) in columns.zip((0..Oid::MAX).rev()) {
            let Some(default) = &column.default else { continue };
            out(&[
                ("oid", Value::Oid(oid)),
                ("adrelid", Value::Oid(table)),
                ("adnum", column.id.into()),
                ("adbin", self.default_text(default).into()),
            ]);
        }
    }

    /// The relation's row in `pg_tables`, `pg_views` or `pg_indexes`, if it belongs there.
    pub(crate) fn summary_row(&self, view: &str, relation: &Relation, out: &mut Sink<'_>) {
        let schema = ("schemaname", self.schema_name(relation.schema()).into());
        let (name, owner) = (relation.name().into(), self.role_name(relation.owner()).into());
        match (view, relation.noun(), relation) {
            ("pg_tables", "table", _) => out(&[
                schema,
                ("tablename", name),
                ("tableowner", owner),
                (
                    "hasindexes",
                    matches!(relation, Relation::Table(table) if !table.indexes.is_empty()).into(),
                ),
                ("hasrules", false.into()),
                ("hastriggers", false.into()),
                ("rowsecurity", false.into()),
            ]),
            ("pg_views", "view", _) => out(&[
                schema,
                ("viewname", name),
                ("viewowner", owner),
                ("definition", view_definition(relation).into()),
            ]),
            ("pg_indexes", _, Relation::Index(table, _)) => out(&[
                schema,
                ("tablename", Value::text(&table.name)),
                ("indexname", name),
                ("indexdef", self.index_definition(relation, 0, Style::Plain).into()),
            ]),
            _ => {}
        }
    }
}

pub(crate) fn attribute_rows(relation: &Relation, out: &mut Sink<'_>) {
    for column in columns(relation).iter() {
        let identity = match column.identity.map(|identity| identity.generated) {
            None => 0,
            Some(Generated::Always) => b'a',
            Some(Generated::ByDefault) => b'd',
        };
        out(&[
            ("attrelid", Value::Oid(relation.oid())),
            ("attname", Value::text(&column.name)),
            ("atttypid", Value::Oid(column.ty.oid())),
            ("attlen", column.ty.length().into()),
            ("attnum", column.id.into()),
            ("atttypmod", column.typmod.0.into()),
            ("attndims", i64::from(column.ty.is_array()).into()),
            ("attbyval", type_property(column.ty, "typbyval")),
            ("attalign", type_property(column.ty, "typalign")),
            ("attstorage", type_property(column.ty, "typstorage")),
            ("attnotnull", column.not_null.is_some().into()),
            ("atthasdef", column.default.is_some().into()),
            ("attidentity", Value::Char(identity)),
            ("attislocal", true.into()),
            ("attcollation", type_property(column.ty, "typcollation")),
        ]);
    }
}

pub(crate) fn sequence_row(relation: &Relation, out: &mut Sink<'_>) {
    let Relation::Sequence(sequence) = relation else { return };
    out(&[
        ("seqrelid", Value::Oid(sequence.oid)),
        ("seqtypid", Value::Oid(sequence.ty.oid())),
        ("seqstart", sequence.start.into()),
        ("seqincrement", sequence.increment.into()),
        ("seqmax", sequence.max.into()),
        ("seqmin", sequence.min.into()),
        ("seqcache", sequence.cache.into()),
        ("seqcycle", sequence.cycles.into()),
    ]);
}
