//! The way into a member that all front ends share. It passes requests to the member's threads, and
//! retries proposals that had no effect.

mod page_counts;
mod ranges;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kv::auth::Auth;
use quorate_kv::{KvError, Revision};
use quorate_raft::{ChangeRefusal, ConfigurationChange, NodeId, Role, RoleStatus, Status};
use quorate_raft_runtime::{Handle, ReadError};
use quorate_store_machine::RecentKeys;
use tokio::sync::{OnceCell, Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout};

use self::page_counts::PageCounts;
use crate::activity::Activity;
use crate::error::ServiceError;
use crate::info::{ApiLimits, ClusterInfo};
use crate::machine::{Accounts, Applied, Author, Command, KvMachine, RegistryFeed};
use crate::members::{Members, Reachable};
use crate::proposal::{EncodedCommand, Proposable, propose};
use crate::recent_requests::Recorder;
use crate::slow::Observers;
use crate::store_request::StoreRequest;

/// Pause before a change is proposed again that had no effect.
const RETRY: Duration = Duration::from_millis(50);
/// Transactions that are weighed at once. Further ones wait, so that thousands of clients that take
/// a lock do not use up the member's limit of long reads.
const WEIGHINGS_MAX: usize = 32;

/// How current the result of a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// It includes every write that was answered before the read began. Needs a quorum.
    Linearizable,
    /// This member answers alone, from what it has applied. etcd calls this serializable.
    Stale,
}

impl Consistency {
    /// Converts the flag of a client's request.
    pub fn stale_if(is_stale: bool) -> Self {
        if is_stale { Self::Stale } else { Self::Linearizable }
    }
}

/// Proposes to a member and reads from it. Each method that can fail returns a [`ServiceError`].
pub struct Gate {
    handle: Handle<KvMachine>,
    info: Arc<ClusterInfo>,
    published: OnceCell<Published>,
    recent_keys: OnceCell<RecentKeys>,
    page_counts: PageCounts,
    pub(crate) weighings: Semaphore,
}

/// What the state machine shares with other threads.
struct Published {
    accounts: Arc<Accounts>,
    registry_feed: Arc<RegistryFeed>,
    recorder: Arc<Recorder>,
    activity: Arc<Activity>,
    following: watch::Receiver<bool>,
}

impl Gate {
    pub fn new(handle: Handle<KvMachine>, info: Arc<ClusterInfo>) -> Self {
        let (published, recent_keys, page_counts) = Default::default();
        let weighings = Semaphore::new(WEIGHINGS_MAX);
        Self { handle, info, published, recent_keys, page_counts, weighings }
    }

    /// The users and their tokens.
    pub async fn accounts(&self) -> Result<&Arc<Accounts>, ServiceError> {
        Ok(&self.published().await?.accounts)
    }

    /// The current users and roles, without a wait. Fails unless [`Gate::accounts`] has succeeded.
    pub fn auth(&self) -> Result<Arc<Auth>, ServiceError> {
        Ok(self.published.get().ok_or(ServiceError::Stopped)?.accounts.auth())
    }

    /// The recently used keys and the store's revision.
    pub async fn recent_keys(&self) -> Result<&RecentKeys, ReadError> {
        if let Some(keys) = self.recent_keys.get() {
            return Ok(keys);
        }
        let find = |machine: &KvMachine| machine.recent_keys().clone();
        // Boxed, because it would enlarge the future of every request.
        Box::pin(self.recent_keys.get_or_try_init(|| self.handle.read_shared(find))).await
    }

    pub(crate) async fn registry_feed(&self) -> Result<Arc<RegistryFeed>, ServiceError> {
        Ok(Arc::clone(&self.published().await?.registry_feed))
    }

    pub(crate) async fn recorder(&self) -> Result<&Recorder, ServiceError> {
        Ok(&self.published().await?.recorder)
    }

    /// What the member has done since its start.
    pub async fn activity(&self) -> Result<&Arc<Activity>, ServiceError> {
        Ok(&self.published().await?.activity)
    }

    /// As [`Gate::activity`], without a wait. `None` until a request has been admitted.
    pub fn known_activity(&self) -> Option<&Activity> {
        self.published.get().map(|published| &*published.activity)
    }

