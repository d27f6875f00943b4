//! A member of a Raft group: its state, its inputs, its output, and the check of terms that every
//! message passes. What a message means in each role is in the role's own file.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::config::{Config, ElectionTimeout, Replication};
use crate::doubt::Doubt;
use crate::durability::Durability;
use crate::fault::Fault;
use crate::fitness::Fitness;
use crate::leader::Leader;
use crate::loads::Loads;
use crate::log::{Log, Slice};
use crate::message::{AppendResult, Envelope, Message};
use crate::outcome::{ProposalEnd, ProposalOutcome, ReadEnd, ReadFailure, ReadOutcome};
use crate::pending::Pending;
use crate::progress::Progress;
use crate::proposals::SeenForwards;
use crate::ready::{HandOut, Persist, Ready, RoleStatus, StepDown};
use crate::recovered::Recovered;
use crate::repair::Loss;
use crate::rng::Rng;
use crate::types::{
    Entry, EntryId, HardState, LogIndex, Millis, NodeId, ReadId, RequestId, Term, WriteId,
};
use crate::unstarted::Unstarted;

/// One member of a Raft group, as a deterministic state machine.
///
/// The host calls, in any order:
/// - [`advance`](Self::advance) with the current time: at [`next_deadline`](Self::next_deadline) at
///   the latest, and before any other input that came later;
/// - [`step`](Self::step) with a peer's message;
/// - [`propose`](Self::propose), [`read`](Self::read) and other requests of clients and operators;
/// - [`persisted`](Self::persisted), [`applied`](Self::applied) and the other reports of finished
///   work;
///
/// and then [`take_ready`](Self::take_ready), which returns the work to do next.
///
/// Invariants:
/// - The term never falls, and the vote changes at most once in a term.
/// - Once `fault` is set, the member sends nothing more.
#[derive(Clone, Debug, Hash)]
pub struct Node {
    pub(crate) config: Config,
    pub(crate) now: Millis,
    pub(crate) rng: Rng,
    pub(crate) hard_state: HardState,
    pub(crate) log: Log,
    pub(crate) durability: Durability,
    pub(crate) role: RoleState,
    /// Proposals of this member's clients, with the terms in which they were submitted.
    pub(crate) proposals: Pending<RequestId, Term>,
    /// Forwarded proposals seen in the latest term that this process led.
    pub(crate) forwards: SeenForwards,
    /// Size of the latest `Forward` message.
    pub(crate) forwarding_bytes: usize,
    pub(crate) reads: Pending<ReadId, ()>,
    pub(crate) loads: Loads,
    /// Peers that lost their disks.
    pub(crate) reborn: BTreeSet<NodeId>,
    /// `None` unless the member started with a damaged log.
    pub(crate) loss: Option<Loss>,
    /// `None` unless its disk may be an outdated copy.
    pub(crate) doubt: Option<Box<Doubt>>,
    pub(crate) unstarted: Unstarted,
    hand_out_allowed: HandOut,
    /// Refuses proposals, forwarded ones included.
    pub(crate) overloaded: bool,
    pub(crate) fitness: Fitness,
    /// Since it last heard a leader, it has let fitter voters campaign first.
    pub(crate) has_delayed_candidacy: bool,
    /// A campaign after a timeout skips fewer terms than this.
    pub(crate) term_spread: u64,
    pub(crate) ready: Ready,
    /// When to start an election, unless a leader is heard before.
    pub(crate) election_due: Millis,
    /// Until then, pre-votes are repeated quickly, because the connection to the leader broke.
    pub(crate) hurry_until: Millis,
    /// With lease reads, the member neither votes nor campaigns before this.
    pub(crate) promised_until: Millis,
    pub(crate) last_step_down: Option<StepDown>,
    pub(crate) reported: Option<RoleStatus>,
    /// The configuration epoch that the host knows.
    pub(crate) reported_configuration: u64,
    pub(crate) fault: Option<Fault>,
}

#[derive(Clone, Debug, Hash)]
pub(crate) enum RoleState {
    Follower {
        /// The leader, once known, and when it was last heard.
        leader: Option<(NodeId, Millis)>,
    },
    PreCandidate {
        votes: BTreeMap<NodeId, bool>,
    },
    Candidate {
        /// The member's own vote is added once it is durable.
        votes: BTreeMap<NodeId, bool>,
    },
    Leader(Box<Leader>),
}

