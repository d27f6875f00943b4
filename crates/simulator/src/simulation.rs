//! Runs the main loop of a simulation, with one thread, one event queue and one clock. Each event
//! may schedule others.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_disk::MemoryDisk;
use quorate_raft::{NodeId, Term};
use quorate_replica::Event;

use crate::Rng;
use crate::beside::BesideFaults;
use crate::checkers::{Checkers, Verdict, check_linearizability};
use crate::clients::Client;
use crate::counters::{Counter, Counters};
use crate::focus::Focus;
use crate::member::{Clock, Input, Member};
use crate::network::{Network, Sent};
use crate::options::Options;
use crate::places::first_snapshot;
use crate::places::place_of;
use crate::schedule::{LifeNumber, Occurrence, Place, Schedule, Task};
use crate::storage::Death;
use crate::trace::{Shown, Trace, TraceMode};
use crate::violation::Violation;
use crate::workload::{History, OperationId, Workload};

/// A simulated cluster with its clients, network, disks and clocks.
///
/// Invariants:
///
/// - A run depends only on its options and workload.
/// - Every event for one life of a member names that life, and is ignored after its end.
pub struct Simulation<W: Workload> {
    pub(crate) options: Options,
    pub(crate) workload: W,
    pub(crate) schedule: Schedule,
    pub(crate) network: Network,
    pub(crate) members: Vec<Member<W>>,
    pub(crate) clients: Vec<Client>,
    pub(crate) history: History<W::Operation, W::Response>,
    pub(crate) checkers: Checkers,
    pub(crate) counters: Counters,
    pub(crate) trace: Trace,
    /// Draws the delays of hosts.
    pub(crate) host_rng: Rng,
    pub(crate) fault_rng: Rng,
    pub(crate) client_rng: Rng,
    /// Draws lost majorities and their consequences.
    pub(crate) forced_rng: Rng,
    /// Faults of the workload's tasks outside the log.
    pub(crate) beside_faults: BesideFaults,
    pub(crate) beside_rng: Rng,
    /// Draws damage, and the delays of repairs.
    pub(crate) damage_rng: Rng,
    /// Whether the state machines can mend their files.
    pub(crate) has_menders: bool,
    /// How often the group was recovered by force.
    pub(crate) recoveries: u64,
    pub(crate) life_last: LifeNumber,
    pub(crate) partition_last: u64,
    /// Numbers snapshots and their connections.
    pub(crate) transfer_last: u64,
    /// The simulated time of each request, by operation.
    pub(crate) asked_ms: Vec<u64>,
    /// Requests of members for themselves: the member, its life and the number there.
    pub(crate) asked_beside: BTreeMap<OperationId, (Place, LifeNumber, u64)>,
    /// The first error of a read that no mender covers.
    pub(crate) failed_read: Option<Violation>,
    /// Whether the faults are over.
    pub(crate) healed: bool,
    /// The member whose state machine is slow now.
    pub(crate) slow_member: Option<Place>,
    /// The term of the leader when a probe last wrote something.
    pub(crate) written_under: Option<Term>,
}

/// The result of a run. Its text has the recorded trace, then the violation with its seed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The broken promise, if any.
    pub violation: Option<Violation>,
    /// The simulated time of the violation, or of the end, in milliseconds.
    pub ended_at_ms: u64,
    /// The events of the run.
    pub counters: Counters,
    /// The recorded lines of the trace.
    pub trace: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(violation) = &self.violation else {
            return write!(f, "seed {}: no promise was broken", self.seed);
        };
        for line in &self.trace {
            writeln!(f, "{line}")?;
        }
        write!(f, "seed {} at t={}: VIOLATION of {violation}", self.seed, self.ended_at_ms)
    }
}

impl<W: Workload> Simulation<W> {
    /// Creates a cluster that has not started.
    pub fn new(options: Options, workload: W, trace: TraceMode) -> Self {
        // Not the numbers from which the options were drawn.
        let mut rng = Rng::new(options.seed ^ 0x5EED_0000_0000_0000);
        let network = Network::new(options.network.clone(), options.members, rng.split());
        let mut host_rng = rng.split();
        let drift = options.host.drift_permille_max;
        let members = (1..=options.members as u64).map(|id| {
            let disk = MemoryDisk::new(rng.number());
            let rate_permille = host_rng.between(1000 - drift, 1000 + drift);
            let clock = Clock::new(host_rng.below(10_000), rate_permille);
            Member::new(NodeId(id), disk, clock)
        });
        let members: Vec<_> = members.collect();
        Self {
            workload,
            schedule: Schedule::default(),
            network,
            clients: vec![Client::default(); options.clients.count],
            history: History::default(),
            checkers: Checkers::new(options.members, options.first_members),
            counters: Counters::default(),
            trace: Trace::new(trace),
            host_rng,
            fault_rng: rng.split(),
            client_rng: rng.split(),
            forced_rng: Rng::new(!options.seed ^ 0xF02C_ED00),
            beside_faults: BesideFaults::draw(options.seed),
            beside_rng: Rng::new(!options.seed ^ 0xBE51_DE01),
            damage_rng: Rng::new(!options.seed ^ 0xDA3A_6E00),
            has_menders: false,
            recoveries: 0,
            life_last: LifeNumber(0),
            partition_last: 0,
            transfer_last: 0,
            asked_ms: Vec::new(),
            asked_beside: BTreeMap::new(),
            failed_read: None,
            healed: false,
            slow_member: None,
            written_under: None,
            members,
            options,
        }
    }

