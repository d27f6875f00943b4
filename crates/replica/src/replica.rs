//! One member of a group: holds requests until the core can take them, and returns effects.

use std::collections::VecDeque;

use quorate_raft::{
    ConfigurationChange, DropReason, HandOut, LogIndex, Millis, Node, NodeId, Proposal,
    ProposalEnd, ProposalOutcome, ReadEnd, ReadFailure, ReadId, ReadOutcome, Ready, Recovered,
    RequestId, Status,
};

use crate::commit_note::CommitNote;
use crate::config::ReplicaConfig;
use crate::effect::Effect;
use crate::event::Event;
use crate::flush::{FlushPolicy, StoreStatus};
use crate::lag::LagPolicy;
use crate::readiness::{Readiness, Start};
use crate::reads::Reads;

/// One member of a Raft group. Pass it each [`Event`] with its time, then take the [`Effect`]s.
/// Events that are handled together are sent, written and applied together.
///
/// Invariants:
/// - Every proposal ends with one `EndProposal`, every read with one `ServeRead` or `FailRead`.
/// - A read is served only after everything acknowledged before it is applied.
#[derive(Debug)]
pub struct Replica {
    config: ReplicaConfig,
    node: Node,
    now: Millis,
    reads: Reads,
    core_read_last: ReadId,
    /// When to repeat each request to the core, oldest first. Some reads may have finished.
    read_repeats: VecDeque<(Millis, ReadId)>,
    /// Proposals that wait for a leader, with their deadlines.
    held: VecDeque<(Millis, Proposal)>,
    stopping: bool,
    /// `None` if the state machine stores nothing.
    flush_policy: Option<FlushPolicy>,
    lag_policy: LagPolicy,
    /// `None` if the log does not store the commit index.
    commit_note: Option<CommitNote>,
    /// `None` once clients may be served.
    start: Option<Start>,
    machine: MachineUse,
    effects: Vec<Effect>,
}

/// What a [repair](crate::repair) allows the state machine to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MachineUse {
    Everything,
    /// It gets no entries, until a peer's state replaces it.
    Paused,
    /// It is an empty stand-in. Nothing is applied, flushed or read until a state is installed.
    Nothing,
}

impl Replica {
    /// Starts as a follower, from what the log's recovery found.
    pub fn new(config: ReplicaConfig, recovered: Recovered, now: Millis) -> Self {
        let flush_policy = config.flush.map(|flush| FlushPolicy::new(flush, &recovered));
        let lag_policy = LagPolicy::new(config.lag, &recovered);
        let mut node = Node::new(config.raft.clone(), recovered, now);
        node.treat_unstarted(config.unstarted);
        Self {
            flush_policy,
            lag_policy,
            node,
            core_read_last: ReadId(config.boot),
            config,
            now,
            reads: Reads::default(),
            read_repeats: VecDeque::new(),
            held: VecDeque::new(),
            stopping: false,
            commit_note: None,
            start: None,
            machine: MachineUse::Everything,
            effects: Vec::new(),
        }
    }

    /// Restores the commit index that the log stored (`quorate_wal::Wal::commit`), and keeps it up
    /// to date. With each `Persist`, the host writes [`Status::commit`] as of right after
    /// `take_effects`; it writes the result of [`take_commit_note`](Self::take_commit_note)
    /// separately. Call this before any event.
    pub fn resume_commit(&mut self, commit: LogIndex) {
        self.node.resume_commit(commit);
        self.commit_note = Some(CommitNote::new(commit));
    }

    /// Makes clients wait after a restart ([`readiness`](Self::readiness)). Call it before any
    /// event.
    pub fn hold_clients(&mut self) {
        self.start = Some(Start::new(self.now));
    }

    /// Hands out only entries that are durable in this member's log, as a machine that
    /// [writes as it applies](crate::StateMachine::writes_as_it_applies) needs it. Call it before any
    /// event.
    ///
    /// # Panics
    /// Without `ReplicaConfig::flush`.
    pub fn apply_only_durable_entries(&mut self) {
        self.flush_policy.as_mut().expect("a stored state is flushed").is_written_by_apply = true;
    }

