//! The hub: opens and closes streams, and creates and cancels watchers.
//! [`take_responses`](WatchHub::take_responses) returns the responses for clients, and
//! [`next_pull`](WatchHub::next_pull) the reads that the hub needs.

use std::collections::{BTreeMap, BTreeSet};

use super::pulls::{Lagging, Tail};
use super::stream::{State, Stream, Watcher};
use super::{WatchConfig, WatchContent, WatchId, WatchRefusal, WatchRequest, WatchResponse};
use crate::request::KeyRange;
use crate::revision::Revision;

/// The smallest key, for which an empty key stands.
const FIRST_KEY: &[u8] = &[0];

/// The ID of a stream. IDs are not reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// A watcher among those of all streams.
pub(super) type WatcherKey = (StreamId, WatchId);

/// All streams and watchers of a member, and their pending responses.
///
/// After each change of the hub, the host sends what [`take_responses`](Self::take_responses)
/// returns, and makes the reads of [`next_pull`](Self::next_pull), each with a
/// [`WatchRead`](super::WatchRead).
///
/// # Guarantees
///
/// - A watcher gets every change of its keys from the start revision on, once and in order.
/// - All changes of a revision are in one response.
/// - If a change was compacted before it was reported, the watcher ends with the compact revision.
///   Changes are never skipped silently.
/// - A progress response at revision R follows every change up to R, and precedes every later one.
/// - As long as a client reads, all watchers of its stream advance.
///
/// Invariants:
/// - Exactly the synced watchers are in the tail's map. They have received all events before the
///   tail and before their own cursor.
/// - The cursor of a lagging watcher is before the tail.
/// - If a watcher is blocked, its outbox is more than half full, or another watcher of the stream is
///   about to get the slice that it is due in this round.
#[derive(Debug)]
pub struct WatchHub<F> {
    pub(super) config: WatchConfig,
    pub(super) streams: BTreeMap<StreamId, Stream>,
    next_stream: u64,
    pub(super) tail: Tail,
    pub(super) lagging: Lagging,
    /// The revision of each stream's pending progress request.
    pub(super) progress_requests: BTreeMap<StreamId, Revision>,
    /// When each stream's next progress notifications are due.
    pub(super) ticks: BTreeSet<(u64, StreamId)>,
    pub(super) responses: Vec<(StreamId, WatchResponse<F>)>,
}

impl<F: Default> WatchHub<F> {
    /// Creates a hub for a store at `revision`.
    ///
    /// # Panics
    /// If a limit that must be at least 1 is 0 ([`WatchConfig`]).
    pub fn new(config: WatchConfig, revision: Revision) -> Self {
        config.check();
        WatchHub {
            config,
            streams: BTreeMap::new(),
            next_stream: 0,
            tail: Tail::new(revision),
            lagging: Lagging::default(),
            progress_requests: BTreeMap::new(),
            ticks: BTreeSet::new(),
            responses: Vec::new(),
        }
    }

    /// Opens a stream. `None` if there are too many. Its watchers can get a progress notification
    /// every `tick_interval_ms` without events. `now_ms` is the time of any monotonic clock.
    pub fn open_stream(&mut self, now_ms: u64, tick_interval_ms: u64) -> Option<StreamId> {
        if self.streams.len() >= self.config.streams_max {
            return None;
        }
        let id = StreamId(self.next_stream);
        self.next_stream += 1;
        let stream = Stream::new(now_ms, tick_interval_ms.max(1));
        self.ticks.insert((stream.next_tick_ms, id));
        self.streams.insert(id, stream);
        Some(id)
    }

    /// Closes a stream with all its watchers.
    pub fn close_stream(&mut self, id: StreamId) {
        let Some(stream) = self.streams.remove(&id) else { return };
        self.ticks.remove(&(stream.next_tick_ms, id));
        self.progress_requests.remove(&id);
        for (watch, watcher) in &stream.watchers {
            self.leave(watcher, (id, *watch));
        }
    }

    /// The number of streams.
    pub fn stream_count(&self) -> usize {
        self.streams.len()
    }

    /// The number of watchers that have not ended.
    pub fn watcher_count(&self) -> usize {
        self.streams.values().map(|stream| stream.live().count()).sum()
    }

    /// The number of watchers that have not caught up with the latest changes.
    pub fn lagging_count(&self) -> usize {
        let watchers = self.streams.values().flat_map(Stream::live);
        watchers.filter(|(_, watcher)| watcher.state != State::Synced).count()
    }

    /// The size of all responses that were handed out but not sent, in bytes.
    pub fn outbox_bytes(&self) -> usize {
        self.streams.values().map(|stream| stream.outbox_bytes).sum()
    }

    /// Reports the store's new revision.
    pub fn announce(&mut self, revision: Revision) {
        self.tail.revision = self.tail.revision.max(revision);
        self.settle_tail();
    }

    /// Creates a watcher while the store is at `revision`. The response is `Created` or `Refused`.
    /// This and the other methods ignore unknown streams, which have just been closed.
    pub fn create(&mut self, stream: StreamId, request: WatchRequest, revision: Revision) {
        self.announce(revision);
        let (id, content) = match self.make_watcher(stream, request) {
            Some(Ok(id)) => (id, WatchContent::Created),
            Some(Err(refusal)) => (WatchId::NONE, WatchContent::Refused(refusal)),
            None => return,
        };
        let revision = self.tail.revision;
        // This response precedes all events of the watcher.
        self.respond(stream, WatchResponse { id, revision, content });
    }

