//! The last changes of all followed tables, and the feeds that wait for more.
//!
//! This is only a cache. Each log says since when it is complete, and a feed that needs more reads
//! from the ranges. So a slow feed holds no memory here, and any log can be dropped at any time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::{Poll, Waker};

use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::KeyChange;
use quorate_sql_schema::StorageId;
use quorate_sql_store::{LogEntry, history};

use crate::Detail;
use crate::sorter::memory_size;

/// The memory of all logs together, and of each.
const BYTES_MAX: usize = 16 << 20;
pub(crate) const LOG_BYTES_MAX: usize = 2 << 20;
/// The age at which a change leaves its log.
const KEPT_MS: u64 = 5000;

/// Keys that feeds follow. Topics have the order of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Catalog,
    Storage(StorageId, Part),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Rows,
    ChangeLog,
}

impl Topic {
    pub(crate) fn of(key: &[u8]) -> Self {
        let part = if LogEntry::has_key(key) { Part::ChangeLog } else { Part::Rows };
        history::storage_of(key).map_or(Self::Catalog, |storage| Self::Storage(storage, part))
    }

    /// What a feed needs of the storage of a table.
    pub(crate) fn of_table(storage: StorageId, detail: Detail) -> impl Iterator<Item = Self> {
        let log = (detail == Detail::EachChange).then_some(Part::ChangeLog);
        [Part::Rows].into_iter().chain(log).map(move |part| Self::Storage(storage, part))
    }

    pub(crate) fn span(self) -> Span {
        match self {
            Self::Catalog => history::catalog_span(),
            Self::Storage(storage, Part::Rows) => history::rows_span(storage),
            Self::Storage(storage, Part::ChangeLog) => LogEntry::span(storage),
        }
    }
}

/// The commits with `after < at <= until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Period {
    pub(crate) after: Timestamp,
    pub(crate) until: Timestamp,
}

/// When a feed wants to continue, even without a change.
#[derive(Clone, Copy)]
pub(crate) struct Alarm {
    pub(crate) due_ms: u64,
    pub(crate) position: Timestamp,
}

impl Alarm {
    fn rings(self, position: Timestamp, now_ms: u64) -> bool {
        now_ms >= self.due_ms || position >= self.position
    }
}

pub(crate) type ReaderId = u64;
/// All changes of some topics in one period, each list ascending by time.
pub(crate) type Round = BTreeMap<Topic, Vec<KeyChange>>;

#[derive(Default)]
pub(crate) struct Recent {
    /// Where all logs end.
    pub(crate) position: Timestamp,
    pub(crate) is_polled: bool,
    logs: BTreeMap<Topic, Log>,
    readers: BTreeMap<ReaderId, Reader>,
}

#[derive(Default)]
struct Log {
    /// The log has every change after this.
    since: Timestamp,
    changes: VecDeque<KeyChange>,
    bytes: usize,
    /// Its ranges may be unavailable, so the poll leaves it out until a feed has read it.
    is_suspended: bool,
    readers: BTreeSet<ReaderId>,
}

struct Reader {
    topics: BTreeSet<Topic>,
    /// It needs no change up to here.
    position: Timestamp,
    /// Present while its logs have nothing for it.
    asleep: Option<Sleeper>,
}

struct Sleeper {
    waker: Waker,
    alarm: Alarm,
}

impl Log {
    fn forget_until(&mut self, at: Timestamp) {
        self.since = self.since.max(at);
        let count = self.changes.partition_point(|change| change.at <= at);
        self.bytes -= self.changes.drain(..count).map(|it| memory_size(&it)).sum::<usize>();
        self.changes.shrink_to(4 * self.changes.len());
    }

    fn trim(&mut self, now: Timestamp, bytes_max: usize) {
        while let Some(oldest) = self.changes.front()
            && (self.bytes > bytes_max || oldest.at.unix_ms() + KEPT_MS < now.unix_ms())
        {
            self.forget_until(oldest.at);
        }
    }

    fn may_have_changed(&self, after: Timestamp) -> bool {
        self.changes.back().map_or(self.since, |last| last.at) > after
    }
}

impl Recent {
    pub(crate) fn add_reader(&mut self, position: Timestamp) -> ReaderId {
        let id = self.readers.last_key_value().map_or(0, |(last, _)| last + 1);
        self.readers.insert(id, Reader { topics: BTreeSet::new(), position, asleep: None });
        id
    }

    pub(crate) fn remove_reader(&mut self, id: ReaderId) {
        self.follow(id, BTreeSet::new());
        self.readers.remove(&id);
    }

    /// Replaces the topics of a reader that is awake.
    pub(crate) fn follow(&mut self, id: ReaderId, topics: BTreeSet<Topic>) {
        let reader = self.readers.get_mut(&id).expect("the reader was added");
        for topic in reader.topics.difference(&topics) {
            let log = self.logs.get_mut(topic).expect("a followed topic has a log");
            log.readers.remove(&id);
            if log.readers.is_empty() {
                self.logs.remove(topic);
            }
        }
        for topic in topics.difference(&reader.topics) {
            let empty = Log { since: self.position, ..Log::default() };
            self.logs.entry(*topic).or_insert(empty).readers.insert(id);
        }
        reader.topics = topics;
    }

    pub(crate) fn advance(&mut self, id: ReaderId, position: Timestamp) {
        self.readers.get_mut(&id).expect("the reader was added").position = position;
    }