    /// Runs the simulation to its end.
    pub fn run(mut self) -> Report {
        // A failed assertion is a violation, and its trace is kept.
        let verdict = catch_unwind(AssertUnwindSafe(|| self.run_all()))
            .unwrap_or_else(|panic| Err(Violation::of_panic(&*panic)));
        if let Err(violation) = &verdict {
            self.note(format_args!("VIOLATION {violation}"));
        }
        let ended_at_ms = self.schedule.now_ms();
        self.counters.count(Counter::Seeds);
        self.counters.add(Counter::SimulatedMs, ended_at_ms);
        self.counters.add(Counter::Commits, self.checkers.committed() as u64);
        self.count_outcomes();
        self.workload.count(&mut self.counters);
        Report {
            seed: self.options.seed,
            violation: verdict.err(),
            ended_at_ms,
            counters: self.counters,
            trace: self.trace.lines.into(),
        }
    }

    fn run_all(&mut self) -> Verdict {
        self.begin()?;
        self.run_with_faults()?;
        self.run_healed()?;
        // Before the clients' history: a wrong outcome explains what clients observed.
        self.checkers.outcomes.compare(&self.checkers.state_machine_safety)?;
        self.check_contents()?;
        if self.workload.focus() == Some(Focus::EverySector) {
            self.damage_every_sector()?;
        }
        let restores = self.workload.focus() == Some(Focus::Restores) && self.has_menders;
        if restores {
            self.restore_backups()?;
        }
        self.audit()?;
        self.checkers.outcomes.check(&self.checkers.state_machine_safety)?;
        if restores { self.damage_last_write() } else { Ok(()) }
    }

    /// Checks the clients' history, and returns the model after all applied entries.
    pub(crate) fn model(&self) -> Result<W::Model, Violation> {
        let applied = self.checkers.state_machine_safety.entries();
        check_linearizability::<W>(&self.history, applied)
    }

    fn begin(&mut self) -> Verdict {
        self.trace.line(format_args!("{:?}", self.options));
        if self.options.host.drift_permille_max > 0 {
            self.counters.count(Counter::ClocksDrifting);
        }
        for place in 0..self.members.len() {
            self.create_log(place, &first_snapshot(place, self.options.first_members))?;
            self.start(place)?;
        }
        for client in 0..self.clients.len() {
            self.schedule.after(0, Occurrence::Client(client));
        }
        if !self.options.faults.kinds.is_empty() {
            self.schedule_fault();
        }
        self.schedule_majority_loss();
        self.begin_damage();
        Ok(())
    }

    fn run_with_faults(&mut self) -> Verdict {
        /// Ends a run with slow clients, as a multiple of its minimum duration.
        const DURATION_MAX: u64 = 20;
        let length = self.options.length;
        let limit_ms = length.duration_ms_min * DURATION_MAX;
        let done = self.run_until(limit_ms, |simulation| {
            simulation.schedule.now_ms() >= length.duration_ms_min
                && simulation.history.records().len() >= length.operations_min
        })?;
        self.counters.add(Counter::SeedsCutShort, u64::from(!done));
        Ok(())
    }

    /// Processes events until `done` holds, or until the limit. Returns whether it holds.
    pub(crate) fn run_until(
        &mut self,
        limit_ms: u64,
        done: impl Fn(&Self) -> bool,
    ) -> Result<bool, Violation> {
        while !done(self) {
            let Some(occurrence) = self.schedule.next(limit_ms) else { return Ok(done(self)) };
            self.trace.now_ms = self.schedule.now_ms();
            self.handle(occurrence)?;
            self.hear_alarms()?;
            self.checkers.freshness.verdict()?;
            self.failed_read.take().map_or(Ok(()), Err)?;
        }
        Ok(true)
    }

    /// Processes events for this long.
    pub(crate) fn run_for(&mut self, duration_ms: u64) -> Verdict {
        self.run_until(self.schedule.now_ms() + duration_ms, |_| false).map(drop)
    }

