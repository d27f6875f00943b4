//! The life of a host's groups. It follows that of the host's *root*, the member that has the catalog.
//!
//! 1. The root founds or joins its group, and heals itself, like any member.
//! 2. While it runs, a *session* opens the files of the groups, and [runs their replicas](super::seats).
//! 3. The session ends with the root's threads, or with a problem of the shared log. If that needs no operator,
//!    the next session begins.
//!
//! Files that may be an outdated copy start no replica before the catalog is confirmed. The root does that only
//! after all hosts have answered it. So a copy never runs a replica that its group has left behind.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_net::mark::OwnMark;
use quorate_net::random_u64;
use quorate_raft::Role;
use quorate_raft_founding::healing::End;
use quorate_raft_runtime::StopReason;
use quorate_raft_runtime::hosted::{
    HostNumber, HostedConfig, HostedGroups, HostedParts, RunningGroups,
};
use quorate_raft_runtime::upkeep::{
    Healer, Interrupted, Problem, Remedy, RepairLog, evict, problem_of_stop, repeat_passes,
    wait_for_room,
};
use quorate_wal::shared::SharedWal;
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;

use super::catalog::{Catalog, Change};
use super::files::{self, Opened, Suspicion};
use super::seats::{Done, Knowledge, Members, Seats};
use super::session::{Session, View};
use crate::config::Config;
use crate::error::{StartError, Stopped};
use crate::machine::Machine;
use crate::member::{Member, RETRY_PAUSE};
use crate::opening::{HEARTBEATS_PER_ELECTION, KEPT_FOR_LAGGING};
use crate::replicated::Replicated;
use crate::scrub::scrub;
use crate::snapshots::{mark_closed, mark_open};
use crate::supervisor::Run;

/// The log of all groups keeps this many times `snapshot_after_bytes`.
const KEPT_FOR_ALL: u64 = 4;
/// A root regains its vote only when all other hosts answer. The groups must not wait for that.
const VOTE_WAIT_MAX: Duration = Duration::from_secs(10);
/// Between two reminders that doubtful groups wait.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

/// What the handles of a host find.
pub(super) struct Shown<M: Machine> {
    /// The catalog that this host has acted on.
    pub(super) view: watch::Sender<Arc<View>>,
    pub(super) members: watch::Sender<Members<M>>,
    pub(super) groups: watch::Sender<Option<HostedGroups<Replicated<M>>>>,
    pub(super) stopped: watch::Sender<Option<Stopped>>,
}

pub(super) struct Keeper<M: Machine> {
    pub(super) config: Arc<Config>,
    pub(super) root: Member<Catalog>,
    pub(super) shown: Shown<M>,
    pub(super) seats: Seats<M>,
    pub(super) stop: Arc<Notify>,
    /// Receives the result of the first opening.
    pub(super) started: Option<oneshot::Sender<Result<(), StartError>>>,
    /// For the next opening.
    pub(super) suspicion: Suspicion,
    pub(super) mark: Option<Arc<OwnMark>>,
    pub(super) healer: Healer,
}

/// Why a session has ended.
enum Ended {
    Asked,
    RootStopped,
    Restart,
    /// With the bytes that the failed write needs.
    DiskFull(u64),
    Failed(StartError),
}

impl From<files::FilesError> for Ended {
    fn from(error: files::FilesError) -> Self {
        Self::Failed(StartError::storage(error))
    }
}

impl<M: Machine> Keeper<M> {
    pub(super) async fn run(mut self) {
        if self.root.run().is_err() {
            // The caller may start the next founder only after this one.
            self.answer_start();
        }
        let (stop, paths) = (Arc::clone(&self.stop), files::paths(&self.config.directory));
        let failure = loop {
            let run = tokio::select! {
                biased;
                () = stop.notified() => break None,
                run = self.root.await_run() => match run {
                    Ok(run) => run,
                    Err(_) => break None,
                },
            };
            let Err(ended) = self.run_session(&run).await;
            match ended {
                Ended::Asked => break None,
                Ended::Failed(error) => break Some(error),
                Ended::RootStopped | Ended::Restart => {}
                Ended::DiskFull(bytes) => tokio::select! {
                    () = stop.notified() => break None,
                    has_room = wait_for_room(&paths, bytes, self.config.full_disk_timeout) => if !has_room {
                        break Some(StartError::storage(std::io::Error::from(std::io::ErrorKind::StorageFull)));
                    },
                },
            }
        };
        let of_root = self.root.stop().await;
        let stopped = match (failure, self.started.take()) {
            (Some(error), Some(started)) => return drop(started.send(Err(error))),
            (Some(error), None) => Stopped::of(Err(error)),
            (None, started) => {
                let _ = started.map(|started| started.send(Ok(())));
                of_root
            }
        };
        if let Stopped::Failed(error) = &stopped {
            tracing::error!(%error, "host stopped");
        }
        self.seats.end_all(&stopped);
        self.shown.stopped.send_replace(Some(stopped));
    }

