//! Tries every route as users with more and with fewer rights than it needs, and takes rights away
//! from requests that wait.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use bytes::Bytes;
use prost::Message as _;
use quorate_api::etcd::{ROUTES, RouteAccess as Access};
use quorate_api::proto::etcdserverpb as wire;
use serde_json::{Value, json};
use testkit::cluster::Cluster;
use testkit::process::until;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Status, Streaming};

use crate::routes::{Caller, Page, all_routes, base64, encode, json_paths, route};

/// Each user has the role of its name, with this permission for all keys.
const USERS: [(&str, Option<&str>); 5] = [
    ("guest", None),
    ("reader", Some("READ")),
    ("writer", Some("WRITE")),
    ("both", Some("READWRITE")),
    ("root", None),
];
const NO_USER: &str = "user name is empty";
const DENIED: &str = "permission denied";

fn permit(role: &str, kind: &str) -> Value {
    json!({ "name": role, "perm": { "permType": kind, "key": "AA==", "range_end": "AA==" } })
}

async fn add_users(cluster: &Cluster) -> Caller {
    let anyone = Caller::new(cluster.channel(0));
    for (name, kind) in USERS {
        anyone.ok("UserAdd", json!({ "name": name, "password": name })).await;
        anyone.ok("RoleAdd", json!({ "name": name })).await;
        anyone.ok("UserGrantRole", json!({ "user": name, "role": name })).await;
        if let Some(kind) = kind {
            anyone.ok("RoleGrantPermission", permit(name, kind)).await;
        }
    }
    anyone
}

