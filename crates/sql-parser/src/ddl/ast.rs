//! The syntax trees of DDL.

mod alter;
mod routine;
mod table;

pub use alter::*;
pub use routine::*;
pub use table::*;

use super::{
    CollationChange, CreateCollation, CreateDomain, CreateExtension, CreateMaterialized,
    CreatePublication, CreateTrigger, DomainChange, PublicationChange, Refresh, TypeChange,
};
use crate::{QualifiedName, Query, Sourced, TypeName};

/// A statement of this grammar.
#[derive(Clone, Debug)]
pub enum Ddl {
    /// `CREATE DATABASE name options`.
    CreateDatabase(String, Vec<Parameter>),
    /// `ALTER DATABASE name options`.
    AlterDatabase(String, Vec<Parameter>),
    /// `ALTER EXTENSION`.
    AlterExtension(String, super::ExtensionChange),
    CreateStatistics(Box<super::CreateStatistics>),
    AlterStatistics(QualifiedName, super::StatisticsChange),
    /// `CLUSTER`.
    Cluster(Option<super::ClusteredTable>),
    Checkpoint,
    /// A statement about roles, grants or comments.
    Access(Box<crate::access::Access>),
    CreateSchema(CreateSchema),
    CreateCollation(CreateCollation),
    /// `CREATE` or `ALTER TEXT SEARCH`.
    Search(super::SearchStatement),
    AlterCollation(QualifiedName, CollationChange),
    CreateTable(Box<CreateTable>),
    /// `CREATE TABLE … AS`.
    CreateTableAs(Box<CreateTableAs>),
    CreateIndex(Box<CreateIndex>),
    CreateView(Box<CreateView>),
    /// `CREATE MATERIALIZED VIEW`.
    CreateMaterialized(Box<CreateMaterialized>),
    /// `REFRESH MATERIALIZED VIEW`.
    Refresh(QualifiedName, Refresh),
    /// An UPDATE that clears `pg_constraint.convalidated`, with the query for their OIDs.
    InvalidateConstraints(Box<crate::Query>),
    CreateSequence(NewName, Box<SequenceOptions>),
    /// `CREATE TYPE name AS ENUM (labels)`.
    CreateEnum(QualifiedName, Vec<String>),
    CreateRange(Box<super::CreateRange>),
    /// `CREATE TYPE name AS (attributes)`.
    CreateComposite(QualifiedName, Vec<ColumnDefinition>),
    CreateDomain(Box<CreateDomain>),
    AlterDomain(QualifiedName, DomainChange),
    CreateExtension(CreateExtension),
    CreatePublication(CreatePublication),
    AlterPublication(String, PublicationChange),
    /// A statement about functions, procedures or aggregates.
    Routine(RoutineClass, Box<RoutineStatement>),
    CreateAggregate(Box<super::CreateAggregate>),
    CreateCast(Box<super::CreateCast>),
    DropCast(Box<super::DropCast>),
    CreateTrigger(Box<CreateTrigger>),
    /// `ALTER TRIGGER`, with its relation.
    RenameTrigger(QualifiedName, Renaming),
    /// `DROP TRIGGER`, with its relation.
    DropTrigger(QualifiedName, DropPart),
    /// A statement about a policy.
    Policy(Box<super::PolicyStatement>),
    AlterType(QualifiedName, TypeChange),
    /// `ALTER TABLE`, `ALTER INDEX`, `ALTER VIEW` and `ALTER SEQUENCE`.
    AlterRelation(AlterRelation),
    /// `ALTER DATABASE` or `ALTER SCHEMA`, with `name OWNER TO role`.
    AlterOwner(ObjectKind, String, RoleName),
    /// `ALTER DATABASE` or `ALTER SCHEMA`, with `RENAME TO`.
    Rename(ObjectKind, Renaming),
    Reindex(Reindex),
    AlterSystem {
        /// `None` for RESET ALL.
        setting: Option<String>,
        /// `None` resets it.
        value: Option<String>,
    },
    Drop(DropObjects),
    Truncate(Truncate),
    /// `LOCK TABLE`.
    Lock(Lock),
    /// `VACUUM` and `ANALYZE`. Without tables, they cover the database.
    Maintain(Maintenance, Vec<MaintainedTable>, LockedTables),
}

