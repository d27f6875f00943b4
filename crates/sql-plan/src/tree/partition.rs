//! What scans and changes of partitioned tables have beyond others.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_schema::{Catalog, ColumnMap, PartitionLayout, Partitions, Table};
use quorate_sql_types::{FormatContext, Oid, Result};

use super::{Change, Definition, KeyRange, SortKey};
use crate::expr::Expr;

/// Makes a [`Scan`](super::Scan) run on each leaf that can have wanted rows.
#[derive(Clone, Debug)]
pub struct PartitionScan {
    /// The tree below the table that the statement names.
    pub layout: Arc<PartitionLayout>,
    /// It reads only the leaves of this family. `None` until the planner has divided the scan, or if
    /// no family remains.
    pub family: Option<usize>,
    /// Wanted rows pass all of these. The scan evaluates them when it starts.
    pub filters: Vec<KeyFilter>,
    /// Whether they leave at most one leaf, for any values.
    pub is_pinned: bool,
    /// Each leaf yields its rows in this order, and the scan must keep it.
    pub order: Vec<SortKey>,
    /// The values of those keys.
    pub order_values: Vec<Definition>,
    /// The order that the root's partitions have among each other, if they have one.
    pub bound_order: Option<SortKey>,
}

impl PartitionScan {
    /// For the binder's scan of all leaves.
    pub fn new(layout: Arc<PartitionLayout>) -> Box<Self> {
        let (family, filters, is_pinned, order, order_values, bound_order) = Default::default();
        Self { layout, family, filters, is_pinned, order, order_values, bound_order }.into()
    }

    /// Whether the rows of two partitions of the root cannot interleave, except for the default one.
    pub fn follows_bounds(&self) -> bool {
        let pair = self.order.first().zip(self.bound_order.as_ref());
        pair.is_some_and(|(wanted, own)| wanted.var == own.var && wanted.collating == own.collating)
    }
}

/// A condition on one partition key.
#[derive(Clone, Debug)]
pub struct KeyFilter {
    /// One of [`PartitionLayout::keys`].
    pub key: usize,
    /// The key lies in any of these.
    pub ranges: Vec<KeyRange>,
}

/// The part of a [`Change`] that concerns partitions. The default is that of a plain table.
#[derive(Clone, Debug, Default)]
pub struct Partitioning {
    /// Present if the table is partitioned.
    pub routing: Option<Box<Routing>>,
    /// If the statement names a partition: one for each of its ancestors.
    pub bounds: Vec<BoundCheck>,
    /// In a [`LeafChange`]: how the leaf's rows differ from the variables.
    pub columns: ColumnMap,
}

/// Finds the leaf for each row.
#[derive(Clone, Debug)]
pub struct Routing {
    /// The tree below the table.
    pub layout: Arc<PartitionLayout>,
    /// The parts of each of its keys. Their variables are positions in the table's row.
    pub keys: BTreeMap<usize, Vec<Expr>>,
    /// Runs when the first row reaches a leaf, so that the other leaves cost nothing.
    pub plan_leaf: LeafPlanner,
}

/// Binds a change for one of its table's leaves.
pub type LeafPlanner = fn(&Change, &Arc<Table>, &Catalog, &dyn FormatContext) -> Result<LeafChange>;

/// Requires that an ancestor would send a row towards the changed table.
#[derive(Clone, Debug)]
pub struct BoundCheck {
    /// The ancestor.
    pub table: Arc<Table>,
    /// The parts of its key. Their variables are positions in the changed table's row.
    pub key: Vec<Expr>,
    /// Relates that row to the ancestor's.
    pub columns: ColumnMap,
    pub partitions: Arc<Partitions>,
    /// The changed table, or the next table on the way to it.
    pub member: Oid,
}

/// What a change needs for the rows of one leaf.
#[derive(Debug)]
pub struct LeafChange {
    /// The leaf with its row triggers, generated columns and checks, on the variables of the parent's
    /// change. Its action is unused.
    pub change: Change,
    /// For ON CONFLICT: places among the leaf's indexes.
    pub arbiters: Vec<usize>,
    /// The routines on which the user needs EXECUTE.
    pub routines: Vec<Oid>,
}
