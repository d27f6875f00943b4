//! Calls every method without a user while authentication is on. A method that is missing here fails
//! the test: decide who may call a new method.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use quorate_kv::auth::{AuthCommand, ROOT_ROLE, ROOT_USER};
use quorate_net::identity::ClusterId;
use quorate_raft::NodeId;
use quorate_store_group::runtime::Handle;
use quorate_store_service::metrics::{Facts, Metrics};
use quorate_store_service::test_member::{OWN, start_member};
use tokio::time::timeout;
use tonic::Status;
use tonic::codegen::{Service as _, http};

use super::{
    ApiLimits, CertificateName, ClusterInfo, CountedServices, EMULATED_VERSION, Health, routes,
};
use crate::lease::{LeaseConfig, Lessor};
use crate::machine::{Author, Command, KvMachine};
use crate::methods::methods;

/// Longer than anything here takes; only a test that fails waits for it.
const PATIENCE: Duration = Duration::from_secs(20);

const NO_USER: &str = "user name is empty";

/// Messages whose first field is `k`, a message with that, and so on.
const KEY: &[u8] = b"\x0a\x01k";
const IN_KEY: &[u8] = b"\x0a\x03\x0a\x01k";
/// The place of an election's leader.
const LEADER: &[u8] = b"\x0a\x06\x0a\x01k\x12\x01k";
/// A transaction that puts a key in a transaction.
const NESTED_PUT: &[u8] = b"\x12\x09\x22\x07\x12\x05\x12\x03\x0a\x01k";

/// Each method, a message that needs its usual permissions, and part of the answer.
const METHODS: &[(&str, &[u8], &str)] = &[
    ("/etcdserverpb.Auth/AuthDisable", b"", NO_USER),
    ("/etcdserverpb.Auth/AuthEnable", b"", NO_USER),
    ("/etcdserverpb.Auth/AuthStatus", b"", ""),
    ("/etcdserverpb.Auth/Authenticate", KEY, "authentication failed, invalid user ID or password"),
    ("/etcdserverpb.Auth/RoleAdd", KEY, NO_USER),
    ("/etcdserverpb.Auth/RoleDelete", KEY, NO_USER),
    ("/etcdserverpb.Auth/RoleGet", KEY, NO_USER),
    ("/etcdserverpb.Auth/RoleGrantPermission", KEY, NO_USER),
    ("/etcdserverpb.Auth/RoleList", b"", NO_USER),
    ("/etcdserverpb.Auth/RoleRevokePermission", KEY, NO_USER),
    ("/etcdserverpb.Auth/UserAdd", KEY, NO_USER),
    ("/etcdserverpb.Auth/UserChangePassword", KEY, NO_USER),
    ("/etcdserverpb.Auth/UserDelete", KEY, NO_USER),
    ("/etcdserverpb.Auth/UserGet", KEY, NO_USER),
    ("/etcdserverpb.Auth/UserGrantRole", KEY, NO_USER),
    ("/etcdserverpb.Auth/UserList", b"", NO_USER),
    ("/etcdserverpb.Auth/UserRevokeRole", KEY, NO_USER),
    ("/etcdserverpb.Cluster/MemberAdd", KEY, NO_USER),
    ("/etcdserverpb.Cluster/MemberList", b"", NO_USER),
    ("/etcdserverpb.Cluster/MemberPromote", b"", NO_USER),
    ("/etcdserverpb.Cluster/MemberRemove", b"", NO_USER),
    ("/etcdserverpb.Cluster/MemberUpdate", b"", NO_USER),
    ("/etcdserverpb.KV/Compact", b"", NO_USER),
    ("/etcdserverpb.KV/DeleteRange", KEY, NO_USER),
    ("/etcdserverpb.KV/Put", KEY, NO_USER),
    ("/etcdserverpb.KV/Range", KEY, NO_USER),
    ("/etcdserverpb.KV/RangeStream", KEY, NO_USER),
    ("/etcdserverpb.KV/Txn", NESTED_PUT, NO_USER),
    ("/etcdserverpb.Lease/LeaseGrant", b"\x08\x3c", NO_USER),
    ("/etcdserverpb.Lease/LeaseKeepAlive", b"\x08\x01", NO_USER),
    ("/etcdserverpb.Lease/LeaseLeases", b"", NO_USER),
    ("/etcdserverpb.Lease/LeaseRevoke", b"\x08\x01", NO_USER),
    ("/etcdserverpb.Lease/LeaseTimeToLive", b"\x08\x01", NO_USER),
    ("/etcdserverpb.Maintenance/Alarm", b"", NO_USER),
    ("/etcdserverpb.Maintenance/Defragment", b"", NO_USER),
    ("/etcdserverpb.Maintenance/Downgrade", b"", NO_USER),
    ("/etcdserverpb.Maintenance/Hash", b"", NO_USER),
    ("/etcdserverpb.Maintenance/HashKV", b"", NO_USER),
    ("/etcdserverpb.Maintenance/MoveLeader", b"", NO_USER),
    ("/etcdserverpb.Maintenance/Snapshot", b"", NO_USER),
    ("/etcdserverpb.Maintenance/Status", b"", NO_USER),
    ("/etcdserverpb.Watch/Watch", IN_KEY, NO_USER),
    ("/grpc.health.v1.Health/Check", b"", ""),
    ("/grpc.health.v1.Health/Watch", b"", ""),
    ("/quorate.Migration/Follow", b"", NO_USER),
    ("/v3electionpb.Election/Campaign", KEY, NO_USER),
    ("/v3electionpb.Election/Leader", KEY, NO_USER),
    ("/v3electionpb.Election/Observe", KEY, NO_USER),
    ("/v3electionpb.Election/Proclaim", LEADER, NO_USER),
    ("/v3electionpb.Election/Resign", LEADER, NO_USER),
    ("/v3lockpb.Lock/Lock", KEY, NO_USER),
    ("/v3lockpb.Lock/Unlock", KEY, NO_USER),
];

