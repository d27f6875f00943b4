//! Moves the horizon, below which old versions are deleted. The system range's leader does that.

use std::sync::Arc;

use quorate_range_placement::{RangeId, Timestamp, system};

use crate::shared::Shared;

impl Shared {
    pub(crate) async fn collect_old_versions(self: Arc<Self>) {
        loop {
            self.runtime.sleep(self.config.collection_interval_ms).await;
            // After a failure, the next round does the same work.
            self.collect().await;
        }
    }

    async fn collect(self: &Arc<Self>) -> Option<()> {
        let leadership = self.leadership(RangeId::SYSTEM)?;
        let now = self.timestamp().await.ok()?;
        let kept = Timestamp::of_unix_ms(now.unix_ms().saturating_sub(self.config.history_ms));
        // The transactions of a silent node do not count. If they still run, ranges refuse them.
        let wanted =
            self.known().nodes.values().filter_map(|node| node.oldest_start).fold(kept, Ord::min);
        match self
            .propose_system(&leadership, system::Command::RaiseHorizon { wanted, now })
            .await?
        {
            system::Outcome::Horizon(horizon) => {
                self.transactions()?.collect(horizon).await.ok()?;
                self.learn().collected = horizon;
                Some(())
            }
            other => unreachable!("raising the horizon ended with {other:?}"),
        }
    }
}
