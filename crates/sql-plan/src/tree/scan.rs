//! Reading a stored table.

use std::sync::Arc;

use quorate_sql_functions::IndexTest;
use quorate_sql_schema::{Direction, Index, IndexColumn, Locking, RowLock, SortedColumn, Table};
use quorate_sql_types::inverted::TermClass;
use quorate_sql_types::vector::Metric;

use super::{Aggregate, Definition, PartitionScan};
use crate::expr::{Expr, Var, Vars};

/// The greatest height of an expression that runs at a range, whose threads have small stacks.
pub const PUSHED_DEPTH_MAX: usize = 24;

/// Reads ranges of an index.
#[derive(Clone, Debug)]
pub struct Scan {
    /// For partitions, a model of them. Its keys are only those that all partitions have, so they hold
    /// for the whole scan.
    pub table: Arc<Table>,
    /// Its name in the query.
    pub alias: String,
    /// Its columns, then the row's handle.
    pub vars: Vars,
    /// The positions of the columns that the statement reads.
    pub columns: Vec<usize>,
    /// Whether it also reads the handle, which only the row itself supplies.
    pub needs_handle: bool,
    /// Whether an entry of an index may supply it instead, since it is seldom locked.
    pub derives_handles: bool,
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
    /// Present if the operator above it drops rows that a range can find too.
    pub consumer: Option<Consumer>,
    /// If present, the rows come in the order of their floors, which the variable of the handle receives.
    pub nearest: Option<Box<NearestScan>>,
    /// It leaves out so many rows at its start. Then it has neither filter nor aggregate.
    pub offset: usize,
    /// Which call of the storage it uses.
    pub access: Access,
    /// One for each index of the table, if any of them has an expression or a predicate.
    pub computed: Option<Arc<[ComputedIndex]>>,
    /// Present if it reads partitions. The table then only models them.
    pub partitions: Option<Box<PartitionScan>>,
}

/// The operator that takes the rows of a [`Scan`].
#[derive(Clone, Debug)]
pub enum Consumer {
    /// DISTINCT on the columns at these positions.
    Distinct(Vec<usize>),
    /// A sort below a limit. The count is known only when it runs.
    Sort(Vec<SortedColumn>),
}

/// The distance by which a [`Scan`] [ranks its rows](quorate_sql_schema::Nearest).
#[derive(Clone, Debug)]
pub struct NearestScan {
    pub metric: Metric,
    /// One side of the distance: a column, or the key of the scan's vector index.
    pub key: Expr,
    /// The other side, which is the same for all rows.
    pub query: Expr,
    /// Only an operator may use an index. As in pgvector, a function asks for an exact result.
    pub may_estimate: bool,
    /// About how many of the ranked rows the statement needs, before all filters.
    pub wanted: usize,
}

/// The key and the predicate of an index, folded, on the variables of a row.
#[derive(Clone, Debug)]
pub struct ComputedIndex {
    /// The variable of an expression only names it: no operator sets it. Equal ones share it.
    pub keys: Vec<Definition>,
    /// TRUE for an index on all rows. FALSE if this statement must not read the index.
    pub predicate: Expr,
}

/// How a [`Scan`] reaches its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// At the statement's snapshot.
    Snapshot,
    /// The same, but a join or a cache computes the ranges for many outer rows at once.
    Lookup,
    /// It is the statement's only read, so it may do without a snapshot.
    Only,
    /// It is the statement's only read, and names one primary key.
    Get,
    /// The same, and the request also locks the row.
    LockOne(Locking),
    /// It is the only read of an UPDATE or DELETE, names unique keys, and each result gets this lock.
    BeforeWrite(RowLock),
}

/// How far an outer row narrows the keys of a scan.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ScanCorrelation {
    None,
    /// Half of the table may remain.
    OneBound,
    /// By an equality, a search or two bounds.
    Narrow,
}

/// Keys of an index. The default is all of them.
#[derive(Clone, Debug, Default)]
pub struct KeyRange {
    /// The values of the first columns.
    pub prefix: Vec<KeyMatch>,
    /// Bounds on the next column, which must all hold.
    pub bounds: Vec<KeyBound>,
    /// In an inverted index, these replace the other two.
    pub searches: Vec<TermSearch>,
}

/// A condition that an inverted index serves. Its terms are known only when the scan starts.
#[derive(Clone, Debug)]
pub struct TermSearch {
    /// The place of the left side in the index's key.
    pub part: usize,
    /// How that part divides values into terms.
    pub class: TermClass,
    /// Such as `@>`.
    pub test: IndexTest,
    /// The right side.
    pub operand: Expr,
}

/// The values of one column of a key.
#[derive(Clone, Debug)]
pub enum KeyMatch {
    /// One value. NULL matches nothing.
    Equal(Expr),
    /// The elements of an array.
    AnyOf(Expr),
    Null,
    /// Any value. Only the first column of a scan's only range can be skipped. The scan may then
    /// yield rows outside the range, so its conditions must be tested again.
    Skip,
}