    fn answer_start(&mut self) {
        let _ = self.started.take().map(|started| started.send(Ok(())));
    }

    /// Waits for a step of a session, unless the session ends first.
    async fn unless_ended<T>(
        &self,
        run: &Run<Catalog>,
        step: impl Future<Output = T>,
    ) -> Result<T, Ended> {
        tokio::select! {
            biased;
            () = self.stop.notified() => Err(Ended::Asked),
            _ = run.handle.stopped() => Err(Ended::RootStopped),
            result = step => Ok(result),
        }
    }

    async fn run_session(&mut self, run: &Arc<Run<Catalog>>) -> Result<!, Ended> {
        let ended = self.open_and_serve(run).await;
        if let Some(mark) = self.mark.clone() {
            let suspicion = self.suspicion;
            let close = move || {
                mark.edit(|mark| mark.is_running = false);
                if suspicion == Suspicion::Outdated {
                    files::store_doubt(&mark)
                } else {
                    mark.store()
                }
            };
            // Without this record, the next start takes the stop for a crash.
            let _ = spawn_blocking(close).await;
        }
        ended
    }

    async fn open_and_serve(&mut self, run: &Arc<Run<Catalog>>) -> Result<!, Ended> {
        let Opened { disk, log, mark, logged, present, was_damaged } = self.open_files(run).await?;
        run.metrics.runtime.repairs.inc_by(u64::from(was_damaged));
        (self.seats.logged, self.seats.present) = (logged, present);
        let own = self.unless_ended(run, self.find_number(run, disk)).await??;
        let running = self
            .start_groups(run, own, log, &mark)
            .map_err(|error| Ended::Failed(StartError::System(error)))?;
        let session = Arc::new(Session {
            config: Arc::clone(&self.config),
            root: self.root.clone(),
            groups: running.groups().clone(),
            paths: files::paths(&self.config.directory),
            mark,
            metrics: Arc::clone(&run.metrics),
            view: self.shown.view.subscribe(),
            doubted: Default::default(),
        });
        self.shown.groups.send_replace(Some(session.groups.clone()));
        let states = session.paths.state();
        let ended = match mark_open(&states) {
            Ok(()) => self.serve(run, &session, disk, own).await,
            Err(error) => Err(files::FilesError::from(error).into()),
        };

        if matches!(ended, Err(Ended::Asked)) {
            // Their leaders hand over first.
            self.seats.members().iter().for_each(|member| member.shared.begin_stop());
        } else {
            running.begin_stop();
        }
        if self.seats.drain(&session).await == Suspicion::Outdated {
            self.suspicion = Suspicion::Outdated;
        }
        self.shown.groups.send_replace(None);
        let close = move || {
            running.stop();
            mark_closed(&states)
        };
        if let Ok(Err(error)) = spawn_blocking(close).await {
            tracing::warn!(%error, "cannot note that the states are closed");
        }
        ended
    }

    /// Creates the files only once the catalog answers. A member's directory so never becomes a host's.
    async fn open_files(&mut self, run: &Run<Catalog>) -> Result<Opened, Ended> {
        loop {
            let (config, address, mark) =
                (Arc::clone(&self.config), self.address(), self.mark.clone());
            let suspicion = self.suspicion;
            let open = move || files::open(&config, &address, suspicion, mark.as_deref());
            let opened =
                spawn_blocking(open).await.map_err(|_| Ended::Failed(StartError::Panicked))??;
            self.answer_start();
            self.suspicion = Suspicion::None;
            if let Some(opened) = opened {
                self.mark = Some(Arc::clone(&opened.mark));
                return Ok(opened);
            }
            self.unless_ended(run, confirm(run)).await?;
            let (config, address) = (Arc::clone(&self.config), self.address());
            spawn_blocking(move || files::create(&config, &address))
                .await
                .map_err(|_| Ended::Failed(StartError::Panicked))??;
        }
    }

