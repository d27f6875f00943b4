//! The syntax trees of DDL.

use quorate_sql_types::key::Order;

use super::{CreateExtension, TypeChange};
use crate::{Expr, QualifiedName, Query, Sourced, TypeName};

/// A statement of this grammar.
#[derive(Clone, Debug)]
pub enum Ddl {
    /// `CREATE DATABASE name options`, without the options that say DEFAULT.
    CreateDatabase(String, Vec<Parameter>),
    /// A statement about roles, grants or comments.
    Access(Box<crate::access::Access>),
    /// `CREATE SCHEMA`.
    CreateSchema(CreateSchema),
    /// `CREATE TABLE`.
    CreateTable(Box<CreateTable>),
    /// `CREATE TABLE … AS`.
    CreateTableAs(Box<CreateTableAs>),
    /// `CREATE INDEX`.
    CreateIndex(Box<CreateIndex>),
    /// `CREATE VIEW`.
    CreateView(Box<CreateView>),
    /// `CREATE SEQUENCE`.
    CreateSequence(NewName, Box<SequenceOptions>),
    /// `CREATE TYPE name AS ENUM (labels)`.
    CreateEnum(QualifiedName, Vec<String>),
    /// `CREATE EXTENSION`.
    CreateExtension(CreateExtension),
    /// `ALTER TYPE`.
    AlterType(QualifiedName, TypeChange),
    /// `ALTER TABLE`, `ALTER VIEW` and `ALTER SEQUENCE`.
    AlterRelation(AlterRelation),
    /// `ALTER DATABASE` or `ALTER SCHEMA`, with `name OWNER TO role`.
    AlterOwner(ObjectKind, String, RoleName),
    /// `ALTER SYSTEM`.
    AlterSystem {
        /// `None` for RESET ALL.
        setting: Option<String>,
        /// `None` resets it.
        value: Option<String>,
    },
    /// `DROP`.
    Drop(DropObjects),
    /// `TRUNCATE`.
    Truncate(Truncate),
    /// `LOCK TABLE`.
    Lock(Lock),
    /// `VACUUM` and `ANALYZE`. Without tables, they cover the database.
    Maintain(Maintenance, Vec<MaintainedTable>),
}

impl Ddl {
    /// Its name in command tags and messages.
    pub fn command(&self) -> &'static str {
        match self {
            Self::CreateDatabase(..) => "CREATE DATABASE",
            Self::Access(access) => access.command(),
            Self::CreateSchema(_) => "CREATE SCHEMA",
            Self::CreateTable(_) => "CREATE TABLE",
            Self::CreateTableAs(_) => "CREATE TABLE AS",
            Self::CreateIndex(_) => "CREATE INDEX",
            Self::CreateView(_) => "CREATE VIEW",
            Self::CreateSequence(..) => "CREATE SEQUENCE",
            Self::CreateEnum(..) => "CREATE TYPE",
            Self::CreateExtension(_) => "CREATE EXTENSION",
            Self::AlterType(..) => "ALTER TYPE",
            Self::AlterRelation(AlterRelation { kind, .. }) | Self::AlterOwner(kind, ..) => {
                kind.alter_command()
            }
            Self::AlterSystem { .. } => "ALTER SYSTEM",
            Self::Drop(drop) => drop.kind.drop_command(),
            Self::Truncate(_) => "TRUNCATE TABLE",
            Self::Lock(_) => "LOCK TABLE",
            Self::Maintain(Maintenance::Analyze, _) => "ANALYZE",
            Self::Maintain(..) => "VACUUM",
        }
    }

    /// Whether a read-only transaction refuses it.
    pub fn writes(&self) -> bool {
        !matches!(self, Self::Lock(_) | Self::Maintain(..) | Self::AlterSystem { .. })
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
    Sequence: "sequence" "SEQUENCE",
    Type: "type" "TYPE",
    Extension: "extension" "EXTENSION",
}

/// `name = value`.
#[derive(Clone, Debug)]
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
}

/// An existing role.
#[derive(Clone, Debug)]
pub enum RoleName {
    /// By its name.
    Named(String),
    /// CURRENT_USER or CURRENT_ROLE.
    Current,
    /// SESSION_USER.
    Session,
}

