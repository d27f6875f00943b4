//! Delivers notifications to the sessions of a node.
//!
//! A transaction writes its notifications as rows. Each node with listeners reads the new versions of
//! those rows, at once after a nudge from the committing node, and otherwise at an interval. So a lost
//! nudge only delays them.
//!
//! The key of such a row is 0x07, the node's epoch and a local number. The interval is 250 ms. A
//! node without listeners reads nothing, and gets at most ten nudges a second from each other node.
//! LISTEN starts at a timestamp that it fetches just before its commit.
//!
//! Whenever it has raised the horizon, the system range's leader deletes all these rows, and the
//! change logs. Their versions stay readable for the length of the history.

mod inboxes;
mod nudges;

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use futures_util::future::select;
use futures_util::task::AtomicWaker;
use quorate_range_placement::Timestamp;
use quorate_sql_resources::Share;
use quorate_sql_store::{Notification, Store};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::work::{self, Locked};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use self::inboxes::{InboxId, Inboxes, QUEUED_BYTES_MAX};
use self::nudges::Nudges;
use crate::sorter::{Ranked, Sorted, Sorter};

/// Milliseconds between two rounds without a nudge, and with a steady stream of them.
const INTERVAL_MS: u64 = 250;
const PAUSE_MS: u64 = 1;

/// LISTEN and NOTIFY on one node. It does no work without listeners or notifications.
pub struct Notifier {
    shared: Arc<Shared>,
    nudges: Arc<Nudges>,
}

/// Gauges, and a counter since the node's start.
#[derive(Clone, Copy, Debug)]
pub struct NotifierStats {
    /// Gauge: sessions that listen.
    pub listeners: usize,
    /// Gauge: the used share of the memory for waiting notifications, from 0 to 1.
    pub queue_usage: f64,
    /// Notifications that sessions have taken.
    pub delivered: u64,
}

struct Shared {
    store: Store,
    share: Share,
    state: Mutex<State>,
    poller: AtomicWaker,
}

#[derive(Default)]
struct State {
    inboxes: Inboxes,
    is_polled: bool,
    nudges: u64,
    /// So many nudges came before the start of the last finished round.
    answered: u64,
    /// The listeners that wait for the end of a round.
    catching_up: BTreeSet<InboxId>,
    delivered: u64,
}

impl Notifier {
    /// A backlog is sorted within this share.
    pub fn new(store: Store, share: Share) -> Self {
        let (state, poller) = Default::default();
        let shared = Arc::new(Shared { store: store.clone(), share, state, poller });
        let nudged = Arc::downgrade(&shared);
        store.on_nudge(Box::new(move || nudged.upgrade().is_some_and(|it| it.nudge())));
        Self { shared, nudges: Nudges::new(store) }
    }

    /// A listener without channels.
    pub fn listener(&self, database: Oid) -> Listener {
        Listener {
            id: self.shared.state().inboxes.open(database),
            shared: Arc::clone(&self.shared),
        }
    }

    /// Follows a commit with notifications. It does not wait.
    pub fn announce(&self) {
        self.shared.nudge();
        self.nudges.send();
    }

    pub fn stats(&self) -> NotifierStats {
        let state = self.shared.state();
        NotifierStats {
            listeners: state.inboxes.count(),
            queue_usage: state.inboxes.bytes() as f64 / QUEUED_BYTES_MAX as f64,
            delivered: state.delivered,
        }
    }
}

/// The channels of one session, and its waiting notifications.
pub struct Listener {
    shared: Arc<Shared>,
    id: InboxId,
}

impl Listener {
    /// Adds channels. They receive every commit after this call, and none from before it.
    ///
    /// # Errors
    /// 58000 if the system range does not answer.
    pub async fn listen(&self, channels: &[&str]) -> Result<()> {
        let store = &self.shared.store;
        let now = store.node().timestamp().await.map_err(|it| store.explain_past(it.into()))?;
        channels.iter().for_each(|name| self.shared.state().inboxes.listen(self.id, name, now));
        if !std::mem::replace(&mut self.shared.state().is_polled, true) {
            store.node().runtime().spawn(Box::pin(Arc::clone(&self.shared).poll(now)));
        }
        Ok(())
    }

