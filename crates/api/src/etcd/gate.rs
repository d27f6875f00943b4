//! The entry point that all services of etcd's API share. It checks the metadata of requests,
//! passes them to the member, retries proposals that had no effect, and fills in response headers.

use std::sync::Arc;
use std::time::Duration;

use quorate_database::{LongQuery, RecentKeys, Round};
use quorate_kv::{
    KvError, LongRequest, RangeRequest, RangeResponse, ResponseOp, Revision, TxnRequest,
    TxnResponse,
};
use quorate_node::runtime::{Handle, Query, ReadError};
use quorate_raft::{ChangeRefusal, ConfigurationChange, NodeId, Role, RoleStatus, Status};
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Request;
use tonic::metadata::MetadataMap;

use super::ClusterInfo;
use super::access::Access;
use super::admission::{Weighings, check_author};
use super::callers::Caller;
use super::error::ApiError;
use super::members::{Active, Members};
use super::page_counts::PageCounts;
use super::store_request::StoreRequest;
use crate::machine::{Accounts, Applied, Author, KvMachine, RangeQuery, RegistryFeed};
use crate::proposal::{Proposable, propose};
use crate::proto::etcdserverpb::ResponseHeader;
use crate::slow::{self, Timed};

/// Pause before a change is proposed again that had no effect.
const RETRY: Duration = Duration::from_millis(50);
/// Bytes after which a piece of a range ends.
const PIECE_BYTES: usize = 4 << 20;

pub(super) struct Gate {
    handle: Handle<KvMachine>,
    info: Arc<ClusterInfo>,
    published: OnceCell<Published>,
    recent_keys: OnceCell<RecentKeys>,
    page_counts: PageCounts,
    pub(super) weighings: Weighings,
    /// Set when the hub starts.
    pub(super) watchers: std::sync::OnceLock<super::watch::WatcherCount>,
}

/// What the state machine shares with other threads.
struct Published {
    accounts: Arc<Accounts>,
    registry_feed: Arc<RegistryFeed>,
}

impl Gate {
    pub(super) fn new(handle: Handle<KvMachine>, info: Arc<ClusterInfo>) -> Self {
        let (published, recent_keys, page_counts, weighings, watchers) = Default::default();
        Self { handle, info, published, recent_keys, page_counts, weighings, watchers }
    }

    /// The users and their tokens.
    pub(super) async fn accounts(&self) -> Result<&Arc<Accounts>, ApiError> {
        Ok(&self.published().await?.accounts)
    }

    /// The recently used keys and the store's revision.
    pub(super) async fn recent_keys(&self) -> Result<&RecentKeys, ReadError> {
        if let Some(keys) = self.recent_keys.get() {
            return Ok(keys);
        }
        let find = |machine: &KvMachine| machine.recent_keys().clone();
        // Boxed, because it would enlarge the future of every request.
        Box::pin(self.recent_keys.get_or_try_init(|| self.handle.read_local(find))).await
    }

    pub(super) async fn registry_feed(&self) -> Result<Arc<RegistryFeed>, ApiError> {
        Ok(Arc::clone(&self.published().await?.registry_feed))
    }

    async fn published(&self) -> Result<&Published, ApiError> {
        if let Some(published) = self.published.get() {
            return Ok(published);
        }
        let find = |machine: &KvMachine| Published {
            accounts: machine.hooks().accounts(),
            registry_feed: machine.hooks().registry_feed(),
        };
        // Boxed, because it would enlarge the future of every request.
        Box::pin(self.published.get_or_try_init(|| self.read(true, find))).await
    }

    /// Whether authentication is certainly off.
    pub(super) fn is_open(&self) -> bool {
        self.published.get().is_some_and(|published| !published.accounts.is_enabled())
    }

    pub(super) fn info(&self) -> &ClusterInfo {
        &self.info
    }

    pub(super) fn status(&self) -> Status {
        self.handle.status()
    }

