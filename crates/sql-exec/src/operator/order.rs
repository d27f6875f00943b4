//! ORDER BY and LIMIT.

use quorate_sql_plan::expr::Expr;
use quorate_sql_plan::tree::{Limit, SortKey};
use quorate_sql_schema::Row;
use quorate_sql_types::{Result, SqlError, SqlState};

use super::join::restore_next;
use super::{Cursor, Demand, Pull};
use crate::run::Run;
use crate::spill::{SortColumn, Sorter};

pub(super) async fn sort(
    sorter: &mut Option<Sorter>,
    keys: &[SortKey],
    pull: Pull<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    let input = pull.input();
    if let Some(sorter) = sorter {
        return restore_next(sorter, input, run);
    }
    // A stored row begins with the collated copies of its keys, and goes on with its variables.
    let collated = Vec::from_iter(keys.iter().filter(|key| !key.collating.is_bytewise()));
    let columns = keys.iter().map(|key| {
        let plain = || {
            collated.len()
                + input.output.binary_search(&key.var).expect("the input supplies each key")
        };
        let place = collated.iter().position(|other| *other == key).unwrap_or_else(plain);
        SortColumn { place, order: key.order }
    });
    let sorter = sorter.insert(Sorter::new(columns.collect(), pull.demand.at_most()));
    let mut cursor = Cursor::default();
    while run.pull(input, &mut cursor, Demand::All).await? {
        let row = &run.state.row;
        let copies = collated.iter().map(|key| key.collating.apply(row.get(key.var)));
        let stored = row.save_after(copies.collect::<Result<_>>()?, &input.output);
        sorter.push(stored, run).await?;
    }
    sorter.finish(run).await?;
    restore_next(sorter, input, run)
}

#[derive(Default)]
pub(super) struct Limiting {
    input: Cursor,
    to_skip: usize,
    /// `None` without a limit.
    remaining: Option<usize>,
    /// For WITH TIES: the keys of the last row within the limit.
    last: Option<Row>,
}

impl Limiting {
    pub(super) async fn next(
        &mut self,
        limit: &Limit,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        if !self.input.is_started {
            let offset = count(
                &limit.offset,
                "OFFSET",
                SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
                run,
            );
            self.to_skip = offset.await?.unwrap_or(0);
            self.remaining =
                count(&limit.count, "LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, run)
                    .await?;
        }
        if self.remaining == Some(0) {
            let Some(last) = &self.last else { return Ok(false) };
            let has_row = run.pull(pull.input(), &mut self.input, Demand::Likely(1)).await?;
            return Ok(has_row && run.values(&limit.ties).await? == *last);
        }
        loop {
            let demand = match self.remaining.map(|rows| rows.saturating_add(self.to_skip)) {
                Some(rows) if limit.ties.is_empty() => Demand::AtMost(rows),
                Some(rows) => Demand::Likely(rows),
                None => pull.demand.loose(),
            };
            if !run.pull(pull.input(), &mut self.input, demand).await? {
                return Ok(false);
            }
            let Some(to_skip) = self.to_skip.checked_sub(1) else { break };
            self.to_skip = to_skip;
        }
        self.remaining = self.remaining.map(|rows| rows - 1);
        if self.remaining == Some(0) && !limit.ties.is_empty() {
            self.last = Some(run.values(&limit.ties).await?);
        }
        Ok(true)
    }
}

async fn count(
    expr: &Expr,
    clause: &str,
    code: SqlState,
    run: &mut Run<'_>,
) -> Result<Option<usize>> {
    let count = run.value(expr).await?.as_int().map(usize::try_from).transpose();
    count.map_err(|_| SqlError::new(code, format!("{clause} must not be negative")))
}
