//! etcd's gRPC API, version 3. The services check requests as etcd does, pass them to the member,
//! and return the responses that etcd's clients expect, including the texts of errors, which
//! clients compare.
//!
//! Methods that are not implemented yet return Unimplemented with their name.

mod access;
mod account_limits;
mod admission;
mod auth;
mod auto_compaction;
mod backend;
mod backup;
mod callers;
mod cluster;
mod convert;
mod corruption;
mod counted;
mod damage;
mod direct;
mod downgrade;
mod election;
mod error;
#[cfg(test)]
mod every_method;
mod format_level;
#[cfg(test)]
mod fuzz;
mod gate;
mod hash;
mod kv;
mod lease;
mod lists;
mod lock;
mod long_range;
mod maintenance;
mod members;
mod messages;
mod page_counts;
mod probe;
mod publish;
mod queue;
mod quota;
mod range_stream;
mod request_bytes;
mod store_request;
mod transport_errors;
mod watch;

use std::sync::Arc;

use quorate_kv::KvLimits;
use quorate_node::identity::ClusterId;
use quorate_node::runtime::Handle;
use quorate_raft::NodeId;
use tonic::codec::CompressionEncoding;
use tonic::service::Routes;
use tonic::{Response, Status};
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};

pub use auto_compaction::{AutoCompaction, compact_by_itself};
pub use publish::publish_member;
pub use watch::WatchLimits;

#[doc(hidden)]
pub use self::access::{Access as RouteAccess, ROUTES};
pub use self::backend::{Backend, BackendError, ClusterMember};
pub use self::callers::CertificateName;
pub use self::corruption::{CorruptionChecks, check_for_corruption, until_outvoted};
pub use self::counted::CountedServices;
pub use self::direct::DirectCalls;
pub use self::format_level::support_latest_format;
pub use self::maintenance::NOTES_HEADER;
pub use self::publish::{follow_upgrade, publish};

use self::callers::{Callers, Guarded};
#[cfg(test)]
pub(crate) use self::fuzz::drawn;
use self::gate::Gate;
pub(crate) use self::lists::{ListLimit, delimited};
pub(crate) use self::maintenance::{alarm_name, storage_version};
use self::messages::MessageLimits;
pub use self::probe::Probe;
pub use self::quota::{enforce_quota, enforce_space};
pub(crate) use self::request_bytes::RequestBytes;
use self::transport_errors::InEtcdWords;
pub use self::transport_errors::{DEADLINE_TEXT, TIMEOUT_HEADER, note_deadline, parse_timeout};
pub(crate) use self::transport_errors::{Deadline, within};
use crate::auth::Authentication;
use crate::lease::Lessor;
use crate::machine::KvMachine;
use crate::proto::etcdserverpb::auth_server::AuthServer;
use crate::proto::etcdserverpb::cluster_server::ClusterServer;
use crate::proto::etcdserverpb::kv_server::KvServer;
use crate::proto::etcdserverpb::lease_server::LeaseServer;
use crate::proto::etcdserverpb::maintenance_server::MaintenanceServer;
use crate::proto::v3electionpb::election_server::ElectionServer;
use crate::proto::v3lockpb::lock_server::LockServer;
pub use crate::slow::SlowLimits;

/// The default version of etcd to report. Clients choose by it which features they use.
pub const EMULATED_VERSION: &str = "3.7.1";

/// What a service method returns.
type Reply<T> = Result<Response<T>, Status>;

/// How the API describes this member and its cluster to clients, and the limits of requests.
#[derive(Clone, Debug)]
pub struct ClusterInfo {
    /// The cluster ID.
    pub cluster_id: ClusterId,
    /// The ID of this member.
    pub member_id: NodeId,
    /// Report this member as quarantined, even if [`Handle::is_quarantined`] does not.
    pub quarantined: bool,
    /// The version of etcd to report, [`EMULATED_VERSION`] by default.
    pub emulated_version: String,
    /// The limits.
    pub limits: ApiLimits,
}

/// The limits of clients' requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiLimits {
    /// Largest request in bytes: `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// Bytes by which a gRPC message may exceed `request_bytes_max`.
    pub message_overhead_bytes: usize,
    /// `--max-txn-ops`.
    pub kv: KvLimits,
    /// Keys that a range reads before waiting commands get their turn.
    pub range_slice_keys: usize,
    /// Milliseconds that a request may take, including the wait for a leader.
    pub request_timeout_ms: u64,
    /// Largest number of learners: `--max-learners`.
    pub learners_max: usize,
    /// Refuse changes of members that would probably cost the quorum: `--strict-reconfig-check`.
    pub strict_reconfiguration: bool,
    /// `--quota-backend-bytes`, as reported to clients. [`enforce_quota`] enforces it.
    pub quota_bytes: i64,
    /// Milliseconds without a leader after which streams end, and new requests are refused, whose
    /// clients need one: three election timeouts.
    pub leaderless_ms_max: u64,
    /// The limits of watches.
    pub watch: WatchLimits,
    /// Requests that take longer are reported.
    pub slow: SlowLimits,
}

