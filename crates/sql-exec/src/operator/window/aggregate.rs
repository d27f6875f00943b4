//! Aggregates over a frame that moves.
//!
//! An aggregate whose states merge needs no inverse. Each part of the frame is a queue of two
//! stacks: new rows enter one running state, and each older row has the state from itself to the
//! first new row. When the older rows run out, the new ones replace them. So each row is read twice.
//!
//! Any other aggregate starts again whenever a row leaves the frame. For floats, only that gives
//! the rounding of PostgreSQL.

use std::ops::Range;
use std::sync::Arc;

use quorate_sql_functions::{AggregateState, Function};
use quorate_sql_plan::expr::Reduction;
use quorate_sql_resources::Reservation;
use quorate_sql_types::{Result, Value};

use crate::operator::aggregate::tracked;
use crate::operator::reduction::Reducing;
use crate::run::Run;
use crate::spill::{Finger, RowArray};

pub(super) struct Aggregating {
    function: Function,
    /// Those of the filter and the arguments in a stored row.
    columns: Range<usize>,
    queues: Vec<Queue>,
    /// The frame of the last row, and its result.
    frame: [Range<usize>; 3],
    result: Value,
}

struct Queue {
    newer: Range<usize>,
    running: Running,
    /// Row `n` is the partial result of the `n + 1` rows before the newer ones.
    older: RowArray,
    older_finger: Finger,
}

struct Running {
    empty: AggregateState,
    state: AggregateState,
    columns: Range<usize>,
    finger: Finger,
    memory: Reservation,
}

impl Aggregating {
    pub(super) fn new(function: Function, columns: Range<usize>) -> Result<Self> {
        let result = function.aggregate()?.finish()?;
        Ok(Self { function, columns, queues: Vec::new(), frame: Default::default(), result })
    }

    pub(super) async fn value(
        &mut self,
        frame: &[Range<usize>; 3],
        rows: &mut RowArray,
        run: &mut Run<'_>,
    ) -> Result<Value> {
        if *frame == self.frame {
            return Ok(self.result.clone());
        }
        let parts = frame.iter().cloned().enumerate().filter(|(_, part)| !part.is_empty());
        self.result = if self.function.can_merge() {
            let mut total = self.function.aggregate()?;
            for (place, part) in parts {
                self.queue(place)?.slide(part, &mut total, rows, run).await?;
            }
            total.finish()?
        } else {
            let seen = reusable_end(&self.frame, frame);
            let running = &mut self.queue(0)?.running;
            if seen == 0 {
                running.reset();
            }
            for (_, part) in parts {
                running.add(part.start.max(seen)..part.end, rows, run).await?;
            }
            running.state.finish()?
        };
        run.state.steps += self.result.memory_size() / size_of::<Value>();
        self.frame = frame.clone();
        Ok(self.result.clone())
    }

    fn queue(&mut self, place: usize) -> Result<&mut Queue> {
        while self.queues.len() <= place {
            let (empty, columns) = (self.function.aggregate()?, self.columns.clone());
            let (finger, memory, older, older_finger) = Default::default();
            let running = Running { state: empty.clone(), empty, columns, finger, memory };
            self.queues.push(Queue { newer: 0..0, running, older, older_finger });
        }
        Ok(&mut self.queues[place])
    }
}

impl Queue {
    /// Moves forward to these rows, and merges them into `total`.
    async fn slide(
        &mut self,
        part: Range<usize>,
        total: &mut AggregateState,
        rows: &mut RowArray,
        run: &mut Run<'_>,
    ) -> Result<()> {
        if part.start > self.newer.start {
            (self.older, self.older_finger) = Default::default();
            let mut later = self.running.empty.partial();
            for number in part.clone().rev() {
                self.running.reset();
                self.running.add(number..number + 1, rows, run).await?;
                self.running.state.merge(&later)?;
                later = self.running.state.partial();
                self.older.add(vec![later.clone()], run)?;
            }
            self.running.reset();
            self.newer = part.end..part.end;
        }
        self.running.add(self.newer.end..part.end, rows, run).await?;
        self.newer.end = part.end;
        if let Some(number) = (self.newer.start - part.start).checked_sub(1) {
            total.merge(&self.older.get(number, &mut self.older_finger)?[0])?;
        }
        total.merge(&self.running.state.partial())
    }
}

impl Running {
    fn reset(&mut self) {
        (self.state, self.memory) = (self.empty.clone(), Reservation::default());
    }

    async fn add(
        &mut self,
        numbers: Range<usize>,
        rows: &mut RowArray,
        run: &mut Run<'_>,
    ) -> Result<()> {
        for number in numbers {
            let row = rows.get(number, &mut self.finger)?;
            if let [Value::Bool(true), arguments @ ..] = &row[self.columns.clone()] {
                tracked(&mut self.state, &mut self.memory, run.host, |state| {
                    state.update(arguments, run.host)
                })?;
            }
            run.pace().await;
        }
        Ok(())
    }
}

/// The end of the last frame if the next one only adds rows to it, and otherwise 0.
fn reusable_end(last: &[Range<usize>; 3], next: &[Range<usize>; 3]) -> usize {
    let only_grows = last[0].start == next[0].start && last[1..].iter().all(Range::is_empty);
    if only_grows { last[0].end } else { 0 }
}

/// The states of a user's aggregate never merge.
pub(super) struct UserAggregating {
    state: Reducing,
    columns: Range<usize>,
    finger: Finger,
    memory: Reservation,
    /// The frame of the last row, and its result.
    frame: [Range<usize>; 3],
    result: Option<Value>,
}

impl UserAggregating {
    pub(super) fn new(reduction: &Arc<Reduction>, columns: Range<usize>) -> Self {
        let (finger, memory, frame) = Default::default();
        Self { state: Reducing::new(reduction), columns, finger, memory, frame, result: None }
    }

    pub(super) async fn value(
        &mut self,
        frame: &[Range<usize>; 3],
        rows: &mut RowArray,
        run: &mut Run<'_>,
    ) -> Result<Value> {
        if let Some(result) = self.result.as_ref().filter(|_| *frame == self.frame) {
            return Ok(result.clone());
        }
        let seen = reusable_end(&self.frame, frame);
        if seen == 0 {
            self.state.reset();
            self.memory = Reservation::default();
        }
        for part in frame {
            for number in part.start.max(seen)..part.end {
                let row = rows.get(number, &mut self.finger)?;
                if let [Value::Bool(true), arguments @ ..] = &row[self.columns.clone()] {
                    self.state.add(arguments, &mut self.memory, run).await?;
                }
                run.pace().await;
            }
        }
        self.frame = frame.clone();
        Ok(self.result.insert(self.state.finish(run).await?).clone())
    }
}
