//! Window functions. The operator stores the rows of one partition, and reads only as far ahead as
//! its functions need.
//!
//! A stored row has the number of its group and the frame's key. For each call, the result of its
//! FILTER and its arguments follow. The input's variables come last.

mod aggregate;
mod frame;
mod function;
mod partition;

use quorate_sql_plan::tree::Window;
use quorate_sql_types::{Result, Value};

use self::frame::Framing;
use self::function::{Calling, Reach};
use self::partition::{Partition, Reading};
use super::{Demand, Pull};
use crate::run::Run;
use crate::spill::Finger;

const GROUP: usize = 0;
const KEY: usize = 1;

#[derive(Default)]
pub(super) struct Windowing {
    reading: Reading,
    /// The distances of the frame's edges. `None` before the first row.
    distances: Option<[Value; 2]>,
    /// The greatest of all calls.
    reach: Reach,
    progress: Progress,
}

/// The state within one partition.
#[derive(Default)]
struct Progress {
    yielded: usize,
    finger: Finger,
    framing: Framing,
    calls: Vec<Calling>,
}

impl Progress {
    fn new(window: &Window) -> Result<Self> {
        let (mut progress, mut filter) = (Self::default(), KEY + 1);
        for call in &window.calls {
            let end = filter + 1 + call.args.len();
            progress.calls.push(Calling::new(&call.spec.function, filter..end)?);
            filter = end;
        }
        Ok(progress)
    }
}

impl Windowing {
    pub(super) async fn next(
        &mut self,
        window: &Window,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        let distances = match &mut self.distances {
            Some(distances) => distances,
            none => {
                (self.reach, self.progress) = (Reach::of(window), Progress::new(window)?);
                none.insert(Box::pin(frame::distances(&window.frame, run)).await?)
            }
        };
        let demand = match self.reach {
            Reach::CurrentRow => pull.demand,
            Reach::Partition if window.partition.is_empty() => Demand::All,
            _ => pull.demand.ahead(1.0),
        };
        let rows =
            &mut Partition { reading: &mut self.reading, window, input: pull.input(), demand };
        if !rows.has(self.progress.yielded, run).await? {
            rows.start_next();
            self.progress = Progress::new(window)?;
            if !rows.has(0, run).await? {
                return Ok(false);
            }
        }
        if self.reach == Reach::Partition {
            rows.count_up_to(usize::MAX, run).await?;
        }
        let Progress { yielded, finger, framing, calls } = &mut self.progress;
        let row = rows.stored().get(*yielded, finger)?.clone();
        let mut place = framing.advance(*yielded, &row);
        if self.reach >= Reach::Frame {
            framing.find_frame(&mut place, &row, distances, rows, run).await?;
        }
        for (calling, call) in calls.iter_mut().zip(&window.calls) {
            let value = calling.value(&row, &place, rows, run).await?;
            run.state.row.set(call.var, value);
        }
        *yielded += 1;
        rows.restore(row, run).map(|()| true)
    }
}
