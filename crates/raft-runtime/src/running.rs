//! Starts and stops the threads of a member.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use quorate_net::transport::Transport;
use quorate_raft::{LogIndex, Recovered};
use quorate_replica::{Replica, ReplicaConfig, StateMachine};
use tokio::runtime::{self, Runtime};
use tokio::sync::oneshot;

use super::apply::ApplyThread;
use super::batches::Gatherer;
use super::clock::Clock;
use super::config::{HostedMachine, Parts};
use super::consensus::{Consensus, host_config};
use super::error::{Failure, StopReason};
use super::handle::Handle;
use super::log::{LogReader, LogWriter};
use super::log_threads::{loader, run_writer};
use super::repairer::Repairs;
use super::shared::{DISK_NAME, Shared};
use super::stepper::{Stepper, TakesResults};
use super::{history, marking, repair, store};

pub struct Options<M: StateMachine> {
    /// With them, the member repairs its log and its state from its peers, and lends to them.
    /// Without them, damage stops it.
    pub repairs: Option<Repairs>,
    /// Wraps an error of the state machine. The default is [`Failure::new`].
    pub failure: fn(M::Error) -> Failure,
    /// What messages call the disk of the log.
    pub disk_name: &'static str,
    /// Where callers gather commands into entries, beside the proposals of the [`Handle`].
    pub gatherer: Option<Arc<dyn Gatherer<M::Response>>>,
}

impl<M: StateMachine> Default for Options<M> {
    fn default() -> Self {
        Self { repairs: None, failure: Failure::new, disk_name: DISK_NAME, gatherer: None }
    }
}

/// A running member. Dropping it stops the member.
pub struct Running<M: StateMachine> {
    handle: Handle<M>,
    threads: Vec<JoinHandle<()>>,
    /// Dropping it closes the connections to peers. They outlive the replica, for its last messages.
    keep_connections: Option<oneshot::Sender<()>>,
}

/// Starts a member. `transport` makes the transport from the member's handle, to which it delivers
/// messages.
///
/// # Errors
/// A thread cannot be started.
pub fn start<M: HostedMachine, W: LogWriter, R: LogReader>(
    parts: Parts<M, W, R>,
    options: Options<M>,
    transport: impl FnOnce(&Handle<M>) -> Arc<dyn Transport>,
) -> io::Result<Running<M>> {
    let Options { mut repairs, failure, disk_name, gatherer } = options;
    let Parts { machine, mut writer, reader, committed, config, metrics, .. } = parts;
    let clock = Clock::start();
    let host = host_config(parts.replica.boot, parts.incarnation, committed);
    let replica = resume(parts.replica, parts.recovered, writer.commit(), &machine, clock);
    let runtime = UnusedRuntime::new()?;
    let remains = repairs.as_mut().and_then(|repairs| repairs.remains.take());
    let shared = Arc::new(Shared {
        failure,
        disk_name,
        ..Shared::new(config, metrics, runtime.handle.clone(), &replica).with(&machine, repairs)
    });
    shared.watch_mender();
    if let Some(mark) = shared.mark() {
        marking::note_position(mark, replica.node());
        runtime.handle.spawn(marking::maintain(Arc::clone(&shared)));
    }
    let handle = Handle { shared: Arc::clone(&shared) };
    let transport = transport(&handle);
    let _ = shared.transport.set(Arc::downgrade(&transport));
    transport.committed(host.committed.version);
    let apply = ApplyThread::new(Arc::clone(&shared), machine);
    let mut consensus =
        Consensus::new(Arc::clone(&shared), replica, transport, clock, host, remains);
    gatherer.into_iter().for_each(|gatherer| consensus.take_batches_of(gatherer));
    let stepper = Arc::new(Stepper::new(shared, consensus));

    let (keep, released) = oneshot::channel();
    let mut running = Running { handle, threads: Vec::new(), keep_connections: Some(keep) };
    running.spawn("log", move |shared| run_writer(shared, &mut writer))?;
    running.spawn("log-reader", move |shared| shared.loads.handle_all(loader(shared, reader)))?;
    running.spawn("store", |shared| shared.jobs.handle_all(store::worker(shared)))?;
    running.spawn("history", history::run)?;
    if running.handle.shared.repairer.is_some() {
        running.spawn("repair", repair::run)?;
    }
    running.spawn("apply", move |_| apply.run())?;
    running.spawn("consensus", move |shared| {
        runtime.take().block_on(run_consensus(shared, stepper, released));
        Ok(())
    })?;
    Ok(running)
}

/// The replica of a member whose log has stored this commit index.
pub(super) fn resume(
    config: ReplicaConfig,
    recovered: Recovered,
    commit: LogIndex,
    machine: &impl StateMachine,
    clock: Clock,
) -> Replica {
    // A state on disk lags behind the answers that clients received.
    let keeps_state = config.flush.is_some();
    let mut replica = Replica::new(config, recovered, clock.now());
    replica.resume_commit(commit);
    if keeps_state {
        replica.hold_clients();
    }
    if machine.writes_as_it_applies() {
        replica.apply_only_durable_entries();
    }
    replica
}

/// Runs the replica, and then only the connections to peers until they are `released`.
async fn run_consensus<M: HostedMachine>(
    shared: &Shared<M>,
    stepper: Arc<Stepper<Consensus<M>>>,
    released: oneshot::Receiver<()>,
) {
    let results: Arc<dyn TakesResults> = stepper.clone();
    let _ = shared.stepper.set(Arc::downgrade(&results));
    drop(results);
    // Spawned, because the connections wake a task without a system call.
    if tokio::spawn(stepper.run()).await.is_err() {
        shared.stop(StopReason::Panicked { thread: "consensus" });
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
    pub fn handle(&self) -> &Handle<M> {
        &self.handle
    }

    /// Transfers leadership if this member leads. Waits up to `wait_ms_max` for it to step down.
    pub async fn hand_over(&self, wait_ms_max: u64) {
        self.handle.hand_over_within(wait_ms_max).await;
    }

    /// Tells the threads to end. From now on, a job of the state machine may be made to fail, so that
    /// [`stop`](Self::stop) need not wait for it: that no longer changes the reason.
    pub fn begin_stop(&self) {
        self.handle.shared.stop(StopReason::Asked);
    }

    /// Stops the threads and waits for them. The log completes its waiting writes first.
    pub fn stop(mut self) -> StopReason {
        self.begin_stop();
        self.keep_connections = None;
        for thread in self.threads.drain(..) {
            // A panic has been reported as the reason.
            let _ = thread.join();
        }
        if let Some(own) = self.handle.shared.mark() {
            own.edit(|mark| mark.is_running = false);
            // Without this record, the next start takes the stop for a crash.
            let _ = own.store();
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

/// Stops the whole member if one of its threads panics. Otherwise it would look alive but answer
/// nothing.
pub(super) struct StopOnPanic<M: StateMachine> {
    pub(super) shared: Arc<Shared<M>>,
    pub(super) thread: &'static str,
}

impl<M: StateMachine> Drop for StopOnPanic<M> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.shared.stop(StopReason::Panicked { thread: self.thread });
        }
    }
}
