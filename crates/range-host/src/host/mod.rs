//! All replicas of a node, as one deterministic state machine.
//!
//! A node has thousands of replicas, and cannot give each a thread, a log or a sync. So one [`Host`] steps
//! them all, in *batches*. It takes every input that waits, visits only the replicas that those concern,
//! and returns their messages and jobs together. The jobs of many ranges then share one write.
//!
//! # Example: a write on a leader
//!
//! 1. [`Host::request`] gets the proposal, and *touches* its replica in the scheduler ([`Groups`]).
//! 2. [`Host::take_outputs`] steps that replica, and turns Raft's [`actions`] into messages and a job
//!    for the log.
//! 3. Later batches bring the log's result and a follower's acknowledgement. The entry is committed, and
//!    goes to the applier, which answers the proposer.
//! 4. A [flush](flushing) stores its rows. Only then may the log [discard](Truncation) the entry.
//!
//! # Backpressure
//!
//! When the write buffers are full, applying waits. When the backlog of entries is full too, leaders
//! refuse proposals and followers drop appends, and both are repeated. A follower that
//! [applies too slowly](quorate_replica::lag) is held back, or slows its leader. The system range is exempt, because every commit
//! needs its timestamps.
//!
//! # Modules
//!
//! | subject | modules |
//! |---|---|
//! | stepping | [`group`], [`scheduling`], [`actions`], [`barriers`] |
//! | storage | [`flushing`] |
//! | life cycle | [`creation`], [`membership`], [`snapshot_receiver`], [`exports`], [`removals`] |
//! | overload | [`sickness`] |
//! | damage | [`repairs`] for the log, [`fences`] for rows, [`recovery`] for lost majorities |
//! | copies of disks | [`doubts`], [`forks`], [`elections`] |

mod actions;
mod barriers;
mod creation;
mod doubts;
mod elections;
mod exports;
mod fences;
mod flushing;
mod forks;
mod group;
mod invariants;
mod membership;
mod recovery;
mod removals;
mod repairs;
mod scheduling;
mod sickness;
mod snapshot_receiver;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use quorate_raft::{Envelope, Load, LogIndex, Millis, NodeId, Term};
use quorate_raft_groups::{Groups, Truncation};
use quorate_range_placement::{FormatLevel, NodeNumber, Process, RangeId, ReplicaId, Settings};
use quorate_replica::Event;
use quorate_wal::shared::{GroupLog, GroupWrite};

use self::creation::EarlyMessages;
use self::doubts::Doubts;
pub use self::doubts::{DoubtedReplica, Splits};
pub use self::elections::SystemNews;
use self::exports::OutgoingSnapshot;
use self::fences::Fences;
use self::flushing::Pipeline;
use self::forks::Fork;
use self::group::Group;
use self::removals::Removals;
pub use self::sickness::Duty;
use self::snapshot_receiver::SnapshotReceiver;
use crate::command::{Outcome, Proposal};
use crate::config::Config;
use crate::error::HostError;
use crate::message::{HISTORY_ROUND, Message, PeerMessage, Transfer};
use crate::record::Record;
use crate::request::{News, Notice, Refusal, Reply, Request};
use crate::workers::{Done, FileDone, FileJob, Job, LogDone, LogJob, Results, Work};

/// Milliseconds between two rounds of housekeeping.
const TICK_MS: u64 = 100;
/// Milliseconds without a sign of lag after which the node has caught up. Leaders repeat their
/// offers of snapshots sooner.
const CAUGHT_UP_MS: u64 = 1000;
/// Loads of old entries that run at a time. Each takes a slice of memory.
const LOADS_MAX: usize = 8;

/// Everything that the driver must do now, in the order of the fields.
#[derive(Default)]
pub struct Outputs {
    /// Tasks must be able to see these before any of the following takes effect. A term report must
    /// never name a term that its replica has left by a vote.
    pub notices: Vec<Notice>,
    /// Peers must learn of an election before they get the messages.
    pub system: Option<SystemNews>,
    /// Answer these proposals.
    pub refusals: Vec<(Reply<Outcome>, Refusal)>,
    /// Send these, in order for each node.
    pub messages: Vec<(NodeNumber, PeerMessage)>,
    /// Pass these to their lanes.
    pub jobs: Vec<Job>,
}

