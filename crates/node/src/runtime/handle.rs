//! The interface between a member and its APIs: proposals, reads and status. Every call has exactly
//! one outcome, and an unknown one is never reported as a failure.

use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use quorate_kv::{KeyValue, RecordId};
use quorate_raft::{
    Configuration, ConfigurationChange, DropReason, ElectionTimeout, Load, LogIndex, Node, NodeId,
    ReadFailure, RoleStatus, Status,
};
use quorate_replica::{Applier, Event, Readiness, StateMachine};
use thiserror::Error;
use tokio::runtime;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::callers::Callers;
#[expect(deprecated, reason = "the released way to report damage")]
use super::compat::{Call, DamageReport, Succession};
use super::input::{ApplyItem, CommandTimes, Input, LogItem, Reader, StoreItem};
use super::mailbox::{Mailbox, Refused};
use super::query::{BoxedRead, LongRead, Query};
use super::repair::Repairer;
use super::requests::Requests;
use super::running::StopReason;
use super::snapshots::Source;
use super::{HostedMachine, RuntimeConfig};
use crate::metrics::RuntimeMetrics;
use crate::transport::{
    ChecksumQuestion, ChecksumRequest, Checksums, LeaseMessage, PeerStatus, RecordsRequest,
    StateDigestRequest, Transport,
};

/// A reference to a running member. Cheap to clone. After the member stopped, calls return an error
/// that says so.
pub struct Handle<M: StateMachine> {
    pub(super) shared: Arc<Shared<M>>,
}

/// What the threads and handles of a member share.
pub(super) struct Shared<M: StateMachine> {
    pub(super) config: RuntimeConfig,
    pub(super) metrics: RuntimeMetrics,
    pub(super) consensus_runtime: runtime::Handle,
    pub(super) callers: Callers,
    pub(super) requests: Requests<Input<M>>,
    pub(super) inputs: Mailbox<Input<M>>,
    pub(super) applies: Mailbox<ApplyItem<M>>,
    /// The state machine, while the apply thread waits for work.
    pub(super) idle_machine: Mutex<Option<Box<Applier<M>>>>,
    pub(super) writes: Mailbox<LogItem>,
    pub(super) loads: Mailbox<Load>,
    pub(super) jobs: Mailbox<StoreItem<M>>,
    /// Reads that only need the disk any more.
    pub(super) finishes: Mailbox<BoxedRead<M>>,
    /// Limits the long reads in progress.
    pub(super) long_reads: Arc<Semaphore>,
    pub(super) source: Mutex<Option<Source<M>>>,
    /// `None` if damage stops the member.
    pub(super) repairer: Option<Repairer<M>>,
    pub(super) succession: Succession<M>,
    pub(super) status: watch::Sender<Status>,
    /// Unlike `role`, it is set before any other thread works for that term.
    pub(super) term: AtomicU64,
    pub(super) role: watch::Sender<RoleStatus>,
    pub(super) readiness: watch::Sender<Readiness>,
    pub(super) stopped: watch::Sender<Option<StopReason>>,
    /// The first read that failed while [`Handle::failed_read`] waited.
    pub(super) failed_read: watch::Sender<Option<StopReason>>,
    pub(super) is_quarantined: AtomicBool,
    pub(super) reinstates: AtomicBool,
    /// Set by [`Handle::lease_messages`].
    pub(super) lease_messages: OnceLock<mpsc::Sender<(NodeId, LeaseMessage)>>,
    /// Set by [`Handle::checksum_requests`].
    pub(super) checksum_requests: OnceLock<mpsc::Sender<ChecksumRequest>>,
    /// Set by [`Handle::state_digest_requests`].
    pub(super) state_digest_requests: OnceLock<mpsc::Sender<StateDigestRequest>>,
    /// Set by [`Handle::record_requests`].
    pub(super) record_requests: OnceLock<mpsc::Sender<RecordsRequest>>,
    /// Set by [`Handle::damage_reports`].
    #[expect(deprecated, reason = "the released way to report damage")]
    pub(super) damage_reports: OnceLock<mpsc::Sender<DamageReport>>,
    /// Set after the start, because the transport is made from a handle, which it keeps.
    pub(super) transport: OnceLock<Weak<dyn Transport>>,
}

