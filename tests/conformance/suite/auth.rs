//! Users, roles, tokens and alarms on real members. Some of these tests are named after
//! vulnerabilities of etcd.

use std::path::Path;

use quorate_api::proto::authpb::{Permission, permission::Type};
use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::etcdserverpb::auth_client::AuthClient;
use quorate_api::proto::etcdserverpb::lease_client::LeaseClient;
use quorate_api::proto::etcdserverpb::request_op::Request as Operation;
use quorate_api::proto::etcdserverpb::watch_client::WatchClient;
use quorate_api::proto::etcdserverpb::watch_request::RequestUnion;
use testkit::cluster::{Cluster, put};
use testkit::http_client::{ask, get};
use testkit::process::until;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::repair::{MARK, SCRUB_OFTEN, repair};

const ROOT: &str = "root";
const ROOT_PASSWORD: &str = "the password of root";
const ALICE: &str = "alice";
const ALICE_PASSWORD: &str = "the password of alice";
/// Hashing is slow in a build for tests.
const QUICK_HASHES: &str = "--bcrypt-cost=4";

/// Adds the metadata with a token.
fn with<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse().expect("tokens are text"));
    request
}

fn auth(cluster: &Cluster, index: usize) -> AuthClient<Channel> {
    AuthClient::new(cluster.channel(index))
}

async fn add_user(cluster: &Cluster, token: &str, name: &str, password: &str) {
    let (name, password) = (name.to_owned(), password.to_owned());
    let user = wire::AuthUserAddRequest { name, password, ..Default::default() };
    auth(cluster, 0).user_add(with(token, user)).await.expect("a new user");
}

async fn grant(cluster: &Cluster, token: &str, user: &str, role: &str) {
    let (user, role) = (user.to_owned(), role.to_owned());
    let grant = wire::AuthUserGrantRoleRequest { user, role };
    auth(cluster, 0).user_grant_role(with(token, grant)).await.expect("both exist");
}

async fn permit(cluster: &Cluster, token: &str, kind: Type, (key, end): (&str, &str)) {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    let perm = Some(Permission { perm_type: kind.into(), key, range_end });
    let grant = wire::AuthRoleGrantPermissionRequest { name: ALICE.to_owned(), perm };
    auth(cluster, 0).role_grant_permission(with(token, grant)).await.expect("the role exists");
}

async fn token(
    cluster: &Cluster,
    index: usize,
    (name, password): (&str, &str),
) -> Result<String, Status> {
    let (name, password) = (name.to_owned(), password.to_owned());
    let request = wire::AuthenticateRequest { name, password };
    Ok(auth(cluster, index).authenticate(request).await?.into_inner().token)
}

/// Adds `root`, and `alice` with a role of the same name, and enables authentication. Returns their
/// tokens.
async fn set_up(cluster: &Cluster) -> (String, String) {
    add_user(cluster, "", ROOT, ROOT_PASSWORD).await;
    add_user(cluster, "", ALICE, ALICE_PASSWORD).await;
    let role = wire::AuthRoleAddRequest { name: ALICE.to_owned() };
    auth(cluster, 0).role_add(role).await.expect("a new role");
    grant(cluster, "", ROOT, ROOT).await;
    grant(cluster, "", ALICE, ALICE).await;
    auth(cluster, 0).auth_enable(wire::AuthEnableRequest {}).await.expect("root exists");
    let root = token(cluster, 0, (ROOT, ROOT_PASSWORD)).await.expect("the right password");
    (root, token(cluster, 0, (ALICE, ALICE_PASSWORD)).await.expect("the right password"))
}

fn range(key: &str) -> wire::RangeRequest {
    wire::RangeRequest { key: key.to_owned().into(), ..Default::default() }
}

#[track_caller]
fn check_refused<T: std::fmt::Debug>(result: Result<T, Status>, code: Code, text: &str) {
    let status = result.expect_err("it must be refused");
    assert_eq!((status.code(), status.message()), (code, &*format!("etcdserver: {text}")));
}

#[track_caller]
fn check_denied<T: std::fmt::Debug>(result: Result<T, Status>) {
    check_refused(result, Code::PermissionDenied, "permission denied");
}