    pub(super) fn handle(&self) -> &Handle<KvMachine> {
        &self.handle
    }

    /// Whether the client refuses responses from a member that knows no leader.
    pub(super) fn needs_leader(metadata: &MetadataMap) -> bool {
        metadata.get("hasleader").is_some_and(|value| value == "true")
    }

    /// Resolves once no leader has been known for the duration of `patience`, which ends a stream
    /// whose client needs a leader. Never resolves for other clients.
    pub(super) async fn leader_lost(&self, needs_leader: bool, patience: Duration) {
        if !needs_leader {
            return std::future::pending().await;
        }
        let mut role = self.handle.role_changes();
        // The member outlives its streams.
        while role.wait_for(|role| role.leader.is_none()).await.is_ok() {
            if timeout(patience, role.wait_for(|role| role.leader.is_some())).await.is_err() {
                return;
            }
        }
    }

    /// Checks a request, and returns its author and message. Everything that is done for the client
    /// needs the author.
    pub(super) async fn admit<T>(&self, request: Request<T>) -> Result<(Author, T), ApiError> {
        let (caller, access) = (Caller::of(&request), request.extensions().get().copied());
        let message = self.check_metadata(request).await?;
        let author = caller.author()?;
        access.map_or(Ok(()), |access| self.check_access(access, &author))?;
        Ok((author, message))
    }

    /// Checks the author of an admitted request again, after a wait.
    pub(super) fn check_access(&self, access: Access, author: &Author) -> Result<(), ApiError> {
        let published = self.published.get().ok_or(ApiError::Stopped)?;
        Ok(access.check(&published.accounts.auth(), author.requester())?)
    }

    /// Checks the metadata of a request, and returns its message. If the client needs a leader,
    /// waits for the next one. That can take more than an election timeout if the first vote is
    /// split. etcd refuses such requests at once, and its clients retry until the election ends.
    pub(super) async fn check_metadata<T>(&self, request: Request<T>) -> Result<T, ApiError> {
        let metadata = request.metadata();
        if let Some(version) = metadata.get("client-api-version")
            && std::str::from_utf8(version.as_bytes()).is_err()
        {
            return Err(ApiError::InvalidClientApiVersion);
        }
        if Self::needs_leader(metadata) && self.handle.role().leader.is_none() {
            let patience = Duration::from_millis(self.info.limits.leaderless_ms_max);
            Box::pin(leader_within(patience, self.handle.role_changes())).await?;
        }
        Ok(request.into_inner())
    }