/// Why a proposal has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// It never reached a log. It has had no effect and never will.
    #[error("the proposal was rejected and had no effect: {0:?}")]
    Dropped(DropReason),
    /// Another entry was committed in its place. It has had no effect and never will.
    #[error("the proposal was replaced by another entry and had no effect")]
    Superseded,
    /// It may have been committed, or still be, or not.
    #[error("the outcome of the proposal is unknown")]
    Unknown,
    /// No response within [`RuntimeConfig::request_timeout_ms`]. The outcome is unknown.
    #[error("the proposal timed out; its outcome is unknown")]
    TimedOut,
    /// The member stopped first. The outcome is unknown.
    #[error("the member stopped; the outcome of the proposal is unknown")]
    Stopped,
}

/// Why a read was not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// The state could not be confirmed as up to date.
    #[error("the read could not be confirmed as up to date: {0:?}")]
    Failed(ReadFailure),
    /// No answer within [`RuntimeConfig::request_timeout_ms`].
    #[error("the read timed out")]
    TimedOut,
    /// The member stopped.
    #[error("the member stopped")]
    Stopped,
}

impl<M: StateMachine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<M: HostedMachine> Handle<M> {
    /// Replicates a command, and returns the response of this member's state machine.
    ///
    /// # Errors
    /// Each variant says whether the command may have had an effect.
    pub async fn propose(&self, command: Vec<u8>) -> Result<M::Response, ProposeError> {
        Ok(self.propose_timed(command).await?.0)
    }

    /// As [`Handle::propose`]. Also returns when the command passed each stage.
    ///
    /// # Errors
    /// As [`Handle::propose`].
    pub async fn propose_timed(
        &self,
        command: impl Into<Arc<[u8]>>,
    ) -> Result<(M::Response, CommandTimes), ProposeError> {
        let (respond, response) = oneshot::channel();
        self.submit(Input::Propose { command: command.into(), respond }, response).await
    }

    /// Changes the members, and returns the committed configuration once this member has applied
    /// it. It is a joint one if the change needs two steps.
    ///
    /// # Errors
    /// As [`Handle::propose`].
    pub async fn change_members(
        &self,
        change: ConfigurationChange,
    ) -> Result<Configuration, ProposeError> {
        let (respond, response) = oneshot::channel();
        self.submit(Input::Change { change, respond }, response).await
    }

    async fn submit<T>(
        &self,
        input: Input<M>,
        response: oneshot::Receiver<Result<T, ProposeError>>,
    ) -> Result<T, ProposeError> {
        let Some(Call(run)) = &self.call().await else {
            return Err(ProposeError::Dropped(DropReason::Stopping));
        };
        let _pending = run.metrics.proposal_begins();
        let outcome = match run.request(input) {
            Ok(()) => match run.within_deadline(response).await {
                Some(Ok(outcome)) => outcome,
                Some(Err(_closed)) => Err(ProposeError::Stopped),
                None => Err(ProposeError::TimedOut),
            },
            Err(Refused::Full) => Err(ProposeError::Dropped(DropReason::Overload)),
            Err(Refused::Closed) => Err(ProposeError::Dropped(DropReason::Stopping)),
        };
        if outcome.is_err() {
            run.metrics.failed.inc();
        }
        outcome
    }

