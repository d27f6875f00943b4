//! The operators of a plan. The binder builds a tree of them, and the planner rewrites it.
//!
//! # Variables
//!
//! Each column and each computed value has a [`Var`] that is unique in its statement. The executor has one
//! array for all of them, and an operator yields a row by setting its variables. Expressions therefore move
//! without renumbering, and a lateral reference needs no mechanism.
//!
//! - An operator may read the variables of its inputs. The right side of a join may also read those of the
//!   left, unless it is a full join.
//! - An operator that stores rows saves only its input's [`Node::output`]: the variables that later operators
//!   read.
//! - An operator that replays a batch overwrites variables on which its paused input may rely. It restores
//!   them before it pulls again.
//! - A subquery receives outer values as arguments, and keeps its last result. Without arguments, it runs
//!   once.
//! - A working table, or a part of WITH that reads an outer row, has a generation variable. Its readers count
//!   as correlated, so no cache outlives its rows.

mod change;
mod partition;
mod policy;
mod scan;
mod visit;
mod window;

use std::sync::Arc;

use quorate_sql_schema::{Row, Sequence, VirtualTable};
use quorate_sql_types::Collating;
use quorate_sql_types::key::Order;

pub use change::{Action, Change, ConflictUpdate, Lock, LockTarget, OnConflict, Recheck};
pub use change::{Merge, MergeArm, OperationTriggers, PlannedTrigger, TransitionScan, ViewCheck};
pub use partition::{
    BoundCheck, KeyFilter, LeafChange, LeafPlanner, PartitionScan, Partitioning, Routing,
};
pub use policy::{PolicyCheck, PolicyMoment};
pub(crate) use scan::ScanCorrelation;
pub use scan::{Access, KeyBound, KeyMatch, KeyRange, PUSHED_DEPTH_MAX, Scan};
pub use scan::{ComputedIndex, Consumer, NearestScan, TermSearch};
pub use window::{Frame, FrameEdge, Measure, Window};

use crate::expr::{AggregateSpec, Expr, Var, Vars};

/// The most outer rows whose keys a lookup sends together.
pub const BATCH_ROWS_MAX: usize = 1_024;

/// An operator with its inputs. The default yields one row without columns.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub kind: Kind,
    /// One, unless its kind says otherwise.
    pub inputs: Vec<Node>,
    /// The variables of its rows that later operators read, in ascending order. An operator that
    /// stores rows saves and restores these.
    pub output: Vec<Var>,
    /// The estimated number of its rows.
    pub rows: f64,
    /// The estimated cost of one run, with its inputs.
    pub cost: Cost,
    /// The estimated bytes of its output in one row.
    pub width: f64,
    /// Unique within the plan.
    pub id: usize,
}

/// Estimated work, in about microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Cost {
    /// Before the first row.
    pub startup: f64,
    /// For all rows, including the startup.
    pub total: f64,
}

