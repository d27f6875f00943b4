//! The catalog keeps showing true health when space, descriptors or memory are short.

use serde_json::{Value, json};
use testkit::http_client::ask;
use testkit::process::until;
use tokio::net::TcpListener;

use super::dns::look_up;
use super::{Agents, Cap, Client};

async fn set_alarm(agents: &Agents, action: &str) {
    let body = json!({"action": action, "alarm": "NOSPACE", "memberID": "1"}).to_string();
    let address = agents.cluster.client_address(0);
    assert_eq!(ask(&address, "POST", "/v3/maintenance/alarm", &[], &body).await.status, 200);
}

async fn register(client: &Client, name: &str) {
    let service = json!({"Name": name, "Check": {"TTL": "1h", "Status": "passing"}});
    client.put("agent/service/register", service).await;
}

async fn until_none_passes(client: &Client, name: &str) {
    client.until(&format!("health/service/{name}?passing"), "", json!([])).await;
}

#[tokio::test]
async fn results_and_removals_reach_a_full_catalog() {
    let mut agents = Agents::start(1, &[], "").await;
    let client = agents.clients[0].clone();
    for name in ["failed", "gone", "paused", "replaced", "later"] {
        register(&client, name).await;
    }
    client.until("health/service/later?passing", "/0/Service/ID", "later").await;
    set_alarm(&agents, "ACTIVATE").await;
    register(&client, "added").await;
    client
        .put("agent/check/register", json!({"Name": "extra", "TTL": "1h", "Status": "passing"}))
        .await;

    client.put("agent/check/fail/service:failed", "").await;
    client.put("agent/service/deregister/gone", "").await;
    client.put("agent/service/maintenance/paused?enable=1", "").await;
    let replaced = json!({"Name": "replaced", "Check": {"CheckID": "new", "TTL": "1h"}});
    client.put("agent/service/register?replace-existing-checks", replaced).await;
    client.until("health/checks/replaced?filter=CheckID!=new", "", json!([])).await;
    for name in ["failed", "gone", "paused", "replaced", "added"] {
        until_none_passes(&client, name).await;
    }
    assert_eq!(client.get("health/node/m0?filter=CheckID==extra").await, json!([]));

    // Now the node's own registration and the first token need space too.
    agents.cluster.stop(0).await;
    let settings =
        "node_meta { rack = \"a\" }\nacl { enabled = true, tokens { master = \"root\" } }";
    std::fs::write(agents.cluster.directory().join("consul.hcl"), settings).unwrap();
    agents.start_member(0);
    client.until("agent/checks", "/service:failed/Status", "critical").await;
    client.put("agent/check/fail/service:later", "").await;
    until_none_passes(&client, "later").await;

    set_alarm(&agents, "DEACTIVATE").await;
    client.until("health/service/added?passing", "/0/Node/Meta/rack", "a").await;
    client.until("health/node/m0?filter=CheckID==extra", "/0/Status", "passing").await;
    client.with("root").until("acl/token/self", "/SecretID", "root").await;
}

#[tokio::test]
async fn checks_and_releases_add_nothing_to_a_full_database() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    let external = |check: Value| json!({"Node": "n", "Address": "a", "Service": {"Service": "s"}, "Check": check});
    client.put("catalog/register", external(json!({"Name": "c", "Status": "passing"}))).await;
    let mut tagged = json!({"Node": "n", "Address": "a", "Service": {"Service": "t"}, "Check": {"Name": "d", "ServiceID": "t"}});
    client.put("catalog/register", &tagged).await;
    (tagged["Service"]["Tags"], tagged["Check"]) = (json!(["x".repeat(5000)]), Value::Null);
    client.put("catalog/register", tagged).await;
    let session = client.session("").await;
    client.put(&format!("kv/lock?acquire={session}"), "held").await;
    set_alarm(&agents, "ACTIVATE").await;

    let step = |check: Value| json!([{"Check": {"Verb": "set", "Check": check}}]).to_string();
    let release = format!("kv/lock?release={session}");
    for (path, body) in [
        ("txn", step(json!({"Node": "n", "Name": "new"}))),
        ("txn", step(json!({"Node": "n", "Name": "c", "Notes": "longer"}))),
        ("txn", step(json!({"Node": "n", "Name": "d", "ServiceID": "t"}))),
        ("catalog/register", external(json!({"Name": "new"})).to_string()),
        (&release, "longer".to_owned()),
    ] {
        let answer = client.ask("PUT", path, &body).await;
        assert_eq!(
            (answer.status, &*answer.body),
            (500, "mvcc: database space exceeded"),
            "{body}"
        );
    }
    assert_eq!(client.put(&release, "held").await, true);
    let result = json!({"Name": "c", "Status": "critical", "Output": "\u{e9}".repeat(3000)});
    client.put("catalog/register", external(result)).await;
    let stored = client.get("health/node/n").await;
    assert_eq!(
        (&stored[0]["Status"], &stored[0]["Output"]),
        (&json!("critical"), &json!("\u{e9}".repeat(2048)))
    );
}

