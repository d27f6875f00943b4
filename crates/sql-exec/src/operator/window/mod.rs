//! Window functions. The operator stores one partition, and then yields its rows.
//!
//! A stored row has the number of its group and the frame's key. For each call, the result of its
//! FILTER and its arguments follow. The input's variables come last.

mod aggregate;
mod frame;
mod function;

use quorate_sql_plan::tree::{Node, Window};
use quorate_sql_schema::Row;
use quorate_sql_types::{Result, Value};

use self::frame::Framing;
use self::function::Calling;
use super::{Cursor, Demand, Pull};
use crate::run::Run;
use crate::spill::{Finger, RowArray};

const GROUP: usize = 0;
const KEY: usize = 1;

#[derive(Default)]
pub(super) struct Windowing {
    input: Cursor,
    /// The distances of the frame's edges.
    distances: [Value; 2],
    /// The variables of the next partition's first row, as the input has left them.
    suspended: Option<Row>,
    partition: Partition,
}

#[derive(Default)]
struct Partition {
    rows: RowArray,
    yielded: usize,
    finger: Finger,
    framing: Framing,
    calls: Vec<Calling>,
}

impl Windowing {
    pub(super) async fn next(
        &mut self,
        window: &Window,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        let input = pull.input();
        if self.partition.yielded == self.partition.rows.count()
            && !Box::pin(self.read(window, input, run)).await?
        {
            return Ok(false);
        }
        let Partition { rows, yielded, finger, framing, calls } = &mut self.partition;
        let row = rows.get(*yielded, finger)?.clone();
        let place =
            framing.advance(*yielded, &row, &window.frame, &self.distances, rows, run).await?;
        for (calling, call) in calls.iter_mut().zip(&window.calls) {
            let value = calling.value(&row, &place, rows, run).await?;
            run.state.row.set(call.var, value);
        }
        run.state.row.restore(&input.output, row);
        *yielded += 1;
        Ok(true)
    }

    /// Stores the next partition, and returns false if there is none.
    async fn read(&mut self, window: &Window, input: &Node, run: &mut Run<'_>) -> Result<bool> {
        let is_first = std::mem::take(&mut self.partition).rows.count() == 0;
        if is_first {
            self.distances = frame::distances(&window.frame, run).await?;
        }
        match self.suspended.take() {
            Some(row) => run.state.row.restore(&input.output, row),
            None if is_first && run.pull(input, &mut self.input, Demand::All).await? => {}
            None => return Ok(false),
        }
        let mut filter = KEY + 1;
        for call in &window.calls {
            let end = filter + 1 + call.args.len();
            self.partition.calls.push(Calling::new(call.spec.function, filter..end)?);
            filter = end;
        }
        let (partition, mut order, mut group) = (run.values(&window.partition).await?, None, 0);
        loop {
            let previous = order.replace(run.values(&window.order).await?);
            group += i64::from(previous != order);
            let mut row = vec![group.into(), run.value(&window.frame.key).await?];
            for call in &window.calls {
                let counts = run.holds(&call.filter).await?;
                row.push(counts.into());
                if counts {
                    run.append_values(&call.args, &mut row).await?;
                } else {
                    row.resize(row.len() + call.args.len(), Value::Null);
                }
            }
            self.partition.rows.push(run.state.row.save_after(row, &input.output), run)?;
            if !run.pull(input, &mut self.input, Demand::All).await? {
                return Ok(true);
            }
            if run.values(&window.partition).await? != partition {
                self.suspended = Some(run.state.row.save(&input.output));
                return Ok(true);
            }
        }
    }
}
