//! One replica on its host: opens its log and state, runs it, and offers it to calls as a [`Member`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_disk::RealDisk;
use quorate_raft::{
    Configuration, GroupId, HardState, Node, NodeId, Persist, SnapshotMeta, WriteId,
};
use quorate_raft_runtime::StopReason;
use quorate_raft_runtime::hosted::{Doubt, ReplicaParts, RunningReplica};
use quorate_replica::{ReplicaConfig, StateMachine as _};
use quorate_wal::shared::{GroupLog, GroupWrite};
use tokio::sync::Notify;
use tracing::Span;

use super::catalog::{Catalog, Record};
use super::files::state_directory;
use super::moves::follow_catalog;
use super::session::Session;
use crate::commands::IntakeOwner;
use crate::config::Config;
use crate::error::StartError;
use crate::level::Level;
use crate::machine::Machine;
use crate::member::Member;
use crate::opening::replica_config;
use crate::replicated::Replicated;
use crate::snapshots::{Loaded, Place, SharedKind, has_entry};
use crate::supervisor::{Board, Run};

/// Between two looks of a doubtful replica.
const DOUBT_POLL: Duration = Duration::from_millis(250);

/// It outlasts the runs of its replica.
pub(super) struct Seat<M: Machine> {
    pub(super) id: NodeId,
    pub(super) name: Arc<str>,
    /// The number of its group.
    pub(super) number: u64,
    pub(super) member: Member<M>,
    pub(super) board: Board<M>,
    pub(super) intake: IntakeOwner<M::Response>,
    pub(super) kind: SharedKind<M>,
    pub(super) record_changed: Notify,
    /// The size of its snapshot at the end of its last run.
    pub(super) state_bytes: AtomicU64,
}

/// Why the run of a replica has ended.
pub(super) enum End {
    Stopped(StopReason),
    NotStarted(StartError),
    /// Its state has entries that its log has never had, so the log is an outdated copy.
    AheadOfLog,
}