    /// Leaves all other channels, and discards their notifications.
    pub fn keep_only(&self, channels: &BTreeSet<&str>) {
        self.shared.state().inboxes.keep_only(self.id, channels);
    }

    /// Waits until the node has looked for all that committed before the last announcement.
    pub async fn catch_up(&self) {
        let wanted = self.shared.state().nudges;
        poll_fn(|task| {
            let mut state = self.shared.state();
            if state.answered >= wanted {
                return Poll::Ready(());
            }
            state.catching_up.insert(self.id);
            state.inboxes.set_waker(self.id, task.waker());
            Poll::Pending
        })
        .await;
    }

    /// Waits until it has a notification. Dropping the future loses nothing.
    ///
    /// # Errors
    /// If it has lost notifications: 53400 for lack of memory, or 72000 after a long outage.
    pub async fn ready(&self) -> Result<()> {
        poll_fn(|task| self.shared.state().inboxes.poll_ready(self.id, task.waker())).await
    }

    /// Takes its oldest notification.
    pub fn take(&self) -> Option<Notification> {
        let mut state = self.shared.state();
        state.inboxes.take(self.id).inspect(|_| state.delivered += 1)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.shared.state().inboxes.close(self.id);
    }
}

impl Shared {
    fn state(&self) -> Locked<'_, State> {
        work::lock(&self.state)
    }

    /// Returns whether the node has listeners.
    fn nudge(&self) -> bool {
        self.state().nudges += 1;
        self.poller.wake();
        self.state().is_polled
    }

    async fn poll(self: Arc<Self>, mut position: Timestamp) {
        let runtime = self.store.node().runtime();
        while let Some(nudges) = self.begin_round() {
            if let Ok(until) = self.store.node().timestamp().await {
                match self.deliver(position, until).await {
                    Ok(()) => position = until,
                    // A range is unavailable, and the round has delivered nothing.
                    Err(error) if error.code == SqlState::SYSTEM_ERROR => {}
                    Err(error) => {
                        self.state().inboxes.fail_all(&lost(&error));
                        position = until;
                    }
                }
            }
            self.end_round(nudges);
            runtime.sleep(PAUSE_MS).await;
            let nudged = poll_fn(|task| {
                self.poller.register(task.waker());
                if self.state().nudges > nudges { Poll::Ready(()) } else { Poll::Pending }
            });
            select(nudged, runtime.sleep(INTERVAL_MS)).await;
        }
    }

    /// Returns the number of nudges so far, unless the poll must end.
    fn begin_round(&self) -> Option<u64> {
        let mut state = self.state();
        state.is_polled = state.inboxes.count() > 0;
        state.is_polled.then_some(state.nudges)
    }

    fn end_round(&self, nudges: u64) {
        let mut state = self.state();
        state.answered = nudges;
        std::mem::take(&mut state.catching_up).into_iter().for_each(|id| state.inboxes.wake(id));
    }

    async fn deliver(&self, after: Timestamp, until: Timestamp) -> Result<()> {
        let mut rows = self.read(after, until).await?;
        while let Some(Ranked { change, .. }) = rows.next()? {
            for notification in Notification::decode_row(&change.new.unwrap_or_default())? {
                self.state().inboxes.deliver(notification, change.at);
            }
            yield_now().await;
        }
        Ok(())
    }

    /// The new rows, ordered by commit and then by key.
    async fn read(&self, after: Timestamp, until: Timestamp) -> Result<Sorted> {
        let (store, spans) = (&self.store, vec![Notification::span()]);
        let mut changes = store.node().transactions().changes(spans, after, until).in_key_order();
        let (mut sorter, mut number) = (Sorter::new(&self.share), 0);
        while let Some(page) = changes.next_page().await.map_err(|it| store.explain_past(it))? {
            for change in page {
                if change.new.is_some() {
                    number += 1;
                    sorter.push([change.at.0, number, 0, 0, 0], change).await?;
                }
            }
        }
        sorter.finish()
    }
}

fn lost(cause: &SqlError) -> SqlError {
    SqlError::new(cause.code, "terminating connection because it has lost notifications")
        .with_detail(format!("The cause: {}.", cause.message))
        .with_hint("Connect again, LISTEN, and then read the current state from your tables.")
}