    /// The period that a reader should read next. It may be empty if the alarm has rung.
    pub(crate) fn poll_period(
        &mut self,
        id: ReaderId,
        alarm: Alarm,
        now_ms: u64,
        waker: &Waker,
    ) -> Poll<Period> {
        let reader = self.readers.get_mut(&id).expect("the reader was added");
        let period = Period { after: reader.position, until: self.position };
        let has_news =
            || reader.topics.iter().any(|it| self.logs[it].may_have_changed(period.after));
        if period.after <= period.until && (alarm.rings(period.until, now_ms) || has_news()) {
            reader.asleep = None;
            return Poll::Ready(period);
        }
        reader.asleep = Some(Sleeper { waker: waker.clone(), alarm });
        Poll::Pending
    }

    /// `None` unless the log covers the period.
    pub(crate) fn changes(&self, topic: Topic, period: Period) -> Option<Vec<KeyChange>> {
        let log = self.logs.get(&topic)?;
        let place = |at| log.changes.partition_point(|change| change.at <= at);
        (log.since <= period.after && period.until <= self.position)
            .then(|| log.changes.range(place(period.after)..place(period.until)).cloned().collect())
    }

    /// The topics for the next round.
    pub(crate) fn wanted(&self) -> BTreeSet<Topic> {
        self.logs.iter().filter(|(_, log)| !log.is_suspended).map(|(topic, _)| *topic).collect()
    }

    pub(crate) fn suspend_all(&mut self) {
        self.logs.values_mut().for_each(|log| log.is_suspended = true);
    }

    pub(crate) fn resume(&mut self, topic: Topic) {
        self.logs.entry(topic).and_modify(|log| log.is_suspended = false);
    }

    /// Moves the end of all logs. A log that the round lacks starts anew there.
    #[must_use = "the caller wakes them after it has freed the lock"]
    pub(crate) fn publish(
        &mut self,
        until: Timestamp,
        mut round: Round,
        now_ms: u64,
    ) -> Vec<Waker> {
        let mut concerned = BTreeSet::<ReaderId>::new();
        for (topic, log) in &mut self.logs {
            match round.remove(topic) {
                Some(changes) => {
                    log.bytes += changes.iter().map(memory_size).sum::<usize>();
                    log.changes.extend(changes);
                    log.trim(until, LOG_BYTES_MAX);
                }
                None => log.forget_until(until),
            }
            if log.may_have_changed(self.position) {
                concerned.extend(&log.readers);
            }
        }
        while self.bytes() > BYTES_MAX {
            self.logs.values_mut().for_each(|log| log.trim(until, log.bytes / 2));
        }
        self.position = until;

        let mut wakers = Vec::new();
        for (id, reader) in self.readers.iter_mut().filter(|(_, it)| it.asleep.is_some()) {
            let is_concerned = concerned.contains(id);
            if !is_concerned {
                // So a feed stays within the kept history for as long as it sleeps.
                reader.position = reader.position.max(until);
            }
            let woken = reader.asleep.take_if(|it| is_concerned || it.alarm.rings(until, now_ms));
            wakers.extend(woken.map(|sleeper| sleeper.waker));
        }
        wakers
    }

    pub(crate) fn positions(&self) -> impl ExactSizeIterator<Item = Timestamp> {
        self.readers.values().map(|reader| reader.position)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.logs.values().map(|log| log.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEVER: Alarm = Alarm { due_ms: u64::MAX, position: Timestamp::MAX };

    fn topic(id: ReaderId) -> Topic {
        Topic::Storage(StorageId(id as u32), Part::Rows)
    }

    fn period(after: u64, until: u64) -> Period {
        Period { after: Timestamp(after), until: Timestamp(until) }
    }

    fn change(at: u64, bytes: usize) -> Vec<KeyChange> {
        let new = Some(vec![0; bytes].into());
        vec![KeyChange { key: "key".into(), at: Timestamp(at), old: None, new }]
    }

    /// Each reader sleeps, and has its own topic.
    fn sleepers(count: u64) -> Recent {
        let mut recent = Recent::default();
        for _ in 0..count {
            let id = recent.add_reader(Timestamp::ZERO);
            recent.follow(id, [topic(id)].into());
            assert!(recent.poll_period(id, NEVER, 0, Waker::noop()).is_pending());
        }
        recent
    }

    #[test]
    fn a_reader_wakes_only_for_a_change_or_a_gap_in_its_topics() {
        let mut recent = sleepers(3);
        let round = [(topic(0), change(5, 1)), (topic(1), Vec::new())];
        assert_eq!(recent.publish(Timestamp(9), round.into(), 0).len(), 2);
        assert_eq!(Vec::from_iter(recent.positions().map(|it| it.0)), [0, 9, 0]);
        let found = [0, 1, 2].map(|id| recent.changes(topic(id), period(0, 9)).map(|it| it.len()));
        assert_eq!(found, [Some(1), Some(0), None]);
        assert_eq!(recent.poll_period(2, NEVER, 0, Waker::noop()), Poll::Ready(period(0, 9)));
        assert!(recent.changes(topic(0), period(5, 9)).unwrap().is_empty());
        assert!(recent.changes(topic(0), period(5, 10)).is_none());
    }

    #[test]
    fn readers_that_never_read_hold_no_memory() {
        let mut recent = sleepers(20);
        for at in 1..30 {
            let round = (0..20).map(|id| (topic(id), change(at, 100_000))).collect();
            drop(recent.publish(Timestamp(at), round, 0));
            assert!(recent.bytes() <= BYTES_MAX);
            assert_eq!(recent.changes(topic(0), period(at - 1, at)).unwrap().len(), 1);
        }
        assert!(recent.changes(topic(0), period(0, 29)).is_none());
        (0..20).for_each(|id| recent.remove_reader(id));
        assert!(recent.wanted().is_empty());
    }
}