/// The operators.
#[derive(Clone, Debug, Default)]
pub enum Kind {
    /// One row without columns. This and the next seven have no input.
    #[default]
    Unit,
    /// A list of rows.
    Values(Vars, Vec<Vec<Expr>>),
    /// The rows that COPY or a cascade supplies.
    Fed(Vars),
    /// The rows of a stored table.
    Scan(Box<Scan>),
    /// The rows of a built-in table.
    Virtual(VirtualScan),
    /// The row of a sequence.
    Sequence(Vars, Arc<Sequence>),
    Common(CommonScan),
    Transition(TransitionScan),
    /// The rows for which all conditions hold.
    Filter(Vec<Expr>),
    /// All rows or none: tests its conditions once, before it reads.
    Gate(Vec<Expr>),
    /// Adds values to each row.
    Compute(Vec<Definition>),
    /// Repeats each row for the results of set-returning functions.
    Expand(Expand),
    /// Combines the rows of two inputs.
    Join(Join),
    /// Stores the rows of its input in a hash table, and answers many runs from that.
    Cache(Cache),
    /// Its input. It reads a batch of rows ahead, and announces their keys to caches.
    ReadAhead(Vec<Announcement>),
    /// One row for each group.
    Aggregate(Aggregate),
    /// The same for an input in which equal keys are adjacent. It has keys, and no totals.
    SortedAggregate(Aggregate),
    /// Adds the results of window functions to each row.
    Window(Box<Window>),
    /// Its input. A condition that [can leak](Expr::can_leak) stays above it.
    Barrier,
    /// The first row for each value of these keys, in any order.
    Distinct(Vec<Expr>),
    /// The first row of each run of equal keys.
    Unique(Vec<Expr>),
    /// Sorts. Rows with equal keys keep their order.
    Sort(Vec<SortKey>),
    /// Sorts an input that already has the order of the first keys.
    IncrementalSort(IncrementalSort),
    /// Sorts by a distance below a limit, and stops reading once no later row can be nearer.
    NearestSort(NearestSort),
    /// A part of the rows.
    Limit(Box<Limit>),
    /// The rows of each input in turn. All inputs set the same variables.
    Append,
    /// Like `Append`, for inputs that all have this order. It keeps the order.
    MergeAppend(Vec<SortKey>),
    /// Resets a common table that depends on an outer row.
    With(With),
    /// The rows of the first input, then those of the second until it yields none.
    Recursive(Recursive),
    Lock(Lock),
    /// Inserts, updates or deletes a row for each input row.
    Change(Box<Change>),
}

/// Gives a variable its value.
#[derive(Clone, Debug)]
pub struct Definition {
    pub var: Var,
    pub expr: Expr,
}

/// See [`Kind::Virtual`].
#[derive(Clone, Debug)]
pub struct VirtualScan {
    pub table: Arc<VirtualTable>,
    /// Its name in the query.
    pub alias: String,
    /// Its columns.
    pub vars: Vars,
    /// Values that a later filter demands of columns. The table may leave other rows out.
    pub equal: Vec<Definition>,
    /// An array that has the value of a column. The scan looks up each element.
    pub listed: Option<Box<Definition>>,
    /// The positions of the columns that the statement reads.
    pub columns: Vec<usize>,
}

/// See [`Kind::Common`].
#[derive(Clone, Debug)]
pub struct CommonScan {
    /// Its place among the plan's common tables.
    pub table: usize,
    /// Its columns.
    pub vars: Vars,
    /// A variable that changes whenever the table's rows do. Through it, the scan counts as
    /// correlated, so nothing keeps its rows for too long.
    pub generation: Option<Box<Expr>>,
}

/// See [`Kind::Expand`].
#[derive(Clone, Debug)]
pub struct Expand {
    /// They advance together, and NULL pads the shorter sets. A plain value is a set of one.
    pub sets: Vec<Definition>,
    /// Counts the results from 1.
    pub ordinality: Var,
    /// The sets that run once for the statement: routines and volatile calls in FROM that read no
    /// outer row.
    pub stored: Vec<Var>,
}

/// See [`Kind::Join`].
#[derive(Clone, Debug)]
pub struct Join {
    pub kind: JoinKind,
    /// How it finds matches.
    pub method: JoinMethod,
    /// Matching rows are equal in these.
    pub keys: HashKeys,
    /// Conditions for a match that read only the left row, so that one test serves all its pairs.
    pub preconditions: Vec<Expr>,
    /// The other conditions for a match.
    pub conditions: Vec<Expr>,
    /// The outer variables that a volatile right side reads as written. It must run for each of their
    /// rows, even if no such read remains. Empty once the join has its method.
    pub lateral_reads: Vec<Expr>,
}

/// The rows that a join yields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    /// The matching pairs.
    Inner,
    /// Also the left rows without a match.
    Left,
    /// Also the rows of both sides without a match.
    Full,
    /// Each left row with its first match.
    Semi,
    /// Only the left rows without a match.
    Anti,
}

/// How a join finds matches. Only `Hash` may change the order of the left rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinMethod {
    /// Runs the right input for each left row.
    Lateral,
    /// Stores the right input once, by its keys if there are any.
    Hash,
    /// The same, but it keeps the order even if the stored rows spill.
    OrderedHash,
    /// For each batch of left rows, reads and stores the right rows that have their keys.
    Lookup,
}

