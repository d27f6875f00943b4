//! Replication slots. Each is one row, so it outlasts any node.
//!
//! The row names the slot's last *owner*. Only the owner's node knows whether that still counts, so
//! a release writes nothing, and the slot of a silent node is free. A wrong suspicion does no harm:
//! the former owner can no longer move the slot, and stops at its next attempt.
//!
//! A hold keeps the history that a slot needs. It changes only under the lock of the row, so no
//! renewal brings back the hold of a dropped slot.

mod row;
mod session;
mod upkeep;

use std::collections::BTreeSet;
use std::fmt;

use quorate_range_placement::{Process, Timestamp};
use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

pub use self::session::{SlotUse, Slots};
pub use self::upkeep::SlotFigures;
pub(crate) use self::upkeep::lag_max_s;

/// The slots of a cluster.
pub const SLOTS_MAX: usize = 100;

/// A position in PostgreSQL's terms. It follows all commits with a lower timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lsn(pub u64);

impl Lsn {
    /// The position right after a commit or snapshot.
    pub fn after(at: Timestamp) -> Self {
        Self(at.0 + 1)
    }

    /// The last timestamp before it.
    pub fn timestamp(self) -> Timestamp {
        Timestamp(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

/// A stored slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// Unique in the cluster.
    pub name: String,
    pub database: Oid,
    /// Its first stream has the commits after this snapshot.
    pub snapshot: Timestamp,
    /// What its creator has asked for.
    pub options: SlotOptions,
    /// How far its consumer is.
    pub progress: SlotProgress,
    /// When a session last took or moved it, in milliseconds since 1970.
    pub used_ms: u64,
    /// Present once it is invalid.
    pub loss: Option<SlotLoss>,
    pub(crate) owner: Option<Owner>,
    /// The last forced recovery before its creation.
    pub(crate) recovered: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotOptions {
    /// It ends with its session.
    pub is_temporary: bool,
    /// Only reported: no transaction can be prepared.
    pub two_phase: bool,
    /// Only reported: every slot outlasts a failover.
    pub failover: bool,
}

/// The positions of a slot. They never fall.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotProgress {
    /// What the consumer has confirmed.
    pub confirmed: Lsn,
    /// Where its next stream begins at the earliest. No published commit lies between the two.
    pub needed: Lsn,
}

impl SlotProgress {
    /// Both positions are this one.
    pub fn at(position: Lsn) -> Self {
        Self { confirmed: position, needed: position }
    }

    fn raise(&mut self, other: Self) {
        self.confirmed = self.confirmed.max(other.confirmed);
        self.needed = self.needed.max(other.needed);
    }
}

/// Why a slot is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SlotLoss {
    /// The cluster no longer keeps its history.
    Lag,
    /// A forced recovery or a rollback may have lost commits that the consumer has.
    Recovery,
}

/// What a session reports about its stream, for `pg_stat_replication`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamReport {
    /// It has sent all commits before this.
    pub sent: Lsn,
    /// Whether it still sends commits from before its start.
    pub is_catching_up: bool,
    /// The consumer's last report.
    pub reply: Option<StreamReply>,
}

/// A consumer's positions. Zero stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamReply {
    /// Received.
    pub written: Lsn,
    /// Stored for good.
    pub flushed: Lsn,
    /// Applied.
    pub applied: Lsn,
    /// Its clock, in microseconds since 2000.
    pub time: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) process: Process,
    /// Unique within that process.
    pub(crate) number: u64,
    /// The session.
    pub(crate) process_id: i32,
}

#[derive(Default)]
pub(crate) struct SlotState {
    /// This node's owners that still count.
    pub(crate) owners: BTreeSet<Owner>,
    figures: SlotFigures,
}
