//! An input that pauses while its consumer yields earlier rows.

use std::mem::take;

use quorate_sql_plan::tree::Node;
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::Row;
use quorate_sql_types::Result;

use super::{Cursor, Demand};
use crate::run::Run;

#[derive(Default)]
pub(super) struct Lookahead {
    cursor: Cursor,
    /// During a pause: the variables as the input has left them.
    saved: Row,
    memory: Reservation,
    repeats_row: bool,
    has_ended: bool,
}

impl Lookahead {
    /// Sets the variables of the next row. Unlike a pull, it may be called again after the end.
    pub(super) async fn next(
        &mut self,
        input: &Node,
        demand: Demand,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        run.state.row.restore(&input.output, self.saved.drain(..));
        if !take(&mut self.repeats_row) && !self.has_ended {
            self.has_ended = !run.pull(input, &mut self.cursor, demand).await?;
        }
        Ok(!self.has_ended)
    }

    /// Lets the consumer overwrite the input's variables until it calls `next`.
    pub(super) fn pause(&mut self, input: &Node, run: &Run<'_>) -> Result<()> {
        if !self.saved.is_empty() {
            return Ok(());
        }
        self.saved = run.state.row.save_after(take(&mut self.saved), &input.output);
        self.memory.resize(row_size(&self.saved), run.host.share())
    }

    /// Pauses, and makes `next` return the current row again.
    pub(super) fn put_back(&mut self, input: &Node, run: &Run<'_>) -> Result<()> {
        self.repeats_row = true;
        self.pause(input, run)
    }
}
