//! Tables, with their columns, constraints and indexes.

use quorate_sql_types::key::Order;
use quorate_sql_types::{Oid, Type, Typmod, Value};
use serde::{Deserialize, Serialize};

use crate::StoredSql;

/// PostgreSQL's `attnum`. It counts from 1, and a table never uses one twice.
pub type ColumnId = i16;

/// Names the keys that hold a table's rows, an index's entries, or a sequence's counter.
/// TRUNCATE draws a new one. None is used twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StorageId(pub u32);

/// The snapshots in which stored data is complete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValidFrom {
    /// All of them.
    #[default]
    Always,
    /// From the commit of this descriptor on.
    Commit,
    /// From this timestamp on.
    Timestamp(u64),
}

/// A table. Its rows are ordered by the primary key, or else by a hidden ID.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Table {
    /// Its OID.
    pub oid: Oid,
    /// Its schema.
    pub schema: Oid,
    /// Its name.
    pub name: String,
    /// The role that owns it.
    pub owner: Oid,
    /// Ascending by ID, without dropped columns. A *position* is an index into this list.
    pub columns: Vec<Column>,
    /// The highest ID that a column has had.
    pub last_column: ColumnId,
    /// The primary key comes first.
    pub indexes: Vec<Index>,
    /// Ordered by name, which is the order in which PostgreSQL tests them.
    pub checks: Vec<Check>,
    /// Storage parameters, each as `name=value`.
    pub options: Vec<String>,
    /// Where its rows are.
    pub storage: StorageId,
    /// TRUNCATE and rewrites raise it.
    pub valid_from: ValidFrom,
}

impl Table {
    /// The position of a column.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }

    /// The primary key. It has no entries apart from the rows.
    pub fn primary_key(&self) -> Option<&Index> {
        self.indexes.first().filter(|index| index.is_primary())
    }

    /// The indexes that have entries of their own.
    pub fn secondary_indexes(&self) -> &[Index] {
        &self.indexes[usize::from(self.primary_key().is_some())..]
    }

    /// The names of its keys, checks and NOT NULL constraints.
    pub fn constraint_names(&self) -> impl Iterator<Item = &String> {
        let keys = self.indexes.iter().filter(|it| it.constraint.is_some()).map(|it| &it.name);
        let not_null = self.columns.iter().flat_map(|it| &it.not_null).map(|it| &it.name);
        keys.chain(self.checks.iter().map(|check| &check.name)).chain(not_null)
    }

    /// Whether one of them has this name.
    pub fn has_constraint(&self, name: &str) -> bool {
        self.constraint_names().any(|other| other == name)
    }

    /// Whether a scan of the index returns this column without a look at the row.
    pub fn covers(&self, index: &Index, position: usize) -> bool {
        index.is_primary()
            || index.has_column(position)
            || self.primary_key().is_some_and(|key| key.has_key_column(position))
    }
}

/// A column of any relation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Column {
    /// Its number.
    pub id: ColumnId,
    /// Its name.
    pub name: String,
    /// Its type.
    pub ty: Type,
    /// Its length or precision.
    pub typmod: Typmod,
    /// Present if it refuses NULL.
    pub not_null: Option<Constraint>,
    /// Its default, which still needs the assignment cast to the column's type.
    pub default: Option<StoredSql>,
    /// Present for an identity column, which has no default.
    pub identity: Option<Identity>,
    /// Its value in rows that were written before it was added.
    pub missing: Value,
}

impl Column {
    /// A column without modifier, constraint or default.
    pub fn new(id: ColumnId, name: impl Into<String>, ty: Type) -> Self {
        Self {
            id,
            name: name.into(),
            ty,
            typmod: Typmod::NONE,
            not_null: None,
            default: None,
            identity: None,
            missing: Value::Null,
        }
    }
}

/// The source of an identity column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Whether INSERT may give a value.
    pub generated: Generated,
    /// The sequence, which has the column's type.
    pub sequence: Oid,
}

/// When an identity column draws its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Generated {
    /// Unless INSERT says OVERRIDING SYSTEM VALUE.
    Always,
    /// If INSERT gives none.
    ByDefault,
}

/// Names a constraint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// Its OID.
    pub oid: Oid,
    /// Unique within the table.
    pub name: String,
}

/// A CHECK constraint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// Its OID.
    pub oid: Oid,
    /// Unique within the table.
    pub name: String,
    /// It must not be false.
    pub condition: StoredSql,
    /// The columns that it reads.
    pub columns: Vec<ColumnId>,
}

/// An index. Entries with equal keys follow the order of the table's rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// Its OID.
    pub oid: Oid,
    /// Its name, and that of its constraint.
    pub name: String,
    /// What it enforces.
    pub kind: IndexKind,
    /// The OID of its PRIMARY KEY or UNIQUE constraint. `None` after CREATE INDEX.
    pub constraint: Option<Oid>,
    /// Its key.
    pub columns: Vec<IndexColumn>,
    /// The positions of the columns of INCLUDE.
    pub included: Vec<usize>,
    /// Storage parameters, each as `name=value`.
    pub options: Vec<String>,
    /// Where its entries are. The primary key has the table's.
    pub storage: StorageId,
    /// When it was built.
    pub valid_from: ValidFrom,
    /// Whether a plan may scan it. Writers maintain it in any case.
    pub is_readable: bool,
}

impl Index {
    /// Whether it is the primary key.
    pub fn is_primary(&self) -> bool {
        self.kind == IndexKind::Primary
    }

    /// Whether a key without NULL has at most one row.
    pub fn is_unique(&self) -> bool {
        self.kind != IndexKind::Plain
    }

    /// Whether its key or its INCLUDE has the column at this position.
    pub fn has_column(&self, position: usize) -> bool {
        self.has_key_column(position) || self.included.contains(&position)
    }

    /// Whether its key has the column at this position.
    pub fn has_key_column(&self, position: usize) -> bool {
        self.columns.iter().any(|column| column.position == position)
    }
}

/// What an index enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexKind {
    /// Nothing.
    Plain,
    /// Keys without NULL are unique.
    Unique,
    /// All keys are unique: NULLS NOT DISTINCT.
    UniqueWithNulls,
    /// The primary key.
    Primary,
}

/// A part of an index's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexColumn {
    /// The column's position in the table.
    pub position: usize,
    /// Its direction, and the place of NULL.
    pub order: Order,
}
