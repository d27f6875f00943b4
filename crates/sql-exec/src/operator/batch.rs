//! Reads ahead, so that one message can serve many rows.

use std::collections::VecDeque;

use quorate_sql_plan::expr::Var;
use quorate_sql_plan::tree::Node;
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::Row;
use quorate_sql_types::Result;

use super::{Cursor, Demand};
use crate::BATCH_ROWS_MAX;
use crate::run::Run;

const GROWTH: usize = 4;

#[derive(Default)]
pub(super) struct Batch {
    /// The saved output of the input.
    pub(super) rows: VecDeque<Row>,
    pub(super) memory: Reservation,
    input: Cursor,
    is_last: bool,
    /// The variables as the input has left them.
    suspended: Row,
    /// The size of the last growing batch.
    rows_max: usize,
}

impl Batch {
    /// Reads the next batch, and returns whether it has a row. `overwritten` lists all variables
    /// of the input that the caller sets between two calls, including its output.
    pub(super) async fn fill(
        &mut self,
        input: &Node,
        overwritten: &[Var],
        demand: Demand,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        self.read(input, overwritten, demand.loose(), run).await
    }

    /// Under a LIMIT, the first batch is small, and each that does not suffice is followed by a
    /// larger one, unless needless rows would have effects. The caller sets only the input's output.
    pub(super) async fn fill_growing(
        &mut self,
        input: &Node,
        demand: Demand,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        let grown = (GROWTH * self.rows_max).min(BATCH_ROWS_MAX);
        let grows = grown > demand.batch_rows() && !input.has_effects();
        self.rows_max = if grows { grown } else { demand.batch_rows() };
        let demand = match demand {
            Demand::Likely(_) => Demand::Likely(self.rows_max),
            Demand::Capped { at_most, .. } => Demand::capped(Some(self.rows_max), at_most),
            Demand::All | Demand::AtMost(_) | Demand::FirstSorted(_) => demand,
        };
        self.read(input, &input.output, demand, run).await
    }

    async fn read(
        &mut self,
        input: &Node,
        overwritten: &[Var],
        demand: Demand,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        run.state.row.restore(overwritten, self.suspended.drain(..));
        self.memory = Reservation::default();
        while !self.is_last {
            if self.rows.len() == demand.batch_rows()
                || self.memory.is_full_batch(run.host.share())
                || self.memory.bytes() >= run.host.work_mem().max(1)
            {
                self.suspended = run.state.row.save(overwritten);
                break;
            }
            let mut rest = demand.less(self.rows.len());
            if let Some(rows) = demand.at_most() {
                rest = Demand::capped(rest.likely(), rows - self.rows.len());
            }
            self.is_last = !run.pull(input, &mut self.input, rest).await?;
            if !self.is_last {
                let row = run.state.row.save(&input.output);
                self.memory.grow(row_size(&row), run.host.share())?;
                self.rows.push_back(row);
            }
        }
        Ok(!self.rows.is_empty())
    }

    /// Restores the batch's next row, if there is one.
    pub(super) fn advance(&mut self, input: &Node, run: &mut Run<'_>) -> bool {
        self.rows.pop_front().map(|row| run.state.row.restore(&input.output, row)).is_some()
    }
}