/// jetcd and the `etcd3` clients give up if a login fails, even if they need none.
#[tokio::test]
#[ignore = "slow"]
async fn a_login_without_authentication_succeeds_on_request_and_grants_nothing() {
    let usual = Cluster::start(1).await;
    let refused = token(&usual, 0, (ROOT, "any")).await;
    check_refused(refused, Code::FailedPrecondition, "authentication is not enabled");

    let cluster = Cluster::start_with(1, &[QUICK_HASHES, "--accept-logins-without-auth"]).await;
    let early = token(&cluster, 0, (ROOT, "any")).await.expect("the flag allows it");
    cluster.kv(0).range(with(&early, range("a"))).await.expect("authentication is off");
    set_up(&cluster).await;
    let late = cluster.kv(0).range(with(&early, range("a"))).await;
    check_refused(late, Code::Unauthenticated, "invalid auth token");
    token(&cluster, 0, (ROOT, "any")).await.expect_err("passwords count now");
}

#[tokio::test]
async fn a_token_is_valid_on_every_member_until_the_password_changes() {
    let mut cluster = Cluster::start_with(3, &[QUICK_HASHES]).await;
    let (root, alice) = set_up(&cluster).await;
    permit(&cluster, &root, Type::Readwrite, ("a", "b")).await;
    let no_user = cluster.kv(1).range(range("a")).await;
    check_refused(no_user, Code::InvalidArgument, "user name is empty");
    for index in 0..3 {
        let request = with(&alice, put("a".to_owned(), index.to_string()));
        cluster.kv(index).put(request).await.expect("alice may write it");
        let serializable = wire::RangeRequest { serializable: true, ..range("a") };
        cluster.kv(index).range(with(&alice, serializable)).await.expect("alice may read it");
        check_denied(cluster.kv(index).range(with(&alice, range("b"))).await);
        let invalid = cluster.kv(index).range(with("abcdefghijklmnop.1", range("a"))).await;
        check_refused(invalid, Code::Unauthenticated, "invalid auth token");
    }
    // A restarted member may have forgotten the token, but it knows new ones.
    assert_eq!(cluster.stop(2).await, Some(0));
    cluster.start_member(2);
    let new = async || token(&cluster, 0, (ALICE, ALICE_PASSWORD)).await.expect("a member is left");
    let again = async || cluster.kv(2).range(with(&new().await, range("a"))).await.is_ok();
    until("the restarted member to serve users", again).await;

    let (name, password) = (ALICE.to_owned(), "another".to_owned());
    let change = wire::AuthUserChangePasswordRequest { name, password, ..Default::default() };
    auth(&cluster, 1).user_change_password(with(&root, change)).await.expect("alice exists");
    let old = cluster.kv(1).range(with(&alice, range("a"))).await;
    check_refused(old, Code::Unauthenticated, "invalid auth token");
    for (name, password) in [(ALICE, ALICE_PASSWORD), ("bob", ALICE_PASSWORD)] {
        let text = "authentication failed, invalid user ID or password";
        check_refused(token(&cluster, 1, (name, password)).await, Code::InvalidArgument, text);
    }
    token(&cluster, 2, (ALICE, "another")).await.expect("the new password");
}

#[tokio::test]
async fn a_json_web_token_ends_with_the_password() {
    let mut cluster = Cluster::prepare(1, &[QUICK_HASHES]);
    let secret = cluster.directory().join("secret");
    std::fs::write(&secret, "shared by all members").expect("written");
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", secret.display());
    cluster.start_member_with(0, &[flag]);
    cluster.leader().await;
    let (root, alice) = set_up(&cluster).await;
    assert_eq!(alice.split('.').count(), 3);
    // Other changes do not end it.
    permit(&cluster, &root, Type::Read, ("a", "b")).await;
    cluster.kv(0).range(with(&alice, range("a"))).await.expect("alice may read it");
    let (name, password) = (ALICE.to_owned(), "another".to_owned());
    let change = wire::AuthUserChangePasswordRequest { name, password, ..Default::default() };
    auth(&cluster, 0).user_change_password(with(&root, change)).await.expect("alice exists");
    let old = cluster.kv(0).range(with(&alice, range("a"))).await;
    check_refused(old, Code::InvalidArgument, "revision of auth store is old");
}

