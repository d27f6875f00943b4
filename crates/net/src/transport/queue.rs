//! The messages waiting to be sent to one peer. The steps of consensus fill the queue and must
//! never wait, so the queue drops messages beyond its limits.
//!
//! Messages with entries or proposals can be large. They wait in a lane of their own, so that votes,
//! heartbeats and answers overtake them. Beyond the limits new large messages are dropped, because
//! the peer needs the earlier ones first, and the replica sends the others again. Of the small
//! messages the oldest are dropped.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use quorate_raft::{Entry, Envelope, GroupId, Message, Term};
use tokio::sync::{Mutex as AsyncMutex, Notify};

use super::config::TransportConfig;
use super::link::Link;
use super::notice::Notice;

/// Large messages are written in batches of this size, which bounds the send buffer. A
/// longer message is a batch of its own.
const BATCH_BYTES: usize = 1 << 20;
/// A thread writes at most this many bytes of entries itself. It has other work, which would wait.
const AT_ONCE_BYTES_MAX: usize = 256 << 10;

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Everything that the other lanes do not.
    Small,
    /// Entries and proposals.
    Large,
    /// The answers to appends, while the peer has a connection for them.
    Answers,
}

const LANES: [Lane; 3] = [Lane::Small, Lane::Large, Lane::Answers];

/// A bounded queue. Writers never wait; the readers do, one for each lane.
pub(super) struct SendQueue {
    state: Mutex<State>,
    /// For each lane: its task has work.
    needs_task: [Notify; LANES.len()],
    messages_max: usize,
    bytes_max: usize,
    notices_max: usize,
}

#[derive(Default)]
struct State {
    small: VecDeque<Envelope>,
    large: VecDeque<Envelope>,
    answers: VecDeque<Envelope>,
    /// For each lane. A link ends with its task.
    links: [Weak<AsyncMutex<Link>>; LANES.len()],
    /// The bytes in `large`, and those of the batch that is being written.
    waiting_bytes: usize,
    writing_bytes: usize,
    /// The group and term of the last append that was queued.
    led: Option<Term>,
    notices: VecDeque<Notice>,
    hosted_notices: VecDeque<Bytes>,
    /// Without a connection everything is dropped. It would be stale by the next one, and the
    /// replica knows that it was lost.
    connected: bool,
    /// How often the history had grown before the last handshake.
    shown: u64,
}

/// Messages to write together.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Batch {
    pub(super) messages: VecDeque<Envelope>,
    pub(super) notices: VecDeque<Notice>,
    pub(super) hosted_notices: VecDeque<Bytes>,
    /// The bytes of entries and proposals in `messages`.
    pub(super) bytes: usize,
}

impl SendQueue {
    pub(super) fn new(config: &TransportConfig) -> Self {
        Self {
            state: Mutex::default(),
            needs_task: Default::default(),
            messages_max: config.queue_messages_max,
            bytes_max: config.queue_bytes_max,
            notices_max: config.queue_lease_messages_max,
        }
    }

    /// Adds the messages, and drops what exceeds the limits. Writes them if their links are idle.
    pub(super) fn push(&self, messages: impl IntoIterator<Item = Envelope>) {
        let mut state = self.lock();
        if !state.connected {
            return;
        }
        let mut is_used = [false; LANES.len()];
        for message in messages {
            let lane = state.lane_of(&message);
            if state.is_resignation(&message) {
                is_used[Lane::Large as usize] = true;
                state.push_large(message.clone(), self.messages_max, self.bytes_max);
            }
            is_used[lane as usize] = true;
            match lane {
                Lane::Large => state.push_large(message, self.messages_max, self.bytes_max),
                Lane::Small => push_small(&mut state.small, message, self.messages_max),
                Lane::Answers => push_small(&mut state.answers, message, self.messages_max),
            }
        }
        let link = |lane| is_used[lane as usize].then(|| state.links[lane as usize].upgrade());
        let links = LANES.map(link);
        drop(state);
        for (lane, link) in LANES.into_iter().zip(links) {
            let Some(link) = link else { continue };
            let idle = link.as_ref().and_then(|link| link.try_lock().ok());
            if !idle.is_some_and(|mut link| link.write_at_once(self, lane)) {
                self.needs_task[lane as usize].notify_one();
            }
        }
    }

    /// Adds a notice, and returns whether there was a connection and room for it.
    pub(super) fn push_notice(&self, notice: Notice) -> bool {
        self.push_to(|state| &mut state.notices, notice)
    }

