//! Loses, holds and delays the messages that a member sends, and notes them for the playground.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_net::transport::{
    Answering, AskedState, CopiesRequest, HostedPeer, Notice, OutgoingSnapshot, PeerStatus,
    PeerTransport, Request, Transport,
};
use quorate_net::url::Url;
use quorate_raft::{AppendResult, Configuration, Envelope, Message, NodeId};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use crate::dev::protocol::{Kind, Link, Rules, Sent};

/// Messages that are held or delayed. Further ones are lost, as on a congested network.
const WAITING_MAX: usize = 4096;
/// Messages in one update. Under load, the playground shows only a sample.
const SENT_MAX: usize = 24;

pub(super) struct FaultyLinks {
    peers: PeerTransport,
    rules: watch::Receiver<Rules>,
    messages: Mutex<Messages>,
    delayed: Notify,
}

#[derive(Default)]
struct Messages {
    /// By the time when each is due, and then in the order of sending.
    delayed: BTreeMap<(Instant, u64), Envelope>,
    delayed_count: u64,
    held: Vec<Envelope>,
    sent: Vec<Sent>,
}

impl FaultyLinks {
    pub(super) fn start(peers: PeerTransport, rules: watch::Receiver<Rules>) -> Arc<Self> {
        let (messages, delayed) = Default::default();
        let links = Arc::new(Self { peers, rules, messages, delayed });
        tokio::spawn(Arc::clone(&links).release());
        links
    }

    pub(super) fn take_sent(&self) -> Vec<Sent> {
        std::mem::take(&mut self.lock().sent)
    }

    fn lock(&self) -> MutexGuard<'_, Messages> {
        self.messages.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn reaches(&self, peer: NodeId) -> bool {
        matches!(self.rules.borrow().link(peer.0), Link::Open { .. })
    }

    /// Sends delayed messages when they are due, and held ones when the rules change.
    async fn release(self: Arc<Self>) {
        let mut rules = self.rules.clone();
        loop {
            let due = self.lock().delayed.first_key_value().map(|(&(due, _), _)| due);
            tokio::select! {
                () = self.delayed.notified() => {}
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    let due = self.lock().take_due(Instant::now());
                    self.peers.send(due);
                }
                Ok(()) = rules.changed() => {
                    let held = std::mem::take(&mut self.lock().held);
                    self.send(held);
                }
            }
        }
    }
}

impl Messages {
    /// Returns the message if it leaves at once.
    fn pass(&mut self, mut envelope: Envelope, rules: &Rules, now: Instant) -> Option<Envelope> {
        if let (Some(last), Message::AppendRequest { entries, .. }) =
            (rules.entries_through, &mut envelope.message)
        {
            // A leader may send any number of entries, so the receiver sees a valid message.
            entries.retain(|entry| entry.id.index.0 <= last);
        }
        let has_room = self.delayed.len() + self.held.len() < WAITING_MAX;
        let delay_ms = match rules.link(envelope.to.0) {
            Link::Held if has_room => {
                self.held.push(envelope);
                return None;
            }
            Link::Open { delay_ms } if delay_ms == 0 || has_room => Some(delay_ms),
            _ => None,
        };
        if rules.is_watched && self.sent.len() < SENT_MAX {
            self.sent.push(Sent {
                to: envelope.to.0,
                kind: kind_of(&envelope.message),
                term: envelope.term.0,
                delay_ms: delay_ms.unwrap_or(0),
                is_lost: delay_ms.is_none(),
            });
        }
        let delay = Duration::from_millis(delay_ms?);
        if delay.is_zero() {
            return Some(envelope);
        }
        self.delayed_count += 1;
        self.delayed.insert((now + delay, self.delayed_count), envelope);
        None
    }

    fn take_due(&mut self, now: Instant) -> Vec<Envelope> {
        let later = self.delayed.split_off(&(now, u64::MAX));
        std::mem::replace(&mut self.delayed, later).into_values().collect()
    }
}

fn kind_of(message: &Message) -> Kind {
    match message {
        Message::PreVoteRequest { .. } | Message::VoteRequest { .. } => Kind::VoteRequest,
        Message::PreVoteResponse { granted, .. } | Message::VoteResponse { granted } => {
            if *granted { Kind::VoteGranted } else { Kind::VoteRefused }
        }
        Message::AppendRequest { entries, .. } if !entries.is_empty() => Kind::Entries,
        Message::AppendResponse { result: AppendResult::Accepted { .. }, .. } => Kind::Accepted,
        Message::AppendResponse { .. } => Kind::Rejected,
        Message::AppendRequest { .. }
        | Message::Heartbeat { .. }
        | Message::HeartbeatResponse { .. } => Kind::Heartbeat,
        _ => Kind::Other,
    }
}

