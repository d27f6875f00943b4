//! Runs the tasks of members outside the log, such as lease renewals: the workload receives events,
//! and the simulation executes its actions. Their messages are delayed and lost like all others.
//! They arrive at most once, because their connections end with the receiver's life.

use quorate_raft::{Millis, NodeId, Role};

use crate::Rng;
use crate::counters::Counter;
use crate::member::{ApplyItem, Ask};
use crate::places::place_of;
use crate::schedule::{LifeNumber, Occurrence, Place, Task};
use crate::simulation::Simulation;
use crate::storage::Death;
use crate::workload::{BesideAction, BesideEvent, Moment, OperationId, Outcome, Workload};

/// Faults of these tasks, per thousand. They are drawn separately, to leave other runs unchanged.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BesideFaults {
    /// Requests of members for themselves that reach the replica late.
    pub(crate) late_permille: u64,
    /// Late requests during which another member restarts, which may wait for an answer.
    pub(crate) restarts_permille: u64,
    /// Additional client operations that go to these tasks.
    #[cfg_attr(not(feature = "store"), expect(dead_code, reason = "only the store has them"))]
    pub(crate) questions_permille: u64,
}

impl BesideFaults {
    pub(crate) fn draw(seed: u64) -> Self {
        let few = Self { late_permille: 30, ..Self::default() };
        let many = Self { late_permille: 300, ..Self::default() };
        let restarts = Self { restarts_permille: 700, ..many };
        let all = Self { questions_permille: 600, ..restarts };
        Rng::new(!seed ^ 0xBE51_DE00).pick(&[Self::default(), few, many, restarts, all])
    }
}

impl<W: Workload> Simulation<W> {
    fn moment(&self, place: Place) -> Option<Moment> {
        let member = &self.members[place];
        let life = member.life.as_ref()?;
        let status = life.replica().status().role;
        Some(Moment {
            simulated_ms: self.schedule.now_ms(),
            local: member.clock.local(self.schedule.now_ms()),
            member: member.id,
            leads: (status.role == Role::Leader).then_some(status.term),
            leader: status.leader,
            boot: life.boot,
        })
    }

    /// Reports the time to the state machine before it applies an entry.
    pub(crate) fn tell_time(&mut self, place: Place) {
        if self.workload.goes_beside()
            && let Some(moment) = self.moment(place)
            && let Some(life) = &mut self.members[place].life
        {
            self.workload.tell_time(life.machine.machine_mut(), &moment);
        }
    }

    /// Schedules the tasks, because something may have changed.
    pub(crate) fn schedule_beside(&mut self, place: Place) {
        if !self.workload.goes_beside() {
            return;
        }
        let delay_ms = self.host_rng.between(0, self.options.host.batch_ms_max);
        let Some(life) = &mut self.members[place].life else { return };
        if !life.beside_scheduled {
            life.beside_scheduled = true;
            self.schedule_task(place, delay_ms, Task::Beside);
        }
    }

    fn push_beside_event(&mut self, place: Place, event: BesideEvent<W::Operation, W::Response>) {
        let Some(life) = &mut self.members[place].life else { return };
        life.beside.push(event);
        self.schedule_beside(place);
    }

    /// Passes a client's operation to the tasks.
    pub(crate) fn ask_beside(&mut self, place: Place, id: OperationId) {
        let operation = self.history.record(id).operation.clone();
        if let Some(life) = &mut self.members[place].life {
            life.asked_beside.insert(id);
        }
        self.push_beside_event(place, BesideEvent::Asked(id, operation));
    }

    /// Reports the end of an operation to the member or client that requested it.
    pub(crate) fn heard(&mut self, operation: OperationId, outcome: Outcome<W::Response>) {
        if let Some((place, number_of_life, number)) = self.asked_beside.remove(&operation) {
            if let Some(life) = &mut self.members[place].life
                && life.number == number_of_life
            {
                life.asks.remove(&number);
                self.push_beside_event(place, BesideEvent::Ended { number, outcome });
            }
        } else if let Outcome::Ok(response) = &outcome {
            let request = &self.history.record(operation).operation;
            let (asked_ms, now_ms) = (self.asked_ms[operation.0], self.schedule.now_ms());
            self.workload.heard(request, response, asked_ms, now_ms);
        }
    }

    /// Passes all waiting events to the tasks.
    pub(crate) fn run_beside(&mut self, place: Place) {
        let now_ms = self.schedule.now_ms();
        let Some(life) = &mut self.members[place].life else { return };
        life.beside_scheduled = false;
        life.beside_wake_ms = life.beside_wake_ms.filter(|&at_ms| at_ms > now_ms);
        let events = std::mem::take(&mut life.beside);
        for event in events.into_iter().chain([BesideEvent::Look]) {
            self.handle_beside_event(place, event);
        }
    }

    /// Passes an event to the tasks, and executes their requests.
    pub(crate) fn handle_beside_event(
        &mut self,
        place: Place,
        event: BesideEvent<W::Operation, W::Response>,
    ) {
        let Some(moment) = self.moment(place) else { return };
        let Some(life) = &mut self.members[place].life else { return };
        // An empty stand-in would answer that nothing exists.
        if life.repair.lacks_state() {
            return;
        }
        for action in self.workload.beside(life.machine.machine_mut(), event, &moment) {
            match action {
                BesideAction::Ask { number, operation } => self.begin_ask(place, number, operation),
                BesideAction::Send { to, message } => self.send_beside(place, to, message),
                BesideAction::Answer { operation, outcome } => {
                    if let Some(life) = &mut self.members[place].life {
                        life.asked_beside.remove(&operation);
                    }
                    self.finish(operation, outcome, None);
                }
                BesideAction::Turn => self.queue_apply(place, ApplyItem::Turn),
                BesideAction::WakeAt(local) => self.wake_beside(place, local),
            }
        }
    }

