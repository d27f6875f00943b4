//! Owns the replica's host, passes all inputs to it, and passes its actions to the other threads.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_net::description::Description;
use quorate_net::identity::Incarnation;
use quorate_net::threads::{Pace, Reply};
use quorate_net::transport::Transport;
use quorate_raft::repair::Remains;
use quorate_raft::{
    Configuration, DropReason, Entry, Envelope, Member, Message, Millis, NodeId, Payload,
    ProposalOutcome, Role, RoleStatus, StepDown,
};
use quorate_replica::repair::RepairStatus;
use quorate_replica::{Action, Event, Host, HostConfig, Reinstatement, Replica, StopCause};

use super::apply_pause::ApplyPause;
use super::batches::{self, Batches, Gatherer};
use super::clock::Clock;
use super::commit_notices::CommitNotices;
use super::config::HostedMachine;
use super::error::{ProposeError, ReadError, StopReason};
use super::forwards::Forwards;
use super::input::{ApplyItem, Input, LogItem, Reader, StagedState, StoreItem, Waiter};
use super::mailbox::Taken;
use super::publisher::Publisher;
use super::role_news::{log_configuration, log_role, log_step_down};
use super::shared::Shared;
use super::sharing::{OpenEntry, UNAPPLIED_COMMANDS_MAX};
use super::snapshots::{Outgoing, Urgencies};
use super::spare_followers::SpareFollowers;
use super::watchdog::{Sickness, Watchdog, log_transfer};

/// A leader whose timer is later than this has missed a heartbeat at etcd's default interval.
const HEARTBEAT_DELAY_MS_MAX: u64 = 100;

pub(super) struct Consensus<M: HostedMachine> {
    shared: Arc<Shared<M>>,
    pub(super) host: Host<Waiter<M>, Reader<M>, StagedState<M::Staged>>,
    transport: Arc<dyn Transport>,
    pub(super) clock: Clock,
    /// Whether a log that it shares with other replicas has too much to write.
    pub(super) is_log_behind: bool,
    /// When a step is due for another reason than Raft's timers, as of the last step.
    pub(super) pause_due: Option<Instant>,
    /// The host's next deadline, as of the last step.
    timer_due: Option<Millis>,
    /// Empty between two steps.
    inputs: Vec<Input<M>>,
    pace: Pace,
    forwards: Forwards,
    open_entry: OpenEntry<M>,
    apply_pause: ApplyPause,
    member: NodeId,
    /// Whether any member is known to have lost its data.
    has_reborn: bool,
    /// As it was published last.
    repair_status: RepairStatus,
    publisher: Publisher,
    pub(super) notices: CommitNotices,
    spare_followers: SpareFollowers,
    batches: Option<Batches<M::Response>>,
    watchdog: Watchdog,
    urgencies: Urgencies,
}

/// Why there are no more steps.
pub(super) enum Ended {
    /// The member stops. The thread that has closed its mailboxes has the reason.
    Closed,
    Failed(StopReason),
}

/// The new record of a learner that was added to become a voter, once it is one.
fn promoted(member: &Member) -> Option<Member> {
    let description = Description::of(member);
    description.becomes_voter.then(|| {
        let context = Description { becomes_voter: false, ..description }.encode();
        Member { context, ..member.clone() }
    })
}

pub(super) fn host_config(
    boot: u64,
    incarnation: Incarnation,
    committed: Configuration,
) -> HostConfig {
    let is_reborn = |incarnation| Incarnation(incarnation).is_reborn();
    HostConfig { boot, incarnation: incarnation.0, committed, promoted, is_reborn }
}

