//! The apply thread. Only it changes the state machine, so commands are applied in the order of the
//! log, and every read falls between two of them. Long work runs in steps, one of each between two
//! batches. In between, it lends the state machine to readers on other threads.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_net::threads::Reply;
use quorate_raft::{Configuration, Entry, LogIndex, Payload};
use quorate_replica::{Applier, Event, Next};

use super::config::HostedMachine;
use super::error::{ProposeError, StopReason};
use super::input::{ApplyItem, CommandTimes, Input, StoreItem, Waiter};
use super::lender::Lender;
use super::mailbox::Taken;
use super::query::{BoxedRead, Stepped};
use super::shared::Shared;

/// How often a long batch reports its progress. The replica judges the member by it.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);

type Outcome<R> = Result<(R, CommandTimes), ProposeError>;
/// The outcome of a command, with its caller.
type Answer<R> = (Reply<Outcome<R>>, Outcome<R>);

/// The thread's state.
pub(super) struct ApplyThread<M: HostedMachine> {
    shared: Arc<Shared<M>>,
    machine: Box<Applier<M>>,
    /// The last applied entry, until it is reported.
    applied: Option<LogIndex>,
    /// When the first entry since the last report began.
    unreported_since: Option<Instant>,
    /// Reads with steps left.
    reads: Vec<BoxedRead<M>>,
    /// Background work has found damage, and is not repeated.
    has_failed: bool,
}

impl<M: HostedMachine> ApplyThread<M> {
    pub(super) fn new(shared: Arc<Shared<M>>, machine: M) -> Self {
        let machine = Box::new(Applier::new(machine));
        Self {
            shared,
            machine,
            applied: None,
            unreported_since: None,
            reads: Vec::new(),
            has_failed: false,
        }
    }

    pub(super) fn run(mut self) -> Result<(), StopReason> {
        let mut items = Vec::new();
        loop {
            // Do not wait while there are steps left.
            let busy = self.has_steps_left();
            self.shared.lender.lend(self.machine);
            let taken = loop {
                let taken = self.shared.applies.take(&mut items, busy.then(Instant::now));
                run_visits(&self.shared.lender, &mut items);
                if busy || !items.is_empty() || taken == Taken::Closed {
                    break taken;
                }
            };
            self.machine = self.shared.lender.take_back();
            let Some(next) = self.work(&mut items, taken)? else { return Ok(()) };
            self = next;
        }
    }

    /// The same as a task, which leaves its thread to others after each batch.
    pub(super) async fn run_in_turns(mut self) -> Result<(), StopReason> {
        let mut items = Vec::new();
        loop {
            if self.has_steps_left() {
                self.shared.applies.push(ApplyItem::Serve(Vec::new()));
            }
            self.shared.lender.lend(self.machine);
            let taken = loop {
                self.shared.applies.next_turn().await;
                let taken = self.shared.applies.take_waiting(&mut items);
                run_visits(&self.shared.lender, &mut items);
                if !items.is_empty() || taken == Taken::Closed {
                    break taken;
                }
            };
            self.machine = self.shared.lender.take_back();
            let Some(next) = self.work(&mut items, taken)? else { return Ok(()) };
            self = next;
        }
    }

    /// Handles a batch, and takes one step of all long work. After a failure or the last batch, the state
    /// machine is dropped, and so never lent again.
    #[inline]
    fn work(
        mut self,
        items: &mut Vec<ApplyItem<M>>,
        taken: Taken,
    ) -> Result<Option<Self>, StopReason> {
        for item in items.drain(..) {
            self.handle(item)?;
        }
        self.unreported_since = None;
        if let Some(index) = self.applied.take() {
            // The step may confirm reads, which then look for the state machine at once.
            self.shared.lender.lend(self.machine);
            self.shared.report(Event::Applied(index));
            self.machine = self.shared.lender.take_back();
        }
        if taken == Taken::Closed {
            return Ok(None);
        }
        self.step_reads()?;
        if self.has_background_work() {
            self.step_background()?;
        }
        Ok(Some(self))
    }

    fn has_steps_left(&self) -> bool {
        self.has_background_work() || !self.reads.is_empty()
    }

    fn report_applied(&mut self) {
        self.unreported_since = None;
        if let Some(index) = self.applied.take() {
            self.notify(Event::Applied(index));
        }
    }

    fn has_background_work(&self) -> bool {
        self.machine.is_busy() && !self.has_failed
    }

    fn step_background(&mut self) -> Result<(), StopReason> {
        match self.machine.background() {
            Ok(next) => self.carry_out(next),
            Err(error) => {
                self.has_failed = true;
                self.shared.store_failed(error)?;
            }
        }
        Ok(())
    }

