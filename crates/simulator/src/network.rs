//! Simulates the network between members. It drops, duplicates, delays and reorders messages,
//! delivers old ones again, and enforces partitions. Raft promises to be safe on any such network.

use quorate_raft::Envelope;

use crate::Rng;
use crate::counters::{Counter, Counters};
use crate::options::NetworkOptions;
use crate::schedule::Place;

/// A message with the disks between which it travels. Connections end with the process at either
/// end, so messages of a lost disk never reach its replacement.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub(crate) envelope: Envelope,
    /// The number of disks that the sender had lost.
    pub(crate) from_losses: u64,
    pub(crate) from_incarnation: u64,
    /// The number of forced recoveries when the sender's disk joined the group.
    pub(crate) from_recoveries: u64,
    /// The number of disks that the receiver had lost.
    pub(crate) to_losses: u64,
    /// How often the receiver had received an empty disk that does not know of the loss.
    pub(crate) to_disks: u64,
}

/// One direction of the connection between two members.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    /// Whether a partition blocks it.
    blocked: bool,
    /// Whether the link itself is cut.
    cut: bool,
    /// When its latest message arrives, if links keep the order.
    latest_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Network {
    options: NetworkOptions,
    rng: Rng,
    members: usize,
    /// By sender, then by receiver.
    links: Vec<Link>,
    /// A member to which all messages take longer, by up to this many milliseconds.
    lag: Option<(Place, u64)>,
    /// Old messages, some of which are delivered again.
    archive: Vec<Sent>,
}

impl Network {
    pub(crate) fn new(options: NetworkOptions, members: usize, rng: Rng) -> Self {
        let links = vec![Link::default(); members * members];
        Self { options, rng, members, links, lag: None, archive: Vec::new() }
    }

    fn link(&mut self, from: Place, to: Place) -> &mut Link {
        &mut self.links[from * self.members + to]
    }

    /// Cuts or restores one direction of a link.
    pub(crate) fn set_cut(&mut self, from: Place, to: Place, cut: bool) {
        self.link(from, to).cut = cut;
    }

    /// Delays all messages to a member by up to this many milliseconds, or ends such a delay.
    pub(crate) fn set_lag(&mut self, lag: Option<(Place, u64)>) {
        self.lag = lag;
    }

    /// Replaces the current partition: `stops` decides which links it blocks.
    pub(crate) fn partition(&mut self, stops: impl Fn(Place, Place) -> bool) {
        for (position, link) in self.links.iter_mut().enumerate() {
            link.blocked = stops(position / self.members, position % self.members);
        }
    }

    /// Ends all faults. No old messages are delivered again.
    pub(crate) fn heal(&mut self) {
        self.options = NetworkOptions::calm();
        self.links.fill(Link::default());
        self.lag = None;
    }

    /// Whether the link works now.
    pub(crate) fn passes(&self, from: Place, to: Place) -> bool {
        let link = &self.links[from * self.members + to];
        !link.blocked && !link.cut
    }

    /// Returns the messages that will arrive as a result, each with its delay in milliseconds.
    pub(crate) fn send(
        &mut self,
        now_ms: u64,
        (from, to): (Place, Place),
        sent: Sent,
        counters: &mut Counters,
    ) -> Vec<(u64, Sent)> {
        /// Late duplicates arrive long after the first copy.
        const LATE_COPIES_PERMILLE: u64 = 300;
        let mut arriving = Vec::new();
        counters.count(Counter::Messages);
        self.archive(&sent);
        if self.rng.chance(self.options.replay_permille) && !self.archive.is_empty() {
            counters.count(Counter::MessagesReplayed);
            let old = self.archive[self.rng.position(self.archive.len())].clone();
            arriving.push((self.rng.between(0, self.options.delay_ms_max), old));
        }
        if !self.passes(from, to) {
            counters.count(Counter::MessagesBlocked);
            return arriving;
        }
        if self.rng.chance(self.options.drop_permille) {
            counters.count(Counter::MessagesDropped);
            return arriving;
        }
        if self.rng.chance(self.options.duplicate_permille) {
            counters.count(Counter::MessagesDuplicated);
            let delay_ms = if self.rng.chance(LATE_COPIES_PERMILLE) {
                self.rng.between(0, self.options.slow_ms_max)
            } else {
                self.delay(now_ms, from, to, counters)
            };
            arriving.push((delay_ms, sent.clone()));
        }
        arriving.push((self.delay(now_ms, from, to, counters), sent));
        arriving
    }