impl<M: HostedMachine> Consensus<M> {
    pub(super) fn new(
        shared: Arc<Shared<M>>,
        replica: Replica,
        transport: Arc<dyn Transport>,
        clock: Clock,
        config: HostConfig,
        remains: Option<Remains>,
    ) -> Self {
        let member = replica.status().id;
        let has_reborn = Incarnation(config.incarnation).is_reborn();
        let mut host = Host::new(replica, config).with_reinstatement(Reinstatement {
            reinstated: |incarnation| Incarnation(incarnation).reinstated().0,
            is_replaced_by: |own, other| Incarnation(own).is_replaced_by(Incarnation(other)),
        });
        remains.into_iter().for_each(|remains| host.owe(remains));
        if shared.mark().is_some_and(|own| own.read(|mark| mark.is_doubtful)) {
            host.doubt();
        }
        if shared.mender().is_some_and(|mender| mender.lacks_state()) {
            host.lack_state();
        }
        let repair_status = RepairStatus::default();
        let (notices, spare_followers, watchdog, urgencies) = Default::default();
        let pause = Duration::from_millis(shared.config.apply_pause_ms);
        Self {
            shared,
            host,
            transport,
            clock,
            is_log_behind: false,
            pause_due: None,
            timer_due: None,
            inputs: Vec::new(),
            pace: Pace::new(Instant::now()),
            forwards: Forwards::default(),
            open_entry: OpenEntry::new(),
            apply_pause: ApplyPause::new(pause, Instant::now()),
            member,
            has_reborn,
            repair_status,
            publisher: Publisher::default(),
            notices,
            spare_followers,
            batches: None,
            watchdog,
            urgencies,
        }
    }

    pub(super) fn take_batches_of(&mut self, gatherer: Arc<dyn Gatherer<M::Response>>) {
        let shared = Arc::clone(&self.shared);
        let wake = Arc::new(move || shared.inputs.push(Input::Wake));
        self.batches = Some(Batches::open(gatherer, wake));
    }

    /// Passes all inputs that are due to the host, and carries out its actions. Returns when the next
    /// step is due even without an input.
    pub(super) fn step(
        &mut self,
        result: Option<Event>,
        now: Instant,
    ) -> Result<Option<Instant>, Ended> {
        let mut inputs = std::mem::take(&mut self.inputs);
        let is_late = |due| self.clock.at(now).since(due) > HEARTBEAT_DELAY_MS_MAX;
        if self.timer_due.is_some_and(is_late)
            && self.host.replica().node().role().role == Role::Leader
        {
            self.shared.metrics.late_heartbeats.inc();
        }
        if self.shared.inputs.take_waiting(&mut inputs) == Taken::Closed {
            return Err(Ended::Closed);
        }
        inputs.extend(result.map(Input::Event));
        self.take_due_requests(&mut inputs, now);
        self.take_due_batches(now);
        self.pass_to_host(&mut inputs, now);
        self.inputs = inputs;
        self.act(now).map_err(Ended::Failed)?;
        if self.apply_pause.take_wake(now, || self.host.waiting_reads().next().is_some()) {
            self.shared.applies.wake_reader();
        }
        Ok(self.next_due(now))
    }

    /// Also tells the callers how many of them the next round waits for.
    fn next_due(&mut self, now: Instant) -> Option<Instant> {
        self.timer_due = self.host.next_deadline();
        let requests = &self.shared.requests;
        let goal = self.pace.goal(self.in_progress(), now);
        let missing = self.forwards.missing(goal.requests);
        requests.wake_at(missing);
        let requests_due =
            if missing == 0 || requests.reach(missing) { Some(now) } else { goal.until };
        let batches_due = self.batches.as_ref().and_then(|it| it.due(self.queued(), now));
        let pauses = [self.notices.due(), self.spare_followers.due(), self.apply_pause.due()];
        self.pause_due = [requests_due, batches_due].into_iter().chain(pauses).flatten().min();
        self.timer_due.and_then(|at| self.clock.instant(at)).into_iter().chain(self.pause_due).min()
    }

    fn take_due_batches(&mut self, now: Instant) {
        let Some(batches) = &mut self.batches else { return };
        self.host.drop_queued(|it| matches!(it, Waiter::Batch(batch) if batch.is_abandoned()));
        let queued = self.host.queued().map(Waiter::callers).sum();
        batches.take_due(queued, now, &self.shared.metrics, |taken| {
            let batches::Taken { data, deadline, waiter } = taken;
            self.host.enqueue(data, self.clock.at(deadline), Waiter::Batch(Box::new(waiter)));
        });
    }

    /// The commands of the batches that the host has taken and not ended.
    fn queued(&self) -> usize {
        self.host.queued().map(Waiter::callers).sum()
    }

    fn fail_unsent(&mut self) {
        for unsent in self.host.take_unsent() {
            unsent.waiting.fail(ProposeError::Dropped(unsent.reason));
        }
    }