    fn handle(&mut self, item: ApplyItem<M>) -> Result<(), StopReason> {
        match item {
            ApplyItem::Apply { entries, committed, counted } => {
                let mut answers = Vec::new();
                let applied: Result<(), StopReason> =
                    entries.into_iter().try_for_each(|(entry, waiter)| {
                        self.apply(&entry, waiter, committed, &mut answers)
                    });
                self.shared.unapplied_commands.fetch_sub(counted, Ordering::Relaxed);
                Reply::send_all(answers);
                applied?;
            }
            ApplyItem::Serve(reads) => {
                // A read may release what the state machine kept for it.
                self.machine.disturb();
                for read in reads {
                    self.step(read)?;
                }
            }
            ApplyItem::Visit(_) => unreachable!("visits run while the state machine is lent"),
            ApplyItem::Flush(at) => {
                let next = self.machine.flush(&at);
                self.carry_out(next);
            }
            ApplyItem::Install { index, staged } => {
                let installed = self.machine.install(staged.into_inner());
                installed.map_err(|error| self.shared.machine_failed(error))?;
                self.applied = Some(index);
                self.shared.installs.fetch_add(1, Ordering::Relaxed);
                for read in &mut self.reads {
                    read.restart();
                }
            }
            ApplyItem::JobDone(ticket) => {
                let event = self.machine.job_done(ticket);
                event.into_iter().for_each(|event| self.notify(event));
            }
        }
        Ok(())
    }

    /// Applies one entry, and adds the answers for the callers of its commands.
    fn apply(
        &mut self,
        entry: &Entry,
        waiter: Option<Waiter<M>>,
        committed: Instant,
        answers: &mut Vec<Answer<M::Response>>,
    ) -> Result<(), StopReason> {
        let index = entry.id.index;
        let began = Instant::now();
        if self.unreported_since.is_some_and(|since| began - since >= REPORT_INTERVAL) {
            // A stop does not wait for a long backlog. The next start finds it in the log.
            self.shared.stopped.borrow().clone().map_or(Ok(()), Err)?;
            self.report_applied();
        }
        self.unreported_since.get_or_insert(began);
        let response = self
            .machine
            .apply(entry)
            .map_err(|error| StopReason::Apply { index, error: (self.shared.failure)(error) })?;
        self.applied = Some(index);
        match (waiter, response, &entry.payload) {
            (Some(Waiter::Command(respond)), Some(response), _) => {
                let times = CommandTimes { committed, began, applied: Instant::now() };
                answers.push((respond, Ok((response, times))));
            }
            (Some(Waiter::Commands(callers)), Some(response), _) => {
                let times = CommandTimes { committed, began, applied: Instant::now() };
                let format = self.shared.entry_format.get().expect("it has joined the commands");
                let responses = (format.split)(response);
                assert_eq!(responses.len(), callers.len(), "each command has a response");
                answers.extend(
                    callers.into_iter().zip(responses.into_iter().map(|it| Ok((it, times)))),
                );
            }
            (Some(Waiter::Batch(mut batch)), Some(response), _) => {
                batch.applied(response, began.elapsed());
            }
            (Some(Waiter::Change(respond)), _, Payload::Configuration { configuration, .. }) => {
                respond.send(Ok(Configuration::clone(configuration)));
            }
            _ => {}
        }
        Ok(())
    }

    /// Runs one step of each read.
    fn step_reads(&mut self) -> Result<(), StopReason> {
        let before = self.reads.len();
        for read in std::mem::take(&mut self.reads) {
            self.step(read)?;
        }
        if self.reads.len() < before {
            self.machine.disturb();
        }
        Ok(())
    }

    fn step(&mut self, read: BoxedRead<M>) -> Result<(), StopReason> {
        let stepped = read.step(self.machine.machine_mut());
        match stepped.map_err(|error| self.shared.machine_failed(error))? {
            Stepped::Answered => {}
            Stepped::More(read) => self.reads.push(read),
            Stepped::Finish(read) => self.shared.finishes.push(read),
        }
        Ok(())
    }

    fn carry_out(&self, next: Next<M::Error>) {
        match next {
            Next::Rest | Next::GoOn => {}
            Next::Run(work) => self.shared.jobs.push(StoreItem::Work(work)),
            Next::Tell(event) => self.notify(event),
        }
    }

    fn notify(&self, event: Event) {
        self.shared.inputs.push(Input::Event(event));
    }
}

/// Runs and removes the visits. They go before the other items, because they have already waited for
/// a batch.
fn run_visits<M: HostedMachine>(lender: &Lender<M>, items: &mut Vec<ApplyItem<M>>) {
    for item in items.extract_if(.., |item| matches!(item, ApplyItem::Visit(_))) {
        if let ApplyItem::Visit(visit) = item {
            visit(lender);
        }
    }
}
