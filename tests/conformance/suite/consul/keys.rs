//! Keys, blocking queries, sessions and locks.

use std::time::{Duration, Instant};

use serde_json::json;
use testkit::cluster::put;
use testkit::process::until;

use super::{Agents, Client};
use crate::repair::{MARK, SCRUB_OFTEN, repair};

/// Starts a query that waits for the next change of its result.
async fn follow(
    client: &Client,
    path: &str,
) -> tokio::task::JoinHandle<testkit::http_client::Answer> {
    let (client, path) = (client.clone(), format!("{path}&index={}", client.index(path).await));
    tokio::spawn(async move { client.ask("GET", &path, "").await })
}

#[tokio::test]
async fn blocking_queries_return_only_for_their_own_changes() {
    let agents = Agents::start(3, &[], "").await;
    let [first, second, third] = &agents.clients[..] else { unreachable!() };
    first.put("kv/app/a", "1").await;
    first.put("kv/app/b", "1").await;
    let (key, tree) = (follow(second, "kv/app/a?raw").await, follow(third, "kv/app/?keys").await);
    let index = second.index("kv/app/a").await;
    assert_eq!(second.get("kv/app/a").await[0]["ModifyIndex"], index);

    first.put("kv/other", "1").await;
    first.put("kv/app/a", "1").await;
    let began = Instant::now();
    assert_eq!(second.index(&format!("kv/app/a?index={index}&wait=200ms")).await, index);
    assert!(began.elapsed() >= Duration::from_millis(200));

    first.call("DELETE", "kv/app/b", "").await;
    assert_eq!(tree.await.unwrap().body, r#"["app/a"]"#);
    first.put("kv/app/a", "2").await;
    let answer = key.await.unwrap();
    assert_eq!(answer.body, "2");
}

/// Scripts search the output of curl for it.
#[tokio::test]
async fn the_index_header_has_consuls_spelling() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let agents = Agents::start(1, &[], "").await;
    let mut stream = tokio::net::TcpStream::connect(&agents.clients[0].address).await.unwrap();
    stream.write_all(b"GET /v1/kv/key HTTP/1.0\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.contains("\r\nX-Consul-Index: "), "{answer}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_lock_delay_outlasts_the_leader() {
    const DELAY: Duration = Duration::from_secs(3);
    let mut agents = Agents::start(3, &[], "").await;
    let leader = agents.cluster.leader().await;
    let client = agents.clients[(leader + 1) % 3].clone();
    let (holder, next) = (client.session(r#"{"LockDelay": "3s"}"#).await, client.session("").await);
    assert_eq!(client.put(&format!("kv/lock?acquire={holder}"), "").await, true);
    assert_eq!(client.put(&format!("kv/lock?acquire={next}"), "").await, false);

    let began = Instant::now();
    client.put(&format!("session/destroy/{holder}"), "").await;
    agents.cluster.kill(leader);
    let acquire = format!("kv/lock?acquire={next}");
    until("the lock", async || client.ask("PUT", &acquire, "").await.body == "true").await;
    assert!(began.elapsed() >= DELAY);
    assert_eq!(client.get("kv/lock").await[0]["LockIndex"], 2);
}

#[tokio::test]
async fn a_session_ends_after_twice_its_ttl_also_under_a_leader_without_the_api() {
    let mut agents = Agents::prepare(3, &[], "session_ttl_min = \"1s\"");
    agents.cluster.start_member(0);
    agents.cluster.start_member(1);
    agents.cluster.leader().await;
    agents.start_member(2);
    agents.until_registered(2).await;
    let (client, began) = (&agents.clients[2], Instant::now());
    let session = client.session(r#"{"ttl": "1s", "behavior": "delete"}"#).await;
    assert_eq!(client.put(&format!("kv/lock?acquire={session}"), "").await, true);
    until("the key to be deleted", async || client.status("GET", "kv/lock", "").await == 404).await;
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert_eq!(client.status("PUT", &format!("session/renew/{session}"), "").await, 404);
}

#[tokio::test]
#[ignore = "slow"]
async fn without_a_quorum_only_stale_reads_and_the_agent_work() {
    let mut agents = Agents::start(3, &[], "").await;
    let client = agents.clients[0].clone();
    client.put("kv/a", "1").await;
    let waiting = follow(&client, "kv/a?raw").await;
    agents.cluster.kill(1);
    agents.cluster.kill(2);
    assert_eq!(waiting.await.unwrap().status, 500);
    client.until("status/leader", "", "").await;

    let stale = client.ask("GET", "kv/a?raw&stale", "").await;
    assert_eq!((&*stale.body, stale.header("x-consul-knownleader")), ("1", Some("false")));
    assert_eq!(client.ask("GET", "kv/a", "").await.body, "No cluster leader");
    client.put("agent/service/register", json!({"Name": "web"})).await;
    agents.start_member(1);
    client.until("catalog/service/web", "/0/Node", "m0").await;
}

#[tokio::test]
async fn etcd_clients_read_but_cannot_change_the_copies_of_keys() {
    let agents = Agents::start(1, &["--consul-kv-prefix=/consul/"], "").await;
    let (client, cluster) = (&agents.clients[0], &agents.cluster);
    client.put("kv/a/%C3%A7", "1").await;
    assert_eq!(cluster.get(0, "/consul/a/\u{e7}").await.unwrap(), Some(b"1".to_vec()));
    let refused = cluster.kv(0).put(put("/consul/b".into(), "2".into())).await.unwrap_err();
    assert!(refused.message().contains("read-only"), "{refused}");
    cluster.put(0, "b", "2").await;
    assert_eq!(client.get("kv/?keys").await, json!(["a/\u{e7}"]));
    client.call("DELETE", "kv/a?recurse", "").await;
    assert_eq!(cluster.get(0, "/consul/a/\u{e7}").await.unwrap(), None);
}

#[tokio::test]
async fn bad_input_is_named_and_changes_nothing() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    let before = (client.get("catalog/node/m0").await, client.get("agent/checks").await);
    let (long_key, long_value) = (format!("kv/{}", "k".repeat(4097)), "v".repeat(524_289));
    let many = json!(vec![json!({"KV": {"Verb": "set", "Key": "a"}}); 129]).to_string();
    let service = "agent/service/register";
    for (path, body, status, text) in [
        (&*long_key, "", 400, "at most 4096 bytes"),
        ("kv/a", &long_value, 413, "too large"),
        ("kv/a%00", "", 400, "printable UTF-8"),
        ("kv/a%E7", "", 400, "printable UTF-8"),
        ("txn", &many, 413, "too many operations (129 > 128)"),
        ("txn", r#"[{"KV": {"Verb": "set", "Key": "a\u0000"}}]"#, 400, "no NUL"),
        ("txn", r#"[{"KV": {"Verb": "set", "Key": "a", "Value": "?"}}]"#, 400, "base64"),
        ("catalog/register", r#"{"Node": "m0\u0000", "Address": "a"}"#, 400, "no NUL"),
        ("snapshot", "junk", 500, "failed to read snapshot file"),
        (service, r#"{"Name": "a", "Port": 70000}"#, 400, "Port: invalid value"),
        (service, r#"{"Name": "a", "Prot": 1}"#, 400, "unknown field \"Prot\""),
        (
            service,
            r#"{"Name": "a", "Checks": [{"TTL": "1s"}, {"TTL": "1"}]}"#,
            400,
            "invalid duration",
        ),
        (
            service,
            r#"{"Name": "a", "Check": {"HTTP": "localhost", "Interval": "1s"}}"#,
            400,
            "not a URL",
        ),
        (
            service,
            r#"{"Name": "a", "Check": {"Args": ["true"], "Interval": "1s"}}"#,
            500,
            "Scripts are disabled",
        ),
        (service, r#"{"Name": "a", "Namespace": "other"}"#, 400, "namespaces"),
        ("catalog/deregister", r#"{"Node": "m0", "Partition": "other"}"#, 400, "remove Partition"),
        (
            "txn",
            r#"[{"KV": {"Verb": "set", "Key": "a", "Namespace": "b"}}]"#,
            400,
            "remove Namespace",
        ),
        ("agent/check/register", r#"{"Name": "serfhealth", "TTL": "1s"}"#, 400, "reserved"),
        ("peering/token", "", 501, "Quorate does not support federation"),
    ] {
        let answer = client.ask("PUT", path, body).await;
        assert!(answer.status == status && answer.body.contains(text), "{text}: {answer:?}");
    }
    assert_eq!(client.get("kv/?keys").await, json!([]));
    assert_eq!((client.get("catalog/node/m0").await, client.get("agent/checks").await), before);
}

#[tokio::test]
async fn a_blocking_query_outlasts_a_repair() {
    let agents = Agents::start(3, &[SCRUB_OFTEN], "").await;
    agents.cluster.put(0, "key", MARK).await;
    let (client, other) = (&agents.clients[0], &agents.clients[1]);
    client.put("kv/a", "old").await;
    let path = format!("kv/a?raw&wait=5m&index={}", client.index("kv/a").await);
    let change = async {
        repair(&agents.cluster, "log", async {}).await;
        other.put("kv/a", "new").await;
    };
    assert_eq!(tokio::join!(client.ask("GET", &path, ""), change).0.body, "new");
}

#[tokio::test]
async fn a_query_that_is_one_change_behind_does_not_wait() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    client.put("kv/a", "1").await;
    let index = client.index("kv/a").await;
    assert_eq!(client.index(&format!("kv/a?index={}&wait=10m", index - 1)).await, index);
}