    fn take_due_requests(&mut self, inputs: &mut Vec<Input<M>>, now: Instant) {
        let format = self.shared.entry_format.get();
        let count = |entry: &[u8]| format.map_or(1, |format| (format.count)(entry));
        // A host with batches forwards few entries, which already hold many commands each.
        for input in inputs.extract_if(.., |input| self.batches.is_none() && is_forward(input)) {
            let Input::Event(Event::Peer(forward)) = input else { unreachable!("it is a forward") };
            self.forwards.push(forward, count, now);
        }
        // Most steps are for the answer of a peer or a thread.
        if self.shared.requests.count() == 0 && self.forwards.commands() == 0 {
            return;
        }
        let in_progress = self.in_progress();
        let (requests, forwards, pace) =
            (&self.shared.requests, &mut self.forwards, &mut self.pace);
        let goal = pace.goal(in_progress, now);
        let open = in_progress + requests.count() + forwards.commands();
        // A follower's read starts a round in any case.
        let joins = !goal.awaits_earlier_rounds() && inputs.iter().any(is_read_request);
        let missing = forwards.missing(if joins { 1 } else { goal.requests });
        if (missing == 0 || requests.reach(missing))
            && let Some(last_arrival) = forwards
                .take(|forward| inputs.push(Input::Event(Event::Peer(forward))))
                .max(requests.take(inputs))
        {
            pace.begin_round(open, last_arrival, now);
        } else {
            pace.observe(open);
        }
    }

    /// The requests that the host has taken and not ended.
    fn in_progress(&self) -> usize {
        let proposals = self.host.waiting_proposals().take(Pace::CALLERS_MAX);
        proposals.map(Waiter::callers).sum::<usize>() + self.host.waiting_reads().count()
    }

    fn pass_to_host(&mut self, inputs: &mut Vec<Input<M>>, now: Instant) {
        let waiting_writes = self.shared.writes.waiting();
        let log_is_behind =
            self.is_log_behind || waiting_writes >= self.shared.config.log_writes_waiting_max;
        let now = self.clock.at(now);
        self.host.begin(now, log_is_behind);
        let reinstates = self.has_reborn && self.shared.reinstates.load(Ordering::Relaxed);
        self.host.set_reinstating(reinstates);
        if inputs.is_empty() {
            self.host.event(Event::Tick);
        }
        let format = self.shared.entry_format.get();
        let is_overloaded =
            self.shared.unapplied_commands.load(Ordering::Relaxed) > UNAPPLIED_COMMANDS_MAX;
        for input in inputs.drain(..) {
            match input {
                Input::Wake => {}
                Input::Event(event) => {
                    self.host.event(event);
                }
                Input::Propose { respond, .. } if is_overloaded => {
                    respond.send(Err(ProposeError::Dropped(DropReason::Overload)));
                }
                Input::Propose { command, respond } => {
                    self.open_entry.push(format, command, respond, proposer(&mut self.host));
                }
                Input::Change { change, respond } => {
                    self.host.change(change, Some(Waiter::Change(respond)));
                }
                Input::Read(read) => self.host.read(read),
                Input::Inspect(look) => {
                    // The core learns the time only with an event.
                    self.host.event(Event::Tick);
                    look(self.host.replica().node());
                }
                Input::PeerConnected { peer, incarnation } => {
                    self.has_reborn |= incarnation.is_reborn();
                    self.host.peer_connected(peer, incarnation.0);
                }
                Input::Disowned => self.host.disowned(),
                Input::Repair(event) => self.host.repair_event(event),
                Input::DescribeLog { from, to, respond } => {
                    // The peer may have given up.
                    let _ = respond.send(self.host.describe_log(from, to));
                }
                Input::Adopt { term, meta, staged } => self.host.adopt(term, meta, staged),
                Input::Staged { announcement, staged } => self.host.stage(announcement, staged),
            }
        }
        if let Some(format) = format {
            self.open_entry.close(format, proposer(&mut self.host));
        }
        self.hand_over_if_sick(now);
        self.urgencies.review(self.host.replica().node());
    }

    /// A leader's heartbeats make this run often enough.
    fn hand_over_if_sick(&mut self, now: Millis) {
        let log_reads = self.shared.log_reads.load(Ordering::Relaxed);
        let log_read = (log_reads % 2 == 1).then_some(log_reads);
        if let Some((to, why)) = self.watchdog.examine(self.host.replica().node(), log_read, now) {
            log_transfer(to, why);
            self.host.event(Event::TransferLeadership(to));
        }
        if let Some(to) = self.watchdog.note_transfer(self.host.replica().transfer_for_lag()) {
            log_transfer(to, Sickness::SlowMachine);
        }
    }

