//! The notifications that wait for each session, within one limit for the node.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Waker};

use quorate_range_placement::Timestamp;
use quorate_sql_store::Notification;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

/// Beyond this, the session that is furthest behind must end. Senders never wait or fail for it.
pub(super) const QUEUED_BYTES_MAX: usize = 64 << 20;
/// What a notification takes in each queue. Its content counts once.
const PLACE_BYTES: usize = size_of::<Arc<Notification>>();

pub(super) type InboxId = u64;

#[derive(Default)]
pub(super) struct Inboxes {
    all: BTreeMap<InboxId, Inbox>,
    /// The listeners of each channel in any database, with the start of each.
    channels: BTreeMap<String, BTreeMap<InboxId, Timestamp>>,
    bytes: usize,
}

#[derive(Default)]
struct Inbox {
    database: Oid,
    channels: BTreeSet<String>,
    queue: VecDeque<Arc<Notification>>,
    /// The content of its queue, shared or not.
    bytes: usize,
    failure: Option<SqlError>,
    waker: Option<Waker>,
}

impl Inbox {
    /// Accounts for a notification that leaves its queue. Returns the bytes that become free.
    fn release(&mut self, notification: &Arc<Notification>) -> usize {
        self.bytes -= notification.memory_size();
        let is_last = Arc::strong_count(notification) == 1;
        PLACE_BYTES + if is_last { notification.memory_size() } else { 0 }
    }

    fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

impl Inboxes {
    pub(super) fn open(&mut self, database: Oid) -> InboxId {
        let id = self.all.last_key_value().map_or(0, |(last, _)| last + 1);
        self.all.insert(id, Inbox { database, ..Inbox::default() });
        id
    }

    pub(super) fn close(&mut self, id: InboxId) {
        self.keep_only(id, &BTreeSet::new());
        self.all.remove(&id);
    }

    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn listen(&mut self, id: InboxId, channel: &str, after: Timestamp) {
        if self.inbox(id).channels.insert(channel.into()) {
            self.channels.entry(channel.into()).or_default().insert(id, after);
        }
    }

    pub(super) fn keep_only(&mut self, id: InboxId, kept: &BTreeSet<&str>) {
        let inbox = self.all.get_mut(&id).expect("the inbox is open");
        for channel in inbox.channels.iter().filter(|it| !kept.contains(it.as_str())) {
            let listeners = self.channels.get_mut(channel).expect("it has this listener");
            listeners.remove(&id);
            if listeners.is_empty() {
                self.channels.remove(channel);
            }
        }
        inbox.channels.retain(|channel| kept.contains(channel.as_str()));
        for notification in std::mem::take(&mut inbox.queue) {
            if kept.contains(notification.channel.as_str()) {
                inbox.queue.push_back(notification);
            } else {
                self.bytes -= inbox.release(&notification);
            }
        }
    }

    pub(super) fn deliver(&mut self, notification: Notification, at: Timestamp) {
        let (size, notification) = (notification.memory_size(), Arc::new(notification));
        for (id, after) in self.channels.get(&notification.channel).into_iter().flatten() {
            let inbox = self.all.get_mut(id).expect("a listener's inbox is open");
            if inbox.database == notification.database && at > *after {
                inbox.queue.push_back(Arc::clone(&notification));
                inbox.bytes += size;
                inbox.wake();
                self.bytes += PLACE_BYTES;
            }
        }
        if Arc::into_inner(notification).is_none() {
            self.bytes += size;
        }
        while self.bytes > QUEUED_BYTES_MAX
            && let Some((&slowest, _)) = self.all.iter().max_by_key(|(_, inbox)| inbox.bytes)
        {
            let cause =
                "too many were waiting while the client did not read, or was in a transaction";
            let cause = SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, cause);
            self.fail(slowest, super::lost(&cause));
        }
    }

    pub(super) fn take(&mut self, id: InboxId) -> Option<Notification> {
        let inbox = self.inbox(id);
        let notification = inbox.queue.pop_front()?;
        inbox.queue.shrink_to(4 * inbox.queue.len());
        self.bytes -= inbox.release(&notification);
        Some(Arc::unwrap_or_clone(notification))
    }

    pub(super) fn poll_ready(&mut self, id: InboxId, waker: &Waker) -> Poll<Result<()>> {
        self.set_waker(id, waker);
        match self.inbox(id) {
            Inbox { failure: Some(error), .. } => Poll::Ready(Err(error.clone())),
            Inbox { queue, .. } if queue.is_empty() => Poll::Pending,
            _ => Poll::Ready(Ok(())),
        }
    }

    pub(super) fn set_waker(&mut self, id: InboxId, waker: &Waker) {
        self.inbox(id).waker = Some(waker.clone());
    }

    pub(super) fn wake(&mut self, id: InboxId) {
        self.all.entry(id).and_modify(Inbox::wake);
    }

    pub(super) fn fail_all(&mut self, error: &SqlError) {
        for id in Vec::from_iter(self.all.keys().copied()) {
            self.fail(id, error.clone());
        }
    }

    fn fail(&mut self, id: InboxId, error: SqlError) {
        self.keep_only(id, &BTreeSet::new());
        self.inbox(id).failure = Some(error);
        self.wake(id);
    }

    fn inbox(&mut self, id: InboxId) -> &mut Inbox {
        self.all.get_mut(&id).expect("the inbox is open")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listener_that_does_not_read_fails() {
        let mut inboxes = Inboxes::default();
        let [slow, quick, elsewhere] = [1, 1, 2].map(|database| inboxes.open(database));
        for id in [slow, quick, elsewhere] {
            inboxes.listen(id, "jobs", Timestamp(1));
        }
        for at in 1..10_000 {
            let (channel, payload) = ("jobs".into(), "x".repeat(7999));
            let notification = Notification { database: 1, process_id: 1, channel, payload };
            inboxes.deliver(notification, Timestamp(at));
            assert_eq!(inboxes.take(quick).is_some(), at > 1);
        }
        assert!(matches!(inboxes.poll_ready(slow, Waker::noop()), Poll::Ready(Err(_))));
        assert!(inboxes.poll_ready(elsewhere, Waker::noop()).is_pending());
        assert_eq!(inboxes.bytes(), 0);
    }
}
