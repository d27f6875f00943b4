//! The messages waiting to be sent to one peer. The consensus thread fills the queue and must never
//! wait, so the queue drops messages beyond its limits.
//!
//! Messages with entries or proposals can be large. They wait in a lane of their own, so that votes,
//! heartbeats and answers overtake them. Beyond the limits new large messages are dropped, because
//! the peer needs the earlier ones first, and the replica sends the others again. Of the small
//! messages the oldest are dropped.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_raft::{Entry, Envelope, Message, Term};
use tokio::sync::Notify;

use super::config::TransportConfig;
use super::notice::Notice;

/// Large messages are written in batches of this size, which bounds the send buffer. A
/// longer message is a batch of its own.
const BATCH_BYTES: usize = 1 << 20;

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Everything except entries and proposals.
    Small,
    /// Entries and proposals.
    Large,
}

/// A bounded queue. Writers never wait; the readers do, one for each lane.
#[derive(Debug)]
pub(super) struct SendQueue {
    state: Mutex<State>,
    /// Something was added to the small lane, or to the large one.
    small_added: Notify,
    large_added: Notify,
    messages_max: usize,
    bytes_max: usize,
    notices_max: usize,
}

#[derive(Debug, Default)]
struct State {
    small: VecDeque<Envelope>,
    large: VecDeque<Envelope>,
    /// The bytes in `large`, and those of the batch that is being written.
    waiting_bytes: usize,
    writing_bytes: usize,
    /// The term of the last append that was queued.
    led: Option<Term>,
    notices: VecDeque<Notice>,
    /// Without a connection everything is dropped. It would be stale by the next one, and the
    /// replica knows that it was lost.
    connected: bool,
}

/// Messages to write together.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Batch {
    pub(super) messages: VecDeque<Envelope>,
    pub(super) notices: VecDeque<Notice>,
    /// The bytes of entries and proposals in `messages`.
    pub(super) bytes: usize,
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.notices.is_empty()
    }
}

impl SendQueue {
    pub(super) fn new(config: &TransportConfig) -> Self {
        Self {
            state: Mutex::default(),
            small_added: Notify::new(),
            large_added: Notify::new(),
            messages_max: config.queue_messages_max,
            bytes_max: config.queue_bytes_max,
            notices_max: config.queue_lease_messages_max,
        }
    }

    /// Adds the messages, and drops what exceeds the limits.
    pub(super) fn push(&self, messages: Vec<Envelope>) {
        let mut state = self.lock();
        if !state.connected {
            return;
        }
        let (mut small, mut large) = (false, false);
        for message in messages {
            if is_large(&message) {
                large = true;
                state.push_large(message, self.messages_max, self.bytes_max);
            } else {
                if state.is_resignation(&message) {
                    large = true;
                    state.push_large(message.clone(), self.messages_max, self.bytes_max);
                }
                small = true;
                state.push_small(message, self.messages_max);
            }
        }
        drop(state);
        if small {
            self.small_added.notify_one();
        }
        if large {
            self.large_added.notify_one();
        }
    }

    /// Adds a notice, and returns whether there was a connection and room for it.
    pub(super) fn push_notice(&self, notice: Notice) -> bool {
        let mut state = self.lock();
        if !state.connected || state.notices.len() >= self.notices_max {
            return false;
        }
        state.notices.push_back(notice);
        drop(state);
        self.small_added.notify_one();
        true
    }

    pub(super) fn is_connected(&self) -> bool {
        self.lock().connected
    }

    /// Waits for the first message of the lane, and takes the next batch: all small messages, and
    /// large ones up to [`BATCH_BYTES`]. The previous batch of the lane has been written.
    pub(super) async fn take(&self, lane: Lane) -> Batch {
        loop {
            let batch = self.lock().take(lane);
            if !batch.is_empty() {
                return batch;
            }
            match lane {
                Lane::Small => self.small_added.notified().await,
                Lane::Large => self.large_added.notified().await,
            }
        }
    }

    /// There is a new connection: accepts messages from now on.
    pub(super) fn open(&self) {
        *self.lock() = State { connected: true, ..State::default() };
    }

