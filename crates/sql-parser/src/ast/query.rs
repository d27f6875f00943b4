//! Queries and their clauses.

use super::{Change, Expr, ExprKind, Identifier, JsonTable, NamedWindow, QualifiedName, TypeName};
use crate::ddl::Persistence;

/// A statement that reads or changes rows.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    pub with: Option<With>,
    /// The source of the rows.
    pub body: Body,
    /// `ORDER BY`. A change has neither this nor the following clauses.
    pub order_by: Vec<OrderItem>,
    /// `LIMIT` or `FETCH FIRST`. `LIMIT ALL` is NULL.
    pub limit: Option<Box<Expr>>,
    pub with_ties: bool,
    pub offset: Option<Box<Expr>>,
    /// `FOR UPDATE` and its variants.
    pub locking: Vec<Locking>,
}

impl From<Body> for Query {
    fn from(body: Body) -> Self {
        Self {
            with: None,
            body,
            order_by: Vec::new(),
            limit: None,
            with_ties: false,
            offset: None,
            locking: Vec::new(),
        }
    }
}

impl Query {
    /// Whether the query is only its body.
    pub fn is_bare(&self) -> bool {
        let Self { with, body: _, order_by, limit, with_ties: _, offset, locking } = self;
        with.is_none()
            && order_by.is_empty()
            && limit.is_none()
            && offset.is_none()
            && locking.is_empty()
    }
}

/// The main part of a [`Query`].
#[derive(Clone, Debug, PartialEq)]
pub enum Body {
    /// `SELECT`, or `TABLE name`.
    Select(Box<Select>),
    /// `VALUES`, with one row or more.
    Values(Vec<Vec<Expr>>),
    /// `UNION`, `INTERSECT` or `EXCEPT`.
    SetOperation(Box<SetOperation>),
    /// `INSERT`, `UPDATE` or `DELETE`: a whole statement, or a part of WITH.
    Change(Box<Change>),
}

/// `WITH [RECURSIVE] …`.
#[derive(Clone, Debug, PartialEq)]
pub struct With {
    /// Whether the tables see themselves and each other.
    pub recursive: bool,
    /// In the order of the text, except that RECURSIVE moves a table behind those that it reads.
    pub tables: Vec<CommonTable>,
}

/// `name [(columns)] AS [[NOT] MATERIALIZED] (query)`.
#[derive(Clone, Debug, PartialEq)]
pub struct CommonTable {
    /// Its name, and those of its first columns.
    pub alias: Alias,
    /// `None` leaves the choice to the planner.
    pub materialized: Option<bool>,
    pub query: Query,
    /// Present with `SEARCH` or `CYCLE`.
    pub tracking: Option<Box<Tracking>>,
}

/// The clauses that record how a recursion has reached each row.
#[derive(Clone, Debug, PartialEq)]
pub struct Tracking {
    pub search: Option<SearchOrder>,
    pub cycle: Option<Cycle>,
}

/// `SEARCH {BREADTH | DEPTH} FIRST BY keys SET sequence`.
#[derive(Clone, Debug, PartialEq)]
pub struct SearchOrder {
    /// `BREADTH`.
    pub is_breadth_first: bool,
    /// The columns that order siblings.
    pub keys: Vec<String>,
    /// The new column to sort by.
    pub sequence: String,
}

/// `CYCLE keys SET mark [TO value DEFAULT value] USING path`.
#[derive(Clone, Debug, PartialEq)]
pub struct Cycle {
    /// The columns that identify a row.
    pub keys: Vec<String>,
    /// The new column that shows whether the row closes a cycle.
    pub mark: String,
    /// Its value if the row does, and if not. The default is TRUE and FALSE.
    pub values: Option<[Expr; 2]>,
    /// The new column with the keys of all rows on the way.
    pub path: String,
}

/// `SELECT` up to `WINDOW`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Select {
    /// `DISTINCT`, with the expressions of `ON` if it has any.
    pub distinct: Option<Vec<Expr>>,
    /// The result's columns. There may be none.
    pub items: Vec<SelectItem>,
    /// `INTO`. In the first SELECT of a statement, the parser turns it into CREATE TABLE AS.
    pub into: Option<Box<IntoTable>>,
    pub from: Vec<FromItem>,
    /// `WHERE`.
    pub filter: Option<Expr>,
    pub group_by: Vec<GroupItem>,
    /// `GROUP BY DISTINCT`: equal grouping sets count once.
    pub distinct_sets: bool,
    pub having: Option<Expr>,
    pub windows: Vec<NamedWindow>,
}

/// `INTO [TEMPORARY] [TABLE] name`.
#[derive(Clone, Debug, PartialEq)]
pub struct IntoTable {
    /// How long the new table lasts.
    pub persistence: Persistence,
    pub name: QualifiedName,
}

