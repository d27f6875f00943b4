//! The handle of a member: starts it, proposes, reads, and stops it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_net::transport::Inquiry;
use quorate_raft::{DropReason, NodeId, ReadFailure};
use quorate_raft_runtime::{ProposeError, ReadError};
use tokio::sync::{Notify, oneshot, watch};

use crate::commands::{Intake, IntakeOwner, Pending};
use crate::config::{Addresses, Config, address_of};
use crate::encoding::{self, Encoded};
use crate::entry::{Command, Entry, Guard};
use crate::error::{Cause, Error, StartError, Stopped};
use crate::group::Group;
use crate::ledger::Applied;
use crate::level::{Level, RISE_WAIT};
use crate::machine::{Machine, StateMachine};
use crate::opening::{LEADER_WAIT_MS, Opener};
use crate::snapshots::{OnDisk, SharedKind, in_memory};
use crate::stored::{Stored, StoredMachine};
use crate::supervisor::{Board, Phase, Run, Supervisor};
use crate::ticket::Ticket;
use crate::timers::Timers;

/// Lets the last attempt learn that there is no leader, so that its outcome is not unknown.
const GRACE: Duration = Duration::from_millis(2 * LEADER_WAIT_MS);
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// One running member of a group. Clones are cheap, and refer to the same member.
///
/// Every call works on every member, and on any async executor. It waits for a leader, and retries
/// while that is safe, until the [request timeout](Config::request_timeout). A command whose future
/// is dropped may still be applied. A read whose future is dropped does not begin.
///
/// The member stops in the background when the last clone is dropped. Call [`stop`](Self::stop) to
/// wait for that, for example before you open its directory again. The member of a [`Host`](crate::Host) lasts
/// as long as its host, unless its group leaves that.
pub struct Member<M: Machine> {
    pub(crate) shared: Arc<Shared<M>>,
}

pub(crate) struct Shared<M: Machine> {
    pub(crate) config: Arc<Config>,
    pub(crate) timers: Arc<Timers>,
    pub(crate) threads: Threads,
    intake: Arc<Intake<M::Response>>,
    address: String,
    /// The member's ID; 0 until it has a group.
    id: Arc<AtomicU64>,
    phase: watch::Receiver<Phase<M>>,
    group: watch::Receiver<Group>,
    stop: Arc<Notify>,
}

/// Whose threads a member runs on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Threads {
    Own,
    OfHost,
}

/// Whether a request may be sent again if its outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    Never,
    /// It changes nothing that the caller cares about.
    Harmless,
}

/// Why one attempt failed.
pub(crate) enum Failure {
    /// It has had no effect, and a later one may succeed.
    Transient(Error),
    /// It has had no effect, and a later one would fail too.
    Final(Error),
    Unknown,
}

/// The attempts of one call.
struct Attempts {
    deadline: Instant,
    may_have_applied: bool,
}

impl Attempts {
    fn within(timeout: Duration) -> Self {
        Self { deadline: Instant::now() + timeout, may_have_applied: false }
    }

    /// The error of the whole call, if this is the error of its last attempt.
    fn end(&self, last: Error) -> Error {
        if self.may_have_applied { Error::OutcomeUnknown } else { last }
    }

    /// Waits before the next attempt, and returns the time that is left for it. Fails if none is.
    async fn pause(&self, last: Error, timers: &Timers) -> Result<Duration, Error> {
        let left = self.deadline.saturating_duration_since(Instant::now() + RETRY_PAUSE);
        if left.is_zero() {
            return Err(self.end(last));
        }
        timers.sleep(RETRY_PAUSE).await;
        Ok(left)
    }
}

impl<M: Machine> Clone for Member<M> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<M: Machine> std::fmt::Debug for Member<M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Member").field(&self.address()).finish()
    }
}

impl<M: Machine> Drop for Shared<M> {
    fn drop(&mut self) {
        self.begin_stop();
    }
}

impl<M: Machine> Shared<M> {
    pub(crate) fn begin_stop(&self) {
        self.intake.begin_stop();
        self.stop.notify_one();
    }
}

impl<M: StateMachine> Member<M> {
    /// Starts a member on threads of its own. `initial` creates the state before the first command.
    /// It is called at each start, and for each snapshot that is restored.
    ///
    /// Returns when the member has opened its data, without waiting for a leader. A member that
    /// joins first waits until it is added. A founder does not wait for the others, so an error may
    /// come later, from [`stopped`](Self::stopped).
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(
        config: Config,
        initial: impl Fn() -> M + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        Self::start_of(config, in_memory(initial)).await
    }
}