impl Default for ApiLimits {
    fn default() -> Self {
        const ELECTION_TIMEOUT_MS: u64 = 1000;
        Self {
            request_bytes_max: 1_572_864,
            message_overhead_bytes: 512 << 10,
            kv: KvLimits::default(),
            range_slice_keys: 1000,
            request_timeout_ms: Self::request_timeout_ms_for(ELECTION_TIMEOUT_MS),
            learners_max: 1,
            strict_reconfiguration: true,
            quota_bytes: 2 << 30,
            leaderless_ms_max: Self::leaderless_ms_max_for(ELECTION_TIMEOUT_MS),
            watch: WatchLimits::default(),
            slow: SlowLimits::default(),
        }
    }
}

impl ApiLimits {
    /// etcd's request timeout, which is long enough to survive a failed leader.
    pub fn request_timeout_ms_for(election_timeout_ms: u64) -> u64 {
        election_timeout_ms.saturating_mul(2).saturating_add(5000)
    }

    /// etcd's limit for streams without a leader.
    pub fn leaderless_ms_max_for(election_timeout_ms: u64) -> u64 {
        election_timeout_ms.saturating_mul(3)
    }
}

/// The status that `grpc.health.v1` reports on every client port, for load balancers. Initially the
/// member does not serve.
#[derive(Clone, Debug)]
pub struct Health(HealthReporter);

impl Health {
    /// The name that stands for all services.
    const WHOLE: &str = "";

    /// The status of a member that does not serve yet.
    pub async fn not_serving() -> Self {
        let health = Self(HealthReporter::new());
        health.set(false).await;
        health
    }

    /// Sets whether the member serves.
    pub async fn set(&self, serving: bool) {
        let status = if serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        self.0.set_service_status(Self::WHOLE, status).await;
    }
}

/// Every service of the client port, with etcd's defaults for authentication.
pub fn routes(
    handle: Handle<KvMachine>,
    lessor: Arc<Lessor>,
    info: Arc<ClusterInfo>,
    health: &Health,
) -> Routes {
    routes_with(handle, lessor, info, health, Authentication::default()).0
}

/// As [`routes`], with these passwords and tokens. Also returns the short way to the same
/// services.
pub fn routes_with(
    handle: Handle<KvMachine>,
    lessor: Arc<Lessor>,
    info: Arc<ClusterInfo>,
    health: &Health,
    authentication: Authentication,
) -> (Routes, DirectCalls) {
    let message_bytes_max =
        info.limits.request_bytes_max.saturating_add(info.limits.message_overhead_bytes);
    let lists = ListLimit::of(&info.limits.kv);
    let limits = MessageLimits { bytes_max: message_bytes_max, lists };
    let gate = Arc::new(Gate::new(handle, info));
    let callers = Arc::new(Callers::new(Arc::clone(&gate), authentication));
    /// A generated server with the limits and compressions of etcd, for callers who may use it.
    macro_rules! served {
        ($server:ident, $service:expr) => {{
            let server = $server::new($service)
                .max_decoding_message_size(message_bytes_max)
                .max_encoding_message_size(usize::MAX)
                .send_compressed(CompressionEncoding::Gzip);
            InEtcdWords::new(Guarded::new(server, &callers), limits)
        }};
    }
    let health = served!(HealthServer, HealthService::from_health_reporter(health.0.clone()));
    let kv = served!(KvServer, kv::KvService { gate: Arc::clone(&gate) });
    let maintenance = maintenance::MaintenanceService {
        gate: Arc::clone(&gate),
        backups: backup::Backups::default(),
        activations: admission::Turns::default(),
    };
    let maintenance = served!(MaintenanceServer, maintenance);
    let watch = watch::WatchServer::start(Arc::clone(&gate), message_bytes_max);
    let lease = lease::LeaseService { gate: Arc::clone(&gate), lessor: Arc::clone(&lessor) };
    let lease = served!(LeaseServer, lease);
    let cluster = served!(ClusterServer, cluster::ClusterService { gate: Arc::clone(&gate) });
    let auth = served!(AuthServer, auth::AuthService::new(Arc::clone(&callers)));
    let queue = queue::Queue::new(Arc::clone(&gate), watch.hub(), lessor);
    let lock = served!(LockServer, lock::LockService { queue: queue.clone() });
    let election = served!(ElectionServer, election::ElectionService { queue });
    let routes = Routes::new(health)
        .add_service(lock)
        .add_service(election)
        .add_service(kv)
        .add_service(maintenance)
        .add_service(cluster)
        .add_service(auth)
        .add_service(InEtcdWords::new(Guarded::new(watch, &callers), limits))
        .add_service(lease);
    (routes, DirectCalls { kv: kv::KvService { gate }, callers })
}

/// The response of a method that is not implemented yet.
fn not_implemented(method: &str) -> Status {
    Status::unimplemented(format!("quorate: {method} is not implemented by this version"))
}
