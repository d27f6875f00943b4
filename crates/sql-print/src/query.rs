//! Queries.

use crate::{Piece, Term};

/// A named element of FROM. Terms refer to it by its place in one list for the whole text.
#[derive(Debug)]
pub struct Range {
    /// It gets a suffix if another range has the same.
    pub name: String,
    /// Whether FROM must state the name.
    pub shows_name: bool,
    /// The names of its columns.
    pub columns: Vec<String>,
    /// Whether FROM must state those.
    pub shows_columns: bool,
    /// For a column definition list, the type of each column.
    pub types: Vec<String>,
}

/// A query.
#[derive(Debug, Default, PartialEq)]
pub struct Query {
    /// `WITH RECURSIVE`.
    pub is_recursive: bool,
    /// The parts of WITH.
    pub with: Vec<CommonTable>,
    /// The ranges that its FROM introduces.
    pub ranges: Vec<usize>,
    /// Its main part.
    pub body: Body,
    /// The columns of a SELECT.
    pub items: Vec<Item>,
    /// The elements of FROM.
    pub from: Vec<Source>,
    /// From WHERE to WINDOW.
    pub clauses: Vec<Clause>,
    /// From ORDER BY on. With these, an operand of a set operation needs parentheses.
    pub tail: Vec<Clause>,
}

/// The kinds of [`Query`].
#[derive(Debug, Default, PartialEq)]
pub enum Body {
    /// `SELECT`.
    #[default]
    Select,
    /// `SELECT DISTINCT`, with its ON.
    Distinct(Piece),
    /// `VALUES`.
    Values(Vec<Vec<Term>>),
    /// `UNION`, `INTERSECT` or `EXCEPT`.
    SetOperation(Box<SetOperation>),
    /// `INSERT`, `UPDATE`, `DELETE` or `MERGE`. The query's items are those of RETURNING.
    Change(Box<Change>),
}

/// See [`Body::Change`].
#[derive(Debug, PartialEq)]
pub struct Change {
    /// The verb and the table.
    pub head: Piece,
    /// What separates that from an alias.
    pub before_alias: &'static str,
    /// The place of the table's range.
    pub range: usize,
    /// The SET of an UPDATE.
    pub assignments: Piece,
    /// What introduces the other tables, with the spaces that align it.
    pub from_keyword: &'static str,
}

/// See [`Body::SetOperation`].
#[derive(Debug, PartialEq)]
pub struct SetOperation {
    /// Such as `UNION ALL`.
    pub operator: String,
    /// The left and the right query.
    pub sides: [Query; 2],
}

/// A part of WITH.
#[derive(Debug, PartialEq)]
pub struct CommonTable {
    /// All that precedes the query's parenthesis.
    pub head: Piece,
    /// Its rows.
    pub query: Query,
    /// SEARCH and CYCLE.
    pub tail: Piece,
}

/// A column of a SELECT.
#[derive(Clone, Debug, PartialEq)]
pub struct Item {
    /// Its value.
    pub term: Term,
    /// Its name.
    pub name: String,
}

/// A clause on a line of its own.
#[derive(Debug, PartialEq)]
pub struct Clause {
    /// With the spaces that align it. If it is empty, the content continues the line.
    pub keyword: &'static str,
    /// What follows.
    pub content: Piece,
}

/// An element of FROM.
#[derive(Debug, PartialEq)]
pub enum Source {
    /// A relation, a part of WITH, or functions.
    Written(Piece),
    /// `(query)`.
    Query(Box<Query>),
    /// `LATERAL source`.
    Lateral(Box<Source>),
    /// A join.
    Join(Box<Join>),
    /// A source as the range at this place.
    Named(Box<Source>, usize),
}

/// See [`Source::Join`].
#[derive(Debug, PartialEq)]
pub struct Join {
    /// Such as `LEFT JOIN`.
    pub keyword: &'static str,
    /// The left and the right source.
    pub sides: [Source; 2],
    /// The condition after ON.
    pub on: Option<Term>,
    /// The columns that USING merges.
    pub using: Vec<Item>,
    /// The alias of USING.
    pub alias: Option<String>,
}