impl<S: StoredMachine> Member<Stored<S>> {
    /// As [`start`](Member::start), for a state on disk. `open` opens the state in a directory within the
    /// member's own, or creates it if that directory is empty. It is called at each start, and for each state
    /// from a peer.
    ///
    /// If `open` fails with [`io::ErrorKind::InvalidData`] at a start, the member replaces the state, from its
    /// log or from a peer.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start_stored(
        config: Config,
        open: impl Fn(&Path) -> io::Result<S> + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        Self::start_of(config, OnDisk::new(open)).await
    }
}

impl<M: Machine> Member<M> {
    pub(crate) async fn start_of(config: Config, kind: SharedKind<M>) -> Result<Self, StartError> {
        let Addresses { own, listen, peers } = config.check()?;
        let (tls, to_peers) = config.open_tls()?.unzip();
        let timers = Arc::new(Timers::new().map_err(StartError::System)?);
        let inquiry = Inquiry { own: vec![own.clone()], peers, links: config.links(to_peers) };
        let config = Arc::new(config);
        let (member, board, intake) = Self::new(&config, &timers, address_of(&own), Threads::Own);
        let opener = Opener { config, listen, tls, inquiry, kind, intake };
        let (started, result) = oneshot::channel();
        let supervisor = Supervisor { opener, board, started: Some(started) };
        let thread = std::thread::Builder::new().name("supervisor".to_owned());
        thread
            .spawn(move || timers.runtime().block_on(supervisor.run()))
            .map_err(StartError::System)?;
        result.await.map_err(|_| StartError::Panicked)??;
        Ok(member)
    }

    /// The handle of a member that has yet to start, and the other ends of its channels.
    pub(crate) fn new(
        config: &Arc<Config>,
        timers: &Arc<Timers>,
        address: String,
        threads: Threads,
    ) -> (Self, Board<M>, IntakeOwner<M::Response>) {
        let (group, stop, id) = Default::default();
        let board = Board { phase: watch::Sender::new(Phase::Starting), group, stop, id };
        let intake = Intake::new(config.request_timeout, board.group.subscribe());
        let shared = Arc::new(Shared {
            intake: Arc::clone(&intake),
            config: Arc::clone(config),
            timers: Arc::clone(timers),
            threads,
            address,
            id: Arc::clone(&board.id),
            phase: board.phase.subscribe(),
            group: board.group.subscribe(),
            stop: Arc::clone(&board.stop),
        });
        (Self { shared }, board, IntakeOwner(intake))
    }