    /// The address in the root's mark, so that another spelling is no move.
    fn address(&self) -> String {
        let mark = self.root.run().ok().and_then(|run| run.handle.mark());
        mark.map(|mark| mark.read(|mark| mark.address.clone())).unwrap_or_default()
    }

    /// The number of this host's disk. It enrols a new disk.
    async fn find_number(&self, run: &Run<Catalog>, disk: u64) -> Result<HostNumber, Ended> {
        let look_locally = async {
            let mut statuses = run.handle.status_changes();
            loop {
                match read_view(run).await.and_then(|view| view.catalog.number_of_disk(disk)) {
                    Some(number) => return number,
                    None => _ = statuses.changed().await,
                }
            }
        };
        tokio::select! {
            number = look_locally => Ok(number),
            enrolled = enrol(&self.root, run, disk, !self.seats.present.is_empty()) => {
                enrolled.ok_or_else(|| files::unusable(&self.config, "the other hosts do not know this disk").into())
            }
        }
    }

    fn start_groups(
        &self,
        run: &Run<Catalog>,
        number: HostNumber,
        log: SharedWal,
        mark: &Arc<OwnMark>,
    ) -> std::io::Result<RunningGroups<Replicated<M>>> {
        let election_timeout_ms = self.config.election_timeout.as_millis() as u64;
        let segment_bytes = self.config.wal_config().segment_bytes;
        let unit_bytes = self.config.snapshot_after_bytes.clamp(segment_bytes / 2, 1 << 50);
        let config = HostedConfig {
            number,
            heartbeat_ms: election_timeout_ms / HEARTBEATS_PER_ELECTION,
            election_timeout_ms,
            log_bytes_min: KEPT_FOR_ALL * unit_bytes,
            log_bytes_for_peers: KEPT_FOR_LAGGING * unit_bytes,
            segment_bytes,
        };
        let on_damage = Arc::new(|_: &str| {});
        let news = RepairLog {
            metrics: run.metrics.runtime.clone(),
            wording: self.config.wording(),
            on_damage,
        };
        run.handle.host_groups(HostedParts { config, log, mark: Arc::clone(mark), news })
    }

    /// Keeps the replicas in line with the catalog, until the session ends.
    async fn serve(
        &mut self,
        run: &Run<Catalog>,
        session: &Arc<Session<M>>,
        disk: u64,
        own: HostNumber,
    ) -> Result<!, Ended> {
        let (root, stop) = (self.root.clone(), Arc::clone(&self.stop));
        let mut enrolment = pin!(enrol(&root, run, disk, false));
        let mut upkeep = pin!(look_after(session, self.shown.members.subscribe()));
        let (mut statuses, mut knowledge) = (run.handle.status_changes(), Knowledge::Local);
        let mut is_copy = session.mark.read(|mark| mark.is_doubtful);
        loop {
            statuses.mark_unchanged();
            if let Some(view) =
                read_view(run).await.filter(|_| !is_copy || knowledge == Knowledge::Confirmed)
            {
                if std::mem::take(&mut is_copy) {
                    session.begin_doubt(&view, own);
                }
                let view = Arc::new(view);
                self.shown.view.send_replace(Arc::clone(&view));
                self.seats.follow(session, &view, own, knowledge);
                self.retire_removed_hosts(run, &view);
            }
            let failed = tokio::select! {
                biased;
                () = stop.notified() => return Err(Ended::Asked),
                _ = run.handle.stopped() => return Err(Ended::RootStopped),
                reason = session.groups.stopped() => reason,
                reason = &mut upkeep => reason,
                _ = &mut enrolment, if knowledge == Knowledge::Local => {
                    knowledge = Knowledge::Confirmed;
                    continue;
                }
                Some(done) = self.seats.tasks.join_next() => {
                    self.finish_tasks(session, done)?;
                    continue;
                }
                _ = statuses.changed() => continue,
            };
            let remedy = problem_of_stop(&failed, &session.paths).and_then(|it| self.remedy(it, 0));
            tracing::warn!(cause = %failed, "the groups of this host cannot continue with their log");
            return Err(remedy.unwrap_or_else(|| Ended::Failed(StartError::storage(failed))));
        }
    }

