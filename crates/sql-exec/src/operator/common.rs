//! The parts of WITH.

use std::collections::HashSet;

use quorate_sql_plan::Timing;
use quorate_sql_plan::expr::Var;
use quorate_sql_plan::tree::{CommonScan, Recursive, With};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::Row;
use quorate_sql_types::Result;

use super::{Cursor, Demand, Pull};
use crate::run::Run;
use crate::{BufferPosition, Hasher, RowBuffer};

/// The rows that a common table has produced so far.
#[derive(Default)]
pub(crate) struct CommonRows {
    rows: RowBuffer,
    source: Cursor,
    is_complete: bool,
}

pub(super) async fn scan(
    position: &mut BufferPosition,
    scan: &CommonScan,
    demand: Demand,
    run: &mut Run<'_>,
) -> Result<bool> {
    loop {
        let table = run.state.stores.make().common_tables.entry(scan.table).or_default();
        if let Some(row) = table.rows.next(position)? {
            run.state.row.load(scan.vars, row);
            return Ok(true);
        }
        if table.is_complete || !produce(scan.table, demand.loose(), run).await? {
            return Ok(false);
        }
    }
}

/// Adds one row to a table, and returns false at its end.
async fn produce(id: usize, demand: Demand, run: &mut Run<'_>) -> Result<bool> {
    let tree = run.plan.common_tables[id].tree.as_ref().expect("a table in use is planned");
    let mut table = run.state.stores.make().common_tables.remove(&id).unwrap_or_default();
    let has_row = !table.is_complete && run.pull(&tree.root, &mut table.source, demand).await?;
    if has_row {
        table.rows.add(run.values(&tree.outputs).await?, run)?;
    } else {
        (table.is_complete, table.source) = (true, Cursor::default());
    }
    run.state.stores.make().common_tables.insert(id, table);
    Ok(has_row)
}

/// Runs the changes that have this timing.
pub(crate) async fn complete_all(timing: Timing, run: &mut Run<'_>) -> Result<()> {
    let count = run.plan.common_tables.len();
    for step in 0..count {
        // PostgreSQL runs the changes without readers from the last to the first.
        let id = if timing == Timing::After { count - 1 - step } else { step };
        while run.plan.common_tables[id].timing == timing && produce(id, Demand::All, run).await? {}
    }
    Ok(())
}

fn replace(id: usize, generation: Var, table: CommonRows, run: &mut Run<'_>) {
    run.state.stores.make().common_tables.insert(id, table.into());
    run.state.generations += 1;
    run.state.row.set(generation, run.state.generations.into());
}

pub(super) async fn reset(
    input: &mut Cursor,
    with: &With,
    pull: Pull<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    if !input.is_started {
        run.define(&with.parameters).await?;
        replace(with.table, with.generation, CommonRows::default(), run);
    }
    run.pull(pull.input(), input, pull.demand).await
}

/// A recursive query.
#[derive(Default)]
pub(super) struct Rounds {
    /// 0 for the first term, and then 1.
    term: usize,
    input: Cursor,
    /// The rows of this round, which the next will read.
    found: RowBuffer,
    /// For UNION without ALL. It is searched while it grows, so it cannot spill.
    seen: HashSet<Row, Hasher>,
    memory: Reservation,
}

impl Rounds {
    pub(super) async fn next(
        &mut self,
        recursive: &Recursive,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        loop {
            while run
                .pull(&pull.node.inputs[self.term], &mut self.input, pull.demand.loose())
                .await?
            {
                let row = run.state.row.slice(recursive.vars).to_vec();
                if let Some(columns) = &recursive.distinct {
                    let key = columns.iter().zip(&row).map(|(column, value)| column.apply(value));
                    let key: Row = key.collect::<Result<_>>()?;
                    let bytes = row_size(&key);
                    if !self.seen.insert(key) {
                        continue;
                    }
                    self.memory.grow(bytes, run.host.share())?;
                }
                return self.found.add(row, run).map(|()| true);
            }
            if self.found.is_empty() {
                return Ok(false);
            }
            let working = CommonRows {
                rows: std::mem::take(&mut self.found),
                source: Cursor::default(),
                is_complete: true,
            };
            replace(recursive.working_table, recursive.generation, working, run);
            (self.term, self.input) = (1, Cursor::default());
        }
    }
}
