//! The Migration service, through which an importer fills this cluster from etcd. Until the switch,
//! the services with keys and leases are closed to all other clients.

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use prost::Message;
use quorate_store_machine::{Command, FOLLOW_LEVEL, follow};
use quorate_store_service::format_level::use_format;
use quorate_store_service::{Consistency, Gate, ServiceError};
use tonic::{Request, Response, Status};

use super::delegate::delegate;
use super::error::{Reply, to_status};
use super::gate::EtcdGate;
use crate::machine::{Author, KvMachine};
use crate::proto::quorate::{FollowRequest, FollowResponse, FollowedLease};

/// With this metadata, a client can read and watch the incomplete copy, to compare it.
pub const READS_COPY_HEADER: &str = "quorate-reads-copy";
/// How long a request waits for the switch, so that clients can move a moment before it.
pub(super) const SWITCH_PATIENCE: Duration = Duration::from_secs(2);
/// The services that would show an incomplete or stale copy.
const CLOSED: [&str; 5] = [
    "/etcdserverpb.KV/",
    "/etcdserverpb.Watch/",
    "/etcdserverpb.Lease/",
    "/v3lockpb.",
    "/v3electionpb.",
];

/// Whether a request must wait for the switch.
pub(super) fn is_closed(gate: &Gate, path: &str, headers: &HeaderMap) -> bool {
    gate.is_following()
        && CLOSED.iter().any(|service| path.starts_with(service))
        && !headers.contains_key(READS_COPY_HEADER)
}

pub(super) struct MigrationService {
    pub(super) gate: Arc<Gate>,
}

impl MigrationService {
    /// Whether the step has an effect on a cluster that has never followed. No other may raise its level.
    async fn would_begin(&self, author: Author, step: &[u8]) -> Result<bool, Status> {
        let action = follow::Step::decode(step).ok().and_then(|step| step.action);
        let begins = action == Some(follow::Action::Begin(()));
        let check = move |machine: &KvMachine| {
            // This member may only have lagged behind the rise.
            let has_effect =
                machine.format_level() >= FOLLOW_LEVEL || (begins && machine.is_unused());
            machine.auth().check_root(author.requester()).map(|()| has_effect)
        };
        self.gate
            .read(Consistency::Linearizable, check)
            .await
            .map_err(to_status)?
            .map_err(to_status)
    }

    async fn propose(&self, author: &Author, step: &[u8]) -> Result<(), Status> {
        if step.len() > self.gate.info().limits.request_bytes_max {
            return Err(to_status(ServiceError::RequestTooLarge));
        }
        // A malformed step must not raise the cluster's format level.
        if !follow::Step::decode(step).is_ok_and(|step| step.source != 0 && step.action.is_some()) {
            return Err(Status::invalid_argument("quorate: the step is malformed"));
        }
        let command = Command::Follow { author: author.clone(), step: step.to_vec() };
        let mut applied = self.gate.propose(&command).await;
        if applied == Err(ServiceError::NotCapable) {
            if !self.would_begin(author.clone(), step).await? {
                return Ok(());
            }
            if let Some(missing) = use_format(&self.gate, FOLLOW_LEVEL).await.map_err(to_status)? {
                return Err(Status::failed_precondition(format!(
                    "quorate: following etcd needs this version of quorate on all members: start or \
                     upgrade {missing}, and try again"
                )));
            }
            applied = self.gate.propose(&command).await;
        }
        applied.map(drop).map_err(to_status)
    }
}

impl crate::proto::quorate::migration_server::Migration for MigrationService {
    delegate! { MigrationService:
        follow(FollowRequest) -> FollowResponse;
    }
}

impl MigrationService {
    async fn follow(&self, request: Request<FollowRequest>) -> Reply<FollowResponse> {
        let (author, FollowRequest { step, lists_leases }) = self.gate.admit(request).await?;
        if !step.is_empty() {
            self.propose(&author, &step).await?;
        }
        let step_bytes_max = self.gate.info().limits.request_bytes_max as u64;
        let read = move |machine: &KvMachine| {
            let (following, kv) = (machine.following(), machine.kv());
            let leases = lists_leases.then(|| kv.leases()).into_iter().flatten();
            FollowResponse {
                source: following.source,
                compared: following.compared,
                opened_at: following.opened_at,
                revision: kv.revision().0,
                compacted: kv.compact_revision().0.max(0),
                keys: kv.key_count() as u64,
                auth_enabled: machine.auth().is_enabled(),
                auth_revision: machine.auth().revision(),
                step_bytes_max,
                leases: leases.map(|(lease, ttl)| FollowedLease { id: lease.0, ttl }).collect(),
            }
        };
        // This member has applied the step, and so everything before it.
        let state = self.gate.read(Consistency::stale_if(!step.is_empty()), read).await;
        Ok(Response::new(state.map_err(to_status)?))
    }
}