    pub(super) fn push_hosted_notice(&self, body: Bytes) {
        self.push_to(|state| &mut state.hosted_notices, body);
    }

    fn push_to<T>(&self, notices: fn(&mut State) -> &mut VecDeque<T>, notice: T) -> bool {
        let mut state = self.lock();
        if !state.connected || notices(&mut state).len() >= self.notices_max {
            return false;
        }
        notices(&mut state).push_back(notice);
        drop(state);
        self.needs_task[Lane::Small as usize].notify_one();
        true
    }

    pub(super) fn is_connected(&self) -> bool {
        self.lock().connected
    }

    pub(super) fn shown(&self) -> u64 {
        self.lock().shown
    }

    pub(super) fn attach(&self, lane: Lane, link: &Arc<AsyncMutex<Link>>) {
        let mut state = self.lock();
        state.links[lane as usize] = Arc::downgrade(link);
        if lane == Lane::Answers {
            // They were meant for an earlier connection, perhaps of another process.
            state.answers.clear();
        }
    }

    /// Waits until the lane has messages that their thread has not written.
    pub(super) async fn needs_task(&self, lane: Lane) {
        self.needs_task[lane as usize].notified().await;
    }

    /// Takes the next batch of the lane: all small messages, and large ones up to [`BATCH_BYTES`].
    /// The previous batch of the lane has been written.
    pub(super) fn take(&self, lane: Lane) -> Option<Batch> {
        let batch = self.lock().take(lane);
        let items = batch.messages.len() + batch.notices.len() + batch.hosted_notices.len();
        (items > 0).then_some(batch)
    }

    /// The same if that batch is short, and leaves nothing behind. `may_send` runs after the last of its
    /// messages was added.
    pub(super) fn take_all_if(&self, lane: Lane, may_send: impl FnOnce() -> bool) -> Option<Batch> {
        let mut state = self.lock();
        let is_short = lane != Lane::Large || state.waiting_bytes <= AT_ONCE_BYTES_MAX;
        (is_short && may_send()).then(|| state.take(lane))
    }

    /// There is a new connection: accepts messages from now on.
    pub(super) fn open(&self, shown: u64) {
        let mut state = self.lock();
        state.clear();
        (state.connected, state.shown) = (true, shown);
    }

