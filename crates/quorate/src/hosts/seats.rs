//! Starts, stops and deletes the replicas of a host, so that they are the replicas that the catalog lists.
//!
//! After a start, a host has the catalog as of its own log, which may be old. That suffices to run the replicas
//! that exist, so groups do not depend on the catalog's quorum. But an old catalog may list a replica that was
//! deleted since, or lack a new one. So the host creates and deletes only with a *confirmed* catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_raft::{Fault, GroupId, NodeId};
use quorate_raft_runtime::hosted::HostNumber;
use quorate_raft_runtime::upkeep::{Problem, problem_of_stop};
use quorate_raft_runtime::{StopReason, remove_directory};
use quorate_wal::shared::GroupWrite;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tracing::Instrument as _;

use super::Kinds;
use super::catalog::{Change, Record};
use super::files::{Suspicion, keep_if_forgotten, state_directory};
use super::seat::{End, Seat};
use super::session::{Session, View};
use crate::error::{StartError, Stopped};
use crate::healing::problem_of_state;
use crate::machine::Machine;
use crate::member::{Member, RETRY_PAUSE, Threads};

/// The members that calls find, by the names of their groups.
pub(super) type Members<M> = BTreeMap<Arc<str>, Member<M>>;

/// How far a host can rely on its catalog.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Knowledge {
    /// It may be older than what this host has acted on.
    Local,
    Confirmed,
}

/// A problem of one replica that concerns the log of all.
#[derive(Clone, Copy)]
pub(super) struct Trouble {
    pub(super) replica: NodeId,
    pub(super) problem: Problem,
    pub(super) suspicion: Suspicion,
    pub(super) state_bytes: u64,
}

enum Stage<M: Machine> {
    /// It runs, or stops because it was told to leave.
    Running { seat: Arc<Seat<M>>, leave: Arc<Notify> },
    /// It starts with the next look at the catalog.
    Paused(Arc<Seat<M>>),
    /// It has failed, or the program has stopped it. Its files stay.
    Ended,
}

struct Place<M: Machine> {
    name: Arc<str>,
    member: Member<M>,
    record: Arc<Record>,
    stage: Stage<M>,
}

/// What a task has finished.
pub(super) enum Done {
    Run(NodeId, End),
    Deletion(NodeId),
}

pub(super) struct Seats<M: Machine> {
    kinds: Kinds<M>,
    members: watch::Sender<Members<M>>,
    places: BTreeMap<NodeId, Place<M>>,
    pub(super) tasks: JoinSet<Done>,
    /// The replicas with a log, and the replicas with any files. See [`Opened`](super::files::Opened).
    pub(super) logged: BTreeSet<NodeId>,
    pub(super) present: BTreeSet<NodeId>,
    /// The present replicas that a confirmed catalog of this session has had.
    known: BTreeSet<NodeId>,
    deleting: BTreeSet<NodeId>,
    /// Each tells the catalog of a deleted replica.
    reports: JoinSet<()>,
    reported: BTreeSet<NodeId>,
    /// The version of the hosts' configuration at the last look.
    hosts_version: u64,
}

impl<M: Machine> Seats<M> {
    pub(super) fn new(kinds: Kinds<M>, members: watch::Sender<Members<M>>) -> Self {
        let (places, tasks, logged, present, deleting, reports, reported, hosts_version) =
            Default::default();
        Self {
            kinds,
            members,
            places,
            tasks,
            logged,
            present,
            known: BTreeSet::new(),
            deleting,
            reports,
            reported,
            hosts_version,
        }
    }

    pub(super) fn members(&self) -> Vec<Member<M>> {
        self.places.values().map(|place| place.member.clone()).collect()
    }

