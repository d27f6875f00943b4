//! The exchange of frames with one other node.
//!
//! A call has no timeout, because it may wait for a lock. So both sides notice every lost frame:
//! the receiver by a gap in the positions, and the sender by the count of losses that comes back.
//! Either ends all calls under way. Heartbeats reveal the loss of a last frame.

use std::collections::{BTreeMap, VecDeque};

use futures_channel::oneshot;
use quorate_range_host::Duty;
use quorate_range_placement::{NodeNumber, Timestamp};

use crate::calls::Answer;
use crate::detour::Detour;
use crate::frame::{self, Condition, Encoded, Frame, Header, Item};
use crate::peers::Traffic;

/// Milliseconds between two frames, at most.
pub(crate) const HEARTBEAT_MS: u64 = 100;
/// Milliseconds of silence after which a peer counts as failed. A wrong guess costs an election, or
/// an aborted transaction.
pub(crate) const SILENCE_MS: u64 = 500;
/// Bytes of items after which another frame begins. Large frames would delay heartbeats.
const FRAME_BYTES: usize = 256 << 10;
/// Unacknowledged bytes above which no old entries are loaded.
const WINDOW_BYTES: u64 = 4 << 20;
/// Calls that may be under way to one peer.
const CALLS_MAX: usize = 65_536;
/// Runs of the peer whose positions are kept, to recognise their repeated frames.
const RUNS_MAX: usize = 8;

/// What a node knows about another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerStatus {
    /// Its boot, while frames pass in both directions.
    pub boot: Option<u64>,
    /// Whether it answers, but only through a third node.
    pub is_relayed: bool,
    /// Whether it answers, and its disk is nearly full.
    pub is_disk_full: bool,
    /// Whether it answers, and is sick or about to stop.
    pub is_draining: bool,
    /// The start of its oldest transaction, while it answers.
    pub oldest_start: Option<Timestamp>,
    /// Since when it has refused calls because it is sick, on this node's monotonic clock.
    pub withdrawn_since: Option<u64>,
}

impl PeerStatus {
    /// Whether it answers, and is fit to lead.
    pub fn is_healthy(&self) -> bool {
        self.boot.is_some() && !self.is_draining && !self.is_disk_full
    }
}

/// How far the frames of one run of the peer have arrived.
struct Run {
    boot: u64,
    received: u64,
}

#[derive(Default)]
pub(crate) struct Peer {
    own_boot: u64,
    pub(crate) detour: Detour,
    /// The run that was heard last is at the end.
    runs: VecDeque<Run>,
    /// The latest header, and when it arrived; `None` while the peer is silent.
    heard: Option<(Header, u64)>,
    /// What this node had sent when its own stall excused a silence. Queued frames can precede the
    /// gap that the stall hides, so this stays until the peer acknowledges a later frame.
    sent_before_stall: Option<u64>,
    /// This node claims not to hear the peer, which then treats it as failed.
    is_withdrawn: bool,
    /// Since when the peer has claimed the same about this node.
    peer_withdrawn_since: Option<u64>,
    losses: u64,
    sent: u64,
    /// What the last frame acknowledged.
    acknowledged: u64,
    /// When to send a frame, even without items.
    frame_due: u64,
    /// The items of the next frames.
    unsent: Vec<Vec<u8>>,
    unsent_items: u64,
    call_last: u64,
    calls: BTreeMap<u64, oneshot::Sender<Answer>>,
}

impl Peer {
    pub(crate) fn new(own_boot: u64) -> Self {
        Self { own_boot, ..Self::default() }
    }

    /// The latest header, while the peer also hears this run.
    fn mutual(&self) -> Option<&Header> {
        let (header, _) = self.heard.as_ref()?;
        (header.hears && header.to_boot == Some(self.own_boot)).then_some(header)
    }

    pub(crate) fn status(&self) -> PeerStatus {
        let silent =
            PeerStatus { withdrawn_since: self.peer_withdrawn_since, ..PeerStatus::default() };
        self.mutual().map_or(silent, |header| PeerStatus {
            boot: Some(header.boot),
            is_relayed: self.detour.is_in_use,
            is_disk_full: header.condition.is_disk_full,
            is_draining: header.condition.is_draining,
            oldest_start: header.condition.oldest_start,
            withdrawn_since: None,
        })
    }

