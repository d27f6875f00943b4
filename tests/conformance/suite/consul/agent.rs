//! The agent's registrations and checks, and the health of nodes.

use serde_json::json;
use testkit::process::{free_port, until};

use super::Agents;

/// Answers every request with status 429. Returns its address.
async fn overloaded_server() -> std::net::SocketAddr {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let pages = axum::Router::new().fallback(async || axum::http::StatusCode::TOO_MANY_REQUESTS);
    tokio::spawn(async { axum::serve(listener, pages).await });
    address
}

#[tokio::test]
async fn every_kind_of_check_reaches_the_catalog() {
    let agents = Agents::start(1, &[], "enable_script_checks = true").await;
    let (client, closed) = (&agents.clients[0], format!("127.0.0.1:{}", free_port()));
    let (own, etcd) = (&client.address, agents.cluster.client_address(0));
    let busy = overloaded_server().await;
    client.put("kv/page", "<b>up</b>").await;
    let script = |line: &str| json!({"Args": ["sh", "-c", line], "Timeout": "2s"});
    let checks = [
        (
            json!({"HTTP": format!("http://{own}/v1/kv//page?raw")}),
            "passing",
            "200 OK Output: <b>up</b>",
        ),
        (
            json!({"HTTP": format!("http://{own}/v1/kv//page"), "DisableRedirects": true}),
            "critical",
            "301",
        ),
        (
            json!({"HTTP": format!("http://u:secret@{own}/v1/kv/sent"), "Method": "PUT", "Body": "b"}),
            "passing",
            "PUT http://127.",
        ),
        (json!({"HTTP": format!("http://{busy}")}), "warning", "429"),
        (json!({"HTTP": format!("http://{closed}")}), "critical", "refused"),
        (json!({"TCP": own}), "passing", "Success"),
        (json!({"TCP": closed}), "critical", "refused"),
        (json!({"GRPC": etcd}), "passing", "success"),
        (json!({"GRPC": format!("{etcd}/other")}), "critical", "not"),
        (script("echo fine"), "passing", "fine"),
        (script("echo poor >&2; exit 1"), "warning", "poor"),
        (script("echo bad; exit 2"), "critical", "bad"),
        (script("tail -f /dev/null"), "critical", "timed out"),
    ];
    for (number, (mut check, status, _)) in checks.clone().into_iter().enumerate() {
        check["Name"] = format!("c{number}").into();
        check["Interval"] = "1s".into();
        check["Status"] = if status == "passing" { "critical" } else { "passing" }.into();
        client.put("agent/check/register", check).await;
    }
    for (number, (_, status, output)) in checks.into_iter().enumerate() {
        let path = format!("health/node/m0?filter=CheckID==c{number}");
        client.until(&path, "/0/Status", status).await;
        let found = client.get(&path).await[0]["Output"].to_string();
        assert!(found.contains(output), "c{number}: {found}");
    }
    assert_eq!(client.ask("GET", "kv/sent?raw", "").await.body, "b");
}