#[tokio::test]
async fn a_service_that_outgrows_a_request_holds_back_no_other() {
    let tags = json!(["x".repeat(100_000)]);
    let settings = json!({"service": {"name": "big", "tags": tags, "check": {"ttl": "1h"}}});
    let agents = Agents::start(1, &["--max-request-bytes=20000"], &settings.to_string()).await;
    let client = &agents.clients[0];
    let big = json!({"Name": "other", "Tags": tags}).to_string();
    assert_eq!(client.status("PUT", "agent/service/register", &big).await, 413);
    // Raft itself would take this much.
    assert_eq!(client.status("PUT", "kv/big", &"x".repeat(60_000)).await, 413);
    register(client, "web").await;
    client.until("health/service/web?passing", "/0/Service/ID", "web").await;
    client.put("agent/check/fail/service:web", "").await;
    until_none_passes(client, "web").await;
    client.put("agent/service/deregister/web", "").await;
    client.until("catalog/services", "", json!({"consul": []})).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn silent_targets_take_only_the_descriptors_of_checks() {
    let agents = Agents::prepare(1, &[], "");
    // 160 are reserved, and checks get a quarter of the rest.
    let mut member = agents.start_capped(Cap::Files(240));
    agents.until_registered(0).await;
    let (client, target) = (&agents.clients[0], TcpListener::bind("127.0.0.1:0").await.unwrap());
    let url = format!("http://{}/", target.local_addr().unwrap());
    let check = json!({"HTTP": url, "Interval": "1h", "Timeout": "1h", "Status": "passing"});
    client.put("agent/service/register", json!({"Name": "web", "Checks": vec![check; 300]})).await;
    let mut held = Vec::new();
    while held.len() < 20 {
        held.push(target.accept().await.unwrap());
    }
    // All checks are due within 250 ms. After 10 s, the next ones would get their turn.
    let further =
        tokio::time::timeout(std::time::Duration::from_millis(700), target.accept()).await;
    let critical = client.get("health/state/critical").await;
    assert!(further.is_err() || critical.to_string().contains("while other checks wait"));
    client.put("kv/a", "1").await;

    drop((held, further, target));
    until("every check to have run", async || {
        client.get("health/checks/web?filter=Status==passing").await == json!([])
    })
    .await;
    assert!(member.is_running());
}

/// The release that wrote this directory ran out of memory at each start. Its log ends with 3,000
/// checks of a service with 14,000 tags, and the agent's file has 2,100 checks of another.
#[tokio::test]
#[ignore = "slow"]
async fn a_log_and_an_agent_with_tags_times_checks_start_again() {
    let agents = Agents::prepare(1, &[], "");
    let sample = flate2::read::GzDecoder::new(&include_bytes!("tags-times-checks.tar.gz")[..]);
    tar::Archive::new(sample).unpack(agents.cluster.directory()).unwrap();
    let _member = agents.start_capped(Cap::MemoryMib(400));
    let client = &agents.clients[0];
    client.until("catalog/service/w", "/0/ServiceTags/13999", "t9").await;
    assert_eq!(look_up(agents.dns_ports[0], "w.service.consul A").await[0], "NXDOMAIN");

    let is_listed = async |code: &str| {
        until(code, async || {
            look_up(agents.dns_ports[0], "t1.local.service.consul A").await[0] == code
        })
        .await;
    };
    is_listed("NOERROR").await;
    client.put("agent/check/fail/service:local:999", "").await;
    is_listed("NXDOMAIN").await;
    // It may shrink, but not grow.
    let another = json!({"Name": "c", "TTL": "1h", "ServiceID": "local"}).to_string();
    assert_eq!(client.status("PUT", "agent/check/register", &another).await, 413);
    client.put("agent/check/deregister/service:local:999", "").await;
    is_listed("NOERROR").await;
    client.put("catalog/deregister", json!({"Node": "n"})).await;
}
