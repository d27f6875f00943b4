//! The methods in the descriptors, for tests of tables that must list all of them.

use std::collections::BTreeSet;

use quorate_raft::NodeId;
use quorate_store_service::metrics::{Facts, Metrics, Sample};
use quorate_store_service::test_member::start_member;

use crate::proto::descriptors;

/// Which sides of a method are streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MethodKind {
    Unary,
    ServerStream,
    ClientStream,
    BothStream,
}

impl MethodKind {
    /// The name in Go's gRPC middleware.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Unary => "unary",
            Self::ServerStream => "server_stream",
            Self::ClientStream => "client_stream",
            Self::BothStream => "bidi_stream",
        }
    }
}

/// A method that clients may call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Method {
    /// `/package.Service/Method`.
    pub(crate) path: String,
    pub(crate) kind: MethodKind,
}

/// Every method of the client port.
pub(crate) fn methods() -> Vec<Method> {
    let health = [("Check", MethodKind::Unary), ("Watch", MethodKind::ServerStream)];
    let health = health.into_iter().map(|(name, kind)| {
        let path = format!("/grpc.health.v1.Health/{name}");
        Method { path, kind }
    });
    let services = descriptors().services();
    let described = services.flat_map(|service| {
        let methods = service.methods().map(|method| {
            let path = format!("/{}/{}", service.full_name(), method.name());
            let kind = match (method.is_client_streaming(), method.is_server_streaming()) {
                (false, false) => MethodKind::Unary,
                (false, true) => MethodKind::ServerStream,
                (true, false) => MethodKind::ClientStream,
                (true, true) => MethodKind::BothStream,
            };
            Method { path, kind }
        });
        methods.collect::<Vec<_>>()
    });
    described.chain(health).collect()
}

#[test]
fn every_method_is_known() {
    let methods = methods();
    let kind = |path: &str| methods.iter().find(|method| method.path == path).map(|m| m.kind);
    assert_eq!(kind("/etcdserverpb.KV/Range"), Some(MethodKind::Unary));
    assert_eq!(kind("/etcdserverpb.Watch/Watch"), Some(MethodKind::BothStream));
    assert_eq!(kind("/v3electionpb.Election/Observe"), Some(MethodKind::ServerStream));
    assert_eq!(kind("/grpc.health.v1.Health/Check"), Some(MethodKind::Unary));
    assert_eq!(kind("/raft.RaftNode/Propose"), None);
}

#[test]
fn the_metrics_count_exactly_these_methods() {
    let facts =
        Facts { member: NodeId(1), version: String::new(), quota_bytes: 0, extensive: false };
    let text = Metrics::new(&facts).scrape(&start_member().handle().status(), &Sample::default());
    let counted = text.lines().filter_map(|line| line.strip_prefix("grpc_server_started_total"));
    let labels = |Method { path, kind }| {
        let (service, method) = path[1..].split_once('/').expect("a service and a method");
        let kind = kind.name();
        format!(r#"{{grpc_method="{method}",grpc_service="{service}",grpc_type="{kind}"}} 0"#)
    };
    let expected = BTreeSet::from_iter(methods().into_iter().map(labels));
    assert_eq!(BTreeSet::from_iter(counted.map(str::to_owned)), expected);
}
