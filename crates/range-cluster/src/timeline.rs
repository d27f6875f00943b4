//! Brings the system range's [`Timeline`] to the nodes, which need it to turn a time into a timestamp.

use std::sync::Arc;

use quorate_range_placement::{FormatLevel, Timeline, Unavailable, system};

use crate::node::Node;
use crate::shared::Shared;
use crate::system::{SystemAnswer, SystemCall};

/// Milliseconds between two rounds.
const ROUND_MS: u64 = 1000;
/// A node without a replica of the system range fetches the timeline only in one of this many rounds.
const FETCH_ROUNDS: u64 = 3;

impl Node {
    /// The doubtful times, as far as this node knows. Its copy can be a few seconds old.
    pub fn timeline(&self) -> Timeline {
        let timeline = self.shared.known().timeline.clone();
        self.shared.add_present(timeline)
    }

    /// The doubtful times, up to this call.
    ///
    /// # Errors
    /// If the system range does not answer in time.
    pub async fn confirmed_timeline(&self) -> Result<Timeline, Unavailable> {
        self.timestamp().await?;
        Ok(self.shared.add_present(self.shared.fetch_timeline().await?))
    }
}

impl Shared {
    pub(crate) async fn follow_timeline(self: Arc<Self>) {
        for round in 0_u64.. {
            let timeline = match self.read_system(system::timeline) {
                None if round.is_multiple_of(FETCH_ROUNDS) => self.fetch_timeline().await.ok(),
                local => local,
            };
            if let Some(timeline) = timeline {
                self.learn().timeline = timeline;
            }
            self.tick(ROUND_MS).await;
        }
    }

    async fn fetch_timeline(self: &Arc<Self>) -> Result<Timeline, Unavailable> {
        if self.roster().level < FormatLevel::TWO {
            return Ok(Timeline::default());
        }
        let expected = |answer| match answer {
            SystemAnswer::Timeline(timeline) => Some(*timeline),
            _ => None,
        };
        self.call_system(SystemCall::Timeline, expected).await
    }

    fn add_present(&self, timeline: Timeline) -> Timeline {
        let latest = self.timestamps.latest().unwrap_or_default();
        timeline.with_present(self.unix_ms(), latest.unix_ms())
    }
}
