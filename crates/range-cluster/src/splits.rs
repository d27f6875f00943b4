//! Splits ranges, by size and on request. A split is one entry, and copies no data.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_host::{Command, Request, SplitAt};
use quorate_range_mvcc::SplitPoint;
use quorate_range_placement::{RangeId, Unavailable, system};
use quorate_range_txn::Leadership;

use crate::calls::{Answer, Attempts, Call};
use crate::shared::Shared;

/// Milliseconds between two searches for large ranges.
const SEARCH_MS: u64 = 250;
/// Milliseconds for which a requested split is tried. It outlasts a call to the system range.
const PATIENCE_MS: u64 = 4000;

impl Shared {
    /// Makes `key` the first key of a range.
    pub(crate) async fn split_at(self: &Arc<Self>, key: Bytes) -> Result<(), Unavailable> {
        let mut attempts = Attempts::within(self, PATIENCE_MS);
        loop {
            let route = self.locate(key.clone()).await?;
            let call = Call::Split { range: route.descriptor.id, key: key.clone() };
            if let Some(Answer::Split) = attempts.call(self, &route, call).await {
                return Ok(());
            }
            if !attempts.pause(self).await {
                let (own, system) =
                    (self.known().unavailable(&route.descriptor), self.system_unavailable());
                return Err(if own.has_quorum() && !system.has_quorum() { system } else { own });
            }
        }
    }

    pub(crate) async fn serve_split(self: &Arc<Self>, range: RangeId, key: Bytes) -> Option<()> {
        let leadership = self.leadership(range)?;
        if leadership.descriptor.span.start == key {
            return Some(());
        }
        let at = SplitAt::Key(key);
        let point = self.request(|reply| Request::Measure { range, at, reply }).await.ok()??;
        self.split(&leadership, point).await
    }

    async fn split(self: &Arc<Self>, leadership: &Leadership, point: SplitPoint) -> Option<()> {
        // Each attempt draws its own ID, because an earlier one may still take effect.
        let named = self.change_system(system::Command::NameRange).await;
        let Ok(system::Outcome::Named(right)) = named else { return None };
        let SplitPoint { key, left_bytes } = point;
        self.propose(leadership, Command::Split { key, right, left_bytes }).await.map(drop)
    }

    pub(crate) fn range_bytes_max(&self) -> u64 {
        self.known().range_bytes_max.unwrap_or(self.config.range_bytes_max)
    }

    pub(crate) async fn split_large_ranges(self: Arc<Self>) {
        // For ranges with a single key: the size at which another search is worth its scan.
        let mut postponed = BTreeMap::<RangeId, u64>::new();
        loop {
            self.runtime.sleep(SEARCH_MS).await;
            let bytes_max = self.range_bytes_max();
            for applied in self.states.all() {
                let (range, bytes) = (applied.descriptor.id, applied.state.bytes());
                if bytes <= bytes_max {
                    postponed.remove(&range);
                } else if postponed.get(&range) < Some(&bytes)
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
