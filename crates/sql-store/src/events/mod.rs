//! The work that changed rows leave to constraints and AFTER triggers: for the end of the statement,
//! or for the commit.

mod queue;
mod recorder;
mod spool;

pub use queue::Timing;
pub(crate) use queue::{Deferrals, DueEvents, EventQueue, EventScheduler};
use quorate_sql_schema::{Row, TriggerEvent};
use quorate_sql_types::{Oid, Value};
pub(crate) use recorder::{Recorder, RowTrigger};
use serde::{Deserialize, Serialize};

/// The rows of one write that matter to one constraint, or one call of a trigger.
#[derive(Debug, Serialize, Deserialize)]
pub struct Event {
    /// What has happened to them.
    pub cause: Cause,
    /// Values in the order of the constraint's columns, as the kind describes.
    pub rows: Vec<Row>,
    /// Present instead of the rows for [`EventKind::Triggered`].
    pub trigger: Option<QueuedTrigger>,
}

/// A call of an AFTER trigger.
#[derive(Debug, Serialize, Deserialize)]
pub struct QueuedTrigger {
    /// The change.
    pub event: TriggerEvent,
    /// The role that has made it.
    pub role: Oid,
}

impl Event {
    /// About the bytes of its values.
    pub fn memory_size(&self) -> usize {
        let events = self.trigger.iter().map(|queued| &queued.event);
        let rows = events.flat_map(|event| event.old.iter().chain(&event.new)).chain(&self.rows);
        rows.flatten().map(Value::memory_size).sum()
    }
}

/// What the rows of an [`Event`] have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cause {
    /// The kind of change.
    pub kind: EventKind,
    /// The constraint, or a plain trigger. It may have been dropped since.
    pub constraint: Oid,
    /// The table that has the constraint.
    pub owner: Oid,
    /// The table whose rows have changed.
    changed: Oid,
    /// When it is due without SET CONSTRAINTS. `None` if it cannot be deferred.
    initially: Option<Timing>,
}

/// The changes that matter to constraints, in the order in which PostgreSQL handles them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EventKind {
    /// Parents were deleted. Each row has the old key.
    Deleted,
    /// The keys of parents have changed. Each row has the old key, and then the new one.
    Updated,
    /// Children need parents. Each row has the key, and then the child's address as a `Bytea`.
    Referenced,
    /// Rows have taken these keys in a deferrable index. For an exclusion constraint, the row's address
    /// follows.
    Taken,
    /// A change has fired a trigger.
    Triggered,
}
