//! What only tunes PostgreSQL. The catalog keeps it for dumps, and nothing else reads it.

use std::sync::Arc;

use quorate_sql_types::{Oid, quote_identifier};

use crate::{Catalog, ColumnId, Object, SearchPath, StoredSql, Table};

/// The tuning clauses of a column.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ColumnTuning {
    /// `None` for the default of its type.
    pub storage: Option<ColumnStorage>,
    /// `None` for the server's default.
    pub compression: Option<Compression>,
    /// Such as `n_distinct=-1`.
    pub options: Vec<String>,
}

/// The word after STORAGE. Each has its letter of `pg_attribute.attstorage`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ColumnStorage {
    Plain = b'p',
    External = b'e',
    Extended = b'x',
    Main = b'm',
}

/// The word after COMPRESSION. Each has its letter of `pg_attribute.attcompression`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Compression {
    Pglz = b'p',
    Lz4 = b'l',
}

/// The result of CREATE STATISTICS. The planner's samples have whole rows, so it needs none.
#[derive(Clone, Debug)]
pub struct StatisticsObject {
    pub oid: Oid,
    /// Its schema, which can differ from the table's.
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub table: Oid,
    /// Ascending.
    pub columns: Vec<ColumnId>,
    /// In the order of the statement.
    pub expressions: Vec<StoredSql>,
    /// Names from [`KINDS`](Self::KINDS), in that order. Empty for a single expression.
    pub kinds: Vec<String>,
    pub target: Option<u32>,
}

impl StatisticsObject {
    /// The kinds, with their letters of `pg_statistic_ext.stxkind`.
    pub const KINDS: [(&str, u8); 3] = [("ndistinct", b'd'), ("dependencies", b'f'), ("mcv", b'm')];

    fn of(object: &Object) -> Option<&Arc<Self>> {
        if let Object::StatisticsObject(statistics) = object { Some(statistics) } else { None }
    }
}

impl Table {
    /// Begins the storage parameters of PostgreSQL's side table for large values.
    pub const TOAST_PREFIX: &str = "toast.";

    /// Those parameters, without the prefix.
    pub fn toast_options(&self) -> impl Iterator<Item = &str> {
        self.options.iter().filter_map(|option| option.strip_prefix(Self::TOAST_PREFIX))
    }

    /// Tools read those parameters from a separate row of `pg_class`. Storages and OIDs share one
    /// counter, so no object has this number.
    pub fn toast_oid(&self) -> Option<Oid> {
        self.toast_options().next().map(|_| self.storage.0)
    }

    /// The name in that row.
    pub fn toast_name(&self) -> String {
        format!("pg_toast_{}", self.oid)
    }
}

impl Catalog {
    pub fn statistics_objects(&self) -> impl Iterator<Item = &Arc<StatisticsObject>> {
        self.members().filter_map(StatisticsObject::of)
    }

    pub fn statistics_object(&self, oid: Oid) -> Option<&Arc<StatisticsObject>> {
        StatisticsObject::of(self.member(oid)?)
    }

    pub fn statistics_objects_on(&self, table: Oid) -> Vec<Arc<StatisticsObject>> {
        let users = self.user_oids(table).filter_map(|oid| self.statistics_object(oid));
        users.filter(|statistics| statistics.table == table).cloned().collect()
    }

    pub fn statistics_named(&self, schema: Oid, name: &str) -> Option<Oid> {
        let mut members = self.members_named(Some(schema), name);
        members.find(|own| own.class == crate::Class::Statistics).map(|own| own.oid)
    }

    pub(crate) fn describe_statistics(&self, path: &SearchPath, oid: Oid) -> Option<String> {
        let own = self.statistics_object(oid)?;
        let name = quote_identifier(&own.name);
        if self.search_statistics(path, &own.name) == Some(oid) {
            return Some(format!("statistics object {name}"));
        }
        Some(format!(
            "statistics object {}.{name}",
            quote_identifier(&self.schema(own.schema)?.name)
        ))
    }

    /// The first statistics object with this name in the path. Temporary ones need their schema.
    pub fn search_statistics(&self, path: &SearchPath, name: &str) -> Option<Oid> {
        let mut lasting = path.searched().filter(|schema| Some(*schema) != path.temporary);
        lasting.find_map(|schema| self.statistics_named(schema, name))
    }
}
