//! The descriptors and the unchanging rows that `postgres/export.sql` lists.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_sql_functions::function_oids;
use quorate_sql_schema::{Column, Constraint, DeclaredMethod, Row, VirtualTable, oids};
use quorate_sql_types::work;
use quorate_sql_types::{CollationId, FormatSettings, Oid, Type, TypeKind, Typmod, Value, text};

use crate::{Sink, sources};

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
    // In PostgreSQL, these sort alike in all databases.
    let has_stored_strings = kind == "r" || schema != "pg_catalog";
    let columns = columns.split(' ').zip(1..).map(|(column, id)| {
        let (name, ty) = column.trim_end_matches('!').split_once(':')?;
        // Only tables without rows have types that Quorate lacks.
        let ty = Type::from_name(ty).unwrap_or(Type::TEXT);
        Some(Column {
            not_null: column.ends_with('!').then(Constraint::default),
            collation: (has_stored_strings && ty.is_collatable() && ty.leaf() != Type::NAME)
                .then_some(CollationId::C),
            ..Column::new(id, name, ty)
        })
    });
    let columns: Vec<_> = columns.collect::<Option<_>>()?;
    let indexed = sources::indexes(name)
        .iter()
        .map(|(key, _)| columns.iter().position(|column| column.name == *key));
    Some(VirtualTable {
        oid: oid.parse().ok()?,
        schema: if schema == "pg_catalog" { oids::PG_CATALOG } else { oids::INFORMATION_SCHEMA },
        name: name.into(),
        is_view: kind == "v",
        reader: match access {
            "public" => oids::PUBLIC,
            "statistics" => oids::READ_ALL_STATS,
            _ => oids::FIRST_ROLE,
        },
        indexed: indexed.collect::<Option<_>>()?,
        columns,
    })
}

/// The unchanging rows of one table, by their OID.
pub(crate) struct Fixed {
    table: &'static VirtualTable,
    pub(crate) rows: BTreeMap<Oid, Row>,
}

impl Fixed {
    pub(crate) fn of(table: &str) -> &'static Self {
        FIXED.get(table).unwrap_or_else(|| &FAMILY_MEMBERS[table])
    }

    /// NULL if there is no such row.
    pub(crate) fn get(&self, oid: Oid, column: &str) -> Value {
        self.rows.get(&oid).map_or(Value::Null, |row| row[self.position(column)].clone())
    }

    /// The first row with these values, or zero.
    pub(crate) fn find<const N: usize>(&self, values: [(&str, Value); N]) -> Oid {
        let values = values.map(|(column, value)| (self.position(column), value));
        let found =
            self.rows.iter().find(|(_, row)| values.iter().all(|(at, wanted)| row[*at] == *wanted));
        found.map_or(0, |(oid, _)| *oid)
    }

    fn position(&self, column: &str) -> usize {
        self.table
            .columns
            .iter()
            .position(|known| known.name == column)
            .expect("the table has the column")
    }
}

/// Types that Quorate lacks are listed too, because drivers look them up when they connect.
static FIXED: LazyLock<BTreeMap<&str, Fixed>> =
    LazyLock::new(|| load(include_str!("../postgres/rows.txt")));

/// `pg_amop` and `pg_amproc` are as long as all other tables together, and few clients read them.
static FAMILY_MEMBERS: LazyLock<BTreeMap<&str, Fixed>> =
    LazyLock::new(|| load(include_str!("../postgres/family_members.txt")));