impl RoleState {
    /// What a leader knows about this peer.
    pub(crate) fn progress(&self, peer: NodeId) -> Option<&Progress> {
        match self {
            Self::Leader(leader) => leader.progress.get(&peer),
            _ => None,
        }
    }

    pub(crate) fn progress_mut(&mut self, peer: NodeId) -> Option<&mut Progress> {
        match self {
            Self::Leader(leader) => leader.progress.get_mut(&peer),
            _ => None,
        }
    }
}

impl Node {
    /// Starts a member as a follower, from what its log's recovery found.
    ///
    /// If the recovered state is inconsistent, or `config` fails [`Config::check`], the first
    /// [`Ready`] reports the fault and the member does nothing else.
    pub fn new(config: Config, recovered: Recovered, now: Millis) -> Self {
        let hard_state = recovered.hard_state;
        let (log, fault) = match Log::new(recovered) {
            Ok(log) => (log, None),
            Err(fault) => {
                let empty = Log::new(Recovered::default());
                (empty.expect("an empty log is consistent"), Some(fault))
            }
        };
        let mut node = Self {
            rng: Rng::new(config.seed ^ config.id.0.rotate_left(32)),
            config,
            now,
            hard_state,
            log,
            durability: Durability::default(),
            role: RoleState::Follower { leader: None },
            proposals: Pending::default(),
            forwards: SeenForwards::default(),
            forwarding_bytes: 0,
            reads: Pending::default(),
            loads: Loads::default(),
            reborn: BTreeSet::new(),
            loss: None,
            doubt: None,
            unstarted: Unstarted::default(),
            hand_out_allowed: HandOut::default(),
            overloaded: false,
            fitness: Fitness::Fit,
            has_delayed_candidacy: false,
            term_spread: 0,
            ready: Ready::default(),
            election_due: now,
            hurry_until: now,
            promised_until: now,
            last_step_down: None,
            reported: None,
            reported_configuration: 0,
            fault: None,
        };
        node.reset_election_timer();
        if node.config.fast_failover_ms > 0 {
            // If there is a leader, the others refuse.
            node.doubt_leader();
        }
        if node.log.configuration().is_sole_voter(node.config.id) {
            // There is no other voter to wait for.
            node.election_due = now;
        }
        node.promise_anew();
        let conflict = node.config.check().err().map(Fault::Lease);
        if let Some(fault) = fault.or(conflict) {
            node.fail(fault);
        }
        node
    }

    /// Restores a saved commit index, so that entries up to it are applied before other members
    /// answer. Call it before any input. An index beyond the log counts as the log's last.
    ///
    /// The index must be a [`Status::commit`](crate::Status) of an earlier run of this member.
    pub fn resume_commit(&mut self, commit: LogIndex) {
        self.log.commit_to(commit.min(self.log.last()));
    }

    // ---- Inputs

    /// Sets the current time and runs the timers that are due. The time never goes back.
    pub fn advance(&mut self, now: Millis) {
        self.now = self.now.max(now);
        if self.fault.is_some() {
            return;
        }
        self.expire();
        match self.role {
            RoleState::Leader(_) => self.advance_leader(),
            _ if self.now >= self.election_due => self.election_timed_out(),
            _ => {}
        }
    }

    /// When to call `advance` next; `None` if no timer runs.
    pub fn next_deadline(&self) -> Option<Millis> {
        if self.fault.is_some() {
            return None;
        }
        let role = match &self.role {
            RoleState::Leader(leader) => leader.next_deadline(),
            _ => self.election_due,
        };
        let others = [self.proposals.next_deadline(), self.reads.next_deadline()];
        others.into_iter().flatten().chain([role]).min()
    }

