//! Locks and elections. They depend on a lease: while the client renews it, no other client can
//! take over.
//!
//! A client that cannot renew the lease counts it as lost before it expires by the client's own
//! clock. That is before another client can take over, and leaves time to stop the work under the
//! lease.

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::v3electionpb::election_client::ElectionClient;
use quorate_api::proto::v3electionpb::{CampaignRequest, LeaderRequest, LeaderResponse};
use quorate_api::proto::v3lockpb::LockRequest;
use quorate_api::proto::v3lockpb::lock_client::LockClient;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tonic::{Response, Status};

use super::connection::{Client, Found, is_no_answer, refused, unavailable};
use super::credentials::Connection;
use super::denial::Need;
use super::{ClientError, EndpointError, PAUSE_MAX, Result};

/// Renewals per time to live, so that losing one does no harm.
const RENEWALS: u32 = 3;
/// The last part of the time to live, reserved for stopping the work: this fraction, up to a
/// maximum.
const STOPPING: u32 = 8;
const STOPPING_MS_MAX: u64 = 2000;

/// A member's answer to a request for a lease that has ended.
const NO_LEASE_TEXT: &str = "etcdserver: requested lease not found";

/// A lease, and the client that renews it.
pub struct Session<'a> {
    client: &'a Client,
    lease: i64,
    ttl: Duration,
    granted: Instant,
}

/// The key that represents a held lock or leadership, and its creation revision.
#[derive(Clone, Debug, PartialEq)]
pub struct Held {
    /// The key, below the name of the lock or election.
    pub key: Bytes,
    /// The revision that created it. It grows from one holder to the next.
    pub revision: i64,
    /// The read that found the key.
    pub found: wire::RangeResponse,
}

impl Client {
    /// Creates a lease with a time to live in seconds.
    pub async fn session(&self, ttl_seconds: i64) -> Result<Session<'_>> {
        let granted = Instant::now();
        let wire::LeaseGrantResponse { id, ttl, .. } = self.lease_grant(ttl_seconds).await?;
        let ttl = Duration::from_secs(u64::try_from(ttl).unwrap_or(0));
        Ok(Session { client: self, lease: id, ttl, granted })
    }

    /// Shows the current leader of an election and every later one, until `show` returns false. If
    /// a member fails, continues on another one.
    ///
    /// # Errors
    /// No member answers at first, a member refuses, or `show` fails.
    pub async fn observe(
        &self,
        name: &[u8],
        mut show: impl FnMut(&LeaderResponse) -> Result<bool>,
    ) -> Result<()> {
        let observe = async |channel| {
            let request = LeaderRequest { name: name.to_vec().into() };
            ElectionClient::new(channel).observe(request).await
        };
        let mut shown_revision = 0;
        let needs = Need::of_holder(name);
        let needs = &needs[..1];
        let first = async || self.read_needing(needs, &observe).await;
        let mut answers = self.outlast(PAUSE_MAX, first).await?;
        loop {
            while let Ok(Some(response)) = answers.message().await {
                // Another member starts by repeating the current leader.
                let revision = response.kv.as_ref().map_or(0, |kv| kv.mod_revision);
                if revision <= shown_revision {
                    continue;
                }
                shown_revision = revision;
                if !show(&response)? {
                    return Ok(());
                }
            }
            self.pause().await;
            answers = self.persist(needs, &observe).await?;
        }
    }

    /// Sends a request that can be repeated to one member after the other until one answers,
    /// however long that takes.
    async fn persist<T>(
        &self,
        needs: &[Need],
        send: impl AsyncFn(Connection) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        let mut backoff = self.backoff(PAUSE_MAX);
        loop {
            let (deadline, mut attempts) = (self.deadline(), Vec::new());
            let mut all = self.endpoints.as_slice();
            while let Some(found) = self.find(&mut all, deadline, &mut attempts).await {
                let Found { endpoint, channel } = found;
                match send(channel.clone()).await {
                    Ok(answer) => {
                        self.end_outage(&mut backoff);
                        return Ok(answer.into_inner());
                    }
                    Err(status)
                        if is_no_answer(&status) || self.is_transient(&refused(&status)) =>
                    {
                        attempts.push(EndpointError::of_status(endpoint, &status));
                    }
                    Err(status) => {
                        return Err(self.explain(refused(&status), channel, needs).await);
                    }
                }
            }
            if self.is_locked_out(&attempts) {
                return Err(unavailable(attempts));
            }
            self.wait_out(&ClientError::Unavailable { attempts }, &mut backoff).await;
        }
    }

    /// Waits before all members are tried again.
    pub async fn pause(&self) {
        sleep(Duration::from_millis(self.config.watch_retry_ms)).await;
    }
}

