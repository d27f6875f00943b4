//! Counts the time of leases, renews them, and ends them when they expire.
//!
//! The decisions, and the proof that no lease ends early, are in `kv/src/lease/`, so
//! that the simulator tests them. This module waits: for the read that confirms that this member
//! leads, for the answer of a peer, and for the next deadline. Waiting renewals are handled in
//! batches, with one such read or one message to the leader for all of them.

mod ask;
mod expiry;
mod forward;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_kv::{LeaseAsked, LeaseId, LeaseTime};
use quorate_net::threads::{Pace, Reply, client_runtime};
use quorate_raft::{NodeId, Role};
use quorate_raft_runtime::Handle;
use quorate_store_group::transport::Questions as _;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use crate::machine::{KvMachine, LeaseClock};
use crate::recent_requests::Recorder;
use crate::slow::SlowLimits;
use forward::Forwards;

/// How often a growing batch of renewals is counted. Waiting at their queue would cost a wake-up for each.
const COUNT_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseConfig {
    /// Shortest duration of a lease, in seconds. Shorter ones are extended.
    pub ttl_seconds_min: i64,
    /// Milliseconds by which a new leader extends every lease, because clocks differ and clients
    /// need time to find the leader.
    pub leader_allowance_ms: u64,
    /// Most leases that one command ends.
    pub expired_leases_max: usize,
    /// Renewals that may wait. More are refused as overload.
    pub renewals_waiting_max: usize,
    /// Most renewals in a batch, and in a message to the leader.
    pub renewals_together_max: usize,
    /// Batches of renewals that may be in progress.
    pub renewal_batches_max: usize,
    /// Messages from peers that may wait. More are dropped.
    pub messages_waiting_max: usize,
    /// Requests from peers that may be in progress. More are refused.
    pub peer_requests_max: usize,
    /// Milliseconds until the next attempt after a failure for lack of a leader.
    pub retry_ms: u64,
    /// Milliseconds that a renewal may take, including the wait for a leader.
    pub request_timeout_ms: u64,
    /// Commands that take longer are reported.
    pub slow: SlowLimits,
}

impl LeaseConfig {
    /// etcd's values for this election timeout.
    pub fn new(election_timeout_ms: u64, request_timeout_ms: u64) -> Self {
        let ttl_ms_min = election_timeout_ms.saturating_mul(3).div_ceil(2);
        Self {
            ttl_seconds_min: i64::try_from(ttl_ms_min.div_ceil(1000)).unwrap_or(i64::MAX),
            leader_allowance_ms: election_timeout_ms,
            expired_leases_max: 1000,
            renewals_waiting_max: 65_536,
            renewals_together_max: 4096,
            renewal_batches_max: 4,
            messages_waiting_max: 1024,
            peer_requests_max: 64,
            retry_ms: 50,
            request_timeout_ms,
            slow: SlowLimits::default(),
        }
    }
}

/// Why a lease could not be renewed or looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LeaseError {
    #[error("there is no leader")]
    NoLeader,
    /// The leader changed, or could not confirm that it leads.
    #[error("the leader changed")]
    LeaderChanged,
    /// Too many requests are waiting.
    #[error("too many lease renewals are pending")]
    Overload,
    /// The leader did not answer in time.
    #[error("the request timed out")]
    TimedOut,
    #[error("the member stopped")]
    Stopped,
}

/// The leases of one running member. Its tasks end with the runtime.
pub struct Lessor {
    config: LeaseConfig,
    member: NodeId,
    handle: Handle<KvMachine>,
    clock: Arc<LeaseClock>,
    forwards: Forwards,
    renewals: mpsc::Sender<Waiting>,
    /// Set when the member first leads.
    recorder: OnceLock<Arc<Recorder>>,
}

/// A waiting renewal, and the sender for its result.
type Waiting = (LeaseAsked, Reply<Result<Option<LeaseTime>, LeaseError>>);