/// Shortages outside the host, for which it holds work back.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pressure {
    /// A peer has much to receive. The host loads no old entries.
    pub network: bool,
    /// The disk is nearly full. The host keeps little log, and fetches no snapshot.
    pub disk: bool,
}

/// Figures for metrics. Counts are since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stats {
    /// The size of the log.
    pub log_bytes: u64,
    /// Bytes of entries that wait for the log or to be applied.
    pub backlog_bytes: usize,
    /// Commands that this node has proposed, except lazy ones.
    pub proposals: u64,
    /// Batches of the log's lane. Each usually takes one sync.
    pub log_batches: u64,
    /// Flushes of the write buffer.
    pub flushes: u64,
    /// Splits that this node has applied.
    pub splits: u64,
    /// Snapshots that it has installed.
    pub snapshots: u64,
    /// Bytes of snapshots that it has received.
    pub snapshot_bytes: u64,
    /// Replicas that have merged into their left neighbours.
    pub merges: u64,
    /// Other replicas that it has removed.
    pub removals: u64,
    /// Replicas whose clocks stand still now.
    pub resting: usize,
    /// Whether its voters are fetching committed entries or snapshots, or it has only just started.
    pub is_catching_up: bool,
}

/// The replicas of a node. The [crate's documentation](crate) says how to drive it.
///
/// # Invariants
///
/// - A node has at most one replica of a range, and no two of its replicas share a key.
/// - A range has a running replica or a dormant log, never both.
/// - A removed replica never runs again.
/// - Only a running replica is doubted, or on a fork.
/// - The backlog includes all entries that the applier has.
pub struct Host {
    config: Config,
    process: Process,
    now: Millis,
    pressure: Pressure,
    groups: Groups<Group>,
    /// The logs of ranges whose state is yet to come, from a split or a snapshot.
    dormant: BTreeMap<RangeId, GroupLog>,
    early: EarlyMessages,
    /// Jobs for the log. Writes that nothing waits for stay here until another job follows.
    log_jobs: Vec<LogJob>,
    is_log_due: bool,
    /// At most one for each replica and peer.
    loads: VecDeque<(RangeId, Load)>,
    loads_running: usize,
    pipeline: Pipeline,
    truncation: Truncation,
    receiver: SnapshotReceiver,
    fences: Fences,
    outgoing: BTreeMap<NodeNumber, OutgoingSnapshot>,
    move_bytes_per_second: u64,
    level: FormatLevel,
    removals: Removals,
    doubts: Option<Doubts>,
    forks: BTreeMap<RangeId, Fork>,
    /// The latest election that was reported.
    system_term_won: Term,
    /// A range that a recovery has created, until it is flushed.
    creating: Option<Record>,
    /// The peers that answer, and are fit to lead.
    healthy: BTreeSet<NodeNumber>,
    duty: Duty,
    /// When a replica last lacked committed entries. A start counts too, until leaders have probed.
    lagged_at: Millis,
    tick_due: Millis,
    scrub_due: Millis,
    stats: Stats,
    outputs: Outputs,
}

impl Host {
    pub(crate) fn new(
        config: Config,
        process: Process,
        logs: BTreeMap<RangeId, GroupLog>,
        log_bytes: u64,
        now_ms: u64,
    ) -> Self {
        let now = Millis(now_ms);
        Self {
            process,
            now,
            pressure: Pressure::default(),
            groups: Groups::new(process.node, now, config.rest_after_ms, config.woken_max),
            dormant: logs,
            early: EarlyMessages::default(),
            log_jobs: Vec::new(),
            is_log_due: false,
            loads: VecDeque::new(),
            loads_running: 0,
            pipeline: Pipeline::default(),
            truncation: Truncation::default(),
            receiver: SnapshotReceiver::new(process.boot),
            fences: Fences::default(),
            outgoing: BTreeMap::new(),
            move_bytes_per_second: Settings::default().move_bytes_per_second,
            level: FormatLevel::ONE,
            removals: Removals::default(),
            doubts: None,
            forks: BTreeMap::new(),
            system_term_won: Term(0),
            creating: None,
            healthy: BTreeSet::new(),
            duty: Duty::Full,
            lagged_at: now,
            tick_due: now,
            scrub_due: now.after(config.scrub_interval_ms),
            stats: Stats { log_bytes, ..Stats::default() },
            outputs: Outputs::default(),
            config,
        }
    }

