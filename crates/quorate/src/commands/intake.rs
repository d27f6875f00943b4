//! Admits a member's commands in their order, and gathers them into batches.
//!
//! A caller appends its command to the open batch. The consensus thread takes the batches when a round
//! begins, which for a lone command is at once. Without room, or while the member's threads do not run,
//! callers wait in a *line*. The thread that makes room moves their commands on, so that no later caller
//! can overtake them before they are polled again.

use std::collections::BTreeMap;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_raft::DropReason;
use quorate_raft_runtime::{Batch, BatchRoom, Gathered, Gatherer, ProposeError};
use tokio::sync::{oneshot, watch};

use super::answers::{Answers, Pending};
use super::window::Window;
use crate::entry::{BATCH_BYTES_MAX, BatchWriter, Command, Entry};
use crate::error::Error;
use crate::group::Group;
use crate::ledger::Applied;
use crate::level::Level;
use crate::timers::Timers;

/// The bytes of the commands that are admitted and not applied. One command is always admitted.
const ADMITTED_BYTES_MAX: usize = 32 << 20;
/// The clock is read for one of this many commands.
const COMMANDS_PER_CLOCK: usize = 16;
/// Commands from the line share a batch, and so its deadline, if theirs differ by less than this.
const DEADLINE_SPREAD_MAX: Duration = Duration::from_millis(10);

type Wake = Arc<dyn Fn() + Send + Sync>;

/// It outlasts the restarts of a member's threads.
pub(crate) struct Intake<R> {
    state: Mutex<State<R>>,
    request_timeout: Duration,
    is_stopping: Arc<AtomicBool>,
    group: watch::Receiver<Group>,
}

enum Threads {
    Starting,
    Running(Wake),
    Stopped,
}

struct State<R> {
    threads: Threads,
    level: Level,
    /// Only the last one can grow.
    batches: Vec<OpenBatch<R>>,
    /// The commands in `batches`, and the count at which the consensus thread wants its wake.
    gathered: usize,
    goal: usize,
    last_arrival: Instant,
    admitted: Size,
    window: Window,
    line: BTreeMap<u64, Waiting<R>>,
    line_number_last: u64,
}

#[derive(Clone, Copy, Default)]
struct Size {
    commands: usize,
    bytes: usize,
}

struct OpenBatch<R> {
    content: Content,
    size: Size,
    deadline: Instant,
    answers: Arc<Answers<R>>,
    /// Whether its callers have waited in the line, and so have less time left than a new caller.
    is_from_line: bool,
}

enum Content {
    Shared(BatchWriter),
    /// The entry of a large command, which its caller has copied without the lock.
    Whole(Arc<[u8]>),
}

/// A command in the line.
struct Waiting<R> {
    entry: Arc<[u8]>,
    deadline: Instant,
    admitted: oneshot::Sender<Pending<R>>,
}

/// A command on its way into a batch.
struct Arrival<'a> {
    command: Command<'a>,
    /// Its own entry, if that exists already.
    entry: Option<Arc<[u8]>>,
    /// `None` if its time begins now.
    deadline: Option<Instant>,
}