/// `CREATE SCHEMA`.
#[derive(Clone, Debug)]
pub struct CreateSchema {
    /// Without it, the schema has its owner's name.
    pub name: Option<String>,
    /// AUTHORIZATION.
    pub owner: RoleName,
    /// Whether a taken name is only a notice.
    pub if_not_exists: bool,
}

/// `CREATE TABLE`.
#[derive(Clone, Debug)]
pub struct CreateTable {
    /// The table.
    pub name: NewName,
    /// Its columns.
    pub columns: Vec<ColumnDefinition>,
    /// The constraints of its columns and of itself, in the order of the text.
    pub constraints: Vec<Constraint>,
    /// WITH.
    pub parameters: Vec<Parameter>,
}

/// `CREATE TABLE … AS`.
#[derive(Clone, Debug)]
pub struct CreateTableAs {
    /// The table.
    pub name: NewName,
    /// The names of its first columns.
    pub columns: Vec<String>,
    /// WITH.
    pub parameters: Vec<Parameter>,
    /// The source of its columns and rows.
    pub query: Query,
    /// False for WITH NO DATA.
    pub with_data: bool,
}

/// A new column, without its constraints.
#[derive(Clone, Debug)]
pub struct ColumnDefinition {
    /// Its name.
    pub name: String,
    /// Its type. For `serial` and its kinds, the integer type.
    pub ty: TypeName,
    /// Whether it has a COLLATE clause.
    pub is_collated: bool,
    /// Where its values come from if INSERT gives none.
    pub source: Option<ValueSource>,
}

/// The source of a column's values.
#[derive(Clone, Debug)]
pub enum ValueSource {
    /// `DEFAULT expression`.
    Default(Box<Sourced<Expr>>),
    /// The type is `serial` or one of its kinds.
    Serial,
    /// `GENERATED … AS IDENTITY`.
    Identity(Box<Identity>),
}

/// `GENERATED … AS IDENTITY`.
#[derive(Clone, Debug)]
pub struct Identity {
    /// ALWAYS, or else BY DEFAULT.
    pub is_always: bool,
    /// For its sequence.
    pub options: SequenceOptions,
}

/// A new constraint.
#[derive(Clone, Debug)]
pub struct Constraint {
    /// `None` for a generated name.
    pub name: Option<String>,
    /// What it demands.
    pub rule: Rule,
    /// Where it starts.
    pub position: u32,
}

/// What a constraint demands.
#[derive(Clone, Debug)]
pub enum Rule {
    /// `NOT NULL column`.
    NotNull(String),
    /// `CHECK (condition)`.
    Check(Box<Sourced<Expr>>),
    /// PRIMARY KEY or UNIQUE.
    Key(IndexDefinition),
}

/// The index of a constraint, or of CREATE INDEX.
#[derive(Clone, Debug)]
pub struct IndexDefinition {
    /// What it enforces.
    pub uniqueness: Uniqueness,
    /// Its key.
    pub columns: Vec<KeyColumn>,
    /// INCLUDE.
    pub included: Vec<String>,
    /// WITH.
    pub parameters: Vec<Parameter>,
}

/// What an index enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uniqueness {
    /// Nothing.
    None,
    /// UNIQUE.
    NullsDistinct,
    /// UNIQUE NULLS NOT DISTINCT.
    NullsNotDistinct,
    /// PRIMARY KEY.
    Primary,
}

/// A part of an index's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyColumn {
    /// The column.
    pub name: String,
    /// Its direction, and the place of NULL.
    pub order: Order,
}

/// `CREATE INDEX`.
#[derive(Clone, Debug)]
pub struct CreateIndex {
    /// `None` for a generated name.
    pub name: Option<String>,
    /// Whether a taken name is only a notice.
    pub if_not_exists: bool,
    /// Its table.
    pub table: QualifiedName,
    /// The rest.
    pub definition: IndexDefinition,
}