    /// Begins a batch of inputs, at a time of a monotonic clock.
    pub fn begin(&mut self, now_ms: u64, pressure: Pressure) {
        self.now = self.now.max(Millis(now_ms));
        self.pressure = pressure;
        self.groups.begin(self.now, self.stats.backlog_bytes >= self.config.backlog_bytes_max);
    }

    /// When the next batch must begin, even without an input.
    pub fn next_deadline(&self) -> u64 {
        let others = [
            self.groups.next_deadline(),
            self.receiver.next_deadline(),
            self.removals.next_deadline(),
            self.gathers_until(),
            self.pipeline.copy_due.filter(|&due| due > self.now),
        ];
        others.into_iter().flatten().fold(self.tick_due, Ord::min).0
    }

    /// Sets how fast the node fetches the snapshots of learners, and deletes removed replicas.
    pub fn set_move_rate(&mut self, bytes_per_second: u64) {
        self.move_bytes_per_second = bytes_per_second.max(1);
    }

    /// Sets the cluster's format level, which decides the entries that this node may write.
    pub fn set_level(&mut self, level: FormatLevel) {
        self.level = level;
    }

    fn move_ms(&self, bytes: usize) -> u64 {
        bytes as u64 * 1000 / self.move_bytes_per_second
    }

    /// Figures for metrics.
    pub fn stats(&self) -> Stats {
        let is_catching_up =
            self.now.since(self.lagged_at) < CAUGHT_UP_MS || self.has_doubted_replicas();
        Stats { is_catching_up, resting: self.groups.resting_count(), ..self.stats }
    }

    /// Handles a request of one of the node's tasks.
    pub fn request(&mut self, request: Request) {
        match request {
            Request::Propose { proposal, reply } => self.propose(proposal, reply),
            Request::Barrier { range, term, reply } => match self.groups.wake_for_request(range) {
                Some(group) => group.begin_barrier(term, reply),
                None => drop(reply.send(Err(Refusal::Moved))),
            },
            Request::Measure { range, part, at, reply } => {
                self.file_job(FileJob::Measure { range, part, at, reply });
            }
            Request::Flush(reply) => self.pipeline.awaiting_seal.push(reply),
            Request::Transfer { range, to } => self.transfer(range, to),
            Request::Change { range, configuration, change, reply } => {
                self.change(range, configuration, change, reply);
            }
            Request::Wake(range) => self.groups.wake_out_of_turn(range),
            Request::Retire { range, proof } => self.retire(range, proof),
            Request::Inventory(reply) => drop(reply.send(Ok(self.inventory()))),
            Request::Force { range, version, recovery, learners } => {
                self.force(range, version, recovery, &learners);
            }
            Request::Forget { range, recovery } => self.accept_loss(range, recovery),
            Request::Loan { range, step, reply } => self.serve_loan(range, step, reply),
            Request::Create { descriptor, recovery } => self.create(descriptor, recovery),
            Request::Doubts(reply) => drop(reply.send(Ok(self.doubted_replicas()))),
            Request::LearnSplits(splits) => self.learn_splits(splits),
            Request::Waive(members) => self.waive(members),
            Request::Release { range, later } => self.release(range, later),
            Request::Vouch => self.vouch(),
            Request::EndDoubt(reply) => drop(reply.send(Ok(self.end_doubt()))),
        }
    }