/// A member with authentication on, and its `root`.
async fn start(flags: &[&'static str]) -> (Cluster, Caller) {
    let cluster = Cluster::start_with(1, &[&["--bcrypt-cost=4"], flags].concat()).await;
    let anyone = add_users(&cluster).await;
    anyone.ok("AuthEnable", json!({})).await;
    let root = anyone.log_in("root").await.expect("the right password");
    (cluster, root)
}

/// Whether a request that needs this right is served. The probes for `Own` ask about `reader`.
fn serves(needed: Access, user: Option<&str>) -> bool {
    let Some(user) = user else { return matches!(needed, Access::Open | Access::ValidOrNoToken) };
    match needed {
        _ if user == "root" => true,
        Access::Open | Access::ValidOrNoToken | Access::User => true,
        Access::Read | Access::LeaseRead => matches!(user, "reader" | "both"),
        Access::Write | Access::LeaseWrite => matches!(user, "writer" | "both"),
        Access::ReadWrite => user == "both",
        Access::Own => user == "reader",
        _ => false,
    }
}

/// A request for each route with the right in its row, and the right that it needs.
fn plain_probes() -> Vec<(&'static str, Value, Access)> {
    let (key, name) = (json!({ "key": base64("k") }), json!({ "name": base64("e"), "lease": 1 }));
    let election = json!({ "name": base64("e") });
    let leader = json!({ "leader": { "name": base64("e"), "key": base64("e/7"), "rev": 1 } });
    let mut probes = vec![
        ("Range", key.clone(), Access::Read),
        ("RangeStream", key.clone(), Access::Read),
        ("Put", key.clone(), Access::Write),
        ("DeleteRange", key.clone(), Access::Write),
        ("Watch", json!({ "create_request": key }), Access::Read),
        ("LeaseGrant", json!({ "TTL": 600 }), Access::User),
        ("LeaseRevoke", json!({ "ID": 2 }), Access::LeaseWrite),
        ("LeaseKeepAlive", json!({ "ID": 1 }), Access::LeaseWrite),
        ("LeaseTimeToLive", json!({ "ID": 1, "keys": true }), Access::LeaseRead),
        ("LeaseLeases", json!({}), Access::LeaseRead),
        ("MemberList", json!({}), Access::User),
        ("Status", json!({}), Access::User),
        ("Lock", name.clone(), Access::ReadWrite),
        ("Unlock", key, Access::Write),
        ("Campaign", name, Access::ReadWrite),
        ("Proclaim", leader.clone(), Access::ReadWrite),
        ("Resign", leader, Access::ReadWrite),
        ("Leader", election.clone(), Access::Read),
        ("Observe", election, Access::Read),
        ("Authenticate", json!({ "name": "guest", "password": "guest" }), Access::Open),
        ("AuthStatus", json!({}), Access::ValidOrNoToken),
        ("UserGet", json!({ "name": "reader" }), Access::Own),
        ("RoleGet", json!({ "role": "reader" }), Access::Own),
        ("/console/api/stream", Value::Null, Access::User),
        ("/console/api/history", Value::Null, Access::User),
        ("/console/api/leader", json!({ "to": "0" }), Access::Root),
        ("/console/api/registry", json!({ "read": "nodes" }), Access::Root),
    ];
    let open = "/grpc.health.v1.Health/Check /grpc.health.v1.Health/Watch /health /livez \
        /livez/{check} /readyz /readyz/{check} /metrics /version /debug/vars / /console /console/ \
        /console/console.js /console/style.css /console/icon.svg \
        /console/manual /console/api/session";
    probes.extend(open.split(' ').map(|path| (path, Value::Null, Access::Open)));
    // For `root`, most of these fail for another reason. That keeps the cluster as it is.
    let of_root = "Compact Follow MemberAdd MemberRemove MemberUpdate MemberPromote Defragment Hash HashKV \
        Snapshot MoveLeader Downgrade UserList UserDelete UserChangePassword UserGrantRole \
        UserRevokeRole RoleList RoleDelete RoleGrantPermission RoleRevokePermission AuthEnable";
    probes.extend(of_root.split(' ').map(|name| (name, json!({}), Access::Root)));
    probes
        .extend(["UserAdd", "RoleAdd"].map(|name| (name, json!({ "name": "new" }), Access::Root)));
    probes.push(("AuthDisable", json!({}), Access::Root));
    probes
}

/// Requests whose content changes the right that they need.
fn probes_by_content() -> Vec<(&'static str, Value, Access)> {
    let (key, previous) =
        (json!({ "key": base64("k") }), json!({ "key": base64("k"), "prev_kv": true }));
    let all = json!({ "key": "AA==", "range_end": "AA==" });
    let nested = |operation| json!({ "failure": [{ "request_txn": { "failure": [operation] } }] });
    vec![
        ("Put", previous.clone(), Access::ReadWrite),
        ("DeleteRange", previous.clone(), Access::ReadWrite),
        (
            "Range",
            json!({ "key": "AA==", "range_end": "AA==", "sort_target": "VALUE" }),
            Access::Read,
        ),
        ("Txn", json!({ "compare": [key] }), Access::Read),
        ("Txn", json!({ "failure": [{ "request_range": all }] }), Access::Read),
        ("Txn", json!({ "success": [{ "request_put": key }] }), Access::Write),
        ("Txn", json!({ "success": [{ "request_delete_range": key }] }), Access::Write),
        (
            "Txn",
            json!({ "compare": [all], "success": [{ "request_put": key }] }),
            Access::ReadWrite,
        ),
        ("Txn", nested(json!({ "request_put": key })), Access::Write),
        ("Txn", nested(json!({ "request_delete_range": previous })), Access::ReadWrite),
        ("Txn", nested(json!({ "request_range": all })), Access::Read),
        ("LeaseTimeToLive", json!({ "ID": 1 }), Access::User),
        ("Alarm", json!({}), Access::User),
        ("Alarm", json!({ "action": "ACTIVATE" }), Access::Root),
        ("Alarm", json!({ "action": "DEACTIVATE", "alarm": "NOSPACE" }), Access::Root),
    ]
}

#[test]
fn every_route_has_a_row_and_a_probe_with_the_same_right() {
    let rows: BTreeSet<String> = ROUTES.iter().map(|(path, _)| (*path).to_owned()).collect();
    assert_eq!(rows, all_routes(), "give each route a row in api/src/etcd/access.rs");
    assert_eq!(rows.len(), ROUTES.len(), "a route has two rows");
    for &(path, right) in ROUTES {
        let probes = if right == Access::ByContent { probes_by_content() } else { plain_probes() };
        let probe = probes.into_iter().find(|(name, ..)| route(name) == path);
        let (.., needed) = probe.unwrap_or_else(|| panic!("{path} has no probe"));
        assert!(right == Access::ByContent || right == needed, "{path}: {right:?}");
    }
}

/// The first answer of a route, or its error, as text. Without a path, calls gRPC.
async fn answer(
    cluster: &Cluster,
    caller: &Caller,
    name: &str,
    path: Option<&str>,
    message: &Value,
) -> String {
    let Some(path) = path else {
        return match caller.call(name, message).await {
            Ok(answer) => String::from_utf8_lossy(&answer).into_owned(),
            Err(status) => status.message().to_owned(),
        };
    };
    let body = (!message.is_null()).then(|| message.to_string());
    let address = cluster.client_address(0);
    let mut page = Page::open(&address, path, caller.token.as_deref(), body.as_deref()).await;
    assert!(body.is_some() || matches!(page.status, 200 | 307 | 401), "{path}: {}", page.status);
    page.line().await.unwrap_or_default()
}

#[tokio::test]
async fn every_route_serves_exactly_the_users_with_its_right() {
    let (cluster, root) = start(&[]).await;
    let anyone = Caller::new(cluster.channel(0));
    root.ok("LeaseGrant", json!({ "ID": 1, "TTL": 600 })).await;
    root.ok("Campaign", json!({ "name": base64("e"), "lease": 1 })).await;
    let mut callers = vec![(None, anyone.clone())];
    for (name, _) in USERS {
        callers.push((Some(name), anyone.log_in(name).await.expect("the right password")));
    }
    for (name, message, needed) in probes_by_content().into_iter().chain(plain_probes()) {
        let is_page = name.starts_with('/') && !name.starts_with("/grpc");
        let first = is_page.then(|| name.to_owned());
        let paths = Vec::from_iter(json_paths(name).into_iter().map(Some).chain([first]));
        // `root` comes last, because it can switch authentication off.
        for (user, caller) in &callers {
            for path in &paths {
                if name == "LeaseRevoke" {
                    let _exists = root.call("LeaseGrant", &json!({ "ID": 2, "TTL": 600 })).await;
                    root.ok("Put", json!({ "key": base64("leased"), "lease": 2 })).await;
                }
                let answer = answer(&cluster, caller, name, path.as_deref(), &message).await;
                let refusal = [NO_USER, DENIED].into_iter().find(|text| answer.contains(text));
                let expected = if user.is_none() { NO_USER } else { DENIED };
                let expected = (!serves(needed, *user)).then_some(expected);
                assert_eq!(refusal, expected, "{name} {path:?} {message} as {user:?}: {answer}");
            }
        }
    }
}

#[tokio::test]
async fn a_write_without_a_user_does_not_reach_the_log() {
    let (cluster, root) = start(&[]).await;
    let index = async || {
        wire::StatusResponse::decode(root.ok("Status", json!({})).await)
            .expect("a status")
            .raft_index
    };
    // The status counts a command a moment after its answer.
    root.ok("Range", json!({ "key": base64("k") })).await;
    let before = index().await;
    for _ in 0..10 {
        let refused =
            Caller::new(cluster.channel(0)).call("Put", &json!({ "key": base64("k") })).await;
        assert!(refused.expect_err("it has no user").message().contains(NO_USER));
    }
    assert!(index().await < before + 5);
}

/// Reads a stream to its end, which must be this refusal.
async fn check_ends(what: &str, opened: Result<Streaming<Bytes>, Status>, refusal: &str) {
    let read = async {
        let mut answers = opened?;
        while answers.message().await?.is_some() {}
        Ok::<_, Status>(())
    };
    let ended = read.await;
    assert!(
        ended.as_ref().is_err_and(|status| status.message().contains(refusal)),
        "{what}: {ended:?}"
    );
}

#[tokio::test]
async fn a_lock_or_election_is_not_won_after_the_right_to_write_was_lost() {
    let (_cluster, root) = start(&[]).await;
    let both = root.log_in("both").await.expect("the right password");
    for name in ["Lock", "Campaign"] {
        root.ok("RoleGrantPermission", permit("both", "READWRITE")).await;
        root.ok("LeaseGrant", json!({ "ID": 1, "TTL": 600 })).await;
        root.ok(name, json!({ "name": base64(name), "lease": 1 })).await;
        let queue =
            json!({ "key": base64(format!("{name}/")), "range_end": base64(format!("{name}0")) });
        let release = async {
            let count = async || {
                wire::RangeResponse::decode(root.ok("Range", queue.clone()).await)
                    .expect("keys")
                    .count
            };
            until("the second client to wait", async || count().await == 2).await;
            root.ok("RoleGrantPermission", permit("both", "READ")).await;
            root.ok("LeaseRevoke", json!({ "ID": 1 })).await;
        };
        let request = json!({ "name": base64(name) });
        let (won, ()) = tokio::join!(both.call(name, &request), release);
        assert!(won.expect_err("it may only read").message().contains(DENIED), "{name}");
    }
}

#[tokio::test]
async fn streams_end_when_their_user_loses_the_right() {
    let (cluster, root) = start(&[]).await;
    root.ok("LeaseGrant", json!({ "ID": 1, "TTL": 600 })).await;
    root.ok("Campaign", json!({ "name": base64("e"), "lease": 1 })).await;
    let value = base64([7; 20_000]);
    for first in [0, 100, 200, 300] {
        let put = |number| json!({ "request_put": { "key": base64(format!("k{number}")), "value": value } });
        for part in [first..first + 50, first + 50..first + 100] {
            root.ok("Txn", json!({ "success": Vec::from_iter(part.map(put)) })).await;
        }
    }
    root.ok("UserGrantRole", json!({ "user": "guest", "role": "root" })).await;
    // With a small window, the member cannot send much ahead.
    let endpoint = Endpoint::from_shared(cluster.client_url(0)).expect("a URL");
    let slow = Caller::new(endpoint.initial_stream_window_size(1 << 16).connect_lazy());
    let user = slow.log_in("guest").await.expect("the right password");
    let all = json!({ "key": "AA==", "range_end": "AA==" });
    let (mut streams, mut senders) = (Vec::new(), Vec::new());
    for (name, message) in [
        ("RangeStream", all.clone()),
        ("Snapshot", json!({})),
        ("Observe", json!({ "name": base64("e") })),
        ("LeaseKeepAlive", json!({ "ID": 1 })),
        ("Watch", json!({ "create_request": all })),
    ] {
        let (sender, messages) = mpsc::channel(1);
        sender.try_send(encode(name, &message)).expect("there is room");
        if matches!(name, "LeaseKeepAlive" | "Watch") {
            senders.push(sender);
        } else {
            drop(sender);
        }
        let mut answers = user.open(name, ReceiverStream::new(messages)).await.expect("it is root");
        answers.message().await.expect("it is root");
        streams.push((name, answers));
    }
    let address = cluster.client_address(0);
    let mut console =
        Page::open(&address, "/console/api/stream", user.token.as_deref(), None).await;
    assert!(console.line().await.expect("a frame").contains("\"details\":{"));

    root.ok("UserRevokeRole", json!({ "name": "guest", "role": "root" })).await;
    root.ok("Put", json!({ "key": base64("e/1"), "value": base64("secret"), "lease": 1 })).await;
    senders[0].send(encode("LeaseKeepAlive", &json!({ "ID": 1 }))).await.expect("it is open");
    let (_, mut watch) = streams.pop().expect("the watch");
    let cancelled = watch.message().await.expect("the stream lasts").expect("an answer");
    let cancelled = wire::WatchResponse::decode(cancelled).expect("a response");
    assert!(
        cancelled.events.is_empty() && cancelled.cancel_reason.contains(DENIED),
        "{cancelled:?}"
    );
    for (name, answers) in streams {
        check_ends(name, Ok(answers), DENIED).await;
    }
    while !console.line().await.expect("any user sees the overview").contains("\"details\":null") {}
    root.ok("UserDelete", json!({ "name": "guest" })).await;
    while console.line().await.is_some() {}
}

/// The head of a call can arrive long before its message.
#[tokio::test]
async fn a_call_that_began_before_authentication_was_enabled_needs_a_user() {
    let cluster = Cluster::start_with(1, &["--bcrypt-cost=4"]).await;
    let anyone = add_users(&cluster).await;
    let (mut calls, mut senders) = (Vec::new(), Vec::new());
    for name in ["Snapshot", "MemberRemove", "MoveLeader", "HashKV", "MemberList", "Status"] {
        let (sender, messages) = mpsc::channel(1);
        let caller = anyone.clone();
        calls.push((
            name,
            tokio::spawn(async move { caller.open(name, ReceiverStream::new(messages)).await }),
        ));
        senders.push(sender);
    }
    anyone.ok("AuthStatus", json!({})).await;
    anyone.ok("AuthEnable", json!({})).await;
    for ((name, call), sender) in calls.into_iter().zip(senders) {
        // A head that came too late was refused already.
        let _ = sender.send(Bytes::new()).await;
        drop(sender);
        check_ends(name, call.await.expect("no panic"), NO_USER).await;
    }
}

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs()
}

