//! Drives the host of a member, as the server's consensus thread does.

use quorate_raft::{
    AppendResult, Configuration, DropReason, Envelope, Message, NodeId, Persist, ProposalEnd,
    ProposalOutcome, ReadId, RequestId, Role, RoleStatus, Term,
};
use quorate_replica::repair::RepairAction;
use quorate_replica::{Action, Event, Readiness, StopCause, Submitted};

use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::{ApplyItem, Input, Life, LogWork, StagedOf};
use crate::network::Sent;
use crate::places::place_of;
use crate::schedule::{Occurrence, Place, Task};
use crate::simulation::Simulation;
use crate::storage::Death;
use crate::trace::Shown;
use crate::violation::{Checker, Violation};
use crate::workload::{OperationId, Outcome, Workload};

type ActionOf<W> = Action<OperationId, OperationId, StagedOf<W>>;

/// How often in a row a member may request to be woken immediately. More would be a busy loop.
const SPINS_MAX: u32 = 1000;

/// What a member has just processed.
#[derive(Clone, Copy)]
struct Step {
    has_heartbeat: bool,
}

/// A member answers every heartbeat, whatever it repairs. Otherwise damage could end the quorum.
fn check_answered<P, R, S>(member: NodeId, actions: &[Action<P, R, S>]) -> Verdict {
    let is_answered = actions.iter().any(|action| match action {
        Action::Send(envelope) => matches!(envelope.message, Message::HeartbeatResponse { .. }),
        other => matches!(other, Action::Stop(_)),
    });
    Checker::Liveness.require(is_answered, || format!("{member} does not answer a heartbeat"))
}

impl<W: Workload> Simulation<W> {
    /// Adds to a member's inbox, and schedules the member to process it.
    pub(crate) fn push_input(&mut self, place: Place, input: Input<W>) {
        let Some(life) = &mut self.members[place].life else { return };
        life.inbox.push(input);
        if !life.run_scheduled {
            life.run_scheduled = true;
            let delay_ms = self.host_rng.between(0, self.options.host.batch_ms_max);
            self.schedule_task(place, delay_ms, Task::Run);
        }
    }

    /// Reports the time to a member, unless its deadline has moved.
    pub(crate) fn wake(&mut self, place: Place) {
        let now_ms = self.schedule.now_ms();
        let Some(life) = &mut self.members[place].life else { return };
        if life.wake_at_ms.is_some_and(|at_ms| at_ms <= now_ms) {
            life.wake_at_ms = None;
            self.push_input(place, Input::Event(Event::Tick));
        }
    }

    /// Passes the inbox to the host, and executes the resulting actions.
    pub(crate) fn run_member(&mut self, place: Place) -> Verdict {
        let (id, local) =
            (self.id_of(place), self.members[place].clock.local(self.schedule.now_ms()));
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        life.run_scheduled = false;
        let log_is_behind = life.writes.len() >= self.options.host.writes_waiting_max;
        life.host.begin(local, log_is_behind);
        let mut rejected = Vec::new();
        let mut reads = 0;
        // A doubtful member ignores all messages.
        let has_heartbeat = !life.replica().node().is_doubtful()
            && life.inbox.iter().any(|input| input.is_heartbeat_for(id));
        for input in std::mem::take(&mut life.inbox) {
            match input {
                Input::Event(event) => {
                    let taken = life.host.event(event);
                    self.counters.add(Counter::MessagesTurnedAway, u64::from(!taken));
                }
                Input::Propose(operation, data) if self.options.queues_commands => {
                    let deadline = local.after(self.options.raft.proposal_timeout_ms);
                    life.host.enqueue(data, deadline, operation);
                }
                Input::Propose(operation, data) => match life.host.propose(data, operation) {
                    Ok(request) => {
                        self.history.proposed_as(operation, request);
                        self.checkers.outcomes.proposed(request);
                    }
                    Err(operation) => rejected.push(operation),
                },
                Input::Change(change) => {
                    self.checkers.outcomes.proposed(life.host.change(change, None));
                }
                Input::Read(operation) => {
                    life.host.read(operation);
                    reads += 1;
                }
                Input::Heard(peer, incarnation) => life.host.peer_connected(peer, incarnation),
                Input::Staged(announcement, state) => life.host.stage(announcement, state),
                Input::Repair(event) => life.host.repair_event(event),
                Input::Adopt { term, meta, state } => {
                    life.repair.adopted.push(meta.last);
                    life.host.adopt(term, meta, state);
                }
            }
        }
        if life.replica().node().holds_lease() {
            self.counters.add(Counter::ReadsUnderLease, reads);
        }
        let Submitted { read, change } = life.host.submit();
        if let Some(read) = read {
            self.checkers.outcomes.read_asked(life.number.0, read);
        }
        if let Some(request) = change {
            self.counters.count(Counter::OwnChanges);
            self.checkers.outcomes.proposed(request);
        }
        for (request, &operation) in life.host.queued_attempts() {
            self.history.proposed_as(operation, request);
            self.checkers.outcomes.proposed(request);
        }
        rejected.extend(life.host.take_unsent().into_iter().map(|unsent| unsent.waiting));
        for operation in rejected {
            self.finish(operation, Outcome::Failed, None);
        }
        self.execute_actions(place, Step { has_heartbeat })?;
        self.schedule_beside(place);
        self.schedule_wake(place)
    }