/// Expressions that must be pairwise equal.
#[derive(Clone, Debug, Default)]
pub struct HashKeys {
    /// Of the row that searches.
    pub probe: Vec<Expr>,
    /// Of the stored rows.
    pub stored: Vec<Expr>,
    /// Whether the only probe is an array, of which any element may match.
    pub is_list: bool,
}

/// See [`Kind::Cache`].
#[derive(Clone, Debug)]
pub struct Cache {
    /// Each run yields only the rows with equal keys.
    pub keys: HashKeys,
    pub fill: CacheFill,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheFill {
    /// All, once in a statement.
    Whole,
    /// The same. Each run also yields the rows for which the comparison may be NULL, as IN needs.
    WholeWithUnknown,
    /// Those of the wanted key, and of the keys that are announced next.
    Batches,
}

/// See [`Kind::ReadAhead`].
#[derive(Clone, Debug)]
pub struct Announcement {
    /// The ID of the cache's node.
    pub cache: usize,
    /// The variables that the cache's keys read, with the values that they will have.
    pub values: Vec<Definition>,
}

/// See [`Kind::Aggregate`].
#[derive(Clone, Debug)]
pub struct Aggregate {
    /// Without keys and `totals` there is exactly one group, even for no rows.
    pub keys: Vec<Definition>,
    /// The values to compute for each group.
    pub calls: Vec<AggregateCall>,
    /// Whether each call's argument is a partial result from a range.
    pub merges: bool,
    /// The keys of further groups that exist even without a row: the empty grouping sets.
    pub totals: Vec<Row>,
}

/// One aggregate function of an [`Aggregate`].
#[derive(Clone, Debug)]
pub struct AggregateCall {
    /// Receives the result.
    pub var: Var,
    pub spec: AggregateSpec,
    /// The arguments, then the sort keys.
    pub args: Vec<Expr>,
    /// The conditions for a row to count.
    pub filter: Vec<Expr>,
}

impl AggregateCall {
    /// Whether it must see the rows of a group in order.
    pub fn sorts(&self) -> bool {
        self.spec.distinct || !self.spec.order.is_empty()
    }
}

/// A key of [`Kind::Sort`].
#[derive(Clone, Debug, PartialEq)]
pub struct SortKey {
    /// A variable of the input.
    pub var: Var,
    /// Its direction, and the place of NULL.
    pub order: Order,
    /// The order of its strings.
    pub collating: Collating,
}

/// See [`Kind::IncrementalSort`].
#[derive(Clone, Debug)]
pub struct IncrementalSort {
    /// The whole order.
    pub keys: Vec<SortKey>,
    /// The input is sorted by so many of the keys: at least one, and not all.
    pub presorted: usize,
}

/// See [`Kind::NearestSort`].
#[derive(Clone, Debug)]
pub struct NearestSort {
    /// The whole order. The first key is the distance.
    pub keys: Vec<SortKey>,
    /// The input is sorted by this variable, and a row's distance is expected to be at least that.
    pub floor: Var,
}

/// See [`Kind::Limit`].
#[derive(Clone, Debug)]
pub struct Limit {
    /// The rows to skip. NULL skips none.
    pub offset: Expr,
    /// The rows to yield. NULL yields all.
    pub count: Expr,
    /// If there are any, the rows that equal the last row in these follow it.
    pub ties: Vec<Expr>,
}

/// See [`Kind::With`].
#[derive(Clone, Debug)]
pub struct With {
    /// Its place among the plan's common tables.
    pub table: usize,
    /// See [`CommonScan::generation`].
    pub generation: Var,
    /// The outer values that the table reads.
    pub parameters: Vec<Definition>,
}

/// See [`Kind::Recursive`].
#[derive(Clone, Debug)]
pub struct Recursive {
    /// The common table in which the second input finds the rows of the last round.
    pub working_table: usize,
    /// See [`CommonScan::generation`].
    pub generation: Var,
    /// Both inputs set these.
    pub vars: Vars,
    /// If it drops rows that it has yielded before: the collation by which each column compares.
    pub distinct: Option<Vec<Collating>>,
}

impl JoinKind {
    /// Whether the first match decides about a left row.
    pub fn needs_one_match(self) -> bool {
        matches!(self, Self::Semi | Self::Anti)
    }
}

impl Limit {
    /// `LIMIT 1`.
    pub fn first_row() -> Box<Self> {
        Self { offset: Expr::default(), count: Expr::bigint(1), ties: Vec::new() }.into()
    }
}

impl Node {
    /// An operator with the estimate of its first input.
    pub fn new(kind: Kind, inputs: Vec<Self>) -> Self {
        let rows = inputs.first().map_or(1.0, |input| input.rows);
        let cost = inputs.first().map(|input| input.cost).unwrap_or_default();
        Self { kind, inputs, rows, cost, ..Self::default() }
    }

