//! The thread that starts a member's other threads, serves their signals, and stops them. If they end
//! for a reason that needs no operator, it removes that reason and starts them again.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorate_raft::Configuration;
use quorate_raft_runtime::{Handle, StopReason};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::MissedTickBehavior;

use crate::error::{StartError, Stopped};
use crate::group::Group;
use crate::healing::{Ended, Healer, report_lost_writes};
use crate::machine::Machine;
use crate::metrics::Metrics;
use crate::opening::{Opener, Started};
use crate::replicated::{Replicated, Signals};
use crate::scrub::scrub;
use crate::snapshots::{Snapshots, mark_closed};

/// How long a stopping leader waits until another member has taken over.
const HAND_OVER_MS_MAX: u64 = 800;
/// An export stays at least this long after a peer has last read it.
const EXPORT_IDLE_TIME: Duration = Duration::from_secs(15);

/// What the handles of a member find.
pub(crate) enum Phase<M: Machine> {
    Starting,
    Running(Arc<Run<M>>),
    Stopped(Stopped),
}

/// The member between one start of its threads and their end.
pub(crate) struct Run<M: Machine> {
    pub(crate) handle: Handle<Replicated<M>>,
    pub(crate) cluster: u64,
    pub(crate) snapshots: Snapshots<M>,
    pub(crate) signals: Signals,
    pub(crate) metrics: Arc<Metrics>,
    /// Until then, a new series of tickets or a leadership waits for the rise of the group's level.
    pub(crate) level_awaited_until: OnceLock<Instant>,
}

/// The other end of a member's handles.
pub(crate) struct Board<M: Machine> {
    pub(crate) phase: watch::Sender<Phase<M>>,
    pub(crate) group: watch::Sender<Group>,
    pub(crate) stop: Arc<Notify>,
    pub(crate) id: Arc<AtomicU64>,
}

pub(crate) struct Supervisor<M: Machine> {
    pub(crate) opener: Opener<M>,
    pub(crate) board: Board<M>,
    /// Receives the result of the first start.
    pub(crate) started: Option<oneshot::Sender<Result<(), StartError>>>,
}

impl<M: Machine> Supervisor<M> {
    pub(crate) async fn run(mut self) {
        let mut healer = Healer::default();
        let ended = loop {
            let ended = self.run_once(&mut healer).await;
            let Opener { config, inquiry, .. } = &self.opener;
            tokio::select! {
                // A request to stop must not hide a failure that has no remedy.
                biased;
                is_healed = healer.heal(config, inquiry, &ended) => if !is_healed { break ended },
                () = self.board.stop.notified() => break Ok(StopReason::Asked),
            }
        };
        match (ended, self.started.take()) {
            (Err(error), Some(started)) => _ = started.send(Err(error)),
            (ended, _) => self.board.show_end(Stopped::of(ended)),
        }
    }

    async fn run_once(&mut self, healer: &mut Healer) -> Ended {
        let waits = Notify::new();
        let mut starting = Box::pin(self.opener.start(&waits));
        let Started { running, snapshots, signals, metrics, scrubber, known } = loop {
            tokio::select! {
                started = &mut starting => match started {
                    Err(error) if error.is_abandoned() => return Ok(StopReason::Asked),
                    started => break started?,
                },
                () = self.board.stop.notified() => return Ok(StopReason::Asked),
                // The caller may start the next founder only after this one.
                () = waits.notified() => drop(self.started.take().map(|it| it.send(Ok(())))),
            }
        };
        drop(starting);
        let handle = &running.handle().clone();
        metrics.runtime.repairs.inc_by(healer.repairs);
        let config = Arc::clone(&self.opener.config);
        let alarm = tokio::spawn(report_lost_writes(config.paths(), metrics.lost_writes.clone()));
        let run = Run::new(handle.clone(), snapshots.clone(), signals, Arc::new(metrics));
        // The caller may have given up, and then it has asked to stop.
        let answer = || drop(self.started.take().map(|started| started.send(Ok(()))));
        let scrub_state = async || scrub(&snapshots).await;
        let failed_disk = tokio::select! {
            () = self.board.serve(&run, &known, answer) => None,
            reason = scrubber.run(handle, config.scrub_interval, scrub_state) => Some(reason),
        };
        self.board.show_pause();
        alarm.abort();
        scrubber.finish().await;
        running.begin_stop();
        snapshots.abandon();
        let reason = running.stop();
        // The member may have stopped for the room that it takes.
        snapshots.remove_export();
        if let Err(error) = mark_closed(&config.paths().state()) {
            tracing::warn!(%error, "cannot note that the state is closed");
        }
        healer.repairs = handle.metrics().repairs.get();
        healer.snapshot_bytes = snapshots.latest_bytes();
        Ok(failed_disk.unwrap_or(reason))
    }
}

impl<M: Machine> Run<M> {
    pub(crate) fn new(
        handle: Handle<Replicated<M>>,
        snapshots: Snapshots<M>,
        signals: Signals,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        let (cluster, level_awaited_until) = (snapshots.cluster(), OnceLock::new());
        Arc::new(Self { handle, cluster, snapshots, signals, metrics, level_awaited_until })
    }
}

impl<M: Machine> Board<M> {
    /// The member's threads end, but may start again.
    pub(crate) fn show_pause(&self) {
        self.phase.send_replace(Phase::Starting);
        self.group.send_modify(|group| group.leader = None);
    }

    pub(crate) fn show_end(&self, stopped: Stopped) {
        match &stopped {
            Stopped::Failed(error) => tracing::error!(%error, "member stopped"),
            reason => tracing::info!(%reason, "member stopped"),
        }
        self.phase.send_replace(Phase::Stopped(stopped));
    }

    /// Offers a member to calls, and serves its signals until it stops, or is asked to. `known` are its members
    /// until it has applied a later list.
    pub(crate) async fn serve(
        &self,
        run: &Arc<Run<M>>,
        known: &Configuration,
        on_shown: impl FnOnce(),
    ) {
        let Run { handle, signals, snapshots, .. } = &**run;
        let (mut roles, mut members) = (handle.role_changes(), signals.configuration.subscribe());
        let (mut transfers, mut on_shown) = (signals.transfer.subscribe(), Some(on_shown));
        self.id.store(handle.status().id.0, Ordering::Relaxed);
        self.phase.send_replace(Phase::Running(Arc::clone(run)));
        let mut stopped = pin!(handle.stopped());
        let mut export_checks = tokio::time::interval(EXPORT_IDLE_TIME);
        export_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let (role, applied) = (*roles.borrow_and_update(), members.borrow_and_update().clone());
            let has_caught_up = applied.version >= known.version && !applied.members.is_empty();
            let group = Group::new(if has_caught_up { &applied } else { known }, role);
            self.group.send_if_modified(|held| std::mem::replace(held, group) != *held);
            on_shown.take().into_iter().for_each(|call| call());
            tokio::select! {
                _ = &mut stopped => break,
                () = self.stop.notified() => {
                    // Again for `run`, which must not heal a member that fails while it stops.
                    self.stop.notify_one();
                    if !handle.connected_peers().is_empty() {
                        handle.hand_over_within(HAND_OVER_MS_MAX).await;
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
                _ = export_checks.tick(), if snapshots.kind().is_on_disk() => {
                    snapshots.look_at_export();
                }
                () = snapshots.wanted() => {
                    // After any read, the state machine looks for background work.
                    let handle = handle.clone();
                    tokio::spawn(async move { handle.read_local(|_| ()).await });
                }
            }
        }
    }
}
