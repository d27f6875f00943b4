//! Drops those results of a page that the client's node would drop anyway.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use quorate_sql_schema::{Row, SortedColumn, Surplus};
use quorate_sql_types::{Result, SqlError, Value};

/// A sort that keeps more rows would drop too few of each page.
const FIRST_ROWS_MAX: usize = 512;
/// Once a page has this many distinct rows, further ones pass without being remembered.
const DISTINCT_ROWS_MAX: usize = 4096;

pub(super) enum Discarder {
    Distinct { positions: Vec<usize>, seen: BTreeSet<Row>, key: Row },
    First(FirstRows),
}

pub(super) struct FirstRows {
    count: usize,
    keys: Vec<SortedColumn>,
    /// At most twice `count`.
    rows: Vec<Row>,
    /// Whether the first `count` rows are sorted. A new row must then precede the last of them.
    has_cutoff: bool,
}

/// Whether a range should look for these rows.
pub(super) fn is_worth_sending(surplus: &Surplus) -> bool {
    match surplus {
        Surplus::Duplicates(_) => true,
        Surplus::BeyondFirst { count, .. } => (1..=FIRST_ROWS_MAX).contains(count),
    }
}

impl Discarder {
    /// For rows with this many values. `surplus` comes from another node.
    pub(super) fn new(surplus: Surplus, width: usize) -> Result<Self> {
        let is_sendable = is_worth_sending(&surplus);
        match surplus {
            Surplus::Duplicates(positions) if positions.iter().all(|at| *at < width) => {
                Ok(Self::Distinct { positions, seen: BTreeSet::new(), key: Row::new() })
            }
            Surplus::BeyondFirst { count, keys }
                if is_sendable && keys.iter().all(|key| key.position < width) =>
            {
                Ok(Self::First(FirstRows { count, keys, rows: Vec::new(), has_cutoff: false }))
            }
            _ => Err(SqlError::corrupt("program for a range")),
        }
    }

    /// Returns whether the row is a result now. Otherwise it is dropped, or kept for the end.
    pub(super) fn passes(&mut self, row: &[Value]) -> bool {
        match self {
            Self::Distinct { positions, seen, key } => {
                key.clear();
                key.extend(positions.iter().map(|position| row[*position].clone()));
                let is_new = !seen.contains(key);
                if is_new && seen.len() < DISTINCT_ROWS_MAX {
                    seen.insert(key.clone());
                }
                is_new
            }
            Self::First(first) => {
                first.add(row);
                false
            }
        }
    }

    /// The results that it has kept.
    pub(super) fn finish(self) -> Vec<Row> {
        let Self::First(mut first) = self else { return Vec::new() };
        first.trim();
        first.rows
    }
}

impl FirstRows {
    fn add(&mut self, row: &[Value]) {
        // Among equal rows, a stable sort keeps the earlier ones.
        if self.has_cutoff && compare(&self.keys, row, &self.rows[self.count - 1]).is_ge() {
            return;
        }
        self.rows.push(row.to_vec());
        if self.rows.len() == 2 * self.count {
            self.trim();
            self.has_cutoff = true;
        }
    }

    fn trim(&mut self) {
        self.rows.sort_by(|left, right| compare(&self.keys, left, right));
        self.rows.truncate(self.count);
    }
}

fn compare(keys: &[SortedColumn], left: &[Value], right: &[Value]) -> Ordering {
    let mut orderings = keys.iter().map(|key| key.compare(left, right));
    orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
}
