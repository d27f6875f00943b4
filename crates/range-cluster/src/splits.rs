//! Splits ranges, by size and on request. A split is one entry, and copies no data.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_host::{Command, Request, SplitAt};
use quorate_range_mvcc::SplitPoint;
use quorate_range_placement::{RangeId, Unavailable, system};
use quorate_range_txn::Leadership;

use crate::shared::Shared;
use crate::steps::{PATIENCE_MS, Progress, RangeCall, StepError, Target};

/// Milliseconds between two searches for large ranges.
const SEARCH_MS: u64 = 200;

impl Shared {
    /// Makes `key` the first key of a range.
    pub(crate) async fn split_at(self: &Arc<Self>, key: Bytes) -> Result<(), Unavailable> {
        let result = self.complete(&Target::Key(key), &RangeCall::Split, PATIENCE_MS).await;
        let system = self.system_unavailable();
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
        let leadership = self.leadership(range)?;
        if leadership.descriptor.span.start != key {
            let at = SplitAt::Key(key);
            let point =
                self.request(|reply| Request::Measure { range, at, reply }).await.ok()??;
            self.split(&leadership, point).await?;
        }
        Some(Progress::Done)
    }

    async fn split(self: &Arc<Self>, leadership: &Leadership, point: SplitPoint) -> Option<()> {
        // Each attempt draws its own ID, because an earlier one may still take effect.
        let (right, SplitPoint { key, left_bytes }) = (self.name_range().await?, point);
        self.propose(leadership, Command::Split { key, right, left_bytes }).await.map(drop)
    }

    pub(crate) async fn name_range(self: &Arc<Self>) -> Option<RangeId> {
        match self.change_system(system::Command::NameRange).await {
            Ok(system::Outcome::Named(range)) => Some(range),
            _ => None,
        }
    }

    pub(crate) fn range_bytes_max(&self) -> u64 {
        self.known().range_bytes_max.unwrap_or(self.config.range_bytes_max)
    }

    pub(crate) async fn split_large_ranges(self: Arc<Self>) {
        // For ranges with a single key: the size at which another search is worth its scan.
        let mut postponed = BTreeMap::<RangeId, u64>::new();
        loop {
            self.tick(SEARCH_MS).await;
            let bytes_max = self.range_bytes_max();
            let large = self.states.larger_than(bytes_max);
            postponed.retain(|range, _| {
                large.binary_search_by_key(range, |it| it.descriptor.id).is_ok()
            });
            for applied in large {
                let (range, bytes) = (applied.descriptor.id, applied.state.bytes());
                if postponed.get(&range) < Some(&bytes)
                    && let Some(leadership) = self.leadership(range)
                {
                    let at = SplitAt::Size((bytes / 2).min(bytes_max));
                    match self.request(|reply| Request::Measure { range, at, reply }).await {
                        Ok(Some(point)) => drop(self.split(&leadership, point).await),
                        Ok(None) => drop(postponed.insert(range, bytes + bytes / 4)),
                        Err(_) => {}
                    }
                }
            }
        }
    }
}
