//! Scripts, dashboards and clients that were made for etcd, and depend on more than its gRPC methods.

use std::fs;
use std::process::Command;

use serde_json::Value;
use testkit::cluster::Cluster;
use testkit::etcd_programs;
use testkit::http_client::{Objects, ask};
use testkit::process::{program, quorate, run, succeed, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::bad_input::QUICK;

fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = quorate();
    command.args(["--endpoints", &cluster.endpoints()]).args(line.split(' '));
    command
}

async fn client(cluster: &Cluster, line: &str) -> String {
    succeed(command(cluster, line)).await.stdout
}

#[tokio::test]
#[ignore = "slow"]
async fn deleting_the_folder_member_sets_the_data_aside() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    let data = cluster.data_directory(0);
    cluster.put(0, "a", "old").await;
    let restart = async |cluster: &mut Cluster, change: &dyn Fn()| {
        cluster.stop(0).await;
        change();
        cluster.start_member(0);
        cluster.wait_until_it_serves(0).await;
        cluster.get(0, "a").await.expect("it serves")
    };
    let wipe = || fs::remove_dir_all(data.join("member")).expect("the member has created it");
    // A directory of an earlier release has neither the folder nor its record.
    let as_released =
        || fs::remove_file(data.join("has-member-folder")).map(|()| wipe()).expect("the record");
    assert_eq!(restart(&mut cluster, &as_released).await, Some(b"old".to_vec()));
    assert_eq!(restart(&mut cluster, &wipe).await, None);
    let move_back = || {
        let mut paths =
            fs::read_dir(&data).expect("the directory").flatten().map(|entry| entry.path());
        let kept =
            paths.find(|path| path.to_string_lossy().contains("set-aside-")).expect("the old data");
        for name in ["log", "store"] {
            fs::remove_dir_all(data.join(name))
                .and_then(|()| fs::rename(kept.join(name), data.join(name)))
                .expect("a move");
        }
    };
    assert_eq!(restart(&mut cluster, &move_back).await, Some(b"old".to_vec()));
}

#[tokio::test]
#[ignore = "needs Go: cargo xtask migration"]
async fn members_start_on_the_result_of_etcdutl_and_name_the_way_from_etcd() {
    let old = Cluster::start_with(1, QUICK).await;
    old.put(0, "a", "1").await;
    let file = old.directory().join("backup.db");
    client(&old, &format!("snapshot save {}", file.display())).await;
    let mut new = Cluster::prepare(3, QUICK);
    let all =
        Vec::from_iter((0..3).map(|index| format!("m{index}={}", new.peer_url(index)))).join(",");
    for index in 0..3 {
        let mut restore = program(&etcd_programs::etcdutl());
        restore
            .args(["snapshot", "restore"])
            .arg(&file)
            .arg("--data-dir")
            .arg(new.data_directory(index));
        restore.args([
            "--name",
            &format!("m{index}"),
            "--initial-cluster",
            &all,
            "--initial-cluster-token=other",
        ]);
        restore.args([
            "--initial-advertise-peer-urls",
            &new.peer_url(index),
            "--bump-revision=1000",
            "--mark-compacted",
        ]);
        succeed(restore).await;
        new.start_member(index);
    }
    new.wait_until_it_serves(2).await;
    new.put(2, "ab", "2").await;
    let revisions = new.everything(2, "a").await.into_iter().map(|kv| kv.mod_revision);
    assert_eq!(Vec::from_iter(revisions), [2, 1003]);

    let mut etcd = Cluster::prepare(1, &[]);
    etcd.install(0, Some(&etcd_programs::etcd()));
    etcd.start_member(0);
    etcd.wait_until_it_serves(0).await;
    let added = etcd.prepare_another();
    let joined = run(etcd.command(added)).await;
    assert!(
        joined.status == Some(1) && joined.stderr.contains("quorate import --follow"),
        "{}",
        joined.stderr
    );
    // An etcd that has run may lack writes of the others, so it is never converted.
    etcd.stop(0).await;
    etcd.install(0, None);
    assert!(run(etcd.command(0)).await.stderr.contains("is an etcd data directory"));
}

