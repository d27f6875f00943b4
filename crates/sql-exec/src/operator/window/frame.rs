//! Finds the peers and the frame of each row. No edge ever moves back, so the work is linear.

use std::cmp::Ordering;
use std::ops::Range;

use quorate_sql_plan::tree::{Frame, FrameEdge, Measure};
use quorate_sql_schema::compare_values;
use quorate_sql_types::key::Order;
use quorate_sql_types::{
    Interval, Numeric, Result, SqlError, SqlState, Time, TimeTz, Timestamp, Value,
};

use super::partition::Partition;
use super::{GROUP, KEY};
use crate::run::Run;
use crate::spill::Finger;

/// The numbers of the rows around the current one.
pub(super) struct Place {
    pub(super) current: usize,
    /// It may lack the later peers, unless a function or the frame needs them.
    pub(super) peers: Range<usize>,
    /// EXCLUDE cuts a frame into parts: before the gap, the current row, and after the gap.
    pub(super) frame: [Range<usize>; 3],
}

#[derive(Default)]
pub(super) struct Framing {
    group: Value,
    first_peer: usize,
    after_peers: Seeker,
    edges: [Seeker; 2],
}

#[derive(Default)]
struct Seeker {
    number: usize,
    finger: Finger,
}

/// A value in a stored column by which the rows are sorted.
struct Mark {
    column: usize,
    order: Order,
    value: Value,
}

impl Seeker {
    /// Moves to the first row that compares with the mark at least as `stop`.
    async fn seek(
        &mut self,
        mark: &Mark,
        stop: Ordering,
        rows: &mut Partition<'_>,
        run: &mut Run<'_>,
    ) -> Result<usize> {
        while rows.has(self.number, run).await? {
            let row = rows.stored().get(self.number, &mut self.finger)?;
            if compare_values(mark.order, &row[mark.column], &mark.value) >= stop {
                break;
            }
            self.number += 1;
            run.pace().await;
        }
        Ok(self.number)
    }
}

impl Framing {
    /// Moves to the next row, without a look at later ones.
    pub(super) fn advance(&mut self, current: usize, row: &[Value]) -> Place {
        if row[GROUP] != self.group {
            (self.group, self.first_peer) = (row[GROUP].clone(), current);
        }
        Place { current, peers: self.first_peer..current + 1, frame: Default::default() }
    }

    pub(super) async fn find_frame(
        &mut self,
        place: &mut Place,
        row: &[Value],
        distances: &[Value; 2],
        rows: &mut Partition<'_>,
        run: &mut Run<'_>,
    ) -> Result<()> {
        let (frame, current) = (&rows.window.frame, place.current);
        let group = |steps: i64| {
            let value = row[GROUP].as_int().map(|own| own.saturating_add(steps)).into();
            Mark { column: GROUP, order: Order::ASC, value }
        };
        if frame.excludes_ties || rows.is_complete() {
            self.after_peers.number = self.after_peers.number.max(current + 1);
            place.peers.end =
                self.after_peers.seek(&group(0), Ordering::Greater, rows, run).await?;
        }
        // For a frame without an end, the whole partition is stored.
        let mut ends = [0, rows.stored().count()];
        for (side, edge, stop) in
            [(0, &frame.start, Ordering::Equal), (1, &frame.end, Ordering::Greater)]
        {
            let Some(FrameEdge { measure, precedes, .. }) = edge else { continue };
            let steps =
                distances[side].as_int().map_or(0, |steps| if *precedes { -steps } else { steps });
            let mark = match *measure {
                Measure::Rows => {
                    let end = steps.saturating_add((current + side) as i64).max(0);
                    ends[side] = rows.count_up_to(end as usize, run).await?;
                    continue;
                }
                Measure::Groups => group(steps),
                Measure::Key { shift, order } => {
                    let operands = [row[KEY].clone(), distances[side].clone()];
                    let sign = if *precedes == order.descending { 1 } else { -1 };
                    let value = match &operands {
                        [Value::Time(time), Value::Interval(distance)] => {
                            shifted(*time, distance, sign).into()
                        }
                        [Value::TimeTz(own), Value::Interval(distance)] => {
                            TimeTz { time: shifted(own.time, distance, sign), ..*own }.into()
                        }
                        // Infinity minus infinity has no value. Such an edge lets all rows in.
                        [key, distance] if is_infinite(distance, 1) && is_infinite(key, -sign) => {
                            infinity(key, if (side == 0) == order.descending { 1 } else { -1 })
                        }
                        _ => shift.call(&operands, run.host)?,
                    };
                    Mark { column: KEY, order, value }
                }
            };
            ends[side] = self.edges[side].seek(&mark, stop, rows, run).await?;
        }
        place.frame = parts(frame, ends[0]..ends[1], current, &place.peers);
        Ok(())
    }
}

