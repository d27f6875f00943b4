//! Starts and stops the threads of a member.

use std::io;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_raft::{Configuration, Fault, LogIndex, Recovered, Role};
use quorate_replica::{Replica, ReplicaConfig, StateMachine};
use thiserror::Error;
use tokio::runtime::{self, Runtime};
use tokio::sync::{Semaphore, oneshot, watch};

use super::apply::ApplyThread;
use super::callers::Callers;
use super::clock::Clock;
use super::compat::Succession;
use super::consensus::Consensus;
use super::handle::{Handle, Shared};
use super::log::{LogError, LogReader, LogWriter, run_reader, run_writer};
use super::mailbox::Mailbox;
use super::repair::{self, Repairer, Repairs};
use super::requests::Requests;
use super::{HostedMachine, MachineError, RuntimeConfig, query, store};
use crate::identity::Incarnation;
use crate::metrics::RuntimeMetrics;
use crate::transport::Transport;

/// The parts of a member.
#[derive(Debug)]
pub struct Parts<M, W, R> {
    /// The replica's configuration.
    pub replica: ReplicaConfig,
    /// The state found on disk.
    pub recovered: Recovered,
    /// The state machine, as of `recovered.applied`.
    pub machine: M,
    /// Writes the log.
    pub writer: W,
    /// Reads the same log.
    pub reader: R,
    /// The configuration as of `recovered.applied`, which is committed. Without members if unknown.
    pub committed: Configuration,
    /// The incarnation of the data directory. 0 if the configuration should not record it.
    pub incarnation: Incarnation,
    /// The mailboxes' limits.
    pub config: RuntimeConfig,
    /// Use the default if nothing reads them.
    pub metrics: RuntimeMetrics,
}

/// A running member. Dropping it stops the member.
pub struct Running<M: StateMachine> {
    handle: Handle<M>,
    threads: Vec<JoinHandle<()>>,
    /// Dropping it closes the connections to peers. They outlive the replica, for its last messages.
    keep_connections: Option<oneshot::Sender<()>>,
}

/// Why a member stopped.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum StopReason {
    /// [`Running::stop`] was called.
    #[error("stop requested")]
    Asked,
    /// The log failed. Nothing is written after that.
    #[error("the log failed: {0}")]
    Log(Arc<LogError>),
    /// The replica found a violated invariant.
    #[error("a Raft safety check failed: {0}")]
    Fault(Fault),
    /// The state machine cannot apply a committed command.
    #[error("cannot apply log entry {index}: {error}")]
    Apply {
        /// The entry.
        index: LogIndex,
        /// The state machine's error.
        error: MachineError,
    },
    /// The state machine failed otherwise.
    #[error("the store failed: {0}")]
    Machine(MachineError),
    /// The member applied its own removal.
    #[error("this member was removed from its cluster")]
    Removed,
    /// The other members know of the removal, this one does not.
    #[error(
        "the other members reject this member because it was removed from the cluster; to rejoin, \
         add it with `member add` and start it with an empty data directory"
    )]
    Disowned,
    /// The cluster was recovered by force without this member.
    #[error(
        "the cluster was recovered by force without this member and no longer accepts its data; to \
         rejoin, add it with `member add` and start it with an empty data directory"
    )]
    Fenced,
    /// The member lost its data without knowing it.
    #[error(
        "the other members know this member with a different data directory: without its old data \
         it could vote twice in one term; restore the old directory, or start with an empty one \
         and --initial-cluster-state existing, or replace the member"
    )]
    Forgotten,
    /// Most voters agree on other data.
    #[error("the keys or values of this member differ from those of most voters")]
    Differs,
    /// A thread panicked. The panic message is on standard error.
    #[error(
        "the {thread} thread panicked: this is a bug in quorate, and standard error has the details"
    )]
    Panicked {
        /// The thread's name.
        thread: &'static str,
    },
}

impl StopReason {
    pub(super) fn machine(error: impl Into<MachineError>) -> Self {
        Self::Machine(error.into())
    }
}

impl From<LogError> for StopReason {
    fn from(error: LogError) -> Self {
        Self::Log(Arc::new(error))
    }
}

/// Starts a member. `transport` makes the transport from the member's handle, to which it delivers
/// messages.
///
/// # Errors
/// A thread cannot be started.
pub fn start<M, W, R>(
    parts: Parts<M, W, R>,
    transport: impl FnOnce(&Handle<M>) -> Arc<dyn Transport>,
) -> io::Result<Running<M>>
where
    M: HostedMachine,
    W: LogWriter,
    R: LogReader,
{
    launch(parts, None, None, transport)
}

/// As [`start`], for a member that repairs its log and its state from its peers, and lends to them.
///
/// # Errors
/// A thread cannot be started.
pub fn start_repairing<M: HostedMachine, W: LogWriter, R: LogReader>(
    parts: Parts<M, W, R>,
    repairs: Repairs,
    transport: impl FnOnce(&Handle<M>) -> Arc<dyn Transport>,
) -> io::Result<Running<M>> {
    launch(parts, Some(repairs), None, transport)
}

