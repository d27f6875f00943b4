//! The Lease service. Grants and revocations go through the log. The leader knows how much time a
//! lease has left, and renews it ([`crate::lease`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv::auth::AuthError;
use quorate_kv::{KvError, LEASE_TTL_SECONDS_MAX, LeaseGrantRequest, LeaseGrantResponse, LeaseId};
use quorate_net::random_u64;
use quorate_store_service::{Consistency, Gate, ServiceError};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::access::Access;
use super::delegate::delegate;
use super::error::{Reply, to_status};
use super::gate::{EtcdGate, Leader};
use super::transport_errors::in_etcd_words;
use crate::lease::Lessor;
use crate::machine::{Author, KvMachine};
use crate::proto::etcdserverpb as wire;
use quorate_store_service::TokenInUse;

/// Responses of a keep-alive stream that may wait for the client. Beyond that its renewals wait
/// too.
const KEEP_ALIVE_ANSWERS_MAX: usize = 16;

/// Election timeouts without a leader after which a stream ends whose client needs one.
const LEADERLESS_TIMEOUTS: u64 = 3;

/// See the module. Cheap to clone.
#[derive(Clone)]
pub(super) struct LeaseService {
    pub(super) gate: Arc<Gate>,
    pub(super) lessor: Arc<Lessor>,
}

/// The requests of a keep-alive stream, and the token that each of them uses.
struct Renewals {
    requests: Streaming<wire::LeaseKeepAliveRequest>,
    token: Option<TokenInUse>,
}

impl LeaseService {
    /// Renews one lease. The header has the revision from before the renewal: the lease still
    /// exists at that revision.
    async fn keep_alive(
        &self,
        author: &Author,
        id: i64,
    ) -> Result<wire::LeaseKeepAliveResponse, ServiceError> {
        let (lease, author) = (LeaseId(id), author.clone());
        let check = move |machine: &KvMachine| {
            let kv = machine.kv();
            machine.auth().check_lease_write(kv, author.requester(), lease)?;
            Ok::<_, AuthError>(kv.revision())
        };
        // With authentication, the check needs the keys of the lease.
        let revision = match self.gate.is_open() {
            true => Ok(self.gate.recent_keys().await?.revision()),
            false => self.gate.read(Consistency::Stale, check).await?,
        };
        let header = self.gate.header(revision?);
        let time = self.lessor.renew(lease).await?;
        let ttl = time.map_or(0, |time| time.ttl_seconds);
        Ok(wire::LeaseKeepAliveResponse { header, id, ttl })
    }

    /// Serves a keep-alive stream until either side ends it, or until there was no leader for too
    /// long and the client needs one.
    async fn keep_alive_stream(
        &self,
        author: Author,
        leader: Leader,
        requests: Renewals,
        answers: mpsc::Sender<Result<wire::LeaseKeepAliveResponse, Status>>,
    ) {
        let patience_ms = self.lessor.config().leader_allowance_ms;
        let patience = Duration::from_millis(patience_ms.saturating_mul(LEADERLESS_TIMEOUTS));
        tokio::select! {
            () = self.keep_alive_all(&author, requests, &answers) => {}
            error = leader.missed(&self.gate, patience) => {
                // The client may be gone.
                let _ = answers.send(Err(to_status(error))).await;
            }
        }
    }

    async fn keep_alive_all(
        &self,
        author: &Author,
        Renewals { mut requests, token }: Renewals,
        answers: &mpsc::Sender<Result<wire::LeaseKeepAliveResponse, Status>>,
    ) {
        loop {
            let request = tokio::select! {
                request = requests.message() => request,
                () = answers.closed() => return,
            };
            token.iter().for_each(TokenInUse::renew);
            let answer = match request {
                Ok(Some(request)) => self.keep_alive(author, request.id).await.map_err(to_status),
                Ok(None) => return,
                Err(status) => Err(in_etcd_words(status)),
            };
            let failed = answer.is_err();
            if answers.send(answer).await.is_err() || failed {
                return;
            }
        }
    }
}

/// A random positive ID, which is most likely free.
fn random_lease() -> LeaseId {
    LeaseId((random_u64() >> 1).max(1).cast_signed())
}

/// Grants the author a lease with this ID, or with a free one if `id` is 0.
///
/// # Errors
/// As etcd's grant.
pub(super) async fn grant(
    gate: &Gate,
    lessor: &Lessor,
    author: &Author,
    id: i64,
    ttl_seconds: i64,
) -> Result<LeaseGrantResponse, ServiceError> {
    let ttl_seconds_min = lessor.config().ttl_seconds_min.min(LEASE_TTL_SECONDS_MAX);
    loop {
        let lease = if id == 0 { random_lease() } else { LeaseId(id) };
        let grant = LeaseGrantRequest { lease, ttl_seconds: ttl_seconds.max(ttl_seconds_min) };
        // The store checks the duration, after the alarms as in etcd.
        match gate.apply(author, grant).await {
            // Our choice was taken.
            Err(ServiceError::Kv(KvError::LeaseExists)) if id == 0 => {}
            granted => return granted,
        }
    }
}

impl wire::lease_server::Lease for LeaseService {
    type LeaseKeepAliveStream = BoxStream<wire::LeaseKeepAliveResponse>;

