//! All that a front end of the registry needs from its member: reads, writes, users and members.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use quorate_kv::KvError;
use quorate_kv::auth::{Auth, User};
use quorate_net::transport::PeerStatus;
use quorate_net::url::Url;
use quorate_raft::{ConfigurationChange, MemberChange, NodeId, Role};
use quorate_raft_runtime::Handle;
use quorate_registry::{Command as RegistryCommand, Outcome, Registry, Scope};
use quorate_store_machine::REGISTRY_LEVEL;
use thiserror::Error;

use tokio::time::{Instant, sleep, timeout_at};

use crate::callers::{Callers, CertificateName};
use crate::error::ServiceError;
use crate::format_level::use_format;
use crate::gate::{Consistency, Gate};
use crate::info::{ApiLimits, ClusterInfo};
use crate::machine::{Applied, Author, Command, KvMachine, Subscription};
use crate::members::{ClusterMember, Members, NewMember};
use crate::probe::Probe;
use crate::recent_requests::RecentRequests;

/// Pause after the member was too busy to start its timers.
const RETRY: Duration = Duration::from_millis(50);

/// A running member. Cheap to clone. It checks no permissions: the front end must.
#[derive(Clone)]
pub struct Backend {
    callers: Arc<Callers>,
}

/// Why the member did not serve a request.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BackendError {
    /// The request had no effect, because there is no leader.
    #[error("no leader")]
    NoLeader,
    /// The request had no effect, because the member is overloaded.
    #[error("too many requests")]
    Overload,
    /// The request exceeds `--max-request-bytes`.
    #[error("the request is too large for --max-request-bytes")]
    TooLarge,
    /// The credentials are missing or invalid.
    #[error("{0}")]
    Credentials(&'static str),
    /// The members with these names are down, or run an earlier version.
    #[error("all members need this version of quorate: start or upgrade {0}, and try again")]
    NotUpgraded(String),
    /// Any other cause. After a timeout or a stop, a write may have had an effect.
    #[error("{0}")]
    Failed(&'static str),
}

impl From<ServiceError> for BackendError {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::NoLeader | ServiceError::LeaderChanged => Self::NoLeader,
            ServiceError::TooManyRequests => Self::Overload,
            ServiceError::RequestTooLarge => Self::TooLarge,
            ServiceError::Kv(KvError::Auth(_)) => Self::Credentials(error.text()),
            _ => Self::Failed(error.text()),
        }
    }
}

/// Each method that can fail returns a [`BackendError`].
impl Backend {
    pub fn new(callers: Arc<Callers>) -> Self {
        Self { callers }
    }

    fn gate(&self) -> &Gate {
        self.callers.gate()
    }

    /// The member's threads.
    pub fn handle(&self) -> &Handle<KvMachine> {
        self.gate().handle()
    }

    /// The member's IDs and limits.
    pub fn info(&self) -> &ClusterInfo {
        self.gate().info()
    }

    /// The number of watchers of this member's clients; `None` once it has stopped.
    pub async fn watcher_count(&self) -> Option<usize> {
        let counts = self.gate().activity().await.ok()?.watch_counts().await;
        Some(counts.unwrap_or_default().watchers)
    }

    /// The figures of this member's requests. They are recorded from the first call on.
    pub async fn recent_requests(&self) -> Result<RecentRequests, BackendError> {
        let recorder = self.gate().recorder().await?;
        recorder.turn_on();
        Ok(recorder.now())
    }

    /// Reads alarms and the figures of the store.
    pub fn probe(&self) -> Probe {
        Probe::new(self.handle().clone(), Arc::new(self.info().clone()))
    }

