//! Reads the rows of a partition when they are needed.

use std::mem::take;

use quorate_sql_plan::tree::{Node, Window};
use quorate_sql_schema::Row;
use quorate_sql_types::{Result, Value};

use super::KEY;
use crate::operator::Demand;
use crate::operator::lookahead::Lookahead;
use crate::run::Run;
use crate::spill::RowArray;

/// How far the input has been read.
#[derive(Default)]
pub(super) struct Reading {
    input: Lookahead,
    stored: RowArray,
    is_complete: bool,
    /// The values of PARTITION BY, and then those of ORDER BY, in the last stored row.
    last_keys: Row,
    /// The same for the row after it.
    keys: Row,
    group: i64,
}

/// The current partition, during one pull.
pub(super) struct Partition<'a> {
    pub(super) reading: &'a mut Reading,
    pub(super) window: &'a Window,
    pub(super) input: &'a Node,
    pub(super) demand: Demand,
}

impl Partition<'_> {
    /// The rows that have been read so far.
    pub(super) fn stored(&mut self) -> &mut RowArray {
        &mut self.reading.stored
    }

    pub(super) fn is_complete(&self) -> bool {
        self.reading.is_complete
    }

    /// Whether the row exists. If so, it is stored afterwards.
    pub(super) async fn has(&mut self, number: usize, run: &mut Run<'_>) -> Result<bool> {
        Ok(number < self.count_up_to(number.saturating_add(1), run).await?)
    }

    /// Stores and counts the first rows.
    pub(super) async fn count_up_to(&mut self, limit: usize, run: &mut Run<'_>) -> Result<usize> {
        while self.stored().count() < limit && !self.is_complete() {
            self.reading.is_complete = !Box::pin(self.read_row(run)).await?;
        }
        Ok(self.stored().count().min(limit))
    }

    /// Leaves a complete partition.
    pub(super) fn start_next(&mut self) {
        *self.reading = Reading { input: take(&mut self.reading.input), ..Reading::default() };
    }

    /// Sets the input's variables to those of a stored row.
    pub(super) fn restore(&mut self, row: Row, run: &mut Run<'_>) -> Result<()> {
        self.reading.input.pause(self.input, run)?;
        run.state.row.restore(&self.input.output, row);
        Ok(())
    }

    /// Returns false at the end of the partition.
    async fn read_row(&mut self, run: &mut Run<'_>) -> Result<bool> {
        let Window { partition, order, frame, calls } = self.window;
        let Reading { input, stored, last_keys, keys, group, .. } = &mut *self.reading;
        if !input.next(self.input, self.demand, run).await? {
            return Ok(false);
        }
        let is_first = stored.count() == 0;
        keys.clear();
        run.append_values(partition, keys).await?;
        if !is_first && !last_keys.starts_with(keys) {
            return input.put_back(self.input, run).map(|()| false);
        }
        run.append_values(order, keys).await?;
        *group += i64::from(is_first || keys != last_keys);
        std::mem::swap(keys, last_keys);

        let call_columns: usize = calls.iter().map(|call| 1 + call.args.len()).sum();
        let mut row = Row::with_capacity(KEY + 1 + call_columns + self.input.output.len());
        row.extend([Value::Int(*group), run.value(&frame.key).await?]);
        for call in calls {
            let counts = run.holds(&call.filter).await?;
            row.push(counts.into());
            if counts {
                run.append_values(&call.args, &mut row).await?;
            } else {
                row.resize(row.len() + call.args.len(), Value::Null);
            }
        }
        stored.add(run.state.row.save_after(row, &self.input.output), run).map(|()| true)
    }
}