    fn make_watcher(
        &mut self,
        id: StreamId,
        mut request: WatchRequest,
    ) -> Option<Result<WatchId, WatchRefusal>> {
        let (next, watchers_max) = (self.tail.revision.next(), self.config.watchers_per_stream_max);
        let stream = self.streams.get_mut(&id)?;
        if request.start < Revision(0) {
            return Some(Err(WatchRefusal::NegativeStart));
        }
        if request.range.key.is_empty() {
            request.range.key = FIRST_KEY.to_vec();
        }
        if is_empty(&request.range) {
            return Some(Err(WatchRefusal::EmptyRange));
        }
        if stream.watchers.len() >= watchers_max {
            return Some(Err(WatchRefusal::TooMany));
        }
        let watch = match request.id {
            WatchId::AUTO => stream.choose_id(),
            taken if stream.watchers.contains_key(&taken) => {
                return Some(Err(WatchRefusal::DuplicateId));
            }
            free => free,
        };
        let cursor = if request.start == Revision(0) { next } else { request.start };
        // `place` sets the state.
        let watcher = Watcher { request, cursor, quiet: true, state: State::Blocked };
        stream.watchers.insert(watch, watcher);
        self.place((id, watch));
        Some(Ok(watch))
    }

    /// Cancels a watcher while the store is at `revision`. The response is `Cancelled`. Unknown
    /// watchers get no response.
    pub fn cancel(&mut self, stream: StreamId, id: WatchId, revision: Revision) {
        self.announce(revision);
        let Some(of) = self.streams.get_mut(&stream) else { return };
        let Some(watcher) = of.watchers.remove(&id) else { return };
        self.leave(&watcher, (stream, id));
        self.end_turn((stream, id));
        let (revision, content) = (self.tail.revision, WatchContent::Cancelled);
        self.respond(stream, WatchResponse { id, revision, content });
        // A progress request may have waited for this watcher.
        self.report_progress();
    }

    /// Reports that responses of this size were sent to the stream's client.
    pub fn sent(&mut self, id: StreamId, bytes: usize) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.outbox_bytes = stream.outbox_bytes.saturating_sub(bytes);
        self.unblock(id);
    }

    /// Takes a watcher out of its stream's round.
    pub(super) fn end_turn(&mut self, (id, watch): WatcherKey) {
        // The outbox may be empty already, and then no call of `sent` would begin the next round.
        if self.streams.get_mut(&id).is_some_and(|stream| stream.rounds.remove(watch)) {
            self.unblock(id);
        }
    }

    fn unblock(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        // Waiting until the outbox is half empty allows larger slices.
        if stream.outbox_bytes <= self.config.outbox_bytes_max / 2 {
            for watch in stream.rounds.release() {
                self.place((id, watch));
            }
        }
    }

    /// Takes the new responses, in order. They count in the outboxes of their streams until they
    /// are [sent](Self::sent).
    pub fn take_responses(&mut self) -> Vec<(StreamId, WatchResponse<F>)> {
        std::mem::take(&mut self.responses)
    }

    pub(super) fn respond(&mut self, id: StreamId, response: WatchResponse<F>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.outbox_bytes += response.weight_bytes();
        self.responses.push((id, response));
    }

    /// Whether the stream's outbox has room for events.
    pub(super) fn has_room(&self, id: StreamId) -> bool {
        let stream = self.streams.get(&id);
        stream.is_some_and(|stream| stream.outbox_bytes < self.config.outbox_bytes_max)
    }

    pub(super) fn watcher(&mut self, key: WatcherKey) -> Option<&mut Watcher> {
        watcher_of(&mut self.streams, key)
    }

    /// Adds a watcher to the tail if it is up to date, otherwise to the queue of lagging ones.
    pub(super) fn place(&mut self, key: WatcherKey) {
        let tail_next = self.tail.next;
        let Some(watcher) = watcher_of(&mut self.streams, key) else { return };
        watcher.state = if watcher.cursor >= tail_next {
            self.tail.add(watcher, key);
            State::Synced
        } else {
            State::Ready { turn: self.lagging.line_up(watcher.cursor, key) }
        };
        if watcher.state == State::Synced {
            self.end_turn(key);
        }
    }

    /// Lets a watcher wait until its stream has room.
    pub(super) fn block(&mut self, key: WatcherKey) {
        if let Some(stream) = self.streams.get_mut(&key.0)
            && let Some(watcher) = stream.watchers.get_mut(&key.1)
        {
            watcher.state = State::Blocked;
            stream.rounds.block(key.1);
        }
    }

    /// Removes a watcher from the tail or the queue.
    fn leave(&mut self, watcher: &Watcher, key: WatcherKey) {
        match watcher.state {
            State::Synced => {
                self.tail.remove(watcher, key);
                self.settle_tail();
            }
            State::Ready { turn } => self.lagging.leave(turn, watcher.cursor, key),
            // Later steps ignore watchers that no longer exist.
            State::Pulling(_) | State::Blocked | State::Ended => {}
        }
    }

    /// Ends a watcher whose next events were compacted. It must not be in the tail or the queue.
    pub(super) fn end_compacted(&mut self, key: WatcherKey, compact_revision: Revision) {
        let Some(watcher) = self.watcher(key) else { return };
        watcher.state = State::Ended;
        self.end_turn(key);
        let content = WatchContent::Compacted(compact_revision);
        // etcd sends no revision here.
        self.respond(key.0, WatchResponse { id: key.1, revision: Revision(0), content });
    }
}

/// As [`WatchHub::watcher`], without borrowing the rest of the hub.
pub(super) fn watcher_of(
    streams: &mut BTreeMap<StreamId, Stream>,
    (stream, watch): WatcherKey,
) -> Option<&mut Watcher> {
    streams.get_mut(&stream)?.watchers.get_mut(&watch)
}

fn is_empty(range: &KeyRange) -> bool {
    match range.range_end.as_slice() {
        [] | [0] => false,
        end => range.key.as_slice() >= end,
    }
}
