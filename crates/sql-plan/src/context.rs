//! What the planner may know beyond the statement.

use quorate_sql_schema::{Catalog, Table, TableStatistics};
use quorate_sql_types::Value;

use crate::Rules;
use crate::expr::Expr;

/// The facts and settings that decide a plan.
pub trait PlanContext {
    /// They may be old or missing: no result depends on them.
    fn statistics(&self, table: &Table) -> TableStatistics;

    /// The rules that the planner may use.
    fn rules(&self) -> Rules {
        Rules::default()
    }

    /// If present, the planner treats these as constants, and the plan is valid only for them.
    fn parameters(&self) -> Option<&[Value]> {
        None
    }

    /// The present value of a stable expression that reads no row, such as `now() - '1 day'`.
    /// It serves only estimates.
    fn preview(&self, _expr: &Expr) -> Option<Value> {
        None
    }
}

/// For statements that no session plans: only the row counts.
impl PlanContext for Catalog {
    fn statistics(&self, table: &Table) -> TableStatistics {
        TableStatistics { rows: self.row_count(table).map(|rows| rows as f64), sample: None }
    }
}
