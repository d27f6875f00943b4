//! Starts and stops one hosted replica.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::{Wake, Waker};
use std::time::Duration;

use quorate_net::identity::Incarnation;
use quorate_net::transport::{CopiesRequest, Transport};
use quorate_raft::{Configuration, EntryId, GroupId, LogIndex, NodeId};
use quorate_replica::ReplicaConfig;
use quorate_replica::repair::{Answer, Question};
use quorate_wal::shared::GroupLog;
use tracing::{Instrument as _, Span};

use super::core::Input;
use super::links::ReplicaLinks;
use super::log::ReplicaLog;
use super::pool::Pool;
use super::steps::Hosted;
use super::{Common, HostedGroups};
use crate::apply::ApplyThread;
use crate::batches::Gatherer;
use crate::commit_notices::CommitNotices;
use crate::config::{HostedMachine, RuntimeConfig};
use crate::consensus::{Consensus, host_config};
use crate::error::StopReason;
use crate::handle::Handle;
use crate::log_threads::loader;
use crate::repairer::LogFiles;
use crate::running::{StopOnPanic, resume};
use crate::shared::Shared;
use crate::{repair, store};

/// With many groups, the next entries of each are further apart than those of a lone group.
const COMMIT_NOTICE_HOLD: Duration = Duration::from_millis(20);

/// Whether a replica's log may be an [outdated copy](quorate_raft::doubt).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    None,
    /// It neither votes nor leads until [`RunningReplica::release`], and until its peers have answered.
    Held,
}

/// What a hosted replica is made of.
pub struct ReplicaParts<M: HostedMachine> {
    /// Its group is not 0, and its ID is one of [this host](super::HostNumber::replica).
    pub replica: ReplicaConfig,
    /// `recovered.applied` is the last entry of the machine.
    pub log: GroupLog,
    pub machine: M,
    /// The configuration as of that entry.
    pub committed: Configuration,
    pub gatherer: Arc<dyn Gatherer<M::Response>>,
    pub doubt: Doubt,
    /// What a flush would write again, such as the size of the latest snapshot.
    pub state_bytes: Box<dyn Fn() -> u64 + Send>,
    /// Names the group in the log.
    pub span: Span,
}

/// A hosted replica. Dropping it stops the replica.
pub struct RunningReplica<M: HostedMachine> {
    id: NodeId,
    handle: Handle<M>,
    links: Arc<ReplicaLinks<M>>,
    common: Arc<Common<M>>,
}

/// Asks the host for a step, when a replica has got an input.
struct Bell<M: HostedMachine> {
    replica: NodeId,
    common: Weak<Common<M>>,
}

impl<M: HostedMachine> Wake for Bell<M> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if let Some(common) = self.common.upgrade() {
            common.inputs.push(Input::Ready(self.replica));
        }
    }
}

impl<M: HostedMachine> HostedGroups<M> {
    /// Starts a replica whose earlier run has stopped. It gets its turn to campaign soon, or with its first
    /// request. If the host has stopped, so does the replica.
    pub fn start(&self, parts: ReplicaParts<M>) -> RunningReplica<M> {
        let ReplicaParts { replica, log, machine, committed, state_bytes, span, .. } = parts;
        let (common, id, GroupLog { recovered, commit, remains }) = (&self.0, replica.raft.id, log);
        assert_ne!(replica.raft.group, GroupId(0), "that is the root group");
        // A lost disk gets new replicas, so Raft needs no incarnations.
        let host = host_config(replica.boot, Incarnation(0), committed);
        let replica = resume(replica, recovered, commit, &machine, common.clock);
        let files = ReplicaLog {
            id: GroupId(id.0),
            reader: common.log.clone(),
            jobs: Arc::clone(&common.log_jobs),
        };
        let repairs = common.news.repairs(LogFiles::Hosted(files.clone()), None);
        // The timers of a timeout would need the callers to run on tokio.
        let config = RuntimeConfig { request_timeout_ms: None, ..RuntimeConfig::default() };
        let shared =
            Shared::new(config, common.news.metrics.clone(), common.runtime.clone(), &replica);
        let fetches = Arc::clone(&common.fetches);
        let shared = Arc::new(Shared { fetches, ..shared.with(&machine, Some(repairs)) });
        shared.holds_notices.store(true, Ordering::Relaxed);
        shared.watch_mender();

        let links = Arc::new(ReplicaLinks {
            own: id,
            common: Arc::downgrade(common),
            members: Default::default(),
        });
        let transport: Arc<dyn Transport> = links.clone();
        transport.configure(replica.node().configuration());
        let _ = shared.transport.set(Arc::downgrade(&transport));
        let mut consensus =
            Consensus::new(Arc::clone(&shared), replica, transport, common.clock, host, remains);
        consensus.notices = CommitNotices::holding(COMMIT_NOTICE_HOLD);
        if parts.doubt == Doubt::Held {
            consensus.host.doubt_and_hold();
        }
        consensus.take_batches_of(parts.gatherer);
        self.start_tasks(&shared, machine, files, &span);

        let handle = Handle { shared: Arc::clone(&shared) };
        assert!(common.handles().insert(id, handle.clone()).is_none(), "a replica runs once");
        let bell = Waker::from(Arc::new(Bell { replica: id, common: Arc::downgrade(common) }));
        let hosted = Hosted::new(shared, consensus, bell, commit, state_bytes, span);
        common.inputs.push(Input::Add(Box::new(hosted)));
        RunningReplica { id, handle, links, common: Arc::clone(common) }
    }

