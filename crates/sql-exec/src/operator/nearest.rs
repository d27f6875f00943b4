//! Finds the rows that are nearest to a vector. `optimize/nearest.rs` in `sql-plan` explains the plan.

use std::collections::BinaryHeap;

use quorate_sql_plan::tree::{NearestSort, Scan};
use quorate_sql_schema::{DeclaredMethod, FloorSource, Index, Nearest};
use quorate_sql_types::{Result, SqlError, Value};

use super::join::restore_next;
use super::order::{sortable_row, sorter_for};
use super::scan::ScannedTable;
use super::{Cursor, Demand, Pull};
use crate::run::Run;
use crate::spill::Sorter;

/// With a greater limit, the sort reads all rows instead of remembering so many distances.
const DISTANCES_MAX: usize = 1 << 16;
/// The margin of floors with the default settings, in tenths of a standard deviation.
const MARGIN_DEFAULT: f64 = 20.0;
/// What each doubling of the setting adds.
const MARGIN_STEP: f64 = 5.0;
const MARGIN_MIN: f64 = 10.0;

pub(super) async fn sort(
    sorter: &mut Option<Sorter>,
    NearestSort { keys, floor }: &NearestSort,
    pull: Pull<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    let input = pull.input();
    if let Some(sorter) = sorter {
        return restore_next(sorter, input, run);
    }
    let (sorter, mut cursor) = (sorter.insert(sorter_for(keys, pull)), Cursor::default());
    let count = pull.demand.at_most().filter(|count| *count <= DISTANCES_MAX);
    let mut least_distances = BinaryHeap::new();
    while run.pull(input, &mut cursor, count.map_or(Demand::All, Demand::Likely)).await? {
        sorter.push(sortable_row(keys, input, &run.state.row)?, run).await?;
        let Some(count) = count else { continue };
        least_distances.push(run.state.row.get(keys[0].var).clone());
        if least_distances.len() > count {
            least_distances.pop();
        }
        // A later row with the same distance could still win by a further key.
        let floor = run.state.row.get(*floor);
        let is_beyond = |last: &Value| floor > last || floor == last && keys.len() == 1;
        if least_distances.len() == count && least_distances.peek().is_some_and(is_beyond) {
            break;
        }
    }
    sorter.finish(run).await?;
    restore_next(sorter, input, run)
}

/// The order in which a scan wants the rows of this table. `query` is the value of its vector.
pub(super) fn ranking(
    scan: &Scan,
    source: ScannedTable<'_>,
    query: &Value,
    demand: Demand,
    run: &mut Run<'_>,
) -> Result<Nearest> {
    let nearest = scan.nearest.as_ref().expect("only such a scan has a query");
    let index = source.index.map(|place| &source.table.indexes[place]);
    let position = nearest.key.as_var().and_then(|var| scan.vars.position(var));
    let source = match (index.filter(|index| !index.is_primary()), position) {
        (Some(index), _) => FloorSource::Codes { margin_tenths: margin_tenths(index, run)? },
        (None, Some(position)) => FloorSource::Column(source.columns.in_leaf(position)),
        (None, None) => unreachable!("only an index ranks an expression"),
    };
    // A plan for all parameters has guessed the limit.
    let wanted = nearest.wanted.max(demand.likely().unwrap_or(0));
    Ok(Nearest { metric: nearest.metric, query: query.clone(), source, wanted })
}

/// The settings with which users of pgvector buy recall have the same effect here.
fn margin_tenths(index: &Index, run: &mut Run<'_>) -> Result<u8> {
    let (name, default) = match index.declared_method() {
        DeclaredMethod::IvfFlat => ("ivfflat.probes", 1.0),
        _ => ("hnsw.ef_search", 40.0),
    };
    let setting = run.host.setting(name)?.parse::<f64>();
    let setting = setting.map_err(|_| SqlError::internal(format!("{name} is not a number")))?;
    Ok((MARGIN_DEFAULT + MARGIN_STEP * (setting / default).log2()).max(MARGIN_MIN).round() as u8)
}