    fn execute_actions(&mut self, place: Place, step: Step) -> Verdict {
        let crash_after = self.members[place].faults.crash_after_effects.take();
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        let actions = life.host.take_actions();
        let repairs = life.host.take_repair_actions();
        for repair in &repairs {
            if let RepairAction::KeepRemains { kept, .. } = repair {
                self.checkers.forgiven(place, *kept)?;
            }
        }
        // Before other members can observe the step, and before this one can die of it.
        self.checkers.stepped(place, life.replica().node())?;
        if step.has_heartbeat {
            check_answered(life.replica().node().id(), &actions)?;
        }
        self.trace.log_of(life.replica().node());
        for (count, action) in actions.into_iter().enumerate() {
            if crash_after == Some(count) {
                self.counters.count(Counter::CrashesBetweenEffects);
                let loses_power = self.fault_rng.chance(700);
                let death = if loses_power { Death::PowerFailure } else { Death::Kill };
                self.restart(place, death);
                return Ok(());
            }
            self.execute_action(place, action)?;
        }
        self.note_readiness(place);
        repairs.into_iter().try_for_each(|action| self.execute_repair_action(place, action))
    }

    /// Accepts clients as soon as the member is ready.
    fn note_readiness(&mut self, place: Place) {
        let Some(life) = &mut self.members[place].life else { return };
        let readiness = life.replica().readiness();
        if readiness == life.readiness {
            return;
        }
        life.readiness = readiness;
        self.workload.serves(life.machine.machine_mut(), readiness);
        if readiness == Readiness::WithoutQuorum {
            self.counters.count(Counter::StartsWithoutQuorum);
        }
        self.note(format_args!("{} serves clients: {readiness:?}", self.id_of(place)));
    }

    fn execute_action(&mut self, place: Place, action: ActionOf<W>) -> Verdict {
        let id = self.id_of(place);
        match action {
            Action::Send(envelope) => self.send(place, envelope)?,
            Action::Persist { persist, commit } => self.queue_write(place, persist, commit)?,
            Action::NoteCommit(commit) => {
                self.counters.count(Counter::CommitsNoted);
                self.queue_log_work(place, LogWork::Commit(commit));
            }
            Action::CompactLog(at) => self.queue_compaction(place, at)?,
            Action::Apply(entries) => {
                if self.options.queues_commands {
                    let mut answered = entries.iter().filter_map(|&(_, operation)| operation);
                    answered
                        .try_for_each(|it| self.checkers.outcomes.queued_committed(place, it))?;
                }
                self.queue_apply(place, ApplyItem::Entries(entries));
            }
            Action::Load(load) => {
                self.counters.count(Counter::Loads);
                self.note(format_args!("{id} loads {}..{}", load.from, load.to));
                // Slow reads are a fault, and end with the other faults.
                let delay_ms_max = if self.healed { 1 } else { self.options.host.load_ms_max };
                let delay_ms = self.host_rng.between(0, delay_ms_max);
                self.schedule_task(place, delay_ms, Task::FinishLoad(load));
            }
            Action::SendSnapshot(to) => self.send_snapshot(place, place_of(to)),
            Action::Flush(at) => self.queue_apply(place, ApplyItem::Flush(at)),
            Action::Install { meta, state } => {
                self.queue_apply(place, ApplyItem::Install(meta, state));
            }
            Action::Discard { meta, state } => self.discard(place, meta, state),
            Action::EndProposal { end, waiting } => self.end_proposal(place, end, waiting)?,
            Action::ServeReads { read, waiting } => {
                self.counters.count(Counter::ReadsServed);
                self.end_read(place, read)?;
                self.queue_apply(place, ApplyItem::Serve(waiting));
            }
            Action::FailReads { read, waiting, failure } => {
                self.counters.count(Counter::ReadsFailed);
                self.note(format_args!("{id} fails read {}: {failure:?}", read.0));
                self.end_read(place, read)?;
                for operation in waiting {
                    self.finish(operation, Outcome::Failed, None);
                }
            }
            Action::ChangeRole { change, stepped_down } => {
                self.role_changed(place, change);
                if stepped_down.is_some() {
                    self.counters.count(Counter::StepDowns);
                    self.stop_sending(place);
                }
            }
            Action::Configure(configuration) => self.configuration_changed(place, &configuration),
            Action::Leave => self.note(format_args!("{id} was removed")),
            Action::Stop(StopCause::Fault(fault)) => {
                let evidence = format!("{id} stops itself: {fault}");
                return Err(Violation::new(Checker::Fault, evidence));
            }
            Action::Stop(cause @ (StopCause::Removed | StopCause::Disowned)) => {
                self.counters.count(Counter::RemovedStopped);
                self.note(format_args!("{id} stops: {cause:?}"));
                self.restart(place, Death::Kill);
            }
        }
        Ok(())
    }