/// Unlike the operators, it does not wrap around at midnight.
fn shifted(time: Time, distance: &Interval, sign: i64) -> Time {
    /// Three days: more than any two times are apart, in any zones.
    const MICROS_MAX: i64 = 3 * 86_400_000_000;
    Time(time.0 + sign * distance.micros.clamp(-MICROS_MAX, MICROS_MAX))
}

fn is_infinite(value: &Value, sign: i64) -> bool {
    !value.is_null() && value.is_identical(&infinity(value, sign))
}

/// The infinity of a value's type, or NULL if the type has none.
fn infinity(like: &Value, sign: i64) -> Value {
    let [negative, positive] = match like {
        Value::Float8(_) => [f64::NEG_INFINITY, f64::INFINITY].map(Value::Float8),
        Value::Numeric(_) => [Numeric::NEG_INFINITY, Numeric::INFINITY].map(Value::from),
        Value::Interval(_) => [Interval::NEG_INFINITY, Interval::INFINITY].map(Value::from),
        Value::Timestamp(_) => [Timestamp::NEG_INFINITY, Timestamp::INFINITY].map(Value::Timestamp),
        Value::TimestampTz(_) => {
            [Timestamp::NEG_INFINITY, Timestamp::INFINITY].map(Value::TimestampTz)
        }
        _ => return Value::Null,
    };
    if sign < 0 { negative } else { positive }
}

fn parts(
    frame: &Frame,
    whole: Range<usize>,
    current: usize,
    peers: &Range<usize>,
) -> [Range<usize>; 3] {
    let own = current..current + 1;
    let (gap, kept) = match (frame.excludes_current, frame.excludes_ties) {
        (false, false) => return [whole, 0..0, 0..0],
        (true, false) => (own, 0..0),
        (true, true) => (peers.clone(), 0..0),
        (false, true) => (peers.clone(), own),
    };
    [0..gap.start, kept, gap.end..usize::MAX]
        .map(|part| part.start.max(whole.start)..part.end.min(whole.end))
}

/// Evaluates and checks the distances of both edges.
pub(super) async fn distances(frame: &Frame, run: &mut Run<'_>) -> Result<[Value; 2]> {
    let mut distances = [Value::Null, Value::Null];
    for (side, edge, name) in [(0, &frame.start, "starting"), (1, &frame.end, "ending")] {
        let Some(edge) = edge else { continue };
        let error =
            |code, what| SqlError::new(code, format!("frame {name} offset must not be {what}"));
        distances[side] = run.value(&edge.distance).await?;
        let is_valid = match &distances[side] {
            Value::Int(number) => *number >= 0,
            Value::Float8(number) => *number >= 0.0,
            Value::Numeric(number) => *number >= Numeric::ZERO && !number.is_nan(),
            Value::Interval(interval) => interval.span() >= 0,
            _ => return Err(error(SqlState::NULL_VALUE_NOT_ALLOWED, "null")),
        };
        if !is_valid {
            return Err(error(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE, "negative"));
        }
    }
    Ok(distances)
}
