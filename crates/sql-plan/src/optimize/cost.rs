//! What operators cost, in microseconds of processor time in the profile `release`.
//!
//! To measure a constant, run two queries on an idle node that differ only in that work, such as a
//! count with and without one more condition. Divide the difference of the node's processor time by
//! the rows. The constants for rows, spans and hash tables come from such runs. The others, such as
//! those for subqueries and spilling, are estimates.
//!
//! Only a request also counts a wait. It takes under 20 µs within a node, but is priced at 100,
//! because it usually waits for another node.

use quorate_sql_functions::Role;
use quorate_sql_types::Type;
use quorate_sql_types::inverted::Operator::Similar;

use crate::expr::{Expr, Op};
use crate::tree::{BATCH_ROWS_MAX, Cost};

/// One round trip to a range, within a data center.
pub(super) const REQUEST: f64 = 100.0;
/// Finding the start of one span of keys.
const SEEK: f64 = 2.0;
/// Reading an index entry, or a row of up to [`NARROW_ROW_BYTES`].
const SCANNED_ROW: f64 = 0.2;
const NARROW_ROW_BYTES: f64 = 200.0;
const SCANNED_BYTE: f64 = 0.000_3;
/// Fetching the row of an index entry, if the rows are adjacent.
const ADJACENT_FETCH: f64 = 1.5;
/// The same if they are spread over the table.
pub(super) const SCATTERED_FETCH: f64 = 3.2;
/// Bringing a row from its range into the executor.
pub(super) const RETURNED_ROW: f64 = 0.4;
/// Passing a row from one operator to the next.
pub(super) const ROW: f64 = 0.1;
/// Computing a row of a built-in table.
pub(super) const SYSTEM_ROW: f64 = 1.0;
/// Adding a row to a hash table.
pub(super) const STORED_ROW: f64 = 0.3;
/// One search in a hash table.
pub(super) const PROBE: f64 = 0.2;
/// Holding an outer row back in a batch, and computing its key.
pub(super) const BATCHED_ROW: f64 = 0.5;
const COMPARISON: f64 = 0.04;
const OPERATION: f64 = 0.06;
/// Turning a short text into a `tsvector`.
const PARSED_DOCUMENT: f64 = 20.0;
/// Comparing the trigrams of two short texts.
const SIMILARITY: f64 = 3.0;
/// The distance of two embeddings.
pub(super) const DISTANCE: f64 = 0.4;
/// Reading an entry of a vector index, and estimating its distance.
pub(super) const ESTIMATED_DISTANCE: f64 = 0.1;
/// One run of a correlated subquery. Its own plan is made later.
const SUBQUERY: f64 = 10.0;
/// Writing a row to a temporary file, and reading it back.
const SPILLED_ROW: f64 = 1.0;
/// One search in such a file costs as much as this many rows.
const SEARCHED_FILE_ROWS: f64 = 4.0;
/// About so many rows fit the default `work_mem`.
const ROWS_IN_MEMORY: f64 = 25_000.0;
/// A small table can grow faster than its statistics. So a scan without keys pays for this size,
/// and loses against an index, whose worst case is mild.
const UNKEYED_ROWS_MIN: f64 = 2_000.0;
/// Makes a method that is switched off the last resort.
pub(super) const DISABLED: f64 = 1e10;
/// The outer rows whose keys the executor sends together.
pub(super) const BATCH_ROWS: f64 = BATCH_ROWS_MAX as f64;

impl Cost {
    /// Adds work that is spread over the rows.
    pub(super) fn plus(self, work: f64) -> Self {
        Self { total: self.total + work, ..self }
    }

    /// Adds work that precedes the first row.
    pub(super) fn after(self, work: f64) -> Self {
        Self { startup: self.startup + work, total: self.total + work }
    }

    /// For a consumer that reads all rows before it yields one.
    pub(super) fn blocking(self) -> Self {
        Self { startup: self.total, ..self }
    }

    /// The cost of a fraction of the rows.
    pub(super) fn of_first(self, fraction: f64) -> f64 {
        self.startup + (self.total - self.startup) * fraction.min(1.0)
    }
}

