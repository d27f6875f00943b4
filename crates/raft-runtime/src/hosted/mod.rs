//! Runs thousands of further Raft groups beside a member, on a few threads and one log.
//!
//! The member's group is the *root*. Its processes are the *hosts*, and its connections carry the messages
//! of all hosted groups. So hosted groups need no port, founding or admission of their own.
//!
//! A hosted replica is the same code as a member, behind the same [`Handle`]. Only its threads differ:
//!
//! | a member's thread | for hosted replicas |
//! |---|---|
//! | consensus | one task on the root's consensus thread, which steps the replicas that have work |
//! | log | one thread, with one write and one sync for all replicas |
//! | apply, log reader | tasks in a pool |
//! | store, repair | tasks in a second pool, so that snapshots delay no command |
//!
//! `quorate_raft_groups` decides which replicas get a step, lets idle groups rest, and truncates the log.
//!
//! # Names
//!
//! Each disk of a host has a [`HostNumber`], and the ID of a replica contains that of its disk. A replica
//! never returns without its log: a new disk gets new replicas. The caller issues these numbers.

mod core;
mod links;
mod log;
mod notices;
mod peers;
mod pool;
mod replica;
mod steps;

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use quorate_net::mark::OwnMark;
use quorate_net::transport::HostedInbox;
use quorate_raft::{GroupId, NodeId};
use quorate_wal::shared::{GroupLog, GroupWrite, SharedReader, SharedWal};
use tokio::runtime;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinSet;

use self::core::{Core, Input};
use self::links::Routes;
use self::log::LogJob;
pub(crate) use self::log::ReplicaLog;
use self::pool::{Limits, Pool};
pub use self::replica::{Doubt, ReplicaParts, RunningReplica};
use crate::clock::Clock;
use crate::config::HostedMachine;
use crate::error::StopReason;
use crate::handle::Handle;
use crate::log::LogError;
use crate::mailbox::Mailbox;
use crate::stepper::{PANICKED, Stepper};
use crate::upkeep::{Interrupted, RepairLog, rest};

/// The system rarely interrupts a thread for this long.
const APPLYING: Limits =
    Limits { width: 3, stuck_after: Duration::from_millis(50), threads_max: 256 };
/// Many snapshots at a time would hold up the syncs of the log.
const STORING: Limits = Limits { width: 1, stuck_after: Duration::from_secs(1), threads_max: 16 };
/// Whole states that a host receives at a time. Its peers each send at most twice as many.
const FETCHES_MAX: usize = 2;

/// Names one disk of a host. It is never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostNumber(pub u32);

impl HostNumber {
    const BITS: u32 = 20;
    pub const MAX: Self = Self((1 << Self::BITS) - 1);
    /// The highest serial number of a replica.
    pub const SERIAL_MAX: u64 = u64::MAX >> Self::BITS;

    /// The disk that has a replica.
    pub fn of(replica: NodeId) -> Self {
        Self(replica.0 as u32 & Self::MAX.0)
    }

    /// The ID of a replica on this disk. No other replica may have had this serial number.
    pub fn replica(self, serial: u64) -> NodeId {
        assert!(
            self <= Self::MAX && serial <= Self::SERIAL_MAX,
            "the ID has room for both numbers"
        );
        NodeId(serial << Self::BITS | u64::from(self.0))
    }
}

#[derive(Clone, Copy, Debug)]
pub struct HostedConfig {
    pub number: HostNumber,
    pub heartbeat_ms: u64,
    /// A host that is silent for this long counts as failed.
    pub election_timeout_ms: u64,
    /// Bytes of log that always stay, besides as many as the snapshots of all replicas have.
    pub log_bytes_min: u64,
    /// Further bytes that stay for a host that lags or is away.
    pub log_bytes_for_peers: u64,
    pub segment_bytes: u64,
}

/// A host with an open log.
pub struct HostedParts {
    pub config: HostedConfig,
    pub log: SharedWal,
    /// Tells whether that log may be a copy.
    pub mark: Arc<OwnMark>,
    pub news: RepairLog,
}

/// For metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct HostedStats {
    pub replicas: usize,
    pub resting: usize,
    pub log_bytes: u64,
}