/// `CREATE VIEW`.
#[derive(Clone, Debug)]
pub struct CreateView {
    /// The view.
    pub name: QualifiedName,
    /// OR REPLACE.
    pub or_replace: bool,
    /// The names of its first columns.
    pub columns: Vec<String>,
    /// Its definition.
    pub query: Sourced<Query>,
}

/// The options of a sequence that a statement mentions.
#[derive(Clone, Debug, Default)]
pub struct SequenceOptions {
    /// AS.
    pub ty: Option<TypeName>,
    /// INCREMENT BY.
    pub increment: Option<i64>,
    /// MINVALUE, or NO MINVALUE.
    pub min: Option<Option<i64>>,
    /// MAXVALUE, or NO MAXVALUE.
    pub max: Option<Option<i64>>,
    /// START WITH.
    pub start: Option<i64>,
    /// RESTART, with or without a value.
    pub restart: Option<Option<i64>>,
    /// CACHE.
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
    /// The table.
    pub table: QualifiedName,
    /// The column.
    pub column: String,
}

/// `ALTER TABLE`, `ALTER VIEW` or `ALTER SEQUENCE`.
#[derive(Clone, Debug)]
pub struct AlterRelation {
    /// The word after ALTER.
    pub kind: ObjectKind,
    /// The relation.
    pub name: QualifiedName,
    /// Whether a missing relation is only a notice.
    pub if_exists: bool,
    /// At least one.
    pub actions: Vec<Action>,
}

/// One change of a relation.
#[derive(Clone, Debug)]
pub enum Action {
    /// `ADD COLUMN`.
    AddColumn(Box<AddColumn>),
    /// `ADD constraint`, and `ALTER column SET NOT NULL`.
    AddConstraint(Constraint),
    /// `DROP COLUMN`.
    DropColumn(DropPart),
    /// `DROP CONSTRAINT`.
    DropConstraint(DropPart),
    /// `ALTER column DROP NOT NULL`.
    DropNotNull(String),
    /// `ALTER column` with SET DEFAULT, DROP DEFAULT, or ADD GENERATED.
    SetSource(String, Option<ValueSource>),
    /// `OWNER TO`.
    SetOwner(RoleName),
    /// The options of ALTER SEQUENCE.
    SetOptions(Box<SequenceOptions>),
}

/// `ADD COLUMN`.
#[derive(Clone, Debug)]
pub struct AddColumn {
    /// The column.
    pub column: ColumnDefinition,
    /// Its constraints.
    pub constraints: Vec<Constraint>,
    /// Whether a taken name is only a notice.
    pub if_not_exists: bool,
}

/// A column or a constraint to drop.
#[derive(Clone, Debug)]
pub struct DropPart {
    /// Its name.
    pub name: String,
    /// Whether its absence is only a notice.
    pub if_exists: bool,
    /// What happens to its dependents.
    pub behavior: Behavior,
}

/// `DROP`.
#[derive(Clone, Debug)]
pub struct DropObjects {
    /// The word after DROP.
    pub kind: ObjectKind,
    /// Only the names of relations can have several parts.
    pub names: Vec<QualifiedName>,
    /// Whether a missing object is only a notice.
    pub if_exists: bool,
    /// What happens to their dependents.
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

/// `TRUNCATE`.
#[derive(Clone, Debug)]
pub struct Truncate {
    /// The tables.
    pub tables: Vec<QualifiedName>,
    /// RESTART IDENTITY.
    pub restarts_identity: bool,
}

/// `LOCK TABLE`.
#[derive(Clone, Debug)]
pub struct Lock {
    /// Tables or views, in the order of locking.
    pub relations: Vec<QualifiedName>,
    /// IN … MODE.
    pub mode: LockMode,
    /// NOWAIT.
    pub is_impatient: bool,
}

/// The modes of LOCK TABLE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each has the name of its keywords")]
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
    /// `VACUUM`.
    Vacuum,
    /// `VACUUM ANALYZE`.
    VacuumAnalyze,
    /// `ANALYZE`.
    Analyze,
}

/// `table [(column, …)]`.
#[derive(Clone, Debug)]
pub struct MaintainedTable {
    /// The table.
    pub name: QualifiedName,
    /// Empty for all columns.
    pub columns: Vec<String>,
}
