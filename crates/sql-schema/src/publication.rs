//! Publications, which choose the changes for logical replication.

use std::sync::Arc;

use quorate_sql_types::{EnumLabel, Oid, Result, SqlError, SqlState, Type, Typmod};
use serde::{Deserialize, Serialize};

use crate::{Catalog, ColumnId, ColumnMap, Index, Relation, StoredSql, Table};

/// A publication. Each table that it names has a [`PublicationEntry`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Publication {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    pub owner: Oid,
    pub has_all_tables: bool,
    /// FOR TABLES IN SCHEMA. The entry of a dropped schema may remain, and applies to nothing.
    pub schemas: Vec<PublishedSchema>,
    /// The option `publish`.
    pub operations: Vec<Operation>,
    /// `publish_generated_columns = stored`.
    pub has_generated_columns: bool,
    /// `publish_via_partition_root`: the changes of a partition count as those of its ancestor.
    pub is_via_root: bool,
}

/// A schema whose present and future tables a publication has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublishedSchema {
    /// Its row in `pg_publication_namespace`.
    pub oid: Oid,
    pub schema: Oid,
}

/// A table's place in a publication. It is a part of the table, so the table's lock covers it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicationEntry {
    /// Its row in `pg_publication_rel`.
    pub oid: Oid,
    pub publication: Oid,
    /// Ascending. Empty without a column list.
    pub columns: Vec<ColumnId>,
    /// An immutable condition on the rows.
    pub filter: Option<StoredSql>,
}

/// All that decides which changes of a table one publication sends.
#[derive(PartialEq)]
struct Terms<'a> {
    publication: Oid,
    database: Oid,
    operations: &'a [Operation],
    has_generated_columns: bool,
    is_via_root: bool,
    shown: Oid,
    columns: &'a [ColumnId],
    filter: Option<&'a StoredSql>,
}

/// What a slot tells a subscriber about a table.
#[derive(PartialEq)]
struct Description<'a> {
    schema: Option<&'a str>,
    name: &'a str,
    columns: Vec<ColumnDescription<'a>>,
    identity_kind: u8,
}

#[derive(PartialEq)]
struct ColumnDescription<'a> {
    id: ColumnId,
    name: &'a str,
    ty: Type,
    typmod: Typmod,
    /// `None` unless it is generated. That decides whether a publication has it.
    is_virtual: Option<bool>,
    is_in_identity: bool,
    /// Of each enum within its type.
    labels: Vec<&'a [EnumLabel]>,
}

/// A kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Operation {
    Insert,
    Update,
    Delete,
    Truncate,
}

/// What an application sends to the consumers of slots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// Only the slots of this database carry it.
    pub database: Oid,
    /// If not, it has a commit of its own.
    pub is_transactional: bool,
    /// Lets consumers recognise their messages.
    pub prefix: String,
    pub content: Vec<u8>,
}

/// The columns by which a subscriber finds a row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicaIdentity {
    /// The primary key, if there is one.
    #[default]
    Default,
    /// All columns.
    Full,
    Nothing,
    /// The key of this index, while it exists.
    Index(Oid),
}

impl Operation {
    pub const ALL: [Self; 4] = [Self::Insert, Self::Update, Self::Delete, Self::Truncate];

    /// Its word in the option `publish`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::Truncate => "truncate",
        }
    }
}

impl ReplicaIdentity {
    /// `pg_class.relreplident`.
    pub fn letter(self) -> u8 {
        match self {
            Self::Default => b'd',
            Self::Full => b'f',
            Self::Nothing => b'n',
            Self::Index(_) => b'i',
        }
    }
}

impl Table {
    /// The index whose key is the replica identity.
    pub fn identity_index(&self) -> Option<&Index> {
        match self.replica_identity {
            ReplicaIdentity::Default => self.primary_key(),
            ReplicaIdentity::Index(oid) => self.indexes.iter().find(|it| it.oid == oid),
            ReplicaIdentity::Full | ReplicaIdentity::Nothing => None,
        }
    }

    /// Whether the column at this position belongs to the replica identity.
    pub fn identifies_by(&self, position: usize) -> bool {
        self.replica_identity == ReplicaIdentity::Full
            || self.identity_index().is_some_and(|it| it.has_key_column(position))
    }

    /// Present if the publication names this table.
    pub fn publication_entry(&self, publication: Oid) -> Option<&PublicationEntry> {
        self.publication_entries.iter().find(|it| it.publication == publication)
    }
}