/// Starts a member. It publishes to the receivers of `earlier`, if there is one.
pub(super) fn launch<M: HostedMachine, W: LogWriter, R: LogReader>(
    parts: Parts<M, W, R>,
    mut repairs: Option<Repairs>,
    earlier: Option<&Shared<M>>,
    transport: impl FnOnce(&Handle<M>) -> Arc<dyn Transport>,
) -> io::Result<Running<M>> {
    let Parts { machine, mut writer, reader, committed, config, metrics, .. } = parts;
    let clock = Clock::start();
    let incarnations = (parts.replica.boot, parts.incarnation);
    // A state on disk lags behind the answers that clients received.
    let keeps_state = parts.replica.flush.is_some();
    let mut replica = Replica::new(parts.replica, parts.recovered, clock.now());
    replica.resume_commit(writer.commit());
    if keeps_state {
        replica.hold_clients();
    }
    let runtime = UnusedRuntime::new()?;
    let remains = repairs.as_mut().and_then(|repairs| repairs.remains.take());
    let shared = Arc::new(Shared {
        repairer: repairs.map(|repairs| Repairer::new(repairs, machine.mender())),
        source: Mutex::new(machine.snapshot_source()),
        ..Shared::new(config, metrics, runtime.handle.clone(), &replica, earlier)
    });
    shared.watch_mender();
    let handle = Handle { shared: Arc::clone(&shared) };
    let transport = transport(&handle);
    let _ = shared.transport.set(Arc::downgrade(&transport));
    transport.committed(committed.version);
    let apply = ApplyThread::new(Arc::clone(&shared), machine);
    let consensus =
        Consensus::new(shared, replica, transport, clock, incarnations, committed, remains);

    let (keep, released) = oneshot::channel();
    let mut running = Running { handle, threads: Vec::new(), keep_connections: Some(keep) };
    running.spawn("log", move |shared| run_writer(shared, &mut writer))?;
    running.spawn("log-reader", move |shared| run_reader(shared, &reader))?;
    running.spawn("store", store::run)?;
    running.spawn("history", query::run)?;
    if running.handle.shared.repairer.is_some() {
        running.spawn("repair", repair::run)?;
    }
    running.spawn("apply", move |_| apply.run())?;
    running.spawn("consensus", move |shared| {
        runtime.take().block_on(run_consensus(shared, consensus, released));
        Ok(())
    })?;
    Ok(running)
}

/// Publishes a first value, to the receivers of `earlier` if there is one.
fn publish<T>(earlier: Option<&watch::Sender<T>>, value: T) -> watch::Sender<T> {
    let Some(sender) = earlier else { return watch::Sender::new(value) };
    sender.send_replace(value);
    sender.clone()
}

/// Runs the replica, and then only the connections to peers until they are `released`.
async fn run_consensus<M: HostedMachine>(
    shared: &Shared<M>,
    consensus: Consensus<M>,
    released: oneshot::Receiver<()>,
) {
    // Spawned, because the connections wake a task without a system call.
    let ended = tokio::spawn(consensus.run()).await;
    if let Err(reason) = ended.unwrap_or(Err(StopReason::Panicked { thread: "consensus" })) {
        shared.stop(reason);
    }
    let _ = released.await;
}

/// A runtime on its way to its thread. A failed start may drop it within a task, where dropping a
/// plain runtime would panic.
struct UnusedRuntime {
    handle: runtime::Handle,
    runtime: Option<Runtime>,
}

impl UnusedRuntime {
    fn new() -> io::Result<Self> {
        let runtime =
            runtime::Builder::new_current_thread().thread_name("peers").enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    fn take(mut self) -> Runtime {
        self.runtime.take().expect("only this call and the drop take it")
    }
}

impl Drop for UnusedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl<M: HostedMachine> Running<M> {
    /// The member's handle.
    pub fn handle(&self) -> &Handle<M> {
        &self.handle
    }

    /// Waits until the member stops by itself, and returns the reason.
    pub async fn stopped(&self) -> StopReason {
        let mut stopped = self.handle.shared.stopped.subscribe();
        match stopped.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or(StopReason::Asked),
            // Cannot happen: the sender lives in `self`.
            Err(_closed) => StopReason::Asked,
        }
    }

    /// Transfers leadership if this member leads. Waits up to `wait_ms_max` for it to step down.
    pub async fn hand_over(&self, wait_ms_max: u64) {
        let mut status = self.handle.status_changes();
        self.handle.hand_over();
        let follows = status.wait_for(|status| status.role.role != Role::Leader);
        // Otherwise the others elect a leader after their election timeout.
        let _ = tokio::time::timeout(Duration::from_millis(wait_ms_max), follows).await;
    }

