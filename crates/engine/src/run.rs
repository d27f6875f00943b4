//! A run: tables that do not overlap, in the order of their keys.

use std::ops::{Deref, Range};
use std::sync::Arc;

use crate::cache::Caching;
use crate::cursor::{Cursor, Direction};
use crate::table::{RunCursor, Table};

#[derive(Clone, Default)]
pub(crate) struct Run(Arc<[Arc<Table>]>);

impl Run {
    /// # Panics
    /// If two tables overlap.
    pub(crate) fn new(mut tables: Vec<Arc<Table>>) -> Self {
        tables.sort_by(|left, right| left.summary.first.cmp(&right.summary.first));
        let is_disjoint =
            tables.is_sorted_by(|left, right| left.summary.last < right.summary.first);
        assert!(is_disjoint, "the tables of a run must not overlap");
        Self(tables.into())
    }

    /// The number of tables whose keys are all below `key`.
    pub(crate) fn tables_below(&self, key: &[u8]) -> usize {
        self.partition_point(|table| *table.summary.last < *key)
    }

    /// The only table that can hold the key.
    pub(crate) fn table_for(&self, key: &[u8]) -> Option<&Arc<Table>> {
        self.get(self.tables_below(key)).filter(|table| *table.summary.first <= *key)
    }

    /// The places of the tables that overlap `[first, last]`.
    pub(crate) fn overlapping(&self, first: &[u8], last: &[u8]) -> Range<usize> {
        self.tables_below(first)..self.partition_point(|table| *table.summary.first <= *last)
    }

    pub(crate) fn cursor(&self, direction: Direction, caching: Caching) -> Box<dyn Cursor> {
        Box::new(RunCursor::new(self.clone(), direction, caching))
    }
}

impl Deref for Run {
    type Target = [Arc<Table>];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