    fn observers(&self) -> Observers<'_> {
        let recorder = self.published.get().map(|published| &*published.recorder);
        Observers { limits: self.info.limits.slow, recorder, activity: self.known_activity() }
    }

    async fn published(&self) -> Result<&Published, ServiceError> {
        if let Some(published) = self.published.get() {
            return Ok(published);
        }
        let find = |machine: &KvMachine| Published {
            accounts: machine.hooks().accounts(),
            registry_feed: machine.hooks().registry_feed(),
            recorder: machine.hooks().recorder(),
            activity: machine.hooks().activity(),
            following: machine.hooks().following(),
        };
        // Boxed, because it would enlarge the future of every request.
        Box::pin(self.published.get_or_try_init(|| self.read(Consistency::Stale, find))).await
    }

    /// Whether authentication is certainly off.
    pub fn is_open(&self) -> bool {
        self.published.get().is_some_and(|published| !published.accounts.is_enabled())
    }

    /// Whether requests certainly need no user, and need not wait for the switch from etcd.
    pub fn admits_all(&self) -> bool {
        self.is_open() && !self.is_following()
    }

    /// Whether the cluster is known to follow etcd, and so to serve no clients.
    pub fn is_following(&self) -> bool {
        self.known_activity().is_some_and(|it| it.is_following.load(Ordering::Acquire))
    }

    /// Waits until the cluster does not follow etcd. Fails with `Following` after `patience`.
    pub async fn wait_for_switch(&self, patience: Duration) -> Result<(), ServiceError> {
        let mut following = self.published().await?.following.clone();
        match timeout(patience, following.wait_for(|is_following| !is_following)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_stopped)) => Err(ServiceError::Stopped),
            Err(_elapsed) => Err(KvError::Following.into()),
        }
    }

    /// The member's IDs and limits.
    pub fn info(&self) -> &ClusterInfo {
        &self.info
    }

    /// The consensus status.
    pub fn status(&self) -> Status {
        self.handle.status()
    }

    /// The member's threads.
    pub fn handle(&self) -> &Handle<KvMachine> {
        &self.handle
    }

    /// Resolves once no leader has been known for the duration of `patience`.
    pub async fn leader_lost(&self, patience: Duration) {
        let mut role = self.handle.role_changes();
        // The member outlives its streams.
        while role.wait_for(|role| role.leader.is_none()).await.is_ok() {
            if timeout(patience, role.wait_for(|role| role.leader.is_some())).await.is_err() {
                return;
            }
        }
    }

    /// Waits until the member knows a leader. That can take more than an election timeout if the
    /// first vote is split.
    pub async fn wait_for_leader(&self) -> Result<(), ServiceError> {
        let patience = Duration::from_millis(self.info.limits.leaderless_ms_max);
        leader_within(patience, self.handle.role_changes()).await
    }

    /// Replicates a command and returns the response of the database. The replica holds the command
    /// while there is no leader. A command that had no effect because leadership changed is
    /// proposed again.
    pub async fn propose(&self, command: &impl Proposable) -> Result<Applied, ServiceError> {
        // The console also shows the commands of gates that serve no client.
        let _ = self.published().await;
        let deadline = self.deadline();
        let bytes_max = ApiLimits::command_bytes_max_for(self.info.limits.request_bytes_max);
        loop {
            match propose(&self.handle, self.observers(), command, bytes_max).await {
                Ok(response) => return Ok(response?),
                Err(error) => pause_after(error.into(), deadline).await?,
            }
        }
    }

    /// Replicates a request to the store and returns its response. Each member checks the permissions
    /// of the author when it applies the request.
    pub async fn apply<R: StoreRequest>(
        &self,
        author: &Author,
        request: R,
    ) -> Result<R::Response, ServiceError> {
        let accounts = self.accounts().await?;
        let is_enabled = accounts.is_enabled();
        let command = request.encode(is_enabled.then_some(author));
        if is_enabled && accounts.auth().check_requester(author.requester()).is_err() {
            // Boxed, because it would enlarge the future of every request.
            Box::pin(self.check_author(author, &command)).await?;
        }
        let response = match self.propose(&command).await? {
            Applied::Kv(response) => R::unpack(response),
            _ => None,
        };
        Ok(response.expect("the store answers each request with a response of its type"))
    }

    /// Refuses a command that this member would deny, with the error that applying it would give, and
    /// without an entry in the log. The read is linearizable, because this member may lag.
    pub(crate) async fn check_author(
        &self,
        author: &Author,
        command: &EncodedCommand,
    ) -> Result<(), ServiceError> {
        if *author == Author::Member {
            return Ok(());
        }
        let Ok(Command::KvAs { author, command }) = Command::decode(&command.0) else {
            unreachable!("the command was just encoded with its author")
        };
        let check = move |machine: &KvMachine| machine.check_command(&author, &command);
        Ok(self.read(Consistency::Linearizable, check).await??)
    }

    /// Runs `read` on the state: between two commands, and beside other reads. The replica itself
    /// repeats a read that fails for lack of a leader.
    pub async fn read<T: Send + 'static>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&KvMachine) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        self.confirm(consistency).await?;
        Ok(self.handle.read_shared(read).await?)
    }

    /// Waits until this member's state is current enough.
    async fn confirm(&self, consistency: Consistency) -> Result<(), ReadError> {
        match consistency {
            Consistency::Stale => Ok(()),
            Consistency::Linearizable => self.handle.confirm_read().await,
        }
    }

    pub async fn revision(&self, consistency: Consistency) -> Result<Revision, ServiceError> {
        self.read(consistency, |machine: &KvMachine| machine.kv().revision()).await
    }

    /// Changes the members and returns the new ones. `plan` gets the current members and the IDs of
    /// the reachable ones. It is called again if another change was faster. No member checks the
    /// author when it applies the change, so each attempt does.
    pub async fn change_members(
        &self,
        author: &Author,
        mut plan: impl FnMut(&Members, &Reachable) -> Result<ConfigurationChange, ServiceError>,
    ) -> Result<Members, ServiceError> {
        let deadline = self.deadline();
        loop {
            let members = self.read(Consistency::Linearizable, Members::of).await?;
            if *author != Author::Member {
                self.auth()?.check_root(author.requester())?;
            }
            let reachable =
                Reachable { own: self.info.member_id, peers: self.handle.connected_peers() };
            let error = match plan(&members, &reachable) {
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
    pub async fn move_leader(&self, to: NodeId) -> Result<(), ServiceError> {
        if self.status().role.role != Role::Leader {
            return Err(ServiceError::NotLeader);
        }
        let is_voter = move |machine: &KvMachine| machine.configuration().is_voter(to);
        if !self.read(Consistency::Stale, is_voter).await? {
            return Err(ServiceError::BadLeaderTransferee);
        }
        let role = self.handle.role_changes();
        self.handle.transfer_leadership(to).await;
        let leads = |role: &RoleStatus| role.leader == Some(to);
        self.wait_for(role, leads, ServiceError::LeaderTransferTimedOut).await
    }

    /// Waits until this member has removed everything that a compaction at `revision` made
    /// obsolete.
    pub async fn compacted(&self, revision: Revision) -> Result<(), ServiceError> {
        let follow = |machine: &KvMachine| machine.hooks().compactions();
        let compactions = self.read(Consistency::Stale, follow).await?;
        self.wait_for(compactions, |&done| done >= revision, ServiceError::TimedOut).await
    }

    /// Waits until a value satisfies the condition. Fails with `late` after the request timeout.
    async fn wait_for<T>(
        &self,
        mut values: watch::Receiver<T>,
        condition: impl FnMut(&T) -> bool,
        late: ServiceError,
    ) -> Result<(), ServiceError> {
        match timeout(self.request_timeout(), values.wait_for(condition)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_stopped)) => Err(ServiceError::Stopped),
            Err(_elapsed) => Err(late),
        }
    }

    /// How long a request may take.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.info.limits.request_timeout_ms)
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.request_timeout()
    }
}