/// An element of `GROUP BY`. In each, a row stands for a list of keys, which may be empty.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupItem {
    /// An expression, or the name or number of a result column.
    Key(Expr),
    Rollup(Vec<Expr>),
    Cube(Vec<Expr>),
    /// `GROUPING SETS (…)`.
    Sets(Vec<GroupItem>),
}

/// `expression [[AS] alias]`.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectItem {
    /// A value, or a star.
    pub expr: Expr,
    /// The name of the result's column.
    pub alias: Option<String>,
}

/// `left operator [ALL] right`.
#[derive(Clone, Debug, PartialEq)]
pub struct SetOperation {
    pub operator: SetOperator,
    /// Whether duplicates count.
    pub all: bool,
    /// It names the result's columns.
    pub left: Query,
    /// It has as many columns.
    pub right: Query,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetOperator {
    /// Rows of either side.
    Union,
    /// Rows of both sides.
    Intersect,
    /// Rows of the left side only.
    Except,
}

/// A key of `ORDER BY`.
#[derive(Clone, Debug, PartialEq)]
pub struct OrderItem {
    /// An expression, or the name or number of a result column.
    pub expr: Expr,
    pub descending: bool,
    /// Equals `descending` unless `NULLS` says otherwise.
    pub nulls_first: bool,
}

/// An element of `FROM`.
#[derive(Clone, Debug, PartialEq)]
pub struct FromItem {
    pub source: FromSource,
    /// The name that hides the source's own.
    pub alias: Option<Alias>,
}

/// Where a [`FromItem`] gets its rows.
#[derive(Clone, Debug, PartialEq)]
pub enum FromSource {
    /// A table, a view, or a part of WITH.
    Table {
        name: QualifiedName,
        only: bool,
    },
    /// `(query)`.
    Query(Box<Query>),
    /// `LATERAL (query)`.
    Lateral(Box<Query>),
    /// A function, or `ROWS FROM (…)`. Functions are always lateral.
    Functions {
        /// Their results stand side by side.
        calls: Vec<TableFunction>,
        lateral: bool,
        ordinality: bool,
    },
    /// The query of `JSON_ARRAY`, which must have one column.
    SingleColumn(Box<Query>),
    /// `JSON_TABLE`, which is always lateral too.
    JsonTable {
        /// Its arguments.
        table: Box<JsonTable>,
        lateral: bool,
    },
    Join(Box<Join>),
}

/// A call in `FROM`.
#[derive(Clone, Debug, PartialEq)]
pub struct TableFunction {
    pub call: Expr,
    /// The fields of its records, if the text defines them.
    pub fields: Vec<FieldDefinition>,
}

/// `name type`.
#[derive(Clone, Debug, PartialEq)]
pub struct FieldDefinition {
    pub name: String,
    pub ty: TypeName,
}

/// `name [(columns)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Alias {
    pub table: Identifier,
    /// The names of its first columns.
    pub columns: Vec<String>,
}

/// `left kind JOIN right condition`.
#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    /// Which sides keep their unmatched rows.
    pub kind: JoinKind,
    pub left: FromItem,
    pub right: FromItem,
    pub condition: JoinCondition,
}

/// The sides of a join that keep their unmatched rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    /// Neither.
    Inner,
    Left,
    Right,
    /// Both.
    Full,
}

/// The rows of a join that match.
#[derive(Clone, Debug, PartialEq)]
pub enum JoinCondition {
    /// `CROSS JOIN`: all.
    Cross,
    On(Expr),
    /// `USING (columns) [AS alias]`.
    Using(Vec<String>, Option<String>),
    Natural,
}

/// `FOR strength [OF tables] [NOWAIT | SKIP LOCKED]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Locking {
    /// The mode of the row locks.
    pub strength: LockStrength,
    /// Empty for all tables of FROM.
    pub tables: Vec<Identifier>,
    /// What happens at a row that another transaction has locked.
    pub wait: LockWait,
}

/// The modes of row locks, from the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockStrength {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

/// The reactions to a locked row. If several clauses name a table, the greatest applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockWait {
    /// The default.
    Wait,
    /// `SKIP LOCKED`.
    Skip,
    /// `NOWAIT`.
    Fail,
}

impl Query {
    /// `SELECT expr`, for RETURN. There, `row.*` is one value.
    pub fn selecting(mut expr: Expr) -> Self {
        if let ExprKind::Star(Some(row)) = &expr.kind
            && row.database.is_none()
        {
            let label = row.schema.clone().map(|name| QualifiedName {
                database: None,
                schema: None,
                name,
                position: row.position,
            });
            expr.kind = ExprKind::Column(label.map(Box::new), row.name.clone());
        }
        let items = vec![SelectItem { expr, alias: None }];
        Body::Select(Select { items, ..Select::default() }.into()).into()
    }
}