    /// Handles a peer's message. It may be late, repeated or invalid, or meant for another member.
    pub fn step(&mut self, envelope: Envelope) {
        if !envelope.is_within_bounds() {
            return;
        }
        let Envelope { group, from, to, term, message } = envelope;
        let ours = group == self.config.group && to == self.config.id && from != self.config.id;
        if self.fault.is_some() || !ours || self.abstains_from(&message) {
            return;
        }
        if let Some(doubt) = &mut self.doubt {
            return doubt.hear_call(from, &message);
        }
        self.notice_resignation(from, &message);
        if !self.check_term(from, term, &message) {
            return;
        }
        match message {
            Message::PreVoteRequest { campaign_term, last } => {
                self.handle_pre_vote_request(from, campaign_term, last);
            }
            Message::PreVoteResponse { campaign_term, granted } => {
                self.handle_pre_vote_response(from, campaign_term, granted);
            }
            Message::VoteRequest { last, .. } => self.handle_vote_request(from, last),
            Message::VoteResponse { granted } => self.handle_vote_response(from, granted),
            Message::AppendRequest { sequence, previous, entries, commit } => {
                self.handle_append_request(from, sequence, previous, entries, commit);
            }
            Message::AppendResponse { sequence, result } => {
                self.handle_append_response(from, sequence, result);
            }
            Message::Heartbeat { sequence, commit } => {
                self.handle_heartbeat(from, sequence, commit);
            }
            Message::HeartbeatResponse { sequence } => {
                self.handle_heartbeat_response(from, sequence);
            }
            Message::InstallSnapshot { snapshot } => self.handle_install_snapshot(from, snapshot),
            Message::SnapshotResponse { matched, .. } => {
                self.handle_append_response(from, 0, AppendResult::Accepted { matched });
            }
            Message::ReadRequest { read } => self.handle_read_request(from, read),
            Message::ReadResponse { read, index } => self.handle_read_response(read, index),
            Message::Forward { proposals } => self.handle_forward(from, term, proposals),
            Message::ForwardChange { request, change } => {
                self.handle_forward_change(from, term, request, &change);
            }
            Message::ForwardRefused { mut requests, reason } => {
                requests.retain(|&request| self.proposals.remove(request).is_some());
                self.end_proposals(requests, ProposalOutcome::Dropped(reason));
            }
            Message::TimeoutNow => self.handle_timeout_now(from),
        }
    }

    /// Reports that this write and all earlier ones are durable.
    pub fn persisted(&mut self, write: WriteId) {
        let (messages, snapshot) = self.durability.complete(write, self.now);
        if self.fault.is_some() {
            return;
        }
        self.ready.messages.extend(messages);
        if snapshot.is_some() {
            self.ready.install = snapshot;
        }
        self.count_own_vote();
        self.advance_commit();
        self.evict();
    }

    /// Reports that the state machine has applied everything up to `index`.
    pub fn applied(&mut self, index: LogIndex) {
        self.log.applied_to(index);
        self.evict();
    }

    fn evict(&mut self) {
        let Config { memory_bytes_max, memory_unapplied_bytes_max, .. } = self.config;
        self.log.evict(self.durable_index(), memory_bytes_max, memory_unapplied_bytes_max);
    }

    /// Discards the log up to `index`, which the state machine must have stored. Entries that are
    /// not applied or not durable here stay. [`Ready::compact`] then asks the host to do the same.
    pub fn compact(&mut self, index: LogIndex) {
        let index = index.min(self.log.applied()).min(self.durable_index());
        if self.fault.is_none() && self.log.compact(index) {
            self.ready.compact = Some(self.log.snapshot().clone());
        }
    }

    /// Sets which committed entries are handed to the state machine from now on.
    pub fn set_hand_out(&mut self, hand_out: HandOut) {
        self.hand_out_allowed = hand_out;
    }

    /// Sets whether proposals are refused as overload, including forwarded ones.
    pub fn set_overloaded(&mut self, overloaded: bool) {
        self.overloaded = overloaded;
    }

    /// Changes the election timeout and restarts the timer.
    pub fn set_election_timeout(&mut self, timeout: ElectionTimeout) {
        self.config.election_timeout = timeout;
        self.reset_election_timer();
    }

    /// Changes the heartbeat interval. A leader sends its next heartbeat one interval from now.
    pub fn set_heartbeat_interval(&mut self, interval_ms: u64) {
        self.config.heartbeat_interval_ms = interval_ms;
        let due = self.now.after(interval_ms);
        if let RoleState::Leader(leader) = &mut self.role {
            leader.heartbeat_due = due;
        }
    }

    // ---- The output