    /// Carries out the host's actions. Fails if the member must stop.
    fn act(&mut self, now: Instant) -> Result<(), StopReason> {
        let mut messages = Vec::new();
        let mut stop = None;
        let actions = self.host.take_actions();
        self.shared.term.store(self.host.replica().node().term().0, Ordering::SeqCst);
        self.shared.standing.review(self.host.replica().node());
        for action in actions {
            match action {
                Action::Send(envelope) => messages.push(envelope),
                Action::Persist { persist, commit } => {
                    self.shared.writes.push(LogItem::Persist { persist, commit });
                }
                Action::NoteCommit(commit) => self.shared.writes.push(LogItem::Commit(commit)),
                Action::CompactLog(meta) => self.shared.writes.push(LogItem::Compact(meta)),
                Action::Load(load) => self.shared.loads.push(load),
                Action::Apply(entries) => self.apply(entries),
                Action::Flush(at) => self.shared.applies.push(ApplyItem::Flush(at)),
                Action::Install { meta, state } => {
                    self.transport.committed(meta.configuration.version);
                    let index = meta.last.index;
                    self.shared.applies.push(ApplyItem::Install { index, staged: state });
                }
                Action::Discard { meta, state } => {
                    let index = meta.last.index.0;
                    tracing::info!(index, "discarded a received snapshot that is no longer needed");
                    self.shared.jobs.push(StoreItem::Discard(state));
                }
                Action::SendSnapshot(to) => self.send_snapshot(to),
                Action::EndProposal { end, waiting } => {
                    if let Some(waiter) = waiting {
                        waiter.fail(propose_error(end.outcome));
                    }
                }
                Action::ServeReads { waiting, .. } => self.serve(waiting),
                Action::FailReads { waiting, failure, .. } => {
                    waiting.into_iter().for_each(|read| read.fail(ReadError::Failed(failure)));
                }
                Action::ChangeRole { change, stepped_down } => {
                    self.change_role(change, stepped_down);
                }
                Action::Configure(configuration) => {
                    log_configuration(&configuration);
                    self.transport.configure(&configuration);
                    self.notices.keep(|id| configuration.members.contains_key(id));
                    self.spare_followers.keep(|id| configuration.members.contains_key(id));
                }
                Action::Leave => tracing::info!(
                    "this member was removed from its cluster; it stops once the other members know"
                ),
                Action::Stop(cause) => stop = Some(cause),
            }
        }
        self.fail_unsent();
        // First, because a peer may act on a message before this thread goes on.
        self.publisher.publish(&self.shared, self.host.replica());
        self.send(messages, now);
        match stop {
            None => self.repair(),
            Some(StopCause::Fault(fault)) => Err(StopReason::Fault(fault)),
            Some(StopCause::Removed) => Err(StopReason::Removed),
            Some(StopCause::Disowned) => Err(StopReason::Disowned),
        }
    }

    fn change_role(&self, change: RoleStatus, stepped_down: Option<StepDown>) {
        stepped_down.into_iter().for_each(|why| log_step_down(why, self.shared.disk_name));
        log_role(self.member, &change);
        // They announce an earlier term, so every receiver would ignore them.
        self.transport.stop_snapshots();
        if let Some(mark) = self.shared.mark().filter(|_| change.role == Role::Leader)
            && let Some(base) = self.host.replica().node().entry_ids().last_before(change.term)
        {
            mark.elected(change.term, base);
        }
    }

    fn send(&mut self, mut messages: Vec<Envelope>, now: Instant) {
        if self.shared.holds_notices.load(Ordering::Relaxed) {
            messages = self.notices.filter(messages, now);
        }
        // A host without batches has watchers at its followers, which would wait for held entries.
        if self.batches.is_some() {
            let (commands, node) = (self.queued(), self.host.replica().node());
            let spare = self.spare_followers.choose(node, commands);
            messages = self.spare_followers.filter(messages, &spare, now);
        }
        if !messages.is_empty() {
            self.transport.send(messages);
        }
    }

