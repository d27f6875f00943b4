//! The descriptors and the unchanging rows that `postgres/export.sql` lists.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_sql_functions::function_oids;
use quorate_sql_schema::{Column, Constraint, VirtualTable, oids};
use quorate_sql_types::{FormatSettings, Oid, Type, Typmod, Value, text};

/// The OID of `pg_settings`, whose rows only the session knows.
pub const PG_SETTINGS: Oid = 12104;

/// The tables and views of `pg_catalog` and `information_schema`, with all columns of
/// PostgreSQL 18. [`crate::Viewer::rows`] refuses the tables that Quorate does not fill.
pub fn virtual_tables() -> Vec<VirtualTable> {
    TABLES.clone()
}

static TABLES: LazyLock<Vec<VirtualTable>> = LazyLock::new(|| {
    let lines = include_str!("../postgres/tables.txt").lines();
    lines.map(|line| table(line).expect("the export is valid")).collect()
});

fn table(line: &str) -> Option<VirtualTable> {
    let [oid, schema, name, kind, access, columns] = line.split('|').collect::<Vec<_>>()[..] else {
        return None;
    };
    let columns = columns.split(' ').zip(1..).map(|(column, id)| {
        let (name, ty) = column.trim_end_matches('!').split_once(':')?;
        // Only tables without rows have types that Quorate lacks.
        let ty = Type::from_name(ty).unwrap_or(Type::TEXT);
        Some(Column {
            not_null: column.ends_with('!').then(Constraint::default),
            ..Column::new(id, name, ty)
        })
    });
    Some(VirtualTable {
        oid: oid.parse().ok()?,
        schema: if schema == "pg_catalog" { oids::PG_CATALOG } else { oids::INFORMATION_SCHEMA },
        name: name.into(),
        columns: columns.collect::<Option<_>>()?,
        is_view: kind == "v",
        reader: if access == "public" { oids::PUBLIC } else { oids::FIRST_ROLE },
        indexed: Vec::new(),
    })
}

/// A row by the names of its columns.
pub(crate) type FixedRow = BTreeMap<&'static str, Value>;

/// By table. Rows about types that Quorate lacks are left out.
pub(crate) static ROWS: LazyLock<BTreeMap<&str, Vec<FixedRow>>> = LazyLock::new(|| {
    let mut tables = BTreeMap::<_, Vec<_>>::new();
    for line in include_str!("../postgres/rows.txt").lines() {
        let (name, row) = fixed_row(line).expect("the export is valid");
        let ty =
            row.get(if name == "pg_type" { "oid" } else { "opcintype" }).and_then(Value::as_oid);
        if ty.is_none_or(|oid| Type::from_oid(oid).is_some()) {
            tables.entry(name).or_default().push(row);
        }
    }
    tables
});

fn fixed_row(line: &str) -> Option<(&str, FixedRow)> {
    let (name, fields) = line.split_once('|')?;
    let columns = &TABLES.iter().find(|table| table.name == name)?.columns;
    let row = columns.iter().zip(fields.split('|')).map(|(column, field)| {
        let value = match (column.ty, field) {
            (_, "") => Value::Null,
            (Type::REGPROC, _) => Value::Oid(function_oids(field).pop().unwrap_or(0)),
            (ty, _) => text::input(field, ty, Typmod::NONE, &FormatSettings::default()).ok()?,
        };
        Some((column.name.as_str(), value))
    });
    Some((name, row.collect::<Option<_>>()?))
}

/// A column of the type's row in `pg_type`.
pub(crate) fn type_property(ty: Type, column: &str) -> Value {
    let rows = &ROWS["pg_type"];
    let found = rows.binary_search_by_key(&Some(ty.oid()), |row| row["oid"].as_oid());
    found.map_or(Value::Null, |place| rows[place][column].clone())
}

/// The OID of the operator class that PostgreSQL chooses for an index on the type.
pub(crate) fn operator_class(ty: Type) -> Value {
    let indexed = match ty {
        Type::VARCHAR => Type::TEXT,
        _ if ty.is_array() => Type::ANYARRAY,
        _ if ty.is_oid_alias() => Type::OID,
        _ => ty,
    };
    let found = ROWS["pg_opclass"].iter().find(|row| row["opcintype"] == Value::Oid(indexed.oid()));
    found.map_or(Value::Oid(0), |row| row["oid"].clone())
}

/// The rows of `pg_get_keywords()`.
pub(crate) fn keywords() -> Value {
    let rows = include_str!("../postgres/keywords.txt").lines().filter_map(|line| {
        let (word, flags) = line.split_once('|')?;
        let (class, is_bare) = (flags.bytes().next()?, flags.ends_with('t'));
        let description = match class {
            b'U' => "unreserved",
            b'C' => "unreserved (cannot be function or type name)",
            b'T' => "reserved (can be function or type name)",
            _ => "reserved",
        };
        let label = if is_bare { "can be bare label" } else { "requires AS" };
        let values =
            vec![word.into(), Value::Char(class), is_bare.into(), description.into(), label.into()];
        Some(Value::record([Type::TEXT, Type::CHAR, Type::BOOL, Type::TEXT, Type::TEXT], values))
    });
    Value::array(rows.collect())
}