    /// The catalog's leader tells it which hosts are gone. A removed host never returns under its ID.
    fn retire_removed_hosts(&self, run: &Run<Catalog>, view: &View) {
        let gone = view.catalog.enrolled_hosts().filter(|it| !view.hosts.members.contains_key(it));
        let hosts = Vec::from_iter(gone.map(|it| it.0));
        if !hosts.is_empty() && run.handle.role().role == Role::Leader {
            let root = self.root.clone();
            // If that fails, the next leader repeats it.
            tokio::spawn(async move { root.propose(&Change::Retire { hosts }).await });
        }
    }

    /// Takes all tasks that have ended, so that they share one look at the catalog.
    fn finish_tasks(
        &mut self,
        session: &Session<M>,
        first: Result<Done, JoinError>,
    ) -> Result<(), Ended> {
        let mut next = Some(first);
        while let Some(done) = next {
            let done = done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
            if let Some((trouble, stopped)) = self.seats.finish(session, done) {
                self.suspicion = trouble.suspicion;
                if let Some(ended) = self.remedy(trouble.problem, trouble.state_bytes) {
                    tracing::warn!(cause = %stopped, "the groups of this host start again");
                    return Err(ended);
                }
                if trouble.suspicion == Suspicion::Outdated {
                    return Err(Ended::Failed(StartError::storage(stopped)));
                }
                self.seats.end(trouble.replica, stopped);
            }
            next = self.seats.tasks.try_join_next();
        }
        Ok(())
    }

    fn remedy(&mut self, problem: Problem, state_bytes: u64) -> Option<Ended> {
        Some(match self.healer.remedy(End { problem, has_run: true, is_log_empty: false })? {
            Remedy::WaitForRoom => Ended::DiskFull(state_bytes),
            Remedy::Restart | Remedy::Rejoin(_) => Ended::Restart,
        })
    }
}

async fn read_view(run: &Run<Catalog>) -> Option<View> {
    run.handle.read_local(View::of).await.ok()?
}

/// Waits until this host has every change of the catalog from before this call.
async fn confirm(run: &Run<Catalog>) -> View {
    loop {
        if run.handle.confirm_read().await.is_ok()
            && let Some(view) = read_view(run).await
        {
            return view;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Makes this disk the present one of its host, and returns its number. The catalog is confirmed then. `None` if
/// the disk `has_replicas` that this catalog has never issued.
async fn enrol(
    root: &Member<Catalog>,
    run: &Run<Catalog>,
    disk: u64,
    has_replicas: bool,
) -> Option<HostNumber> {
    let began = Instant::now();
    loop {
        let (catalog, host) = (confirm(run).await.catalog, run.handle.status().id);
        match catalog.number_of_disk(disk) {
            Some(number) if catalog.number_of_host(host) == Some(number) => return Some(number),
            None if has_replicas => return None,
            _ => {}
        }
        let enrolment = Change::Enrol { host: host.0, disk, leap: random_u64() as u16 };
        // The root regains its vote first, so that a host whose groups have settled is whole again.
        let awaits_vote = run.handle.is_quarantined() && began.elapsed() < VOTE_WAIT_MAX;
        if awaits_vote || !matches!(root.propose(&enrolment).await, Ok(Ok(_))) {
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Scrubs the files, and reminds the operator of doubtful groups. Returns if the disk fails.
async fn look_after<M: Machine>(
    session: &Session<M>,
    members: watch::Receiver<Members<M>>,
) -> StopReason {
    let pass = || async {
        let log = session.paths.log();
        session.groups.on_disk(move || evict(&log)).await;
        let mut result = session.groups.scrub_log().await;
        let members = Vec::from_iter(members.borrow().values().cloned());
        for run in members.iter().filter_map(|member| member.run().ok()) {
            if !matches!(result, Err(Interrupted::DiskFailed(_))) {
                let state = files::state_directory(&session.paths, run.handle.status().id);
                session.groups.on_disk(move || evict(&state)).await;
                result = result.and(scrub(&run.snapshots).await);
            }
        }
        result
    };
    let remind = async {
        while session.mark.read(|mark| mark.is_doubtful) {
            sleep(REMINDER_INTERVAL).await;
            let groups = session.doubted().len();
            if groups > 0 {
                tracing::error!(
                    groups,
                    "this directory may be an outdated copy, so these groups wait for all their other \
                     hosts: start them. To continue without them, at the risk of losing commands that \
                     only they have, call quorate::vouch for {}",
                    session.config.directory.display()
                );
            }
        }
        std::future::pending().await
    };
    tokio::select! {
        reason = repeat_passes(session.config.scrub_interval, pass) => reason,
        reason = remind => reason,
    }
}
