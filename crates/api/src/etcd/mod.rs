//! etcd's gRPC API, version 3. The services check requests as etcd does, pass them to the member,
//! and return the responses that etcd's clients expect, including the texts of errors, which
//! clients compare.
//!
//! Methods that are not implemented yet return Unimplemented with their name.

mod access;
mod auth;
mod auto_compaction;
mod backup;
mod backup_slots;
mod callers;
mod cluster;
mod convert;
mod corruption;
mod counted;
mod defragment;
mod delegate;
mod direct;
mod downgrade;
mod election;
mod error;
#[cfg(test)]
mod every_method;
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
mod messages;
mod migration;
mod publish;
mod queue;
mod quota;
mod range_stream;
mod transport_errors;
mod watch;

use std::sync::Arc;

use quorate_store_group::runtime::Handle;
use quorate_store_service::admission::{RequestBudget, Turns};
use quorate_store_service::auth::Authentication;
pub use quorate_store_service::format_level::support_latest_format;
pub use quorate_store_service::members::ClusterMember;
pub use quorate_store_service::{
    ApiLimits, Backend, CertificateName, ClusterInfo, Consistency, EMULATED_VERSION, Probe,
    SlowLimits, WatchLimits,
};
use quorate_store_service::{Callers, Gate};
use tonic::codec::CompressionEncoding;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};

pub use self::access::{Access as RouteAccess, ROUTES};
pub use self::auto_compaction::{AutoCompaction, compact_by_itself};
pub use self::backup::own_backup;
use self::callers::Guarded;

pub use self::corruption::{CorruptionChecks, check_for_corruption, until_outvoted};
pub use self::counted::CountedServices;
pub use self::direct::DirectCalls;
pub(crate) use self::error::{etcd_text, to_status};
#[cfg(test)]
pub(crate) use self::fuzz::drawn;
pub(crate) use self::lists::{ListLimit, delimited};
pub use self::maintenance::{LOST_WRITES_TYPE, NOTES_HEADER};
pub(crate) use self::maintenance::{alarm_name, storage_version};
use self::messages::MessageLimits;
pub use self::migration::READS_COPY_HEADER;
pub use self::publish::{follow_upgrade, publish};
pub use self::quota::enforce_space;
use self::transport_errors::InEtcdWords;
pub(crate) use self::transport_errors::{Deadline, TIMEOUT_HEADER, parse_timeout, within};
use crate::lease::Lessor;
use crate::machine::KvMachine;
use crate::proto::etcdserverpb::auth_server::AuthServer;
use crate::proto::etcdserverpb::cluster_server::ClusterServer;
use crate::proto::etcdserverpb::kv_server::KvServer;
use crate::proto::etcdserverpb::lease_server::LeaseServer;
use crate::proto::etcdserverpb::maintenance_server::MaintenanceServer;
use crate::proto::quorate::migration_server::MigrationServer;
use crate::proto::v3electionpb::election_server::ElectionServer;
use crate::proto::v3lockpb::lock_server::LockServer;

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
    let budget = RequestBudget::default();
    let gate = Arc::new(Gate::new(handle, info));
    let callers = Arc::new(Callers::new(Arc::clone(&gate), authentication));
    /// A generated server with the limits and compressions of etcd, for callers who may use it.
    macro_rules! served {
        ($server:ident, $service:expr) => {{
            let server = $server::new($service)
                .max_decoding_message_size(message_bytes_max)
                .max_encoding_message_size(usize::MAX)
                .send_compressed(CompressionEncoding::Gzip);
            InEtcdWords::new(Guarded::new(server, &callers), limits, &budget)
        }};
    }
    let health = served!(HealthServer, HealthService::from_health_reporter(health.0.clone()));
    let kv = served!(KvServer, kv::KvService { gate: Arc::clone(&gate) });
    let maintenance = maintenance::MaintenanceService {
        gate: Arc::clone(&gate),
        backups: backup::Backups::default(),
        activations: Turns::default(),
        defragmenter: defragment::Defragmenter::default(),
    };
    let maintenance = served!(MaintenanceServer, maintenance);
    let watch = watch::WatchServer::start(Arc::clone(&gate), message_bytes_max);
    let backend = Backend::new(Arc::clone(&callers));
    let lease = lease::LeaseService { gate: Arc::clone(&gate), lessor: Arc::clone(&lessor) };
    let lease = served!(LeaseServer, lease);
    let cluster = served!(ClusterServer, cluster::ClusterService { gate: Arc::clone(&gate) });
    let auth = served!(AuthServer, auth::AuthService::new(Arc::clone(&callers)));
    let queue = queue::Queue::new(Arc::clone(&gate), watch.hubs(), lessor);
    let lock = served!(LockServer, lock::LockService { queue: queue.clone() });
    let election = served!(ElectionServer, election::ElectionService { queue });
    let migration =
        served!(MigrationServer, migration::MigrationService { gate: Arc::clone(&gate) });
    let routes = Routes::new(health)
        .add_service(lock)
        .add_service(election)
        .add_service(kv)
        .add_service(maintenance)
        .add_service(cluster)
        .add_service(auth)
        .add_service(migration)
        .add_service(InEtcdWords::new(Guarded::new(watch, &callers), limits, &budget))
        .add_service(lease);
    (routes, DirectCalls { kv: kv::KvService { gate }, callers, budget, backend })
}