    /// Returns everything that the host must do now. Call it once after a batch of inputs, so that
    /// their entries are written and sent together.
    pub fn take_ready(&mut self) -> Ready {
        if self.fault.is_none() {
            self.flush_leader();
            self.hand_out_committed();
        }
        let persist = if self.fault.is_none() { self.begin_write() } else { None };
        let mut ready = core::mem::take(&mut self.ready);
        ready.persist = persist;
        let role = self.role();
        if self.reported != Some(role) {
            self.reported = Some(role);
            ready.role = Some(role);
        }
        let epoch = self.log.configuration_epoch;
        if self.reported_configuration != epoch {
            self.reported_configuration = epoch;
            ready.configuration = Some(self.log.configuration().clone());
        }
        ready
    }

    fn begin_write(&mut self) -> Option<Persist> {
        let (write, unsaved) = self.durability.begin(self.now)?;
        let entries = match unsaved.entries_from {
            Some(from) if from <= self.log.last() => self.log.unsaved(from),
            _ => Vec::new(),
        };
        if let Some(latest) = self.durability.under_way.back_mut() {
            latest.bytes = entries.iter().map(Entry::size_bytes).sum();
        }
        Some(Persist { write, hard_state: unsaved.hard_state, snapshot: unsaved.snapshot, entries })
    }

    /// Hands committed entries to the state machine, as far as its window has room.
    fn hand_out_committed(&mut self) {
        let limit = self.hand_out_limit();
        while let Some((from, to, room)) =
            self.log.next_to_apply(limit, self.config.apply_bytes_max)
        {
            match self.log.slice(from, to, room) {
                Slice::Memory(entries) => self.hand_out(entries),
                Slice::Disk(to) => return self.load_for_applying(from, to, room),
            }
        }
    }

    pub(crate) fn hand_out_limit(&self) -> LogIndex {
        match self.hand_out_allowed {
            // A host applies the entries of a `Ready` before it installs its state.
            _ if self.ready.install.is_some() => LogIndex(0),
            HandOut::Committed => self.log.commit(),
            HandOut::Durable => self.log.commit().min(self.durable_index()),
            HandOut::Nothing => LogIndex(0),
        }
    }

    pub(crate) fn hand_out(&mut self, entries: Vec<Entry>) {
        self.end_decided_proposals(&entries);
        self.log.hand_out(&entries);
        if self.ready.committed.is_empty() {
            self.ready.committed = entries;
        } else {
            self.ready.committed.extend(entries);
        }
    }

    // ---- What every role needs

    /// Compares terms (paper, section 5.1). Returns whether to handle the message. Then its term
    /// equals ours, except for forwarded requests, which do not depend on it.
    fn check_term(&mut self, from: NodeId, term: Term, message: &Message) -> bool {
        if term > self.term() {
            if self.ignores_election(message) {
                return false;
            }
            let leader = matches!(
                message,
                Message::AppendRequest { .. }
                    | Message::Heartbeat { .. }
                    | Message::InstallSnapshot { .. }
            );
            let is_outbid = self.is_outbid_by(message);
            self.become_follower(term, leader.then_some(from));
            if is_outbid {
                self.doubt_leader();
            }
            true
        } else if term < self.term() {
            self.answer_stale(from, message)
        } else {
            !self.ignores_election(message)
        }
    }