#[tokio::test]
#[ignore = "slow"]
async fn the_quota_runbook_gives_space_back_and_metrics_count() {
    let mut cluster =
        Cluster::start_with(1, &[QUICK, &["--quota-backend-bytes=33554432"]].concat()).await;
    cluster.put_all((0..20).map(|_| "large".to_owned()), &"x".repeat(1_000_000)).await;
    const SIZE: &str = "etcd_mvcc_db_total_size_in_bytes";
    until("the flush", async || cluster.metric(0, SIZE).await > 20_000_000).await;
    client(&cluster, "compaction 21").await;
    client(&cluster, "defrag").await;
    assert!(cluster.metric(0, SIZE).await < 4_000_000);
    cluster.kill(0);
    cluster.start_member(0);
    cluster.wait_until_it_serves(0).await;
    assert_eq!(
        cluster.get(0, "large").await.expect("it serves").map(|it| it.len()),
        Some(1_000_000)
    );

    let (address, ranges) =
        (cluster.client_address(0), cluster.metric(0, "etcd_mvcc_range_total").await);
    let mut watch =
        Objects::post(&address, "/v3/watch", r#"{"create_request":{"key":"YQ=="}}"#).await;
    watch.next().await;
    for (path, body) in [
        ("lease/grant", r#"{"ID":1,"TTL":1}"#),
        ("lease/grant", r#"{"ID":2,"TTL":60}"#),
        ("lease/keepalive", r#"{"ID":2}"#),
        (
            "kv/txn",
            r#"{"success":[{"request_put":{"key":"YQ==","lease":1}},{"request_range":{"key":"YQ=="}}]}"#,
        ),
        ("kv/range", r#"{"key":"YQ=="}"#),
    ] {
        assert_eq!(
            ask(&address, "POST", &format!("/v3/{path}"), &[], body).await.status,
            200,
            "{path}"
        );
    }
    // The put, and the expiry.
    watch.next().await;
    watch.next().await;
    for (name, expected) in [
        ("etcd_mvcc_txn_total", 1),
        ("etcd_mvcc_range_total", ranges + 2),
        ("etcd_debugging_mvcc_watcher_total", 1),
        ("etcd_debugging_mvcc_watch_stream_total", 1),
        ("etcd_debugging_mvcc_slow_watcher_total", 0),
        ("etcd_debugging_mvcc_events_total", 2),
        ("etcd_debugging_mvcc_pending_events_total", 0),
        ("etcd_debugging_lease_granted_total", 2),
        ("etcd_debugging_lease_renewed_total", 1),
        ("etcd_debugging_lease_revoked_total", 1),
        ("etcd_debugging_server_lease_expired_total", 1),
    ] {
        assert_eq!(cluster.metric(0, name).await, expected, "{name}");
    }
}

/// A client of RFC 6455 for short messages.
struct WebSocket(BufReader<TcpStream>);

impl WebSocket {
    /// Returns also the head of the response.
    async fn open(address: &str, path: &str, headers: &str) -> (Self, String) {
        let mut stream = BufReader::new(TcpStream::connect(address).await.expect("a connection"));
        let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==";
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n{upgrade}\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await.expect("a request");
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(stream.read_u8().await.expect("a response").into());
        }
        (Self(stream), head)
    }

    async fn send(&mut self, text: &str) {
        let head = [0x81, 0x80 | u8::try_from(text.len()).expect("a short text"), 0, 0, 0, 0];
        self.0.write_all(&[&head, text.as_bytes()].concat()).await.expect("a frame");
    }

    /// `None` for the frame that closes.
    async fn next(&mut self) -> Option<Value> {
        let (kind, length) =
            (self.0.read_u8().await.expect("a frame"), self.0.read_u8().await.expect("a length"));
        let length =
            if length == 126 { self.0.read_u16().await.expect("a length") } else { length.into() };
        let mut text = vec![0; length.into()];
        self.0.read_exact(&mut text).await.expect("a payload");
        (kind == 0x81).then(|| serde_json::from_slice(&text).expect("JSON"))
    }
}

async fn log_in(address: &str, password: &str) -> Option<String> {
    let body = format!(r#"{{"name":"root","password":"{password}"}}"#);
    let answer: Value =
        serde_json::from_str(&ask(address, "POST", "/v3/auth/authenticate", &[], &body).await.body)
            .ok()?;
    answer["token"].as_str().map(str::to_owned)
}

async fn with_users(count: usize, flags: &[&'static str]) -> Cluster {
    let cluster = Cluster::start_with(count, &[QUICK, flags].concat()).await;
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        client(&cluster, line).await;
    }
    cluster
}

#[tokio::test]
#[ignore = "slow"]
async fn streams_on_websockets_keep_their_token_and_outlast_the_same_password() {
    let cluster =
        with_users(1, &["--bcrypt-cost=4", "--auth-token-ttl=2", "--cors=http://good"]).await;
    let address = cluster.client_address(0);
    assert!(
        WebSocket::open(&address, "/v3/watch", "Origin: http://bad\r\n").await.1.contains(" 403 ")
    );
    let token = log_in(&address, "secret").await.expect("a token");
    let open = async |path| {
        let (socket, head) = WebSocket::open(
            &address,
            path,
            &format!("Sec-WebSocket-Protocol: Bearer, {token}\r\n"),
        )
        .await;
        assert!(head.contains(" 101 ") && head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{head}");
        socket
    };
    let (mut watch, mut renewals) = (open("/v3/watch").await, open("/v3/lease/keepalive").await);
    watch.send(r#"{"create_request":{"key":"YQ=="}}"#).await;
    assert_eq!(watch.next().await.expect("a message")["result"]["created"], true);
    let mut pace = tokio::time::interval(std::time::Duration::from_millis(250));
    for _ in 0..12 {
        pace.tick().await;
        renewals.send(r#"{"ID":1}"#).await;
        assert_eq!(renewals.next().await.expect("a message")["result"]["ID"], "1");
    }
    let mut put = open("/v3/kv/put").await;
    put.send(r#"{"key":"YQ=="}"#).await;
    assert_eq!(put.next().await.expect("a message")["header"]["revision"], "2");
    assert_eq!(put.next().await, None);
    assert!(watch.next().await.expect("a message")["result"]["events"].is_array());

    for (password, is_cancelled) in [("secret", Value::Null), ("another", true.into())] {
        let change = command(&cluster, "--user root:secret user passwd root");
        assert_eq!(
            testkit::process::run_with_input(change, password.as_bytes()).await.status,
            Some(0)
        );
        client(&cluster, &format!("--user root:{password} put a 1")).await;
        assert_eq!(watch.next().await.expect("a message")["result"]["canceled"], is_cancelled);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_burst_of_logins_succeeds_and_one_without_a_quorum_too() {
    let mut cluster = with_users(3, &["--bcrypt-cost=8"]).await;
    let address = cluster.client_address(0);
    until("the users to arrive", async || cluster.get(0, "a").await.is_err()).await;
    let mut logins = tokio::task::JoinSet::new();
    for address in std::iter::repeat_n(address.clone(), 320) {
        logins.spawn(async move { log_in(&address, "secret").await });
    }
    assert!(logins.join_all().await.iter().all(Option::is_some));
    assert_eq!(log_in(&address, "wrong").await, None);

    client(&cluster, "--user root:secret put a 1").await;
    cluster.kill(1);
    cluster.kill(2);
    assert_eq!(log_in(&address, "wrong").await, None);
    let save = format!("snapshot save {}", cluster.directory().join("backup.db").display());
    for line in ["get a --consistency s", "member list", &save] {
        client(&cluster, &format!("--user root:secret {line}")).await;
    }
    assert!(run(command(&cluster, "--user root:secret doctor")).await.stdout.contains("no quorum"));
    // The token of the outage ends with its password.
    let token = log_in(&address, "secret").await.expect("a token");
    cluster.start_member(1);
    let change = || command(&cluster, "--user root:secret user passwd root");
    until("a quorum", async || {
        testkit::process::run_with_input(change(), b"new").await.status == Some(0)
    })
    .await;
    let read =
        ask(&address, "POST", "/v3/kv/range", &[("Authorization", &token)], r#"{"key":"YQ=="}"#)
            .await;
    assert_eq!(read.status, 401, "{}", read.body);
}

#[tokio::test]
async fn an_empty_auth_token_turns_logins_off() {
    let cluster = with_users(1, &["--bcrypt-cost=4", "--auth-token="]).await;
    assert_eq!(log_in(&cluster.client_address(0), "secret").await, None);
}
