//! Snapshots, backups, lost disks, and data of the first build with Consul's API.

use serde_json::json;
use testkit::process::{quorate, run};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Agents, Client};

/// A request with a binary body or answer. Returns the status line and the body.
async fn transfer(client: &Client, method: &str, body: &[u8]) -> (String, Vec<u8>) {
    let head = format!(
        "{method} /v1/snapshot HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let (mut stream, mut answer) = (TcpStream::connect(&client.address).await.unwrap(), Vec::new());
    stream.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
    stream.read_to_end(&mut answer).await.unwrap();
    let body = answer.split_off(answer.windows(4).position(|it| it == b"\r\n\r\n").unwrap() + 4);
    (String::from_utf8_lossy(&answer[9..12]).into_owned(), body)
}

#[tokio::test]
#[ignore = "slow"]
async fn a_snapshot_restores_keys_and_locks_in_another_cluster() {
    let (old, new) = tokio::join!(Agents::start(1, &[], ""), Agents::start(3, &[], ""));
    let (source, target) = (&old.clients[0], &new.clients[1]);
    // Larger than a request may be.
    let value = "v".repeat(500_000);
    for number in 0..4 {
        source.put(&format!("kv/big/{number}"), &value).await;
    }
    source.put("catalog/register", json!({"Node": "db", "Address": "10.0.0.1"})).await;
    let session = source.session(r#"{"Node": "db", "Checks": []}"#).await;
    source.put(&format!("kv/lock?acquire={session}"), "").await;
    let (_, mut archive) = transfer(source, "GET", b"").await;
    let mut files = tar::Archive::new(flate2::read::GzDecoder::new(&archive[..]));
    let meta = files.entries().unwrap().next().unwrap().unwrap();
    let meta: serde_json::Value = serde_json::from_reader(meta).unwrap();
    assert_eq!(meta["Version"], 1000, "Consul takes versions 0 and 1, and crashes on our state");
    drop(files);
    for number in 0..100 {
        source.put("kv/lost", number).await;
    }
    let lost_index = source.index("kv/?keys").await;
    target.put("kv/newer", "").await;
    let index = target.index("kv/?keys").await;

    archive[100] ^= 1;
    assert_eq!(transfer(target, "PUT", &archive).await.0, "500");
    assert_eq!(target.get("kv/?keys").await, json!(["newer"]));
    archive[100] ^= 1;
    assert_eq!(transfer(target, "PUT", &archive).await.0, "200");

    let other = &new.clients[2];
    assert_eq!(other.get("kv/?keys&separator=/").await, json!(["big/", "lock"]));
    assert_eq!(other.ask("GET", "kv/big/3?raw", "").await.body, value);
    assert_eq!(other.get("kv/lock").await[0]["Session"], session);
    assert!(other.index("kv/?keys").await > index.max(lost_index));
    // Every agent registers its node again.
    for index in 0..3 {
        new.until_registered(index).await;
    }
}

#[tokio::test]
async fn a_member_that_lost_its_disk_gets_the_registry_back() {
    let mut agents = Agents::start(3, &[], "").await;
    agents.clients[2].put("kv/a", "1").await;
    agents.cluster.kill(2);
    std::fs::remove_dir_all(agents.cluster.data_directory(2)).unwrap();
    agents.start_member(2);
    agents.clients[2].until("kv/a?stale", "/0/Value", "MQ==").await;
    agents.until_registered(2).await;
}

#[tokio::test]
async fn a_backup_of_etcd_contains_the_registry() {
    let mut agents = Agents::start(1, &[], "").await;
    let (client, backup) =
        (agents.clients[0].clone(), agents.cluster.directory().join("backup.db"));
    client.put("kv/a", "1").await;
    let mut save = quorate();
    save.args(["snapshot", "save", "--endpoints", &agents.cluster.client_url(0)]).arg(&backup);
    assert_eq!(run(save).await.status, Some(0));
    client.put("kv/a", "2").await;
    let lost_index = client.index("kv/a").await;
    agents.cluster.kill(0);

    let (directory, url) = (agents.cluster.data_directory(0), agents.cluster.peer_url(0));
    std::fs::remove_dir_all(&directory).unwrap();
    let mut restore = quorate();
    restore.args(["snapshot", "restore", "--name=m0", "--initial-advertise-peer-urls", &url]);
    restore
        .args(["--initial-cluster", &format!("m0={url}"), "--data-dir"])
        .arg(directory)
        .arg(backup);
    assert_eq!(run(restore).await.status, Some(0));
    agents.start_member(0);
    client.until("kv/a", "/0/Value", "MQ==").await;
    assert!(client.index("kv/a").await > lost_index);
}

/// The store has one row of each kind, and the log has further commands.
#[tokio::test]
async fn the_data_of_format_level_3_opens() {
    let mut agents = Agents::prepare(1, &["--consul-kv-prefix=c/"], "acl { enabled = true }");
    let sample = flate2::read::GzDecoder::new(&include_bytes!("level-3.tar.gz")[..]);
    tar::Archive::new(sample).unpack(agents.cluster.directory()).unwrap();
    agents.start_member(0);
    let client = agents.clients[0].with("root");
    client.until("kv/?keys", "", json!(["in-log", "lock", "stored"])).await;
    assert_eq!(client.get("kv/stored").await[0]["Flags"], 7);
    assert_eq!(
        client.get("kv/lock").await[0]["Session"],
        client.get("session/list").await[0]["ID"]
    );
    assert_eq!(client.get("health/service/db").await[0]["Checks"][0]["Status"], "warning");
    assert_eq!(client.get("agent/checks").await["service:web"]["Status"], "passing");
    assert_eq!(client.get("acl/policy/name/app").await["Rules"], "operator = \"read\"");
    assert_eq!(agents.cluster.get(0, "c/stored").await.unwrap(), Some(b"1".to_vec()));
}

#[tokio::test]
async fn a_refused_request_keeps_the_format_level() {
    let mut agents = Agents::prepare(1, &[], "acl { enabled = true }");
    let sample = flate2::read::GzDecoder::new(&include_bytes!("level-3.tar.gz")[..]);
    tar::Archive::new(sample).unpack(agents.cluster.directory()).unwrap();
    agents.start_member(0);
    let client = agents.clients[0].with("root");
    client.until("kv/stored", "/0/Flags", 7).await;
    let level = async || crate::upgrade::format_level(&agents.cluster.client_address(0)).await;
    let query = json!({"Name": "q", "Service": {"Service": "web", "Connect": true}}).to_string();
    let unknown = "query/11111111-2222-3333-4444-555555555555";
    assert!(client.ask("PUT", unknown, &query).await.body.contains("non-existent"));
    assert_eq!(level().await, 3);

    let alarm = async |action: &str| {
        let body = json!({"action": action, "memberID": 9, "alarm": "NOSPACE"}).to_string();
        let address = agents.cluster.client_address(0);
        let answer =
            testkit::http_client::ask(&address, "POST", "/v3/maintenance/alarm", &[], &body);
        assert_eq!(answer.await.status, 200);
    };
    alarm("ACTIVATE").await;
    assert_ne!(client.status("POST", "query", &query).await, 200);
    assert_ne!(client.status("GET", "agent/connect/ca/leaf/web", "").await, 200);
    alarm("DEACTIVATE").await;
    assert_eq!(level().await, 3);
    client.until("agent/connect/ca/leaf/web", "/Service", "web").await;
    assert!(level().await > 3);
}