fn load(export: &'static str) -> BTreeMap<&'static str, Fixed> {
    let mut tables = BTreeMap::new();
    for line in export.lines() {
        work::uninterrupted(|| add_row(line, &mut tables)).expect("the export is valid");
    }
    tables
}

fn add_row(line: &'static str, tables: &mut BTreeMap<&str, Fixed>) -> Option<()> {
    let (name, fields) = line.split_once(':')?;
    let table = TABLES.iter().find(|table| table.name == name)?;
    let values = table.columns.iter().zip(fields.split(':')).map(|(column, field)| {
        match (column.ty, field) {
            (_, "") => Some(Value::Null),
            (Type::REGPROC, _) => {
                Some(Value::Oid(function_oids(field).pop().or(field.parse().ok()).unwrap_or(0)))
            }
            (ty, _) => text::input(field, ty, Typmod::NONE, &FormatSettings::default()).ok(),
        }
    });
    let row: Row = values.collect::<Option<_>>()?;
    tables
        .entry(name)
        .or_insert(Fixed { table, rows: BTreeMap::new() })
        .rows
        .insert(row[0].as_oid()?, row);
    Some(())
}

pub(crate) fn emit_rows(out: &mut Sink<'_>) {
    let oids = out.sought("oid").and_then(Value::as_oid).map_or(0..=Oid::MAX, |oid| oid..=oid);
    let equal = out.scan.equal;
    for (_, row) in Fixed::of(&out.scan.table.name).rows.range(oids) {
        if equal.iter().any(|(position, value)| row[*position] != *value) {
            continue;
        }
        out.copy(row);
        out.end_row();
    }
}

/// The built-in type that PostgreSQL stores like this one.
pub(crate) fn model(ty: Type) -> Oid {
    let plain = ty.without_domains().unwrap_or(ty.leaf().array().unwrap_or(ty));
    let model = match (plain.is_array(), plain.leaf().kind()) {
        _ if plain.is_in_pg_catalog() => plain,
        // An extension's type.
        (true, TypeKind::Base) if !plain.is_collatable() => Type::BYTEA_ARRAY,
        (false, TypeKind::Base) if !plain.is_collatable() => Type::BYTEA,
        (true, TypeKind::Base) => Type::TEXT_ARRAY,
        (false, TypeKind::Base) => Type::TEXT,
        (true, TypeKind::Range) => Type::INT8RANGE_ARRAY,
        (false, TypeKind::Range) => Type::INT8RANGE,
        (true, TypeKind::Composite) => Type::RECORD_ARRAY,
        (true, _) => Type::OID_ARRAY,
        (false, TypeKind::Composite) => Type::RECORD,
        (false, _) => Type::OID,
    };
    model.oid()
}

/// A column of `pg_type` about the storage of values.
pub(crate) fn type_property(ty: Type, column: &str) -> Value {
    match (ty.base(), column) {
        // PostgreSQL does not try to compress them.
        (Type::VECTOR | Type::HALFVEC, "typstorage") => Value::Char(b'e'),
        _ => Fixed::of("pg_type").get(model(ty), column),
    }
}

/// The OID of a declared collation, or else of the type's. Zero if the type has none.
pub(crate) fn collation(ty: Type, declared: Option<CollationId>) -> Value {
    let id = declared.unwrap_or(CollationId::of_type(ty));
    Value::Oid(if ty.is_collatable() { id.0 } else { 0 })
}

/// The access methods of the extension `vector`.
pub(crate) const VECTOR_METHODS: [(Oid, DeclaredMethod); 2] =
    [(15_634, DeclaredMethod::Hnsw), (15_635, DeclaredMethod::IvfFlat)];

pub(crate) fn access_method(name: &str) -> Oid {
    let of_vectors = VECTOR_METHODS.iter().find(|(_, method)| method.name() == name);
    of_vectors.map_or_else(|| Fixed::of("pg_am").find([("amname", name.into())]), |(oid, _)| *oid)
}

/// NULL if no access method has this OID.
pub(crate) fn access_method_name(oid: Oid) -> Value {
    let of_vectors = VECTOR_METHODS.iter().find(|(own, _)| *own == oid);
    of_vectors.map_or_else(|| Fixed::of("pg_am").get(oid, "amname"), |(_, own)| own.name().into())
}

/// The OID of the named operator class, or else of the type's default one.
pub(crate) fn operator_class(method: DeclaredMethod, ty: Type, name: Option<&String>) -> Oid {
    let (classes, method) =
        (Fixed::of("pg_opclass"), ("opcmethod", Value::Oid(access_method(method.name()))));
    let ty = ty.base();
    let indexed = match (name, ty) {
        // `pg_opclass` lacks the classes of `citext`.
        _ if ty.extension().is_some() && !ty.is_array() => Type::TEXT,
        (Some(name), _) => return classes.find([("opcname", Value::text(name)), method]),
        _ if ty.is_array() => Type::ANYARRAY,
        _ if ty.is_range() => Type::ANYRANGE,
        _ if ty.is_enum() => return classes.find([("opcname", "enum_ops".into()), method]),
        _ if ty.is_oid_alias() => Type::OID,
        _ if ty.is_composite() => Type::RECORD,
        (_, Type::VARCHAR) => Type::TEXT,
        (_, Type::CIDR) => Type::INET,
        _ => ty,
    };
    classes.find([("opcintype", Value::Oid(indexed.oid())), method, ("opcdefault", true.into())])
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