    fn propose(&mut self, proposal: Proposal, reply: Reply<Outcome>) {
        let Proposal { range, term, reshapes, is_lazy, .. } = proposal;
        let group = if is_lazy {
            self.groups.touch_soon(range)
        } else {
            self.groups.wake_for_request(range)
        };
        let Some(group) = group.filter(|group| group.serves(term)) else {
            return self.outputs.refusals.push((reply, Refusal::Moved));
        };
        // The entry has no index yet. The next step lowers this to the end of the log.
        if reshapes {
            group.reshaping_until = Some(LogIndex(u64::MAX));
        }
        self.stats.proposals += u64::from(!is_lazy);
        // A proposal that cannot share the waiting entry ends it, so the order stays.
        if self.level < FormatLevel::THREE || !group.batch.admits(&proposal) {
            group.submit_batch(&mut self.outputs.refusals);
        }
        group.batch.push(proposal, reply);
    }

    /// Handles a message of another node.
    pub fn receive(&mut self, from: NodeNumber, message: PeerMessage) {
        match message.0 {
            Message::Raft(envelope) if node_of(envelope.from) == from => self.deliver(envelope),
            Message::Raft(_) => {}
            Message::OfferSnapshot { range, at_least } => {
                if self.groups.get(range).is_some_and(Group::votes) {
                    self.receiver.is_hurried = true;
                    self.lagged_at = self.now;
                }
                self.receiver.want(range, from, at_least);
            }
            Message::Transfer(transfer, step) => match step {
                Transfer::Open(range) => self.open_export(from, transfer, range),
                Transfer::Fetch { from: key, bytes } => {
                    self.read_export(from, transfer, key, bytes);
                }
                Transfer::Close => self.close_export(from, transfer),
                answer => self.receive_snapshot(transfer, answer),
            },
            Message::AskLog { range, round, from: first, to } => {
                self.lend_entries(from, range, round, first..=to);
            }
            Message::AnswerLog { range, round: HISTORY_ROUND, log } => {
                self.compare_history(from, range, *log);
            }
            Message::AnswerLog { range, round, log } => self.take_copies(from, range, round, *log),
            Message::AnswerDamagedLog { range, round, mut log, damaged } => {
                log.damaged = Some(damaged);
                self.take_copies(from, range, round, *log);
            }
            Message::Rest { range, last } => self.follow_to_rest(from, range, last),
        }
    }

    fn deliver(&mut self, envelope: Envelope) {
        let range = RangeId(envelope.group.0);
        if self.doubts.as_ref().is_some_and(|doubts| doubts.ignores(range, envelope.from))
            || self.is_from_fork(&envelope)
        {
            return;
        }
        self.end_waiver(range, envelope.from);
        // Otherwise a leader's own heartbeats would keep it awake.
        let is_echo = matches!(envelope.message, quorate_raft::Message::HeartbeatResponse { .. })
            && self.groups.get(range).is_some_and(|group| group.node().term() == envelope.term);
        let group = if is_echo { self.groups.touch(range) } else { self.groups.wake(range) };
        let Some(group) = group else { return self.keep_early(envelope) };
        match envelope.message {
            // No host sends it, and it would name a snapshot that is not staged.
            quorate_raft::Message::InstallSnapshot { .. } => return,
            quorate_raft::Message::AppendRequest { previous, ref entries, commit, .. }
                if entries.last().map_or(previous, |entry| entry.id).index < commit
                    && group.votes() =>
            {
                self.lagged_at = self.now;
            }
            // A leader announces only urgent commits, such as that of a split.
            quorate_raft::Message::AppendRequest { ref entries, .. } if entries.is_empty() => {
                self.pipeline.gathering_until = None;
            }
            quorate_raft::Message::PreVoteRequest { .. }
            | quorate_raft::Message::PreVoteResponse { granted: true, .. } => group.spread_terms(),
            quorate_raft::Message::TimeoutNow if group.is_fenced => return,
            quorate_raft::Message::TimeoutNow => {
                self.outputs.notices.push(Notice::TakingOver(range));
            }
            _ => {}
        }
        group.raft.event(Event::Peer(envelope));
    }

    /// Handles the results of a worker.
    pub fn done(&mut self, done: Done) {
        match done.results {
            Results::Log { done, log_bytes } => {
                self.stats.log_bytes = log_bytes;
                self.stats.log_batches += 1;
                done.into_iter().for_each(|done| self.log_done(done));
            }
            Results::Apply { done, buffered_bytes } => self.applied(done, buffered_bytes),
            Results::Counted => self.pipeline.is_flushing = false,
            Results::Flushed(stored) => self.flushed(stored),
            Results::Files(done) => done.into_iter().for_each(|done| self.file_done(done)),
        }
    }