    /// The status for this node's tasks. They must not rely on a peer that has given this node up.
    pub(crate) fn status_for_calls(&self) -> PeerStatus {
        if self.is_withdrawn { PeerStatus::default() } else { self.status() }
    }

    /// Takes this node's duty. While that is passive, only the messages of replicas pass.
    pub(crate) fn follow(&mut self, duty: Duty) {
        self.is_withdrawn = duty == Duty::Passive;
        if self.is_withdrawn {
            self.calls.clear();
        }
    }

    /// Reports a lost frame, so that the peer stops waiting for this node's answers.
    pub(crate) fn fail_its_calls(&mut self) {
        self.losses += 1;
    }

    pub(crate) fn has_later_roster(&self, own: &Condition) -> bool {
        let location = |it: &Condition| (it.roster.recoveries, it.system);
        let theirs = self.mutual().map(|header| &header.condition);
        theirs.is_some_and(|theirs| theirs.roster > own.roster || location(theirs) > location(own))
    }

    /// Counts what the next frames carry.
    pub(crate) fn count_unsent(&mut self, now: u64, traffic: &mut Traffic) {
        traffic.messages += std::mem::take(&mut self.unsent_items);
        traffic.heartbeats += u64::from(self.unsent.is_empty() && now >= self.frame_due);
    }

    pub(crate) fn is_congested(&self) -> bool {
        self.mutual()
            .is_some_and(|header| self.sent.saturating_sub(header.acknowledged) > WINDOW_BYTES)
    }

    /// Whether the link is broken in either direction.
    pub(crate) fn needs_detour(&self) -> bool {
        self.detour.is_wanted || self.heard.is_some_and(|(header, _)| header.wants_detour)
    }

    /// Whether the link can also carry the frames of others.
    pub(crate) fn can_relay(&self) -> bool {
        self.mutual().is_some() && !self.needs_detour()
    }

    /// Which of these nodes gets a copy of the next frame.
    pub(crate) fn choose_relay(&mut self, now: u64, relays: &[NodeNumber]) -> Option<NodeNumber> {
        match self.mutual() {
            Some(_) => self.detour.keep(relays),
            None => self.detour.search(now, relays),
        }
    }

    pub(crate) fn arriving(&mut self, now: u64) {
        self.detour.heard(now, None);
        self.notice_stall(now);
        self.heard = self.heard.map(|(header, _)| (header, now));
    }

    /// On a detour, the end of the connection says nothing about the peer.
    pub(crate) fn disconnected(&mut self) {
        if !self.needs_detour() {
            self.lose();
        }
    }

    /// Returns the items to handle.
    pub(crate) fn receive(&mut self, now: u64, frame: Frame) -> Vec<Item> {
        let Frame { header, mut items, end } = frame;
        let known = self.runs.iter().find(|run| run.boot == header.boot);
        let expected = known.map_or(0, |run| run.received);
        if header.position < expected {
            // Raft copes with late and repeated messages, but a call must run at most once.
            items.retain(|item| matches!(item, Item::Host(_)));
        } else {
            self.advance(now, header, expected, end);
        }
        if header.to_boot != Some(self.own_boot) {
            items.clear();
        }
        items
    }

    /// Ends the call with this ID, unless it has failed.
    pub(crate) fn take_caller(&mut self, id: u64) -> Option<oneshot::Sender<Answer>> {
        self.calls.remove(&id)
    }

    fn advance(&mut self, now: u64, header: Header, expected: u64, end: u64) {
        let is_other_run = self.runs.back().is_none_or(|run| run.boot != header.boot);
        if is_other_run {
            self.unsent.clear();
        }
        self.runs.retain(|run| run.boot != header.boot);
        self.runs.push_back(Run { boot: header.boot, received: end });
        if self.runs.len() > RUNS_MAX {
            self.runs.pop_front();
        }
        self.notice_stall(now);
        if header.to_boot == Some(self.own_boot) {
            self.sent_before_stall.take_if(|sent| header.acknowledged > *sent);
        }
        self.notice_withdrawal(&header, now);
        let before = self.heard.replace((header, now));
        let has_missed = is_other_run || header.position > expected;
        let peer_has_missed = before.is_some_and(|(before, _)| before.losses != header.losses);
        self.losses += u64::from(has_missed);
        if has_missed || peer_has_missed || self.mutual().is_none() {
            self.calls.clear();
        }
        if has_missed
            || before.is_none()
            || end.saturating_sub(self.acknowledged) > WINDOW_BYTES / 4
        {
            self.frame_due = now;
        }
    }

