//! The definitions of tables, constraints and indexes.

use quorate_sql_types::key::Order;

use super::{NewName, Parameter, SequenceOptions};
use crate::{Expr, QualifiedName, Query, Sourced, TypeName};

#[derive(Clone, Debug)]
pub struct CreateTable {
    pub name: NewName,
    /// Its columns.
    pub elements: Vec<TableElement>,
    pub on_commit: Option<OnCommit>,
    /// The constraints of its columns and of itself, in the order of the text.
    pub constraints: Vec<Constraint>,
    /// WITH.
    pub parameters: Vec<Parameter>,
    /// Present for a partition, which has no elements.
    pub partition_of: Option<crate::ddl::PartitionOf>,
    /// Present for a partitioned table.
    pub partition_by: Option<crate::ddl::PartitionBy>,
}

/// A source of columns.
#[derive(Clone, Debug)]
pub enum TableElement {
    Column(ColumnDefinition),
    /// `LIKE source`, with what it includes.
    Like(QualifiedName, Vec<Inclusion>),
}

/// What LIKE can copy beside names, types and NOT NULL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inclusion {
    Comments,
    Constraints,
    Defaults,
    Generated,
    Identity,
    Indexes,
    Compression,
    Statistics,
    Storage,
}

/// What a commit does to a temporary table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnCommit {
    PreserveRows,
    DeleteRows,
    Drop,
}

#[derive(Clone, Debug)]
pub struct CreateTableAs {
    pub name: NewName,
    /// The names of its first columns.
    pub columns: Vec<String>,
    /// WITH.
    pub parameters: Vec<Parameter>,
    /// The source of its columns and rows.
    pub query: TableQuery,
    /// False for WITH NO DATA.
    pub with_data: bool,
    pub on_commit: Option<OnCommit>,
}

/// What follows AS in CREATE TABLE.
#[derive(Clone, Debug)]
pub enum TableQuery {
    Written(Box<Query>),
    /// `EXECUTE name (arguments)`. The session replaces it with the prepared query.
    Prepared(String, Vec<Expr>),
    /// That prepared query.
    Resolved(Box<Query>),
}

/// A new column, without its constraints.
#[derive(Clone, Debug)]
pub struct ColumnDefinition {
    pub name: String,
    /// Its type. For `serial` and its kinds, the integer type.
    pub ty: TypeName,
    pub collation: Option<QualifiedName>,
    /// Where its values come from if INSERT gives none.
    pub source: Option<ValueSource>,
    /// STORAGE and COMPRESSION.
    pub tuning: Vec<crate::ddl::ColumnClause>,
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
    /// `GENERATED ALWAYS AS (expression)`.
    Generated {
        expression: Box<Sourced<Expr>>,
        /// False for STORED.
        is_virtual: bool,
    },
}

/// `GENERATED … AS IDENTITY`.
#[derive(Clone, Debug)]
pub struct Identity {
    /// ALWAYS, or else BY DEFAULT.
    pub is_always: bool,
    pub options: SequenceOptions,
}

/// A new constraint.
#[derive(Clone, Debug)]
pub struct Constraint {
    /// `None` for a generated name.
    pub name: Option<String>,
    pub rule: Rule,
    pub position: u32,
    /// When it is checked.
    pub deferral: Deferral,
    /// False for NOT VALID.
    pub is_valid: bool,
    pub no_inherit: bool,
    /// NOT ENFORCED, which implies NOT VALID.
    pub is_unenforced: bool,
    /// SET NOT NULL, which also validates a present constraint.
    pub validates_present: bool,
}

impl Constraint {
    /// One without attributes.
    pub fn new(name: Option<String>, rule: Rule, position: u32) -> Self {
        Self {
            name,
            rule,
            position,
            deferral: Deferral::NotDeferrable,
            is_valid: true,
            no_inherit: false,
            is_unenforced: false,
            validates_present: false,
        }
    }
}

/// When a constraint is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deferral {
    NotDeferrable,
    InitiallyImmediate,
    InitiallyDeferred,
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
    /// PRIMARY KEY or UNIQUE with `USING INDEX name`.
    ExistingIndex(Uniqueness, String),
    /// FOREIGN KEY or REFERENCES.
    Reference(Box<Reference>),
}

/// A foreign key.
#[derive(Clone, Debug)]
pub struct Reference {
    /// The columns of its own table.
    pub columns: Vec<String>,
    /// The referenced table.
    pub parent: QualifiedName,
    /// Empty for the primary key.
    pub parent_columns: Vec<String>,
    pub is_match_full: bool,
    pub on_update: KeyAction,
    pub on_delete: KeyAction,
    /// The columns after ON DELETE SET NULL or SET DEFAULT.
    pub cleared: Vec<String>,
}

/// What follows ON DELETE or ON UPDATE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAction {
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

/// The index of a constraint, or of CREATE INDEX.
#[derive(Clone, Debug)]
pub struct IndexDefinition {
    /// What it enforces.
    pub uniqueness: Uniqueness,
    /// Its key.
    pub columns: Vec<KeyColumn>,
    pub included: Vec<String>,
    /// USING.
    pub method: Option<String>,
    /// WHERE.
    pub predicate: Option<Box<Sourced<Expr>>>,
    /// WITH.
    pub parameters: Vec<Parameter>,
}

/// What an index enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uniqueness {
    /// Nothing.
    None,
    /// Nothing, but the statement says NULLS NOT DISTINCT.
    NoneNotDistinct,
    /// UNIQUE.
    NullsDistinct,
    /// UNIQUE NULLS NOT DISTINCT.
    NullsNotDistinct,
    Primary,
}

/// A part of an index's key.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyColumn {
    pub part: KeyPart,
    pub collation: Option<QualifiedName>,
    pub class: Option<String>,
    pub class_parameters: Vec<Parameter>,
    /// Its direction and the place of NULL, if it states either.
    pub order: Option<Order>,
    /// The operator after WITH, in an exclusion constraint.
    pub exclusion: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum KeyPart {
    Column(String),
    /// A call, or any expression in parentheses.
    Expression(Box<Sourced<Expr>>),
}

#[derive(Clone, Debug)]
pub struct CreateIndex {
    /// `None` for a generated name.
    pub name: Option<String>,
    /// Whether a taken name is only a notice.
    pub if_not_exists: bool,
    pub table: QualifiedName,
    pub is_concurrent: bool,
    pub definition: IndexDefinition,
    /// Whether it has ON ONLY.
    pub reach: crate::ddl::Reach,
}