    fn log_done(&mut self, done: LogDone) {
        match done {
            LogDone::Persisted { range, write, bytes } => {
                self.stats.backlog_bytes -= bytes;
                self.groups.event(range, Event::Persisted(write));
            }
            LogDone::Counted(count) => self.outputs.jobs.push(Job(Work::Count(count))),
            LogDone::Fenced(flush) => self.outputs.jobs.push(Job(Work::Flush(flush))),
            LogDone::Reset(range, log) => self.install_absent(range, *log),
            LogDone::Pins { segment, pins } => self.unpin(segment, &pins),
            LogDone::Freed => self.segment_freed(),
            LogDone::News(news) => self.report(news),
        }
    }

    fn file_done(&mut self, done: FileDone) {
        match done {
            FileDone::Loaded { range, load, entries } => {
                self.loads_running -= 1;
                self.groups.event(range, Event::EntriesLoaded { load, entries });
            }
            FileDone::Repair(range, event) => self.repair_event(range, event),
            FileDone::Send(to, message) => self.send(to, message),
            FileDone::Staged(tables) => self.rows_staged(tables),
            FileDone::News(news) => self.report(news),
        }
    }

    /// Ends a batch.
    ///
    /// # Errors
    /// If a replica cannot continue. The node must stop.
    pub fn take_outputs(&mut self) -> Result<Outputs, HostError> {
        if self.now >= self.tick_due {
            self.tick();
        }
        // Step the replicas first, because all that follows starts the work that they have queued.
        self.groups.run_timers();
        self.step_touched()?;
        // The log will sync anyway, so the lazy proposals can join at no cost.
        if self.is_log_due {
            self.groups.touch_waiting();
            self.step_touched()?;
        }
        self.free_unpinned();
        self.begin_receiving();
        self.begin_erasure();
        self.feed_applier();
        self.begin_loads();
        if mem::take(&mut self.is_log_due) {
            self.outputs.jobs.extend(self.log_jobs.drain(..).map(Work::Log).map(Job));
        }
        Ok(mem::take(&mut self.outputs))
    }

    fn tick(&mut self) {
        // Timers that are due together wake an idle machine only once.
        self.tick_due = Millis((self.now.0 + 1).next_multiple_of(TICK_MS));
        self.is_log_due |= !self.log_jobs.is_empty();
        self.find_absent();
        if self.stats().is_catching_up && self.groups.has_waiting_followers() {
            self.lagged_at = self.now;
        }
        self.review_rests();
        if self.duty == Duty::Reduced {
            self.shed_leaderships();
        }
        self.watch_receiving();
        self.expire_exports();
        self.begin_truncation();
        if self.now >= self.scrub_due {
            self.scrub_due = self.now.after(self.config.scrub_interval_ms);
            self.file_job(FileJob::Scrub);
        }
    }

    fn begin_loads(&mut self) {
        while self.loads_running < LOADS_MAX
            && !self.pressure.network
            && self.stats.backlog_bytes < self.config.backlog_bytes_max
            && let Some((range, load)) = self.loads.pop_front()
        {
            self.loads_running += 1;
            self.file_job(FileJob::Load(range, load));
        }
    }

    pub(crate) fn report(&mut self, news: News) {
        self.outputs.notices.push(Notice::News(news));
    }

    fn send(&mut self, to: NodeNumber, message: Message) {
        self.outputs.messages.push((to, PeerMessage(message)));
    }

    fn file_job(&mut self, job: FileJob) {
        self.outputs.jobs.push(Job(Work::Files(job)));
    }

    fn log_job(&mut self, job: LogJob) {
        self.log_jobs.push(job);
        self.is_log_due = true;
    }

    /// Queues a write that is not worth a sync of its own. It keeps its place in the order.
    fn write_later(&mut self, write: GroupWrite) {
        self.log_jobs.push(LogJob::Write(write));
    }
}

fn node_of(replica: NodeId) -> NodeNumber {
    ReplicaId::from(replica.0).node
}