    /// A withdrawn peer claims not to hear this node, but still acknowledges its frames. A broken link
    /// stops the acknowledgements too.
    fn notice_withdrawal(&mut self, header: &Header, now: u64) {
        let refuses = |header: &Header| !header.hears && header.condition.is_draining;
        let before = self.heard.map(|(before, _)| before);
        match before.filter(|before| refuses(before) && refuses(header)) {
            None => self.peer_withdrawn_since = None,
            Some(before) if before.acknowledged < header.acknowledged => {
                self.peer_withdrawn_since.get_or_insert(now);
            }
            Some(_) => {}
        }
    }

    /// The peer counts as failed until its next frame.
    pub(crate) fn lose(&mut self) {
        self.heard = None;
        self.sent_before_stall = None;
        self.peer_withdrawn_since = None;
        self.calls.clear();
    }

    /// `listening_since` is the end of this node's last stall, which is not the peer's silence.
    pub(crate) fn watch(&mut self, now: u64, listening_since: u64) {
        if self.heard.is_some_and(|(_, at)| now >= at.max(listening_since) + SILENCE_MS) {
            self.lose();
        }
    }

    /// Whether frames were lost during a long stall of this node. The peer may have given this node
    /// up meanwhile, and removed its replicas. Resting replicas only learn that if they wake.
    pub(crate) fn reveals_outage(&self, header: &Header, now: u64) -> bool {
        (self.sent_before_stall.is_some() || self.is_silent(now))
            && self.runs.back().is_some_and(|run| header.position > run.received)
    }

    fn notice_stall(&mut self, now: u64) {
        if self.is_silent(now) {
            self.sent_before_stall = Some(self.sent);
        }
    }

    fn is_silent(&self, now: u64) -> bool {
        self.heard.is_some_and(|(_, at)| now >= at + SILENCE_MS)
    }

    pub(crate) fn takes_calls(&self) -> bool {
        self.mutual().is_some() && !self.is_withdrawn
    }

    /// Drops `reply` if the call fails.
    pub(crate) fn call(&mut self, call: &Encoded, reply: oneshot::Sender<Answer>) {
        if self.takes_calls() && self.calls.len() < CALLS_MAX {
            self.call_last += 1;
            let id = self.call_last;
            self.calls.insert(id, reply);
            call.append_to(self.room_for_item(), id);
        }
    }

    pub(crate) fn answer(&mut self, boot: u64, id: u64, answer: &Encoded) {
        if self.runs.back().is_some_and(|run| run.boot == boot) {
            answer.append_to(self.room_for_item(), id);
        }
    }

    pub(crate) fn send(&mut self, item: &Item) {
        frame::append(self.room_for_item(), item);
    }

    fn room_for_item(&mut self) -> &mut Vec<u8> {
        self.unsent_items += 1;
        if self.unsent.last().is_none_or(|items| items.len() >= FRAME_BYTES) {
            self.unsent.push(Vec::with_capacity(1024));
        }
        self.unsent.last_mut().expect("just ensured")
    }

    pub(crate) fn has_frames(&self, now: u64) -> bool {
        !self.unsent.is_empty() || now >= self.frame_due
    }

    pub(crate) fn take_frames(
        &mut self,
        now: u64,
        condition: Condition,
    ) -> impl Iterator<Item = Vec<u8>> {
        if self.unsent.is_empty() && now >= self.frame_due {
            self.unsent.push(Vec::new());
        }
        std::mem::take(&mut self.unsent).into_iter().map(move |items| {
            self.frame_due = now + HEARTBEAT_MS;
            if items.is_empty() {
                // Heartbeats join the other timers, so that an idle node wakes once for all of them.
                self.frame_due -= now % HEARTBEAT_MS;
            }
            self.acknowledged = self.runs.back().map_or(0, |run| run.received);
            let header = Header {
                boot: self.own_boot,
                to_boot: self.runs.back().map(|run| run.boot),
                hears: self.heard.is_some() && !self.is_withdrawn,
                wants_detour: self.detour.is_wanted,
                position: self.sent,
                acknowledged: self.acknowledged,
                losses: self.losses,
                condition,
            };
            self.sent += frame::length(&items);
            Frame::encode(&header, &items)
        })
    }

    pub(crate) fn next_deadline(&self) -> u64 {
        self.frame_due
    }
}

#[cfg(test)]
mod tests;