    /// Returns the delay of a part of a snapshot in milliseconds, or `None` if its connection
    /// breaks.
    pub(crate) fn stream(&mut self, from: Place, to: Place) -> Option<u64> {
        let breaks = self.rng.chance(self.options.break_permille);
        let delay_ms = self.rng.between(0, self.options.delay_ms_max);
        (self.passes(from, to) && !breaks).then_some(delay_ms)
    }

    /// Returns the delay in milliseconds of a message that is never duplicated, or `None` if it is
    /// lost.
    pub(crate) fn send_once(&mut self, from: Place, to: Place) -> Option<u64> {
        let is_lost = self.rng.chance(self.options.drop_permille);
        let is_slow = self.rng.chance(self.options.slow_permille);
        let delay_ms_max =
            if is_slow { self.options.slow_ms_max } else { self.options.delay_ms_max };
        let delay_ms = self.rng.between(0, delay_ms_max);
        (self.passes(from, to) && !is_lost).then_some(delay_ms)
    }

    fn archive(&mut self, sent: &Sent) {
        const ARCHIVE_MAX: usize = 2000;
        const ARCHIVED_PERMILLE: u64 = 100;
        if self.options.replay_permille == 0 || !self.rng.chance(ARCHIVED_PERMILLE) {
            return;
        }
        if self.archive.len() < ARCHIVE_MAX {
            self.archive.push(sent.clone());
        } else {
            // Replacing a random message lets very old ones survive.
            let position = self.rng.position(ARCHIVE_MAX);
            self.archive[position] = sent.clone();
        }
    }

    fn delay(&mut self, now_ms: u64, from: Place, to: Place, counters: &mut Counters) -> u64 {
        if self.rng.chance(self.options.slow_permille) {
            counters.count(Counter::MessagesDelayed);
            return self.rng.between(self.options.delay_ms_max, self.options.slow_ms_max);
        }
        let lag_ms_max = self.lag.filter(|(place, _)| *place == to).map_or(0, |(_, ms)| ms);
        let delay_ms = self.rng.between(0, self.options.delay_ms_max + lag_ms_max);
        if !self.options.ordered {
            return delay_ms;
        }
        let latest_ms = &mut self.link(from, to).latest_ms;
        *latest_ms = (*latest_ms).max(now_ms + delay_ms);
        *latest_ms - now_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_raft::{GroupId, Message, NodeId, Term};

    fn sent() -> Sent {
        let (group, from, to) = (GroupId(0), NodeId(1), NodeId(2));
        let envelope = Envelope { group, from, to, term: Term(1), message: Message::TimeoutNow };
        Sent {
            envelope,
            from_losses: 0,
            from_incarnation: 0,
            to_losses: 0,
            to_disks: 0,
            from_recoveries: 0,
        }
    }

    fn arrivals(options: NetworkOptions, messages: usize) -> (usize, Counters) {
        let mut network = Network::new(options, 2, Rng::new(1));
        let mut counters = Counters::default();
        let count =
            (0..messages).map(|_| network.send(0, (0, 1), sent(), &mut counters).len()).sum();
        (count, counters)
    }

    #[test]
    fn calm_networks_deliver_everything_once() {
        assert_eq!(arrivals(NetworkOptions::calm(), 100).0, 100);
    }

    #[test]
    fn messages_are_dropped_duplicated_and_replayed() {
        let drops = NetworkOptions { drop_permille: 300, ..NetworkOptions::calm() };
        assert!((600..800).contains(&arrivals(drops, 1000).0));
        let duplicates = NetworkOptions { duplicate_permille: 300, ..NetworkOptions::calm() };
        assert!((1200..1400).contains(&arrivals(duplicates, 1000).0));
        let replays = NetworkOptions { replay_permille: 300, ..NetworkOptions::calm() };
        let (count, counters) = arrivals(replays, 1000);
        assert_eq!(count as u64, 1000 + counters.value(Counter::MessagesReplayed));
        assert!(count > 1200);
    }

    #[test]
    fn partitions_stop_one_direction() {
        let mut network = Network::new(NetworkOptions::calm(), 2, Rng::new(1));
        network.partition(|from, to| from == 0 && to == 1);
        assert!(!network.passes(0, 1));
        assert!(network.passes(1, 0));
        network.heal();
        assert!(network.passes(0, 1));
    }
}
