//! The stored and sent form of a range's state. Replicas compare these bytes, so they depend on the
//! range's level, and never on the program.

use std::sync::Arc;

use quorate_range_placement::{FormatLevel, Timestamp};
use serde::{Deserialize, Serialize};

use crate::Pass;
use crate::intent_keys::IntentKeys;

const LEVEL_SHIFT: u32 = u64::BITS - u8::BITS;
const BYTES_MAX: u64 = (1 << LEVEL_SHIFT) - 1;

#[derive(Serialize, Deserialize)]
pub(super) struct RangeState {
    horizon: Timestamp,
    collected: Timestamp,
    last_commit_one: Timestamp,
    newest_version: Timestamp,
    /// Its highest byte holds the level.
    bytes: u64,
    has_batches: bool,
    bans: Arc<[Pass]>,
}

impl From<super::RangeState> for RangeState {
    fn from(state: super::RangeState) -> Self {
        let super::RangeState {
            horizon,
            collected,
            last_commit_one,
            newest_version,
            bytes,
            has_batches,
            bans,
            level,
            intent_keys: _,
        } = state;
        let bytes = u64::from(level.to_spare_byte()) << LEVEL_SHIFT | bytes.min(BYTES_MAX);
        Self { horizon, collected, last_commit_one, newest_version, bytes, has_batches, bans }
    }
}

impl From<RangeState> for super::RangeState {
    fn from(stored: RangeState) -> Self {
        Self {
            horizon: stored.horizon,
            collected: stored.collected,
            last_commit_one: stored.last_commit_one,
            newest_version: stored.newest_version,
            bytes: stored.bytes & BYTES_MAX,
            has_batches: stored.has_batches,
            bans: stored.bans,
            level: FormatLevel::from_spare_byte((stored.bytes >> LEVEL_SHIFT) as u8),
            intent_keys: IntentKeys::default(),
        }
    }
}
