//! One task reads the new changes for all feeds of a node, while there are any.
//!
//! A round reads the catalog and all followed storages. The task then pauses for 100 ms, and 1 ms
//! for each request.
//!
//! - If a round finds over 2 MiB in one storage, or 8 MiB in all, it starts again without the
//!   largest storages. Their logs in `recent` begin anew.
//! - If a round fails, all storages leave the poll. Each returns once a feed has read it, so an
//!   unavailable range stalls other feeds only once.
//! - If a feed's storages have not changed, the poll moves its position, and does not wake it. DDL
//!   and a node's join wake all feeds, but row counts do not.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Waker;

use quorate_range_placement::Timestamp;
use quorate_range_txn::{Error, KeyChange};
use quorate_sql_store::history;

use crate::recent::{Alarm, LOG_BYTES_MAX, Period, ReaderId, Round, Topic};
use crate::service::Shared;
use crate::sorter::memory_size;

/// Milliseconds between two rounds. Each request adds one, which limits the cost of large tables.
const PAUSE_MS: u64 = 100;
const ROUND_BYTES_MAX: usize = 8 << 20;

/// A feed's place in the poll, until it is dropped.
pub(crate) struct Subscription {
    shared: Arc<Shared>,
    id: ReaderId,
}

impl Subscription {
    pub(crate) fn new(shared: Arc<Shared>, position: Timestamp) -> Self {
        let id = shared.recent().add_reader(position);
        Self { shared, id }
    }

    pub(crate) fn follow(&self, topics: BTreeSet<Topic>) {
        self.shared.recent().follow(self.id, topics);
    }

    pub(crate) fn advance(&self, position: Timestamp) {
        self.shared.recent().advance(self.id, position);
    }

    /// Waits until a topic may have changed, or for the alarm.
    pub(crate) async fn next_period(&self, alarm: Alarm) -> Period {
        let shared = &self.shared;
        if !std::mem::replace(&mut shared.recent().is_polled, true) {
            shared.store.node().runtime().spawn(Box::pin(Arc::clone(shared).poll()));
        }
        poll_fn(|task| shared.recent().poll_period(self.id, alarm, shared.now_ms(), task.waker()))
            .await
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.shared.recent().remove_reader(self.id);
    }
}

impl Shared {
    async fn poll(self: Arc<Self>) {
        let (node, mut last) = (self.store.node(), None);
        while self.keeps_polling() {
            let mut requests = 0;
            if let Ok(until) = node.timestamp().await {
                let round = match last.replace(until) {
                    Some(after) => self.read_round(Period { after, until }, &mut requests).await,
                    None => Ok(Round::new()),
                };
                // One range must not stall all feeds. Each now reads for itself, and brings its
                // topics back if that succeeds.
                let round = round.inspect_err(|_| self.recent().suspend_all()).unwrap_or_default();
                let wakers = self.recent().publish(until, round, self.now_ms());
                wakers.into_iter().for_each(Waker::wake);
            }
            node.runtime().sleep(PAUSE_MS + requests).await;
        }
    }

    fn keeps_polling(&self) -> bool {
        let mut recent = self.recent();
        let feeds = recent.positions().len();
        recent.is_polled = feeds > 0;
        recent.is_polled
    }

    /// Leaves out the topics that have too many changes.
    async fn read_round(&self, period: Period, requests: &mut u64) -> Result<Round, Error> {
        let (transactions, mut topics) = (self.store.node().transactions(), self.recent().wanted());
        'attempt: loop {
            let spans = topics.iter().map(|topic| topic.span()).collect();
            let mut changes = transactions.changes(spans, period.after, period.until);
            let mut round = Round::from_iter(topics.iter().map(|topic| (*topic, Vec::new())));
            let mut sizes = BTreeMap::<Topic, usize>::new();
            while let Some(page) = changes.next_page().await? {
                for change in page {
                    let topic = Topic::of(&change.key);
                    *sizes.entry(topic).or_default() += memory_size(&change);
                    round.entry(topic).or_default().push(change);
                }
                let largest = sizes.values().copied().max().unwrap_or(0);
                if largest > LOG_BYTES_MAX || sizes.values().sum::<usize>() > ROUND_BYTES_MAX {
                    topics.retain(|topic| sizes.get(topic).is_none_or(|size| *size < largest / 2));
                    continue 'attempt;
                }
            }
            *requests = changes.requests();
            round.values_mut().for_each(|changes| changes.sort_by_key(|change| change.at));
            // New row counts and departed members concern no feed.
            let concerns_feeds = |change: &KeyChange| {
                history::is_definition(&change.key) || history::is_join(change)
            };
            if let Some(changes) = round.get_mut(&Topic::Catalog)
                && !changes.iter().any(concerns_feeds)
            {
                changes.clear();
            }
            return Ok(round);
        }
    }
}