    /// Applies a command at most once, and returns its response. By then, a majority of the voters
    /// has the command on disk.
    ///
    /// The commands of one member that succeed are applied in the order in which their futures were
    /// first polled. Concurrent commands share an entry of the log.
    ///
    /// # Errors
    /// After [`Error::OutcomeUnknown`], proposing again may apply the command twice. Use
    /// [`propose_once`](Self::propose_once) to avoid that.
    pub fn propose(
        &self,
        command: &M::Command,
    ) -> impl Future<Output = Result<M::Response, Error>> + Send + use<'_, M> {
        let encoded = self.encode(command);
        async move {
            // In a statement of its own, so that the bytes are freed before the wait.
            let admitted = self.admit(Command::plain(&encoded?), None);
            admitted.await?.await
        }
    }

    /// As [`propose`](Self::propose), but returns as soon as the member has queued the command. So one
    /// task can keep many commands in flight, in their order. It waits while the member has as many
    /// in flight as its state machine applies in 100 ms or a tenth of the request timeout, whichever is
    /// shorter. The most is 16,384 commands or 32 MiB.
    ///
    /// A command that fails does not stop the later ones. If its outcome is unknown, it may be applied
    /// after them.
    ///
    /// # Errors
    /// The command is not queued, and has no effect. [`Pending`] reports all later errors.
    pub fn submit(
        &self,
        command: &M::Command,
    ) -> impl Future<Output = Result<Pending<M::Response>, Error>> + Send + use<'_, M> {
        let encoded = self.encode(command);
        async move { self.admit(Command::plain(&encoded?), None).await.map(Pending::detach) }
    }

    /// Begins a series of [tickets](Ticket), and returns the first. While another member keeps the
    /// group at the format level of 0.5.0, the first call after a start takes half a second longer.
    ///
    /// # Errors
    /// [`Error::Unavailable`], [`Error::Overloaded`] or [`Error::Stopped`].
    pub async fn ticket(&self) -> Result<Ticket, Error> {
        self.retry(Repeat::Harmless, |run| self.begin_series(run)).await
    }

    async fn begin_series(&self, run: Arc<Run<M>>) -> Result<Ticket, Failure> {
        // A series without its first number would accept a stranger's ticket. That is likeliest just
        // after a founding, when an earlier group at these addresses has had the same indexes.
        self.await_rise(&run).await?;
        let sequence = Ticket::draw_first_sequence(run.cluster);
        let first = (*run.signals.level.borrow() >= Level::BATCHES).then_some(sequence);
        match run.handle.propose(Entry::BeginSeries { first }.encode()).await? {
            Applied::Begun(series) => Ok(Ticket { series: series.0, sequence }),
            _ => unreachable!("each entry can begin a series"),
        }
    }

    /// As [`propose`](Self::propose), but also retries after an unknown outcome. The group applies
    /// only the first command with this ticket. All later calls with it, on any member, return the
    /// response of that command. A retry can follow later commands of this member.
    ///
    /// # Errors
    /// After [`Error::OutcomeUnknown`] or [`Error::Unavailable`], call again with the same ticket.
    /// An error describes only this call, and not earlier ones with the ticket.
    pub fn propose_once(
        &self,
        ticket: Ticket,
        command: &M::Command,
    ) -> impl Future<Output = Result<M::Response, Error>> + Send + use<'_, M> {
        let encoded = self.encode(command);
        async move { self.commit_once(ticket, &encoded?).await }
    }

    /// The address of this member.
    pub fn address(&self) -> &str {
        &self.shared.address
    }

    /// The leader and the members, as far as this member knows them.
    pub fn group(&self) -> Group {
        self.shared.group.borrow().clone()
    }

    /// Waits until the [group](Self::group) meets a condition, and returns it. To wait for any
    /// change, compare with the group that you saw last. Use `Duration::MAX` for no limit.
    ///
    /// # Errors
    /// [`Error::TimedOut`] or [`Error::Stopped`].
    pub async fn wait_for(
        &self,
        timeout: Duration,
        mut condition: impl FnMut(&Group) -> bool,
    ) -> Result<Group, Error> {
        let mut groups = self.shared.group.clone();
        let waiting = async {
            loop {
                let group = groups.borrow_and_update().clone();
                if condition(&group) {
                    return Ok(group);
                }
                groups.changed().await.map_err(|_| Error::Stopped)?;
            }
        };
        self.shared.timers.timeout(timeout, waiting).await.map_err(|_| Error::TimedOut)?
    }

    /// The member's metrics, in the text format of OpenMetrics, which Prometheus reads. Empty while
    /// the member does not run. On a host, the counters are those of all its members together.
    pub fn metrics(&self) -> String {
        self.run().map(|run| run.metrics.text(&run.handle.status())).unwrap_or_default()
    }

    /// Stops the member for all clones, and waits until its directory and port are free. A leader
    /// first hands over. The member stays in its group. On a host, it stays stopped until the host starts again.
    ///
    /// It does not wait for calls in progress, which fail with [`Error::OutcomeUnknown`] or
    /// [`Error::Stopped`]. So first await the commands whose outcomes you need.
    pub async fn stop(&self) -> Stopped {
        self.shared.begin_stop();
        self.stopped().await
    }

    /// Waits until the member has stopped, and returns the reason.
    pub async fn stopped(&self) -> Stopped {
        let mut phases = self.shared.phase.clone();
        match phases.wait_for(|phase| matches!(phase, Phase::Stopped(_))).await.as_deref() {
            Ok(Phase::Stopped(reason)) => reason.clone(),
            _ => Stopped::of(Err(StartError::Panicked)),
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        NodeId(self.shared.id.load(Ordering::Relaxed))
    }

    pub(crate) fn encode(&self, command: &M::Command) -> Result<Encoded, Error> {
        let bytes = encoding::encode(command).map_err(|it| Error::Encoding(Cause::new(it)))?;
        let bytes_max = self.shared.config.command_bytes_max;
        if bytes.len() > bytes_max {
            return Err(Error::TooLarge { bytes: bytes.len(), bytes_max });
        }
        // Once committed, a command that cannot be decoded would stop every member for good.
        encoding::decode::<M::Command>(&bytes).map_err(|it| Error::Encoding(Cause::new(it)))?;
        Ok(bytes)
    }

    pub(crate) fn admit(
        &self,
        command: Command<'_>,
        deadline: Option<Instant>,
    ) -> impl Future<Output = Result<Pending<M::Response>, Error>> + use<'_, M> {
        self.shared.intake.admit(command, deadline).wait(&self.shared.timers)
    }

    async fn commit_once(&self, ticket: Ticket, bytes: &[u8]) -> Result<M::Response, Error> {
        let mut attempts = Attempts::within(self.shared.config.request_timeout);
        // The first attempt can then share a batch with any other command.
        let mut own_deadline = None;
        let cluster = if let Ok(run) = self.run() {
            run.cluster
        } else {
            own_deadline = Some(attempts.deadline);
            Box::pin(self.retry(Repeat::Harmless, async |run| Ok(run.cluster))).await?
        };
        if ticket.is_foreign_to(cluster) {
            return Err(Error::TicketExpired);
        }
        let command = Command { guard: Some(Guard::Ticket(ticket)), bytes };
        loop {
            let error = match async { self.admit(command, own_deadline).await?.await }.await {
                Err(error @ (Error::OutcomeUnknown | Error::Unavailable | Error::Overloaded)) => {
                    error
                }
                Err(Error::Stopped) => return Err(attempts.end(Error::Stopped)),
                ended => return ended,
            };
            attempts.may_have_applied |= error.may_have_applied();
            Box::pin(attempts.pause(error, &self.shared.timers)).await?;
            own_deadline = Some(attempts.deadline);
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.shared.intake.is_stopping().load(Ordering::Relaxed)
    }

    /// Waits until the member's threads run, without a time limit.
    pub(crate) async fn await_run(&self) -> Result<Arc<Run<M>>, Error> {
        let mut phases = self.shared.phase.clone();
        let is_settled = |phase: &Phase<M>| match phase {
            Phase::Starting => false,
            Phase::Running(run) => !run.handle.has_stopped(),
            Phase::Stopped(_) => true,
        };
        match phases.wait_for(is_settled).await.as_deref() {
            Ok(Phase::Running(run)) => Ok(Arc::clone(run)),
            _ => Err(Error::Stopped),
        }
    }

    /// Gives the group a moment to reach the latest level, once for each run. A new group needs that.
    pub(crate) async fn await_rise(&self, run: &Run<M>) -> Result<(), ReadError> {
        let mut level = run.signals.level.subscribe();
        let has_waited = run.level_awaited_until.get().is_some_and(|until| *until < Instant::now());
        if *level.borrow() < Level::LATEST && !has_waited && !self.shared.config.holds_level {
            run.handle.confirm_read().await?;
            let until = run.level_awaited_until.get_or_init(|| Instant::now() + RISE_WAIT);
            let left = until.saturating_duration_since(Instant::now());
            let rise = level.wait_for(|level| *level >= Level::LATEST);
            let _elapsed = self.shared.timers.timeout(left, rise).await.is_err();
        }
        Ok(())
    }

    pub(crate) fn run(&self) -> Result<Arc<Run<M>>, Failure> {
        let phase = &self.shared.phase;
        match &*phase.borrow() {
            Phase::Running(run) => Ok(Arc::clone(run)),
            // Unless the supervisor has panicked.
            Phase::Starting if phase.has_changed().is_ok() => {
                Err(Failure::Transient(Error::Unavailable))
            }
            _ => Err(Failure::Final(Error::Stopped)),
        }
    }

    /// Repeats an attempt while that is safe, until the request timeout.
    pub(crate) async fn retry<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        repeat: Repeat,
        attempt: impl Fn(Arc<Run<M>>) -> F,
    ) -> Result<T, Error> {
        let Shared { config, timers, .. } = &*self.shared;
        let mut left = config.request_timeout;
        let attempts = Attempts::within(left);
        loop {
            // The network may lose a request without a sign, so a repeatable request is sent again.
            let patience = match repeat {
                Repeat::Never => left,
                Repeat::Harmless => left.min(config.election_timeout * 2),
            };
            let attempted = match self.run() {
                Ok(run) => timers.timeout(patience + GRACE, attempt(run)).await,
                Err(failure) => Ok(Err(failure)),
            };
            let error = match attempted.unwrap_or(Err(Failure::Unknown)) {
                Ok(result) => return Ok(result),
                Err(Failure::Transient(error)) => error,
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::Unknown) if repeat == Repeat::Never => {
                    return Err(Error::OutcomeUnknown);
                }
                Err(Failure::Unknown) => Error::Unavailable,
            };
            left = attempts.pause(error, timers).await?;
        }
    }
}

impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Dropped(DropReason::Overload) => Self::Transient(Error::Overloaded),
            ProposeError::Dropped(_) | ProposeError::Superseded => {
                Self::Transient(Error::Unavailable)
            }
            ProposeError::Unknown | ProposeError::TimedOut | ProposeError::Stopped => Self::Unknown,
        }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        let is_overload = error == ReadError::Failed(ReadFailure::Overload);
        Self::Transient(if is_overload { Error::Overloaded } else { Error::Unavailable })
    }
}
