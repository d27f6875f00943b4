//! Runs a plan that reads or changes at most one row, without its tree of operators.
//!
//! Only the search for the row is its own. Policies are among the plan's conditions, and a change takes the
//! same path as any other.

use quorate_sql_plan::{KeyAccess, KeySearch};
use quorate_sql_schema::IndexedRow;
use quorate_sql_types::Result;

use super::scan::{self, Source};
use super::{Cursor, Demand, change};
use crate::run::Run;

/// Sets the variables of the plan's only row. Returns false if it has none.
pub(crate) async fn run(access: KeyAccess<'_>, run: &mut Run<'_>) -> Result<bool> {
    match access {
        KeyAccess::Get(search) => by_primary_key(search, run).await,
        KeyAccess::GetByIndex(search) => by_index(search, run).await,
        KeyAccess::Change(change, search) => {
            Box::pin(change::apply_by_key(change, search, run)).await
        }
    }
}

/// Finds the row, and locks it if the plan says so.
pub(super) async fn by_primary_key(search: KeySearch<'_>, run: &mut Run<'_>) -> Result<bool> {
    let KeySearch { scan, conditions } = search;
    Ok(scan::point(scan, Source::of(scan), run).await?
        && (conditions.is_empty() || run.holds(conditions).await?))
}

async fn by_index(search: KeySearch<'_>, run: &mut Run<'_>) -> Result<bool> {
    let KeySearch { scan, conditions } = search;
    let Some(key) = scan::key_of_point(scan, run).await? else { return Ok(false) };
    let index = scan.index.expect("it names an entry");
    match run.storage.get_by_index(&scan.table, index, &key, &scan.columns).await? {
        IndexedRow::Found(row) => {
            run.state.row.load(scan.vars, row);
            Ok(run.holds(&scan.filter).await? && run.holds(conditions).await?)
        }
        IndexedRow::Absent => Ok(false),
        IndexedRow::NeedsScan => {
            let root = &run.plan.main.root;
            run.pull(root, &mut Cursor::default(), Demand::All).await
        }
    }
}