/// Waits until the member knows a leader.
async fn leader_within(
    patience: Duration,
    mut role: watch::Receiver<RoleStatus>,
) -> Result<(), ServiceError> {
    match timeout(patience, role.wait_for(|role| role.leader.is_some())).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_stopped)) => Err(ServiceError::Stopped),
        Err(_elapsed) => Err(ServiceError::NoLeader),
    }
}

/// Waits before the next attempt, if the error says that nothing was done and that the cause passes
/// by itself. Returns every other error at once, and also this one if the deadline is too near.
async fn pause_after(error: ServiceError, deadline: Instant) -> Result<(), ServiceError> {
    use ChangeRefusal::{NotReady, Outdated, Pending};
    let passes = matches!(
        error,
        ServiceError::NoLeader
            | ServiceError::LeaderChanged
            | ServiceError::Change(NotReady | Pending | Outdated { .. })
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
    use quorate_raft::Term;
    use testkit_core::PATIENCE;

    use super::*;

    fn status(leader: Option<NodeId>) -> RoleStatus {
        RoleStatus { role: Role::Follower, term: Term(1), leader }
    }

    #[tokio::test]
    async fn only_errors_that_had_no_effect_and_pass_are_retried() {
        let deadline = Instant::now() + PATIENCE;
        for error in [ServiceError::TimedOut, ServiceError::TooManyRequests, ServiceError::Stopped]
        {
            assert_eq!(pause_after(error, deadline).await, Err(error));
        }
        let pending = ServiceError::Change(ChangeRefusal::Pending);
        for error in [ServiceError::NoLeader, ServiceError::LeaderChanged, pending] {
            assert_eq!(pause_after(error, deadline).await, Ok(()));
        }
    }

    /// After a leader died, clients that need one were refused at once, and retried thousands of
    /// times during the election.
    #[tokio::test]
    async fn requests_wait_for_the_next_leader() {
        let (changes, status) = watch::channel(status(None));
        let refused = leader_within(Duration::ZERO, status.clone()).await;
        assert_eq!(refused, Err(ServiceError::NoLeader));
        let elect = async { changes.send_replace(self::status(Some(NodeId(1)))) };
        let (admitted, _) = tokio::join!(leader_within(PATIENCE, status), elect);
        assert_eq!(admitted, Ok(()));
    }

    #[tokio::test]
    async fn retries_end_at_the_deadline_with_the_last_error() {
        let error = ServiceError::LeaderChanged;
        assert_eq!(pause_after(error, Instant::now()).await, Err(error));
    }
}