// A default method would bypass the real connections.
#[deny(clippy::missing_trait_methods)]
impl Transport for FaultyLinks {
    fn send(&self, mut envelopes: Vec<Envelope>) {
        {
            let (rules, mut messages, now) = (self.rules.borrow(), self.lock(), Instant::now());
            envelopes =
                envelopes.into_iter().filter_map(|it| messages.pass(it, &rules, now)).collect();
            if !messages.delayed.is_empty() {
                self.delayed.notify_one();
            }
        }
        self.peers.send(envelopes);
    }

    fn configure(&self, configuration: &Configuration) {
        self.peers.configure(configuration);
    }

    fn committed(&self, version: u64) {
        self.peers.committed(version);
    }

    fn configuration_received(&self, configuration: Configuration) {
        self.peers.configuration_received(configuration);
    }

    fn seek_at(&self, peer: NodeId, url: Url) {
        self.peers.seek_at(peer, url);
    }

    fn found_elsewhere(&self) -> Vec<NodeId> {
        self.peers.found_elsewhere()
    }

    fn hosted_peer(&self, peer: NodeId) -> Option<HostedPeer> {
        self.peers.hosted_peer(peer)
    }

    fn connected(&self) -> Vec<NodeId> {
        self.peers.connected().into_iter().filter(|&peer| self.reaches(peer)).collect()
    }

    fn send_snapshot(&self, to: NodeId, snapshot: Box<dyn OutgoingSnapshot>) -> bool {
        self.reaches(to) && self.peers.send_snapshot(to, snapshot)
    }

    fn send_notice(&self, to: NodeId, notice: Notice) -> bool {
        self.reaches(to) && self.peers.send_notice(to, notice)
    }

    fn ask(&self, peer: NodeId, request: Request) -> Option<Answering> {
        self.peers.ask(peer, request).filter(|_| self.reaches(peer))
    }

    fn ask_status(&self, peer: NodeId, respond: oneshot::Sender<PeerStatus>) {
        if self.reaches(peer) {
            self.peers.ask_status(peer, respond);
        }
    }

    fn ask_copies(&self, peer: NodeId, request: CopiesRequest) {
        if self.reaches(peer) {
            self.peers.ask_copies(peer, request);
        }
    }

    fn ask_state(&self, peer: NodeId) -> Option<AskedState> {
        self.peers.ask_state(peer).filter(|_| self.reaches(peer))
    }

    fn stop_snapshots(&self) {
        self.peers.stop_snapshots();
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{GroupId, Term};

    use super::*;

    fn to(peer: u64, sequence: u64) -> Envelope {
        let message = Message::HeartbeatResponse { sequence };
        Envelope { group: GroupId(0), from: NodeId(9), to: NodeId(peer), term: Term(1), message }
    }

    #[test]
    fn each_link_treats_its_messages_by_its_rule() {
        let links = [(1, Link::Cut), (2, Link::Held), (3, Link::Open { delay_ms: 100 })].into();
        let rules = Rules { links, is_watched: true, ..Rules::default() };
        let (mut messages, now) = (Messages::default(), Instant::now());
        let passed = [to(1, 0), to(2, 0), to(3, 2), to(3, 1), to(4, 0)]
            .map(|envelope| messages.pass(envelope, &rules, now));
        assert_eq!(passed, [None, None, None, None, Some(to(4, 0))]);
        assert_eq!(messages.held, [to(2, 0)]);
        let noted = Vec::from_iter(messages.sent.iter().map(|it| (it.to, it.delay_ms, it.is_lost)));
        assert_eq!(noted, [(1, 0, true), (3, 100, false), (3, 100, false), (4, 0, false)]);
        assert_eq!(messages.take_due(now + Duration::from_millis(99)), []);
        assert_eq!(messages.take_due(now + Duration::from_millis(100)), [to(3, 2), to(3, 1)]);

        for sequence in 0..2 * WAITING_MAX as u64 {
            messages.pass(to(2 + sequence % 2, sequence), &rules, now);
        }
        assert_eq!(messages.held.len() + messages.delayed.len(), WAITING_MAX);
        assert_eq!(messages.sent.len(), SENT_MAX);
    }
}
