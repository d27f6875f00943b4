//! Expressions and queries in the catalog.

use quorate_sql_types::{Collation, CollationId, Oid, Type, Typmod, Value};

use crate::ColumnId;

/// A text, with what its names and literals meant when it was stored. So no search path, setting or
/// rename changes its meaning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredSql {
    /// Its source.
    pub text: String,
    /// The relations that it names, also in `regclass` constants.
    pub bindings: Vec<Binding>,
    /// The columns that an expression reads from its own table.
    pub row: Vec<ColumnName>,
    /// The user types that it names.
    pub types: Vec<TypeBinding>,
    /// The literals that depend on the session or the catalog, ascending by [`Literal::key`].
    pub literals: Vec<Literal>,
    /// The OIDs of the users' types that its casts and constants need.
    pub user_types: Vec<Oid>,
    /// The extensions whose functions it calls.
    pub extensions: Vec<String>,
    /// The PRIMARY KEY constraints on which its GROUP BY relies, and the keys that ON CONFLICT names.
    pub keys: Vec<Oid>,
    /// For each place in `keys`, the name after ON CONSTRAINT. Other keys have an empty name, or none.
    pub key_names: Vec<String>,
    /// In a routine's body, the name that can qualify an argument.
    pub routine_name: Option<String>,
    /// The format level that its newest function or type needs. Commits and restores refuse the text
    /// below that level. The binder also reads it: below 3, `t.xmin` can call a function.
    pub function_level: Option<u32>,
    /// The row types whose fields it reads or builds, unless it also names their relations.
    pub row_types: Vec<Binding>,
    /// The collations that it names, except those of format level 1.
    pub collations: Vec<CollationBinding>,
    /// The locale of its database.
    pub default_collation: Collation,
    /// The users' routines that it calls.
    pub routines: Vec<RoutineBinding>,
    /// The users' casts that it applies.
    pub casts: Vec<Oid>,
}

impl StoredSql {
    /// The users' types that its casts and constants need.
    pub fn needed_types(&self) -> impl Iterator<Item = Type> {
        self.user_types.iter().filter_map(|oid| Type::try_from(*oid).ok())
    }

    /// Whether it uses the row type of this table. In the table's own checks and indexes, the whole
    /// row then has today's columns, and not only those in [`row`](Self::row).
    pub fn uses_row_type(&self, table: Oid) -> bool {
        self.user_types.contains(&Type::of_row(table).oid())
    }

    /// The columns that a relation had, if the text relies on them.
    pub fn known_columns(&self, relation: Oid) -> Option<&[ColumnName]> {
        let mut all = self.bindings.iter().chain(&self.row_types);
        all.find(|binding| binding.oid == relation).map(|binding| &binding.names[..])
    }

    /// What a name in the text stands for.
    pub fn binding(&self, name: &[String]) -> Option<&Binding> {
        self.bindings.iter().find(|binding| binding.name == name)
    }
}

/// What the name of a relation meant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Binding {
    /// The folded parts of the name, as written.
    pub name: Vec<String>,
    /// The relation.
    pub oid: Oid,
    /// The name that its schema had.
    pub schema: String,
    /// All columns that it had. The text sees only these, so `*` keeps its meaning.
    pub names: Vec<ColumnName>,
    /// The columns that the text uses.
    pub columns: Vec<ColumnId>,
}

/// The name that a column had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnName {
    pub id: ColumnId,
    /// Its name in the text.
    pub name: String,
}

/// What the name of a type meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypeBinding {
    /// The folded parts of the name, as written.
    pub name: Vec<String>,
    pub ty: Type,
}

/// What the name of a collation meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollationBinding {
    /// The folded parts of the name, as written.
    pub name: Vec<String>,
    pub id: CollationId,
}

/// What a call meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutineBinding {
    /// The folded parts of the name, as written.
    pub name: Vec<String>,
    /// The name of each written argument, or an empty one.
    pub arguments: Vec<String>,
    /// The name that the routine's only output had, or an empty one.
    pub output: String,
    pub oid: Oid,
}

/// What a literal meant, such as `'now'` or the label of an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Literal {
    pub text: String,
    /// The type that it was read as.
    pub ty: Type,
    /// The fields of an interval.
    pub typmod: Typmod,
    /// The result.
    pub value: Value,
}

impl Literal {
    /// Within one text, equal keys have the same value.
    pub fn key(&self) -> (&str, Type, Typmod) {
        (&self.text, self.ty, self.typmod)
    }
}