    /// Which clients may be served; all, without [`hold_clients`](Self::hold_clients). It changes
    /// only in `take_effects`, and never back.
    pub fn readiness(&self) -> Readiness {
        self.start.as_ref().map_or(Readiness::Ready, Start::readiness)
    }

    /// A commit index for the log to write by itself, because no other write followed. Call it
    /// after `take_effects`. Always `None` without [`resume_commit`](Self::resume_commit).
    pub fn take_commit_note(&mut self) -> Option<LogIndex> {
        let commit = self.node.commit_index();
        self.commit_note.as_mut()?.take(self.now, commit)
    }

    /// A summary of the member's state.
    pub fn status(&self) -> Status {
        self.node.status()
    }

    /// How much of the state machine's state is durable; `None` without `ReplicaConfig::flush`.
    pub fn store_status(&self) -> Option<StoreStatus> {
        self.flush_policy.as_ref().map(|policy| policy.status(&self.node))
    }

    /// Read access to the core.
    pub fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) fn config(&self) -> &ReplicaConfig {
        &self.config
    }

    pub(crate) fn node_mut(&mut self) -> &mut Node {
        &mut self.node
    }

    pub(crate) fn lack_state(&mut self) {
        self.machine = MachineUse::Nothing;
    }

    pub(crate) fn lacks_state(&self) -> bool {
        self.machine == MachineUse::Nothing
    }

    pub(crate) fn pause_applying(&mut self) {
        if self.machine == MachineUse::Everything {
            self.machine = MachineUse::Paused;
            self.node.set_hand_out(HandOut::Nothing);
        }
    }

    pub(crate) fn resume_applying(&mut self) {
        if self.machine == MachineUse::Paused {
            self.machine = MachineUse::Everything;
            self.node.set_hand_out(HandOut::Committed);
        }
    }

    /// The latest transfer that this member began because it [applies slowly](crate::lag), for the
    /// host's log: its time and the successor.
    pub fn transfer_for_lag(&self) -> Option<(Millis, NodeId)> {
        self.lag_policy.latest_transfer
    }

    pub(crate) fn set_repairing(&mut self, is_repairing: bool) {
        self.lag_policy.is_repairing = is_repairing;
    }

    pub(crate) fn reinstate(&mut self, member: NodeId) {
        self.node.reinstate(member);
    }

    /// When to send the next `Tick`; `None` if no timer runs.
    pub fn next_deadline(&self) -> Option<Millis> {
        let held = self.held.front().map(|&(deadline, _)| deadline);
        let flush = self.flush_policy.as_ref().and_then(|policy| policy.next_deadline(self.now));
        let note = self.commit_note.as_ref().and_then(CommitNote::next_deadline);
        let start = self.start.as_ref().filter(|_| !self.lacks_state());
        let start = start.and_then(Start::next_deadline);
        let repeat = self.read_repeats.front().map(|&(due, _)| due);
        let others = [self.reads.next_deadline(), repeat, held, flush, note, start];
        others.into_iter().flatten().chain(self.node.next_deadline()).min()
    }

    /// Handles an event that happened at `now`. The time never goes back.
    pub fn handle(&mut self, now: Millis, event: Event) {
        if now > self.now {
            self.now = now;
            self.node.advance(now);
        }
        match event {
            Event::Tick => self.node.advance(now),
            Event::Peer(envelope) => self.node.step(envelope),
            Event::Propose(proposals) => {
                for proposal in proposals {
                    self.propose(proposal);
                }
            }
            Event::Read(read) => self.read(read),
            Event::Persisted(write) => self.node.persisted(write),
            Event::Applied(index) => self.applied(index),
            Event::EntriesLoaded { load, entries } => self.node.entries_loaded(load, entries),
            Event::ChangeConfiguration { request, change } => {
                self.change_configuration(request, change);
            }
            Event::TransferLeadership(to) => self.node.transfer_leadership(to),
            Event::HandOver => {
                self.stopping = true;
                self.node.hand_over();
            }
            Event::Campaign => self.node.campaign(),
            Event::PeerUnreachable(peer) => self.node.peer_unreachable(peer),
            Event::PeerReborn(peer) => self.node.peer_reborn(peer),
            Event::Flushed(index) => {
                if let Some(policy) = &mut self.flush_policy {
                    policy.flushed(index, &mut self.node);
                }
            }
            Event::FlushWanted => {
                if let Some(policy) = &mut self.flush_policy {
                    policy.is_wanted = true;
                }
            }
            Event::SnapshotMeasured { to, bytes } => {
                if let Some(policy) = &mut self.flush_policy {
                    policy.retention.snapshot_measured(to, bytes);
                }
            }
            Event::SnapshotAdvanced(to) => self.node.snapshot_advanced(to),
            Event::SnapshotSent { to, delivered } => {
                self.node.snapshot_sent(to, delivered);
                if let Some(policy) = &mut self.flush_policy {
                    policy.retention.snapshot_ended(to, delivered);
                }
            }
            Event::Compact(index) => self.node.compact(index),
            Event::Rested(ms) => {
                self.lag_policy.rested(ms);
                // The next event may bring entries.
                self.steer();
            }
            Event::SetElectionTimeout(timeout) => self.node.set_election_timeout(timeout),
            Event::SetPriorities(priorities) => self.node.set_priorities(priorities),
            Event::SetHeartbeatInterval(ms) => self.node.set_heartbeat_interval(ms),
        }
    }

    fn applied(&mut self, index: LogIndex) {
        // A stand-in applies nothing, so this reports an installed state.
        if self.lacks_state() {
            self.machine = MachineUse::Everything;
            self.node.set_hand_out(HandOut::Committed);
        }
        self.node.applied(index);
    }

    /// Returns everything that the host must do now.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        self.release_held();
        self.repeat_reads();
        self.request_reads();
        self.steer();
        let ready = self.node.take_ready();
        self.lag_policy.observe(&ready);
        if let Some(policy) = &mut self.flush_policy {
            policy.observe(&ready, self.now);
        }
        if let Some(note) = &mut self.commit_note {
            note.observe(self.now, self.node.commit_index(), ready.persist.is_some());
        }
        self.translate(ready);
        let has_state = !self.lacks_state();
        if let Some(policy) = self.flush_policy.as_mut().filter(|_| has_state) {
            // The flush stores the state after the entries above are applied.
            self.effects.extend(policy.take_flush(self.now, &self.node).map(Effect::Flush));
        }
        if let Some(start) = self.start.as_mut().filter(|_| has_state) {
            start.update(self.now, &self.node.status());
        }
        self.start.take_if(|start| start.readiness() == Readiness::Ready);
        if has_state {
            let servable = self.reads.take_servable(self.node.applied_index());
            self.effects.extend(servable.into_iter().map(Effect::ServeRead));
        }
        for read in self.reads.take_overdue(self.now) {
            self.effects.push(Effect::FailRead(read, ReadFailure::TimedOut));
        }
        std::mem::take(&mut self.effects)
    }

    /// Tells the core what the state machine can take.
    fn steer(&mut self) {
        if let Some(policy) = &self.flush_policy {
            policy.steer(self.now, &mut self.node);
        }
        self.lag_policy.steer(self.now, &mut self.node);
        if self.machine != MachineUse::Everything {
            self.node.set_hand_out(HandOut::Nothing);
        }
    }

    fn translate(&mut self, ready: Ready) {
        let Ready { messages, persist, committed, install, compact, loads, snapshots, .. } = ready;
        let Ready { proposals, reads, role, configuration, fault, .. } = ready;
        // Messages come first, so that followers write at the same time as this member.
        self.effects.extend(messages.into_iter().map(Effect::Send));
        self.effects.extend(persist.map(Effect::Persist));
        if !committed.is_empty() {
            self.effects.push(Effect::Apply(committed));
        }
        self.effects.extend(install.map(Effect::InstallSnapshot));
        self.effects.extend(compact.map(Effect::CompactLog));
        self.effects.extend(loads.into_iter().map(Effect::Load));
        self.effects.extend(snapshots.into_iter().map(Effect::SendSnapshot));
        self.effects.extend(proposals.into_iter().map(Effect::EndProposal));
        for ReadEnd { read, outcome } in reads {
            if self.start.as_mut().is_some_and(|start| start.take_end(read, outcome)) {
                continue;
            }
            match outcome {
                ReadOutcome::Confirmed(index) => self.reads.confirm(read, index),
                ReadOutcome::Failed(_) => self.reads.request_again(read),
            }
        }
        self.effects.extend(role.map(Effect::RoleChanged));
        self.effects.extend(configuration.map(Effect::ConfigurationChanged));
        self.effects.extend(fault.map(Effect::Stop));
    }

    // ---- Proposals

    fn propose(&mut self, proposal: Proposal) {
        let dropped = if self.stopping {
            DropReason::Stopping
        } else if self.node.leader().is_some() || self.config.leader_wait_ms == 0 {
            return self.node.propose(proposal);
        } else if self.held.len() >= self.config.held_proposals_max {
            DropReason::Overload
        } else {
            let deadline = self.now.after(self.config.leader_wait_ms);
            self.held.push_back((deadline, proposal));
            return;
        };
        self.drop_proposal(proposal.request, dropped);
    }

    /// Membership changes do not wait for a leader, since the configuration may change meanwhile.
    fn change_configuration(&mut self, request: RequestId, change: ConfigurationChange) {
        if self.stopping {
            self.drop_proposal(request, DropReason::Stopping);
        } else {
            self.node.change_configuration(request, change);
        }
    }

    fn drop_proposal(&mut self, request: RequestId, reason: DropReason) {
        let outcome = ProposalOutcome::Dropped(reason);
        self.effects.push(Effect::EndProposal(ProposalEnd { request, outcome }));
    }

    /// Proposals wait for a leader instead of failing, as in etcd. An election takes about a
    /// second.
    fn release_held(&mut self) {
        let leader = self.node.leader().is_some();
        while let Some((deadline, _)) = self.held.front() {
            let overdue = *deadline <= self.now;
            if !leader && !overdue && !self.stopping {
                return;
            }
            let Some((_, proposal)) = self.held.pop_front() else { return };
            if self.stopping {
                self.drop_proposal(proposal.request, DropReason::Stopping);
            } else if leader {
                self.node.propose(proposal);
            } else {
                self.drop_proposal(proposal.request, DropReason::NoLeader);
            }
        }
    }

    // ---- Reads

    fn read(&mut self, read: ReadId) {
        if self.reads.count() >= self.config.reads_max {
            self.effects.push(Effect::FailRead(read, ReadFailure::Overload));
        } else {
            let deadline = self.now.after(self.config.read_timeout_ms);
            self.reads.insert(read, deadline);
        }
    }

    /// Sends one request for all waiting reads, once there is a leader.
    fn request_reads(&mut self) {
        if self.node.leader().is_none() {
            return;
        }
        if self.reads.is_gathering() {
            let core_read = self.begin_core_read();
            self.reads.request(core_read);
        }
        if self.start.as_ref().is_some_and(Start::wants_read) {
            let core_read = self.begin_core_read();
            self.start.iter_mut().for_each(|start| start.request(core_read));
        }
    }

    fn begin_core_read(&mut self) -> ReadId {
        self.core_read_last.0 = self.core_read_last.0.wrapping_add(1);
        self.node.read(self.core_read_last);
        self.repeat_later(self.core_read_last);
        self.core_read_last
    }

    /// Repeats due read requests, and drops the timers of finished reads.
    fn repeat_reads(&mut self) {
        while let Some((_, read)) = self
            .read_repeats
            .pop_front_if(|&mut (due, read)| due <= self.now || !self.node.is_read_pending(read))
        {
            self.node.repeat_read(read);
            self.repeat_later(read);
        }
    }

    fn repeat_later(&mut self, read: ReadId) {
        if self.node.is_read_pending(read) {
            let due = self.now.after(self.config.read_retry_ms.max(1));
            self.read_repeats.push_back((due, read));
        }
    }
}
