//! Keeps the shared log within its budget, by freeing its oldest segment again and again.
//!
//! The entries of all groups are mixed in each segment, so one idle group could keep a segment for ever.
//! The groups with entries in the oldest segment *pin* it. Each discards its flushed entries up to there.
//! The log then writes what remains of them anew, and frees the segment.
//!
//! For example, the segment has group 5 up to entry 90, and group 7 up to entry 12, which is uncommitted.
//! Group 5 has flushed only entry 80, so the host flushes first. In the next attempt, group 5 discards all
//! up to 90, and group 7 all that it has flushed. Its entry 12 moves to the end of the log.
//!
//! While a peer is away or lags, the log may grow as long as it has [room](Room). Beyond that, the peer
//! needs snapshots.
//!
//! # Invariants
//!
//! - A replica is asked to discard only flushed entries, because a start applies the others again.
//! - One segment is freed at a time, and its steps follow the order of [`Stage`].

use quorate_raft::LogIndex;
use quorate_replica::Event;

use crate::group::Group;
use crate::groups::Groups;

/// The freeing of one segment after the other.
#[derive(Debug, Default)]
pub struct Truncation(Stage);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    FindingPins,
    /// The replicas discard their entries in this batch.
    Unpinning {
        segment: u32,
    },
    Freeing {
        log_bytes_before: u64,
    },
}

/// A group with entries in the oldest segment.
#[derive(Clone, Copy, Debug)]
pub struct Pin<Id> {
    /// It need not be running.
    pub id: Id,
    /// Its last entry there.
    pub last: LogIndex,
}

/// How much the log may still grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// It keeps the entries that a peer may need.
    ForPeers,
    /// It only waits for flushes.
    ForFlushes,
    /// It writes unflushed entries anew, because a state machine may never flush them.
    None,
}

/// The result of [`Truncation::unpin`].
#[derive(Debug)]
#[must_use]
pub struct Unpinned<Id> {
    /// The replicas whose entries in the segment are applied, but not flushed. The host should flush them.
    pub unflushed: Vec<Id>,
    /// Whether the segment stays for a peer. A further attempt can then wait.
    pub awaits_peer: bool,
}

impl Truncation {
    /// Call it while the log exceeds its budget. Returns whether the host must look for the pins now.
    pub fn begin(&mut self) -> bool {
        let is_idle = self.0 == Stage::Idle;
        if is_idle {
            self.0 = Stage::FindingPins;
        }
        is_idle
    }

    /// Makes the replicas discard their entries in the oldest segment, unless it is too early for that.
    pub fn unpin<G: Group>(
        &mut self,
        groups: &mut Groups<G>,
        segment: u32,
        pins: impl Iterator<Item = Pin<G::Id>> + Clone,
        room: Room,
    ) -> Unpinned<G::Id> {
        assert!(self.0 == Stage::FindingPins, "the log reports pins only on request");
        // Each early return below ends this attempt. A later tick or flush begins the next.
        self.0 = Stage::Idle;
        let running = pins.filter_map(|Pin { id, last }| Some((groups.get(id)?, last)));
        let is_needed = |(group, last)| groups.peer_may_need(group, last);
        if room == Room::ForPeers && running.clone().any(is_needed) {
            return Unpinned { unflushed: Vec::new(), awaits_peer: true };
        }
        // A flush is cheaper than writing the entries again.
        let lacks_flush =
            |&(group, last): &(&G, LogIndex)| group.flushed() < last.min(group.node().handed_out());
        let unflushed = Vec::from_iter(running.clone().filter(lacks_flush).map(|it| it.0.id()));
        if unflushed.is_empty() || room == Room::None {
            let discards = running.map(|(group, last)| (group.id(), last.min(group.flushed())));
            for (id, index) in Vec::from_iter(discards) {
                groups.event(id, Event::Compact(index));
            }
            self.0 = Stage::Unpinning { segment };
        }
        Unpinned { unflushed, awaits_peer: false }
    }

    /// The segment that the log must free now. Call it after the replicas' writes are queued.
    pub fn take_unpinned(&mut self, log_bytes: u64) -> Option<u32> {
        let Stage::Unpinning { segment } = self.0 else { return None };
        self.0 = Stage::Freeing { log_bytes_before: log_bytes };
        Some(segment)
    }

    /// The log has freed that segment. Returns whether it has shrunk. Otherwise the next attempt should
    /// wait, so that entries which must stay cause no busy loop.
    pub fn freed(&mut self, log_bytes: u64) -> bool {
        let Stage::Freeing { log_bytes_before } = self.0 else {
            unreachable!("the log frees a segment only on request");
        };
        self.0 = Stage::Idle;
        log_bytes < log_bytes_before
    }
}

impl<G: Group> Groups<G> {
    /// A follower keeps entries for an absent host too, because it may lead when that returns.
    fn peer_may_need(&self, group: &G, last: LogIndex) -> bool {
        let node = group.node();
        node.configuration().members.keys().any(|&member| !self.is_reachable(G::host_of(member)))
            || node.progress().any(|peer| peer.matched < last)
    }
}
