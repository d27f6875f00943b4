//! Metrics of gRPC calls, under the names of Go's gRPC middleware. All methods are registered at
//! the start, so that counting a call costs a lookup and an atomic.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::registering::{Labels, register};

/// The services of the client port and their methods. A test of `quorate-api` compares them with its
/// descriptors.
const METHODS: &[(&str, &str)] = &[
    (
        "etcdserverpb.Auth",
        "AuthDisable AuthEnable AuthStatus Authenticate RoleAdd RoleDelete RoleGet \
         RoleGrantPermission RoleList RoleRevokePermission UserAdd UserChangePassword \
         UserDelete UserGet UserGrantRole UserList UserRevokeRole",
    ),
    ("etcdserverpb.Cluster", "MemberAdd MemberList MemberPromote MemberRemove MemberUpdate"),
    ("quorate.Migration", "Follow"),
    ("etcdserverpb.KV", "Compact DeleteRange Put Range RangeStream Txn"),
    ("etcdserverpb.Lease", "LeaseGrant LeaseKeepAlive LeaseLeases LeaseRevoke LeaseTimeToLive"),
    (
        "etcdserverpb.Maintenance",
        "Alarm Defragment Downgrade Hash HashKV MoveLeader Snapshot Status",
    ),
    ("etcdserverpb.Watch", "Watch"),
    ("grpc.health.v1.Health", "Check Watch"),
    ("v3electionpb.Election", "Campaign Leader Observe Proclaim Resign"),
    ("v3lockpb.Lock", "Lock Unlock"),
];

/// The status code of a call whose client has left.
const CANCELLED: i32 = 1;

/// Go's names of the status codes, by number.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The histogram buckets of Go's middleware, in seconds.
const HANDLING_SECONDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

#[derive(Debug)]
pub struct GrpcMetrics {
    methods: HashMap<String, Arc<MethodMetrics>>,
    received_bytes: Counter,
    sent_bytes: Counter,
}

#[derive(Debug)]
struct MethodMetrics {
    started: Counter,
    /// By status code.
    handled: Vec<Counter>,
    handling: Option<Histogram>,
}

/// A call in progress. If it is dropped before [`Call::end`], its client has cancelled it.
#[derive(Debug)]
pub struct Call {
    method: Option<Arc<MethodMetrics>>,
    received_bytes: Counter,
    sent_bytes: Counter,
    began: Instant,
}

impl GrpcMetrics {
    pub(super) fn register(registry: &mut Registry, extensive: bool) -> Self {
        let (started, handled) =
            (Family::<Labels, Counter>::default(), Family::<Labels, Counter>::default());
        let handling: Family<Labels, Histogram, fn() -> Histogram> =
            Family::new_with_constructor(|| Histogram::new(HANDLING_SECONDS));
        let mut by_path = HashMap::new();
        let methods =
            METHODS.iter().flat_map(|&(service, all)| all.split(' ').map(move |it| (service, it)));
        for (service, method) in methods {
            // In alphabetical order like Go's library, because some tools search for whole lines.
            let labels = [
                ("grpc_method", method.to_owned()),
                ("grpc_service", service.to_owned()),
                ("grpc_type", kind_of(service, method).to_owned()),
            ];
            let with_code = |code: &&str| {
                let labels = [&[("grpc_code", (*code).to_owned())], &labels[..]].concat();
                handled.get_or_create_owned(&labels)
            };
            let metrics = MethodMetrics {
                started: started.get_or_create_owned(&labels.to_vec()),
                handled: CODES.iter().map(with_code).collect(),
                handling: extensive.then(|| handling.get_or_create_owned(&labels.to_vec())),
            };
            by_path.insert(format!("/{service}/{method}"), Arc::new(metrics));
        }
        registry.register("grpc_server_started", "gRPC calls started", started);
        registry.register("grpc_server_handled", "gRPC calls completed, by status code", handled);
        if extensive {
            let help = "Duration of gRPC calls, in seconds";
            registry.register("grpc_server_handling_seconds", help, handling);
        }
        let mut counter = |name: &str, help: &str| register(registry, name, help);
        Self {
            methods: by_path,
            received_bytes: counter(
                "etcd_network_client_grpc_received_bytes",
                "Bytes received from gRPC clients",
            ),
            sent_bytes: counter(
                "etcd_network_client_grpc_sent_bytes",
                "Bytes sent to gRPC clients",
            ),
        }
    }

    /// Counts the start of a call of this path.
    pub fn begin(&self, path: &str) -> Call {
        let method = self.methods.get(path).cloned();
        if let Some(method) = &method {
            method.started.inc();
        }
        Call {
            method,
            received_bytes: self.received_bytes.clone(),
            sent_bytes: self.sent_bytes.clone(),
            began: Instant::now(),
        }
    }
}

/// Go's name for the sides of a method that are streams.
fn kind_of(service: &str, method: &str) -> &'static str {
    match (service, method) {
        ("etcdserverpb.Watch", _) | (_, "LeaseKeepAlive") => "bidi_stream",
        (_, "Observe" | "RangeStream" | "Snapshot" | "Watch") => "server_stream",
        _ => "unary",
    }
}

impl Call {
    /// The counter for bytes from the client.
    pub fn received_bytes(&self) -> Counter {
        self.received_bytes.clone()
    }

    /// Counts bytes from the client.
    pub fn received(&self, bytes: usize) {
        self.received_bytes.inc_by(bytes as u64);
    }

    /// Counts bytes that were sent to the client.
    pub fn sent(&self, bytes: usize) {
        self.sent_bytes.inc_by(bytes as u64);
    }

    /// Counts the end of the call with the number of its gRPC status. Only the first end counts.
    pub fn end(&mut self, code: i32) {
        if let Some(method) = self.method.take() {
            if let Some(count) = method.handled.get(code as usize) {
                count.inc();
            }
            if let Some(handling) = &method.handling {
                handling.observe(self.began.elapsed().as_secs_f64());
            }
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.end(CANCELLED);
    }
}
