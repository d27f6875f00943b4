//! The thread that starts a member's other threads, serves their signals, and stops them. If they end
//! for a reason that needs no operator, it removes that reason and starts them again.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_disk::DiskError;
use quorate_net::identity::ClusterId;
use quorate_raft::{Fault, NodeId};
use quorate_runtime::{Handle, LogError, OldData, StopReason};
use quorate_wal::WalError;
use tokio::sync::{Notify, oneshot, watch};

use crate::error::{StartError, Stopped};
use crate::group::Group;
use crate::machine::StateMachine;
use crate::metrics::Metrics;
use crate::opening::{LOG_DIRECTORY, Opener, SNAPSHOT_DIRECTORY, Started};
use crate::replicated::{Replicated, Signals};
use crate::snapshots::MachineError;

/// Restarts for damage. After that, the disk is not trusted any more.
const RESTARTS_MAX: u32 = 3;
/// How long a stopping leader waits until another member has taken over.
const HAND_OVER_MS_MAX: u64 = 800;
const ASKING_PAUSE: Duration = Duration::from_millis(250);

/// What the handles of a member find.
pub(crate) enum Phase<M: StateMachine> {
    Starting,
    Running(Arc<Run<M>>),
    Stopped(Stopped),
}

/// The member between one start of its threads and their end.
pub(crate) struct Run<M: StateMachine> {
    pub(crate) handle: Handle<Replicated<M>>,
    pub(crate) signals: Signals,
    pub(crate) metrics: Metrics,
}

pub(crate) struct Supervisor<M: StateMachine> {
    pub(crate) opener: Opener<M>,
    pub(crate) phase: watch::Sender<Phase<M>>,
    pub(crate) group: watch::Sender<Group>,
    pub(crate) stop: Arc<Notify>,
    pub(crate) id: Arc<AtomicU64>,
    /// Receives the result of the first start.
    pub(crate) started: Option<oneshot::Sender<Result<(), StartError>>>,
}

type Ended = Result<StopReason, StartError>;

/// A problem that needs no operator.
#[derive(Clone, Copy)]
enum Problem {
    /// The log has lost entries that only a start can give up.
    DamagedLog,
    /// The log is gone, or has lost its end without a trace, and with it the member's promises.
    ShortLog,
}

impl<M: StateMachine> Supervisor<M> {
    pub(crate) async fn run(mut self) {
        let mut restarts = 0;
        let ended = loop {
            let ended = self.run_once().await;
            let Some(problem) = Problem::of(&ended).filter(|_| restarts < RESTARTS_MAX) else {
                break ended;
            };
            restarts += 1;
            let cause = ended.as_ref().map_or_else(ToString::to_string, ToString::to_string);
            tracing::warn!(cause, "this member cannot continue with its data; repairing it");
            tokio::select! {
                is_healed = self.heal(problem) => if !is_healed { break ended },
                () = self.stop.notified() => break Ok(StopReason::Asked),
            }
        };
        self.group.send_modify(|group| group.leader = None);
        match (ended, self.started.take()) {
            (Err(error), Some(started)) => _ = started.send(Err(error)),
            (ended, _) => {
                let stopped = Stopped::of(ended);
                match &stopped {
                    Stopped::Failed(error) => tracing::error!(%error, "member stopped"),
                    reason => tracing::info!(%reason, "member stopped"),
                }
                self.phase.send_replace(Phase::Stopped(stopped));
            }
        }
    }