    fn wake_beside(&mut self, place: Place, local: Millis) {
        let (now_ms, member) = (self.schedule.now_ms(), &mut self.members[place]);
        let at_ms = member.clock.simulated(local).max(now_ms + 1);
        let Some(life) = &mut member.life else { return };
        if life.beside_wake_ms.is_none_or(|earlier_ms| at_ms < earlier_ms) {
            life.beside_wake_ms = Some(at_ms);
            self.schedule_task(place, at_ms - now_ms, Task::Beside);
        }
    }

    // ---- Requests of members for themselves

    /// Passes a request to the replica after a delay, sometimes so long that another member leads.
    fn begin_ask(&mut self, place: Place, number: u64, operation: W::Operation) {
        const DELAY_MS_MAX: u64 = 3;
        const LATE_ELECTIONS: u64 = 10;
        let election_ms = self.options.raft.election_timeout.minimum_ms();
        let BesideFaults { late_permille, restarts_permille, .. } = self.beside_faults;
        let rng = &mut self.beside_rng;
        let is_late = !self.healed && rng.chance(late_permille);
        let delay_ms_max = if is_late { LATE_ELECTIONS * election_ms } else { DELAY_MS_MAX };
        let delay_ms = rng.between(0, delay_ms_max);
        let restarts = is_late && rng.chance(restarts_permille);
        self.counters.add(Counter::AsksLate, u64::from(delay_ms > election_ms));
        let Some(life) = &mut self.members[place].life else { return };
        life.asks.insert(number, Ask::Coming(operation));
        self.schedule_task(place, delay_ms, Task::Ask(number));
        self.schedule_task(place, self.options.clients.timeout_ms, Task::GiveUpAsk(number));
        if restarts {
            self.restart_another(place);
        }
    }

    /// Restarts the other member that started last. It has made few requests in this life, so it
    /// could mistake an answer to its previous life for a new one.
    fn restart_another(&mut self, place: Place) {
        let others = (0..self.members.len()).filter(|&other| other != place);
        let number = |&other: &Place| self.members[other].life.as_ref().map(|life| life.number);
        let Some(last) = others.max_by_key(number) else { return };
        if self.members[last].life.is_some() {
            self.note(format_args!("fault Restart of {}", self.id_of(last)));
            self.counters.count(Counter::BesideRestarts);
            self.die(last, Death::Kill);
            let election_ms = self.options.raft.election_timeout.minimum_ms();
            let delay_ms = self.beside_rng.between(1, election_ms / 2);
            self.schedule.after(delay_ms, Occurrence::Start(last));
        }
    }

    /// Passes a request to the replica, even if the member no longer waits for it.
    pub(crate) fn submit_own_request(&mut self, place: Place, number: u64) {
        let Some(life) = &mut self.members[place].life else { return };
        let number_of_life = life.number;
        match life.asks.remove(&number) {
            Some(Ask::Coming(operation)) => {
                let id = self.ask(place, operation);
                if let Some(life) = &mut self.members[place].life {
                    life.asks.insert(number, Ask::Come(id));
                    self.asked_beside.insert(id, (place, number_of_life, number));
                }
            }
            Some(Ask::GivenUp(operation)) => {
                self.ask(place, operation);
            }
            Some(Ask::Come(_)) | None => {}
        }
    }

    /// Stops waiting for a request, as the server's tasks do.
    pub(crate) fn give_up_ask(&mut self, place: Place, number: u64) {
        let Some(life) = &mut self.members[place].life else { return };
        match life.asks.remove(&number) {
            Some(Ask::Coming(operation)) => {
                life.asks.insert(number, Ask::GivenUp(operation));
                let outcome = Outcome::Unknown;
                self.push_beside_event(place, BesideEvent::Ended { number, outcome });
            }
            Some(Ask::Come(operation)) => self.give_up(operation),
            Some(Ask::GivenUp(_)) | None => {}
        }
    }

    // ---- Messages

    fn send_beside(&mut self, place: Place, to: NodeId, message: u64) {
        let receiver = place_of(to);
        if self.members[receiver].id != to || !self.are_of_one_group(place, receiver) {
            return;
        }
        let Some(life) = &self.members[receiver].life else { return };
        let life = life.number;
        self.counters.count(Counter::MessagesBeside);
        if let Some(delay_ms) = self.network.send_once(place, receiver) {
            let arriving = Occurrence::Beside { from: place, to: receiver, life, message };
            self.schedule.after(delay_ms, arriving);
        }
    }

    /// Delivers a message, unless the receiver's life has ended or a partition prevents it.
    pub(crate) fn deliver_beside(
        &mut self,
        from: Place,
        to: Place,
        life: LifeNumber,
        message: u64,
    ) {
        let passes = self.network.passes(from, to) && self.are_of_one_group(from, to);
        if passes && self.members[to].lives(life) {
            let from = self.id_of(from);
            self.push_beside_event(to, BesideEvent::Message { from, message });
        }
    }

    /// Whether neither member belongs to a group that was abandoned in favour of the other's.
    pub(crate) fn are_of_one_group(&self, from: Place, to: Place) -> bool {
        self.members[from].recoveries == self.members[to].recoveries
    }
}