    /// Drops everything queued, and all messages until the next `open`.
    pub(super) fn close(&self) {
        *self.lock() = State::default();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn take(&mut self, lane: Lane) -> Batch {
        let mut batch = Batch::default();
        if lane == Lane::Small {
            batch.messages = std::mem::take(&mut self.small);
            batch.notices = std::mem::take(&mut self.notices);
        } else {
            self.writing_bytes = 0;
            while let Some(next) = self.large.front() {
                let bytes = entry_bytes(next);
                if self.writing_bytes > 0 && self.writing_bytes + bytes > BATCH_BYTES {
                    break;
                }
                self.writing_bytes += bytes;
                self.waiting_bytes -= bytes;
                batch.messages.extend(self.large.pop_front());
            }
            batch.bytes = self.writing_bytes;
        }
        batch
    }

    /// A leader announces that it has stepped down with a request for pre-votes. If that overtakes its
    /// last append, the peer follows it for another election timeout. So the request takes both lanes.
    fn is_resignation(&self, envelope: &Envelope) -> bool {
        matches!(envelope.message, Message::PreVoteRequest { .. })
            && self.led == Some(envelope.term)
    }

    /// Adds a message if there is room. One may always wait, so that a message of any permitted size
    /// can be sent.
    fn push_large(&mut self, message: Envelope, messages_max: usize, bytes_max: usize) {
        if matches!(message.message, Message::AppendRequest { .. }) {
            self.led = Some(message.term);
        }
        let bytes = entry_bytes(&message);
        let used = self.waiting_bytes + self.writing_bytes;
        let has_room = self.large.len() < messages_max && used.saturating_add(bytes) <= bytes_max;
        if has_room || self.large.is_empty() {
            self.waiting_bytes += bytes;
            self.large.push_back(message);
        }
    }

    fn push_small(&mut self, message: Envelope, messages_max: usize) {
        if self.small.len() >= messages_max {
            self.small.pop_front();
        }
        self.small.push_back(message);
    }
}

/// Whether the message can have entries or proposals. Those without go the same way, because a
/// request that overtakes an earlier one is rejected.
fn is_large(envelope: &Envelope) -> bool {
    matches!(envelope.message, Message::AppendRequest { .. } | Message::Forward { .. })
}

/// The bytes of entries and proposals in the message.
pub fn entry_bytes(envelope: &Envelope) -> usize {
    match &envelope.message {
        Message::AppendRequest { entries, .. } => entries.iter().map(Entry::size_bytes).sum(),
        Message::Forward { proposals } => proposals.iter().map(|p| p.data.len()).sum(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{EntryId, GroupId, LogIndex, NodeId, Payload, RequestId};

    use super::super::NoticeKind;
    use super::*;

    fn envelope(message: Message) -> Envelope {
        Envelope { group: GroupId(0), from: NodeId(1), to: NodeId(2), term: Term(1), message }
    }

    fn append(index: u64) -> Envelope {
        request(index, Payload::Empty)
    }

    fn command(index: u64, bytes: usize) -> Envelope {
        let request_id = RequestId { member: NodeId(1), boot: 1, sequence: index };
        request(index, Payload::Command { request: request_id, data: vec![0; bytes].into() })
    }

    fn request(index: u64, payload: Payload) -> Envelope {
        let entry = Entry { id: EntryId::new(1, index), payload };
        envelope(Message::AppendRequest {
            sequence: index,
            previous: EntryId::new(1, index - 1),
            entries: vec![entry],
            commit: LogIndex(0),
        })
    }

    fn heartbeat(sequence: u64) -> Envelope {
        envelope(Message::Heartbeat { sequence, commit: LogIndex(0) })
    }

    fn queue(messages_max: usize, bytes_max: usize) -> SendQueue {
        SendQueue::new(&TransportConfig {
            queue_messages_max: messages_max,
            queue_bytes_max: bytes_max,
            ..TransportConfig::default()
        })
    }

    async fn taken(queue: &SendQueue, lane: Lane) -> Vec<Envelope> {
        queue.take(lane).await.messages.into()
    }

    #[tokio::test]
    async fn small_messages_overtake_large_ones() {
        let queue = queue(9, usize::MAX);
        queue.open();
        queue.push(vec![append(1), heartbeat(1), append(2), heartbeat(2)]);
        assert_eq!(taken(&queue, Lane::Small).await, [heartbeat(1), heartbeat(2)]);
        assert_eq!(taken(&queue, Lane::Large).await, [append(1), append(2)]);
    }

    /// One in 200 leaders with a stalled disk was replaced only after a second election timeout.
    #[tokio::test]
    async fn a_resignation_also_follows_the_last_append() {
        let queue = queue(9, usize::MAX);
        queue.open();
        let request = |term| Envelope {
            term: Term(term),
            ..envelope(Message::PreVoteRequest {
                campaign_term: Term(term + 1),
                last: EntryId::new(1, 1),
            })
        };
        queue.push(vec![append(1), request(1), request(2)]);
        assert_eq!(taken(&queue, Lane::Small).await, [request(1), request(2)]);
        assert_eq!(taken(&queue, Lane::Large).await, [append(1), request(1)]);
    }

    #[tokio::test]
    async fn large_messages_are_taken_in_batches() {
        let queue = queue(9, usize::MAX);
        queue.open();
        let long = |index| command(index, BATCH_BYTES / 2);
        queue.push(vec![long(1), append(2), long(3), command(4, 3 * BATCH_BYTES), append(5)]);
        assert_eq!(taken(&queue, Lane::Large).await, [long(1), append(2)]);
        assert_eq!(taken(&queue, Lane::Large).await, [long(3)]);
        assert_eq!(taken(&queue, Lane::Large).await, [command(4, 3 * BATCH_BYTES)]);
        assert_eq!(taken(&queue, Lane::Large).await, [append(5)]);
    }

    #[tokio::test]
    async fn the_bytes_that_wait_and_are_being_written_are_limited() {
        let one = entry_bytes(&append(1));
        let queue = queue(9, 2 * one);
        queue.open();
        queue.push(vec![append(1), append(2), append(3), heartbeat(1)]);
        assert_eq!(taken(&queue, Lane::Large).await, [append(1), append(2)]);
        // The first two are being written. One may wait beyond the limit, or a message longer than
        // it could never be sent.
        queue.push(vec![append(3), append(4), heartbeat(2)]);
        assert_eq!(taken(&queue, Lane::Large).await, [append(3)]);
        queue.push(vec![append(4), append(5)]);
        assert_eq!(taken(&queue, Lane::Large).await, [append(4)]);
        assert_eq!(taken(&queue, Lane::Small).await, [heartbeat(1), heartbeat(2)]);
    }

    #[tokio::test]
    async fn each_lane_has_room_for_its_own_messages() {
        let queue = queue(2, usize::MAX);
        queue.open();
        queue.push((1..=3).map(append).chain((1..=3).map(heartbeat)).collect());
        assert_eq!(taken(&queue, Lane::Small).await, [heartbeat(2), heartbeat(3)]);
        assert_eq!(taken(&queue, Lane::Large).await, [append(1), append(2)]);
    }

    #[tokio::test]
    async fn notices_have_a_limit_of_their_own() {
        let config = TransportConfig { queue_lease_messages_max: 1, ..TransportConfig::default() };
        let queue = SendQueue::new(&config);
        let message = |byte| Notice { kind: NoticeKind::Request, body: vec![byte].into() };
        assert!(!queue.push_notice(message(1)), "no connection");
        queue.open();
        assert!(queue.push_notice(message(2)));
        assert!(!queue.push_notice(message(3)), "no room");
        assert_eq!(queue.take(Lane::Small).await.notices, [message(2)]);
    }

    #[tokio::test]
    async fn drops_everything_without_a_connection() {
        let queue = queue(9, 9);
        queue.push(vec![heartbeat(1)]);
        queue.open();
        queue.push(vec![heartbeat(2)]);
        assert_eq!(taken(&queue, Lane::Small).await, [heartbeat(2)]);
    }
}
