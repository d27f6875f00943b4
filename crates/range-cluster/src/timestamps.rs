//! Timestamps whose order is the order of real time, without trust in any clock.
//!
//! The leader of the system range reserves timestamps through its log, so a later term has later
//! ones. It hands them out only after a barrier, so a deposed leader hands out none. A node
//! [shares each request](crate::timestamp_queue) among its callers, and keeps no timestamp for later.
//!
//! Their milliseconds follow the [time of the cluster](crate::clock). They never fall, so they are
//! *ahead* after most clocks have been set back. They then advance at half speed until the clocks
//! have caught up. If they stood still, nothing would grow old enough to be deleted.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use futures_channel::oneshot;
use quorate_range_placement::{
    FormatLevel, LEAD_MS_MAX, NumberedTimestamp, RESERVED_MS, RangeId, TermReport, Timestamp,
    Unavailable, WriterNumber, system,
};
use quorate_range_txn::Leadership;

use crate::bans::{fetch_bans, load_bans};
use crate::clock::CLOCKS_APART_MS_MAX;
use crate::node::Node;
use crate::shared::{Shared, lock};
use crate::system::{CallSystem, SystemAnswer};
use crate::timestamp_queue::{Caller, Reply, TimestampQueue};
use crate::writer_numbers::NumberStock;

/// Milliseconds between two reservations.
const RENEWAL_MS: u64 = 1000;
/// Milliseconds for which a timestamp counts as recent.
const RECENT_MS: u64 = 3 * RENEWAL_MS;
const _: () = assert!(LEAD_MS_MAX == RESERVED_MS + CLOCKS_APART_MS_MAX + RENEWAL_MS);
/// The least distance between two timestamps. Logical replication numbers the rows of a commit in it.
pub(crate) const STEP: u64 = 256;

#[derive(Default)]
pub(crate) struct Timestamps {
    callers: Mutex<TimestampQueue>,
    reservation: Mutex<Reservation>,
    pub(crate) numbers: Mutex<NumberStock>,
    /// The latest timestamp that this node has seen, and when it did.
    latest: Mutex<Option<(Timestamp, u64)>>,
}

/// The answer to a request for timestamps.
struct Drawn {
    first: NumberedTimestamp,
    bans_version: u64,
}

impl Drawn {
    /// For a request whose callers want no number.
    fn unnumbered(at: Timestamp, bans_version: u64) -> Self {
        Self { first: NumberedTimestamp { at, number: WriterNumber::default() }, bans_version }
    }
}

/// The timestamps that this node may hand out while it leads `term`.
#[derive(Default)]
struct Reservation {
    term: u64,
    free: Range<Timestamp>,
}

impl Reservation {
    fn add(&mut self, term: u64, reserved: Range<Timestamp>) {
        if term > self.term {
            *self = Self { term, free: reserved };
        } else if term == self.term {
            // Everything between two reservations of one term belongs to that term.
            self.free.end = self.free.end.max(reserved.end);
        }
    }

    fn take(&mut self, term: u64, count: u16, clock: Timestamp) -> Option<Timestamp> {
        // Follow the clock, but leave enough to count on while a renewal is late.
        let ceiling = Timestamp(self.free.end.0.saturating_sub(system::RESERVED_MIN));
        let first = self.free.start.max(clock.min(ceiling));
        let next = Timestamp(first.0 + STEP * u64::from(count));
        (term == self.term && next <= self.free.end).then(|| {
            self.free.start = next;
            first
        })
    }

    /// Passes one renewal's time at half speed, if the timestamps are ahead. Returns how far the next
    /// reservation must then reach.
    fn creep(&mut self, term: u64, clock_ms: u64) -> Option<u64> {
        let at_ms = self.free.start.unix_ms();
        if term != self.term || at_ms <= clock_ms.saturating_add(LEAD_MS_MAX) {
            return None;
        }
        self.take(term, 1, Timestamp::of_unix_ms(at_ms + RENEWAL_MS / 2));
        Some(self.free.start.unix_ms() + RENEWAL_MS)
    }
}