    pub async fn read_registry<T: Send + 'static>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&Registry) -> T + Send + 'static,
    ) -> Result<T, BackendError> {
        let checked =
            |machine: &KvMachine| machine.check_own_data().map(|()| read(machine.registry()));
        match self.gate().read(consistency, checked).await {
            Err(ServiceError::TimedOut) if self.handle().role().leader.is_none() => {
                Err(BackendError::NoLeader)
            }
            read => Ok(read?.map_err(ServiceError::Kv)?),
        }
    }

    /// Replicates a command of the registry. The first one raises the cluster's format level.
    pub async fn write(&self, command: RegistryCommand) -> Result<Outcome, BackendError> {
        let command = Command::Registry(command);
        let applied = match self.gate().propose(&command).await {
            Err(ServiceError::NotCapable) => {
                self.require_format_level(REGISTRY_LEVEL).await?;
                self.gate().propose(&command).await
            }
            applied => applied,
        };
        let Applied::Registry(outcome) = applied? else {
            unreachable!("the registry answers its own commands")
        };
        Ok(outcome)
    }

    /// The cluster's format level, as far as this member has applied the log. It never falls.
    pub async fn format_level(&self) -> Result<u8, BackendError> {
        let read = |machine: &KvMachine| machine.format_level();
        Ok(self.gate().read(Consistency::Stale, read).await?)
    }

    /// Raises the cluster's format level if it is below `needed`. All members must support that.
    pub async fn require_format_level(&self, needed: u8) -> Result<(), BackendError> {
        if self.format_level().await? >= needed {
            return Ok(());
        }
        // An alarm would refuse the write for which the level rises.
        let check = |machine: &KvMachine| machine.alarms().check_change(true);
        self.gate().read(Consistency::Linearizable, check).await?.map_err(ServiceError::Kv)?;
        let missing = use_format(self.gate(), needed).await?;
        missing.map_or(Ok(()), |names| Err(BackendError::NotUpgraded(names)))
    }

    /// Follows a scope of the registry.
    pub async fn subscribe(&self, scope: Scope) -> Result<Subscription, BackendError> {
        Ok(self.gate().registry_feed().await?.subscribe(scope))
    }

    /// Ends the registry's expired sessions and lock delays whenever this member leads. Every member
    /// must run this, whichever front ends it serves. Never ends.
    pub async fn run_timers(self) {
        let mut roles = self.handle().role_changes();
        loop {
            let role = *roles.borrow_and_update();
            let term = (role.role == Role::Leader).then_some(role.term.0);
            let lead = move |machine: &KvMachine| {
                let feed = machine.hooks().registry_feed();
                feed.lead(machine.registry(), term);
                feed
            };
            let Ok(feed) = self.gate().read(Consistency::Stale, lead).await else {
                sleep(RETRY).await;
                continue;
            };
            let expire = async {
                loop {
                    // The timers of a failed expiry become due again.
                    let _ = self.write(feed.expiry().await).await;
                }
            };
            tokio::select! {
                _ = roles.changed() => {}
                () = expire => {}
            }
        }
    }

    /// The users and roles.
    pub async fn auth(&self) -> Result<Arc<Auth>, BackendError> {
        Ok(self.gate().accounts().await?.auth())
    }

    /// The user of a request with etcd's token or a certificate; `None` while authentication is off.
    pub async fn user(
        &self,
        headers: &HeaderMap,
        certificate: Option<CertificateName>,
    ) -> Result<Option<User>, BackendError> {
        let accounts = self.callers.accounts().await?;
        if !accounts.is_enabled() {
            return Ok(None);
        }
        let author = self.callers.author(accounts, headers, certificate).await?;
        Ok(Some(
            accounts
                .auth()
                .check_requester(author.requester())
                .map_err(ServiceError::from)?
                .clone(),
        ))
    }

    /// Checks a password and makes a token.
    pub async fn authenticate(&self, user: &str, password: &str) -> Result<String, BackendError> {
        Ok(self.callers.authenticate(user, password).await?)
    }

    /// The members that this one knows, ordered by name.
    pub async fn members(&self) -> Result<Vec<ClusterMember>, BackendError> {
        let mut members =
            Vec::from_iter(self.gate().read(Consistency::Stale, Members::of).await?.iter());
        members.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(members)
    }

    /// Asks these members for their status, all at once. `None` for each that does not answer in time.
    pub async fn statuses(
        &self,
        members: &[NodeId],
        patience: Duration,
    ) -> Vec<Option<PeerStatus>> {
        let deadline = Instant::now() + patience;
        let asked: Vec<_> = members.iter().map(|&id| self.handle().ask_status(id)).collect();
        let mut statuses = Vec::new();
        for answer in asked {
            statuses.push(timeout_at(deadline, answer).await.ok().and_then(Result::ok));
        }
        statuses
    }

    /// Removes a member, unless that would probably cost the quorum.
    pub async fn remove_member(&self, id: NodeId) -> Result<(), BackendError> {
        let info = self.info();
        let remove = |members: &Members, reachable: &_| members.remove(id, reachable, &info.limits);
        Ok(self.gate().change_members(&Author::Member, remove).await.map(drop)?)
    }

    /// The members with all committed changes.
    pub async fn current_members(&self) -> Result<Members, BackendError> {
        Ok(self.gate().read(Consistency::Linearizable, Members::of).await?)
    }

    /// Adds a running member, which votes once it has caught up. Until then it counts in no quorum,
    /// so this also works while another member is down.
    pub async fn add_running_member(&self, url: Url, now_unix_s: u64) -> Result<(), BackendError> {
        let limits = ApiLimits { strict_reconfiguration: false, ..self.info().limits.clone() };
        let new = NewMember { peer_urls: vec![url], is_learner: false };
        let add = |members: &Members, reachable: &_| {
            Ok(members.add(&new, now_unix_s, reachable, &limits)?.1)
        };
        Ok(self.gate().change_members(&Author::Member, add).await.map(drop)?)
    }

    /// Changes the peer URL of a member.
    pub async fn move_member(&self, id: NodeId, url: Url) -> Result<(), BackendError> {
        let update = |members: &Members, _: &_| members.update(id, std::slice::from_ref(&url));
        Ok(self.gate().change_members(&Author::Member, update).await.map(drop)?)
    }

    /// Records the peer URL of this member, even if another member had it before.
    pub async fn claim_url(&self, url: &Url) -> Result<(), BackendError> {
        let claim = |members: &Members, _: &_| {
            members.claim(self.info().member_id, std::slice::from_ref(url))
        };
        Ok(self.gate().change_members(&Author::Member, claim).await.map(drop)?)
    }

    /// Removes a member if the configuration still has this version. The caller has judged the quorum.
    pub async fn remove_dead_member(&self, id: NodeId, version: u64) -> Result<(), BackendError> {
        let steps = vec![MemberChange::Remove { id }];
        let change = ConfigurationChange { expected: Some(version), steps, always_joint: false };
        Ok(self.handle().change_members(change).await.map(drop).map_err(ServiceError::from)?)
    }

    /// Transfers leadership from this member, and waits until `to` leads.
    pub async fn move_leader(&self, to: NodeId) -> Result<(), BackendError> {
        Ok(self.gate().move_leader(to).await?)
    }
}