/// The work of one scan, before its filters.
pub(super) struct ScanWork {
    /// The rows or index entries in its spans.
    pub(super) rows: f64,
    /// `None` if it reads a whole table or index.
    pub(super) spans: Option<f64>,
    pub(super) source: ColumnSource,
    pub(super) row_bytes: f64,
}

/// Where a scan finds its columns.
pub(super) enum ColumnSource {
    Table,
    Index,
    /// An inverted index leads to the rows, in their order. It usually reads more than one list.
    Terms,
    /// The index leads to the rows. From -1 to 1: how closely its order follows theirs.
    Fetch {
        correlation: f64,
    },
}

impl ScanWork {
    pub(super) fn cost(&self) -> Cost {
        let bytes = (self.row_bytes - NARROW_ROW_BYTES).max(0.0) * SCANNED_BYTE;
        let (requests, each_row) = match self.source {
            ColumnSource::Table => (1.0, bytes),
            ColumnSource::Index => (1.0, 0.0),
            ColumnSource::Terms => (2.0, bytes + SCATTERED_FETCH + SCANNED_ROW),
            ColumnSource::Fetch { correlation } => {
                let saving = correlation.powi(2) * (SCATTERED_FETCH - ADJACENT_FETCH);
                (2.0, bytes + SCATTERED_FETCH - saving)
            }
        };
        let cost =
            Cost::default().after(requests * REQUEST).plus(self.rows * (SCANNED_ROW + each_row));
        match self.spans {
            Some(spans) => cost.plus(spans * SEEK),
            None => cost.after((UNKEYED_ROWS_MIN - self.rows).max(0.0) * SCANNED_ROW),
        }
    }
}

/// Evaluating the expressions for one row.
pub(super) fn evaluation<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> f64 {
    let mut cost = 0.0;
    for expr in exprs {
        expr.walk(&mut |part| match &part.op {
            Op::Routine(_) if part.is_fixed_call() => cost += OPERATION,
            Op::Routine(call) => cost += OPERATION * f64::from(call.routine.cost),
            _ if part.args.is_empty() => {}
            Op::Call(_)
                if part.ty == Type::TSVECTOR && !part.args.iter().any(|arg| arg.ty == part.ty) =>
            {
                cost += PARSED_DOCUMENT;
            }
            Op::Call(function)
                if matches!(
                    function.role(),
                    Some(Role::Search(Similar(_)) | Role::SearchRight(Similar(_)))
                ) =>
            {
                cost += SIMILARITY;
            }
            Op::Call(function) if matches!(function.role(), Some(Role::Distance(_))) => {
                cost += DISTANCE;
            }
            Op::Subquery(_) => cost += SUBQUERY,
            _ => cost += OPERATION,
        });
    }
    cost
}

/// Testing one row. About half of the rows reach each further condition.
pub(super) fn testing<'e>(conditions: impl DoubleEndedIterator<Item = &'e Expr>) -> f64 {
    conditions.rfold(0.0, |later, condition| evaluation([condition]) + later / 2.0)
}

/// Sorting `rows`, of which `held` are in the sorter at a time.
pub(super) fn sort(rows: f64, held: f64) -> f64 {
    rows * (2.0 * ROW + COMPARISON * held.max(2.0).log2() + spilling(held))
}

/// Building a hash table.
pub(super) fn store(rows: f64) -> f64 {
    rows * (STORED_ROW + spilling(rows))
}

/// One search for each of `rows` in a hash table of `stored` rows.
pub(super) fn probe(rows: f64, stored: f64) -> f64 {
    rows * (PROBE + spilling(stored))
}

/// What searches cost in addition if they must keep their order, and so jump about in the file.
pub(super) fn unsorted_probes(rows: f64, stored: f64) -> f64 {
    rows * spilling(stored) * SEARCHED_FILE_ROWS
}

fn spilling(held: f64) -> f64 {
    if held > ROWS_IN_MEMORY { SPILLED_ROW } else { 0.0 }
}
