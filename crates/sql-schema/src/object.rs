//! The stored objects of the catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

use crate::{
    Composite, Domain, Enum, Locale, NamedCollation, Properties, Publication, Role, Routine,
    Sequence, StatisticsObject, StorageId, Table, UserCast, View,
};

/// The OIDs that every cluster has.
pub mod oids {
    use super::Oid;

    /// Stands for every role in a grant.
    pub const PUBLIC: Oid = 0;
    /// The database `template1`, which is always empty, and is not stored.
    pub const TEMPLATE: Oid = 1;
    /// The database `postgres`.
    pub const FIRST_DATABASE: Oid = 5;
    /// The superuser `postgres`.
    pub const FIRST_ROLE: Oid = 10;
    pub const PG_CATALOG: Oid = 11;
    /// The schema `public` of the first database.
    pub const FIRST_PUBLIC: Oid = 2200;
    /// The table `pg_largeobject`.
    pub const PG_LARGEOBJECT: Oid = 2613;
    pub const MONITOR: Oid = 3373;
    pub const READ_ALL_SETTINGS: Oid = 3374;
    pub const READ_ALL_STATS: Oid = 3375;
    pub const SIGNAL_BACKEND: Oid = 4200;
    pub const CHECKPOINT: Oid = 4544;
    pub const DATABASE_OWNER: Oid = 6171;
    pub const READ_ALL_DATA: Oid = 6181;
    pub const WRITE_ALL_DATA: Oid = 6182;
    pub const MAINTAIN: Oid = 6337;
    pub const INFORMATION_SCHEMA: Oid = 13000;
    pub const QUORATE: Oid = 16000;
    /// The first OID of a user's object.
    pub const FIRST_FREE: Oid = 16384;
}

