//! What transactions need from the node that hosts them.

use std::sync::Arc;

use quorate_range_engine::View;
use quorate_range_mvcc::{Command, Journal, Outcome, RangeState, StorageError, Store};
use quorate_range_placement::{
    Ban, Bans, Descriptor, FormatLevel, NodeNumber, NumberedTimestamp, Process, RangeId, Redirect,
    ReplicaId, Route, TermReport, Timestamp, Unavailable,
};

use crate::{Request, Response};

/// A future that can move between threads.
pub type Task<T> = futures_util::future::BoxFuture<'static, T>;

/// Time, tasks, the network, and the node's Raft groups.
///
/// Methods act when they are called, not when their future is polled. They never block and never
/// call back, so the caller may hold a mutex.
pub trait Environment: Send + Sync + 'static {
    /// This run of this node.
    fn process(&self) -> Process;

    /// The cluster's level, as far as this node knows.
    fn format_level(&self) -> FormatLevel;

    /// A monotonic clock.
    fn now_ms(&self) -> u64;

    /// Ready after this time.
    fn sleep(&self, ms: u64) -> Task<()>;

    /// Runs a task to its end.
    fn spawn(&self, task: Task<()>);

    /// Calls long work, while the other tasks of this thread continue on another. Does nothing if
    /// the node already runs much such work. Unlike the other methods, it blocks.
    fn maybe_run_aside(&self, work: &mut dyn FnMut()) {
        work();
    }

    /// A unique timestamp above all that were handed out anywhere before this call. Calls on one
    /// node get rising timestamps in call order. Fails after 3 s without a quorum.
    fn timestamp(&self) -> Task<Result<Timestamp, Unavailable>>;

    /// The same with a number, at no further cost in the usual case. Needs format level 4.
    fn numbered_timestamp(&self) -> Task<Result<NumberedTimestamp, Unavailable>>;

    /// Afterwards, `is_banned` covers them on each node that gets a new timestamp. Needs format level 3.
    fn store_bans(&self, bans: Bans) -> Task<Result<(), Unavailable>>;

    /// Covers at least the bans that were stored before this node's timestamps were drawn.
    fn is_banned(&self, ban: Ban) -> bool;

    /// Some timestamp that was handed out at most a few seconds ago.
    fn recent_timestamp(&self) -> Option<Timestamp>;

    /// A route whose descriptor contains the key. Usually ready at once.
    fn locate(&self, key: &[u8]) -> Task<Result<Route, Unavailable>>;

    /// Corrects a route. The redirect is empty if the node was unreachable.
    fn reroute(&self, failed: &Route, redirect: &Redirect);

    /// Describes a range that did not answer.
    fn unavailable(&self, descriptor: &Descriptor) -> Unavailable;

    /// Starts to find out whether this silent range has an intact copy. A later
    /// [`unavailable`](Self::unavailable) has the answer.
    fn search_for_damage(&self, _range: &Unavailable) {}

    /// Runs [`Transactions::serve`](crate::Transactions::serve) on a node, at most once.
    ///
    /// Has no timeout. Fails if a frame is lost, or the peer restarts or is silent for 500 ms. A
    /// failed call may have run, or may still run. Dropping the future cancels nothing. Request and
    /// response have at most 8 MiB each.
    fn call(&self, node: NodeNumber, request: Request) -> Task<Result<Response, Unreachable>>;

    /// The nodes that answer, including this one.
    fn nodes(&self) -> Vec<NodeNumber>;

    /// False after a closed connection, another boot, or 500 ms of silence.
    fn is_alive(&self, process: Process) -> bool;

    /// The current term of this node's replica.
    fn term_report(&self, range: RangeId) -> Option<TermReport>;

    /// This node's leadership. A term ends here before `view` shows an entry of a later term.
    fn leadership(&self, range: RangeId) -> Option<Leadership>;

    /// All leaderships of this node.
    fn led_ranges(&self) -> Vec<Leadership>;

    /// What this node knows about a range and its leader.
    fn redirect(&self, range: RangeId) -> Redirect;

    /// Proves that this term is current, and that a view has every entry whose outcome a proposer
    /// knows. Needs no message if the report completes a quorum. Fails within about 2 s without a quorum.
    fn barrier(
        &self,
        leadership: &Leadership,
        term_report: Option<TermReport>,
    ) -> Task<Result<(), Deposed>>;

    /// Whether a call needs no barrier, provided that these replicas were in the leader's term after
    /// the caller's need arose.
    fn would_confirm(&self, _leadership: &Leadership, _voters: &[ReplicaId]) -> bool {
        false
    }

    /// Appends an entry, in call order within a range. Ready once `view` shows its effect.
    fn propose(
        &self,
        leadership: &Leadership,
        command: Command,
        urgency: Urgency,
    ) -> Task<Result<Outcome, ProposeError>>;

    /// `None` if the replica is absent, or a snapshot is replacing it.
    fn view(&self, range: RangeId) -> Option<RangeView>;

    /// Has each write of this node's replicas before a view shows it.
    fn journal(&self) -> &Journal;

    /// The first ranges of this node's replicas that pass a test, in the order of their IDs.
    fn replicas(
        &self,
        from: RangeId,
        count_max: usize,
        is_wanted: &dyn Fn(&Descriptor) -> bool,
    ) -> Vec<Arc<Descriptor>>;

    /// The node with the closest replica that answers.
    fn nearest(&self, route: &Route) -> NodeNumber;

    /// Stops the node, because a read failed.
    fn storage_failed(&self, error: StorageError);
}

/// This node leads the range, and has applied an entry of this term. May be outdated at any moment.
#[derive(Clone, Debug)]
pub struct Leadership {
    pub descriptor: Arc<Descriptor>,
    pub term: u64,
}

/// A replica at one moment of the apply order.
#[derive(Clone)]
pub struct RangeView {
    /// Its rows.
    pub data: View,
    pub descriptor: Descriptor,
    /// The rest of its state.
    pub state: RangeState,
    /// The index of its last applied entry.
    pub applied: u64,
}

impl RangeView {
    /// Typed access to its rows.
    pub fn store(&self) -> Store<'_, &View> {
        Store::new(&self.data, &self.descriptor.span, &self.state)
    }
}

/// When an entry is written. The order within a range does not depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// At once.
    Now,
    /// With the node's next write, or after 10 ms.
    Lazy,
}

/// Why a proposal has no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// No effect: the term or the generation has changed.
    Moved,
    /// No effect: the node is overloaded.
    Busy,
    /// No effect: a disk is full.
    DiskFull {
        /// The disk's node.
        node: NodeNumber,
    },
    /// The term ended, and the entry may still be applied. `leadership` no longer returns that term,
    /// and its later barriers fail.
    Unknown,
}

/// The node cannot confirm that it leads in this term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deposed;

/// A call has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreachable;
