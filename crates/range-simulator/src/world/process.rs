//! Drives one run of a node. Its core, its connections, its lanes and its tasks advance independently, as threads do.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use quorate_range_cluster::{
    Access, Config, Core, Done, Exchange, HostError, Idle, Input, Job, Lane, LinkEvent, Messages,
    Node, Outputs, Pulse, Sequel, Setup, Started, Worker,
};
use quorate_range_host::InTurn;
use quorate_range_placement::{self as placement, NodeNumber, Roster};

use super::Pending;
use super::executor::{Executor, MS, Micros, NEVER};
use crate::Rng;

/// How often the messages of a frame wait for a later step, so that calls overtake them.
const BUSY_CORE_PERMILLE: u64 = 200;

/// How long some work takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    pub(crate) least: Micros,
    /// What usually comes on top of that, at most.
    pub(crate) usual: Micros,
    /// How often it takes up to `LATE_MAX` instead.
    pub(crate) late_permille: u64,
}

impl Pace {
    const LATE_MAX: Micros = 200 * MS;

    pub(crate) const fn steady(usual: Micros) -> Self {
        Self { least: 1, usual, late_permille: 0 }
    }

    pub(super) fn draw(self, rng: &mut Rng) -> Micros {
        match rng.chance(self.late_permille) {
            true => rng.spread(Self::LATE_MAX / MS) * MS,
            false => self.least + rng.below(self.usual),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Paces {
    pub(crate) core: Pace,
    pub(crate) tasks: Pace,
    pub(crate) lanes: [Pace; 4],
}

impl Default for Paces {
    fn default() -> Self {
        let lanes = [1000, 100, 3000, 300].map(Pace::steady);
        Self { core: Pace::steady(100), tasks: Pace::steady(50), lanes }
    }
}

struct Thread {
    worker: Worker,
    jobs: Vec<Job>,
    /// The work has taken effect, but the core does not know that yet.
    done: Option<Done>,
    due: Micros,
    stalled_until: Micros,
}

#[derive(Clone, Copy)]
enum Actor {
    Core,
    Receiver,
    Sender,
    Tasks,
    Worker(Lane),
}

pub(super) type Frames = Vec<(NodeNumber, Vec<u8>)>;

/// What a step means for the rest of the world.
pub(super) enum Effect {
    None,
    Stepped(Outputs, Frames),
    Sent(Frames),
    Applied,
}

pub(super) struct Process {
    pub(super) node: Node,
    /// The latest that the core has put out. It may not be stored yet.
    pub(super) roster: Arc<Roster>,
    /// The peers that it has connected to.
    pub(super) connected: BTreeSet<placement::Process>,
    /// When it ends, because a recovery is complete.
    pub(super) reopens_at: Option<Micros>,
    /// It also ends after this task.
    pub(super) hand_over: Option<Pending<()>>,
    core: Core,
    inputs: Vec<Input>,
    core_due: Micros,
    exchange: Exchange,
    link_events: Vec<LinkEvent>,
    receiver_due: Micros,
    sender_due: Micros,
    threads: [Thread; 4],
    paces: Paces,
    rng: Rng,
    pub(super) paused_until: Micros,
    /// See [`Settings::message_cost`](super::Settings::message_cost).
    pub(super) message_cost: Micros,
    pub(super) tasks_stalled_until: Micros,
    /// The connections stall with the core, as they do with the main thread.
    pub(super) core_stalled_until: Micros,
    /// Until when each kind of disk operation hangs.
    hung_until: [Micros; 2],
    /// When the next step is due, and who takes it.
    pub(super) due: Micros,
    actor: Actor,
    /// Last, because dropping the other fields can spawn tasks.
    pub(super) executor: Executor,
}

impl Process {
    pub(super) fn start(
        setup: &Setup,
        config: Config,
        executor: Executor,
        paces: Paces,
    ) -> Result<Self, HostError> {
        let Started { core, exchange, workers, node } =
            quorate_range_cluster::start(setup, config, Arc::new(executor.handle.clone()))?;
        let due = executor.handle.origin;
        let thread =
            |worker| Thread { worker, jobs: Vec::new(), done: None, due, stalled_until: 0 };
        Ok(Self {
            node,
            roster: setup.roster.clone().into(),
            connected: BTreeSet::new(),
            reopens_at: None,
            hand_over: None,
            core,
            inputs: Vec::new(),
            core_due: due,
            exchange,
            link_events: Vec::new(),
            receiver_due: NEVER,
            sender_due: NEVER,
            threads: workers.map(thread),
            paces,
            rng: Rng::new(setup.process.boot),
            paused_until: 0,
            message_cost: 0,
            tasks_stalled_until: 0,
            core_stalled_until: 0,
            hung_until: [0; 2],
            due,
            actor: Actor::Core,
            executor,
        })
    }

    pub(super) fn input(&mut self, input: Input, now: Micros) {
        if self.inputs.is_empty() {
            self.wake_core(now);
        }
        self.inputs.push(input);
    }

    pub(super) fn link_event(&mut self, event: LinkEvent, now: Micros) {
        if self.link_events.is_empty() {
            self.receiver_due = now + self.paces.core.draw(&mut self.rng);
        }
        self.link_events.push(event);
    }

    pub(super) fn stall(&mut self, lane: Lane, until: Micros) {
        self.threads[lane as usize].stalled_until = until;
    }

    /// Holds up every thread that can wait for such an operation.
    pub(super) fn hang(&mut self, access: Access, until: Micros) {
        self.hung_until[access as usize] = until;
        [Lane::Log, Lane::Flush, Lane::Files].into_iter().for_each(|lane| self.stall(lane, until));
        if access == Access::Read {
            self.stall(Lane::Apply, until);
            self.tasks_stalled_until = until;
        }
    }

    pub(super) fn slow_down(&mut self, lane: Lane, pace: Pace) {
        self.paces.lanes[lane as usize] = pace;
    }

    fn wake_core(&mut self, now: Micros) {
        self.core_due = self.core_due.min(now + self.paces.core.draw(&mut self.rng));
    }

    /// Finds the next step. Call it after every change.
    pub(super) fn plan(&mut self, now: Micros) {
        if self.executor.take_core_wake() {
            self.wake_core(now);
        }
        if self.executor.take_sender_wake() {
            self.sender_due = self.sender_due.min(now + self.paces.core.draw(&mut self.rng));
        }
        self.due = self.executor.schedule(|| now + self.paces.tasks.draw(&mut self.rng));
        (self.due, self.actor) = (self.due.max(self.tasks_stalled_until), Actor::Tasks);
        let drivers = [
            (self.receiver_due, Actor::Receiver),
            (self.core_due, Actor::Core),
            (self.sender_due, Actor::Sender),
        ];
        for (due, actor) in drivers {
            let due = due.max(self.core_stalled_until);
            if due < self.due {
                (self.due, self.actor) = (due, actor);
            }
        }
        for &lane in &Lane::ALL {
            let Thread { due, stalled_until, .. } = self.threads[lane as usize];
            if due < self.due && stalled_until < self.due {
                (self.due, self.actor) = (due.max(stalled_until), Actor::Worker(lane));
            }
        }
        self.due = self.due.max(self.paused_until);
    }

    pub(super) fn step(&mut self, now: Micros) -> Result<Effect, HostError> {
        let effect = match self.actor {
            Actor::Core => self.step_core(now)?,
            Actor::Receiver => self.receive(now)?,
            Actor::Sender => Effect::Sent(self.send(Messages::default())),
            Actor::Worker(lane) => self.step_worker(lane, now)?,
            Actor::Tasks => {
                self.executor.run_one(now);
                Effect::None
            }
        };
        self.plan(now);
        Ok(effect)
    }

    /// The main thread usually takes the step at once, but another thread may have the core.
    fn receive(&mut self, now: Micros) -> Result<Effect, HostError> {
        self.receiver_due = NEVER;
        if self.exchange.receive(self.link_events.drain(..)) == Sequel::Step {
            if !self.rng.chance(BUSY_CORE_PERMILLE) {
                return self.step_core(now);
            }
            self.wake_core(now);
        }
        Ok(Effect::Sent(self.send(Messages::default())))
    }

    fn send(&mut self, messages: Messages) -> Frames {
        let mut frames = Vec::new();
        let due_ms = self.exchange.send(messages, |node, frame| frames.push((node, frame)));
        self.sender_due = self.executor.handle.origin.saturating_add(due_ms.saturating_mul(MS));
        frames
    }

    fn step_core(&mut self, now: Micros) -> Result<Effect, HostError> {
        let pulses = [Access::Read, Access::Write].map(|access| {
            let is_hung = now < self.hung_until[access as usize];
            Input::Disk(access, if is_hung { Pulse::Stuck } else { Pulse::Moving })
        });
        let mut outputs = self.core.step(self.inputs.drain(..).chain(pulses))?;
        let busy_until = now + self.message_cost * outputs.messages.count() as u64;
        self.paused_until = self.paused_until.max(busy_until);
        let frames = self.send(mem::take(&mut outputs.messages));
        outputs.deliveries.deliver();
        self.core_due = self.executor.handle.origin + outputs.deadline_ms * MS;
        if let Some(roster) = outputs.roster.take() {
            self.roster = roster;
        }
        for job in outputs.jobs.drain(..) {
            let lane = job.lane() as usize;
            let thread = &mut self.threads[lane];
            if thread.jobs.is_empty() && thread.done.is_none() {
                thread.due = now + self.paces.lanes[lane].draw(&mut self.rng);
            }
            thread.jobs.push(job);
        }
        Ok(Effect::Stepped(outputs, frames))
    }

    fn step_worker(&mut self, lane: Lane, now: Micros) -> Result<Effect, HostError> {
        let thread = &mut self.threads[lane as usize];
        thread.due = now + self.paces.lanes[lane as usize].draw(&mut self.rng);
        if let Some(done) = thread.done.take() {
            self.input(Input::Done(done), now);
        } else if thread.jobs.is_empty() {
            match thread.worker.idle()? {
                Idle::Done => thread.due = NEVER,
                Idle::More => {}
                Idle::Later => thread.due += 100 * MS,
            }
        } else {
            // A thread can wake before the core has queued all jobs of its step.
            let all = thread.jobs.len() as u64;
            let taken = if self.rng.chance(100) { 1 + self.rng.below(all) } else { all };
            let rest = thread.jobs.split_off(taken as usize);
            thread.done = Some(thread.worker.work(mem::replace(&mut thread.jobs, rest), &InTurn)?);
            if lane == Lane::Apply {
                return Ok(Effect::Applied);
            }
        }
        Ok(Effect::None)
    }
}