/// What the threads of a host share.
struct Common<M: HostedMachine> {
    inputs: Mailbox<Input<M>>,
    log_jobs: Arc<Mailbox<LogJob>>,
    log: SharedReader,
    routes: Routes,
    /// The running replicas, for the calls that need no step.
    handles: Mutex<BTreeMap<NodeId, Handle<M>>>,
    applying: Pool,
    storing: Pool,
    fetches: Arc<Semaphore>,
    runtime: runtime::Handle,
    clock: Clock,
    news: RepairLog,
    stopped: watch::Sender<Option<StopReason>>,
    /// Each [`Starting`] has a clone.
    starting: Arc<()>,
    resting: AtomicUsize,
    log_bytes: AtomicU64,
}

impl<M: HostedMachine> Common<M> {
    fn handles(&self) -> MutexGuard<'_, BTreeMap<NodeId, Handle<M>>> {
        self.handles.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the first reason.
    fn stop(&self, reason: StopReason) {
        self.stopped.send_if_modified(|held| held.is_none() && held.replace(reason).is_none());
        self.inputs.close();
        // A replica that waits to be added must stop too.
        self.inputs.clear();
    }
}

/// The hosted groups of this process. Clones refer to the same ones.
pub struct HostedGroups<M: HostedMachine>(Arc<Common<M>>);

impl<M: HostedMachine> Clone for HostedGroups<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// Owns the threads of the hosted groups. Dropping it stops all replicas.
pub struct RunningGroups<M: HostedMachine> {
    groups: HostedGroups<M>,
    stepper: Arc<Stepper<Core<M>>>,
    log_thread: Option<JoinHandle<()>>,
    /// Dropping the set ends them.
    _tasks: JoinSet<()>,
}

/// Held while a replica opens its state, whose size decides how much log stays.
pub struct Starting {
    _counted: Arc<()>,
}

/// Stops all replicas when the task for their steps ends, also by a panic or with the root's thread.
struct Steps<M: HostedMachine> {
    common: Arc<Common<M>>,
    stepper: Arc<Stepper<Core<M>>>,
}

impl<M: HostedMachine> Steps<M> {
    async fn run(self) {
        Arc::clone(&self.stepper).run().await;
    }
}

impl<M: HostedMachine> Drop for Steps<M> {
    fn drop(&mut self) {
        self.common.stop(if thread::panicking() { PANICKED } else { StopReason::Asked });
        self.stepper.close();
    }
}

impl<R: HostedMachine> Handle<R> {
    /// Makes this member the root of hosted groups, in place of earlier ones. They begin without replicas.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn host_groups<M: HostedMachine>(
        &self,
        parts: HostedParts,
    ) -> io::Result<RunningGroups<M>> {
        let HostedParts { config, log, mark, news } = parts;
        let width = thread::available_parallelism().map_or(1, usize::from).clamp(2, APPLYING.width);
        let common = Arc::new(Common {
            inputs: Mailbox::new(),
            log_jobs: Arc::new(Mailbox::new()),
            log: log.reader(),
            routes: Routes::new(self.shared.transport.get().expect("the member runs").clone()),
            handles: Mutex::default(),
            applying: Pool::start("groups-apply", Limits { width, ..APPLYING })?,
            storing: Pool::start("groups-store", STORING)?,
            fetches: Arc::new(Semaphore::new(FETCHES_MAX)),
            runtime: self.consensus_runtime().clone(),
            clock: Clock::start(),
            news,
            stopped: watch::Sender::new(None),
            starting: Arc::default(),
            resting: 0.into(),
            log_bytes: log.bytes().into(),
        });
        let stepper = Arc::new(Stepper::new(Arc::clone(&common), Core::new(&common, config)));
        let writer = log::Writer {
            log,
            mark: Arc::clone(&mark),
            common: Arc::clone(&common),
            stepper: Arc::clone(&stepper),
        };
        let log_thread =
            thread::Builder::new().name("groups-log".to_owned()).spawn(|| writer.run())?;

        let (mut tasks, runtime) = (JoinSet::new(), &common.runtime);
        let steps = Steps { common: Arc::clone(&common), stepper: Arc::clone(&stepper) };
        tasks.spawn_on(steps.run(), runtime);
        let host = Arc::clone(&common);
        tasks.spawn_on(mark.maintain(move || host.inputs.push(Input::Vouched)), runtime);
        let inbox: Weak<dyn HostedInbox> = Arc::<Common<M>>::downgrade(&common);
        self.shared.listeners.set_hosted(inbox);
        let groups = HostedGroups(common);
        Ok(RunningGroups { groups, stepper, log_thread: Some(log_thread), _tasks: tasks })
    }
}