    /// Drops everything queued, and all messages until the next `open`.
    pub(super) fn close(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// The link for answers belongs to the peer's connection, and so outlasts this member's own.
    fn clear(&mut self) {
        let (links, shown) = (std::mem::take(&mut self.links), self.shown);
        *self = Self { links, shown, ..Self::default() };
    }

    fn lane_of(&self, envelope: &Envelope) -> Lane {
        let has_link = |lane: Lane| self.links[lane as usize].strong_count() > 0;
        match envelope.message {
            // Those without entries too, because a request that overtakes an earlier one is rejected.
            Message::AppendRequest { .. } | Message::Forward { .. } => Lane::Large,
            Message::AppendResponse { .. } if has_link(Lane::Answers) => Lane::Answers,
            _ => Lane::Small,
        }
    }

    fn take(&mut self, lane: Lane) -> Batch {
        let mut batch = Batch::default();
        match lane {
            Lane::Small => {
                batch.messages = std::mem::take(&mut self.small);
                batch.notices = std::mem::take(&mut self.notices);
                batch.hosted_notices = std::mem::take(&mut self.hosted_notices);
            }
            Lane::Answers => batch.messages = std::mem::take(&mut self.answers),
            Lane::Large => {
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
        }
        batch
    }

    /// A leader announces that it has stepped down with a request for pre-votes. If that overtakes its
    /// last append, the peer follows it for another election timeout. So the request takes both lanes.
    /// The terms of hosted groups are not kept, so all their requests do.
    fn is_resignation(&self, envelope: &Envelope) -> bool {
        matches!(envelope.message, Message::PreVoteRequest { .. })
            && (envelope.group != GroupId(0) || self.led == Some(envelope.term))
    }

    /// Adds a message if there is room. One may always wait, so that a message of any permitted size
    /// can be sent.
    fn push_large(&mut self, message: Envelope, messages_max: usize, bytes_max: usize) {
        if matches!(message.message, Message::AppendRequest { .. }) && message.group == GroupId(0) {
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
}

fn push_small(lane: &mut VecDeque<Envelope>, message: Envelope, messages_max: usize) {
    if lane.len() >= messages_max {
        lane.pop_front();
    }
    lane.push_back(message);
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

    fn taken(queue: &SendQueue, lane: Lane) -> Vec<Envelope> {
        queue.take(lane).unwrap().messages.into()
    }

    #[test]
    fn small_messages_overtake_large_ones() {
        let queue = queue(9, usize::MAX);
        queue.open(0);
        queue.push(vec![append(1), heartbeat(1), append(2), heartbeat(2)]);
        assert_eq!(taken(&queue, Lane::Small), [heartbeat(1), heartbeat(2)]);
        assert_eq!(taken(&queue, Lane::Large), [append(1), append(2)]);
    }

    /// One in 200 leaders with a stalled disk was replaced only after a second election timeout.
    #[test]
    fn a_resignation_also_follows_the_last_append() {
        let queue = queue(9, usize::MAX);
        queue.open(0);
        let request = |term| Envelope {
            term: Term(term),
            ..envelope(Message::PreVoteRequest {
                campaign_term: Term(term + 1),
                last: EntryId::new(1, 1),
            })
        };
        queue.push(vec![append(1), request(1), request(2)]);
        assert_eq!(taken(&queue, Lane::Small), [request(1), request(2)]);
        assert_eq!(taken(&queue, Lane::Large), [append(1), request(1)]);

        let hosted = |group, envelope| Envelope { group: GroupId(group), ..envelope };
        let mixed = [hosted(5, append(1)), hosted(6, append(1)), request(1), hosted(5, request(1))];
        queue.push(mixed.to_vec());
        assert_eq!(taken(&queue, Lane::Large), mixed);
    }

    #[test]
    fn large_messages_are_taken_in_batches() {
        let queue = queue(9, usize::MAX);
        queue.open(0);
        let long = |index| command(index, BATCH_BYTES / 2);
        queue.push(vec![long(1), append(2), long(3), command(4, 3 * BATCH_BYTES), append(5)]);
        assert_eq!(taken(&queue, Lane::Large), [long(1), append(2)]);
        assert_eq!(taken(&queue, Lane::Large), [long(3)]);
        assert_eq!(taken(&queue, Lane::Large), [command(4, 3 * BATCH_BYTES)]);
        assert_eq!(taken(&queue, Lane::Large), [append(5)]);
    }

    #[test]
    fn the_bytes_that_wait_and_are_being_written_are_limited() {
        let one = entry_bytes(&append(1));
        let queue = queue(9, 2 * one);
        queue.open(0);
        queue.push(vec![append(1), append(2), append(3), heartbeat(1)]);
        assert_eq!(taken(&queue, Lane::Large), [append(1), append(2)]);
        // The first two are being written. One may wait beyond the limit, or a message longer than
        // it could never be sent.
        queue.push(vec![append(3), append(4), heartbeat(2)]);
        assert_eq!(taken(&queue, Lane::Large), [append(3)]);
        queue.push(vec![append(4), append(5)]);
        assert_eq!(taken(&queue, Lane::Large), [append(4)]);
        assert_eq!(taken(&queue, Lane::Small), [heartbeat(1), heartbeat(2)]);
    }

    #[test]
    fn each_lane_has_room_for_its_own_messages() {
        let queue = queue(2, usize::MAX);
        queue.open(0);
        queue.push((1..=3).map(append).chain((1..=3).map(heartbeat)));
        assert_eq!(taken(&queue, Lane::Small), [heartbeat(2), heartbeat(3)]);
        assert_eq!(taken(&queue, Lane::Large), [append(1), append(2)]);
    }

    #[test]
    fn notices_have_a_limit_of_their_own() {
        let config = TransportConfig { queue_lease_messages_max: 1, ..TransportConfig::default() };
        let queue = SendQueue::new(&config);
        let message = |byte| Notice { kind: NoticeKind::Request, body: vec![byte].into() };
        assert!(!queue.push_notice(message(1)), "no connection");
        queue.open(0);
        assert!(queue.push_notice(message(2)));
        assert!(!queue.push_notice(message(3)), "no room");
        assert_eq!(queue.take(Lane::Small).unwrap().notices, [message(2)]);
    }

    #[test]
    fn drops_everything_without_a_connection() {
        let queue = queue(9, 9);
        queue.push(vec![heartbeat(1)]);
        queue.open(0);
        queue.push(vec![heartbeat(2)]);
        assert_eq!(taken(&queue, Lane::Small), [heartbeat(2)]);
    }
}