impl Session<'_> {
    /// Renews the lease until it is lost, or could be, and returns the reason.
    pub async fn expired(&self) -> ClientError {
        let stopping = (self.ttl / STOPPING).min(Duration::from_millis(STOPPING_MS_MAX));
        let mut ends = self.granted + self.ttl - stopping;
        // The pauses do not grow: the holder needs every chance to renew in time.
        let retry = Duration::from_millis(self.client.config.watch_retry_ms);
        let pause_max = retry.min(self.ttl / RENEWALS);
        let mut backoff = self.client.backoff(pause_max);
        loop {
            let asked = Instant::now();
            match timeout_at(ends, self.client.lease_keep_alive(self.lease)).await {
                Ok(Ok(renewed)) if renewed.ttl > 0 => {
                    self.client.end_outage(&mut backoff);
                    ends = asked + self.ttl - stopping;
                    sleep_until(asked + self.ttl / RENEWALS).await;
                }
                Ok(Ok(_gone)) => return ClientError::LeaseGone { id: self.lease },
                Ok(Err(refusal)) if !self.client.is_transient(&refusal) => return refusal,
                Ok(Err(cause)) if Instant::now() < ends => {
                    let _ = timeout_at(ends, self.client.wait_out(&cause, &mut backoff)).await;
                }
                Ok(Err(_)) | Err(_) => return ClientError::LeaseNotRenewed { id: self.lease },
            }
        }
    }

    /// Waits until this client holds the lock, however long that takes.
    ///
    /// # Errors
    /// A member refuses.
    pub async fn lock(&self, name: &[u8]) -> Result<Held> {
        self.acquire(name, async |channel| {
            let request = LockRequest { name: name.to_vec().into(), lease: self.lease };
            Ok(LockClient::new(channel).lock(request).await?.map(|answer| answer.key))
        })
        .await
    }

    /// Waits until this client is elected, and publishes `value`.
    ///
    /// # Errors
    /// A member refuses.
    pub async fn campaign(&self, name: &[u8], value: &[u8]) -> Result<Held> {
        self.acquire(name, async |channel| {
            let (name, value) = (name.to_vec().into(), value.to_vec().into());
            let request = CampaignRequest { name, lease: self.lease, value };
            let answer = ElectionClient::new(channel).campaign(request).await?;
            Ok(answer.map(|answer| answer.leader.unwrap_or_default().key))
        })
        .await
    }

    /// Sends the request until its key exists. A member that loses the connection to this client
    /// deletes the key, possibly after another member has already answered with it.
    async fn acquire(
        &self,
        name: &[u8],
        send: impl AsyncFn(Connection) -> Result<Response<Bytes>, Status>,
    ) -> Result<Held> {
        loop {
            let key = match self.client.persist(&Need::of_holder(name), &send).await {
                Ok(key) => key,
                Err(refusal) => {
                    let request = wire::LeaseTimeToLiveRequest { id: self.lease, keys: false };
                    let ask = async || self.client.lease_time_to_live(request).await;
                    let lease = self.client.outlast(PAUSE_MAX, ask).await?;
                    if lease.ttl > 0 && refusal.to_string().contains("session is expired") {
                        continue;
                    }
                    return Err(refusal);
                }
            };
            let request = wire::RangeRequest { key: key.clone(), ..Default::default() };
            let found = self.client.outlast(PAUSE_MAX, async || self.client.range(&request).await);
            let found = found.await?;
            if let Some(revision) = found.kvs.first().map(|kv| kv.create_revision) {
                return Ok(Held { key, revision, found });
            }
        }
    }

    /// Waits until the lock or leadership is lost, and returns the reason: the lease is lost, as
    /// `expired` reports, or the key was deleted.
    pub async fn lost(
        &self,
        held: &Held,
        expired: impl Future<Output = ClientError>,
    ) -> ClientError {
        tokio::select! {
            error = expired => error,
            error = self.deleted(held) => error,
        }
    }

    async fn deleted(&self, held: &Held) -> ClientError {
        let mut next_revision = held.revision + 1;
        loop {
            let create = wire::WatchCreateRequest {
                key: held.key.clone(),
                start_revision: next_revision,
                filters: vec![wire::watch_create_request::FilterType::Noput.into()],
                ..Default::default()
            };
            let until_deleted = |response: &wire::WatchResponse| match response.events.is_empty() {
                true => Ok(ControlFlow::Continue(())),
                false => Ok(ControlFlow::Break(())),
            };
            if self.client.watch(create, until_deleted).await.is_ok() {
                break;
            }
            // No member answered, or the revision is already compacted.
            let request = wire::RangeRequest { key: held.key.clone(), ..Default::default() };
            match self.client.range(&request).await {
                Ok(found) if found.kvs.iter().any(|kv| kv.create_revision == held.revision) => {
                    next_revision =
                        found.header.map_or(next_revision, |header| header.revision + 1);
                }
                Ok(_gone) => break,
                Err(_unanswered) => {}
            }
            self.client.pause().await;
        }
        ClientError::NoLongerHeld { key: String::from_utf8_lossy(&held.key).into_owned() }
    }

    /// Revokes the lease, which releases the lock or leadership. Without an answer, the lease
    /// expires.
    pub async fn close(self) -> Result<()> {
        self.client.lease_revoke(self.lease).await.map(|_| ())
    }

    /// As [`close`](Self::close), but outlasts an outage for the lease's time to live, or until
    /// `stop`. Members extend leases after an outage, so other clients would have to wait.
    pub async fn close_patiently(self, stop: impl Future) -> Result<()> {
        let first = match self.client.lease_revoke(self.lease).await {
            Err(error) if self.client.is_transient(&error) => error,
            answer => return answer.map(|_| ()),
        };
        tokio::select! {
            revoked = timeout(self.ttl, self.revoke()) => revoked.unwrap_or(Err(first)),
            _ = stop => Err(first),
        }
    }

    /// Makes sure that the lease has ended, however long that takes.
    ///
    /// # Errors
    /// A member refuses.
    pub async fn revoke(&self) -> Result<()> {
        let revoke = async || self.client.lease_revoke(self.lease).await;
        match self.client.outlast(PAUSE_MAX, revoke).await {
            Err(ClientError::Refused { text }) if text == NO_LEASE_TEXT => Ok(()),
            answer => answer.map(|_| ()),
        }
    }
}
