//! The functions that rank a row, or fetch another.

use std::ops::Range;

use quorate_sql_functions::{FunctionKind, WindowFunction};
use quorate_sql_plan::expr::Aggregator;
use quorate_sql_plan::tree::Window;
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use super::GROUP;
use super::aggregate::{Aggregating, UserAggregating};
use super::frame::Place;
use super::partition::Partition;
use crate::run::Run;
use crate::spill::Finger;

/// How far a function looks ahead.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    #[default]
    CurrentRow,
    /// To a row that its argument names. The offset of `lag` can be negative.
    Offset,
    Frame,
    Partition,
}

impl Reach {
    pub(super) fn of(window: &Window) -> Self {
        use WindowFunction::*;
        let each = window.calls.iter().map(|call| match call.spec.function.kind() {
            FunctionKind::Window(RowNumber | Rank | DenseRank) => Self::CurrentRow,
            FunctionKind::Window(Lag | Lead) => Self::Offset,
            FunctionKind::Window(PercentRank | CumeDist | Ntile) => Self::Partition,
            _ if window.frame.end.is_none() => Self::Partition,
            _ => Self::Frame,
        });
        each.max().unwrap_or_default()
    }
}

/// One call within one partition.
pub(super) enum Calling {
    Aggregate(Box<Aggregating>),
    UserAggregate(Box<UserAggregating>),
    Builtin(Builtin),
}

pub(super) struct Builtin {
    function: WindowFunction,
    arguments: Range<usize>,
    finger: Finger,
    /// `ntile` keeps its first argument that is not NULL.
    tiles: Option<Tiles>,
}

struct Tiles {
    count: usize,
    first_row: usize,
}

impl Calling {
    /// `columns` are those of its filter and its arguments in a stored row.
    pub(super) fn new(function: &Aggregator, columns: Range<usize>) -> Result<Self> {
        let function = match function {
            Aggregator::BuiltIn(function) => *function,
            Aggregator::User(reduction) => {
                return Ok(Self::UserAggregate(UserAggregating::new(reduction, columns).into()));
            }
        };
        let FunctionKind::Window(function) = function.kind() else {
            return Ok(Self::Aggregate(Aggregating::new(function, columns)?.into()));
        };
        let arguments = columns.start + 1..columns.end;
        Ok(Self::Builtin(Builtin { function, arguments, finger: Finger::default(), tiles: None }))
    }

    pub(super) async fn value(
        &mut self,
        row: &[Value],
        place: &Place,
        rows: &mut Partition<'_>,
        run: &mut Run<'_>,
    ) -> Result<Value> {
        match self {
            Self::Aggregate(aggregate) => aggregate.value(&place.frame, rows.stored(), run).await,
            Self::UserAggregate(aggregate) => {
                Box::pin(aggregate.value(&place.frame, rows.stored(), run)).await
            }
            Self::Builtin(builtin) => builtin.value(row, place, rows, run).await,
        }
    }
}

impl Builtin {
    async fn value(
        &mut self,
        row: &[Value],
        Place { current, peers, frame }: &Place,
        rows: &mut Partition<'_>,
        run: &mut Run<'_>,
    ) -> Result<Value> {
        use WindowFunction::*;
        let (arguments, count) = (&row[self.arguments.clone()], rows.stored().count());
        let [before, own, after] = frame.clone();
        let mut frame = before.chain(own).chain(after);
        let Some(steps) = arguments.get(1).map_or(Some(1), Value::as_int) else {
            return Ok(Value::Null);
        };
        let source = match self.function {
            RowNumber => return Ok(ordinal(*current)),
            Rank => return Ok(ordinal(peers.start)),
            DenseRank => return Ok(row[GROUP].clone()),
            PercentRank => return Ok((peers.start as f64 / (count - 1).max(1) as f64).into()),
            CumeDist => return Ok((peers.end as f64 / count as f64).into()),
            Ntile => return self.tile(&arguments[0], *current, count),
            Lag => usize::try_from(*current as i64 - steps).ok(),
            Lead => usize::try_from(*current as i64 + steps).ok(),
            FirstValue => frame.next(),
            LastValue => frame.next_back(),
            NthValue => frame.nth(
                positive(steps, "nth_value", SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION)?
                    - 1,
            ),
        };
        Ok(match source {
            Some(number) if rows.has(number, run).await? => {
                rows.stored().get(number, &mut self.finger)?[self.arguments.start].clone()
            }
            _ => arguments.get(2).cloned().into(),
        })
    }

    fn tile(&mut self, argument: &Value, current: usize, rows: usize) -> Result<Value> {
        if let (None, Some(count)) = (&self.tiles, argument.as_int()) {
            let count = positive(count, "ntile", SqlState::INVALID_ARGUMENT_FOR_NTILE_FUNCTION)?;
            self.tiles = Some(Tiles { count, first_row: current });
        }
        let Some(Tiles { count, first_row }) = self.tiles else { return Ok(Value::Null) };
        // The first tiles take one of the remaining rows each.
        let (number, size, larger) = (current - first_row, rows / count, rows % count);
        Ok(ordinal(if number < larger * (size + 1) {
            number / (size + 1)
        } else {
            (number - larger) / size
        }))
    }
}

fn ordinal(number: usize) -> Value {
    Value::Int(number as i64 + 1)
}

fn positive(argument: i64, function: &str, code: SqlState) -> Result<usize> {
    let number = usize::try_from(argument).ok().filter(|number| *number > 0);
    number.ok_or_else(|| {
        SqlError::new(code, format!("argument of {function} must be greater than zero"))
    })
}
