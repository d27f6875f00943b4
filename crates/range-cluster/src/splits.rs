//! Splits ranges, by size and on request. A split is one entry, and copies no data.
//!
//! The leader measures the point of the split before it proposes, an eighth of a full range at a
//! time.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_host::{Command, Refusal, Request, SplitAt};
use quorate_range_mvcc::SplitPoint;
use quorate_range_placement::{Descriptor, RangeId, Span, Unavailable, system};
use quorate_range_txn::Leadership;

use crate::shared::Shared;
use crate::steps::{PATIENCE_MS, Progress, RangeCall, StepError, Target};

/// Milliseconds between two searches for large ranges.
const SEARCH_MS: u64 = 200;
/// A full range is measured in this many slices.
const SLICES_IN_RANGE: u64 = 8;

impl Shared {
    /// Makes `key` the first key of a range.
    pub(crate) async fn split_at(self: &Arc<Self>, key: Bytes) -> Result<(), Unavailable> {
        let result = self.complete(&Target::Key(key), &RangeCall::Split, PATIENCE_MS).await;
        let system = self.knowledge.system_unavailable();
        result.map_err(|error| match error {
            StepError::Unavailable(own) if !own.has_quorum() || system.has_quorum() => own,
            _ => system,
        })
    }

    pub(crate) async fn serve_split(
        self: &Arc<Self>,
        range: RangeId,
        key: Bytes,
    ) -> Option<Progress> {
        let leadership = self.knowledge.leadership(range)?;
        if leadership.descriptor.span.start != key {
            let point = self.measure(&leadership.descriptor, SplitAt::Key(key)).await.ok()??;
            self.split(&leadership, point).await?;
        }
        Some(Progress::Done)
    }

    /// Reads the range in slices, between which the same thread serves followers that lag.
    async fn measure(
        &self,
        range: &Descriptor,
        at: SplitAt,
    ) -> Result<Option<SplitPoint>, Refusal> {
        let ask = |start: &Bytes, end: &Bytes, at| {
            let (range, part) = (range.id, Span::new(start.clone(), end.clone()));
            self.orders.request(move |reply| Request::Measure { range, part, at, reply })
        };
        let (end, wanted_bytes) = match &at {
            SplitAt::Key(key) if !range.span.contains(key) => return Err(Refusal::Moved),
            SplitAt::Key(key) => (key, self.states.get(range.id).map_or(0, |it| it.state.bytes())),
            SplitAt::Size(bytes) => (&range.span.end, *bytes),
        };
        let slice_bytes = self.knowledge.range_bytes_max().div_ceil(SLICES_IN_RANGE);
        let mut passed = SplitPoint { key: range.span.start.clone(), left_bytes: 0 };
        while passed.left_bytes + slice_bytes < wanted_bytes
            && let Some(next) = ask(&passed.key, end, SplitAt::Size(slice_bytes)).await?
        {
            passed = SplitPoint { left_bytes: passed.left_bytes + next.left_bytes, ..next };
        }
        let rest = match at {
            SplitAt::Size(bytes) if passed.left_bytes >= bytes.max(1) => return Ok(Some(passed)),
            SplitAt::Size(bytes) => SplitAt::Size(bytes - passed.left_bytes),
            key @ SplitAt::Key(_) => key,
        };
        Ok(match ask(&passed.key, &range.span.end, rest).await? {
            Some(last) => {
                Some(SplitPoint { left_bytes: passed.left_bytes + last.left_bytes, ..last })
            }
            None => (passed.left_bytes > 0).then_some(passed),
        })
    }

    async fn split(self: &Arc<Self>, leadership: &Leadership, point: SplitPoint) -> Option<()> {
        // Each attempt draws its own ID, because an earlier one may still take effect.
        let (right, SplitPoint { key, left_bytes }) = (self.name_range().await?, point);
        self.orders.propose(leadership, Command::Split { key, right, left_bytes }).await.map(drop)
    }

    pub(crate) async fn name_range(self: &Arc<Self>) -> Option<RangeId> {
        match self.change_system(system::Command::NameRange).await {
            Ok(system::Outcome::Named(range)) => Some(range),
            _ => None,
        }
    }

    pub(crate) async fn split_large_ranges(self: Arc<Self>) {
        // For ranges with a single key: the size at which another search is worth its scan.
        let mut postponed = BTreeMap::<RangeId, u64>::new();
        loop {
            self.runtime.tick(SEARCH_MS).await;
            let bytes_max = self.knowledge.range_bytes_max();
            let large = self.states.larger_than(bytes_max);
            postponed.retain(|range, _| {
                large.binary_search_by_key(range, |it| it.descriptor.id).is_ok()
            });
            for applied in large {
                let (range, bytes) = (applied.descriptor.id, applied.state.bytes());
                if postponed.get(&range) < Some(&bytes)
                    && let Some(leadership) = self.knowledge.leadership(range)
                {
                    let at = SplitAt::Size((bytes / 2).min(bytes_max));
                    match self.measure(&leadership.descriptor, at).await {
                        Ok(Some(point)) => drop(self.split(&leadership, point).await),
                        Ok(None) => drop(postponed.insert(range, bytes + bytes / 4)),
                        Err(_) => {}
                    }
                }
            }
        }
    }
}
