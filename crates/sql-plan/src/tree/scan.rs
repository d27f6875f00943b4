//! Reading a stored table.

use std::sync::Arc;

use quorate_sql_schema::{Direction, Index, Locking, Table};

use super::Aggregate;
use crate::expr::{Expr, Vars};

/// The greatest height of an expression that runs at a range, whose threads have small stacks.
pub const PUSHED_DEPTH_MAX: usize = 24;

/// Reads ranges of an index.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The table.
    pub table: Arc<Table>,
    /// Its name in the query.
    pub alias: String,
    /// Its columns, then the row's handle.
    pub vars: Vars,
    /// The positions of the columns that the statement reads.
    pub columns: Vec<usize>,
    /// A place among the table's indexes. `None` reads the whole table.
    pub index: Option<usize>,
    /// A row qualifies if it lies in any of these.
    pub ranges: Vec<KeyRange>,
    /// Along or against the order of the index.
    pub direction: Direction,
    /// Conditions that run where the rows are.
    pub filter: Vec<Expr>,
    /// If present, the scan yields partial results of this in place of rows.
    pub aggregate: Option<Aggregate>,
    /// Which call of the storage it uses.
    pub access: Access,
}

/// How a [`Scan`] reaches its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// At the statement's snapshot.
    Snapshot,
    /// The same, but a join computes the ranges for many outer rows at once.
    Lookup,
    /// It is the statement's only read, so it may do without a snapshot.
    Only,
    /// It is the statement's only read, and names one primary key.
    Get,
    /// The same, and the request also locks the row.
    LockOne(Locking),
}

/// Keys of an index. The default is all of them.
#[derive(Clone, Debug, Default)]
pub struct KeyRange {
    /// The values of the first columns.
    pub prefix: Vec<KeyMatch>,
    /// Bounds on the next column, which must all hold.
    pub bounds: Vec<KeyBound>,
}

/// The values of one column of a key.
#[derive(Clone, Debug)]
pub enum KeyMatch {
    /// One value. NULL matches nothing.
    Equal(Expr),
    /// The elements of an array.
    AnyOf(Expr),
    /// NULL.
    Null,
}

/// A bound on one column of a key. Each excludes NULL.
#[derive(Clone, Debug)]
pub enum KeyBound {
    /// `>`
    Above(Expr),
    /// `>=`
    AtLeast(Expr),
    /// `<`
    Below(Expr),
    /// `<=`
    AtMost(Expr),
    /// `IS NOT NULL`
    NotNull,
}

impl Scan {
    /// A scan whose index and columns the planner has yet to choose.
    pub fn new(table: &Arc<Table>, alias: &str, vars: Vars) -> Self {
        Self {
            table: Arc::clone(table),
            alias: alias.into(),
            vars,
            columns: Vec::new(),
            index: None,
            ranges: Vec::new(),
            direction: Direction::Forward,
            filter: Vec::new(),
            aggregate: None,
            access: Access::Snapshot,
        }
    }

    /// Whether the index has all needed columns.
    pub(crate) fn is_covered_by(&self, index: &Index) -> bool {
        self.columns.iter().all(|&position| self.table.covers(index, position))
    }

    /// Whether it names exactly one primary key.
    pub(crate) fn is_point(&self) -> bool {
        let (Some(key), Some(0), [range]) =
            (self.table.primary_key(), self.index, &self.ranges[..])
        else {
            return false;
        };
        range.prefix.len() == key.columns.len()
            && range.prefix.iter().all(|part| matches!(part, KeyMatch::Equal(_)))
    }
}