    /// Runs `read` on this member's state machine as a linearizable read: the state contains every
    /// write acknowledged before this call (dissertation, section 6.4).
    ///
    /// # Errors
    /// See each variant. A failed read can be repeated.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let (read, response) = simple(read);
        self.serve_linearizable(Reader::Read(read), response).await
    }

    /// Waits until the state machine has applied every write acknowledged before this call. A local
    /// read after that is linearizable. It does not wait for later commands.
    ///
    /// # Errors
    /// As [`Handle::read`].
    pub async fn confirm_read(&self) -> Result<(), ReadError> {
        let (respond, response) = oneshot::channel();
        self.serve_linearizable(Reader::Confirm(respond), response).await
    }

    /// Runs `read` on what this member has applied, however old, without contacting others.
    ///
    /// # Errors
    /// Overload, a timeout, or a stopped member.
    pub async fn read_local<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let (read, response) = simple(read);
        self.serve_local(read, response).await
    }

    /// As [`Handle::read_local`], but on the calling thread if the apply thread is idle. `read` must
    /// take only microseconds, and must not wait for a disk.
    ///
    /// # Errors
    /// As there.
    pub async fn read_local_briefly<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        if let Some(Call(run)) = &Call::begin(self.latest())
            && let Ok(Some(idle)) = run.idle_machine.try_lock().as_deref()
        {
            return Ok(read(idle.machine()));
        }
        self.read_local(read).await
    }

    /// Runs a linearizable read that may take long.
    ///
    /// # Errors
    /// As [`Handle::read`]. Overload also if too many such reads are in progress.
    pub async fn query<Q: Query<M>>(&self, query: Q) -> Result<Q::Answer, ReadError> {
        let (read, response) = self.long(query)?;
        self.serve_linearizable(Reader::Read(read), response).await
    }

    /// Runs a read that may take long on what this member has applied.
    ///
    /// # Errors
    /// As [`Handle::read_local`]. Overload also if too many such reads are in progress.
    pub async fn query_local<Q: Query<M>>(&self, query: Q) -> Result<Q::Answer, ReadError> {
        let (read, response) = self.long(query)?;
        self.serve_local(read, response).await
    }

    fn long<Q: Query<M>>(
        &self,
        query: Q,
    ) -> Result<(BoxedRead<M>, Response<Q::Answer>), ReadError> {
        let permit = Arc::clone(&self.latest().long_reads).try_acquire_owned();
        let permit = permit.map_err(|_| ReadError::Failed(ReadFailure::Overload))?;
        let (respond, response) = oneshot::channel();
        Ok((Box::new(LongRead::new(query, respond, permit, self.latest().mender())), response))
    }

    async fn serve_linearizable<T>(
        &self,
        read: Reader<M>,
        response: Response<T>,
    ) -> Result<T, ReadError> {
        let Call(run) = &self.call().await.ok_or(ReadError::TimedOut)?;
        run.request(Input::Read(read))?;
        let answer = run.answer(response).await;
        if let Err(error) = &answer {
            run.metrics.read_failed(*error == ReadError::TimedOut);
        }
        answer
    }

    async fn serve_local<T>(
        &self,
        read: BoxedRead<M>,
        response: Response<T>,
    ) -> Result<T, ReadError> {
        let Call(run) = &self.call().await.ok_or(ReadError::TimedOut)?;
        run.applies.try_push(ApplyItem::Serve(vec![read]), run.request_limit())?;
        run.answer(response).await
    }

    /// The runtime of the consensus thread, for the connections to peers. Its tasks delay consensus
    /// while they run, and end with [`Running`](super::Running).
    pub fn consensus_runtime(&self) -> &runtime::Handle {
        &self.latest().consensus_runtime
    }

    /// Names the runtime on which the callers run, so that their requests and answers cross threads
    /// in batches. It must run for as long as there are callers. Only the first call has an effect.
    pub fn set_callers_runtime(&self, runtime: runtime::Handle) {
        let _ = self.latest().callers.0.set(runtime);
    }

    /// The other members with an open connection.
    pub fn connected_peers(&self) -> Vec<NodeId> {
        self.transport().map_or_else(Vec::new, |transport| transport.connected())
    }

    /// Sends a lease message to a peer. Returns whether there was a connection and room for it. It
    /// may still be lost.
    pub fn send_lease_message(&self, to: NodeId, message: LeaseMessage) -> bool {
        self.transport().is_some_and(|transport| transport.send_lease_message(to, message))
    }

    pub(super) fn transport(&self) -> Option<Arc<dyn Transport>> {
        self.latest().transport.get().and_then(Weak::upgrade)
    }

    /// Receives the lease messages of peers from now on. Up to `waiting_max` wait; further ones are
    /// dropped. Returns `None` on a second call: there is one receiver.
    pub fn lease_messages(
        &self,
        waiting_max: usize,
    ) -> Option<mpsc::Receiver<(NodeId, LeaseMessage)>> {
        let (sender, receiver) = mpsc::channel(waiting_max);
        self.latest().lease_messages.set(sender).is_ok().then_some(receiver)
    }

    /// Asks a peer for the checksums of its data. The receiver fails if there will be no answer. It
    /// has no timeout; dropping it cancels the question.
    pub fn ask_checksums(
        &self,
        peer: NodeId,
        question: ChecksumQuestion,
    ) -> oneshot::Receiver<Checksums> {
        let (respond, answer) = oneshot::channel();
        if let Some(transport) = self.transport() {
            transport.ask_checksums(peer, ChecksumRequest { question, respond });
        }
        answer
    }

    /// Receives the peers' requests for checksums, as [`Handle::lease_messages`] does its messages.
    pub fn checksum_requests(&self, waiting_max: usize) -> Option<mpsc::Receiver<ChecksumRequest>> {
        let (sender, receiver) = mpsc::channel(waiting_max);
        self.latest().checksum_requests.set(sender).is_ok().then_some(receiver)
    }

    /// Asks a peer for the checksum of its registry, users and leases after a committed entry, as
    /// [`Handle::ask_checksums`] does for those of its keys.
    pub fn ask_state_digest(&self, peer: NodeId, index: LogIndex) -> oneshot::Receiver<u64> {
        let (respond, answer) = oneshot::channel();
        if let Some(transport) = self.transport() {
            transport.ask_state_digest(peer, StateDigestRequest { index, respond });
        }
        answer
    }

    /// Receives those requests of peers, as [`Handle::lease_messages`] does its messages.
    pub fn state_digest_requests(
        &self,
        waiting_max: usize,
    ) -> Option<mpsc::Receiver<StateDigestRequest>> {
        let (sender, receiver) = mpsc::channel(waiting_max);
        self.latest().state_digest_requests.set(sender).is_ok().then_some(receiver)
    }

    /// Asks a peer for the records of up to 1,024 puts, as [`Handle::ask_checksums`] does for checksums.
    pub fn ask_records(
        &self,
        peer: NodeId,
        ids: Vec<RecordId>,
    ) -> oneshot::Receiver<Vec<KeyValue>> {
        let (respond, answer) = oneshot::channel();
        if let Some(transport) = self.transport() {
            transport.ask_records(peer, RecordsRequest { ids, respond });
        }
        answer
    }

    /// Receives the peers' requests for records, as [`Handle::lease_messages`] does its messages.
    pub fn record_requests(&self, waiting_max: usize) -> Option<mpsc::Receiver<RecordsRequest>> {
        let (sender, receiver) = mpsc::channel(waiting_max);
        self.latest().record_requests.set(sender).is_ok().then_some(receiver)
    }

    /// Asks a member for its status, as [`Handle::ask_checksums`] does for checksums.
    pub fn ask_status(&self, member: NodeId) -> oneshot::Receiver<PeerStatus> {
        let ((respond, answer), own) = (oneshot::channel(), self.status());
        if member == own.id {
            let _ = respond.send(own.into());
        } else if let Some(transport) = self.transport() {
            transport.ask_status(member, respond);
        }
        answer
    }

    /// Runs `look` on the consensus thread, so it must take only microseconds. `None` if the member
    /// is overloaded or has stopped.
    pub async fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> Option<T> {
        let (respond, answer) = oneshot::channel();
        let input = Input::Inspect(Box::new(|node| drop(respond.send(look(node)))));
        self.latest().inputs.try_push(input, self.shared.request_limit()).ok()?;
        answer.await.ok()
    }

    /// Starts an election, as if the election timeout had passed.
    pub fn campaign(&self) {
        self.latest().notify(Event::Campaign);
    }

    /// Whether this member has lost its data, and not regained its vote.
    pub fn is_quarantined(&self) -> bool {
        self.latest().is_quarantined.load(Ordering::Relaxed)
    }

    /// Sets whether this member, as the leader, gives quarantined members their votes back once they
    /// have caught up. Off at first.
    pub fn set_reinstating(&self, reinstates: bool) {
        self.latest().reinstates.store(reinstates, Ordering::Relaxed);
    }

    /// Waits until old entries or records cannot be read, or a job finds damage in the store, and no
    /// repair takes care of it. That usually stops the member at once. While this call waits, and
    /// after it has returned, only that work fails, and the caller must stop the member. So other
    /// requests can finish first.
    pub async fn failed_read(&self) -> StopReason {
        let mut failed = self.latest().failed_read.subscribe();
        let reason = failed.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        reason.expect("the sender lives in `self`")
    }

    /// Reports a failed read that the member's threads did not see. It ends [`Handle::failed_read`],
    /// and has the same effect: the caller must stop the member.
    pub fn report_failed_read(&self, reason: StopReason) {
        self.latest().failed_read.send_modify(|first| {
            first.get_or_insert(reason);
        });
    }

    /// The metrics of the member's threads.
    pub fn metrics(&self) -> &RuntimeMetrics {
        &self.latest().metrics
    }

    /// The member's status after the last batch of events.
    pub fn status(&self) -> Status {
        self.latest().status.borrow().clone()
    }

    /// Role, term and leader, without the cost of the whole status.
    pub fn role(&self) -> RoleStatus {
        *self.latest().role.borrow()
    }

    /// Watches the status. Intermediate values may be skipped.
    pub fn status_changes(&self) -> watch::Receiver<Status> {
        self.latest().status.subscribe()
    }

    /// Watches role, term and leader. Unlike the status, they do not change with every entry.
    pub fn role_changes(&self) -> watch::Receiver<RoleStatus> {
        self.latest().role.subscribe()
    }

    /// Watches whether the member can serve clients.
    pub fn readiness_changes(&self) -> watch::Receiver<Readiness> {
        self.latest().readiness.subscribe()
    }

    /// Transfers leadership to `to` if this member leads. The status shows whether it succeeded.
    pub async fn transfer_leadership(&self, to: NodeId) {
        self.latest().notify(Event::TransferLeadership(to));
    }

    /// Sets the election timeout, and restarts the running timer.
    pub async fn set_election_timeout(&self, timeout: ElectionTimeout) {
        self.latest().notify(Event::SetElectionTimeout(timeout));
    }

    /// Sets the heartbeat interval in milliseconds.
    pub async fn set_heartbeat_interval(&self, interval_ms: u64) {
        self.latest().notify(Event::SetHeartbeatInterval(interval_ms));
    }

    /// Announces that the member will stop: it transfers leadership if it leads, and accepts no
    /// more proposals.
    pub fn hand_over(&self) {
        self.latest().notify(Event::HandOver);
    }
}