    /// The header of a response. In the Cluster service its revision is 0, as in etcd.
    pub(super) fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: self.info.cluster_id.0,
            member_id: self.info.member_id.0,
            revision: revision.0,
            raft_term: self.handle.role().term.0,
        })
    }

    /// Replicates a command and returns the response of the database. The replica holds the command
    /// while there is no leader. A command that had no effect because leadership changed is
    /// proposed again.
    pub(super) async fn propose(&self, command: &impl Proposable) -> Result<Applied, ApiError> {
        let deadline = self.deadline();
        loop {
            match propose(&self.handle, self.info.limits.slow, command).await {
                Ok(response) => return Ok(response?),
                Err(error) => pause_after(error.into(), deadline).await?,
            }
        }
    }

    /// Replicates a request to the store and returns its response. Each member checks the permissions
    /// of the author when it applies the request.
    pub(super) async fn apply<R: StoreRequest>(
        &self,
        author: &Author,
        request: R,
    ) -> Result<R::Response, ApiError> {
        let accounts = self.accounts().await?;
        let is_enabled = accounts.is_enabled();
        let command = request.encode(is_enabled.then_some(author));
        if is_enabled && accounts.auth().check_requester(author.requester()).is_err() {
            // Boxed, because it would enlarge the future of every request.
            Box::pin(check_author(self, author, &command)).await?;
        }
        let response = match self.propose(&command).await? {
            Applied::Kv(response) => R::unpack(response),
            _ => None,
        };
        Ok(response.expect("the store answers each request with a response of its type"))
    }

    /// Runs `read` on the state: at once if the client accepts a serializable read, otherwise as
    /// soon as the read is linearizable. The replica itself repeats a read that fails for lack of a
    /// leader.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        serializable: bool,
        read: impl FnOnce(&KvMachine) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        match serializable {
            true => Ok(self.handle.read_local(read).await?),
            false => Ok(self.handle.read(read).await?),
        }
    }

    /// The store's revision.
    pub(super) async fn revision(&self, serializable: bool) -> Result<Revision, ApiError> {
        self.read(serializable, |machine: &KvMachine| machine.kv().revision()).await
    }

    /// As [`Gate::read`], for a read that may take long: it runs in slices between commands. It is
    /// reported under the name that `describe` returns if it was slow.
    async fn query<Q: Query<KvMachine>>(
        &self,
        serializable: bool,
        query: Q,
        describe: impl Fn() -> String,
    ) -> Result<Q::Answer, ApiError> {
        let (asked, query) = (std::time::Instant::now(), Timed::new(query));
        let answer = match serializable {
            true => self.handle.query_local(query).await,
            false => self.handle.query(query).await,
        };
        self.report_read(serializable, asked, answer, describe)
    }

    /// As [`Gate::query`], for a read that takes turns with those of other clients at the disk.
    pub(super) async fn read_long(
        &self,
        author: &Author,
        serializable: bool,
        request: LongRequest,
        describe: impl Fn() -> String,
    ) -> Result<TxnResponse, ApiError> {
        let (asked, keys_max) = (std::time::Instant::now(), self.info.limits.range_slice_keys);
        let query = Timed::new(LongQuery::new(request, author.requester().cloned(), keys_max));
        let rounds = async {
            let (mut round, began) = match serializable {
                true => self.handle.query_local(query).await?,
                false => self.handle.query(query).await?,
            };
            loop {
                round = match round {
                    Round::Last(answer) => return Ok((answer, began)),
                    Round::Again(query) => self.handle.query_local(*query).await?,
                };
            }
        };
        let answer = rounds.await;
        Ok(self.report_read(serializable, asked, answer, describe)??)
    }

    /// Reports the stages of a read that has just ended. Its answer says when reading began.
    fn report_read<T>(
        &self,
        serializable: bool,
        asked: std::time::Instant,
        answer: Result<(T, std::time::Instant), ReadError>,
        describe: impl Fn() -> String,
    ) -> Result<T, ApiError> {
        let first =
            if serializable { "waiting for earlier commands" } else { "confirming the leader" };
        let ended = std::time::Instant::now();
        let limits = self.info.limits.slow;
        match answer {
            Ok((answer, began)) => {
                let stages = [(first, began), (slow::READING, ended)];
                slow::report(limits, describe, asked, &stages, None);
                Ok(answer)
            }
            Err(error) => {
                slow::report(limits, describe, asked, &[(first, ended)], Some(&error));
                Err(error.into())
            }
        }
    }

    /// Reads a range of keys, if the author may do that.
    pub(super) async fn range(
        &self,
        author: &Author,
        serializable: bool,
        request: RangeRequest,
    ) -> Result<RangeResponse, ApiError> {
        if !request.range.range_end.is_empty() {
            return Box::pin(self.list(author, serializable, Arc::new(request))).await;
        }
        let asked = std::time::Instant::now();
        let read = async {
            if !serializable {
                self.handle.confirm_read().await?;
            }
            let began = std::time::Instant::now();
            match self.recent_keys().await?.get(author.requester(), &request).transpose() {
                Some(found) => Ok((found, began)),
                None => Box::pin(self.key_from_store(author, request.clone())).await,
            }
        };
        let answer = read.await;
        Ok(self.report_read(serializable, asked, answer, || describe(&request))??)
    }

    async fn list(
        &self,
        author: &Author,
        serializable: bool,
        request: Arc<RangeRequest>,
    ) -> Result<RangeResponse, ApiError> {
        let count = self.page_counts.take(&request);
        let mut page = if request.examines_values() {
            let kind =
                if count.is_some() { LongRequest::UncountedRange } else { LongRequest::Range };
            self.range_in_rounds(author, serializable, &request, kind).await?
        } else {
            let query = if count.is_some() { RangeQuery::uncounted } else { RangeQuery::new };
            self.query_range(author, serializable, Arc::clone(&request), query).await?
        };
        page.count = count.unwrap_or(page.count);
        self.page_counts.note(&request, &page);
        Ok(page)
    }

    async fn range_in_rounds(
        &self,
        author: &Author,
        serializable: bool,
        request: &Arc<RangeRequest>,
        kind: fn(Arc<RangeRequest>) -> LongRequest,
    ) -> Result<RangeResponse, ApiError> {
        let long = kind(Arc::clone(request));
        let mut answer = self.read_long(author, serializable, long, || describe(request)).await?;
        let Some(ResponseOp::Range(range)) = answer.responses.pop() else {
            unreachable!("the answer to a range has that range")
        };
        Ok(range)
    }

    /// Reads one key of this member's state, on this thread if possible. Also returns when reading
    /// began.
    async fn key_from_store(
        &self,
        author: &Author,
        request: RangeRequest,
    ) -> Result<(Result<RangeResponse, KvError>, std::time::Instant), ReadError> {
        let request = Arc::new(request);
        let (requester, wanted) = (author.requester().cloned(), Arc::clone(&request));
        let from_memory = move |machine: &KvMachine| {
            let began = std::time::Instant::now();
            Some((machine.range_from_memory(requester.as_ref(), &wanted).transpose()?, began))
        };
        if let Some(found) = self.handle.read_local_briefly(from_memory).await? {
            return Ok(found);
        }
        let query = RangeQuery::new(request, self.info.limits.range_slice_keys);
        self.handle.query_local(Timed::new(query.requested_by(author.requester().cloned()))).await
    }

    /// As [`Gate::range`], for a piece of a range in key order: it may end before its limit if the
    /// values are large, and does not count the keys beyond.
    pub(super) async fn range_uncounted(
        &self,
        author: &Author,
        serializable: bool,
        request: RangeRequest,
    ) -> Result<RangeResponse, ApiError> {
        let request = Arc::new(request);
        if request.examines_values() {
            let kind = LongRequest::UncountedRange;
            return self.range_in_rounds(author, serializable, &request, kind).await;
        }
        let piece =
            |request, keys| RangeQuery::uncounted(request, keys).with_bytes_max(PIECE_BYTES);
        self.query_range(author, serializable, request, piece).await
    }

    /// As [`Gate::range_uncounted`], from this member's state and regardless of users and alarms.
    /// The keys must not reach a client.
    pub(super) async fn range_unguarded(
        &self,
        request: RangeRequest,
    ) -> Result<RangeResponse, ApiError> {
        let piece =
            |request, keys| RangeQuery::unguarded(request, keys).with_bytes_max(PIECE_BYTES);
        self.query_range(&Author::Member, true, Arc::new(request), piece).await
    }

    /// Runs a read-only transaction, if the author may do that.
    pub(super) async fn read_transaction(
        &self,
        author: &Author,
        serializable: bool,
        request: TxnRequest,
    ) -> Result<TxnResponse, ApiError> {
        let request = LongRequest::Transaction(Arc::new(request));
        self.read_long(author, serializable, request, || "read-only txn".to_owned()).await
    }

    async fn query_range(
        &self,
        author: &Author,
        serializable: bool,
        request: Arc<RangeRequest>,
        query: fn(Arc<RangeRequest>, usize) -> RangeQuery,
    ) -> Result<RangeResponse, ApiError> {
        let query = query(Arc::clone(&request), self.info.limits.range_slice_keys);
        let query = query.requested_by(author.requester().cloned());
        Ok(self.query(serializable, query, || describe(&request)).await??)
    }

    /// Changes the members and returns the new ones. `plan` gets the current members and the IDs of
    /// the reachable ones. It is called again if another change was faster. No member checks the
    /// author when it applies the change, so each attempt does.
    pub(super) async fn change_members(
        &self,
        author: &Author,
        mut plan: impl FnMut(&Members, &Active) -> Result<ConfigurationChange, ApiError>,
    ) -> Result<Members, ApiError> {
        let deadline = self.deadline();
        loop {
            let members = self.read(false, Members::of).await?;
            if *author != Author::Member {
                self.check_access(Access::Root, author)?;
            }
            let mut active = self.handle.connected_peers();
            active.push(self.info.member_id);
            let error = match plan(&members, &active) {
                Ok(change) => match self.handle.change_members(change).await {
                    Ok(configuration) => return Ok(members.with(configuration)),
                    Err(error) => error.into(),
                },
                Err(error) => error,
            };
            pause_after(error, deadline).await?;
        }
    }

    /// Transfers leadership from this member, which must lead, and waits until `to` leads.
    pub(super) async fn move_leader(&self, to: NodeId) -> Result<(), ApiError> {
        if self.status().role.role != Role::Leader {
            return Err(ApiError::NotLeader);
        }
        let is_voter = move |machine: &KvMachine| machine.configuration().is_voter(to);
        if !self.read(true, is_voter).await? {
            return Err(ApiError::BadLeaderTransferee);
        }
        let role = self.handle.role_changes();
        self.handle.transfer_leadership(to).await;
        let leads = |role: &RoleStatus| role.leader == Some(to);
        self.wait_for(role, leads, ApiError::LeaderTransferTimedOut).await
    }

    /// Waits until this member has removed everything that a compaction at `revision` made
    /// obsolete.
    pub(super) async fn compacted(&self, revision: Revision) -> Result<(), ApiError> {
        let follow = |machine: &KvMachine| machine.hooks().compactions();
        let compactions = self.read(true, follow).await?;
        self.wait_for(compactions, |&done| done >= revision, ApiError::TimedOut).await
    }

    /// Waits until a value satisfies the condition. Fails with `late` after the request timeout.
    async fn wait_for<T>(
        &self,
        mut values: watch::Receiver<T>,
        condition: impl FnMut(&T) -> bool,
        late: ApiError,
    ) -> Result<(), ApiError> {
        match timeout(self.request_timeout(), values.wait_for(condition)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_stopped)) => Err(ApiError::Stopped),
            Err(_elapsed) => Err(late),
        }
    }

    pub(super) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.info.limits.request_timeout_ms)
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.request_timeout()
    }
}

