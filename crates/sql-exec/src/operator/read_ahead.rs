//! Caches that fill in batches, and the operator that announces their next keys.

use std::collections::VecDeque;

use quorate_sql_plan::expr::Var;
use quorate_sql_plan::tree::{Announcement, Cache};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::Row;
use quorate_sql_types::Result;

use super::batch::Batch;
use super::lookup::{Keyed, Lookup, Upcoming};
use super::{Cursor, Pull};
use crate::BATCH_ROWS_MAX;
use crate::run::Run;

/// Older announcements give way beyond this number, or if memory is short.
const ANNOUNCED_MAX: usize = 8 * BATCH_ROWS_MAX;

#[derive(Default)]
pub(crate) struct BatchCache {
    lookup: Lookup,
    vars: Vec<Var>,
    /// Values of `vars` for which later runs will probably ask.
    announced: VecDeque<Row>,
    memory: Reservation,
}

/// Yields the next row of the input, and announces each new batch.
pub(super) async fn next(
    batch: &mut Batch,
    announcements: &[Announcement],
    pull: Pull<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    let input = pull.input();
    if batch.rows.is_empty() && Box::pin(batch.fill_growing(input, pull.demand, run)).await? {
        for Announcement { cache, values } in announcements {
            let sources = values.iter().map(|value| {
                let var = value.expr.as_var().expect("only variables are announced");
                input.output.binary_search(&var).expect("the input supplies them")
            });
            let sources = Vec::from_iter(sources);
            let cache = run.state.stores.make().batch_caches.entry(*cache).or_default();
            let vars = Vec::from_iter(values.iter().map(|value| value.var));
            if cache.vars != vars
                || cache.announced.len() >= ANNOUNCED_MAX
                || cache.memory.is_full_batch(run.host.share())
            {
                (cache.vars, cache.announced, cache.memory) =
                    (vars, VecDeque::new(), Reservation::default());
            }
            for row in &batch.rows {
                let row = Row::from_iter(sources.iter().map(|&place| row[place].clone()));
                cache.memory.grow(row_size(&row), run.host.share())?;
                cache.announced.push_back(row);
            }
        }
    }
    Ok(batch.advance(input, run))
}

/// Yields the cache's next row for the current outer row.
pub(super) async fn replay(
    cursor: &mut Cursor,
    cache: &Cache,
    pull: Pull<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    let keyed = Keyed { input: pull.input(), keys: &cache.keys, demand: pull.demand };
    let mut state = run.state.stores.make().batch_caches.remove(&pull.node.id).unwrap_or_default();
    if cursor.start() {
        let probe = run.values(&cache.keys.probe).await?;
        if !state.lookup.search(&probe, &cache.keys) {
            Box::pin(state.read(probe, keyed, run)).await?;
        }
    }
    let has_row = state.lookup.advance(keyed, run).await?;
    run.state.stores.make().batch_caches.insert(pull.node.id, state);
    Ok(has_row)
}

impl BatchCache {
    async fn read(&mut self, probe: Row, keyed: Keyed<'_>, run: &mut Run<'_>) -> Result<()> {
        let current = run.state.row.save(&self.vars);
        // Runs usually come in the announced order. If one batch can serve all, no order is needed.
        let passed = match self.announced.iter().position(|row| *row == current) {
            Some(1..) if self.announced.len() < self.lookup.keys_max() => 0,
            Some(place) => place + 1,
            None => 0,
        };
        self.forget(passed, run)?;
        let upcoming = Upcoming { vars: &self.vars, rows: &self.announced };
        let served = self.lookup.read(probe, keyed, upcoming, run).await?;
        self.forget(served, run)
    }

    fn forget(&mut self, count: usize, run: &Run<'_>) -> Result<()> {
        let bytes: usize = self.announced.drain(..count).map(|row| row_size(&row)).sum();
        self.memory.resize(self.memory.bytes() - bytes, run.host.share())
    }
}
