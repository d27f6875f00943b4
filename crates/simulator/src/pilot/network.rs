//! Carries the packets of servers and agents, with loss, delay and partitions.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consul_pilot::attachment::Reach;
use quorate_consul_pilot::formation::Greeting;
use quorate_raft::{Envelope, NodeId};

use super::member::Roster;
use crate::Rng;

/// A server or an agent, by its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Endpoint {
    Server(usize),
    Agent(usize),
}

/// A `serial` ties an answer to its question.
pub(super) enum Packet {
    Raft(Envelope),
    Greet { serial: u64, greeting: Greeting },
    Greeted { serial: u64, greeting: Greeting, roster: Option<Roster> },
    Enlist(NodeId),
    Heartbeat { serial: u64 },
    Reached { serial: u64, reach: Reach },
    Report { agents: BTreeSet<usize> },
    Reported,
}

pub(super) struct Parcel {
    pub(super) from: Endpoint,
    pub(super) to: Endpoint,
    pub(super) packet: Packet,
}

#[derive(Default)]
pub(super) struct Network {
    /// By the time of arrival.
    under_way: BTreeMap<u64, Vec<Parcel>>,
    pub(super) lossy_until_ms: u64,
    /// The servers on one side of a partition. Agents reach both sides.
    pub(super) side: BTreeSet<usize>,
    pub(super) split_until_ms: u64,
}

impl Network {
    pub(super) fn send(&mut self, now_ms: u64, rng: &mut Rng, parcel: Parcel) {
        if let (Endpoint::Server(from), Endpoint::Server(to)) = (parcel.from, parcel.to)
            && now_ms < self.split_until_ms
            && self.side.contains(&from) != self.side.contains(&to)
        {
            return;
        }
        let is_lossy = now_ms < self.lossy_until_ms;
        if !(is_lossy && rng.chance(250)) {
            let delay_ms = rng.between(1, if is_lossy { 500 } else { 30 });
            self.under_way.entry(now_ms + delay_ms).or_default().push(parcel);
        }
    }

    pub(super) fn take_due(&mut self, now_ms: u64) -> Option<Parcel> {
        let mut first = self.under_way.first_entry().filter(|first| *first.key() <= now_ms)?;
        let parcel = first.get_mut().remove(0);
        if first.get().is_empty() {
            first.remove();
        }
        Some(parcel)
    }
}