    fn send(&mut self, place: Place, envelope: Envelope) -> Verdict {
        self.note(format_args!("{} -> {} {}", envelope.from, envelope.to, Shown(&envelope)));
        self.checkers.sent(place, &envelope)?;
        match &envelope.message {
            Message::VoteResponse { granted: true } => self.counters.count(Counter::VotesGranted),
            Message::AppendResponse { result: AppendResult::Rejected { .. }, .. } => {
                self.counters.count(Counter::AppendsRejected);
            }
            Message::Heartbeat { .. } => self.watch_heartbeat(place)?,
            Message::TimeoutNow => self.counters.count(Counter::CallsToStand),
            Message::Forward { proposals } => {
                self.counters.add(Counter::ProposalsForwarded, proposals.len() as u64);
            }
            _ => {}
        }
        let link = (place, place_of(envelope.to));
        let (sender, receiver) = (&self.members[link.0], &self.members[link.1]);
        let sent = Sent {
            envelope,
            from_losses: sender.disks_lost,
            from_incarnation: sender.incarnation,
            from_recoveries: sender.recoveries,
            to_losses: receiver.disks_lost,
            to_disks: receiver.new_disks,
        };
        let now_ms = self.schedule.now_ms();
        for (delay_ms, arriving) in self.network.send(now_ms, link, sent, &mut self.counters) {
            self.schedule.after(delay_ms, Occurrence::Deliver(arriving));
        }
        Ok(())
    }

    /// With check-quorum, a leader must give way while a write of its log hangs.
    fn watch_heartbeat(&mut self, place: Place) -> Verdict {
        let (member, raft) = (&self.members[place], &self.options.raft);
        let Some(life) = member.life.as_ref().filter(|_| raft.check_quorum) else { return Ok(()) };
        let is_writing = matches!(life.writes.front(), Some(LogWork::Write(..)));
        let configuration = life.replica().node().configuration();
        let mut voters = configuration.voters.iter().chain(&configuration.outgoing);
        if !is_writing || voters.all(|&voter| voter == member.id) {
            return Ok(());
        }
        let batch = (life.number.0, life.write_number);
        let now = member.clock.local(self.schedule.now_ms());
        let election_ms = raft.election_timeout.minimum_ms();
        self.checkers.stalled_leader.heartbeat(member.id, batch, now, election_ms)
    }

    fn role_changed(&mut self, place: Place, change: RoleStatus) {
        let RoleStatus { role, term, leader } = change;
        let leader = leader.map_or(0, |leader| leader.0);
        self.note(format_args!("{} is {role:?} of T{term}, leader n{leader}", self.id_of(place)));
        match role {
            Role::Candidate => self.counters.count(Counter::Elections),
            Role::Leader => {
                self.counters.count(Counter::LeadersElected);
                self.counters
                    .add(Counter::ReinstatedLeaders, self.members[place].disks_lost.min(1));
            }
            Role::Follower | Role::PreCandidate => {}
        }
    }

