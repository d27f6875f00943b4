//! The step of a host: takes all inputs that wait, steps the replicas that they concern, and then sends
//! their messages and writes together.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Instant;

use quorate_net::random_u64;
use quorate_net::transport::CopiesRequest;
use quorate_raft::{Entry, Envelope, LogIndex, Message, Millis, NodeId};
use quorate_raft_groups::{Group as _, Groups, Pin, Progress, Rest, Room, Truncation};
use quorate_replica::Event;
use quorate_replica::repair::RepairEvent;
use quorate_wal::shared::GroupWrite;
use tokio::runtime;

use super::log::{LogJob, Logged};
use super::notices::{Item, Notice, Sender};
use super::peers::{Heard, Peers};
use super::steps::Hosted;
use super::{Common, HostNumber, HostedConfig};
use crate::config::HostedMachine;
use crate::consensus::Ended;
use crate::copies;
use crate::error::StopReason;
use crate::input::LogItem;
use crate::mailbox::Taken;
use crate::stepper::Stepped;

/// Milliseconds between two rounds of housekeeping, unless heartbeats are more frequent.
const TICK_MS_MAX: u64 = 100;
/// Milliseconds without a request after which a group stops its heartbeats.
const REST_AFTER_MS: u64 = 500;
/// The same after the read of a follower, which each follower makes once when it starts.
const REST_AFTER_READ_MS: u64 = 50;
/// The highest limit of groups that are awake at a time without a request.
const WOKEN_MAX: usize = 256;
/// Bytes of entries that may wait for the log. Further ones are refused.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

pub(super) enum Input<M: HostedMachine> {
    /// Only causes a step.
    Wake,
    /// This replica has inputs in its own mailbox.
    Ready(NodeId),
    Add(Box<Hosted<M>>),
    /// `peer` is the sender's ID in the root group, here and below.
    Message {
        peer: NodeId,
        envelope: Envelope,
    },
    Notice {
        peer: NodeId,
        notice: Notice,
    },
    Unreachable(NodeId),
    Question {
        replica: NodeId,
        request: CopiesRequest,
    },
    OfferSnapshot {
        leader: NodeId,
        to: NodeId,
    },
    Log(LogJob),
    Logged(Logged),
    Release {
        replica: NodeId,
        later: Option<NodeId>,
    },
    /// An operator lets the doubtful replicas continue without the hosts that are down.
    Vouched,
}

pub(super) struct Core<M: HostedMachine> {
    common: Arc<Common<M>>,
    config: HostedConfig,
    own: Sender,
    now: Millis,
    groups: Groups<Hosted<M>>,
    peers: Peers,
    /// For the hosts that get a notice at the end of this step.
    notices: BTreeMap<HostNumber, Vec<Item>>,
    /// Writes that nothing waits for stay here until another job follows, or the next tick.
    log_jobs: Vec<LogJob>,
    is_log_due: bool,
    backlog_bytes: usize,
    truncation: Truncation,
    /// No segment is freed while the log is smaller.
    kept_bytes: u64,
    log_bytes_at_start: u64,
    is_vouched_for: bool,
    tick_due: Millis,
    /// These two are empty between two steps.
    inputs: Vec<Input<M>>,
    log_items: Vec<LogItem>,
}

impl<M: HostedMachine> Stepped for Core<M> {
    type Shared = Common<M>;
    type Result = Input<M>;

    fn step(&mut self, result: Option<Input<M>>, _: Instant) -> Result<Option<Instant>, Ended> {
        let mut inputs = mem::take(&mut self.inputs);
        if self.common.inputs.take_waiting(&mut inputs) == Taken::Closed {
            return Err(Ended::Closed);
        }
        // Only now, because a new replica among these inputs has read the clock too.
        let at = Instant::now();
        self.now = self.common.clock.at(at);
        self.groups.begin(self.now, self.backlog_bytes >= BACKLOG_BYTES_MAX);
        inputs.drain(..).chain(result).for_each(|input| self.handle(input));
        self.inputs = inputs;
        if self.now >= self.tick_due {
            self.tick();
        }
        self.groups.run_timers();
        self.step_touched(at);
        if let Some(segment) = self.truncation.take_unpinned(self.log_bytes()) {
            self.log_job(LogJob::Free(segment));
        }
        // Messages come first, so that followers write at the same time as this host.
        self.common.routes.send_outbox();
        self.send_notices();
        if mem::take(&mut self.is_log_due) {
            self.common.log_jobs.push_all(self.log_jobs.drain(..));
        }
        let due = self.groups.next_deadline().map_or(self.tick_due, |due| due.min(self.tick_due));
        Ok(self.common.clock.instant(due))
    }

