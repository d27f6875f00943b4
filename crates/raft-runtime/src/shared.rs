//! The mailboxes and the published state of a member, which its threads and handles share.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use quorate_net::threads::ReadMostly;
use quorate_net::transport::Transport;
use quorate_raft::{Load, RoleStatus, Status};
use quorate_replica::repair::{Mender, RepairEvent};
use quorate_replica::{Event, Readiness, Replica, SnapshotSource, StateMachine};
use quorate_wal::WalError;
use tokio::runtime;
use tokio::sync::{Semaphore, watch};

use super::callers::Callers;
use super::config::RuntimeConfig;
use super::error::{Failure, StopReason};
use super::input::{ApplyItem, Input, LogItem, StoreItem};
use super::lender::Lender;
use super::mailbox::Mailbox;
use super::metrics::RuntimeMetrics;
use super::query::BoxedRead;
use super::questions::Listeners;
use super::repairer::{Repairer, Repairs};
use super::requests::Requests;
use super::sharing::EntryFormat;
use super::standing::StandingConfirmation;
use super::stepper::TakesResults;
use super::upkeep::HistoryFile;

pub(super) const DISK_NAME: &str = "the disk";

/// Reads and receives the snapshots of a state machine.
pub(super) type SharedSnapshotSource<M> = Arc<dyn SnapshotSource<M>>;

/// What the threads and handles of a member share.
pub(super) struct Shared<M: StateMachine> {
    pub(super) config: RuntimeConfig,
    pub(super) metrics: RuntimeMetrics,
    pub(super) consensus_runtime: runtime::Handle,
    pub(super) callers: Callers,
    pub(super) requests: Requests<Input<M>>,
    pub(super) inputs: Mailbox<Input<M>>,
    pub(super) applies: Mailbox<ApplyItem<M>>,
    pub(super) lender: Lender<M>,
    /// How often a snapshot has replaced the state. It changes only while the state is not lent.
    pub(super) installs: AtomicU64,
    pub(super) writes: Mailbox<LogItem>,
    pub(super) loads: Mailbox<Load>,
    /// Rises before and after each read of the log, so it is odd during one.
    pub(super) log_reads: AtomicU64,
    pub(super) jobs: Mailbox<StoreItem<M>>,
    /// Reads that only need the disk any more.
    pub(super) finishes: Mailbox<BoxedRead<M>>,
    /// Limits the long reads in progress.
    pub(super) long_reads: Arc<Semaphore>,
    pub(super) source: Mutex<Option<SharedSnapshotSource<M>>>,
    /// `None` if damage stops the member.
    pub(super) repairer: Option<Repairer<M>>,
    /// See `Options::failure`.
    pub(super) failure: fn(M::Error) -> Failure,
    /// See `Options::disk_name`.
    pub(super) disk_name: &'static str,
    pub(super) status: watch::Sender<Status>,
    /// Unlike `role`, it is set before any other thread works for that term.
    pub(super) term: AtomicU64,
    pub(super) role: watch::Sender<RoleStatus>,
    /// A copy of `role`, which every response reads.
    pub(super) current_role: ReadMostly<RoleStatus>,
    pub(super) readiness: watch::Sender<Readiness>,
    pub(super) stopped: watch::Sender<Option<StopReason>>,
    /// The first read that failed while `Handle::failed_read` waited.
    pub(super) failed_read: watch::Sender<Option<StopReason>>,
    pub(super) is_quarantined: AtomicBool,
    pub(super) reinstates: AtomicBool,
    pub(super) holds_notices: AtomicBool,
    pub(super) entry_format: OnceLock<EntryFormat<M::Response>>,
    /// With that format, the commands that wait for the apply thread. The replica counts only entries.
    pub(super) unapplied_commands: AtomicUsize,
    pub(super) standing: StandingConfirmation,
    /// Set after the start, because the transport is made from a handle, which it keeps.
    pub(super) transport: OnceLock<Weak<dyn Transport>>,
    pub(super) stepper: OnceLock<Weak<dyn TakesResults>>,
    pub(super) listeners: Listeners,
    pub(super) history_file: OnceLock<HistoryFile>,
    /// Limits the whole states that are received at a time. The replicas of a host share it.
    pub(super) fetches: Arc<Semaphore>,
    /// Each task that may use the member's files holds a receiver.
    pub(super) workers: watch::Sender<()>,
}