    async fn run_once(&mut self) -> Ended {
        let waits = Notify::new();
        let mut starting = pin!(self.opener.start(&waits));
        let Started { running, snapshots, signals, metrics, known } = loop {
            tokio::select! {
                started = &mut starting => break started?,
                () = self.stop.notified() => return Ok(StopReason::Asked),
                // The caller may start the next founder only after this one.
                () = waits.notified() => drop(self.started.take().map(|it| it.send(Ok(())))),
            }
        };
        self.id.store(running.handle().status().id.0, Ordering::Relaxed);
        let handle = &running.handle().clone();
        let (mut roles, mut members) = (handle.role_changes(), signals.configuration.subscribe());
        let mut transfers = signals.transfer.subscribe();
        let run = Run { handle: handle.clone(), signals, metrics };
        self.phase.send_replace(Phase::Running(Arc::new(run)));
        let mut stopped = pin!(handle.stopped());
        loop {
            let (role, applied) = (*roles.borrow_and_update(), members.borrow_and_update().clone());
            let has_caught_up = applied.version >= known.version && !applied.members.is_empty();
            let group = Group::new(if has_caught_up { &applied } else { &known }, role);
            self.group.send_if_modified(|held| std::mem::replace(held, group) != *held);
            // The caller may have given up, and then it has asked to stop.
            let _ = self.started.take().map(|started| started.send(Ok(())));
            tokio::select! {
                _ = &mut stopped => break,
                () = self.stop.notified() => {
                    if !handle.connected_peers().is_empty() {
                        running.hand_over(HAND_OVER_MS_MAX).await;
                    }
                    break;
                }
                _ = roles.changed() => {}
                _ = members.changed() => {}
                _ = transfers.changed() => {
                    // After a restart, the requests of earlier terms are applied again.
                    let asked = transfers.borrow().filter(|it| it.term == handle.role().term);
                    if let Some(transfer) = asked {
                        handle.transfer_leadership(transfer.to).await;
                    }
                }
                () = snapshots.wanted() => {
                    // After any read, the state machine looks for background work.
                    let handle = handle.clone();
                    tokio::spawn(async move { handle.read_local(|_| ()).await });
                }
            }
        }
        self.phase.send_replace(Phase::Starting);
        Ok(running.stop())
    }

    /// Returns whether to start again.
    async fn heal(&self, problem: Problem) -> bool {
        let Opener { config, inquiry, .. } = &self.opener;
        if matches!(problem, Problem::DamagedLog) {
            return true;
        }
        if inquiry.peers.iter().all(|peer| inquiry.own.contains(peer)) {
            return false;
        }
        let owner = self.opener.owner().ok().flatten();
        let owner = owner.map(|owner| (ClusterId(owner.cluster), NodeId(owner.member)));
        let deadline = Instant::now() + config.join_timeout;
        while !inquiry.others_can_serve(owner).await {
            if Instant::now() > deadline {
                tracing::error!(
                    "cannot replace the data of this member: the others are no majority"
                );
                return false;
            }
            tokio::time::sleep(ASKING_PAUSE).await;
        }
        // The snapshots go first, because snapshots without a log are refused.
        let cleared = [SNAPSHOT_DIRECTORY, LOG_DIRECTORY]
            .into_iter()
            .try_for_each(|name| OldData::Keep.clear(&config.directory, name));
        cleared
            .inspect_err(|error| tracing::error!(%error, "cannot move the old data away"))
            .is_ok()
    }
}

impl Problem {
    fn of(ended: &Ended) -> Option<Self> {
        match ended {
            Ok(StopReason::Log(error)) => matches!(
                &**error,
                LogError::Missing { .. }
                    | LogError::Wal(
                        WalError::Corrupt { .. } | WalError::Disk(DiskError::NotFound { .. })
                    )
            )
            .then_some(Self::DamagedLog),
            Ok(StopReason::Fault(Fault::AcknowledgedEntryLost { .. })) => Some(Self::ShortLog),
            Err(StartError::Storage(cause)) => {
                let is_short = matches!(
                    cause.downcast_ref(),
                    Some(WalError::EndUnknown { .. } | WalError::Corrupt { .. })
                ) || matches!(
                    cause.downcast_ref(),
                    Some(MachineError::BeyondLog { .. } | MachineError::NoLog { .. })
                );
                is_short.then_some(Self::ShortLog)
            }
            _ => None,
        }
    }
}