    fn poll_inputs(common: &Common<M>, context: &Context<'_>) -> Poll<()> {
        common.inputs.poll_ready(context)
    }

    fn wake(common: &Common<M>) {
        common.inputs.push(Input::Wake);
    }

    fn runtime(common: &Common<M>) -> &runtime::Handle {
        &common.runtime
    }

    fn stop(common: &Common<M>, reason: StopReason) {
        common.stop(reason);
    }
}

impl<M: HostedMachine> Core<M> {
    pub(super) fn new(common: &Arc<Common<M>>, config: HostedConfig) -> Self {
        let (now, log_bytes) = (common.clock.now(), common.log_bytes.load(Ordering::Relaxed));
        Self {
            common: Arc::clone(common),
            config,
            own: Sender { number: config.number, boot: random_u64() },
            now,
            groups: Groups::new(config.number, now, REST_AFTER_MS, WOKEN_MAX),
            peers: Peers::default(),
            notices: BTreeMap::new(),
            log_jobs: Vec::new(),
            is_log_due: false,
            backlog_bytes: 0,
            truncation: Truncation::default(),
            kept_bytes: config.log_bytes_min.max(log_bytes),
            log_bytes_at_start: log_bytes,
            is_vouched_for: false,
            tick_due: now,
            inputs: Vec::new(),
            log_items: Vec::new(),
        }
    }

    fn handle(&mut self, input: Input<M>) {
        match input {
            Input::Wake => {}
            Input::Ready(id) if self.groups.get(id).is_some_and(Hosted::is_asked_to_transfer) => {
                // A leader refuses commands until its clock has ended a failed transfer.
                self.groups
                    .wake_for(id, self.config.election_timeout_ms + self.config.heartbeat_ms);
            }
            Input::Ready(id) if self.groups.get(id).is_some_and(Hosted::needs_clock) => {
                self.groups.wake_for_request(id);
            }
            Input::Ready(id) => _ = self.groups.touch(id),
            Input::Add(group) => {
                let id = self.groups.insert(*group).id();
                // A start has thousands of replicas, which must not all campaign at once.
                self.groups.rest(id);
                self.groups.queue_turn(id);
            }
            Input::Message { peer, envelope } => self.deliver(peer, envelope),
            Input::Notice { peer, notice } => self.hear(peer, notice),
            Input::Unreachable(peer) => {
                self.peers.forget(peer).into_iter().for_each(|it| self.lose(it));
            }
            Input::Question { replica, request } => {
                if let Some(group) = self.groups.get(replica) {
                    tokio::spawn(copies::lend(Arc::clone(&group.shared), request));
                }
            }
            Input::OfferSnapshot { leader, to } => {
                let Some(group) = self.groups.touch(leader) else { return };
                let at_least = group.node().status().compacted.index;
                // The leader then repeats the offer, until the follower has the state.
                group.event(Event::SnapshotSent { to, delivered: false });
                self.tell(to, Item::Offer { to, leader, at_least });
            }
            Input::Log(job) => self.log_job(job),
            Input::Logged(logged) => self.logged(logged),
            Input::Release { replica, later } => {
                let Some(group) = self.groups.touch(replica) else { return };
                group.consensus.host.release(later);
                if self.is_vouched_for {
                    group.consensus.host.repair_event(RepairEvent::Vouched);
                }
                self.groups.queue_turn(replica);
            }
            Input::Vouched => self.vouch(),
        }
    }