impl Publication {
    /// Whether it has all tables of this schema of its database.
    pub fn has_schema(&self, schema: Oid) -> bool {
        self.has_all_tables || self.schemas.iter().any(|it| it.schema == schema)
    }

    fn names(&self, table: &Table) -> bool {
        self.has_schema(table.schema) || table.publication_entry(self.oid).is_some()
    }

    /// The table whose name, columns and filter apply to the changes of one of its tables.
    pub fn shown<'a>(&self, catalog: &'a Catalog, table: &'a Table) -> &'a Table {
        let named =
            catalog.ancestors(table).filter(|ancestor| self.is_via_root && self.names(ancestor));
        named.last().map_or(table, |root| root)
    }

    /// Whether it sends changes under the name of this table.
    pub fn shows_table(&self, catalog: &Catalog, table: &Table) -> bool {
        self.has_table(catalog, table)
            && (self.is_via_root || !table.is_partitioned())
            && self.shown(catalog, table).oid == table.oid
    }

    /// Whether it has this table of any database, perhaps through an ancestor.
    pub fn has_table(&self, catalog: &Catalog, table: &Table) -> bool {
        (self.names(table) || catalog.ancestors(table).any(|ancestor| self.names(ancestor)))
            && catalog.schema(table.schema).is_some_and(|it| it.database == Some(self.database))
            && catalog.is_publishable(table)
    }

    /// The tables that it shows, ascending by OID.
    pub fn tables<'a>(&'a self, catalog: &'a Catalog) -> impl Iterator<Item = &'a Arc<Table>> {
        catalog.all_relations().filter_map(move |relation| match relation {
            Relation::Table(table) if self.shows_table(catalog, table) => Some(table),
            _ => None,
        })
    }

    /// The ascending positions of the columns that it sends of one of its tables.
    pub fn positions(&self, table: &Table) -> Vec<usize> {
        if let Some(entry) = table.publication_entry(self.oid).filter(|it| !it.columns.is_empty()) {
            return entry.columns.iter().map(|id| table.position_of(*id)).collect();
        }
        let is_sent = |position: &usize| {
            let generation = table.columns[*position].generation.as_ref();
            generation.is_none_or(|it| self.has_generated_columns && !it.is_virtual)
        };
        (0..table.columns.len()).filter(is_sent).collect()
    }

    /// Its condition on the rows of a table. A published schema overrides that.
    pub fn filter<'a>(&self, table: &'a Table) -> Option<&'a StoredSql> {
        let entry = table.publication_entry(self.oid)?;
        entry.filter.as_ref().filter(|_| !self.has_schema(table.schema))
    }

    /// `None` unless it has the table.
    fn terms<'a>(&'a self, catalog: &'a Catalog, table: Oid) -> Option<Terms<'a>> {
        let table = catalog.table(table).filter(|table| self.has_table(catalog, table))?;
        let shown = self.shown(catalog, table);
        Some(Terms {
            publication: self.oid,
            database: self.database,
            operations: &self.operations,
            has_generated_columns: self.has_generated_columns,
            is_via_root: self.is_via_root,
            shown: shown.oid,
            columns: shown.publication_entry(self.oid).map_or(&[], |entry| &entry.columns),
            filter: self.filter(shown),
        })
    }
}

impl Catalog {
    pub fn publications(&self, database: Oid) -> impl Iterator<Item = &Arc<Publication>> {
        self.all_publications().filter(move |it| it.database == database)
    }

