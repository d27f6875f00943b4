//! The rows about indexes and constraints.

use quorate_sql_schema::{Check, Column, Index, IndexColumn, IndexKind, Table};
use quorate_sql_types::{Array, Oid, Value};

use crate::fixed::{operator_class, type_property};
use crate::rows::Sink;

/// A constraint of any kind.
pub(crate) struct Listed<'a> {
    pub oid: Oid,
    pub name: &'a str,
    pub rule: Rule<'a>,
}

pub(crate) enum Rule<'a> {
    NotNull(&'a Column),
    Check(&'a Check),
    Key(&'a Index),
}

pub(crate) fn constraints(table: &Table) -> impl Iterator<Item = Listed<'_>> {
    let not_nulls = table.columns.iter().filter_map(|column| {
        let constraint = column.not_null.as_ref()?;
        Some(Listed { oid: constraint.oid, name: &constraint.name, rule: Rule::NotNull(column) })
    });
    let checks = table.checks.iter().map(|check| Listed {
        oid: check.oid,
        name: &check.name,
        rule: Rule::Check(check),
    });
    let keys = table.indexes.iter().filter_map(|index| {
        Some(Listed { oid: index.constraint?, name: &index.name, rule: Rule::Key(index) })
    });
    not_nulls.chain(checks).chain(keys)
}

/// The columns of the key, and then the included ones.
pub(crate) fn index_columns<'a>(
    table: &'a Table,
    index: &'a Index,
) -> impl Iterator<Item = &'a Column> {
    let positions = index.positions().chain(index.included.iter().copied());
    positions.map(|position| &table.columns[position])
}

pub(crate) fn index_rows(table: &Table, out: &mut Sink<'_>) {
    for index in &table.indexes {
        let each_key = |value: &dyn Fn(&IndexColumn) -> Value| {
            Array::vector(index.columns.iter().map(value).collect()).into()
        };
        let ty = |key: &IndexColumn| key.ty(table);
        let options = |key: &IndexColumn| {
            i64::from(key.order.descending) | i64::from(key.order.nulls_first) << 1
        };
        let ids: Vec<_> = index_columns(table, index).map(|column| column.id.into()).collect();
        out(&[
            ("indexrelid", Value::Oid(index.oid)),
            ("indrelid", Value::Oid(table.oid)),
            ("indnatts", Value::Int(ids.len() as i64)),
            ("indnkeyatts", Value::Int(index.columns.len() as i64)),
            ("indisunique", index.is_unique().into()),
            ("indnullsnotdistinct", (index.kind == IndexKind::UniqueWithNulls).into()),
            ("indisprimary", index.is_primary().into()),
            ("indimmediate", true.into()),
            ("indisvalid", index.is_readable.into()),
            ("indisready", true.into()),
            ("indislive", true.into()),
            ("indkey", Array::vector(ids).into()),
            ("indcollation", each_key(&|key| type_property(ty(key), "typcollation"))),
            ("indclass", each_key(&|key| operator_class(ty(key)))),
            ("indoption", each_key(&|key| options(key).into())),
        ]);
    }
}

pub(crate) fn constraint_rows(table: &Table, out: &mut Sink<'_>) {
    for Listed { oid, name, rule } in constraints(table) {
        let (mut index_oid, mut condition) = (0, None);
        let (kind, ids) = match rule {
            Rule::NotNull(column) => (b'n', vec![column.id]),
            Rule::Check(check) => {
                condition = Some(format!("({})", check.condition.text));
                (b'c', check.columns.clone())
            }
            Rule::Key(index) => {
                index_oid = index.oid;
                let ids = index.positions().map(|position| table.columns[position].id);
                (if index.is_primary() { b'p' } else { b'u' }, ids.collect())
            }
        };
        let ids =
            (!ids.is_empty()).then(|| Value::array(ids.into_iter().map(Value::from).collect()));
        out(&[
            ("oid", Value::Oid(oid)),
            ("conname", name.into()),
            ("connamespace", Value::Oid(table.schema)),
            ("contype", Value::Char(kind)),
            ("conenforced", true.into()),
            ("convalidated", true.into()),
            ("conrelid", Value::Oid(table.oid)),
            ("conindid", Value::Oid(index_oid)),
            ("confupdtype", Value::Char(b' ')),
            ("confdeltype", Value::Char(b' ')),
            ("confmatchtype", Value::Char(b' ')),
            ("conislocal", true.into()),
            ("connoinherit", (index_oid != 0).into()),
            ("conkey", ids.into()),
            ("conbin", condition.into()),
        ]);
    }
}