    fn deliver(&mut self, peer: NodeId, envelope: Envelope) {
        if self.peers.number_of(peer) != Some(HostNumber::of(envelope.from)) {
            return;
        }
        let id = envelope.to;
        let is_of_term = || self.groups.get(id).is_some_and(|it| it.node().term() == envelope.term);
        let group = match envelope.message {
            // Otherwise a leader's own heartbeats would keep it awake.
            Message::HeartbeatResponse { .. } if is_of_term() => self.groups.touch(id),
            Message::Forward { .. } => self.groups.wake_for_request(id),
            Message::ReadRequest { .. } => self.groups.wake_for(id, REST_AFTER_READ_MS),
            _ => self.groups.wake(id),
        };
        if let Some(group) = group {
            group.event(Event::Peer(envelope));
        }
    }

    fn hear(&mut self, peer: NodeId, Notice { sender, items }: Notice) {
        let host = sender.number;
        if host == self.own.number || self.common.routes.to_member(peer).is_none() {
            return;
        }
        if let Heard::New { replaces } = self.peers.hear(peer, sender, self.now) {
            replaces.into_iter().for_each(|earlier| self.lose(earlier));
            self.common.routes.members().insert(host, peer);
            self.groups.peer_reachable(host);
            // It ignores this host's messages until it has heard of it.
            self.notices.entry(host).or_default();
        }
        for item in items {
            match item {
                Item::Rest { to, last } => {
                    if self.groups.follow_to_rest(host, to, last) {
                        self.write_commit(to, last.index);
                    }
                }
                Item::Offer { to, leader, at_least } => {
                    self.groups.get(to).inspect(|group| group.fetch_state(leader, at_least));
                }
            }
        }
    }

    fn lose(&mut self, host: HostNumber) {
        self.common.routes.members().remove(&host);
        self.groups.peer_unreachable(host);
    }

    fn vouch(&mut self) {
        if mem::replace(&mut self.is_vouched_for, true) {
            return;
        }
        for id in self.groups.ids() {
            let group = self.groups.touch(id).expect("the replica runs");
            group.consensus.host.repair_event(RepairEvent::Vouched);
            self.groups.queue_turn(id);
        }
    }

    fn tick(&mut self) {
        let HostedConfig { heartbeat_ms, election_timeout_ms, .. } = self.config;
        if self.now.since(self.tick_due) >= election_timeout_ms / 2 {
            self.peers.excuse_all(self.now);
        }
        self.tick_due =
            Millis((self.now.0 + 1).next_multiple_of(heartbeat_ms.clamp(1, TICK_MS_MAX)));
        for host in self.peers.take_silent(self.now, election_timeout_ms) {
            self.lose(host);
        }
        let (routes, heartbeat) =
            (&self.common.routes, Notice { sender: self.own, items: Vec::new() });
        for peer in routes.connected_members().into_iter().filter_map(|it| routes.to_member(it)) {
            peer.send_notice(heartbeat.encode());
        }
        self.is_log_due |= !self.log_jobs.is_empty();
        self.groups.review_turns().into_iter().for_each(|rest| self.tell_followers(rest));
        if self.groups.queue_long_rests() && cfg!(debug_assertions) {
            self.groups.check_invariants();
        }
        self.begin_truncation();
        self.common.resting.store(self.groups.resting_count(), Ordering::Relaxed);
    }

    fn step_touched(&mut self, at: Instant) {
        while let Some(group) = self.groups.next_touched() {
            let (id, runs) = (group.id(), group.step(self.common.clock, at));
            if !runs {
                self.groups.remove(id);
                continue;
            }
            group.take_writes(&mut self.log_items, |write| {
                if let GroupWrite::Persist { persist, .. } = &write {
                    self.backlog_bytes +=
                        persist.entries.iter().map(Entry::size_bytes).sum::<usize>();
                    self.is_log_due = true;
                }
                self.log_jobs.push(LogJob::Write(write));
            });
            let has_callers = group.has_callers();
            self.groups.set_timer(id);
            if has_callers {
                // A request may have arrived after the look into its mailbox.
                if self.groups.is_resting(id) {
                    self.groups.wake(id);
                }
            } else if !self.awaits_quorum(id)
                && let Some(rest) = self.groups.rest_if_idle(id, self.progress(id))
            {
                self.tell_followers(rest);
            }
        }
    }

