//! What the tasks of a node share with its core. No lock here is held across a call into other code.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use futures_channel::oneshot;
use futures_util::FutureExt;
use quorate_range_host::{
    Command, HostError, Outcome, Proposal, RangeStatus, Refusal, Reply, Request, States, Stats,
};
use quorate_range_placement::{
    Descriptor, NodeNumber, Process, RangeId, Roster, Timestamp, Unavailable, Witness,
};
use quorate_range_txn::{Leadership, Transactions};

use crate::calls::{Answer, Call};
use crate::config::{Config, Runtime};
use crate::directory::Directory;
use crate::peer::PeerStatus;
use crate::timestamps::Timestamps;

/// Work for the core. Each order has a task that waits for it, which limits their number.
pub(crate) enum Order {
    Host(Request),
    Call {
        node: NodeNumber,
        call: Call,
        reply: oneshot::Sender<Answer>,
    },
    Answer {
        to: Process,
        id: u64,
        answer: Answer,
    },
    /// A read met damaged data.
    Fail(HostError),
}

/// What a node has sent to the others since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// Calls, each of which has one answer.
    pub calls: u64,
    /// Frames.
    pub frames: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// The state of the cluster as this node knows it.
pub(crate) struct Knowledge {
    pub(crate) replicas: BTreeMap<RangeId, RangeStatus>,
    /// Since when a replica has had no leader, or has led without serving.
    pub(crate) unled_since: BTreeMap<RangeId, u64>,
    /// Includes this node.
    pub(crate) nodes: BTreeMap<NodeNumber, PeerStatus>,
    pub(crate) directory: Directory,
    /// Replaces the value in the node's configuration.
    pub(crate) range_bytes_max: Option<u64>,
    /// The horizon of the last collection that this node has completed.
    pub(crate) collected: Timestamp,
    /// They own a reference to all of this, so the core takes them out when it stops.
    pub(crate) transactions: Option<Transactions>,
}

impl Knowledge {
    pub(crate) fn reaches(&self, node: NodeNumber) -> bool {
        self.nodes.get(&node).is_some_and(|status| status.boot.is_some())
    }

    pub(crate) fn unavailable(&self, range: &Descriptor) -> Unavailable {
        let missing = range.nodes().filter(|&node| !self.reaches(node)).collect();
        Unavailable { range: range.id, nodes: range.nodes().collect(), missing }
    }
}

pub(crate) struct Shared {
    pub(crate) process: Process,
    pub(crate) config: Config,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) states: States,
    pub(crate) timestamps: Timestamps,
    pub(crate) figures: Mutex<(Stats, Traffic)>,
    /// `None` once the core has stopped.
    pub(crate) orders: Mutex<Option<Vec<Order>>>,
    knowledge: RwLock<Knowledge>,
}

impl Shared {
    pub(crate) fn new(
        process: Process,
        roster: &Roster,
        config: Config,
        runtime: Arc<dyn Runtime>,
        states: States,
    ) -> Self {
        let knowledge = Knowledge {
            replicas: BTreeMap::new(),
            unled_since: BTreeMap::new(),
            nodes: roster.nodes.iter().map(|node| (node.number, PeerStatus::default())).collect(),
            directory: Directory::new((*roster.system).clone()),
            range_bytes_max: None,
            collected: Timestamp::ZERO,
            transactions: None,
        };
        Self {
            process,
            config,
            runtime,
            states,
            timestamps: Timestamps::default(),
            figures: Mutex::default(),
            orders: Mutex::new(Some(Vec::new())),
            knowledge: RwLock::new(knowledge),
        }
    }

    pub(crate) fn known(&self) -> RwLockReadGuard<'_, Knowledge> {
        self.knowledge.read().expect("no holder panics")
    }

    pub(crate) fn learn(&self) -> RwLockWriteGuard<'_, Knowledge> {
        self.knowledge.write().expect("no holder panics")
    }

    pub(crate) fn transactions(&self) -> Option<Transactions> {
        self.known().transactions.clone()
    }

    pub(crate) fn spawn<F>(self: &Arc<Self>, task: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.runtime.spawn(Box::pin(task(Arc::clone(self))));
    }

    pub(crate) fn order(&self, order: Order) {
        let is_first = lock(&self.orders).as_mut().is_some_and(|orders| {
            orders.push(order);
            orders.len() == 1
        });
        if is_first {
            self.runtime.wake();
        }
    }

    /// Sends a request to the host now, and returns its result later.
    pub(crate) fn request<T, R: FnOnce(Reply<T>) -> Request>(
        &self,
        request: R,
    ) -> impl Future<Output = Result<T, Refusal>> + use<T, R> {
        let (reply, result) = oneshot::channel();
        self.order(Order::Host(request(reply)));
        result.map(|result| result.unwrap_or(Err(Refusal::Unknown)))
    }

    pub(crate) fn barrier(
        &self,
        leadership: &Leadership,
        witness: Option<Witness>,
    ) -> impl Future<Output = Result<(), Refusal>> + use<> {
        let (range, term) = (leadership.descriptor.id, leadership.term);
        self.request(move |reply| Request::Barrier { range, term, witness, reply })
    }

    pub(crate) async fn propose(
        &self,
        leadership: &Leadership,
        command: Command,
    ) -> Option<Outcome> {
        let proposal = Proposal::new(&leadership.descriptor, leadership.term, command);
        self.request(|reply| Request::Propose { proposal, reply }).await.ok()
    }

    pub(crate) fn leadership(&self, range: RangeId) -> Option<Leadership> {
        self.known().replicas.get(&range).and_then(leadership_of)
    }

    /// Without the system range.
    pub(crate) fn led_ranges(&self) -> Vec<Leadership> {
        self.known()
            .replicas
            .range(RangeId::FIRST..)
            .filter_map(|(_, status)| leadership_of(status))
            .collect()
    }

    pub(crate) fn witness(&self, range: RangeId) -> Option<Witness> {
        let known = self.known();
        let status = known.replicas.get(&range)?;
        Some(Witness {
            range,
            replica: status.descriptor.replica_on(self.process.node)?,
            term: status.term,
        })
    }
}

fn leadership_of(status: &RangeStatus) -> Option<Leadership> {
    status
        .serves
        .then(|| Leadership { descriptor: Arc::clone(&status.descriptor), term: status.term })
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}