impl<R: Send + 'static> Intake<R> {
    pub(crate) fn new(request_timeout: Duration, group: watch::Receiver<Group>) -> Arc<Self> {
        let state = State {
            threads: Threads::Starting,
            level: Level::FIRST,
            batches: Vec::new(),
            gathered: 0,
            goal: usize::MAX,
            last_arrival: Instant::now(),
            admitted: Size::default(),
            window: Window::new(request_timeout),
            line: BTreeMap::new(),
            line_number_last: 0,
        };
        Arc::new(Self {
            state: Mutex::new(state),
            request_timeout,
            is_stopping: Arc::default(),
            group,
        })
    }

    /// Queues the command, or puts it into the line. Without a deadline, it has the whole request
    /// timeout.
    pub(crate) fn admit(
        &self,
        command: Command<'_>,
        deadline: Option<Instant>,
    ) -> Admission<'_, R> {
        let encode = || Arc::from(Entry::Command(command).encode());
        let entry = (command.bytes.len() > BATCH_BYTES_MAX).then(encode);
        let mut state = self.lock();
        if state.line.is_empty() && state.has_room_for(command) {
            let pending = self.gather(&mut state, Arrival { command, entry, deadline });
            wake_if_due(state);
            return Admission::Queued(pending);
        }
        let deadline = deadline.unwrap_or_else(|| Instant::now() + self.request_timeout);
        let (admitted, admission) = oneshot::channel();
        state.line_number_last += 1;
        let number = state.line_number_last;
        // Otherwise the dropped sender reports the stop.
        if !matches!(state.threads, Threads::Stopped) {
            let entry = entry.unwrap_or_else(encode);
            state.line.insert(number, Waiting { entry, deadline, admitted });
        }
        Admission::InLine(InLine { intake: self, number, deadline, admission })
    }

    fn gather(&self, state: &mut State<R>, arrival: Arrival<'_>) -> Pending<R> {
        let Arrival { command, entry, deadline } = arrival;
        let bytes = command.bytes.len();
        let is_shared = state.level >= Level::BATCHES
            && state.batches.last().is_some_and(|last| {
                last.size.commands < state.window.batch_commands_max && last.takes(bytes, deadline)
            });
        if !is_shared || state.gathered.is_multiple_of(COMMANDS_PER_CLOCK) {
            state.last_arrival = Instant::now();
        }
        if !is_shared {
            let whole = entry.filter(|_| bytes > BATCH_BYTES_MAX);
            state.batches.push(OpenBatch {
                content: whole.map_or_else(|| Content::Shared(BatchWriter::new()), Content::Whole),
                size: Size::default(),
                deadline: deadline.unwrap_or(state.last_arrival + self.request_timeout),
                answers: Answers::new(Arc::clone(&self.is_stopping)),
                is_from_line: deadline.is_some(),
            });
        }
        let batch = state.batches.last_mut().expect("there is an open batch");
        if let Content::Shared(writer) = &mut batch.content {
            writer.push(command);
        }
        let pending = Pending::new(&batch.answers, batch.size.commands);
        for size in [&mut batch.size, &mut state.admitted] {
            (size.commands, size.bytes) = (size.commands + 1, size.bytes + bytes);
        }
        state.gathered += 1;
        pending
    }

    /// Admits the first commands of the line, as far as there is room.
    fn advance_line(&self, mut state: MutexGuard<'_, State<R>>) {
        let mut admissions = Vec::new();
        while let Some(entry) = state.line.values().next().map(|first| Arc::clone(&first.entry)) {
            let Some(Entry::Command(command)) = Entry::decode(&entry) else {
                unreachable!("the line has only commands");
            };
            if !state.has_room_for(command) {
                break;
            }
            let (_, Waiting { entry, deadline, admitted }) =
                state.line.pop_first().expect("the line has a first command");
            let arrival = Arrival { command, entry: Some(entry), deadline: Some(deadline) };
            admissions.push((admitted, self.gather(&mut state, arrival)));
        }
        wake_if_due(state);
        for (admitted, pending) in admissions {
            // A command whose future is dropped may still be applied.
            let _ = admitted.send(pending);
        }
    }

    /// Notes that the program has asked for a stop, which then explains the commands that fail.
    pub(crate) fn begin_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> &AtomicBool {
        &self.is_stopping
    }

    fn lock(&self) -> MutexGuard<'_, State<R>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<R> State<R> {
    fn has_room_for(&self, command: Command<'_>) -> bool {
        let Size { commands, bytes } = self.admitted;
        let fits = commands < self.window.commands_max
            && bytes + command.bytes.len() <= ADMITTED_BYTES_MAX;
        matches!(self.threads, Threads::Running(_)) && (fits || commands == 0)
    }
}

impl<R> OpenBatch<R> {
    fn takes(&self, bytes: usize, deadline: Option<Instant>) -> bool {
        let Content::Shared(writer) = &self.content else { return false };
        let shares_deadline = deadline.map_or(!self.is_from_line, |deadline| {
            (self.deadline..self.deadline + DEADLINE_SPREAD_MAX).contains(&deadline)
        });
        shares_deadline && writer.has_room_for(bytes)
    }
}

fn wake_if_due<R>(mut state: MutexGuard<'_, State<R>>) {
    if state.gathered >= state.goal
        && let Threads::Running(wake) = &state.threads
    {
        let wake = Arc::clone(wake);
        state.goal = usize::MAX;
        drop(state);
        wake();
    }
}