    /// Answers a message of an earlier term with our term only, so that an old leader steps down
    /// and a lagging member catches up. The sender may lead our term by now, so the answer must not
    /// look like one to its current requests. Returns whether to handle the message all the same.
    fn answer_stale(&mut self, from: NodeId, message: &Message) -> bool {
        let answer = match message {
            // No entry precedes the log, so this rejects nothing.
            Message::AppendRequest { sequence, .. } => Message::AppendResponse {
                sequence: *sequence,
                result: AppendResult::Rejected {
                    previous: EntryId::default(),
                    hint: EntryId::default(),
                },
            },
            // Heartbeats are numbered from 1.
            Message::Heartbeat { .. } => Message::HeartbeatResponse { sequence: 0 },
            Message::InstallSnapshot { snapshot } => {
                Message::SnapshotResponse { snapshot: snapshot.last, matched: LogIndex(0) }
            }
            Message::VoteRequest { .. } => Message::VoteResponse { granted: false },
            Message::PreVoteRequest { campaign_term, .. } => {
                Message::PreVoteResponse { campaign_term: *campaign_term, granted: false }
            }
            Message::ReadRequest { .. }
            | Message::Forward { .. }
            | Message::ForwardChange { .. } => return true,
            _ => return false,
        };
        self.send(from, answer);
        false
    }

    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<NodeId>) {
        assert!(term >= self.term(), "terms never fall");
        if term > self.term() {
            self.raise_term(term, None);
        }
        let heard_at = self.now;
        let role = RoleState::Follower { leader: leader.map(|leader| (leader, heard_at)) };
        let before = core::mem::replace(&mut self.role, role);
        if let RoleState::Leader(leader) = before {
            self.end_leadership(*leader);
            self.reset_election_timer();
        }
    }

    /// Enters a later term. Withheld messages and reads of the old term are void.
    pub(crate) fn raise_term(&mut self, term: Term, vote: Option<NodeId>) {
        self.durability.withheld.clear();
        self.set_hard_state(HardState { term, vote });
        let reads = self.reads.take_all();
        self.end_reads(reads, ReadOutcome::Failed(ReadFailure::LeaderChanged));
    }

    pub(crate) fn set_hard_state(&mut self, hard_state: HardState) {
        assert!(hard_state.term >= self.hard_state.term, "terms never fall");
        let same_term = hard_state.term == self.hard_state.term;
        let changes_vote =
            self.hard_state.vote.is_some() && hard_state.vote != self.hard_state.vote;
        assert!(!(same_term && changes_vote), "one vote per term");
        self.hard_state = hard_state;
        self.durability.unsaved.hard_state = Some(hard_state);
    }

    pub(crate) fn durable_index(&self) -> LogIndex {
        self.durability.durable_index(self.log.last())
    }

    /// Whether the disk has completed no write for an election timeout. Such a member must neither
    /// lead nor campaign (hashicorp/raft #503).
    pub(crate) fn disk_is_stalled(&self) -> bool {
        let limit_ms = self.config.election_timeout.minimum_ms();
        self.config.check_quorum && self.durability.is_stalled(self.now, limit_ms)
    }

    fn envelope(&self, to: NodeId, message: Message) -> Envelope {
        Envelope { group: self.config.group, from: self.config.id, to, term: self.term(), message }
    }

    /// Sends a message that promises nothing about our disk.
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        let envelope = self.envelope(to, message);
        self.ready.messages.push(envelope);
    }

    /// Sends a message once everything so far is durable.
    pub(crate) fn send_when_durable(&mut self, to: NodeId, message: Message) {
        let envelope = self.envelope(to, message);
        // With `OnHeartbeat`, each request is a call that waits for an answer of its own.
        let merge = self.config.replication == Replication::Immediate;
        self.ready.messages.extend(self.durability.withhold(envelope, merge));
    }

    /// Stops the member for good.
    pub(crate) fn fail(&mut self, fault: Fault) {
        if self.fault.is_none() {
            self.step_down(StepDown::Fault);
            let (proposals, reads) = (self.proposals.take_all(), self.reads.take_all());
            self.end_proposals(proposals, ProposalOutcome::Unknown);
            self.end_reads(reads, ReadOutcome::Failed(ReadFailure::LeaderChanged));
            self.ready.messages.clear();
            self.durability.withheld.clear();
            self.ready.fault = Some(fault.clone());
            self.fault = Some(fault);
        }
    }

    // ---- Endings

    fn expire(&mut self) {
        let proposals = self.proposals.take_overdue(self.now);
        self.end_proposals(proposals, ProposalOutcome::Unknown);
        let reads = self.reads.take_overdue(self.now);
        self.end_reads(reads, ReadOutcome::Failed(ReadFailure::TimedOut));
    }

    pub(crate) fn end_proposals(
        &mut self,
        requests: impl IntoIterator<Item = RequestId>,
        outcome: ProposalOutcome,
    ) {
        let ends = requests.into_iter().map(|request| ProposalEnd { request, outcome });
        self.ready.proposals.extend(ends);
    }

    pub(crate) fn end_reads(
        &mut self,
        reads: impl IntoIterator<Item = ReadId>,
        outcome: ReadOutcome,
    ) {
        self.ready.reads.extend(reads.into_iter().map(|read| ReadEnd { read, outcome }));
    }
}
