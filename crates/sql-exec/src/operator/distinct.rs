//! Removes duplicates.

use std::collections::HashSet;

use quorate_sql_plan::expr::Expr;
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::Row;
use quorate_sql_types::Result;

use super::{Cursor, Pull};
use crate::Hasher;
use crate::run::Run;
use crate::spill::Sorter;

/// Yields a new key at once while it has the memory to remember it. Later new keys are sorted.
#[derive(Default)]
pub(super) struct Seen {
    input: Cursor,
    keys: HashSet<Row, Hasher>,
    memory: Reservation,
    overflow: Option<Box<Sorter>>,
}

impl Seen {
    pub(super) async fn next(
        &mut self,
        keys: &[Expr],
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        let input = pull.input();
        if self.overflow.is_none() {
            while run.pull(input, &mut self.input, pull.demand.loose()).await? {
                let key = run.values(keys).await?;
                if self.keys.contains(&key) {
                    continue;
                }
                if self.overflow.is_none() && !run.host.should_spill(&self.memory) {
                    self.memory.grow(row_size(&key), run.host.share())?;
                    self.keys.insert(key);
                    return Ok(true);
                }
                let overflow =
                    self.overflow.get_or_insert_with(|| Sorter::by_first(keys.len()).into());
                overflow.push(run.state.row.save_after(key, &input.output), run).await?;
            }
            *self = Self { overflow: self.overflow.take(), ..Self::default() };
            if let Some(overflow) = &mut self.overflow {
                overflow.finish(run).await?;
            }
        }
        let Some(overflow) = &mut self.overflow else { return Ok(false) };
        let Some(row) = overflow.next()? else { return Ok(false) };
        while overflow.next_with(&row[..keys.len()])?.is_some() {
            run.pace().await;
        }
        run.state.row.restore(&input.output, row);
        Ok(true)
    }
}

/// For an input in which equal keys are adjacent.
#[derive(Default)]
pub(super) struct Runs {
    input: Cursor,
    last: Option<Row>,
}

impl Runs {
    pub(super) async fn next(
        &mut self,
        keys: &[Expr],
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        while run.pull(pull.input(), &mut self.input, pull.demand.loose()).await? {
            let key = Some(run.values(keys).await?);
            if key != self.last {
                self.last = key;
                return Ok(true);
            }
        }
        Ok(false)
    }
}
