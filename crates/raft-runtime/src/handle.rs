//! The interface between a member and its APIs: proposals, reads and status. Every call has exactly
//! one outcome, and an unknown one is never reported as a failure.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_net::transport::{PeerStatus, Transport};
use quorate_net::url::Url;
use quorate_raft::{
    Configuration, ConfigurationChange, DropReason, ElectionTimeout, Node, NodeId, ReadFailure,
    Role, RoleStatus, Status,
};
use quorate_replica::{Event, Query, Readiness, StateMachine};
use tokio::runtime;
use tokio::sync::{OwnedSemaphorePermit, oneshot, watch};

use super::config::HostedMachine;
use super::error::{ProposeError, ReadError, StopReason};
use super::input::{ApplyItem, CommandTimes, Input, Reader};
use super::mailbox::Refused;
use super::metrics::RuntimeMetrics;
use super::query::{BoxedRead, LongRead};
use super::shared::Shared;
use super::sharing::EntryFormat;

/// A reference to a running member. Cheap to clone. After the member stopped, calls return an error
/// that says so.
pub struct Handle<M: StateMachine> {
    pub(super) shared: Arc<Shared<M>>,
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
        let (respond, response) = self.shared.callers.channel();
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
        let (respond, response) = self.shared.callers.channel();
        self.submit(Input::Change { change, respond }, response).await
    }

    async fn submit<T>(
        &self,
        input: Input<M>,
        response: oneshot::Receiver<Result<T, ProposeError>>,
    ) -> Result<T, ProposeError> {
        let run = &self.shared;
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
        if self.shared.standing.holds() {
            // A caller that reads in a loop must not keep its thread for ever.
            tokio::task::coop::consume_budget().await;
            return Ok(());
        }
        let (respond, response) = self.shared.callers.channel();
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
        let permit = self.shared.admit_long_read()?;
        let (respond, response) = oneshot::channel();
        Ok((Box::new(LongRead::new(query, respond, permit, self.shared.mender())), response))
    }

    async fn serve_linearizable<T>(
        &self,
        read: Reader<M>,
        response: Response<T>,
    ) -> Result<T, ReadError> {
        let run = &self.shared;
        run.request(Input::Read(read))?;
        let answer = run.answer(response).await;
        if let Err(error) = answer {
            run.metrics.count_failed_read(error);
        }
        answer
    }

    async fn serve_local<T>(
        &self,
        read: BoxedRead<M>,
        response: Response<T>,
    ) -> Result<T, ReadError> {
        let run = &self.shared;
        run.applies.try_push(ApplyItem::Serve(vec![read]), run.request_limit())?;
        run.answer(response).await
    }

    /// The runtime of the consensus thread, for the connections to peers. Its tasks delay consensus
    /// while they run, and end with [`Running`](crate::Running).
    pub fn consensus_runtime(&self) -> &runtime::Handle {
        &self.shared.consensus_runtime
    }

    /// Names the runtime on which the callers run, so that their requests and answers cross threads
    /// in batches. It must run for as long as there are callers. Only the first call has an effect.
    /// Callers on [client threads](quorate_net::threads) do not need this.
    pub fn set_callers_runtime(&self, runtime: runtime::Handle) {
        let _ = self.shared.callers.0.set(runtime);
    }

    /// The other members with an open connection.
    pub fn connected_peers(&self) -> Vec<NodeId> {
        self.transport().map_or_else(Vec::new, |transport| transport.connected())
    }

    /// Also seeks a member at this URL: see [`Transport::seek_at`].
    pub fn seek_peer_at(&self, peer: NodeId, url: Url) {
        if let Some(transport) = self.transport() {
            transport.seek_at(peer, url);
        }
    }

    /// See [`Transport::found_elsewhere`].
    pub fn peers_found_elsewhere(&self) -> Vec<NodeId> {
        self.transport().map_or_else(Vec::new, |transport| transport.found_elsewhere())
    }

    pub(super) fn transport(&self) -> Option<Arc<dyn Transport>> {
        self.shared.transport.get().and_then(Weak::upgrade)
    }

    /// Asks a member for its status. The receiver fails if there will be no answer. It has no
    /// timeout; dropping it cancels the question.
    pub fn ask_status(&self, member: NodeId) -> oneshot::Receiver<PeerStatus> {
        let ((respond, answer), own) = (oneshot::channel(), self.status());
        if member == own.id {
            let _ = respond.send(own.into());
        } else if let Some(transport) = self.transport() {
            transport.ask_status(member, respond);
        }
        answer
    }

    /// Runs `look` within a step of consensus, so it must take only microseconds. `None` if the member
    /// is overloaded or has stopped.
    pub async fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> Option<T> {
        let (respond, answer) = oneshot::channel();
        let input = Input::Inspect(Box::new(|node| drop(respond.send(look(node)))));
        self.shared.inputs.try_push(input, self.shared.request_limit()).ok()?;
        answer.await.ok()
    }

    /// Starts an election, as if the election timeout had passed.
    pub fn campaign(&self) {
        self.shared.notify(Event::Campaign);
    }

    /// Whether this member has lost its data, and not regained its vote.
    pub fn is_quarantined(&self) -> bool {
        self.shared.is_quarantined.load(Ordering::Relaxed)
    }

    /// Sets whether this member, as the leader, gives quarantined members their votes back once they
    /// have caught up. Off at first.
    pub fn set_reinstating(&self, reinstates: bool) {
        self.shared.reinstates.store(reinstates, Ordering::Relaxed);
    }

    /// From now on, concurrent commands of this member share entries. All members must know the format.
    pub fn share_entries(&self, format: EntryFormat<M::Response>) {
        let _ = self.shared.entry_format.set(format);
    }

    /// From now on, this member as the leader omits most messages that only announce a commit, while
    /// writes follow each other closely. A follower then applies the last write of such a series up to
    /// 2 ms later, unless one of its own proposals or linearizable reads waits for that write.
    pub fn hold_commit_notices(&self) {
        self.shared.holds_notices.store(true, Ordering::Relaxed);
    }

    /// Waits until old entries or records cannot be read, or a job finds damage in the store, and no
    /// repair takes care of it. That usually stops the member at once. While this call waits, and
    /// after it has returned, only that work fails, and the caller must stop the member. So other
    /// requests can finish first.
    pub async fn failed_read(&self) -> StopReason {
        let mut failed = self.shared.failed_read.subscribe();
        let reason = failed.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        reason.expect("the sender lives in `self`")
    }

    /// Reports a failed read that the member's threads did not see. It ends [`Handle::failed_read`],
    /// and has the same effect: the caller must stop the member.
    pub fn report_failed_read(&self, reason: StopReason) {
        self.shared.failed_read.send_modify(|first| {
            first.get_or_insert(reason);
        });
    }

    /// Waits until the member stops by itself, and returns the reason.
    pub async fn stopped(&self) -> StopReason {
        let mut stopped = self.shared.stopped.subscribe();
        match stopped.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or(StopReason::Asked),
            // Cannot happen: the sender lives in `self`.
            Err(_closed) => StopReason::Asked,
        }
    }

    /// Whether [`Handle::stopped`] would return at once.
    pub fn has_stopped(&self) -> bool {
        self.shared.stopped.borrow().is_some()
    }

    pub fn metrics(&self) -> &RuntimeMetrics {
        &self.shared.metrics
    }

    /// The member's status after the last batch of events.
    pub fn status(&self) -> Status {
        self.shared.status.borrow().clone()
    }

    /// Role, term and leader, without the cost of the whole status.
    pub fn role(&self) -> RoleStatus {
        *self.shared.current_role.read()
    }

    /// Watches the status. Intermediate values may be skipped.
    pub fn status_changes(&self) -> watch::Receiver<Status> {
        self.shared.status.subscribe()
    }

    /// Watches role, term and leader. Unlike the status, they do not change with every entry.
    pub fn role_changes(&self) -> watch::Receiver<RoleStatus> {
        self.shared.role.subscribe()
    }

    /// Watches whether the member can serve clients.
    pub fn readiness_changes(&self) -> watch::Receiver<Readiness> {
        self.shared.readiness.subscribe()
    }

    /// Transfers leadership to `to` if this member leads. The status shows whether it succeeded.
    pub async fn transfer_leadership(&self, to: NodeId) {
        self.shared.notify(Event::TransferLeadership(to));
    }

    /// Sets the election timeout, and restarts the running timer.
    pub async fn set_election_timeout(&self, timeout: ElectionTimeout) {
        self.shared.notify(Event::SetElectionTimeout(timeout));
    }

    pub async fn set_heartbeat_interval(&self, interval_ms: u64) {
        self.shared.notify(Event::SetHeartbeatInterval(interval_ms));
    }

    /// Announces that the member will stop: it transfers leadership if it leads, and accepts no
    /// more proposals.
    pub fn hand_over(&self) {
        self.shared.notify(Event::HandOver);
    }

    /// The same, and waits up to `wait_ms_max` for it to step down.
    pub async fn hand_over_within(&self, wait_ms_max: u64) {
        let mut status = self.status_changes();
        self.hand_over();
        let follows = status.wait_for(|status| status.role.role != Role::Leader);
        // Otherwise the others elect a leader after their election timeout.
        let _ = tokio::time::timeout(Duration::from_millis(wait_ms_max), follows).await;
    }

    /// Starts the clock of a [hosted](crate::hosted) replica that rests, as a request does.
    pub fn wake(&self) {
        let _ = self.shared.inputs.try_push(Input::Wake, self.shared.request_limit());
    }
}