impl<M: Machine> Seat<M> {
    /// `None` if the group is removed.
    pub(super) fn record_in<'a>(&self, catalog: &'a Catalog) -> Option<&'a Record> {
        catalog.record_of(&self.name, self.number).filter(|it| !it.is_removed())
    }

    pub(super) fn span(&self) -> Span {
        // At this level, also warnings name the group.
        tracing::error_span!("group", name = &*self.name)
    }

    /// Runs the replica until it stops, or `leave` is notified. `record` is the group's at this time.
    pub(super) async fn run(&self, session: &Session<M>, record: &Record, leave: &Notify) -> End {
        let starting = session.groups.announce_start();
        let doubt = if session.doubts(self.id) { Doubt::Held } else { Doubt::None };
        let (log, Loaded { snapshots, mut state, meta, .. }) =
            match self.open(session, record, doubt).await {
                Ok(opened) => opened,
                Err(end) => return end,
            };
        // No host has ever known a lower level.
        state.ledger.level = state.ledger.level.max(Level::BATCHES);
        let config = &self.member.shared.config;
        let mut machine = Replicated::new(state, snapshots.clone(), config.snapshot_after_bytes);
        let committed = meta.unwrap_or_else(|| log.recovered.snapshot.clone()).configuration;
        machine.configured(&committed);
        let (signals, known) = (machine.signals.clone(), log.recovered.configuration().clone());
        let sized = snapshots.clone();
        let replica = session.groups.start(ReplicaParts {
            replica: self.replica_config(config),
            log,
            machine,
            committed,
            gatherer: self.intake.gatherer(signals.level.subscribe()),
            doubt,
            state_bytes: Box::new(move || sized.latest_bytes()),
            span: Span::current(),
        });
        drop(starting);
        let run =
            Run::new(replica.handle().clone(), snapshots, signals, Arc::clone(&session.metrics));
        let duties = async {
            if doubt == Doubt::Held {
                self.end_doubt(session, &replica, &known).await;
            }
            follow_catalog(session, self, &run).await;
        };
        tokio::select! {
            () = self.board.serve(&run, &known, || ()) => {}
            () = leave.notified() => leave.notify_one(),
            () = duties => {}
        }
        self.board.show_pause();
        replica.begin_stop();
        run.snapshots.abandon();
        let reason = replica.stop().await;
        run.snapshots.remove_export();
        self.state_bytes.store(run.snapshots.latest_bytes(), Ordering::Relaxed);
        if !matches!(reason, StopReason::Removed) {
            return End::Stopped(reason);
        }
        self.await_recall(session, leave).await;
        End::Stopped(StopReason::Asked)
    }

    /// Its group has removed it. But until the catalog knows that, a further move can take it back.
    async fn await_recall(&self, session: &Session<M>, leave: &Notify) {
        let is_wanted = |record: &Record| record.wanted.contains(&self.id.0);
        while !self.record_in(&session.view().catalog).is_some_and(is_wanted) {
            tokio::select! {
                () = self.record_changed.notified() => {}
                () = leave.notified() => return,
                () = self.board.stop.notified() => return,
                _ = session.groups.stopped() => return,
            }
        }
    }

    async fn open(
        &self,
        session: &Session<M>,
        record: &Record,
        doubt: Doubt,
    ) -> Result<(GroupLog, Loaded<M>), End> {
        const STOPPED: End = End::Stopped(StopReason::Asked);
        let (groups, group) = (&session.groups, GroupId(self.id.0));
        let base = SnapshotMeta {
            configuration: self.first_members(session, record),
            ..Default::default()
        };
        // It changes nothing if the log exists.
        let create = GroupWrite::Create { group, hard_state: HardState::default(), base };
        let mut log = groups.write_log(create).await.ok_or(STOPPED)?;
        let lost_through = log.remains.as_ref().map(|remains| remains.owed).unwrap_or_default();

        let directory = state_directory(&session.paths, self.id);
        let place = Place { disk: Arc::new(RealDisk), directory, cluster: self.number };
        let (kind, intake, recovered) =
            (Arc::clone(&self.kind), Arc::clone(&self.intake.0), log.recovered.clone());
        let span = Span::current();
        let load = move || {
            span.in_scope(|| place.load_until(intake.is_stopping(), kind, &recovered, lost_through))
        };
        let loaded = groups.on_disk(load).await.ok_or(End::NotStarted(StartError::Panicked))?;
        let mut loaded = loaded.map_err(|error| End::NotStarted(StartError::of_state(error)))?;
        if let Some(damage) = loaded.damage.take() {
            if loaded.snapshots.is_lost() && record.replicas().count() == 1 {
                return Err(End::NotStarted(StartError::of_state(damage)));
            }
            tracing::warn!(%damage, "the state of this member is damaged; replacing it");
            // The repair of a lost state counts itself.
            session.metrics.runtime.repairs.inc_by(u64::from(!loaded.snapshots.is_lost()));
        }

        if let Some(state) = loaded.meta.as_ref().filter(|it| !has_entry(&log.recovered, it.last)) {
            if state.last.index > lost_through.index && doubt == Doubt::None {
                return Err(End::AheadOfLog);
            }
            // The state has only committed entries, so the log begins again after it.
            let is_later = log.recovered.hard_state.term < state.last.term;
            let hard_state = is_later.then_some(HardState { term: state.last.term, vote: None });
            let persist = Persist {
                write: WriteId(0),
                hard_state,
                snapshot: Some(state.clone()),
                entries: Vec::new(),
            };
            log = groups.write_log(GroupWrite::Persist { group, persist }).await.ok_or(STOPPED)?;
        }
        log.recovered.applied = loaded.meta.as_ref().unwrap_or(&log.recovered.snapshot).last.index;
        Ok((log, loaded))
    }

    fn first_members(&self, session: &Session<M>, record: &Record) -> Configuration {
        if !record.founders.contains(&self.id.0) {
            return Configuration::default();
        }
        let (view, founders) = (session.view(), record.founders.iter().map(|&id| NodeId(id)));
        let members =
            founders.clone().map(|id| (id, view.member_record(id).unwrap_or_default())).collect();
        Configuration { voters: founders.collect(), members, ..Configuration::default() }
    }

    fn replica_config(&self, config: &Config) -> ReplicaConfig {
        let mut replica = replica_config(config, self.id);
        let raft = &mut replica.raft;
        raft.group = GroupId(self.number);
        // Caches and windows would grow with the number of groups. The system caches the log for all of them.
        raft.memory_bytes_max = 0;
        (raft.apply_bytes_max, raft.memory_unapplied_bytes_max, raft.inflight_bytes_max) =
            (1 << 20, 4 << 20, 4 << 20);
        // A snapshot is only offered, and that is repeated.
        raft.snapshot_retry_ms = 3 * raft.heartbeat_interval_ms;
        // The host truncates the log, for all groups together.
        let flush = replica.flush.as_mut().expect("the library's states are flushed");
        (flush.log_retained_bytes, flush.log_retained_bytes_max) = (1 << 60, 1 << 60);
        replica
    }

    /// Leads a replica whose log may be an outdated copy through its doubt. Its group may have moved on to
    /// replicas that this log does not know. So it asks those first, and then all members of the latest log.
    /// After a vouch, most wanted replicas must answer, and all leaving ones.
    async fn end_doubt(
        &self,
        session: &Session<M>,
        replica: &RunningReplica<Replicated<M>>,
        known: &Configuration,
    ) {
        let mut latest = (replica.handle().status().last, None);
        let mut heard = vec![self.id];
        loop {
            let (view, is_vouched_for) = (session.view(), !session.mark.needs_all_peers());
            let record = self.record_in(&view.catalog);
            let is_needed = |it: &NodeId| {
                (is_vouched_for || !known.members.contains_key(it))
                    && view.catalog.host_of(*it).is_some()
            };
            let needed =
                Vec::from_iter(record.into_iter().flat_map(Record::replicas).filter(is_needed));
            for &peer in &needed {
                if !heard.contains(&peer)
                    && let Some(last) = replica.ask_last_entry(peer).await
                {
                    heard.push(peer);
                    latest = if last > latest.0 { (last, Some(peer)) } else { latest };
                }
            }
            // During a move, the leaving replicas may be the only voters.
            let has_majority = |Record { wanted, .. }: &Record| {
                let answers = wanted.iter().filter(|&&id| heard.contains(&NodeId(id))).count();
                2 * answers > wanted.len()
                    && needed.iter().all(|it| heard.contains(it) || wanted.contains(&it.0))
            };
            if needed.iter().all(|it| heard.contains(it))
                || is_vouched_for && record.is_some_and(has_majority)
            {
                break;
            }
            tokio::time::sleep(DOUBT_POLL).await;
        }
        replica.release(latest.1);
        while replica.handle().inspect(Node::remembers_promises).await != Some(true) {
            tokio::time::sleep(DOUBT_POLL).await;
        }
        session.trust(self.id);
    }
}