    fn start_tasks(&self, shared: &Arc<Shared<M>>, machine: M, files: ReplicaLog, span: &Span) {
        let Common { applying, storing, .. } = &*self.0;
        let tasks = Tasks { shared, span };
        tasks.spawn(applying, "apply", |shared| ApplyThread::new(shared, machine).run_in_turns());
        tasks.spawn(applying, "log-reader", async |shared| {
            shared.loads.handle_in_turns(loader(&shared, files)).await
        });
        tasks.spawn(storing, "store", async |shared| {
            shared.jobs.handle_in_turns(store::worker(&shared)).await
        });
        tasks.spawn(storing, "repair", async |shared| {
            let repairer = shared.repairer.as_ref().expect("a hosted replica has repairs");
            repairer.jobs.handle_in_turns(repair::worker(&shared, &repairer.parts)).await
        });
    }
}

struct Tasks<'a, M: HostedMachine> {
    shared: &'a Arc<Shared<M>>,
    span: &'a Span,
}

impl<M: HostedMachine> Tasks<'_, M> {
    /// If the task fails, the replica stops.
    fn spawn<F>(&self, pool: &Pool, thread: &'static str, task: impl FnOnce(Arc<Shared<M>>) -> F)
    where
        F: Future<Output = Result<(), StopReason>> + Send + 'static,
    {
        let (shared, at_work) = (Arc::clone(self.shared), self.shared.workers.subscribe());
        let task = task(Arc::clone(&shared));
        let guarded = async move {
            let (_at_work, guard) = (at_work, StopOnPanic { shared, thread });
            if let Err(reason) = task.await {
                guard.shared.stop(reason);
            }
        };
        pool.spawn(guarded.instrument(self.span.clone()));
    }
}

impl<M: HostedMachine> RunningReplica<M> {
    pub fn handle(&self) -> &Handle<M> {
        &self.handle
    }

    /// The last entry of another replica's log. `None` if that does not answer now.
    pub async fn ask_last_entry(&self, replica: NodeId) -> Option<EntryId> {
        let (request, answer) =
            CopiesRequest::new(Question::Log { from: LogIndex(0), to: LogIndex(0) });
        self.links.ask_copies(replica, request);
        if let Ok(Answer::Log(log)) = answer.await { Some(log.ids.last()) } else { None }
    }

    /// See [`Node::release`](quorate_raft::Node::release).
    pub fn release(&self, later: Option<NodeId>) {
        self.common.inputs.push(Input::Release { replica: self.id, later });
    }

    /// As [`Running::begin_stop`](crate::Running::begin_stop).
    pub fn begin_stop(&self) {
        self.handle.shared.stop(StopReason::Asked);
    }

    /// Waits until the replica has closed its state, and requests no more writes.
    pub async fn stop(self) -> StopReason {
        self.begin_stop();
        self.handle.shared.workers.closed().await;
        self.handle.shared.retire();
        self.handle.stopped().await
    }
}

impl<M: HostedMachine> Drop for RunningReplica<M> {
    fn drop(&mut self) {
        self.begin_stop();
        self.common.handles().remove(&self.id);
    }
}