    /// A publication by its name.
    ///
    /// # Errors
    /// 42704.
    pub fn publication_named(&self, database: Oid, name: &str) -> Result<&Arc<Publication>> {
        self.publications(database).find(|it| it.name == name).ok_or_else(|| {
            let message = format!("publication \"{name}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    pub fn is_publishable(&self, table: &Table) -> bool {
        table.materialized.is_none()
            && !table.is_unlogged
            && !self.is_temporary(table.schema)
            && !self.is_hidden(table.schema)
    }

    /// Whether a publication has this table.
    pub fn is_published(&self, table: &Table) -> bool {
        self.all_publications().any(|publication| publication.has_table(self, table))
    }

    /// Whether both catalogs have this table in the same publications, and on the same terms. A missing
    /// table is in no publication.
    pub fn publishes_alike(&self, other: &Self, table: Oid) -> bool {
        // A stream follows a renamed publication only while no other has its name. So all names in the
        // table's database count.
        let has_same_names = |Terms { database, .. }: Terms<'_>| {
            let names = self.publications(database).map(|it| &it.name);
            names.eq(other.publications(database).map(|it| &it.name))
        };
        self.terms_of(table).eq(other.terms_of(table))
            && self.terms_of(table).next().is_none_or(has_same_names)
    }

    /// Whether a subscriber gets the same names, columns and replica identity for this table under both
    /// catalogs. Its ancestors count too, since a publication can send its rows as theirs.
    pub fn describes_alike(&self, other: &Self, table: Oid) -> bool {
        self.descriptions(table).eq(other.descriptions(table))
    }

    fn descriptions(&self, table: Oid) -> impl Iterator<Item = Description<'_>> {
        let tables = self.table(table).into_iter();
        tables.flat_map(|own| std::iter::once(own).chain(self.ancestors(own))).map(|table| {
            let columns =
                table.columns.iter().enumerate().map(|(position, own)| ColumnDescription {
                    id: own.id,
                    name: &own.name,
                    ty: own.ty,
                    typmod: own.typmod,
                    is_virtual: own.generation.as_ref().map(|generation| generation.is_virtual),
                    is_in_identity: table.identifies_by(position),
                    labels: self.labels_within(own.ty),
                });
            Description {
                schema: self.schema(table.schema).map(|schema| schema.name.as_str()),
                name: &table.name,
                columns: columns.collect(),
                identity_kind: table.replica_identity.letter(),
            }
        })
    }

    fn labels_within(&self, ty: Type) -> Vec<&[EnumLabel]> {
        let definitions = self.definitions_within(ty).into_iter();
        definitions.filter_map(|oid| self.enum_type(oid)).map(|own| &own.labels[..]).collect()
    }

    fn terms_of(&self, table: Oid) -> impl Iterator<Item = Terms<'_>> {
        self.all_publications().filter_map(move |it| it.terms(self, table))
    }

    /// A publication whose subscribers could not follow a rewrite of this table below format level 4. A
    /// slot sends that as deletes and inserts, and cannot always tell it from a truncation.
    pub fn partial_publication(&self, table: &Table) -> Option<&Arc<Publication>> {
        self.all_publications().find(|publication| {
            let needed = [Operation::Insert, Operation::Delete, Operation::Truncate];
            let [inserts, deletes, truncations] =
                needed.map(|operation| publication.operations.contains(&operation));
            (inserts || deletes || truncations)
                && !(inserts && deletes && truncations)
                && publication.has_table(self, table)
        })
    }

    /// Whether all subscribers can find this table's rows, if a slot deletes them.
    pub fn identifies_published_rows(&self, table: &Table) -> bool {
        let mut publications = self.all_publications().filter(|it| it.has_table(self, table));
        publications
            .all(|it| self.check_replicable(it.shown(self, table), Operation::Delete).is_ok())
    }

    /// Refuses an update or deletion whose row a subscriber could not find.
    ///
    /// # Errors
    /// 55000 without a replica identity, and 42P10 if a publication leaves out a part of it.
    pub fn check_replicable(&self, table: &Table, operation: Operation) -> Result<()> {
        let verb = if operation == Operation::Delete { "delete from" } else { "update" };
        for publication in self.all_publications() {
            if !publication.operations.contains(&operation) || !publication.has_table(self, table) {
                continue;
            }
            let shown = publication.shown(self, table);
            let (name, mut sent) = (&table.name, publication.positions(shown));
            if shown.oid != table.oid {
                sent = ColumnMap::new(table, shown).leaf_positions(&sent).into_owned();
                sent.sort_unstable();
            }
            let mut identity =
                (0..table.columns.len()).filter(|it| table.identifies_by(*it)).peekable();
            if identity.peek().is_none() {
                let message = format!(
                    "cannot {verb} table \"{name}\": its {}s are published, so it needs a replica \
                     identity",
                    operation.name()
                );
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint("Choose a REPLICA IDENTITY, such as FULL. After its commit, you can add a primary key."));
            }
            if let Some(missing) = identity.find(|it| sent.binary_search(it).is_err()) {
                let detail = format!(
                    "Publication \"{}\" leaves out column \"{}\" of the replica identity.",
                    publication.name, table.columns[missing].name
                );
                let message = format!("cannot {verb} table \"{name}\"");
                return Err(
                    SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message).with_detail(detail)
                );
            }
        }
        Ok(())
    }
}