    delegate! { LeaseService:
        lease_grant(wire::LeaseGrantRequest) -> wire::LeaseGrantResponse;
        lease_revoke(wire::LeaseRevokeRequest) -> wire::LeaseRevokeResponse;
        lease_keep_alive(Streaming<wire::LeaseKeepAliveRequest>)
            -> BoxStream<wire::LeaseKeepAliveResponse>;
        lease_time_to_live(wire::LeaseTimeToLiveRequest) -> wire::LeaseTimeToLiveResponse;
        lease_leases(wire::LeaseLeasesRequest) -> wire::LeaseLeasesResponse;
    }
}

impl LeaseService {
    async fn lease_grant(
        &self,
        request: Request<wire::LeaseGrantRequest>,
    ) -> Reply<wire::LeaseGrantResponse> {
        let (author, wire::LeaseGrantRequest { id, ttl }) = self.gate.admit(request).await?;
        let granted = grant(&self.gate, &self.lessor, &author, id, ttl).await.map_err(to_status)?;
        Ok(Response::new(wire::LeaseGrantResponse {
            header: self.gate.header(granted.revision),
            id: granted.lease.0,
            ttl: granted.ttl_seconds,
            error: String::new(),
        }))
    }

    async fn lease_revoke(
        &self,
        request: Request<wire::LeaseRevokeRequest>,
    ) -> Reply<wire::LeaseRevokeResponse> {
        let (author, request) = self.gate.admit(request).await?;
        let revision = self.gate.apply(&author, LeaseId(request.id)).await.map_err(to_status)?;
        Ok(Response::new(wire::LeaseRevokeResponse { header: self.gate.header(revision) }))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<wire::LeaseKeepAliveRequest>>,
    ) -> Reply<BoxStream<wire::LeaseKeepAliveResponse>> {
        let (leader, token) = (Leader::of(request.metadata()), request.extensions().get().cloned());
        let (author, requests) = self.gate.admit(request).await?;
        let requests = Renewals { requests, token };
        let (answers, stream) = mpsc::channel(KEEP_ALIVE_ANSWERS_MAX);
        let service = self.clone();
        tokio::spawn(async move {
            service.keep_alive_stream(author, leader, requests, answers).await;
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<wire::LeaseTimeToLiveRequest>,
    ) -> Reply<wire::LeaseTimeToLiveResponse> {
        let (author, request) = self.gate.admit(request).await?;
        let wire::LeaseTimeToLiveRequest { id, keys } = request;
        let lease = LeaseId(id);
        let time = self.lessor.time_to_live(lease).await.map_err(to_status)?;
        self.gate.check_access(Access::User, &author)?;
        let Some(time) = time else {
            let header =
                self.gate.header(self.gate.revision(Consistency::Stale).await.map_err(to_status)?);
            let missing =
                wire::LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() };
            return Ok(Response::new(missing));
        };
        // The time came from the leader. The keys come from this member, once it has caught up.
        let read = move |machine: &KvMachine| {
            if keys {
                machine.auth().check_lease_read(machine.kv(), author.requester(), lease)?;
            }
            let attached = keys.then(|| machine.kv().lease_keys(lease)).into_iter().flatten();
            let attached: Vec<Vec<u8>> = attached.map(<[u8]>::to_vec).collect();
            Ok::<_, AuthError>((machine.kv().revision(), attached))
        };
        let (revision, attached) = self
            .gate
            .read(Consistency::stale_if(!keys), read)
            .await
            .map_err(to_status)?
            .map_err(to_status)?;
        Ok(Response::new(wire::LeaseTimeToLiveResponse {
            header: self.gate.header(revision),
            id,
            ttl: i64::try_from(time.remaining_ms / 1000).unwrap_or(i64::MAX),
            granted_ttl: time.ttl_seconds,
            keys: attached.into_iter().map(Into::into).collect(),
        }))
    }

    /// On the leader, the first lease to expire comes first, as in etcd.
    async fn lease_leases(
        &self,
        request: Request<wire::LeaseLeasesRequest>,
    ) -> Reply<wire::LeaseLeasesResponse> {
        let (author, _) = self.gate.admit(request).await?;
        let read = move |machine: &KvMachine| {
            let (kv, auth) = (machine.kv(), machine.auth());
            let leases: Vec<LeaseId> = kv.leases().map(|(lease, _)| lease).collect();
            if auth.is_enabled() {
                let mut leases = leases.iter();
                leases
                    .try_for_each(|&lease| auth.check_lease_read(kv, author.requester(), lease))?;
            }
            Ok::<_, AuthError>((kv.revision(), leases))
        };
        let (revision, mut leases) = self
            .gate
            .read(Consistency::Linearizable, read)
            .await
            .map_err(to_status)?
            .map_err(to_status)?;
        let ranks = BTreeMap::from_iter(self.lessor.by_deadline().into_iter().zip(0..));
        leases.sort_by_cached_key(|lease| ranks.get(lease).copied().unwrap_or(usize::MAX));
        let leases = leases.into_iter().map(|lease| wire::LeaseStatus { id: lease.0 }).collect();
        Ok(Response::new(wire::LeaseLeasesResponse { header: self.gate.header(revision), leases }))
    }
}