fn request_op(operation: Operation) -> wire::RequestOp {
    wire::RequestOp { request: Some(operation) }
}

/// CVE-2026-33343: permissions were not checked in nested transactions.
#[tokio::test]
async fn nested_transactions_need_permissions() {
    let cluster = Cluster::start_with(1, &[QUICK_HASHES]).await;
    let (root, alice) = set_up(&cluster).await;
    permit(&cluster, &root, Type::Readwrite, ("a", "b")).await;
    let transact = async |operation: Operation| {
        let inner = wire::TxnRequest { success: vec![request_op(operation)], ..Default::default() };
        // The branch that does not run counts, too.
        let failure = vec![request_op(Operation::RequestTxn(inner))];
        cluster.kv(0).txn(with(&alice, wire::TxnRequest { failure, ..Default::default() })).await
    };
    transact(Operation::RequestRange(range("a"))).await.expect("alice may read it");
    check_denied(transact(Operation::RequestRange(range("secret"))).await);
    check_denied(transact(Operation::RequestPut(put("secret".to_owned(), String::new()))).await);
}

type Watching = Streaming<wire::WatchResponse>;

async fn watch(cluster: &Cluster, token: &str, (key, end): (&str, &str)) -> Watching {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    let create = wire::WatchCreateRequest { key, range_end, ..Default::default() };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let requests = tokio_stream::iter([wire::WatchRequest { request_union }]);
    let mut client = WatchClient::new(cluster.channel(0));
    client.watch(with(token, requests)).await.expect("the stream opens").into_inner()
}

async fn next(watching: &mut Watching) -> wire::WatchResponse {
    watching.message().await.expect("no error").expect("not the end")
}

const DENIED: &str = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";

/// GHSA-xg4h-6gfc-h4m8: a permission for one key let users watch all later ones, too.
#[tokio::test]
async fn a_watch_needs_permission_as_long_as_it_lasts() {
    let cluster = Cluster::start_with(1, &[QUICK_HASHES]).await;
    let (root, alice) = set_up(&cluster).await;
    permit(&cluster, &root, Type::Read, ("a", "")).await;
    for refused in [("a", "\0"), ("a", "b"), ("b", ""), ("", "\0")] {
        let answer = next(&mut watch(&cluster, &alice, refused).await).await;
        assert!(answer.created && answer.canceled && answer.watch_id == -1, "{answer:?}");
        assert_eq!(answer.cancel_reason, DENIED, "{refused:?}");
    }
    let answer = next(&mut watch(&cluster, "no token", ("a", "")).await).await;
    assert!(answer.cancel_reason.ends_with("invalid auth token"), "{answer:?}");

    let mut watching = watch(&cluster, &alice, ("a", "")).await;
    assert!(next(&mut watching).await.created);
    let write = async |value: &str| {
        let request = with(&root, put("a".to_owned(), value.to_owned()));
        cluster.kv(0).put(request).await.expect("root may write everything");
    };
    write("readable").await;
    assert_eq!(next(&mut watching).await.events.len(), 1);
    let (role, key) = (ALICE.to_owned(), "a".into());
    let revoke = wire::AuthRoleRevokePermissionRequest { role, key, ..Default::default() };
    auth(&cluster, 0).role_revoke_permission(with(&root, revoke)).await.expect("it was granted");
    write("secret").await;
    let answer = next(&mut watching).await;
    assert!(answer.canceled && answer.events.is_empty(), "{answer:?}");
    assert_eq!(answer.cancel_reason, DENIED);
}