    fn configuration_changed(&mut self, place: Place, configuration: &Configuration) {
        let id = self.id_of(place);
        let Configuration { version, members, voters, outgoing, learners, .. } = configuration;
        if let Some(life) = &mut self.members[place].life {
            // Connections to removed members end. Members that return connect again.
            let is_member = |peer: Place| members.keys().any(|&member| place_of(member) == peer);
            life.peers_heard.retain(|&peer, _| is_member(peer));
        }
        if *version > 0 {
            let is_joint = configuration.is_joint();
            self.counters.count(if is_joint {
                Counter::JointConfigurations
            } else {
                Counter::MembersChanged
            });
            self.note(format_args!(
                "{id} has version {version}: {voters:?} {outgoing:?} {learners:?}"
            ));
        }
    }

    fn schedule_wake(&mut self, place: Place) -> Verdict {
        let now_ms = self.schedule.now_ms();
        let member = &mut self.members[place];
        let Some(life) = &mut member.life else { return Ok(()) };
        let Some(deadline) = life.host.next_deadline() else { return Ok(()) };
        let wanted_ms = member.clock.simulated(deadline);
        life.spins = if wanted_ms <= now_ms { life.spins + 1 } else { 0 };
        Checker::Liveness.require(life.spins <= SPINS_MAX, || {
            format!("{} keeps asking to be woken at once", member.id)
        })?;
        let at_ms = wanted_ms.max(now_ms + 1);
        if life.wake_at_ms.is_none_or(|earlier| at_ms < earlier) {
            life.wake_at_ms = Some(at_ms);
            self.schedule_task(place, at_ms - now_ms, Task::Wake);
        }
        Ok(())
    }

    pub(crate) fn schedule_task(&mut self, place: Place, delay_ms: u64, task: Task) {
        if let Some(life) = &self.members[place].life {
            self.schedule.after(delay_ms, Occurrence::Member(place, life.number, task));
        }
    }

    // ---- Outcomes

    fn end_proposal(
        &mut self,
        place: Place,
        end: ProposalEnd,
        waiting: Option<OperationId>,
    ) -> Verdict {
        let ProposalEnd { request, outcome } = end;
        self.checkers.outcomes.proposal_ended(request, outcome)?;
        let RequestId { member, boot, sequence } = request;
        let (id, boot) = (self.id_of(place), boot & 0xFFFF);
        self.note(format_args!("{id} ends {member}.{boot:x}.{sequence}: {outcome:?}"));
        let (counter, ended) = match outcome {
            // The client is answered when the entry is applied.
            ProposalOutcome::Committed(_) => return Ok(()),
            ProposalOutcome::Superseded => (Counter::ProposalsSuperseded, Outcome::Failed),
            ProposalOutcome::Dropped(DropReason::Change(_)) => {
                self.counters.count(Counter::ChangesRefused);
                return Ok(());
            }
            ProposalOutcome::Dropped(reason) => {
                let overloaded = reason == DropReason::Overload;
                self.counters.add(Counter::TooLarge, u64::from(reason == DropReason::TooLarge));
                self.counters.add(Counter::Overloads, u64::from(overloaded));
                (Counter::ProposalsDropped, Outcome::Failed)
            }
            ProposalOutcome::Unknown => (Counter::ProposalsUnknown, Outcome::Unknown),
        };
        self.counters.count(counter);
        if let Some(operation) = waiting {
            self.finish(operation, ended, None);
        }
        Ok(())
    }

    fn end_read(&mut self, place: Place, read: ReadId) -> Verdict {
        let Some(life) = &self.members[place].life else { return Ok(()) };
        self.checkers.outcomes.read_ended(life.number.0, read)
    }

    /// Reports the entries of a write to the checkers.
    pub(crate) fn watch_write(&mut self, place: Place, persist: &Persist) -> Verdict {
        let member = self.id_of(place);
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        let Life { host, written_to, .. } = life;
        let replica = host.replica();
        if persist.snapshot.is_some() {
            *written_to = replica.status().last.index;
            let record = Persist { entries: Vec::new(), ..persist.clone() };
            self.checkers.appended(member, Term(0), &record)?;
        }
        if let (Some(first), Some(last)) = (persist.entries.first(), persist.entries.last()) {
            if first.id.index <= *written_to {
                self.counters.count(Counter::Truncations);
            }
            *written_to = last.id.index;
            let previous = replica.node().term_at(first.id.index.previous());
            self.checkers.appended(member, previous.unwrap_or(Term(0)), persist)?;
        }
        Ok(())
    }
}