    /// Stops the threads and waits for them. The log completes its waiting writes first.
    pub fn stop(mut self) -> StopReason {
        self.handle.shared.stop(StopReason::Asked);
        self.keep_connections = None;
        for thread in self.threads.drain(..) {
            // A panic has been reported as the reason.
            let _ = thread.join();
        }
        self.handle.shared.retire();
        self.handle.shared.stopped.borrow().clone().unwrap_or(StopReason::Asked)
    }

    /// Starts a thread. If `run` fails, the member stops.
    fn spawn(
        &mut self,
        name: &'static str,
        run: impl FnOnce(&Shared<M>) -> Result<(), StopReason> + Send + 'static,
    ) -> io::Result<()> {
        let shared = Arc::clone(&self.handle.shared);
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            let _guard = StopOnPanic { shared: Arc::clone(&shared), thread: name };
            if let Err(reason) = run(&shared) {
                shared.stop(reason);
            }
        })?;
        self.threads.push(thread);
        Ok(())
    }
}

/// Stops the member, also after an error during its start.
impl<M: StateMachine> Drop for Running<M> {
    fn drop(&mut self) {
        self.handle.shared.stop(StopReason::Asked);
    }
}

impl<M: StateMachine> Shared<M> {
    fn new(
        config: RuntimeConfig,
        metrics: RuntimeMetrics,
        consensus_runtime: runtime::Handle,
        replica: &Replica,
        earlier: Option<&Self>,
    ) -> Self {
        Self {
            consensus_runtime,
            long_reads: Arc::new(Semaphore::new(config.queries_max.min(Semaphore::MAX_PERMITS))),
            config,
            metrics,
            callers: Callers::default(),
            requests: Requests::new(),
            inputs: Mailbox::new(),
            applies: Mailbox::new(),
            idle_machine: Mutex::new(None),
            writes: Mailbox::new(),
            loads: Mailbox::new(),
            jobs: Mailbox::new(),
            finishes: Mailbox::new(),
            source: Mutex::new(None),
            repairer: None,
            succession: Succession::new(),
            status: publish(earlier.map(|it| &it.status), replica.status()),
            term: replica.status().role.term.0.into(),
            role: publish(earlier.map(|it| &it.role), replica.status().role),
            readiness: publish(earlier.map(|it| &it.readiness), replica.readiness()),
            stopped: watch::Sender::new(None),
            failed_read: watch::Sender::new(None),
            is_quarantined: replica.node().is_quarantined().into(),
            reinstates: false.into(),
            lease_messages: earlier.map(|it| it.lease_messages.clone()).unwrap_or_default(),
            checksum_requests: OnceLock::new(),
            state_digest_requests: OnceLock::new(),
            record_requests: OnceLock::new(),
            damage_reports: OnceLock::new(),
            transport: OnceLock::new(),
        }
    }

    /// Releases the data of a member whose threads have ended, because its handles may live on.
    fn retire(&self) {
        self.source().take();
        if let Some(repairer) = &self.repairer {
            repairer.mender.lock().unwrap_or_else(PoisonError::into_inner).take();
        }
        self.inputs.clear();
        self.applies.clear();
        self.jobs.clear();
        self.finishes.clear();
        self.await_successor();
    }

    /// Leaves the stop to the caller of [`Handle::failed_read`], if there is one.
    pub(super) fn read_failed(&self, reason: StopReason) -> Result<(), StopReason> {
        if self.failed_read.borrow().is_some() {
            return Ok(());
        }
        self.failed_read.send(Some(reason.clone())).map_err(|_| reason)
    }

    /// As `read_failed` if the store is damaged. The log has all entries that the store lacks, so
    /// commands can go on for a moment.
    pub(super) fn store_failed(&self, error: MachineError) -> Result<(), StopReason> {
        let is_damage = matches!(&error, MachineError::Store(cause) if cause.is_corrupt());
        let reason = StopReason::Machine(error);
        if is_damage { self.read_failed(reason) } else { Err(reason) }
    }

    /// Ends all threads. Keeps the first reason.
    pub(super) fn stop(&self, reason: StopReason) {
        // Closed before the reason is published, so that nothing is accepted after it.
        self.requests.close();
        self.inputs.close();
        self.applies.close();
        self.writes.close();
        self.loads.close();
        self.jobs.close();
        self.finishes.close();
        self.repairer.iter().for_each(|repairer| repairer.jobs.close());
        self.stopped.send_if_modified(|held| {
            let first = held.is_none();
            if first {
                *held = Some(reason);
            }
            first
        });
    }
}

/// Stops the whole member if one of its threads panics. Otherwise it would look alive but answer
/// nothing.
struct StopOnPanic<M: StateMachine> {
    shared: Arc<Shared<M>>,
    thread: &'static str,
}

impl<M: StateMachine> Drop for StopOnPanic<M> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.shared.stop(StopReason::Panicked { thread: self.thread });
        }
    }
}
