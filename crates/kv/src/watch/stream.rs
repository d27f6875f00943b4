//! A client's stream and its watchers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::pulls::PullId;
use super::rounds::Rounds;
use super::{WatchContent, WatchEvent, WatchId, WatchRequest};
use crate::response::KvEvent;
use crate::revision::Revision;

/// A watcher.
#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) request: WatchRequest,
    /// The next revision to report. A synced watcher follows the tail, and its cursor counts only
    /// if it is ahead of the tail.
    pub(super) cursor: Revision,
    /// The watcher got no events since the last tick of the stream.
    pub(super) quiet: bool,
    pub(super) state: State,
}

/// Where a watcher gets its events from.
///
/// ```text
///   created, up to date       created, in the past
///        |                            |
///        v       outbox full          v     its turn
///     Synced ---> Blocked --------> Ready ----------> Pulling
///        ^                room again  ^                 | |
///        |                            +-- more to read -+ |
///        +------------------ caught up -------------------+
/// ```
///
/// A full outbox blocks lagging watchers too. A watcher ends if its next events were compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// From the tail.
    Synced,
    /// From a slice that will be read at its turn.
    Ready { turn: u64 },
    /// From a slice that is being read.
    Pulling(PullId),
    /// From a slice that will be read when the stream has room.
    Blocked,
    /// From nowhere, because its next events were compacted. Its ID is in use until the client
    /// cancels it.
    Ended,
}

/// A client's stream.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) watchers: BTreeMap<WatchId, Watcher>,
    next_id: i64,
    /// The size of the responses that were handed out, but not sent.
    pub(super) outbox_bytes: usize,
    /// The watchers that wait for room.
    pub(super) rounds: Rounds,
    pub(super) tick_interval_ms: u64,
    pub(super) next_tick_ms: u64,
}

impl Watcher {
    /// Notes that the watcher gets these events, and returns the content of its response.
    pub(super) fn report<F>(&mut self, events: Vec<Arc<WatchEvent<F>>>) -> WatchContent<F> {
        self.quiet = false;
        let (with_previous, fragment) = (self.request.previous, self.request.fragment);
        WatchContent::Events { events, with_previous, fragment }
    }

    /// Whether the watcher wants a change of a key in its range.
    pub(super) fn takes(&self, event: &KvEvent) -> bool {
        let filtered = match event {
            KvEvent::Put(_) => self.request.no_put,
            KvEvent::Delete { .. } => self.request.no_delete,
        };
        !filtered && event.mod_revision() >= self.cursor
    }
}

impl Stream {
    pub(super) fn new(now_ms: u64, tick_interval_ms: u64) -> Stream {
        Stream {
            watchers: BTreeMap::new(),
            next_id: 0,
            outbox_bytes: 0,
            rounds: Rounds::default(),
            tick_interval_ms,
            next_tick_ms: now_ms.saturating_add(tick_interval_ms),
        }
    }

    pub(super) fn choose_id(&mut self) -> WatchId {
        while self.watchers.contains_key(&WatchId(self.next_id)) {
            self.next_id += 1;
        }
        self.next_id += 1;
        WatchId(self.next_id - 1)
    }

    /// The watchers that have not ended.
    pub(super) fn live(&self) -> impl Iterator<Item = (WatchId, &Watcher)> {
        let live = self.watchers.iter().filter(|(_, watcher)| watcher.state != State::Ended);
        live.map(|(id, watcher)| (*id, watcher))
    }
}