async fn enable(handle: &Handle<KvMachine>) {
    let (user, role) = (ROOT_USER.to_owned(), ROOT_ROLE.to_owned());
    for command in [
        AuthCommand::UserAdd { name: user.clone(), password: None },
        AuthCommand::UserGrantRole { user, role },
        AuthCommand::Enable,
    ] {
        let command = Command::Auth { author: Author::Anonymous, command };
        let applied = handle.propose(command.encode()).await.expect("it leads");
        applied.expect("a valid change");
    }
}

pub(super) async fn services(handle: &Handle<KvMachine>) -> Router {
    let clock = handle.read_local(|machine: &KvMachine| machine.hooks().lease_clock());
    let clock = clock.await.expect("it runs");
    let lessor = Lessor::start(LeaseConfig::new(1000, 7000), handle.clone(), clock);
    let info = Arc::new(ClusterInfo {
        cluster_id: ClusterId(1),
        member_id: NodeId(OWN),
        lost_writes: Default::default(),
        emulated_version: EMULATED_VERSION.to_owned(),
        limits: ApiLimits::default(),
    });
    let health = Health::not_serving().await;
    routes(handle.clone(), lessor, info, &health).into_axum_router()
}

/// The text of a status.
fn text(headers: &http::HeaderMap) -> String {
    Status::from_header_map(headers).map(|status| status.message().to_owned()).unwrap_or_default()
}

/// Makes a call without a token, and returns the first answer: a message, or the text of an error.
pub(super) async fn call(services: &mut Router, path: &str, message: &[u8]) -> String {
    let length = u32::try_from(message.len()).expect("a short message").to_be_bytes();
    let body = [&[0], &length[..], message].concat();
    let request = http::Request::post(path).header("content-type", "application/grpc");
    let request = request.body(Body::from(body)).expect("a good request");
    let mut response = services.call(request).await.expect("services do not fail");
    let refusal = text(response.headers());
    if !refusal.is_empty() {
        return refusal;
    }
    let body = response.body_mut();
    let frame = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await;
    let frame = frame.expect("an answer").expect("services do not fail");
    match frame.into_data() {
        Ok(data) => String::from_utf8_lossy(&data).into_owned(),
        Err(frame) => text(frame.trailers_ref().expect("nothing else is left")),
    }
}

#[tokio::test]
async fn no_method_can_be_called_without_a_user() {
    let listed: BTreeSet<&str> = METHODS.iter().map(|&(path, ..)| path).collect();
    let existing = methods();
    let existing: BTreeSet<&str> = existing.iter().map(|method| &*method.path).collect();
    assert_eq!(listed, existing, "list each method with what it answers without a user");

    let running = start_member();
    let handle = running.handle();
    let mut services = services(handle).await;
    enable(handle).await;
    for &(path, message, expected) in METHODS {
        let answer = timeout(PATIENCE, call(&mut services, path, message)).await;
        let answer = answer.unwrap_or_else(|_| panic!("{path} does not answer"));
        assert!(answer.contains(expected), "{path}: {answer:?}");
        assert_eq!(answer.contains(NO_USER), expected == NO_USER, "{path}: {answer:?}");
    }
}

/// etcd's gateway connects with a certificate of its own, and marks its calls. Ours makes them within
/// the process, where a browser's certificate must not count either.
#[tokio::test]
async fn a_certificate_names_no_user_behind_a_gateway() {
    let running = start_member();
    let mut services = services(running.handle()).await;
    enable(running.handle()).await;
    let with_certificate =
        |path| http::Request::post(path).extension(CertificateName(ROOT_USER.into()));
    let mut refusal = async |header| {
        let request = with_certificate("/etcdserverpb.Auth/UserList").header(header, "*/*");
        let request = request.body(Body::from(vec![0; 5])).expect("a good request");
        text(services.call(request).await.expect("services do not fail").headers())
    };
    assert_eq!(refusal("accept").await, "");
    assert!(refusal("grpcgateway-accept").await.contains(NO_USER));

    let facts =
        Facts { member: NodeId(OWN), version: String::new(), quota_bytes: 0, extensive: false };
    let services = CountedServices::new(services, Arc::new(Metrics::new(&facts)));
    let request =
        with_certificate("/v3/auth/user/list").body(Body::empty()).expect("a good request");
    let Ok(response) = crate::gateway::pages(services, 1000).call(request).await;
    let answer = axum::body::to_bytes(response.into_body(), 1000).await.expect("a short answer");
    assert!(String::from_utf8_lossy(&answer).contains(NO_USER), "{answer:?}");
}
