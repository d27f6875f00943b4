//! Data directories of an earlier build (`released/a857804`). Members of this build must find every
//! key, every old revision that was not compacted, and every lease.

pub(crate) mod with_users;

use std::path::Path;
use std::process::{Command, Stdio};

use flate2::read::GzDecoder;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::http_client::{Answer, ask};
use testkit::process::{Process, free_address, quorate, until};

use crate::gateway::object;
use crate::network::Network;

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../released");
/// The client addresses of the three members. They are stored in the directory of `quorate dev`.
const CLIENTS: [&str; 3] = ["127.0.0.1:2379", "127.0.0.1:2381", "127.0.0.1:2383"];
const YEAR_S: u64 = 365 * 24 * 3600;

/// Unpacks a copy of a released directory.
fn unpack(name: &str) -> TempDir {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let archive = std::fs::File::open(Path::new(RELEASED).join(name)).expect("it is tracked");
    tar::Archive::new(GzDecoder::new(archive)).unpack(directory.path()).expect("unpacked");
    directory
}

/// The keys that the released build returned, with numbers as strings, as in the JSON API.
fn released_keys(name: &str) -> Value {
    let text = std::fs::read_to_string(Path::new(RELEASED).join(name)).expect("it is tracked");
    let mut answer: Value = serde_json::from_str(&text).expect("JSON");
    for key in answer["kvs"].as_array_mut().expect("keys") {
        for field in key.as_object_mut().expect("a key").values_mut() {
            if let Value::Number(number) = field {
                *field = number.to_string().into();
            }
        }
    }
    answer["kvs"].take()
}

async fn post(address: &str, path: &str, body: Value) -> Answer {
    ask(address, "POST", path, &[], &body.to_string()).await
}

/// Reads all keys at a revision.
async fn keys_at(address: &str, revision: u64) -> Answer {
    let all = json!({ "key": "AA==", "range_end": "AA==", "revision": revision.to_string() });
    post(address, "/v3/kv/range", all).await
}

async fn put(address: &str, key: &str) {
    let answer = post(address, "/v3/kv/put", json!({ "key": key, "value": "bmV3" })).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
}

/// Starts `quorate dev` on the directory, and waits until all members serve.
async fn start_dev(home: &Path) -> Process {
    let output = home.join("output");
    let file = std::fs::File::create(&output).expect("a file");
    let mut command = quorate();
    command.args(["dev", "--data-dir"]).arg(home.join("d")).env("XDG_STATE_HOME", home);
    command.stdout(file.try_clone().expect("a second handle")).stderr(file);
    let process = Process::start(&mut command);
    until("the released cluster to be up", async || {
        std::fs::read_to_string(&output).expect("text").contains("The cluster is up")
    })
    .await;
    process
}

async fn check_three(address: &str) {
    assert_eq!(
        object(&keys_at(address, 66).await)["kvs"],
        released_keys("a857804/three.latest.json")
    );
    assert_eq!(
        object(&keys_at(address, 45).await)["kvs"],
        released_keys("a857804/three.rev45.json")
    );
    assert_eq!(keys_at(address, 30).await.status, 200);
    let compacted = object(&keys_at(address, 29).await);
    let text = "etcdserver: mvcc: required revision has been compacted";
    assert_eq!(compacted["message"], text, "{compacted}");
    let lease = json!({ "ID": "430687830302067483", "keys": true });
    let lease = object(&post(address, "/v3/lease/timetolive", lease).await);
    assert_eq!(lease["grantedTTL"], YEAR_S.to_string(), "{lease}");
    assert_eq!(lease["keys"], json!(["YXBwL2xlYXNlZA=="]), "{lease}");
}

#[tokio::test]
async fn three_members_that_were_stopped_go_on() {
    let Some(_network) = Network::with_ports(&[2379, 2380, 2381, 2382, 2383, 2384]).await else {
        return;
    };
    let home = unpack("a857804/three-members-stopped.tar.gz");
    for start in 0..2_u64 {
        let mut process = start_dev(home.path()).await;
        for address in CLIENTS {
            check_three(address).await;
        }
        put(CLIENTS[1], "bmV3").await;
        let latest = object(&keys_at(CLIENTS[2], 0).await);
        assert_eq!(latest["header"]["revision"], (67 + start).to_string());
        assert_eq!(latest["count"], "41");
        process.terminate();
        assert_eq!(process.ended().await, Some(0));
    }
}

#[tokio::test]
async fn a_member_that_was_killed_goes_on() {
    let client = &free_address();
    let directory = unpack("a857804/one-member-killed.tar.gz");
    for start in 0..2_u64 {
        let mut process = Process::start(&mut member(directory.path(), client));
        until("the released member to serve", async || {
            tokio::net::TcpStream::connect(client).await.is_ok()
                && keys_at(client, 0).await.status == 200
        })
        .await;
        assert_eq!(
            object(&keys_at(client, 31).await)["kvs"],
            released_keys("a857804/one.latest.json")
        );
        put(client, "bmV3").await;
        let latest = object(&keys_at(client, 0).await);
        assert_eq!(latest["header"]["revision"], (32 + start).to_string());
        process.terminate();
        assert_eq!(process.ended().await, Some(0));
    }
}

fn member(directory: &Path, client: &str) -> Command {
    // No peer dials the stored URL, so the member can listen elsewhere.
    let peer = "http://127.0.0.1:24380";
    let mut command = quorate();
    command.args(["server", "--name=only", "--data-dir"]).arg(directory.join("data")).args([
        format!("--listen-client-urls=http://{client}"),
        format!("--advertise-client-urls=http://{client}"),
        format!("--listen-peer-urls=http://{}", free_address()),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster=only={peer}"),
    ]);
    command.stderr(Stdio::null());
    command
}