impl<M: HostedMachine> RunningGroups<M> {
    pub fn groups(&self) -> &HostedGroups<M> {
        &self.groups
    }

    /// Stops all replicas, without waiting for their tasks.
    pub fn begin_stop(&self) {
        self.groups.0.stop(StopReason::Asked);
        self.stepper.close();
        self.groups.0.log_jobs.close();
    }

    /// Blocks until the log has completed its waiting writes, and is closed.
    pub fn stop(mut self) {
        self.begin_stop();
        // A panic has been reported as the reason.
        let _ = self.log_thread.take().map(JoinHandle::join);
    }
}

impl<M: HostedMachine> Drop for RunningGroups<M> {
    fn drop(&mut self) {
        self.begin_stop();
    }
}

impl<M: HostedMachine> HostedGroups<M> {
    pub fn announce_start(&self) -> Starting {
        Starting { _counted: Arc::clone(&self.0.starting) }
    }

    /// Performs a write for a replica that does not run, and returns its log. `None` if it has no log then, or
    /// if the host has stopped.
    pub async fn write_log(&self, write: GroupWrite) -> Option<GroupLog> {
        self.describe_log(write.group(), Some(write)).await
    }

    /// The same without a write.
    pub async fn read_log(&self, replica: NodeId) -> Option<GroupLog> {
        self.describe_log(GroupId(replica.0), None).await
    }

    async fn describe_log(&self, id: GroupId, write: Option<GroupWrite>) -> Option<GroupLog> {
        let (respond, described) = oneshot::channel();
        // It must follow the writes that the replica has requested before it stopped.
        self.0.inputs.push(Input::Log(LogJob::Describe { id, write, respond }));
        described.await.ok()?
    }

    /// Runs `work` on a thread that may wait for the disk, also if this future is dropped. `None` if it panics.
    pub async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (respond, result) = oneshot::channel();
        self.0.storing.spawn(async move { drop(respond.send(work())) });
        result.await.ok()
    }

    /// Rereads the whole log, and starts the repair of damaged entries.
    ///
    /// # Errors
    /// It has found damage, or the disk has failed.
    pub async fn scrub_log(&self) -> Result<(), Interrupted> {
        let (Common { log, news, .. }, mut result) = (&*self.0, Ok(()));
        for segment in log.segments() {
            let log = log.clone();
            let found =
                self.on_disk(move || log.inspect_all(segment)).await.ok_or(Interrupted::NotNow)?;
            let found =
                found.map_err(|error| Interrupted::DiskFailed(LogError::Wal(error).into()))?;
            found.restored.iter().for_each(|copy| news.repaired(&copy.to_string()));
            for (GroupId(replica), damage) in &found.groups {
                news.found(&format!(
                    "segment {segment:08x} of the groups' log has damaged entries"
                ));
                self.0.handles().get(&NodeId(*replica)).inspect(|it| it.repair_log(damage));
                result = Err(Interrupted::NotNow);
            }
            rest(found.bytes).await;
        }
        result
    }

    /// Waits until the log has failed, or the groups were stopped.
    pub async fn stopped(&self) -> StopReason {
        let mut stopped = self.0.stopped.subscribe();
        let reason = stopped.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        reason.expect("the sender lives in `self`")
    }

    pub fn has_stopped(&self) -> bool {
        self.0.stopped.borrow().is_some()
    }

    pub fn stats(&self) -> HostedStats {
        HostedStats {
            replicas: self.0.handles().len(),
            resting: self.0.resting.load(Ordering::Relaxed),
            log_bytes: self.0.log_bytes.load(Ordering::Relaxed),
        }
    }
}
