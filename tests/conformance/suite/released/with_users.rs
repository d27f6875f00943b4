//! The data of each release since `9dd7da5`: three killed members with users and Consul's API, a
//! backup and a snapshot of the registry.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::http_client::{ask, try_ask};
use testkit::process::{Process, program, quorate, succeed, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{RELEASED, object, unpack};
use crate::network::Network;

pub(crate) const MEMBERS: [u16; 3] = [1, 2, 3];
const CLUSTER: &str = "--initial-cluster=m1=http://127.0.0.1:24481,m2=http://127.0.0.1:24482,m3=http://127.0.0.1:24483";
/// Each member adds its number to these.
pub(crate) const ETCD_PORT: u16 = 24470;
const PEER_PORT: u16 = 24480;
pub(crate) const CONSUL_PORT: u16 = 24490;
pub(crate) const MANAGEMENT: (&str, &str) =
    ("X-Consul-Token", "11111111-2222-4333-8444-555555555555");

pub(crate) fn address(port: u16, member: u16) -> String {
    format!("127.0.0.1:{}", port + member)
}

pub(crate) async fn network() -> Option<Network> {
    let ports = [ETCD_PORT, PEER_PORT, CONSUL_PORT].map(|port| MEMBERS.map(|member| port + member));
    Network::with_ports(ports.as_flattened()).await
}

pub(crate) fn unpack_members(release: &str) -> TempDir {
    unpack(&format!("{release}/three-members-killed.tar.gz"))
}

/// What the released build answered.
fn answers(release: &str) -> Value {
    let file = Path::new(RELEASED).join(release).join("answers.json");
    serde_json::from_str(&std::fs::read_to_string(file).expect("it is tracked")).expect("JSON")
}

pub(crate) fn start_member(mut command: Command, home: &TempDir, member: u16) -> Process {
    let (client, peer) = (address(ETCD_PORT, member), address(PEER_PORT, member));
    command.current_dir(home).stderr(std::process::Stdio::null());
    command.args(["server", CLUSTER, "--consul-config=consul.hcl"]).args([
        format!("--name=m{member}"),
        format!("--data-dir=m{member}"),
        format!("--listen-client-urls=http://{client}"),
        format!("--advertise-client-urls=http://{client}"),
        format!("--listen-peer-urls=http://{peer}"),
        format!("--initial-advertise-peer-urls=http://{peer}"),
        format!("--consul-http-addr={}", address(CONSUL_PORT, member)),
    ]);
    Process::start(&mut command)
}

pub(crate) async fn until_serving(member: u16) {
    let address = address(CONSUL_PORT, member);
    let serves = async || {
        let answer = try_ask(&address, "GET", "/v1/acl/policies", &[MANAGEMENT], "").await;
        answer.is_ok_and(|answer| answer.status == 200)
    };
    until("a released member to serve", serves).await;
}

/// Starts all members, and waits until they serve.
pub(crate) async fn start(home: &TempDir) -> [Process; 3] {
    let processes = MEMBERS.map(|member| start_member(quorate(), home, member));
    for member in MEMBERS {
        until_serving(member).await;
    }
    processes
}

async fn check_etcd(release: &str, member: u16) {
    let (address, expected) = (address(ETCD_PORT, member), &answers(release)["etcd"]);
    let call = async |token: &Value, path: &str, body: Value| {
        let token = Vec::from_iter(token.as_str().map(|token| ("Authorization", token)));
        object(&ask(&address, "POST", &format!("/v3/{path}"), &token, &body.to_string()).await)
    };
    let log_in = async |name: &str| {
        let login = json!({ "name": name, "password": "sample-password" });
        call(&Value::Null, "auth/authenticate", login).await["token"].take()
    };
    let (root, app) = (log_in("root").await, log_in("app").await);
    let all = |revision: &str| json!({ "key": "AA==", "range_end": "AA==", "revision": revision });
    assert_eq!(call(&root, "kv/range", all("0")).await["kvs"], expected["latest"]);
    assert_eq!(call(&root, "kv/range", all("45")).await["kvs"], expected["at_45"]);
    assert_eq!(call(&root, "lease/leases", json!({})).await["leases"], expected["leases"]);
    assert_eq!(
        call(&root, "auth/role/get", json!({ "role": "app" })).await["perm"],
        expected["role"]
    );
    assert_eq!(
        call(&app, "kv/range", json!({ "key": "YXBwLzE=" })).await["kvs"],
        expected["as_app"]
    );
    assert_eq!(call(&app, "kv/range", all("0")).await["message"], "etcdserver: permission denied");
}

async fn get_consul(member: u16, path: &str) -> Value {
    let address = address(CONSUL_PORT, member);
    object(&ask(&address, "GET", &format!("/v1/{path}"), &[MANAGEMENT], "").await)
}

/// These fields of each item in a list.
async fn consul_rows(member: u16, path: &str, fields: &[&str]) -> Value {
    let answer = get_consul(member, path).await;
    let items = answer.as_array().expect("a list").iter();
    let row = |item: &Value| Value::from_iter(fields.iter().map(|field| item[field].clone()));
    // The answers omit this policy, which every member adds.
    items.filter(|item| item["Name"] != "builtin/global-read-only").map(row).collect()
}

/// The ID of the active root. Its stored key must still sign.
async fn working_root(member: u16) -> Value {
    let leaf = get_consul(member, "agent/connect/ca/leaf/web").await;
    assert!(leaf["CertPEM"].is_string(), "{leaf}");
    get_consul(member, "connect/ca/roots").await["ActiveRootID"].take()
}

/// Checks every recorded answer. Later releases have more of them.
async fn check_consul(release: &str, member: u16) {
    let rows = async |path: &str, fields: &[&str]| consul_rows(member, path, fields).await;
    for (name, expected) in answers(release)["consul"].as_object().expect("named answers") {
        let found = match name.as_str() {
            "keys" => rows("kv/?recurse", &["Key", "Value", "Flags", "Session", "LockIndex"]).await,
            "sessions" => rows("session/list", &["ID", "Name"]).await,
            "service" => {
                let fields = ["Node", "ServiceID", "ServicePort", "ServiceTags"];
                rows("catalog/service/billing", &fields).await
            }
            "policies" => rows("acl/policies", &["ID", "Name"]).await,
            "intentions" => {
                let fields = ["SourceName", "DestinationName", "Action"];
                let mut intentions = rows("connect/intentions", &fields).await;
                // The recorded rows are sorted by name, and the API sorts by precedence.
                intentions.as_array_mut().expect("a list").sort_by_key(Value::to_string);
                intentions
            }
            "defaults" => rows("config/service-defaults", &["Name", "Protocol"]).await,
            "methods" => rows("acl/auth-methods", &["Name", "Type"]).await,
            "rules" => rows("acl/binding-rules", &["AuthMethod", "BindName"]).await,
            "root" => working_root(member).await,
            _ => panic!("no request checks the answer {name}"),
        };
        assert_eq!(&found, expected, "{name}");
    }
}

fn remove_members(home: &TempDir) {
    for member in MEMBERS {
        std::fs::remove_dir_all(home.path().join(format!("m{member}"))).expect("it was unpacked");
    }
}

async fn three_members_that_were_killed_go_on(release: &str) {
    let Some(_network) = network().await else { return };
    let home = unpack_members(release);
    // The first start replays the logs, and the second reads what that stored.
    for _ in 0..2 {
        let processes = start(&home).await;
        check_etcd(release, 2).await;
        for member in MEMBERS {
            check_consul(release, member).await;
        }
        for mut process in processes {
            process.terminate();
            assert_eq!(process.ended().await, Some(0));
        }
    }
}

async fn the_backup_is_restored(release: &str) {
    let Some(_network) = network().await else { return };
    let home = unpack_members(release);
    remove_members(&home);
    for member in MEMBERS {
        let mut restore = quorate();
        restore.current_dir(&home).args(["snapshot", "restore", "backup.db", CLUSTER]);
        // The check reads the history.
        restore.arg("--bump-revision=0");
        restore.args([format!("--name=m{member}"), format!("--data-dir=m{member}")]);
        succeed(restore).await;
    }
    let _processes = start(&home).await;
    check_etcd(release, 1).await;
    check_consul(release, 3).await;
}

async fn the_snapshot_of_the_registry_is_restored(release: &str) {
    let Some(_network) = network().await else { return };
    let home = unpack_members(release);
    remove_members(&home);
    let _processes = start(&home).await;
    let snapshot = std::fs::read(home.path().join("consul.snap")).expect("it was unpacked");
    let head = format!(
        "PUT /v1/snapshot HTTP/1.1\r\nHost: a\r\nConnection: close\r\n{}: {}\r\nContent-Length: {}\r\n\r\n",
        MANAGEMENT.0,
        MANAGEMENT.1,
        snapshot.len()
    );
    let mut stream = TcpStream::connect(address(CONSUL_PORT, 1)).await.expect("it serves");
    stream.write_all(&[head.as_bytes(), &snapshot].concat()).await.expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("text");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    check_consul(release, 2).await;
}

macro_rules! test_release {
    ($module:ident, $release:literal) => {
        mod $module {
            #[tokio::test]
            async fn three_members_that_were_killed_go_on() {
                super::three_members_that_were_killed_go_on($release).await;
            }

            #[tokio::test]
            async fn the_backup_is_restored() {
                super::the_backup_is_restored($release).await;
            }

            #[tokio::test]
            async fn the_snapshot_of_the_registry_is_restored() {
                super::the_snapshot_of_the_registry_is_restored($release).await;
            }
        }
    };
}

test_release!(of_9dd7da5, "9dd7da5");
test_release!(of_46c79a4, "46c79a4");
test_release!(of_8c0af90, "8c0af90");
test_release!(of_6215571, "6215571");

/// The latest release takes over data without marks, at an old format level. Its members are then
/// upgraded one at a time.
#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn old_data_goes_through_a_rolling_upgrade() {
    const RELEASE: &str = "46c79a4";
    let Some(_network) = network().await else { return };
    let (home, released) = (unpack_members(RELEASE), crate::upgrade::released());
    let mut processes = MEMBERS.map(|member| start_member(program(&released), &home, member));
    for member in MEMBERS {
        until_serving(member).await;
    }
    for (process, member) in processes.iter_mut().zip(MEMBERS) {
        process.terminate();
        assert_eq!(process.ended().await, Some(0));
        *process = start_member(quorate(), &home, member);
        for member in MEMBERS {
            until_serving(member).await;
            check_consul(RELEASE, member).await;
        }
    }
    check_etcd(RELEASE, 1).await;
    assert_eq!(crate::upgrade::format_level(&address(ETCD_PORT, 1)).await, 4);
}