    fn handle(&mut self, occurrence: Occurrence) -> Verdict {
        if let Occurrence::Part { to, .. } | Occurrence::Reply { to, .. } = occurrence
            && self.members[to].paused
        {
            self.members[to].pile.push(occurrence);
            return Ok(());
        }
        match occurrence {
            Occurrence::Deliver(sent) => self.deliver(sent),
            Occurrence::Member(place, life, task) => return self.perform(place, life, task),
            Occurrence::Start(place) => return self.start(place),
            Occurrence::Resume(place) => self.resume(place),
            Occurrence::Client(client) => self.next_operation(client),
            Occurrence::GiveUp(operation) => self.give_up(operation),
            Occurrence::Fault => return self.inject_fault(),
            Occurrence::Damage => return self.inject_damage(),
            Occurrence::DamageEnd(place) => return self.damage_end(place),
            Occurrence::Scrub(place) if self.members[place].paused => {}
            Occurrence::Scrub(place) => return self.scrub(place),
            Occurrence::LoseMajority => return self.lose_majority(),
            Occurrence::Replace(place) => return self.replace(place),
            Occurrence::AddNextMember => self.add_next_member(),
            Occurrence::Heal(number) => self.heal_partition(number),
            Occurrence::Fade { place, stage, partition } => {
                if partition == self.partition_last && !self.healed {
                    self.fade_to(place, stage);
                }
            }
            Occurrence::Beside { from, to, life, message } => {
                self.deliver_beside(from, to, life, message);
            }
            Occurrence::Reconnect(from, to) => self.network.set_cut(from, to, false),
            Occurrence::MakeRoom(place) => self.make_room(place),
            Occurrence::Part { from, to, connection, part } => {
                return self.receive_part(to, from, connection, part);
            }
            Occurrence::Reply { from, to, connection, reply } => {
                return self.receive_reply(to, from, connection, reply);
            }
        }
        Ok(())
    }

    fn perform(&mut self, place: Place, life: LifeNumber, task: Task) -> Verdict {
        let member = &mut self.members[place];
        if !member.lives(life) {
            return Ok(());
        }
        if member.paused {
            member.pile.push(Occurrence::Member(place, life, task));
            return Ok(());
        }
        match task {
            Task::Run => return self.run_member(place),
            Task::Wake => self.wake(place),
            Task::FinishWrite(number) => return self.finish_write(place, number),
            Task::FinishApply => return self.finish_apply(place),
            Task::FinishLoad(load) => return self.finish_load(place, load),
            Task::FinishJob(number) => return self.finish_job(place, number),
            Task::Background => return self.run_background(place),
            Task::Read(operation) => self.continue_read(place, operation),
            Task::Beside => self.run_beside(place),
            Task::Ask(number) => self.submit_own_request(place, number),
            Task::GiveUpAsk(number) => self.give_up_ask(place, number),
            Task::Connect { to, transfer } => return self.connect(place, to, transfer),
            Task::WritePart { transfer } => return self.write_part(place, transfer),
            Task::ExpireTransfer { connection } => return self.expire_transfer(place, connection),
            Task::Announce(announcement) => self.announce(place, *announcement),
            Task::Repair(task) => return self.perform_repair(place, task),
            Task::Exit => {
                self.note(format_args!("{} exits", self.id_of(place)));
                self.restart(place, Death::Kill);
            }
        }
        Ok(())
    }

    /// Delivers a message, unless a partition, a lost disk or a forced recovery prevents it.
    fn deliver(&mut self, sent: Sent) {
        let (from, to) = (place_of(sent.envelope.from), place_of(sent.envelope.to));
        if !self.network.passes(from, to) {
            self.counters.count(Counter::MessagesBlocked);
            return;
        }
        if self.is_fenced(&sent) {
            return;
        }
        let Sent { envelope, from_losses, from_incarnation, to_losses, to_disks, .. } = sent;
        let receiver = &self.members[to];
        let is_for_this_disk = to_disks == receiver.new_disks && to_losses == receiver.disks_lost;
        if !is_for_this_disk || !self.admit(to, from, from_losses) {
            self.counters.count(Counter::MessagesOfLostDisks);
            return;
        }
        self.hear(to, envelope.from, from_incarnation);
        self.note(format_args!("{} <- {} {}", envelope.to, envelope.from, Shown(&envelope)));
        self.push_input(to, Input::Event(Event::Peer(envelope)));
    }

    /// Reports the incarnation of a peer to a member, once for each connection.
    pub(crate) fn hear(&mut self, place: Place, peer: NodeId, incarnation: u64) {
        if !self.records_incarnations() {
            return;
        }
        let Some(life) = &mut self.members[place].life else { return };
        if life.replica().node().configuration().members.contains_key(&peer)
            && life.peers_heard.insert(place_of(peer), incarnation) != Some(incarnation)
        {
            self.push_input(place, Input::Heard(peer, incarnation));
        }
    }

    /// Whether a member accepts messages of a peer that has lost this many disks. It rejects those
    /// of an earlier disk. Each of its lives receives a report about a later disk before the first
    /// message.
    fn admit(&mut self, place: Place, peer: Place, losses: u64) -> bool {
        let Some(life) = &mut self.members[place].life else { return true };
        let told = life.losses_told.entry(peer).or_default();
        if losses > *told {
            *told = losses;
            let (id, peer) = (self.id_of(place), self.id_of(peer));
            self.counters.count(Counter::PeersReborn);
            self.note(format_args!("{id} hears that {peer} is reborn"));
            self.push_input(place, Input::Event(Event::PeerReborn(peer)));
            return true;
        }
        losses == *told
    }

    /// The ID of the current member at this place.
    pub(crate) fn id_of(&self, place: Place) -> NodeId {
        self.members[place].id
    }

    /// Adds a line to the trace.
    pub(crate) fn note(&mut self, line: fmt::Arguments<'_>) {
        self.trace.line(line);
    }
}