    /// An operator without input.
    pub fn leaf(kind: Kind) -> Self {
        Self::new(kind, Vec::new())
    }

    /// Puts an operator on top, unless it has nothing to do.
    pub fn then(self, kind: Kind) -> Self {
        if kind.is_idle() { self } else { Self::new(kind, vec![self]) }
    }

    /// A join whose method the planner has yet to choose.
    pub fn join(self, kind: JoinKind, right: Self, conditions: Vec<Expr>) -> Self {
        let join = Join {
            kind,
            method: JoinMethod::Lateral,
            keys: HashKeys::default(),
            preconditions: Vec::new(),
            conditions,
            lateral_reads: Vec::new(),
        };
        Self::new(Kind::Join(join), vec![self, right])
    }

    /// The operator below any filters and computations.
    pub(crate) fn base(&self) -> &Kind {
        match &self.kind {
            Kind::Filter(_) | Kind::Gate(_) | Kind::Compute(_) | Kind::Barrier => {
                self.inputs[0].base()
            }
            kind => kind,
        }
    }

    /// For the optional side of an outer join: the variable that tells a missing row from a row of NULLs.
    pub(crate) fn presence(&self) -> Option<&Definition> {
        let Kind::Compute(definitions) = &self.kind else { return None };
        definitions.iter().find(|definition| definition.expr.as_constant() == Some(&true.into()))
    }

    /// For the input of a lookup: the scans whose ranges depend on its batch of keys.
    pub fn keyed_scans(&self) -> Vec<&Scan> {
        match &self.kind {
            Kind::Scan(scan) if scan.access == Access::Lookup => vec![scan],
            // These have batches of their own.
            Kind::Join(join) if join.method == JoinMethod::Lookup => self.inputs[0].keyed_scans(),
            Kind::Cache(_) => Vec::new(),
            _ => self.inputs.iter().flat_map(Self::keyed_scans).collect(),
        }
    }

    /// For the input of a lookup: whether it reads nothing but the rows of its keys, so that a
    /// smaller batch costs less.
    pub fn is_fully_keyed(&self) -> bool {
        match &self.kind {
            Kind::Scan(scan) => scan.access == Access::Lookup,
            Kind::Cache(_) | Kind::Unit => true,
            _ => !self.inputs.is_empty() && self.inputs.iter().all(Self::is_fully_keyed),
        }
    }

    /// The scan below this node, if only filters and computations lie between them.
    pub fn base_scan(&self) -> Option<&Scan> {
        if let Kind::Scan(scan) = self.base() { Some(scan) } else { None }
    }
}

impl Kind {
    pub(crate) fn is_idle(&self) -> bool {
        match self {
            Self::Filter(conditions) | Self::Gate(conditions) => conditions.is_empty(),
            Self::Compute(definitions) => definitions.is_empty(),
            Self::Sort(keys) => keys.is_empty(),
            Self::Window(window) => window.calls.is_empty(),
            Self::Lock(lock) => lock.targets.is_empty(),
            _ => false,
        }
    }

    pub(crate) fn lock_mut(&mut self) -> Option<&mut Lock> {
        match self {
            Self::Lock(lock) => Some(lock),
            Self::Change(change) => Some(&mut change.lock),
            _ => None,
        }
    }
}
