//! The arithmetic of a sequence.

use quorate_sql_schema::Sequence;
use serde::{Deserialize, Serialize};

/// The state of a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The last value, or the next one if it is not called.
    pub value: i64,
    /// Whether `value` has been handed out.
    pub is_called: bool,
}

/// How one value follows another.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Series {
    pub(crate) increment: i64,
    pub(crate) min: i64,
    pub(crate) max: i64,
    pub(crate) cycles: bool,
}

impl Series {
    pub(super) fn of(sequence: &Sequence) -> Self {
        let Sequence { increment, min, max, cycles, .. } = *sequence;
        Self { increment, min, max, cycles }
    }

    /// The values after a position. They end at the bound, unless the series cycles.
    pub(super) fn after(self, position: Position) -> impl Iterator<Item = i64> {
        let restart = if self.increment > 0 { self.min } else { self.max };
        let next = move |value: &i64| {
            let next = value.checked_add(self.increment);
            next.filter(|next| (self.min..=self.max).contains(next))
                .or(self.cycles.then_some(restart))
        };
        std::iter::successors(Some(position.value), next).skip(position.is_called.into())
    }

    /// The position after drawing this many values, or as many as there are.
    pub(super) fn advance(self, position: Position, count: usize) -> Position {
        let last = self.after(position).take(count).last();
        last.map_or(position, |value| Position { value, is_called: true })
    }
}
