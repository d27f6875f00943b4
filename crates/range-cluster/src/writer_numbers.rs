//! Hands out [`WriterNumber`]s together with timestamps, so that they cost no message of their own.
//!
//! They rise for the same reasons as [timestamps](crate::timestamps): a term reserves them through the
//! log, and hands them out only with the proof that it is current. But it reserves them only on demand,
//! so a cluster that needs none stores nothing.

use std::ops::Range;
use std::sync::Arc;

use quorate_range_placement::{
    FormatLevel, NumberedTimestamp, RangeId, ReplicaId, TermReport, Unavailable, WantedNumbers,
    WriterNumber, system,
};
use quorate_range_txn::Leadership;
use serde::{Deserialize, Serialize};

use crate::node::Node;
use crate::shared::{Shared, lock};
use crate::system::{CallSystem, SystemAnswer, SystemCall};

/// The numbers that a reservation has beyond the present need. An election wastes what is left.
const SPARE_NUMBERS: u32 = 1 << 16;

/// Asks for timestamps and for numbers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NumberedRequest {
    pub(crate) timestamps: u16,
    pub(crate) numbers: WantedNumbers,
    /// Present if the caller asks these voters for their terms meanwhile.
    pub(crate) voters: Option<Vec<ReplicaId>>,
}

/// The numbers that this node may hand out while it leads `term`.
#[derive(Default)]
pub(crate) struct NumberStock {
    term: u64,
    free: Range<WriterNumber>,
}

impl NumberStock {
    fn add(&mut self, term: u64, reserved: Range<WriterNumber>) {
        if term > self.term {
            *self = Self { term, free: reserved };
        } else if term == self.term {
            // Everything between two reservations of one term belongs to that term.
            self.free.end = self.free.end.max(reserved.end);
        }
    }

    fn take(&mut self, term: u64, wanted: WantedNumbers) -> Option<WriterNumber> {
        let first = self.free.start.max(wanted.at_least);
        let next = wanted.end(first);
        (term == self.term && next <= self.free.end).then(|| {
            self.free.start = next;
            first
        })
    }
}

impl Node {
    /// Returns the first of the numbers. Needs format level 4.
    ///
    /// # Errors
    /// If the system range has no quorum.
    pub async fn draw_numbers(&self, numbers: WantedNumbers) -> Result<WriterNumber, Unavailable> {
        let expected = |answer| match answer {
            SystemAnswer::NumberedTimestamps { first, .. } => Some(first.number),
            _ => None,
        };
        let request = NumberedRequest { timestamps: 1, numbers, voters: None };
        self.shared.call_system(SystemCall::NumberedTimestamps(request), expected).await
    }
}

impl Shared {
    /// The leader's side.
    pub(crate) async fn hand_out_numbered(
        self: &Arc<Self>,
        leadership: &Leadership,
        term_report: Option<TermReport>,
        request: &NumberedRequest,
    ) -> Option<SystemAnswer> {
        let is_polled = (request.voters.as_ref())
            .is_some_and(|voters| self.knowledge.would_confirm(leadership, voters));
        let at = if is_polled {
            self.draw_timestamps(leadership, request.timestamps).await?
        } else {
            self.hand_out(leadership, term_report, request.timestamps).await?
        };
        let take = || lock(&self.timestamps.numbers).take(leadership.term, request.numbers);
        let number = if let Some(number) = take() {
            number
        } else {
            // Boxed, since this rare path would enlarge every call's future.
            Box::pin(self.reserve_numbers(leadership, request.numbers)).await;
            take()?
        };
        let term = is_polled.then_some(leadership.term);
        Some(self.numbered_answer(NumberedTimestamp { at, number }, term))
    }

    /// The same, if that need not wait. That spares a task.
    pub(crate) fn hand_out_numbered_at_once(
        &self,
        term_report: Option<TermReport>,
        request: &NumberedRequest,
    ) -> Option<SystemAnswer> {
        let term = self.knowledge.confirmed_term(RangeId::SYSTEM, term_report)?;
        let at = self.hand_out_at_once(term_report, request.timestamps)?;
        let number = lock(&self.timestamps.numbers).take(term, request.numbers)?;
        Some(self.numbered_answer(NumberedTimestamp { at, number }, None))
    }

    async fn reserve_numbers(&self, leadership: &Leadership, wanted: WantedNumbers) {
        if self.knowledge.roster().level < FormatLevel::FOUR {
            return;
        }
        let count = wanted.count.saturating_add(SPARE_NUMBERS);
        let command = system::Command::ReserveNumbers(WantedNumbers { count, ..wanted });
        let outcome = self.orders.propose_system(leadership, command).await;
        if let Some(system::Outcome::ReservedNumbers(reserved)) = outcome {
            lock(&self.timestamps.numbers).add(leadership.term, reserved);
        }
    }

    /// Call it after drawing the timestamps, so that it names each ban from before them.
    fn numbered_answer(&self, first: NumberedTimestamp, term: Option<u64>) -> SystemAnswer {
        SystemAnswer::NumberedTimestamps { first, term, bans_version: self.bans.version() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(range: Range<u64>) -> Range<WriterNumber> {
        WriterNumber(range.start)..WriterNumber(range.end)
    }

    fn take(stock: &mut NumberStock, term: u64, at_least: u64, count: u32) -> Option<u64> {
        let wanted = WantedNumbers { at_least: WriterNumber(at_least), count };
        stock.take(term, wanted).map(|first| first.0)
    }

    #[test]
    fn numbers_rise_within_their_reservations() {
        let mut stock = NumberStock::default();
        stock.add(2, numbers(10..20));
        assert_eq!(take(&mut stock, 2, 0, 4), Some(10));
        assert_eq!(take(&mut stock, 2, 0, 7), None);
        assert_eq!(take(&mut stock, 2, 100, 1), None);
        stock.add(2, numbers(20..110));
        assert_eq!(take(&mut stock, 2, 0, 7), Some(14));
        assert_eq!(take(&mut stock, 2, 100, 1), Some(100));
        assert_eq!(take(&mut stock, 2, 0, 1), Some(101));
    }

    /// Another leader has handed out later numbers between the two terms.
    #[test]
    fn a_leader_that_is_elected_again_drops_its_old_numbers() {
        let mut stock = NumberStock::default();
        stock.add(2, numbers(10..20));
        assert_eq!(take(&mut stock, 4, 0, 1), None);
        stock.add(4, numbers(80..90));
        stock.add(2, numbers(20..30));
        assert_eq!(take(&mut stock, 2, 0, 1), None);
        assert_eq!(take(&mut stock, 4, 0, 1), Some(80));
    }
}