impl Ddl {
    /// Its name in command tags and messages.
    pub fn command(&self) -> &'static str {
        match self {
            Self::CreateDatabase(..) => "CREATE DATABASE",
            Self::AlterDatabase(..) => "ALTER DATABASE",
            Self::AlterExtension(..) => "ALTER EXTENSION",
            Self::CreateStatistics(_) => "CREATE STATISTICS",
            Self::AlterStatistics(..) => "ALTER STATISTICS",
            Self::Cluster(_) => "CLUSTER",
            Self::Checkpoint => "CHECKPOINT",
            Self::Access(access) => access.command(),
            Self::CreateCollation(_) => "CREATE COLLATION",
            Self::Search(statement) => statement.command(),
            Self::AlterCollation(..) => "ALTER COLLATION",
            Self::CreateSchema(_) => "CREATE SCHEMA",
            Self::CreateTable(_) => "CREATE TABLE",
            Self::CreateTableAs(_) => "CREATE TABLE AS",
            Self::CreateIndex(_) => "CREATE INDEX",
            Self::CreateView(_) => "CREATE VIEW",
            Self::CreateMaterialized(_) => "CREATE MATERIALIZED VIEW",
            Self::InvalidateConstraints(_) => "UPDATE",
            Self::Refresh(..) => "REFRESH MATERIALIZED VIEW",
            Self::CreateSequence(..) => "CREATE SEQUENCE",
            Self::CreateEnum(..) | Self::CreateComposite(..) | Self::CreateRange(_) => {
                "CREATE TYPE"
            }
            Self::CreateDomain(_) => "CREATE DOMAIN",
            Self::AlterDomain(..) => "ALTER DOMAIN",
            Self::CreateExtension(_) => "CREATE EXTENSION",
            Self::CreatePublication(_) => "CREATE PUBLICATION",
            Self::AlterPublication(..) => "ALTER PUBLICATION",
            Self::CreateAggregate(_) => "CREATE AGGREGATE",
            Self::CreateCast(_) => "CREATE CAST",
            Self::DropCast(_) => "DROP CAST",
            Self::Routine(class, statement) => statement.command(*class),
            Self::CreateTrigger(_) => "CREATE TRIGGER",
            Self::RenameTrigger(..) => "ALTER TRIGGER",
            Self::DropTrigger(..) => "DROP TRIGGER",
            Self::Policy(statement) => statement.command(),
            Self::AlterType(..) => "ALTER TYPE",
            Self::AlterRelation(AlterRelation { kind, .. })
            | Self::AlterOwner(kind, ..)
            | Self::Rename(kind, _) => kind.alter_command(),
            Self::AlterSystem { .. } => "ALTER SYSTEM",
            Self::Drop(drop) => drop.kind.drop_command(),
            Self::Truncate(_) => "TRUNCATE TABLE",
            Self::Reindex(_) => "REINDEX",
            Self::Lock(_) => "LOCK TABLE",
            Self::Maintain(Maintenance::Analyze, ..) => "ANALYZE",
            Self::Maintain(..) => "VACUUM",
        }
    }

    /// Whether a read-only transaction refuses it.
    pub fn writes(&self) -> bool {
        !matches!(
            self,
            Self::Lock(_) | Self::Checkpoint | Self::Maintain(..) | Self::AlterSystem { .. }
        )
    }
}

macro_rules! object_kinds {
    ($($kind:ident: $noun:literal $keyword:literal,)*) => {
        /// What a statement creates, alters or drops.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ObjectKind {
            $(#[doc = $keyword] $kind,)*
        }

        impl ObjectKind {
            /// The word for it in messages.
            pub fn noun(self) -> &'static str {
                match self { $(Self::$kind => $noun,)* }
            }

            pub(super) fn alter_command(self) -> &'static str {
                match self { $(Self::$kind => concat!("ALTER ", $keyword),)* }
            }

            fn drop_command(self) -> &'static str {
                match self { $(Self::$kind => concat!("DROP ", $keyword),)* }
            }
        }
    };
}

object_kinds! {
    Database: "database" "DATABASE",
    Schema: "schema" "SCHEMA",
    Table: "table" "TABLE",
    Index: "index" "INDEX",
    View: "view" "VIEW",
    MaterializedView: "materialized view" "MATERIALIZED VIEW",
    Sequence: "sequence" "SEQUENCE",
    Statistics: "statistics object" "STATISTICS",
    Type: "type" "TYPE",
    Domain: "domain" "DOMAIN",
    Extension: "extension" "EXTENSION",
    SearchConfiguration: "text search configuration" "TEXT SEARCH CONFIGURATION",
    SearchDictionary: "text search dictionary" "TEXT SEARCH DICTIONARY",
    Publication: "publication" "PUBLICATION",
    Collation: "collation" "COLLATION",
}