impl Timestamps {
    pub(crate) fn observe(&self, timestamp: Timestamp, now: u64) {
        let mut latest = lock(&self.latest);
        if timestamp > latest.map_or(Timestamp::ZERO, |(latest, _)| latest) {
            *latest = Some((timestamp, now));
        }
    }

    pub(crate) fn latest(&self) -> Option<Timestamp> {
        lock(&self.latest).map(|(timestamp, _)| timestamp)
    }

    pub(crate) fn recent(&self, now: u64) -> Option<Timestamp> {
        lock(&self.latest).filter(|&(_, at)| now < at + RECENT_MS).map(|(timestamp, _)| timestamp)
    }
}

impl Node {
    /// The latest timestamp that this node has seen, or zero. It sends no message.
    pub fn latest_timestamp(&self) -> Timestamp {
        self.shared.timestamps.latest().unwrap_or_default()
    }

    /// The milliseconds by which timestamps are ahead of the cluster's time, or 0 if they follow it.
    pub fn timestamps_ahead_ms(&self) -> u64 {
        let latest = self.shared.timestamps.latest().unwrap_or_default();
        let ahead_ms = latest.unix_ms().saturating_sub(self.shared.clock.unix_ms());
        if ahead_ms > LEAD_MS_MAX { ahead_ms } else { 0 }
    }
}

impl Shared {
    /// Joins the next request now, and returns the timestamp later.
    pub(crate) fn timestamp(
        self: &Arc<Self>,
    ) -> impl Future<Output = Result<Timestamp, Unavailable>> + use<> {
        self.join_queue(Caller::Plain)
    }

    /// The same with a [number](crate::writer_numbers).
    pub(crate) fn numbered_timestamp(
        self: &Arc<Self>,
    ) -> impl Future<Output = Result<NumberedTimestamp, Unavailable>> + use<> {
        self.join_queue(Caller::Numbered)
    }

    #[inline]
    fn join_queue<T>(
        self: &Arc<Self>,
        caller: fn(Reply<T>) -> Caller,
    ) -> impl Future<Output = Result<T, Unavailable>> + use<T> {
        let (reply, timestamp) = oneshot::channel();
        let needs_task = lock(&self.timestamps.callers).join(caller(reply));
        if needs_task {
            self.spawn(Self::fetch_timestamps);
        }
        let shared = Arc::clone(self);
        async move {
            let answer = timestamp.await;
            answer.unwrap_or_else(|_| Err(shared.knowledge.system_unavailable()))
        }
    }

    async fn fetch_timestamps(self: Arc<Self>) {
        let expected = |answer| match answer {
            SystemAnswer::Timestamps(first) => Some(Drawn::unnumbered(first, 0)),
            SystemAnswer::TimestampsAfterBans { first, bans_version, .. } => {
                Some(Drawn::unnumbered(first, bans_version))
            }
            SystemAnswer::NumberedTimestamps { first, bans_version, .. } => {
                Some(Drawn { first, bans_version })
            }
            _ => None,
        };
        let mut next = lock(&self.timestamps.callers).first_request(self.runtime.now_ms());
        while let Some(request) = next {
            let fetched = match self.call_system(request.call(), expected).await {
                Ok(Drawn { first, bans_version }) if bans_version > self.bans.version() => {
                    Box::pin(fetch_bans(&self.knowledge, &self.bans, &self, bans_version))
                        .await
                        .map(|()| first)
                }
                drawn => drawn.map(|drawn| drawn.first),
            };
            let now_ms = self.runtime.now_ms();
            if let Ok(first) = fetched {
                self.timestamps.observe(request.last(first.at), now_ms);
            }
            let mut callers = lock(&self.timestamps.callers);
            callers.answer(&request, fetched, now_ms);
            next = callers.next_request(now_ms);
        }
    }

    /// The leader's side. Returns the first of `count` timestamps.
    pub(crate) async fn hand_out(
        self: &Arc<Self>,
        leadership: &Leadership,
        term_report: Option<TermReport>,
        count: u16,
    ) -> Option<Timestamp> {
        self.barrier(leadership, term_report).await.ok()?;
        self.draw_timestamps(leadership, count).await
    }

