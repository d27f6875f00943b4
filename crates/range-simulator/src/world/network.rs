//! Carries frames between nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_range_placement::NodeNumber;

use super::executor::{MS, Micros, NEVER};
use super::handshakes::Epochs;
use super::process::Pace;
use crate::Rng;

/// Milliseconds by which a stray frame is late, at most. It can outlive its sender and its receiver.
const STRAY_MS_MAX: u64 = 4000;

/// How many of a thousand frames meet each fate.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Weather {
    pub(crate) lost: u64,
    pub(crate) repeated: u64,
    pub(crate) reordered: u64,
    pub(crate) until: Micros,
}

/// One direction between two nodes.
#[derive(Default)]
pub(crate) struct Link {
    /// Frames that are sent before this time are lost.
    pub(crate) cut_until: Micros,
    /// No further frame arrives before this time, which keeps them in order.
    pub(crate) busy_until: Micros,
    /// The time that each byte takes.
    pub(crate) byte_time: Micros,
}

#[derive(Clone)]
pub(super) struct Packet {
    pub(super) from: NodeNumber,
    pub(super) to: NodeNumber,
    pub(super) epochs: Epochs,
    /// `None` closes the connection.
    pub(super) frame: Option<Bytes>,
}

pub(crate) struct Network {
    pub(crate) weather: Weather,
    latency: Pace,
    links: BTreeMap<(NodeNumber, NodeNumber), Link>,
    /// By arrival and number.
    in_flight: BTreeMap<(Micros, u64), Packet>,
    packet_last: u64,
    /// The next arrival.
    pub(super) due: Micros,
    rng: Rng,
}

impl Network {
    pub(super) fn new(latency: Pace, rng: Rng) -> Self {
        let (weather, links, in_flight) = Default::default();
        Self { weather, latency, links, in_flight, packet_last: 0, due: NEVER, rng }
    }

    pub(crate) fn link(&mut self, from: NodeNumber, to: NodeNumber) -> &mut Link {
        self.links.entry((from, to)).or_default()
    }

    pub(crate) fn heal(&mut self) {
        self.weather = Weather::default();
        self.links.values_mut().for_each(|link| link.cut_until = 0);
    }

    pub(super) fn send(&mut self, packet: Packet, now: Micros) {
        let weather = if now < self.weather.until { self.weather } else { Weather::default() };
        let link = self.links.entry((packet.from, packet.to)).or_default();
        if now < link.cut_until || self.rng.chance(weather.lost) {
            return;
        }
        link.busy_until = link.busy_until.max(now + self.latency.draw(&mut self.rng));
        link.busy_until += link.byte_time * packet.frame.as_ref().map_or(0, Bytes::len) as Micros;
        let mut arrival = link.busy_until;
        let stray = arrival + self.rng.spread(STRAY_MS_MAX) * MS;
        if self.rng.chance(weather.repeated) {
            self.enqueue(stray, packet.clone());
        } else if self.rng.chance(weather.reordered) {
            arrival = stray;
        }
        self.enqueue(arrival, packet);
    }

    fn enqueue(&mut self, arrival: Micros, packet: Packet) {
        self.packet_last += 1;
        self.in_flight.insert((arrival, self.packet_last), packet);
        self.due = self.due.min(arrival);
    }

    pub(super) fn take_next(&mut self) -> Packet {
        let (_, packet) = self.in_flight.pop_first().expect("a packet is due");
        self.due = self.in_flight.first_key_value().map_or(NEVER, |(&(arrival, _), _)| arrival);
        packet
    }
}