/// `name = value`.
#[derive(Clone, Debug, PartialEq)]
pub struct Parameter {
    /// With dots between its parts.
    pub name: String,
    /// Without quotes.
    pub value: String,
}

/// `[IF NOT EXISTS] name`.
#[derive(Clone, Debug)]
pub struct NewName {
    /// The name of a new relation.
    pub name: QualifiedName,
    /// Whether a taken name is only a notice.
    pub if_not_exists: bool,
    /// The word after CREATE.
    pub persistence: Persistence,
}

/// How long a relation lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    /// The default.
    Permanent,
    Unlogged,
    Temporary,
}

/// An existing role.
#[derive(Clone, Debug)]
pub enum RoleName {
    Named(String),
    /// CURRENT_USER or CURRENT_ROLE.
    Current,
    /// SESSION_USER.
    Session,
}

#[derive(Clone, Debug)]
pub struct CreateSchema {
    /// Without it, the schema has its owner's name.
    pub name: Option<String>,
    /// AUTHORIZATION.
    pub owner: RoleName,
    /// Whether a taken name is only a notice.
    pub if_not_exists: bool,
    /// The statements that fill it, in the order in which they run.
    pub elements: Vec<Ddl>,
}

#[derive(Clone, Debug)]
pub struct CreateView {
    pub name: QualifiedName,
    pub or_replace: bool,
    pub persistence: Persistence,
    /// WITH, and the CHECK OPTION.
    pub parameters: Vec<Parameter>,
    /// The names of its first columns.
    pub columns: Vec<String>,
    pub query: Sourced<Query>,
}

/// The options of a sequence that a statement mentions.
#[derive(Clone, Debug, Default)]
pub struct SequenceOptions {
    /// AS.
    pub ty: Option<TypeName>,
    pub increment: Option<i64>,
    /// MINVALUE, or NO MINVALUE.
    pub min: Option<Option<i64>>,
    /// MAXVALUE, or NO MAXVALUE.
    pub max: Option<Option<i64>>,
    pub start: Option<i64>,
    /// RESTART, with or without a value.
    pub restart: Option<Option<i64>>,
    pub cache: Option<i64>,
    /// CYCLE or NO CYCLE.
    pub cycles: Option<bool>,
    /// OWNED BY a column, or NONE.
    pub owned_by: Option<Option<ColumnName>>,
    /// SEQUENCE NAME, for an identity column.
    pub name: Option<QualifiedName>,
}

/// `table.column`.
#[derive(Clone, Debug)]
pub struct ColumnName {
    pub table: QualifiedName,
    pub column: String,
}

#[derive(Clone, Debug)]
pub struct DropObjects {
    pub kind: ObjectKind,
    /// Only the names of relations can have several parts.
    pub names: Vec<QualifiedName>,
    /// Whether a missing object is only a notice.
    pub if_exists: bool,
    /// CONCURRENTLY, for an index.
    pub is_concurrent: bool,
    /// FORCE, for a database.
    pub is_forced: bool,
    pub behavior: Behavior,
}

/// What happens to the objects that depend on a dropped one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behavior {
    /// They fail the statement.
    Restrict,
    /// They are dropped too.
    Cascade,
}

#[derive(Clone, Debug)]
pub struct Truncate {
    /// False only for the statement that ON COMMIT DELETE ROWS runs.
    pub fires_triggers: bool,
    pub tables: Vec<super::NamedTable>,
    pub restarts_identity: bool,
    /// What happens to the tables that reference them.
    pub behavior: Behavior,
}

#[derive(Clone, Debug)]
pub struct Reindex {
    /// An index, or the table, schema or database whose indexes it builds again.
    pub kind: ObjectKind,
    /// A database needs none.
    pub name: Option<QualifiedName>,
    pub is_concurrent: bool,
}

/// `LOCK TABLE`.
#[derive(Clone, Debug)]
pub struct Lock {
    /// Tables or views, in the order of locking.
    pub relations: Vec<super::NamedTable>,
    pub mode: LockMode,
    /// NOWAIT.
    pub is_impatient: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockMode {
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

/// The work of VACUUM or ANALYZE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maintenance {
    Vacuum,
    VacuumAnalyze,
    Analyze,
}

/// `table [(column, …)]`.
#[derive(Clone, Debug)]
pub struct MaintainedTable {
    pub only: bool,
    pub name: QualifiedName,
    /// Empty for all columns.
    pub columns: Vec<String>,
}

/// What VACUUM and ANALYZE do about a locked table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockedTables {
    /// The default.
    Await,
    /// SKIP_LOCKED.
    Skip,
}
