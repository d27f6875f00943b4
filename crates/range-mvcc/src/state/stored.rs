//! The stored and sent form of a range's state. Replicas compare these bytes, so they depend on the
//! range's level, and never on the program.

use std::fmt;
use std::sync::Arc;

use quorate_range_placement::{FormatLevel, Timestamp};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::Pass;
use crate::intent_keys::IntentKeys;

const LEVEL_SHIFT: u32 = u64::BITS - u8::BITS;
const HAS_MOVED_HEADS: u64 = 1 << (LEVEL_SHIFT - 1);
const BYTES_MAX: u64 = HAS_MOVED_HEADS - 1;

#[derive(Serialize)]
pub(super) struct RangeState {
    horizon: Timestamp,
    collected: Timestamp,
    last_commit_one: Timestamp,
    newest_version: Timestamp,
    /// Its highest byte holds the level, and the next bit is [`HAS_MOVED_HEADS`].
    bytes: u64,
    has_batches: bool,
    bans: Arc<[Pass]>,
    /// Since level 3. Without that bit, it takes no byte.
    #[serde(skip_serializing_if = "is_zero")]
    last_moved: Timestamp,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(at: &Timestamp) -> bool {
    *at == Timestamp::ZERO
}

impl<'de> Deserialize<'de> for RangeState {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        const FIELDS: &[&str] = &[
            "horizon",
            "collected",
            "last_commit_one",
            "newest_version",
            "bytes",
            "has_batches",
            "bans",
            "last_moved",
        ];
        deserializer.deserialize_struct("RangeState", FIELDS, FieldReader)
    }
}

/// Reads the last field only if the state has it.
struct FieldReader;

impl<'de> Visitor<'de> for FieldReader {
    type Value = RangeState;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the state of a range")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<RangeState, A::Error> {
        fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(
            fields: &mut A,
        ) -> Result<T, A::Error> {
            fields.next_element()?.ok_or_else(|| Error::custom("a field is missing"))
        }
        let mut state = RangeState {
            horizon: next(&mut fields)?,
            collected: next(&mut fields)?,
            last_commit_one: next(&mut fields)?,
            newest_version: next(&mut fields)?,
            bytes: next(&mut fields)?,
            has_batches: next(&mut fields)?,
            bans: next(&mut fields)?,
            last_moved: Timestamp::ZERO,
        };
        if state.bytes & HAS_MOVED_HEADS != 0 {
            state.last_moved = next(&mut fields)?;
        }
        Ok(state)
    }
}

impl From<super::RangeState> for RangeState {
    fn from(state: super::RangeState) -> Self {
        let flags = if state.has_moved_heads() { HAS_MOVED_HEADS } else { 0 };
        let super::RangeState {
            horizon,
            collected,
            last_commit_one,
            newest_version,
            last_moved,
            bytes,
            has_batches,
            bans,
            level,
            intent_keys: _,
        } = state;
        let bytes = u64::from(level.to_spare_byte()) << LEVEL_SHIFT | flags | bytes.min(BYTES_MAX);
        Self {
            horizon,
            collected,
            last_commit_one,
            newest_version,
            bytes,
            has_batches,
            bans,
            last_moved,
        }
    }
}

impl From<RangeState> for super::RangeState {
    fn from(stored: RangeState) -> Self {
        Self {
            horizon: stored.horizon,
            collected: stored.collected,
            last_commit_one: stored.last_commit_one,
            newest_version: stored.newest_version,
            last_moved: stored.last_moved,
            bytes: stored.bytes & BYTES_MAX,
            has_batches: stored.has_batches,
            bans: stored.bans,
            level: FormatLevel::from_spare_byte((stored.bytes >> LEVEL_SHIFT) as u8),
            intent_keys: IntentKeys::default(),
        }
    }
}