impl<M: HostedMachine> Shared<M> {
    fn request(self: &Arc<Self>, request: Input<M>) -> Result<(), Refused> {
        let wake = || {
            let shared = Arc::clone(self);
            self.callers.after_ready_ones(move || shared.inputs.push(Input::Wake));
        };
        self.requests.push(request, self.request_limit(), wake)
    }

    pub(super) fn admit_long_read(&self) -> Result<OwnedSemaphorePermit, ReadError> {
        let permit = Arc::clone(&self.long_reads).try_acquire_owned();
        permit.map_err(|_| ReadError::Failed(ReadFailure::Overload))
    }

    pub(super) fn request_limit(&self) -> usize {
        self.config.requests_waiting_max
    }

    pub(super) async fn answer<T>(&self, response: Response<T>) -> Result<T, ReadError> {
        match self.within_deadline(response).await {
            Some(Ok(outcome)) => outcome,
            Some(Err(_closed)) => Err(ReadError::Stopped),
            None => Err(ReadError::TimedOut),
        }
    }

    pub(super) async fn within_deadline<F: Future>(&self, future: F) -> Option<F::Output> {
        match self.config.request_timeout_ms {
            None => Some(future.await),
            Some(ms) => tokio::time::timeout(Duration::from_millis(ms), future).await.ok(),
        }
    }
}

/// Receives the answer to a read.
type Response<T> = oneshot::Receiver<Result<T, ReadError>>;

fn simple<M: HostedMachine, T: Send + 'static>(
    read: impl FnOnce(&M) -> T + Send + 'static,
) -> (BoxedRead<M>, Response<T>) {
    let (respond, response) = oneshot::channel();
    let serve = move |machine: Result<&M, ReadError>| {
        // Commands would wait for a read whose caller has given up.
        if !respond.is_closed() {
            let _ = respond.send(machine.map(read));
        }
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