impl Lessor {
    /// Starts the tasks. Call it within a tokio runtime, and once for each member.
    pub fn start(
        config: LeaseConfig,
        handle: Handle<KvMachine>,
        clock: Arc<LeaseClock>,
    ) -> Arc<Self> {
        let (renewals, waiting) = mpsc::channel(config.renewals_waiting_max);
        let messages = handle.lease_messages(config.messages_waiting_max);
        let member = handle.status().id;
        let (forwards, recorder) = (Forwards::new(), OnceLock::new());
        let lessor = Arc::new(Self { config, member, handle, clock, forwards, renewals, recorder });
        tokio::spawn(Arc::clone(&lessor).expire());
        tokio::spawn(Arc::clone(&lessor).renew_waiting(waiting));
        if let Some(messages) = messages {
            tokio::spawn(Arc::clone(&lessor).serve_peers(messages));
        }
        lessor
    }

    pub fn config(&self) -> &LeaseConfig {
        &self.config
    }

    /// All leases, the first to expire first; empty if this member does not lead.
    pub fn by_deadline(&self) -> Vec<LeaseId> {
        self.clock.deadlines().by_deadline()
    }

    /// Renews a lease through the leader. `None` if there is no such lease.
    ///
    /// # Errors
    /// See [`LeaseError`]. The lease may have been renewed.
    pub async fn renew(&self, lease: LeaseId) -> Result<Option<LeaseTime>, LeaseError> {
        let (respond, response) = Reply::channel(client_runtime());
        let asked = LeaseAsked { lease, arrived_ms: self.clock.now_ms() };
        self.renewals.try_send((asked, respond)).map_err(|_| LeaseError::Overload)?;
        response.await.unwrap_or(Err(LeaseError::Stopped))
    }

    /// Asks the leader how much time a lease has left. `None` if there is no such lease.
    ///
    /// # Errors
    /// See [`LeaseError`].
    pub async fn time_to_live(&self, lease: LeaseId) -> Result<Option<LeaseTime>, LeaseError> {
        let asked = LeaseAsked { lease, arrived_ms: self.clock.now_ms() };
        let times = self.ask(ask::Question::TimeLeft, &[asked]).await?;
        Ok(times.into_iter().next().flatten())
    }

    /// Renews waiting leases in batches.
    async fn renew_waiting(self: Arc<Self>, mut waiting: mpsc::Receiver<Waiting>) {
        let under_way = Arc::new(Semaphore::new(self.config.renewal_batches_max));
        let now = || Instant::now().into_std();
        let (mut pace, in_progress) = (Pace::new(now()), Arc::new(AtomicUsize::new(0)));
        loop {
            // Renewals that arrive while all batches are in progress form the next one.
            let Ok(permit) = Arc::clone(&under_way).acquire_owned().await else { return };
            while waiting.len().max(1) < pace.goal(0, now()).requests {
                tokio::time::sleep(COUNT_INTERVAL).await;
            }
            let mut batch = Vec::new();
            let count = waiting.recv_many(&mut batch, self.config.renewals_together_max).await;
            let Some((last, _)) = batch.last() else { return };
            let waited = Duration::from_millis(self.clock.now_ms().saturating_sub(last.arrived_ms));
            let open = in_progress.fetch_add(count, Ordering::Relaxed) + count;
            pace.begin_round(open, now().checked_sub(waited).unwrap_or_else(now), now());
            let (lessor, in_progress) = (Arc::clone(&self), Arc::clone(&in_progress));
            tokio::spawn(async move {
                lessor.renew_batch(batch).await;
                in_progress.fetch_sub(count, Ordering::Relaxed);
                drop(permit);
            });
        }
    }

    async fn renew_batch(&self, batch: Vec<Waiting>) {
        let (asked, respond): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        let times = self.ask(ask::Question::Renew, &asked).await;
        let answer =
            |place: usize| times.as_ref().map(|times| times[place]).map_err(|error| *error);
        Reply::send_all(respond.into_iter().zip((0..).map(answer)).collect());
    }

    fn deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.config.request_timeout_ms)
    }

    /// The term in which this member leads and counts time, according to its latest status.
    fn leads(&self) -> Option<u64> {
        let role = self.handle.status().role;
        (role.role == Role::Leader && !self.clock.is_paused()).then_some(role.term.0)
    }
}