    fn awaits_quorum(&self, id: NodeId) -> bool {
        let group = self.groups.get(id).expect("the replica runs");
        group.awaits_first_leader() && self.groups.is_in_use(id)
    }

    fn progress(&self, id: NodeId) -> Progress {
        let node = self.groups.get(id).expect("the replica runs").node();
        if !node.is_doubtful() {
            return Progress::Possible;
        }
        let unheard = node.unheard_members();
        let is_silent = |member: &NodeId| !self.groups.is_reachable(HostNumber::of(*member));
        let awaits_silent =
            !self.is_vouched_for && !unheard.is_empty() && unheard.iter().all(is_silent);
        if node.is_held() || awaits_silent { Progress::Stuck } else { Progress::Possible }
    }

    fn tell_followers(&mut self, Rest { id, last, followers }: Rest<NodeId>) {
        followers.into_iter().for_each(|to| self.tell(to, Item::Rest { to, last }));
        self.write_commit(id, last.index);
    }

    fn tell(&mut self, replica: NodeId, item: Item) {
        self.notices.entry(HostNumber::of(replica)).or_default().push(item);
    }

    fn send_notices(&mut self) {
        for (host, items) in mem::take(&mut self.notices) {
            let notice = Notice { sender: self.own, items };
            self.common.routes.to_host(host).inspect(|peer| peer.send_notice(notice.encode()));
        }
    }

    fn write_commit(&mut self, id: NodeId, index: LogIndex) {
        self.log_jobs.extend(self.groups.running(id).commit_write(index).map(LogJob::Write));
    }

    fn log_job(&mut self, job: LogJob) {
        self.log_jobs.push(job);
        self.is_log_due = true;
    }

    fn logged(&mut self, Logged { persisted, entry_bytes, pins, has_freed }: Logged) {
        self.backlog_bytes -= entry_bytes;
        for (id, write) in persisted {
            self.groups.event(id, Event::Persisted(write));
        }
        if let Some((segment, pins)) = pins {
            self.unpin(segment, &pins);
        }
        if !has_freed {
            return;
        }
        if self.truncation.freed(self.log_bytes()) {
            self.begin_truncation();
        } else {
            // Its entries must stay, so a further attempt would only write them once more.
            self.kept_bytes = self.log_bytes() + self.config.segment_bytes;
        }
    }

    fn log_bytes(&self) -> u64 {
        self.common.log_bytes.load(Ordering::Relaxed)
    }

    /// A snapshot writes a whole state. With this budget, snapshots write no more than the log did.
    fn budget_bytes(&self) -> u64 {
        self.config.log_bytes_min + self.groups.iter().map(|it| (it.state_bytes)()).sum::<u64>()
    }

    fn begin_truncation(&mut self) {
        let log_bytes = self.log_bytes();
        // The budget lacks the states that are still being opened.
        let is_budget_partial = Arc::strong_count(&self.common.starting) > 1
            && log_bytes < self.log_bytes_at_start + self.config.log_bytes_for_peers;
        if log_bytes <= self.kept_bytes || is_budget_partial {
            return;
        }
        // It visits every replica, so the next look waits until the log has grown.
        self.kept_bytes = self.budget_bytes().min(log_bytes + self.config.segment_bytes);
        if log_bytes > self.kept_bytes && self.truncation.begin() {
            self.log_job(LogJob::FindPins);
        }
    }

    fn unpin(&mut self, segment: u32, pins: &[Pin<NodeId>]) {
        let excess_bytes = self.log_bytes().saturating_sub(self.budget_bytes());
        let room = match excess_bytes / self.config.log_bytes_for_peers.max(1) {
            0 => Room::ForPeers,
            1 => Room::ForFlushes,
            _ => Room::None,
        };
        let unpinned = self.truncation.unpin(&mut self.groups, segment, pins.iter().copied(), room);
        if unpinned.awaits_peer {
            self.kept_bytes = self.log_bytes() + self.config.segment_bytes;
        }
        for id in unpinned.unflushed {
            let group = self.groups.touch(id).expect("the replica runs");
            if group.consensus.host.replica().store_status().is_some_and(|it| it.flushing.is_none())
            {
                group.event(Event::FlushWanted);
            }
        }
    }
}