    /// Compares the replicas with the catalog.
    pub(super) fn follow(
        &mut self,
        session: &Arc<Session<M>>,
        view: &View,
        own: HostNumber,
        knowledge: Knowledge,
    ) {
        let have_hosts_changed =
            std::mem::replace(&mut self.hosts_version, view.hosts.version) != view.hosts.version;
        let (mut listed, mut removed) = (BTreeSet::new(), BTreeMap::new());
        for (name, record) in view.catalog.groups.iter() {
            let Some(id) = record.replicas().find(|&it| HostNumber::of(it) == own) else {
                continue;
            };
            if record.is_removed() {
                removed.insert(id, name);
            } else if knowledge == Knowledge::Confirmed || self.logged.contains(&id) {
                listed.insert(id);
                self.keep(session, name, record, id, have_hosts_changed);
            }
        }
        if knowledge == Knowledge::Local {
            return;
        }
        self.known
            .extend(listed.iter().chain(removed.keys()).filter(|it| self.present.contains(it)));
        for id in Vec::from_iter(self.present.difference(&listed).copied()) {
            if !self.vacate(id) || self.deleting.contains(&id) {
                continue;
            }
            if !self.known.contains(&id) && keep_if_forgotten(&session.config, id) {
                self.present.remove(&id);
                session.trust(id);
            } else {
                self.delete(session, id);
            }
        }
        while self.reports.try_join_next().is_some() {}
        self.reported.retain(|id| removed.contains_key(id));
        for (id, name) in removed {
            if !self.present.contains(&id) && self.reported.insert(id) {
                let (root, report) = (
                    session.root.clone(),
                    Change::Deleted { name: Arc::clone(name), replica: id.0 },
                );
                self.reports.spawn(async move {
                    while root.propose(&report).await.is_err() {
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                });
            }
        }
    }

    /// Runs a listed replica, and tells it of changes.
    fn keep(
        &mut self,
        session: &Arc<Session<M>>,
        name: &Arc<str>,
        record: &Arc<Record>,
        id: NodeId,
        have_hosts_changed: bool,
    ) {
        let place = self.places.entry(id).or_insert_with(|| {
            let root = &session.root.shared;
            let address = session.root.address().to_owned();
            let (member, board, intake) =
                Member::new(&session.config, &root.timers, address, Threads::OfHost);
            self.members
                .send_modify(|members| _ = members.insert(Arc::clone(name), member.clone()));
            let (kind, number) = ((self.kinds)(name), record.number);
            let seat = Seat {
                id,
                name: Arc::clone(name),
                number,
                member: member.clone(),
                board,
                intake,
                kind,
                record_changed: Notify::new(),
                state_bytes: 0.into(),
            };
            Place {
                name: Arc::clone(name),
                member,
                record: Arc::clone(record),
                stage: Stage::Paused(Arc::new(seat)),
            }
        });
        let has_changed =
            !Arc::ptr_eq(&std::mem::replace(&mut place.record, Arc::clone(record)), record);
        let seat = match &place.stage {
            Stage::Running { seat, .. } if has_changed || have_hosts_changed => {
                return seat.record_changed.notify_one();
            }
            Stage::Paused(seat) => Arc::clone(seat),
            Stage::Running { .. } | Stage::Ended => return,
        };
        self.present.insert(id);
        let (session, record, leave, span) =
            (Arc::clone(session), Arc::clone(record), Arc::<Notify>::default(), seat.span());
        place.stage = Stage::Running { seat: Arc::clone(&seat), leave: Arc::clone(&leave) };
        self.tasks.spawn(
            async move { Done::Run(id, seat.run(&session, &record, &leave).await) }
                .instrument(span),
        );
    }

    /// Stops a replica that is not listed any more. Returns whether it has stopped.
    fn vacate(&mut self, id: NodeId) -> bool {
        if let Some(place) = self.places.get(&id) {
            let is_its_member =
                |known: &Member<M>| Arc::ptr_eq(&known.shared, &place.member.shared);
            self.members.send_if_modified(|members| {
                members.get(&place.name).is_some_and(is_its_member)
                    && members.remove(&place.name).is_some()
            });
            if let Stage::Running { leave, .. } = &place.stage {
                leave.notify_one();
                return false;
            }
            self.end(id, Stopped::Removed);
            self.places.remove(&id);
        }
        true
    }

    /// Deletes the log and the state of a stopped replica.
    fn delete(&mut self, session: &Arc<Session<M>>, id: NodeId) {
        self.deleting.insert(id);
        let (groups, directory) = (session.groups.clone(), state_directory(&session.paths, id));
        self.tasks.spawn(async move {
            groups.write_log(GroupWrite::Drop { group: GroupId(id.0) }).await;
            // The next start finds what is left.
            if !groups.has_stopped()
                && let Some(Err(error)) = groups.on_disk(move || remove_directory(&directory)).await
            {
                tracing::warn!(%error, "cannot delete the state of a member that has left this host");
            }
            Done::Deletion(id)
        });
    }

    /// Notes the end of a task. If that calls for a new start of the whole host, the replica waits for the
    /// caller to begin that, or to [`end`](Self::end) it.
    pub(super) fn finish(
        &mut self,
        session: &Session<M>,
        done: Done,
    ) -> Option<(Trouble, Stopped)> {
        let (replica, end) = match done {
            Done::Run(replica, end) => (replica, end),
            Done::Deletion(id) => {
                // Otherwise the log may still have it.
                if !session.groups.has_stopped() {
                    self.present.remove(&id);
                    session.trust(id);
                }
                self.known.remove(&id);
                self.deleting.remove(&id);
                return None;
            }
        };
        let place = self.places.get_mut(&replica).expect("a running replica keeps its place");
        let Stage::Running { seat, .. } = &place.stage else { unreachable!("it has run") };
        let seat = Arc::clone(seat);
        let trouble = trouble_of(&seat, &end, session);
        let stopped = match end {
            End::Stopped(reason) => Stopped::of(Ok(reason)),
            End::NotStarted(error) if error.is_abandoned() => Stopped::Asked,
            End::NotStarted(error) => Stopped::of(Err(error)),
            End::AheadOfLog => Stopped::of(Err(StartError::storage(std::io::Error::other(
                "its log is older than its state",
            )))),
        };
        place.stage = Stage::Paused(seat);
        if trouble.is_none() && (place.member.is_stopping() || !matches!(stopped, Stopped::Asked)) {
            self.end(replica, stopped);
            return None;
        }
        trouble.zip(Some(stopped))
    }

    /// Ends the member of a replica that does not run.
    pub(super) fn end(&mut self, replica: NodeId, stopped: Stopped) {
        let Some(place) = self.places.get_mut(&replica) else { return };
        if let Stage::Paused(seat) = std::mem::replace(&mut place.stage, Stage::Ended) {
            seat.span().in_scope(|| seat.board.show_end(stopped));
        }
    }

    /// Waits for the tasks of a session whose replicas stop.
    pub(super) async fn drain(&mut self, session: &Session<M>) -> Suspicion {
        let mut suspicion = Suspicion::None;
        while let Some(done) = self.tasks.join_next().await {
            let done = done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
            if self.finish(session, done).is_some_and(|(it, _)| it.suspicion == Suspicion::Outdated)
            {
                suspicion = Suspicion::Outdated;
            }
        }
        self.reports.shutdown().await;
        self.reported.clear();
        self.known.clear();
        suspicion
    }

    /// The host has stopped.
    pub(super) fn end_all(&mut self, stopped: &Stopped) {
        for replica in Vec::from_iter(self.places.keys().copied()) {
            self.end(replica, stopped.clone());
        }
        self.members.send_replace(Members::new());
    }
}

fn trouble_of<M: Machine>(seat: &Seat<M>, end: &End, session: &Session<M>) -> Option<Trouble> {
    let (problem, suspicion) = match end {
        End::AheadOfLog | End::Stopped(StopReason::Fault(Fault::AcknowledgedEntryLost { .. })) => {
            (Problem::DamagedLog, Suspicion::Outdated)
        }
        End::Stopped(reason @ StopReason::Log(_)) => {
            (problem_of_stop(reason, &session.paths)?, Suspicion::None)
        }
        End::Stopped(reason) => (problem_of_state(reason)?, Suspicion::None),
        End::NotStarted(error) if error.is_full_disk() => (Problem::DiskFull, Suspicion::None),
        End::NotStarted(_) => return None,
    };
    let state_bytes = seat.state_bytes.load(Ordering::Relaxed);
    Some(Trouble { replica: seat.id, problem, suspicion, state_bytes })
}
