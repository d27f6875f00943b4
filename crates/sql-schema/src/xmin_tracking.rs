//! The tables whose `xmin` rises with its writer (`sql-store/src/xmin.rs`).

use quorate_sql_types::Oid;

use crate::{Catalog, Table};

/// Makes the writers of a table and of its partitions store their number, which is the rows' `xmin`.
///
/// It is stored beside the table's descriptor, so that a query can add it without blocking anyone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct XminTracking {
    pub table: Oid,
    /// The timestamp of its commit, which the reader of the descriptor fills in. 0 before that.
    pub since: u64,
    /// The first of the numbers that stand for all earlier writers.
    pub block_start: u32,
}

impl XminTracking {
    /// The count of those numbers. A power of two.
    pub const BLOCK: u32 = 4096;
}

impl Catalog {
    /// That of this very table.
    pub fn xmin_tracking(&self, table: Oid) -> Option<XminTracking> {
        self.tracked.get(&table).copied()
    }

    pub fn tracked_tables(&self) -> impl Iterator<Item = Oid> {
        self.tracked.into_iter().map(|(table, _)| *table)
    }

    pub fn tracks_any_xmin(&self) -> bool {
        self.tracked.len() > 0
    }

    /// Whether the table's writers must store their number.
    pub fn needs_writer_number(&self, table: &Table) -> bool {
        let is_tracked = |table: &Table| self.xmin_tracking(table.oid).is_some();
        self.tracks_any_xmin()
            && (is_tracked(table) || self.ancestors(table).any(|parent| is_tracked(parent)))
    }
}
