//! Spares the slower followers most heartbeats of barriers.
//!
//! A busy leader begins a round of heartbeats about once in each round trip, and needs the answers of
//! only a quorum. So the first round of each period is a *race*. The further rounds go at once only to
//! its winners. The other followers get the latest heartbeat when the period ends.
//!
//! To Raft, this is a network that loses and delays messages, so safety does not depend on it. If a
//! winner fails, a barrier waits until the period ends.

use std::collections::BTreeMap;
use std::mem;

use quorate_raft::{Envelope, Message, Millis, NodeId};
use quorate_range_placement::RangeId;

use super::{Host, node_of};

struct Race {
    /// The number of its round.
    sequence: u64,
    /// The voters that have answered first.
    winners: Vec<NodeId>,
    /// With this many, the leader has a quorum.
    winners_needed: usize,
}

/// The present period. It has at most one race for each range, and one heartbeat for each follower.
#[derive(Default)]
pub(super) struct Races {
    until: Millis,
    of_ranges: BTreeMap<RangeId, Race>,
    held: BTreeMap<(RangeId, NodeId), Envelope>,
}

impl Races {
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        (!self.held.is_empty()).then_some(self.until)
    }
}

impl Host {
    /// Keeps a heartbeat that no barrier needs now. Returns any other message.
    pub(super) fn hold_spare_heartbeat(&mut self, envelope: Envelope) -> Option<Envelope> {
        let Message::Heartbeat { sequence, .. } = envelope.message else { return Some(envelope) };
        let range = RangeId(envelope.group.0);
        let group = self.groups.running(range);
        if group.barriers.is_empty() || !group.is_steady() {
            return Some(envelope);
        }
        let race = self.races.of_ranges.entry(range).or_insert_with(|| Race {
            sequence,
            winners: Vec::new(),
            winners_needed: group.node().configuration().voters.len() / 2,
        });
        if race.winners.len() < race.winners_needed || race.winners.contains(&envelope.to) {
            return Some(envelope);
        }
        self.races.held.insert((range, envelope.to), envelope);
        None
    }

    /// Notes a follower's answer in the leader's term.
    pub(super) fn note_race_answer(&mut self, envelope: &Envelope) {
        let (range, from) = (RangeId(envelope.group.0), envelope.from);
        if let Message::HeartbeatResponse { sequence } = envelope.message
            && let Some(race) = self.races.of_ranges.get_mut(&range)
            && sequence >= race.sequence
            && race.winners.len() < race.winners_needed
            && !race.winners.contains(&from)
            && self.groups.running(range).node().configuration().is_voter(from)
        {
            race.winners.push(from);
        }
    }

    pub(super) fn end_races_if_due(&mut self) {
        if self.now < self.races.until {
            return;
        }
        self.races.until = Millis((self.now.0 + 1).next_multiple_of(self.config.race_ms));
        self.races.of_ranges.clear();
        for ((range, to), heartbeat) in mem::take(&mut self.races.held) {
            // A heartbeat would wake the followers of a resting leader.
            if !self.duty.withholds(&heartbeat.message) && !self.groups.is_resting(range) {
                self.send(node_of(to), crate::message::Message::Raft(heartbeat));
            }
        }
    }
}