/// CVE-2026-33413: leases and maintenance needed no user. The test of every method in `quorate-api`
/// covers the rest.
#[tokio::test]
async fn leases_need_permission_for_their_keys() {
    let cluster = Cluster::start_with(1, &[QUICK_HASHES]).await;
    let (root, alice) = set_up(&cluster).await;
    let mut leases = LeaseClient::new(cluster.channel(0));
    let id = 7;
    let grant = wire::LeaseGrantRequest { ttl: 600, id };
    check_refused(leases.lease_grant(grant).await, Code::InvalidArgument, "user name is empty");
    leases.lease_grant(with(&alice, grant)).await.expect("every user may have leases");
    let mut secret = put("secret".to_owned(), String::new());
    secret.lease = id;
    cluster.kv(0).put(with(&root, secret)).await.expect("root may write everything");

    let keys = wire::LeaseTimeToLiveRequest { id, keys: true };
    check_denied(leases.lease_time_to_live(with(&alice, keys)).await);
    let time = wire::LeaseTimeToLiveRequest { id, keys: false };
    leases.lease_time_to_live(with(&alice, time)).await.expect("the time is no secret");
    check_denied(leases.lease_leases(with(&alice, wire::LeaseLeasesRequest {})).await);
    check_denied(leases.lease_revoke(with(&alice, wire::LeaseRevokeRequest { id })).await);
    let renewals = tokio_stream::iter([wire::LeaseKeepAliveRequest { id }]);
    let renewed = leases.lease_keep_alive(with(&alice, renewals)).await.expect("it opens");
    check_denied(renewed.into_inner().message().await);
}

/// The text of everything that a member has written to its log and to its data directory.
fn written(cluster: &Cluster, index: usize) -> String {
    fn read(path: &Path, text: &mut String) {
        if let Ok(entries) = std::fs::read_dir(path) {
            entries.flatten().for_each(|entry| read(&entry.path(), text));
        } else if let Ok(bytes) = std::fs::read(path) {
            text.push_str(&String::from_utf8_lossy(&bytes));
        }
    }
    let mut text = cluster.log(index);
    read(&cluster.data_directory(index), &mut text);
    text
}

