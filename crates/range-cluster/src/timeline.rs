//! Brings the system range's [`Timeline`] to the nodes, which need it to turn a time into a timestamp.

use quorate_range_host::States;
use quorate_range_placement::{FormatLevel, Timeline, Unavailable, system};

use crate::clock::ClusterClock;
use crate::config::Runtime;
use crate::knowledge::SharedKnowledge;
use crate::node::Node;
use crate::orders::Orders;
use crate::system::{CallSystem, SystemAnswer, SystemCall, read_system};
use crate::timestamps::Timestamps;

/// Milliseconds between two rounds.
const ROUND_MS: u64 = 1000;
/// A node without a replica of the system range fetches the timeline only in one of this many rounds.
const FETCH_ROUNDS: u64 = 3;

impl Node {
    /// The doubtful times, as far as this node knows. Its copy can be a few seconds old.
    pub fn timeline(&self) -> Timeline {
        let timeline = self.shared.knowledge.read().timeline.clone();
        add_present(&self.shared.clock, &self.shared.timestamps, timeline)
    }

    /// The doubtful times, up to this call.
    ///
    /// # Errors
    /// If the system range does not answer in time.
    pub async fn confirmed_timeline(&self) -> Result<Timeline, Unavailable> {
        self.timestamp().await?;
        let timeline = fetch_timeline(&self.shared.knowledge, &self.shared).await?;
        Ok(add_present(&self.shared.clock, &self.shared.timestamps, timeline))
    }
}

pub(crate) async fn follow_timeline(
    knowledge: &SharedKnowledge,
    orders: &Orders,
    states: &States,
    runtime: &dyn Runtime,
    system_range: &impl CallSystem,
) {
    for round in 0..u64::MAX {
        let timeline = match read_system(orders, states, system::timeline) {
            None if round.is_multiple_of(FETCH_ROUNDS) => {
                fetch_timeline(knowledge, system_range).await.ok()
            }
            local => local,
        };
        if let Some(timeline) = timeline {
            knowledge.write().timeline = timeline;
        }
        runtime.tick(ROUND_MS).await;
    }
}

async fn fetch_timeline(
    knowledge: &SharedKnowledge,
    system_range: &impl CallSystem,
) -> Result<Timeline, Unavailable> {
    if knowledge.roster().level < FormatLevel::TWO {
        return Ok(Timeline::default());
    }
    let expected = |answer| match answer {
        SystemAnswer::Timeline(timeline) => Some(*timeline),
        _ => None,
    };
    system_range.call_system(SystemCall::Timeline, expected).await
}

fn add_present(clock: &ClusterClock, timestamps: &Timestamps, timeline: Timeline) -> Timeline {
    let latest = timestamps.latest().unwrap_or_default();
    timeline.with_present(clock.unix_ms(), latest.unix_ms())
}