fn describe(request: &RangeRequest) -> String {
    format!("range {}", slow::describe_range(&request.range))
}

/// Waits until the member knows a leader.
async fn leader_within(
    patience: Duration,
    mut role: watch::Receiver<RoleStatus>,
) -> Result<(), ApiError> {
    match timeout(patience, role.wait_for(|role| role.leader.is_some())).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_stopped)) => Err(ApiError::Stopped),
        Err(_elapsed) => Err(ApiError::NoLeader),
    }
}

/// Waits before the next attempt, if the error says that nothing was done and that the cause passes
/// by itself. Returns every other error at once, and also this one if the deadline is too near.
async fn pause_after(error: ApiError, deadline: Instant) -> Result<(), ApiError> {
    use ChangeRefusal::{NotReady, Outdated, Pending};
    let passes = matches!(
        error,
        ApiError::NoLeader
            | ApiError::LeaderChanged
            | ApiError::Change(NotReady | Pending | Outdated { .. })
    );
    let wake = Instant::now() + RETRY;
    if !passes || wake >= deadline {
        return Err(error);
    }
    sleep_until(wake).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_kv::{KeyRange, PutRequest};
    use quorate_raft::Term;

    use super::*;
    use crate::test_member::{cluster_info, start_member};

    async fn put(gate: &Gate, key: &str) {
        let put = PutRequest { key: key.into(), ..Default::default() };
        gate.apply(&Author::Anonymous, put).await.expect("it leads");
    }

    fn range(key: &str, end: &str) -> RangeRequest {
        RangeRequest {
            range: KeyRange { key: key.into(), range_end: end.into() },
            ..Default::default()
        }
    }

    #[tokio::test]
    async fn a_get_of_a_recent_key_does_not_wait_for_the_apply_thread() {
        let running = start_member();
        let gate = Gate::new(running.handle().clone(), cluster_info());
        put(&gate, "a").await;
        gate.recent_keys().await.expect("the gate now knows the view");
        gate.revision(false).await.expect("the put counts as applied");
        let (began, is_busy) = tokio::sync::oneshot::channel();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let long_work = gate.read(true, move |_| (began.send(()), released.recv()));
        let gets = async {
            is_busy.await.expect("the work begins");
            for serializable in [true, false] {
                let found = gate.range(&Author::Anonymous, serializable, range("a", "")).await;
                assert_eq!(found.map(|found| (found.revision, found.count)), Ok((Revision(2), 1)));
            }
            drop(release);
        };
        let _ = tokio::join!(long_work, gets);
    }

    #[tokio::test]
    async fn pages_count_the_rest_at_their_revision() {
        let running = start_member();
        let gate = Gate::new(running.handle().clone(), cluster_info());
        for key in ["a", "b", "c", "d"] {
            put(&gate, key).await;
        }
        for (key, revision, count) in [("a", 0, 4), ("a\0", 5, 3), ("b\0", 5, 2), ("c\0", 5, 1)] {
            let request =
                RangeRequest { limit: 1, revision: Revision(revision), ..range(key, "z") };
            let page = gate.range(&Author::Anonymous, false, request).await.expect("it leads");
            assert_eq!((page.kvs.len(), page.count, page.more), (1, count, count > 1));
            put(&gate, "later").await;
        }
    }

    fn status(leader: Option<NodeId>) -> RoleStatus {
        RoleStatus { role: Role::Follower, term: Term(1), leader }
    }

    #[tokio::test]
    async fn only_errors_that_had_no_effect_and_pass_are_retried() {
        let deadline = Instant::now() + Duration::from_secs(60);
        for error in [ApiError::TimedOut, ApiError::TooManyRequests, ApiError::Stopped] {
            assert_eq!(pause_after(error, deadline).await, Err(error));
        }
        let pending = ApiError::Change(ChangeRefusal::Pending);
        for error in [ApiError::NoLeader, ApiError::LeaderChanged, pending] {
            assert_eq!(pause_after(error, deadline).await, Ok(()));
        }
    }

    /// After a leader died, clients that need one were refused at once, and retried thousands of
    /// times during the election.
    #[tokio::test]
    async fn requests_wait_for_the_next_leader() {
        let (changes, status) = watch::channel(status(None));
        let refused = leader_within(Duration::ZERO, status.clone()).await;
        assert_eq!(refused, Err(ApiError::NoLeader));
        let elect = async { changes.send_replace(self::status(Some(NodeId(1)))) };
        let (admitted, _) = tokio::join!(leader_within(Duration::from_secs(60), status), elect);
        assert_eq!(admitted, Ok(()));
    }

    #[tokio::test]
    async fn retries_end_at_the_deadline_with_the_last_error() {
        let error = ApiError::LeaderChanged;
        assert_eq!(pause_after(error, Instant::now()).await, Err(error));
    }
}