impl<M: HostedMachine> Shared<M> {
    /// Passes a rare event of an operator or of the transport to the replica. It counts as a
    /// request, and is dropped beyond their limit.
    pub(super) fn notify(&self, event: Event) {
        let _ = self.inputs.try_push(Input::Event(event), self.request_limit());
    }

    fn request(self: &Arc<Self>, request: Input<M>) -> Result<(), Refused> {
        let wake = || {
            let shared = Arc::clone(self);
            self.callers.after_ready_ones(move || shared.inputs.push(Input::Requests));
        };
        self.requests.push(request, self.request_limit(), wake)
    }

    fn request_limit(&self) -> usize {
        self.config.requests_waiting_max
    }

    async fn answer<T>(&self, response: Response<T>) -> Result<T, ReadError> {
        match self.within_deadline(response).await {
            Some(Ok(outcome)) => outcome,
            Some(Err(_closed)) => Err(ReadError::Stopped),
            None => Err(ReadError::TimedOut),
        }
    }
}

impl<M: StateMachine> Shared<M> {
    pub(super) async fn within_deadline<F: Future>(&self, future: F) -> Option<F::Output> {
        match self.config.request_timeout_ms {
            None => Some(future.await),
            Some(ms) => tokio::time::timeout(Duration::from_millis(ms), future).await.ok(),
        }
    }

    /// `None` for a state machine without snapshots, and after the stop.
    pub(super) fn source(&self) -> MutexGuard<'_, Option<Source<M>>> {
        self.source.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Receives the answer to a read.
type Response<T> = oneshot::Receiver<Result<T, ReadError>>;

fn simple<M: HostedMachine, T: Send + 'static>(
    read: impl FnOnce(&M) -> T + Send + 'static,
) -> (BoxedRead<M>, Response<T>) {
    let (respond, response) = oneshot::channel();
    let serve = move |machine: Result<&M, ReadError>| {
        // The caller may have given up.
        let _ = respond.send(machine.map(read));
    };
    (Box::new(serve), response)
}

impl From<Refused> for ReadError {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Full => Self::Failed(ReadFailure::Overload),
            Refused::Closed => Self::Stopped,
        }
    }
}
