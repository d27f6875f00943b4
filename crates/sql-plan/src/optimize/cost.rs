//! Estimates. The unit of cost is one row of a scan.
//!
//! The catalog knows only how many rows a table has, so the rest are fixed guesses. They lean
//! towards indexes: a needless lookup costs a small factor, and a needless scan can cost anything.

use quorate_sql_functions::Comparison;

use crate::expr::{Expr, Op};
use crate::tree::Scan;

/// The size of a table without statistics.
pub(super) const UNKNOWN_ROWS: f64 = 1_000.0;
/// The size of an array parameter, of a function's set, or of a round of a recursion.
pub(super) const FEW_ROWS: f64 = 10.0;
/// Keeps products of estimates finite.
pub(super) const ROWS_MAX: f64 = 1e15;

pub(super) const ROUND_TRIP: f64 = 50.0;
/// Finding one key.
pub(super) const SEEK: f64 = 2.0;
pub(super) const SORT_ROW: f64 = 0.5;

/// The fraction of rows with one value in a column.
pub(super) const EQUAL: f64 = 0.1;
/// The fraction of rows beyond a bound.
pub(super) const OPEN_RANGE: f64 = 0.25;
/// The fraction of rows between two bounds.
pub(super) const CLOSED_RANGE: f64 = 0.01;

/// Scales the fractions for an index's first column. A larger table has more distinct values there.
pub(super) fn first_column(table_rows: f64) -> f64 {
    (UNKNOWN_ROWS / table_rows).sqrt().min(1.0)
}

/// Reading one row through the index at this place.
pub(super) fn index_row(scan: &Scan, index: Option<usize>) -> f64 {
    if index.is_none_or(|place| scan.is_covered_by(&scan.table.indexes[place])) {
        1.0
    } else {
        1.0 + SEEK
    }
}

/// A part of some rows. It stays above one row, since only a unique key can promise that few.
pub(super) fn part(rows: f64, fraction: f64) -> f64 {
    (rows * fraction).max(rows.min(2.0))
}

/// The fraction of rows that pass. Conditions are seldom independent, so only the first count.
pub(super) fn selectivity<'e>(conditions: impl IntoIterator<Item = &'e Expr>) -> f64 {
    let fractions = conditions.into_iter().map(|condition| match condition.op {
        Op::Compare(Comparison::Eq) | Op::IsNull => EQUAL,
        Op::Compare(Comparison::Ne) | Op::IsNotNull | Op::Not => 1.0 - EQUAL,
        _ => OPEN_RANGE,
    });
    fractions.take(3).product()
}