#[tokio::test]
async fn an_expired_ttl_ends_sessions_and_then_the_service() {
    let agents = Agents::start(1, &[], "check_deregister_interval_min = \"1s\"").await;
    let client = &agents.clients[0];
    let check =
        |ttl| json!({"TTL": ttl, "Status": "passing", "DeregisterCriticalServiceAfter": "1s"});
    client.put("agent/service/register", json!({"Name": "web", "Check": check("1h")})).await;
    let session = client.session(r#"{"ServiceChecks": [{"ID": "service:web"}]}"#).await;
    client.put("agent/service/register", json!({"Name": "web", "Check": check("100ms")})).await;
    client.until(&format!("session/info/{session}"), "", json!([])).await;
    client.until("catalog/service/web", "", json!([])).await;
    assert_eq!(client.get("agent/services").await, json!({}));
}

#[tokio::test]
async fn registrations_results_and_sessions_survive_kill_9() {
    let mut agents = Agents::start(1, &[], "service { name = \"old\" }").await;
    let client = agents.clients[0].clone();
    client.put("agent/service/register", json!({"Name": "web", "Check": {"TTL": "1h"}})).await;
    client.put("agent/check/pass/service:web?note=ok", "").await;
    client.put("agent/service/register", json!({"Name": "gone"})).await;
    client.put("agent/service/deregister/gone", "").await;
    let session = client.session(r#"{"Checks": ["service:web"]}"#).await;
    // Only the agent's own services belong to its node.
    client
        .put(
            "catalog/register",
            json!({"Node": "m0", "Address": "x", "Service": {"Service": "stray"}}),
        )
        .await;
    let settings = agents.cluster.directory().join("consul.hcl");
    std::fs::write(&settings, "service { name = \"new\" }").unwrap();

    agents.cluster.kill(0);
    agents.start_member(0);
    client.until("catalog/services", "", json!({"consul": [], "new": [], "web": []})).await;
    assert_eq!(client.get("agent/checks").await["service:web"]["Output"], "ok");
    assert_eq!(client.get(&format!("session/info/{session}")).await[0]["ID"], session);
    assert_eq!(client.get("catalog/nodes").await[0]["Address"], "127.0.0.1");

    std::fs::write(&settings, "service { name = }").unwrap();
    assert!(client.ask("PUT", "agent/reload", "").await.body.contains("consul.hcl: line 1"));
    std::fs::write(&settings, "service { name = \"newer\" }").unwrap();
    client.put("agent/reload", "").await;
    client.until("catalog/services", "", json!({"consul": [], "newer": [], "web": []})).await;
}

#[tokio::test]
async fn a_registration_that_cannot_be_stored_is_refused() {
    let agents = Agents::start(1, &[], "").await;
    let (client, blocked) =
        (&agents.clients[0], agents.cluster.data_directory(0).join("consul-agent.new"));
    // Every write to this device fails for lack of space.
    std::os::unix::fs::symlink("/dev/full", &blocked).unwrap();
    let answer = client.ask("PUT", "agent/service/register", r#"{"Name": "web"}"#).await;
    assert!(answer.status == 500 && answer.body.contains("No space left"), "{answer:?}");
    assert_eq!(client.get("agent/services").await, json!({}));
    std::fs::remove_file(blocked).unwrap();
    client.put("agent/service/register", json!({"Name": "web"})).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_health_of_a_node_follows_its_member() {
    let mut agents = Agents::start(3, &[], "").await;
    let dead = agents.cluster.leader().await;
    let (client, node) = (agents.clients[(dead + 1) % 3].clone(), format!("m{dead}"));
    agents.clients[dead].put("agent/service/register", json!({"Name": "web"})).await;
    let session = agents.clients[dead].session("").await;
    client.until("health/service/web?passing", "/0/Node/Node", &*node).await;

    agents.cluster.kill(dead);
    client.until("health/service/web?passing", "", json!([])).await;
    assert_eq!(client.get(&format!("session/info/{session}")).await, json!([]));
    assert_eq!(client.get("agent/members").await[dead]["Status"], 4);
    assert_eq!(client.status("GET", "operator/autopilot/health", "").await, 429);

    agents.start_member(dead);
    client.until("health/service/web?passing", "/0/Node/Node", &*node).await;
    client.until("operator/autopilot/health", "/FailureTolerance", 1).await;

    agents.cluster.kill(dead);
    let remove = format!("operator/raft/peer?address={}", agents.cluster.peer_address(dead));
    until("the removal", async || client.status("DELETE", &remove, "").await == 200).await;
    client.until(&format!("catalog/node/{node}"), "", json!(null)).await;
}

#[tokio::test]
async fn an_https_check_verifies_the_certificate_unless_it_is_asked_not_to() {
    let mut agents = Agents::prepare(1, &["--auto-tls"], "");
    let (client, secure) =
        (agents.clients[0].clone(), format!("https://127.0.0.1:{}", free_port()));
    agents
        .cluster
        .start_member_with(0, &[format!("--consul-http-addr={},{secure}", client.address)]);
    agents.until_registered(0).await;
    for (name, skips, first, last) in
        [("a", true, "critical", "passing"), ("b", false, "passing", "critical")]
    {
        let check = json!({"Name": name, "HTTP": format!("{secure}/v1/status/peers"), "TLSSkipVerify": skips, "Interval": "1s", "Status": first});
        client.put("agent/check/register", check).await;
        client.until("agent/checks", &format!("/{name}/Status"), last).await;
    }
}

#[tokio::test]
async fn a_second_member_with_the_same_node_name_is_reported_and_changes_nothing() {
    let mut agents = Agents::prepare(2, &[], "node_name = \"m0\"");
    agents.start_member(0);
    agents.cluster.start_member(1);
    agents.until_registered(0).await;
    let node = agents.clients[0].get("catalog/node/m0").await;
    agents.cluster.stop(1).await;
    agents.start_member(1);
    until("the warning", async || agents.cluster.log(1).contains("give each its own node_name"))
        .await;
    assert_eq!(agents.clients[0].get("catalog/node/m0").await, node);
}
