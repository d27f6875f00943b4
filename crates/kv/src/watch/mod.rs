//! Watches: decides which watcher gets which events, and when. There is no clock, thread or wire
//! format. [`WatchHub`] lists the guarantees.
//!
//! # Pull, not push
//!
//! Applying a command only announces the new revision. The [`WatchHub`] then reads the changes in
//! slices of limited size ([`Pull`], [`WatchRead`]), from memory or the history, and distributes
//! them. So watchers do not slow down writes, and a slow client uses a bounded amount of memory.
//!
//! Each watcher has a cursor, the next revision to report.
//!
//! ```text
//!                 cursors of lagging watchers       the tail
//!                    |       |         |               |
//!   -----------------+-------+---------+---------------+----- the store's revision
//!    compacted       slices for groups of watchers      one slice for all synced watchers
//! ```
//!
//! - *Synced* watchers are up to date and share the tail. Each slice is read once, and the key of
//!   each change is looked up among their ranges (`ranges.rs`).
//! - *Lagging* watchers started in the past, or missed events because the outbox of their stream
//!   was full. They catch up in turns, in groups with similar cursors, and then join the tail. No
//!   event is dropped or queued: until a client reads it, it stays in the history.
//! - The hub ends a watcher only if its next events were removed by compaction.
//!
//! # Resuming
//!
//! A watcher that starts in the past ([`WatchRequest::start`]) is lagging from the beginning
//! (`WatchHub::place`), and catches up like any other. So a client resumes a watch after a broken
//! connection, on any member, with a new watcher that starts after the last revision that it has
//! received.
//!
//! # Caveats
//!
//! - There is no access control.
//! - If a key was deleted and put again in the revision that was compacted, a watcher that starts
//!   there sees only the put, because the deletion has left no record.
//! - A revision with very many changes is still one response.

mod config;
mod hub;
mod progress;
mod pulls;
mod ranges;
mod read;
mod rounds;
mod shares;
mod stream;

use std::sync::Arc;

pub use config::WatchConfig;
pub use hub::{StreamId, WatchHub};
pub use pulls::{NotPulled, Pull};
pub use read::{Pulled, WatchRead};

use crate::request::KeyRange;
use crate::response::{KeyValue, KvEvent};
use crate::revision::Revision;
use crate::ring::weight_bytes;

/// Size of a response besides its events, in bytes.
const RESPONSE_OVERHEAD_BYTES: usize = 128;

/// The ID of a watcher on its stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchId(pub i64);

impl WatchId {
    /// In a request: the hub chooses the ID.
    pub const AUTO: WatchId = WatchId(0);
    /// In a response: it concerns no watcher, or all watchers of the stream.
    pub const NONE: WatchId = WatchId(-1);
}

/// Creates a watcher. The fields mean what etcd's mean.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchRequest {
    /// The ID; 0 for the next free one.
    pub id: WatchId,
    /// The keys to watch. An empty key stands for the smallest one.
    pub range: KeyRange,
    /// The first revision to report; 0 for the next one. May be in the future. A client that
    /// resumes a watch names the revision after the last one that it has received.
    pub start: Revision,
    /// Include previous values.
    pub previous: bool,
    /// Large responses may be split into several messages.
    pub fragment: bool,
    /// Send progress notifications when there are no events for a while.
    pub progress_notify: bool,
    /// Skip puts.
    pub no_put: bool,
    /// Skip deletes.
    pub no_delete: bool,
}

/// An event that all its watchers share. `F` belongs to the host, for example to encode the event
/// only once.
#[derive(Debug)]
pub struct WatchEvent<F> {
    /// The change.
    pub event: KvEvent,
    /// The value at the previous revision, if it exists and was not compacted. It is read only if a
    /// watcher wants it, and is meant only for such watchers.
    pub previous: Option<Arc<KeyValue>>,
    /// Data of the host.
    pub form: F,
}

/// A response to a client.
#[derive(Debug)]
pub struct WatchResponse<F> {
    /// The watcher.
    pub id: WatchId,
    /// The revision for the header, as in etcd.
    pub revision: Revision,
    /// The content.
    pub content: WatchContent<F>,
}

/// The content of a response.
#[derive(Debug)]
pub enum WatchContent<F> {
    /// The watcher was created.
    Created,
    /// The watcher was not created.
    Refused(WatchRefusal),
    /// The client has cancelled the watcher.
    Cancelled,
    /// The watcher has ended, because its next events were compacted. This is the compact revision.
    Compacted(Revision),
    /// Everything up to the revision in the header was reported.
    Progress,
    /// Changes of watched keys.
    Events {
        /// The changes, in order. Never empty.
        events: Vec<Arc<WatchEvent<F>>>,
        /// The client wants previous values.
        with_previous: bool,
        /// The events may be split into several messages.
        fragment: bool,
    },
}

/// Why a watcher was not created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchRefusal {
    /// The start revision is negative.
    NegativeStart,
    /// The range contains no key.
    EmptyRange,
    /// The stream has a watcher with this ID.
    DuplicateId,
    /// The stream has too many watchers.
    TooMany,
}

impl<F> WatchResponse<F> {
    /// The size in an outbox, in bytes. Shared events count in each outbox.
    pub fn weight_bytes(&self) -> usize {
        let WatchContent::Events { events, .. } = &self.content else {
            return RESPONSE_OVERHEAD_BYTES;
        };
        let events = events.iter().map(|event| {
            let previous = event.previous.as_ref();
            let previous_bytes = previous.map_or(0, |record| record.key.len() + record.value.len());
            weight_bytes(&event.event) + previous_bytes
        });
        events.sum::<usize>() + RESPONSE_OVERHEAD_BYTES
    }
}