#[tokio::test]
async fn tokens_last_as_long_as_the_flags_say() {
    let directory = tempfile::tempdir().expect("a directory");
    let secret = directory.path().join("secret");
    std::fs::write(&secret, "a secret").expect("a new file");
    let jwt = |ttl| -> &'static str {
        format!("--auth-token=jwt,sign-method=HS256,priv-key={},ttl={ttl}", secret.display()).leak()
    };
    let (short_jwt, long_jwt, before_s) = ([jwt("2s")], [jwt("10m")], now_s());
    let (short, long, short_jwt, long_jwt) = tokio::join!(
        start(&["--auth-token-ttl=2"]),
        start(&["--auth-token-ttl=600"]),
        start(&short_jwt),
        start(&long_jwt)
    );
    let claims =
        long_jwt.1.token.as_ref().and_then(|token| token.split('.').nth(1)).expect("claims");
    let claims = base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(claims).expect("base64");
    let claims: Value = serde_json::from_slice(&claims).expect("JSON");
    assert!(
        (before_s + 600..=now_s() + 600).contains(&claims["exp"].as_u64().expect("a time")),
        "{claims}"
    );

    // Trying a simple token would renew it.
    let issued = Instant::now();
    until("the short time to pass", async || issued.elapsed() > Duration::from_secs(2)).await;
    for (_, root) in [&short, &short_jwt] {
        let late = root.call("UserList", &json!({})).await.expect_err("the token has ended");
        assert_eq!(late.message(), "etcdserver: invalid auth token");
    }
    for (_, root) in [&long, &long_jwt] {
        root.ok("UserList", json!({})).await;
    }
}