/// A bound on one column of a key. Each excludes NULL.
#[derive(Clone, Debug)]
pub enum KeyBound {
    Above(Expr),
    AtLeast(Expr),
    Below(Expr),
    AtMost(Expr),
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
            needs_handle: false,
            derives_handles: false,
            index: None,
            ranges: Vec::new(),
            direction: Direction::Forward,
            filter: Vec::new(),
            aggregate: None,
            consumer: None,
            nearest: None,
            offset: 0,
            access: Access::Snapshot,
            computed: None,
            partitions: None,
        }
    }

    /// The parts of an index's key, each with the variable that names it.
    pub(crate) fn keys(&self, index: usize) -> impl Iterator<Item = (Var, &IndexColumn)> + Clone {
        self.table.indexes[index].columns.iter().enumerate().map(move |(part, key)| {
            match &self.computed {
                Some(computed) => (computed[index].keys[part].var, key),
                None => {
                    (self.vars.at(key.position().expect("the binder supplies expressions")), key)
                }
            }
        })
    }

    /// The same, and then the further columns of the primary key that a range can use.
    pub(crate) fn range_keys(&self, index: usize) -> impl Iterator<Item = (Var, &IndexColumn)> {
        let own = &self.table.indexes[index];
        let suffix = self.table.key_suffix(own).iter().map_while(|key| {
            let position = key.position().filter(|position| !own.has_key_column(*position))?;
            Some((self.vars.at(position), key))
        });
        self.keys(index).chain(suffix)
    }

    /// The name of an expression that is a part of some index's key.
    pub(crate) fn key_for(&self, expr: &Expr) -> Option<Var> {
        if let Some(var) = expr.as_var() {
            let position = self.vars.position(var)?;
            if self.table.indexes.iter().any(|index| index.has_key_column(position)) {
                return Some(var);
            }
        }
        let mut keys = self.computed.as_ref()?.iter().flat_map(|index| &index.keys);
        keys.find(|key| key.expr.has_value_of(expr) && !expr.is_fixed_for(self.vars))
            .map(|key| key.var)
    }

    /// The condition of a partial index.
    pub(crate) fn predicate(&self, index: usize) -> Option<&Expr> {
        if !self.table.indexes[index].is_computed() {
            return None;
        }
        let predicate =
            &self.computed.as_ref().expect("the binder supplies predicates")[index].predicate;
        (*predicate != Expr::truth(true)).then_some(predicate)
    }

    /// Whether the index has all needed columns.
    pub(crate) fn is_covered_by(&self, index: &Index) -> bool {
        (!self.needs_handle || self.derives_handles)
            && self.columns.iter().all(|&position| self.table.covers(index, position))
    }

    /// Whether it lists whole keys of a unique index.
    pub(crate) fn names_unique_keys(&self) -> bool {
        let Some(index) = self.index.map(|place| &self.table.indexes[place]) else { return false };
        let is_value = |part: &KeyMatch| matches!(part, KeyMatch::Equal(_) | KeyMatch::AnyOf(_));
        let is_key = |range: &KeyRange| {
            range.prefix.len() == index.columns.len() && range.prefix.iter().all(is_value)
        };
        index.is_unique() && !index.is_on_ctid() && self.ranges.iter().all(is_key)
    }

    /// The conditions that remain for a row of an [exact](quorate_sql_schema::TermSpan::is_exact)
    /// search. Skipping `to_tsvector(…) @@ …` saves far more than the search costs.
    pub fn undecided<'e>(&self, mut conditions: &'e [Expr]) -> &'e [Expr] {
        let (Some(index), [range], Access::Snapshot | Access::Only) =
            (self.index, &self.ranges[..], self.access)
        else {
            return conditions;
        };
        let is_decided = |condition: &Expr| {
            condition.searched_sides().any(|side| {
                range.searches.iter().any(|search| {
                    search.class == TermClass::Lexemes
                        && search.operand == *side.operand
                        && self.keys(index).nth(search.part).map(|(key, _)| key)
                            == self.key_for(side.indexed)
                })
            })
        };
        loop {
            conditions = match conditions {
                [first, rest @ ..] if is_decided(first) => rest,
                [rest @ .., last] if is_decided(last) => rest,
                _ => return conditions,
            };
        }
    }

    /// False if it may read several partitions.
    pub(crate) fn reads_one_table(&self) -> bool {
        self.partitions.as_ref().is_none_or(|partitions| partitions.is_pinned)
    }

    /// Tells it from the other scans below one lookup.
    pub fn lookup_id(&self) -> (Var, Option<usize>) {
        (self.vars.last(), self.partitions.as_ref().and_then(|partitions| partitions.family))
    }

    /// Whether it has a [`KeyMatch::Skip`].
    pub fn skips(&self) -> bool {
        self.ranges.first().is_some_and(|range| matches!(range.prefix[..], [KeyMatch::Skip, ..]))
    }

    /// Whether it names exactly one primary key.
    pub fn is_point(&self) -> bool {
        let (Some(key), Some(0), [range]) =
            (self.table.primary_key(), self.index, &self.ranges[..])
        else {
            return false;
        };
        range.prefix.len() == key.columns.len()
            && range.prefix.iter().all(|part| matches!(part, KeyMatch::Equal(_)))
    }
}
