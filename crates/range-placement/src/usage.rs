//! How nodes and ranges are used. A split or a move of leaders helps only if a node has time to spare.
//!
//! Node 1 is 10 % idle, so it is short. Node 2 is 50 % idle, so it can take work of 25 %, but not of
//! 40 %. That would leave it short in turn, and the work would move back.

use serde::{Deserialize, Serialize};

use crate::NodeNumber;

/// A node is short of processor time below this idle share.
const SHORT_PERCENT: u8 = 15;
/// It takes further work only if this share stays idle. So it is not short right afterwards.
const RESERVE_PERCENT: u8 = 25;
/// From this idle share on, it can relieve another node.
const SPARE_PERCENT: u8 = 40;

/// A node's use of its processors in the last seconds, in percent of all the time that it may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Processors {
    /// What the node itself has used.
    pub own_percent: u8,
    /// What neither it nor other processes have used.
    pub idle_percent: u8,
    /// Equal for nodes that run on the same processors, without quotas. Work that moves between those
    /// leaves neither more nor less time.
    pub pool: Option<u32>,
}

impl Processors {
    /// Whether its requests probably wait for a processor.
    pub fn is_short(self) -> bool {
        self.idle_percent < SHORT_PERCENT
    }

    /// Whether it could relieve a node that is short.
    pub fn has_spare(self) -> bool {
        self.idle_percent >= SPARE_PERCENT
    }

    /// Whether it could also do this work, without becoming short.
    pub(crate) fn can_take(self, work_percent: u64) -> bool {
        u64::from(self.idle_percent) >= work_percent.saturating_add(RESERVE_PERCENT.into())
    }
}

/// What a leader knows about the requests to a busy range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeUsage {
    /// The node from which most requests have come for a while.
    pub main_caller: Option<NodeNumber>,
    /// Milliseconds for which many of its requests have been parts of commits in several ranges.
    pub divided_ms: u64,
}