    /// The same without the proof that this node still leads.
    pub(crate) async fn draw_timestamps(
        self: &Arc<Self>,
        leadership: &Leadership,
        count: u16,
    ) -> Option<Timestamp> {
        let take = || {
            let clock = Timestamp::of_unix_ms(self.clock.cluster_unix_ms().unwrap_or(0));
            lock(&self.timestamps.reservation).take(leadership.term, count, clock)
        };
        if let Some(first) = take() {
            return Some(first);
        }
        // Boxed, since this rare path would enlarge every call's future.
        Box::pin(self.reserve(leadership, 0)).await;
        take()
    }

    async fn reserve(self: &Arc<Self>, leadership: &Leadership, at_least_ms: u64) {
        if self.clock.cluster_unix_ms().is_none() {
            self.clock.compare(&self.knowledge, self).await;
        }
        let clock = self.clock.read();
        let until_ms = clock.map_or(0, |clock| clock.unix_ms).saturating_add(RESERVED_MS);
        let until = Timestamp::of_unix_ms(until_ms.max(at_least_ms));
        let command = match clock.filter(|_| self.knowledge.roster().level >= FormatLevel::TWO) {
            Some(clock) => system::Command::ReserveAt { until, clock },
            None => system::Command::Reserve(until),
        };
        let outcome = self.orders.propose_system(leadership, command).await;
        if let Some(system::Outcome::Reserved(reserved)) = outcome
            && load_bans(&self.orders, &self.states, &self.bans).is_some()
        {
            lock(&self.timestamps.reservation).add(leadership.term, reserved);
        }
    }

    /// As [`Self::hand_out`], if that need not wait. That spares a task.
    pub(crate) fn hand_out_at_once(
        &self,
        term_report: Option<TermReport>,
        count: u16,
    ) -> Option<Timestamp> {
        let term = self.knowledge.leadership(RangeId::SYSTEM)?.term;
        if self.knowledge.confirmed_term(RangeId::SYSTEM, term_report) != Some(term) {
            return None;
        }
        let clock = Timestamp::of_unix_ms(self.clock.cluster_unix_ms().unwrap_or(0));
        lock(&self.timestamps.reservation).take(term, count, clock)
    }

    /// Reserves ahead, so that no caller waits for the log. The timestamp that it draws reaches all
    /// nodes with the heartbeats, and serves them as a recent one.
    pub(crate) async fn renew_reservation(self: Arc<Self>) {
        loop {
            self.runtime.tick(RENEWAL_MS).await;
            if let Some(leadership) = self.knowledge.leadership(RangeId::SYSTEM) {
                let clock_ms = self.clock.cluster_unix_ms().unwrap_or(0);
                let ahead = lock(&self.timestamps.reservation).creep(leadership.term, clock_ms);
                self.reserve(&leadership, ahead.unwrap_or(0)).await;
                let _ = self.timestamp().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Timestamp {
        Timestamp::of_unix_ms(ms)
    }

    #[test]
    fn timestamps_rise_within_their_reservation_whatever_the_clock_says() {
        let mut reservation = Reservation::default();
        reservation.add(2, at(1000)..at(4000));
        assert_eq!(reservation.take(2, 5, at(2000)), Some(at(2000)));
        assert_eq!(reservation.take(2, 1, at(7)), Some(Timestamp(at(2000).0 + 5 * STEP)));
        let rest =
            Vec::from_iter(std::iter::from_fn(|| reservation.take(2, 1 << 15, at(u64::MAX))));
        assert_eq!(rest.last(), Some(&Timestamp(at(4000).0 - (STEP << 15))));
    }

    /// Another leader has handed out later timestamps between the two terms.
    #[test]
    fn a_leader_that_is_elected_again_drops_its_old_reservation() {
        let mut reservation = Reservation::default();
        reservation.add(2, at(1000)..at(4000));
        assert_eq!(reservation.take(4, 1, at(0)), None);
        reservation.add(4, at(8000)..at(9000));
        reservation.add(2, at(4000)..at(5000));
        assert_eq!(reservation.take(2, 1, at(0)), None);
        assert_eq!(reservation.take(4, 1, at(0)), Some(at(8000)));
    }
}