/// CVE-2021-28235: passwords were in the log of the program at level `debug`.
#[tokio::test]
#[ignore = "slow"]
async fn passwords_and_tokens_are_not_written_anywhere() {
    let cluster = Cluster::start_with(1, &[QUICK_HASHES, "--log-level=debug"]).await;
    let (root, alice) = set_up(&cluster).await;
    token(&cluster, 0, (ALICE, "a wrong password")).await.expect_err("a wrong password");
    token(&cluster, 0, ("a password as name", "")).await.expect_err("no such user");
    let address = cluster.client_address(0);
    let body = format!(r#"{{"name":"{ALICE}","password":"{ALICE_PASSWORD}"}}"#);
    assert_eq!(ask(&address, "POST", "/v3/auth/authenticate", &[], &body).await.status, 200);
    let status = with(&root, wire::AuthStatusRequest {});
    assert!(auth(&cluster, 0).auth_status(status).await.expect("it is up").into_inner().enabled);

    let (log, everything) = (cluster.log(0), written(&cluster, 0));
    let letters = |token: &str| token.split('.').next().unwrap_or_default().to_owned();
    let wrong = ["a wrong password", "a password as name"].map(str::to_owned);
    let secrets = [ROOT_PASSWORD.to_owned(), ALICE_PASSWORD.to_owned(), letters(&root)];
    for secret in secrets.into_iter().chain([letters(&alice)]).chain(wrong) {
        assert!(!everything.contains(&secret), "{secret:?} was written");
    }
    // The hashes are in the data directory, where they belong.
    assert!(everything.contains("$2b$04$") && !log.contains("$2b$"), "{log}");
}

/// A member tries to catch up before it refuses, but must not wait for a leader that is gone.
#[tokio::test]
#[ignore = "slow"]
async fn a_refusal_comes_before_a_member_gives_up_its_silent_leader() {
    let mut cluster = Cluster::start_with(3, &[QUICK_HASHES, "--election-timeout=5000"]).await;
    let leader = cluster.leader().await;
    let (_, alice) = set_up(&cluster).await;
    let follower = (leader + 1) % 3;
    let mut client = auth(&cluster, follower);
    let mut list_users =
        async || client.user_list(with(&alice, wire::AuthUserListRequest {})).await;
    let role_changes = |cluster: &Cluster| cluster.log(follower).matches("role changed").count();
    check_denied(list_users().await);
    let changes_before = role_changes(&cluster);
    assert!(changes_before > 0);
    cluster.process(leader).pause();
    check_denied(list_users().await);
    assert_eq!(role_changes(&cluster), changes_before, "the refusal waited for an election");
}

/// Start scripts add `root` as soon as the first members answer.
#[tokio::test]
#[ignore = "slow"]
async fn users_and_the_quota_need_only_a_quorum_of_a_new_cluster() {
    for started in [2, 3] {
        let mut cluster = Cluster::prepare(3, &[QUICK_HASHES, "--quota-backend-bytes=100000"]);
        (0..started).for_each(|index| cluster.start_member(index));
        let is_ready = |index| cluster.log(index).contains("ready to serve client requests");
        until("the members to be ready", async || (0..started).all(is_ready)).await;
        cluster.kill(2);
        cluster.wait_until_it_serves(0).await;
        let variables = get(&cluster.client_address(0), "/debug/vars").await.body;
        assert!(variables.contains(r#""used": 7"#), "{variables}");
        add_user(&cluster, "", ALICE, ALICE_PASSWORD).await;
        let fill = async || cluster.kv(0).put(put("key".to_owned(), "x".repeat(10_000))).await;
        until("the quota to be used up", async || fill().await.is_err()).await;
        check_refused(fill().await, Code::ResourceExhausted, "mvcc: database space exceeded");
    }
}

#[tokio::test]
async fn an_alarm_is_shown_everywhere_and_restricts_requests() {
    let cluster = Cluster::start(1).await;
    let change = async |action: wire::alarm_request::AlarmAction, alarm: wire::AlarmType| {
        let (action, alarm) = (action.into(), alarm.into());
        let request = wire::AlarmRequest { action, member_id: 9, alarm };
        let changed = cluster.maintenance(0).alarm(request).await.expect("it leads");
        changed.into_inner().alarms
    };
    use wire::alarm_request::AlarmAction::{Activate, Deactivate, Get};
    let address = cluster.client_address(0);
    let (no_space, corrupt) = (wire::AlarmType::Nospace, wire::AlarmType::Corrupt);
    assert_eq!(change(Deactivate, no_space).await, []);

    let active = wire::AlarmMember { member_id: 9, alarm: no_space.into() };
    assert_eq!(change(Activate, no_space).await, [active]);
    assert_eq!(change(Get, wire::AlarmType::None).await, [active]);
    assert_eq!(change(Get, corrupt).await, []);
    let full = cluster.kv(0).put(put("key".to_owned(), String::new())).await;
    check_refused(full, Code::ResourceExhausted, "mvcc: database space exceeded");
    cluster.kv(0).range(range("key")).await.expect("reads do not need space");
    let status = cluster.status(0).await.expect("it is up");
    assert_eq!(status.errors, ["memberID:9 alarm:NOSPACE"]);
    let health = get(&address, "/health").await;
    assert_eq!(health.body.trim(), r#"{"health":"false","reason":"ALARM NOSPACE"}"#);
    assert_eq!(get(&address, "/health?exclude=NOSPACE").await.status, 200);
    assert_eq!(get(&address, "/readyz").await.status, 200);
    assert!(get(&address, "/metrics").await.body.contains("\nquorate_alarm_nospace 1\n"));
    assert_eq!(change(Deactivate, no_space).await, [active]);
    cluster.put(0, "key", "value").await;

    change(Activate, corrupt).await;
    let refused = cluster.kv(0).put(put("key".to_owned(), String::new())).await;
    check_refused(refused, Code::DataLoss, "corrupt cluster");
    assert_eq!(get(&address, "/readyz/data_corruption").await.status, 503);
    change(Deactivate, corrupt).await;
    assert_eq!(cluster.get(0, "key").await.expect("it serves"), Some(b"value".to_vec()));
}

/// One member with a key, and then this alarm.
async fn with_alarm(member_id: u64, alarm: wire::AlarmType) -> Cluster {
    let cluster = Cluster::start(1).await;
    cluster.put(0, "key", "value").await;
    let action = wire::alarm_request::AlarmAction::Activate.into();
    let request = wire::AlarmRequest { action, member_id, alarm: alarm.into() };
    cluster.maintenance(0).alarm(request).await.expect("it leads");
    cluster
}

#[tokio::test]
async fn keys_and_hashes_can_be_read_during_a_corruption_alarm() {
    let cluster = with_alarm(9, wire::AlarmType::Corrupt).await;
    assert_eq!(cluster.get(0, "key").await.expect("a range"), Some(b"value".to_vec()));
    let success = vec![wire::RequestOp { request: Some(Operation::RequestRange(range("key"))) }];
    let txn = wire::TxnRequest { success, ..Default::default() };
    cluster.kv(0).txn(txn).await.expect("it only reads");
    cluster.maintenance(0).hash_kv(wire::HashKvRequest::default()).await.expect("a hash");
}

#[tokio::test]
async fn an_alarm_counts_before_the_duration_of_a_lease() {
    let cluster = with_alarm(9, wire::AlarmType::Nospace).await;
    let refused =
        cluster.lease(0).lease_grant(wire::LeaseGrantRequest { id: 1, ttl: i64::MAX }).await;
    check_refused(refused, Code::ResourceExhausted, "mvcc: database space exceeded");
}

#[tokio::test]
async fn the_status_names_no_member_for_an_alarm_without_one() {
    let cluster = with_alarm(0, wire::AlarmType::Nospace).await;
    assert_eq!(cluster.status(0).await.expect("it is up").errors, ["alarm:NOSPACE"]);
}

#[tokio::test]
async fn a_full_database_takes_puts_again_after_a_compaction() {
    let cluster = Cluster::start_with(1, &["--quota-backend-bytes=100000"]).await;
    let fill = async || cluster.kv(0).put(put("key".to_owned(), "x".repeat(10_000))).await;
    until("the quota to be used up", async || fill().await.is_err()).await;
    check_refused(fill().await, Code::ResourceExhausted, "mvcc: database space exceeded");
    let status = cluster.status(0).await.expect("it is up");
    assert_eq!(status.db_size_quota, 100_000);
    assert_eq!(status.errors.len(), 1, "{status:?}");
    let revision = status.header.expect("a header").revision;
    let compaction = wire::CompactionRequest { revision, physical: true };
    cluster.kv(0).compact(compaction).await.expect("compactions need no space");
    until("puts to be accepted", async || fill().await.is_ok()).await;
    assert!(cluster.log(0).contains("the database is full"), "{}", cluster.log(0));
}

/// The alarm came back without a write, because a flush changes the size a little.
#[tokio::test]
async fn a_disarmed_alarm_returns_only_with_the_next_write() {
    let cluster = Cluster::start_with(1, &["--quota-backend-bytes=5000"]).await;
    let status = async || cluster.status(0).await.expect("it is up");
    cluster.put(0, "key", &"x".repeat(10_000)).await;
    until("the alarm", async || cluster.log(0).contains("the database is full")).await;
    let action = wire::alarm_request::AlarmAction::Deactivate.into();
    let (member_id, alarm) = (cluster.id(0).await, wire::AlarmType::Nospace.into());
    let request = wire::AlarmRequest { action, member_id, alarm };
    cluster.maintenance(0).alarm(request).await.expect("it leads");
    until("the flush", async || status().await.db_size_in_use > 10_000).await;
    // No event shows that the alarm stays away, so this looks during several checks of the quota.
    let mut pace = tokio::time::interval(std::time::Duration::from_millis(50));
    for _ in 0..10 {
        pace.tick().await;
        assert_eq!(status().await.errors, [""; 0]);
    }
    cluster.put(0, "key", "more").await;
    until("the alarm to return", async || status().await.errors.len() == 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_repair_keeps_tokens() {
    let cluster = Cluster::start_with(3, &[QUICK_HASHES, SCRUB_OFTEN]).await;
    let (root, _) = set_up(&cluster).await;
    let read = async || cluster.kv(0).range(with(&root, range("key"))).await;
    cluster.kv(1).put(with(&root, put("key".into(), MARK.into()))).await.expect("written");
    read().await.expect("it has the value");
    repair(&cluster, "log", async {}).await;
    read().await.expect("the token is still valid");
}