    fn repair(&mut self) -> Result<(), StopReason> {
        let status = self.host.repair_status();
        if let Some(repairer) =
            self.shared.repairer.as_ref().filter(|_| status != self.repair_status)
        {
            self.repair_status = status.clone();
            repairer.status.send_replace(status);
        }
        let mut actions = self.host.take_repair_actions().into_iter();
        actions.try_for_each(|action| self.shared.carry_out(&*self.transport, action))
    }

    fn apply(&mut self, entries: Vec<(Entry, Option<Waiter<M>>)>) {
        for (entry, _) in &entries {
            if let Payload::Configuration { configuration, .. } = &entry.payload {
                self.transport.committed(configuration.version);
            }
        }
        let is_unawaited = |(entry, waiter): &(Entry, Option<_>)| {
            waiter.is_none() && matches!(entry.payload, Payload::Command { .. })
        };
        let may_wait = self.shared.config.apply_pause_ms > 0
            && self.host.replica().node().role().role == Role::Follower
            && entries.iter().all(is_unawaited);
        let format = self.shared.entry_format.get();
        let counted =
            format.map_or(0, |format| entries.iter().map(|it| format.commands_in(&it.0)).sum());
        self.shared.unapplied_commands.fetch_add(counted, Ordering::Relaxed);
        let item = ApplyItem::Apply { entries, committed: Instant::now(), counted };
        if may_wait {
            self.shared.applies.push_quietly(item);
            self.apply_pause.add_entries();
        } else {
            self.shared.applies.push(item);
        }
    }

    /// The state machine has applied everything that these readers must see.
    fn serve(&self, readers: Vec<Reader<M>>) {
        self.shared.standing.offer(self.host.replica().node());
        let (mut reads, mut confirmations) = (Vec::new(), Vec::new());
        for reader in readers {
            match reader {
                Reader::Read(read) => reads.push(read),
                Reader::Confirm(respond) => confirmations.push((respond, Ok(()))),
            }
        }
        Reply::send_all(confirmations);
        if !reads.is_empty() {
            self.shared.applies.push(ApplyItem::Serve(reads));
        }
    }

    /// Sends the latest durable state, on threads of the transport.
    fn send_snapshot(&mut self, to: NodeId) {
        let source = self.shared.source().clone();
        let sent = source.is_some_and(|source| {
            let outgoing = Outgoing {
                shared: Arc::clone(&self.shared),
                source,
                from: self.member,
                to,
                term: Some(self.host.replica().status().role.term),
                urgency: self.urgencies.of(to),
                reader: None,
            };
            self.transport.send_snapshot(to, Box::new(outgoing))
        });
        if !sent {
            tracing::warn!(peer = %format_args!("{:x}", to.0), "cannot send a snapshot to peer");
            let event = Event::SnapshotSent { to, delivered: false };
            self.shared.inputs.push(Input::Event(event));
        }
    }
}

fn proposer<M: HostedMachine, R, S>(
    host: &mut Host<Waiter<M>, R, S>,
) -> impl FnMut(Arc<[u8]>, Waiter<M>) {
    |entry, waiter| {
        if let Err(waiter) = host.propose(entry, waiter) {
            waiter.fail(ProposeError::Dropped(DropReason::Overload));
        }
    }
}

fn is_forward<M: HostedMachine>(input: &Input<M>) -> bool {
    matches!(input, Input::Event(Event::Peer(Envelope { message: Message::Forward { .. }, .. })))
}

fn is_read_request<M: HostedMachine>(input: &Input<M>) -> bool {
    matches!(
        input,
        Input::Event(Event::Peer(Envelope { message: Message::ReadRequest { .. }, .. }))
    )
}

impl<M: HostedMachine> Drop for Consensus<M> {
    fn drop(&mut self) {
        // First, or the room of the failed commands would admit others, which can wait for a restart.
        self.batches.iter().for_each(Batches::close);
        // Their callers must learn that these commands have had no effect.
        self.host.close_queue();
        self.fail_unsent();
    }
}

fn propose_error(outcome: ProposalOutcome) -> ProposeError {
    match outcome {
        ProposalOutcome::Superseded => ProposeError::Superseded,
        ProposalOutcome::Dropped(reason) => ProposeError::Dropped(reason),
        // A committed proposal is answered when its entry is applied, so it has no waiter here.
        ProposalOutcome::Committed(_) | ProposalOutcome::Unknown => ProposeError::Unknown,
    }
}