impl<M: StateMachine> Shared<M> {
    pub(super) fn new(
        config: RuntimeConfig,
        metrics: RuntimeMetrics,
        consensus_runtime: runtime::Handle,
        replica: &Replica,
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
            lender: Lender::new(),
            installs: 0.into(),
            writes: Mailbox::new(),
            loads: Mailbox::new(),
            log_reads: 0.into(),
            jobs: Mailbox::new(),
            finishes: Mailbox::new(),
            source: Mutex::new(None),
            repairer: None,
            failure: Failure::new,
            disk_name: DISK_NAME,
            status: watch::Sender::new(replica.status()),
            term: replica.status().role.term.0.into(),
            role: watch::Sender::new(replica.status().role),
            current_role: ReadMostly::new(replica.status().role),
            readiness: watch::Sender::new(replica.readiness()),
            stopped: watch::Sender::new(None),
            failed_read: watch::Sender::new(None),
            is_quarantined: replica.node().is_quarantined().into(),
            reinstates: false.into(),
            holds_notices: false.into(),
            entry_format: OnceLock::new(),
            unapplied_commands: 0.into(),
            standing: StandingConfirmation::default(),
            transport: OnceLock::new(),
            stepper: OnceLock::new(),
            listeners: Listeners::default(),
            history_file: OnceLock::new(),
            fetches: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)),
            workers: watch::Sender::new(()),
        }
    }

    /// Completes the shared state of a member that runs `machine`.
    pub(super) fn with(self, machine: &M, repairs: Option<Repairs>) -> Self {
        Self {
            repairer: repairs.map(|repairs| Repairer::new(repairs, machine.mender())),
            source: Mutex::new(machine.snapshot_source()),
            ..self
        }
    }

    /// Releases the data of a member whose threads have ended, because its handles may live on.
    pub(super) fn retire(&self) {
        self.source().take();
        if let Some(repairer) = &self.repairer {
            repairer.mender.lock().unwrap_or_else(PoisonError::into_inner).take();
        }
        self.inputs.clear();
        self.applies.clear();
        self.jobs.clear();
        self.finishes.clear();
    }

    /// Leaves the stop to the caller of `Handle::failed_read`, if there is one.
    pub(super) fn read_failed(&self, reason: StopReason) -> Result<(), StopReason> {
        if self.failed_read.borrow().is_some() {
            return Ok(());
        }
        self.failed_read.send(Some(reason.clone())).map_err(|_| reason)
    }

    /// As `read_failed` if the store is damaged. The log has all entries that the store lacks, so
    /// commands can go on for a moment.
    pub(super) fn store_failed(&self, error: M::Error) -> Result<(), StopReason> {
        match self.machine_failed(error) {
            reason @ StopReason::Machine(Failure { is_damage: true, .. }) => {
                self.read_failed(reason)
            }
            reason => Err(reason),
        }
    }

    pub(super) fn machine_failed(&self, error: M::Error) -> StopReason {
        StopReason::Machine((self.failure)(error))
    }

    /// Ends all threads. Keeps the first reason.
    pub(super) fn stop(&self, reason: StopReason) {
        // Closed before the reason is published, so that nothing is accepted after it.
        self.standing.close();
        self.requests.close();
        // Under this lock, so that a thread which finds its mailbox closed cannot give its reason first.
        self.stopped.send_if_modified(|held| {
            self.inputs.close();
            self.applies.close();
            self.writes.close();
            self.loads.close();
            self.jobs.close();
            self.finishes.close();
            self.repairer.iter().for_each(|repairer| repairer.jobs.close());
            let is_first = held.is_none();
            held.get_or_insert(reason);
            is_first
        });
    }

    /// Passes a rare event of an operator or of the transport to the replica. It counts as a
    /// request, and is dropped beyond their limit.
    pub(super) fn notify(&self, event: Event) {
        let _ = self.inputs.try_push(Input::Event(event), self.config.requests_waiting_max);
    }

    /// `None` for a state machine without snapshots, and after the stop.
    pub(super) fn source(&self) -> MutexGuard<'_, Option<SharedSnapshotSource<M>>> {
        self.source.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn mender(&self) -> Option<Arc<dyn Mender<M>>> {
        self.repairer.as_ref()?.mender.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn tell_repair(&self, event: RepairEvent) {
        self.inputs.push(Input::Repair(event));
    }

    /// Leaves an error of the log to the repair, if it is a damaged entry. Returns whether it did.
    pub(super) fn mends_entry(&self, error: &WalError, load: Option<Load>) -> bool {
        let repairer = self.repairer.as_ref().filter(|repairer| repairer.parts.mends_entries);
        let Some((repairer, entry)) = repairer.zip(error.damaged_entry()) else { return false };
        if !repairer.status.borrow().damaged_entries.contains(&entry) {
            repairer.parts.reporter.found(error);
        }
        self.tell_repair(RepairEvent::EntryDamaged { entry, load });
        true
    }
}
