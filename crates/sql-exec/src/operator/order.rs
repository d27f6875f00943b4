//! ORDER BY and LIMIT.

use quorate_sql_plan::expr::Expr;
use quorate_sql_plan::tree::{IncrementalSort, Kind, Limit, Node, SortKey};
use quorate_sql_schema::Row;
use quorate_sql_types::{Result, SqlError, SqlState};

use super::join::restore_next;
use super::lookahead::Lookahead;
use super::{Cursor, Demand, Pull};
use crate::run::{Run, Variables};
use crate::spill::{SortColumn, Sorter};

/// An incremental sort takes small groups together, until it has this many rows.
const SORTED_ROWS_MIN: usize = 32;

/// Sorts the results of [`sortable_row`].
pub(super) fn sorter_for(keys: &[SortKey], pull: Pull<'_>) -> Sorter {
    let columns = keys.iter().map(|key| {
        let plain = || {
            let place = pull.input().output.binary_search(&key.var);
            collated(keys).count() + place.expect("the input supplies each key")
        };
        let place = collated(keys).position(|other| other == key).unwrap_or_else(plain);
        SortColumn { place, order: key.order }
    });
    Sorter::new(columns.collect(), pull.demand.at_most())
}

fn collated(keys: &[SortKey]) -> impl Iterator<Item = &SortKey> {
    keys.iter().filter(|key| !key.collating.is_bytewise())
}

/// The current values of the keys, in a form that compares by their collations.
pub(super) fn key_values<'a>(
    keys: impl IntoIterator<Item = &'a SortKey>,
    row: &Variables,
) -> Result<Row> {
    keys.into_iter().map(|key| key.collating.apply(row.get(key.var))).collect()
}

/// The collated copies of the keys, and then the input's variables.
pub(super) fn sortable_row(keys: &[SortKey], input: &Node, row: &Variables) -> Result<Row> {
    Ok(row.save_after(key_values(collated(keys), row)?, &input.output))
}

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
    let (sorter, mut cursor) = (sorter.insert(sorter_for(keys, pull)), Cursor::default());
    let demand = match (&input.kind, pull.demand.at_most()) {
        (Kind::Scan(_), Some(count)) => Demand::FirstSorted(count),
        _ => Demand::All,
    };
    while run.pull(input, &mut cursor, demand).await? {
        sorter.push(sortable_row(keys, input, &run.state.row)?, run).await?;
    }
    sorter.finish(run).await?;
    restore_next(sorter, input, run)
}

/// Sorts a few groups at a time. The rows of a group are equal in the presorted keys.
#[derive(Default)]
pub(super) struct PartialSorting {
    input: Lookahead,
    sorter: Sorter,
}

impl PartialSorting {
    pub(super) async fn next(
        &mut self,
        sort: &IncrementalSort,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        if self.sorter.peek().is_none() {
            Box::pin(self.read_groups(sort, pull, run)).await?;
        }
        restore_next(&mut self.sorter, pull.input(), run)
    }

    async fn read_groups(
        &mut self,
        IncrementalSort { keys, presorted }: &IncrementalSort,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<()> {
        let (input, demand) = (pull.input(), pull.demand.ahead(1.0));
        self.sorter = sorter_for(keys, pull);
        let rows_min = pull.demand.batch_rows().min(SORTED_ROWS_MIN);
        let (mut count, mut last_group) = (0, None);
        while self.input.next(input, demand, run).await? {
            count += 1;
            if count >= rows_min {
                let group = key_values(&keys[..*presorted], &run.state.row)?;
                if last_group.as_ref().is_some_and(|last| *last != group) {
                    self.input.put_back(input, run)?;
                    break;
                }
                last_group = Some(group);
            }
            self.sorter.push(sortable_row(keys, input, &run.state.row)?, run).await?;
        }
        self.sorter.finish(run).await
    }
}

#[derive(Default)]
pub(super) struct Limiting {
    pub(super) input: Cursor,
    to_skip: usize,
    /// `None` without a limit.
    pub(super) remaining: Option<usize>,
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
                Some(rows) if limit.ties.is_empty() => {
                    let likely =
                        pull.demand.likely().map(|wanted| wanted.saturating_add(self.to_skip));
                    Demand::capped(likely, rows)
                }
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