pub(crate) enum Admission<'a, R: Send + 'static> {
    Queued(Pending<R>),
    InLine(InLine<'a, R>),
}

impl<R: Send + 'static> Admission<'_, R> {
    /// Waits until the command is queued.
    pub(crate) async fn wait(self, timers: &Timers) -> Result<Pending<R>, Error> {
        match self {
            Self::Queued(pending) => Ok(pending),
            // Boxed, so that the future of each usual call stays small.
            Self::InLine(in_line) => Box::pin(in_line.wait(timers)).await,
        }
    }
}

/// A caller's place in the line. Dropping it takes the command out, unless that is admitted.
pub(crate) struct InLine<'a, R: Send + 'static> {
    intake: &'a Intake<R>,
    number: u64,
    deadline: Instant,
    admission: oneshot::Receiver<Pending<R>>,
}

impl<R: Send + 'static> InLine<'_, R> {
    async fn wait(mut self, timers: &Timers) -> Result<Pending<R>, Error> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        if let Ok(admission) = timers.timeout(left, &mut self.admission).await {
            return admission.map_err(|_| Error::Stopped);
        }
        match self.leave() {
            Some(error) => Err(error),
            None => (&mut self.admission).await.map_err(|_| Error::Stopped),
        }
    }

    /// Returns why the command has waited, or `None` if it has left the line before.
    fn leave(&self) -> Option<Error> {
        let mut state = self.intake.lock();
        state.line.remove(&self.number)?;
        // A smaller command behind this one may fit.
        self.intake.advance_line(state);
        let has_leader = self.intake.group.borrow().leader.is_some();
        Some(if has_leader { Error::Overloaded } else { Error::Unavailable })
    }
}

impl<R: Send + 'static> Drop for InLine<'_, R> {
    fn drop(&mut self) {
        self.leave();
    }
}

/// The share of one batch in the admitted commands.
struct Room<R: Send + 'static> {
    intake: Arc<Intake<R>>,
    size: Size,
    apply_time: Option<Duration>,
}

impl<R: Send + 'static> BatchRoom for Room<R> {
    fn applied_in(&mut self, time: Duration) {
        self.apply_time = Some(time);
    }
}

impl<R: Send + 'static> Drop for Room<R> {
    fn drop(&mut self) {
        let mut state = self.intake.lock();
        if let Some(time) = self.apply_time {
            let admitted = state.admitted.commands;
            state.window.observe(self.size.commands, time, admitted);
        }
        state.admitted.commands -= self.size.commands;
        state.admitted.bytes -= self.size.bytes;
        self.intake.advance_line(state);
    }
}

/// The intake, as the thread that starts the member's other threads has it. Dropping it ends the line.
pub(crate) struct IntakeOwner<R: Send + 'static>(pub(crate) Arc<Intake<R>>);

impl<R: Send + 'static> IntakeOwner<R> {
    /// For one start of the threads, whose state machine reports its level there.
    pub(crate) fn gatherer(&self, level: watch::Receiver<Level>) -> Arc<dyn Gatherer<Applied<R>>> {
        Arc::new(Outlet { intake: Arc::clone(&self.0), level })
    }
}

impl<R: Send + 'static> Drop for IntakeOwner<R> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.threads = Threads::Stopped;
        let line = mem::take(&mut state.line);
        // The callers are woken without the lock.
        drop((state, line));
    }
}

struct Outlet<R> {
    intake: Arc<Intake<R>>,
    level: watch::Receiver<Level>,
}

impl<R: Send + 'static> Gatherer<Applied<R>> for Outlet<R> {
    fn open(&self, wake: Wake) {
        let mut state = self.intake.lock();
        (state.threads, state.level) = (Threads::Running(wake), *self.level.borrow());
        self.intake.advance_line(state);
    }

    fn wake_at(&self, commands: usize) -> usize {
        let mut state = self.intake.lock();
        state.goal = commands;
        if state.level < Level::LATEST {
            state.level = *self.level.borrow();
        }
        state.gathered
    }

    fn take(&self) -> Gathered<Applied<R>> {
        let mut state = self.intake.lock();
        let (open, last_arrival) = (mem::take(&mut state.batches), state.last_arrival);
        state.gathered = 0;
        drop(state);
        let close = |OpenBatch { content, size, deadline, answers, .. }| Batch {
            data: match content {
                Content::Shared(writer) => writer.finish(),
                Content::Whole(entry) => entry,
            },
            commands: size.commands,
            deadline,
            callers: answers,
            room: Box::new(Room { intake: Arc::clone(&self.intake), size, apply_time: None }),
        };
        Gathered { batches: open.into_iter().map(close).collect(), last_arrival }
    }

    fn close(&self) {
        let mut state = self.intake.lock();
        if !matches!(state.threads, Threads::Stopped) {
            state.threads = Threads::Starting;
        }
        drop(state);
        for batch in self.take().batches {
            batch.callers.answer(Err(ProposeError::Dropped(DropReason::Stopping)));
        }
    }
}