/// One row of the stored catalog. Cheap to clone.
#[derive(Clone, Debug)]
pub enum Object {
    Database(Arc<Database>),
    Role(Arc<Role>),
    Schema(Arc<Schema>),
    /// A table with its indexes.
    Table(Arc<Table>),
    View(Arc<View>),
    Sequence(Arc<Sequence>),
    /// The size of a table.
    Statistics(Statistics),
    Settings(Arc<Settings>),
    Enum(Arc<Enum>),
    /// The grants and comments of another object.
    Properties(Arc<Properties>),
    Publication(Arc<Publication>),
    Domain(Arc<Domain>),
    RangeType(Arc<crate::RangeType>),
    Composite(Arc<Composite>),
    SearchConfiguration(Arc<crate::SearchConfiguration>),
    SearchDictionary(Arc<crate::SearchDictionary>),
    /// The result of CREATE STATISTICS.
    StatisticsObject(Arc<StatisticsObject>),
    NamedCollation(Arc<NamedCollation>),
    /// A function, a procedure or an aggregate.
    Routine(Arc<Routine>),
    Cast(Arc<UserCast>),
    XminTracking(crate::XminTracking),
    ZoneVersion(Arc<crate::ZoneVersion>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ObjectId {
    Oid(Oid),
    /// The size of the table that has this storage.
    Statistics(StorageId),
    Settings,
    /// The properties of the object with this OID.
    Properties(Oid),
    /// That of the table with this OID.
    XminTracking(Oid),
    ZoneVersion,
}

impl Object {
    /// Its name in the stored catalog.
    pub fn id(&self) -> ObjectId {
        ObjectId::Oid(match self {
            Self::Database(database) => database.oid,
            Self::Role(role) => role.oid,
            Self::Schema(schema) => schema.oid,
            Self::Table(table) => table.oid,
            Self::View(view) => view.oid,
            Self::Sequence(sequence) => sequence.oid,
            Self::Enum(it) => it.oid,
            Self::Domain(domain) => domain.oid,
            Self::RangeType(own) => own.oid,
            Self::StatisticsObject(statistics) => statistics.oid,
            Self::Composite(composite) => composite.oid,
            Self::Publication(it) => it.oid,
            Self::SearchConfiguration(own) => own.oid,
            Self::SearchDictionary(own) => own.oid,
            Self::NamedCollation(collation) => collation.oid,
            Self::Routine(routine) => routine.oid,
            Self::Cast(cast) => cast.oid,
            Self::Properties(it) => return ObjectId::Properties(it.object),
            Self::Statistics(statistics) => return ObjectId::Statistics(statistics.storage),
            Self::Settings(_) => return ObjectId::Settings,
            Self::XminTracking(tracking) => return ObjectId::XminTracking(tracking.table),
            Self::ZoneVersion(_) => return ObjectId::ZoneVersion,
        })
    }

    /// Where its data is.
    pub fn storages(&self) -> Vec<StorageId> {
        match self {
            Self::Table(table) => {
                let indexes = table.secondary_indexes().iter().map(|index| index.storage);
                indexes.chain([table.storage]).collect()
            }
            Self::Sequence(sequence) => vec![sequence.storage],
            _ => Vec::new(),
        }
    }
}

/// A database. Its encoding is UTF8.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Database {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    /// Oldest first.
    pub extensions: Vec<Extension>,
    /// It never changes. `None` is the locale C.
    pub locale: Option<Locale>,
    /// Whether every role with CREATEDB may copy it. It cannot be dropped then.
    pub is_template: bool,
    /// Whether ALLOW_CONNECTIONS is false.
    pub refuses_connections: bool,
    /// Its sessions on each node.
    pub connection_limit: Option<u32>,
}

/// The record of CREATE EXTENSION. Its functions are built in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extension {
    pub oid: Oid,
    pub name: String,
    /// The schema in which its functions appear.
    pub schema: Oid,
    /// A cluster below this format level cannot store it. Without one, any cluster can.
    pub since_level: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schema {
    pub oid: Oid,
    /// `None` for a built-in schema, which every database has.
    pub database: Option<Oid>,
    pub name: String,
    pub owner: Oid,
    /// In the [schema of large objects](crate::LargeObjectSchema), the roles that their rows name by a
    /// place in this list. Some may have been dropped.
    pub named_roles: Vec<Oid>,
}

impl Schema {
    pub fn new(oid: Oid, database: Option<Oid>, name: impl Into<String>, owner: Oid) -> Self {
        Self { oid, database, name: name.into(), owner, named_roles: Vec::new() }
    }

    /// The names of temporary schemas begin so. Users cannot choose such a name.
    pub const TEMPORARY_PREFIX: &str = "pg_temp_";

    /// Whether it belongs to one session, and ends with it.
    pub fn is_temporary(&self) -> bool {
        self.name.starts_with(Self::TEMPORARY_PREFIX)
    }
}

/// What the planner knows about a table's data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    pub storage: StorageId,
    /// About how many rows it has.
    pub rows: u64,
    /// How often they were counted exactly. For a sequence with CACHE, how often it was set.
    pub analyses: u64,
    /// Present if it has a sample.
    pub sampling: Option<Sampling>,
}

/// Describes the latest [`Sample`](crate::Sample) of a table, which is stored apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sampling {
    /// A timestamp from just before the sample was read. It names the sample.
    pub stamp: u64,
    /// A checksum of the columns and indexes that it covers.
    pub shape: u32,
    /// The rows that the table had then.
    pub table_rows: u64,
    /// At least so many rows have been inserted, updated or deleted since.
    pub changes: u64,
    /// The samples that ANALYZE has taken.
    pub manual_count: u64,
    /// The time of the last of those.
    pub manual_unix_ms: u64,
    /// The samples that were taken in the background.
    pub automatic_count: u64,
    /// The time of the last of those.
    pub automatic_unix_ms: u64,
}

/// What ALTER SYSTEM has set: checked values by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(pub BTreeMap<String, String>);
