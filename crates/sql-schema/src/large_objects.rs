//! The hidden schema that stores the large objects of a database.
//!
//! Its tables are ordinary ones, so backups, templates, DROP DATABASE and collection need no code for
//! them. But no name leads to the schema, and no table of `pg_catalog` lists it.

use std::sync::Arc;

use quorate_sql_types::key::Order;
use quorate_sql_types::{Oid, Type};

use crate::{
    Catalog, Column, Index, IndexColumn, IndexKind, Schema, Sequence, StorageId, Table, oids,
};

/// New objects get OIDs from here on. Many clients join `pg_description` by the OID alone, so these
/// should stay clear of the catalog's own.
const FIRST_OID: i64 = 1 << 28;
/// The OIDs that a node draws at once.
const CACHED_OIDS: i64 = 32;
const COUNTER: &str = "oids";

/// One of the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LargeObjectTable {
    /// A row for each object.
    Metadata,
    /// The bytes, as `pg_largeobject` shows them.
    Pages,
    /// These are apart, so that a scan of `pg_description` need not read every object.
    Comments,
}

impl LargeObjectTable {
    pub const ALL: [Self; 3] = [Self::Metadata, Self::Pages, Self::Comments];

    fn name(self) -> &'static str {
        match self {
            Self::Metadata => "metadata",
            Self::Pages => "pages",
            Self::Comments => "comments",
        }
    }

    fn columns(self) -> &'static [(&'static str, Type)] {
        match self {
            Self::Metadata => &[
                ("loid", Type::OID),
                ("size", Type::INT8),
                ("owner", Type::INT4),
                ("grants", Type::INT4_ARRAY),
            ],
            Self::Pages => &[("loid", Type::OID), ("pageno", Type::INT4), ("data", Type::BYTEA)],
            Self::Comments => &[("loid", Type::OID), ("description", Type::TEXT)],
        }
    }

    /// The descriptor of a new table. It takes the OIDs for itself, its key, and the key's constraint.
    pub fn define(self, schema: Oid, new_oids: [Oid; 3], storage: StorageId) -> Table {
        let [oid, index, constraint] = new_oids;
        let key_length = if self == Self::Pages { 2 } else { 1 };
        let key = Index {
            oid: index,
            name: format!("{}_pkey", self.name()),
            kind: IndexKind::Primary,
            constraint: Some(constraint),
            columns: (0..key_length).map(|place| IndexColumn::new(place, Order::ASC)).collect(),
            storage,
            is_readable: true,
            ..Index::default()
        };
        let columns = (1..).zip(self.columns()).map(|(id, &(name, ty))| Column::new(id, name, ty));
        Table {
            oid,
            schema,
            name: self.name().into(),
            owner: oids::FIRST_ROLE,
            columns: columns.collect(),
            last_column: self.columns().len() as i16,
            indexes: vec![key],
            storage,
            ..Table::default()
        }
    }
}

/// The descriptors of one database's schema.
#[derive(Clone)]
pub struct LargeObjectSchema {
    pub schema: Arc<Schema>,
    /// In the order of [`LargeObjectTable::ALL`].
    pub tables: [Arc<Table>; 3],
    /// The sequence of new OIDs.
    pub counter: Oid,
}

impl LargeObjectSchema {
    /// Users cannot choose a name with this prefix.
    pub const NAME: &str = "pg_large_objects";

    /// `None` until the database gets its first large object.
    pub fn of(catalog: &Catalog, database: Oid) -> Option<Self> {
        let schema = Arc::clone(catalog.any_schema_named(database, Self::NAME)?);
        let oid_of = |name| Some(catalog.relation_named(schema.oid, name)?.oid());
        let [metadata, pages, comments] =
            LargeObjectTable::ALL.map(|table| catalog.table(oid_of(table.name())?).cloned());
        let counter = oid_of(COUNTER)?;
        Some(Self { tables: [metadata?, pages?, comments?], counter, schema })
    }

    pub fn table(&self, table: LargeObjectTable) -> &Arc<Table> {
        &self.tables[table as usize]
    }

    /// The descriptor of a new counter.
    pub fn define_counter(schema: Oid, oid: Oid, storage: StorageId) -> Sequence {
        Sequence {
            oid,
            schema,
            name: COUNTER.into(),
            owner: oids::FIRST_ROLE,
            ty: Type::INT8,
            start: FIRST_OID,
            increment: 1,
            min: FIRST_OID,
            max: Oid::MAX.into(),
            cache: CACHED_OIDS,
            cycles: true,
            is_unlogged: false,
            owned_by: None,
            storage,
        }
    }
}

impl Schema {
    /// Whether it stores the large objects of its database.
    pub fn is_hidden(&self) -> bool {
        self.name == LargeObjectSchema::NAME
    }
}
