//! A mesh of release 0.4.0 keeps carrying TCP, also beside upgraded servers and agents.

use serde_json::json;
use testkit::process::{quorate, run, until};

use super::harness::{agent_settings, named_program, set_intention};
use super::web::{Connection, application, caller, declare, instance, until_outcome};
use crate::consul::fleet::Host;
use crate::consul::upgrade::{MESH_LEVEL, released_cluster, released_level, restart};
use crate::upgrade::{format_level, released};

const RESOLVER: &str = r#"{"Kind": "service-resolver", "Name": "web"}"#;
const SPLITTER: &str =
    r#"{"Kind": "service-splitter", "Name": "web", "Splits": [{"Weight": 100}]}"#;

#[tokio::test]
#[ignore = "needs the program of an earlier build: cargo xtask upgrade"]
async fn routing_waits_for_all_servers_and_http_for_a_command() {
    if released_level() != MESH_LEVEL {
        return;
    }
    let mut agents = released_cluster(3, 2).await;
    let root = agents.clients[0].with("root");
    root.get("agent/connect/ca/leaf/web").await;
    root.put("config", json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"}))
        .await;
    let proxy = json!({"DestinationServiceName": "api", "Config": {"protocol": "grpc"}});
    root.put(
        "agent/service/register",
        json!({"Kind": "connect-proxy", "Name": "p", "Port": 1, "Proxy": proxy}),
    )
    .await;
    for (path, body) in [("config", RESOLVER), ("connect/http", r#"{"Enabled": true}"#)] {
        let refusal = root.ask("PUT", path, body).await.body;
        assert!(refusal.contains("format level 6"), "{refusal}");
    }

    restart(&mut agents, 2, None).await;
    root.put("config", json!({"Kind": "service-defaults", "Name": "new", "Protocol": "http"}))
        .await;
    assert!(root.ask("PUT", "config", SPLITTER).await.body.contains("connect http -enable"));
    assert_eq!(format_level(&agents.cluster, 0).await, Some(5));
    assert_eq!(
        root.get("connect/http").await,
        json!({"Enabled": false, "Services": ["api", "new", "web"]})
    );
    let findings = async || {
        let mut doctor = quorate();
        doctor.args(["doctor", "--endpoints", &agents.cluster.client_address(0)]);
        run(doctor).await.stdout
    };
    until("the count", async || findings().await.contains("HTTP protocol: 3 that only")).await;
    let policy = root
        .put("acl/policy", json!({"Name": "p", "Rules": r#"service "web" { policy = "read" }"#}))
        .await;
    root.put(
        "acl/token/00000000-0000-0000-0000-000000000002",
        json!({"Policies": [{"ID": policy["ID"]}]}),
    )
    .await;
    until("the resolver", async || root.status("PUT", "config", RESOLVER).await == 200).await;
    until("the public name", async || findings().await.contains("HTTP protocol: web, 2 that only"))
        .await;

    assert_eq!(agents.clients[0].status("PUT", "connect/http", r#"{"Enabled": true}"#).await, 403);
    root.put("connect/http", json!({"Enabled": true})).await;
    root.put("config", SPLITTER).await;
    until("no finding", async || !findings().await.contains("HTTP protocol")).await;
    assert!(
        root.ask("PUT", "connect/http", r#"{"Enabled": false}"#).await.body.contains("needs HTTP")
    );
}

#[tokio::test]
#[ignore = "needs the program of an earlier build: cargo xtask upgrade"]
async fn no_entry_enables_http_in_an_upgraded_mesh() {
    if released_level() != MESH_LEVEL {
        return;
    }
    let mut agents = released_cluster(1, 0).await;
    let root = agents.clients[0].with("root");
    root.get("agent/connect/ca/leaf/web").await;
    restart(&mut agents, 0, None).await;
    for protocol in ["tcp", "http"] {
        root.put(
            "config",
            json!({"Kind": "service-defaults", "Name": "web", "Protocol": protocol}),
        )
        .await;
        assert_eq!(format_level(&agents.cluster, 0).await, Some(5));
        assert_eq!(root.get("connect/http").await["Enabled"], false);
    }
}

#[tokio::test]
#[ignore = "needs Envoy, and the program of an earlier build: cargo xtask upgrade"]
async fn old_and_new_agents_call_each_other() {
    if released_level() != MESH_LEVEL || named_program("QUORATE_TEST_ENVOY").is_none() {
        return;
    }
    let mut server = Host::start_program(
        &released(),
        "s",
        &format!("server = true, bootstrap = true\n{}", agent_settings()),
    );
    server.until_healthy("s").await;
    let settings = server.join() + &agent_settings();
    let (old, new) =
        (Host::start_program(&released(), "old", &settings), Host::start("new", &settings));
    old.until_healthy("old").await;
    new.until_healthy("new").await;
    set_intention(&server, "*", "*", "allow").await;
    let (mut proxies, mut ports) = (Vec::new(), Vec::new());
    for (name, host, other) in [("fresh", &new, &old), ("stale", &old, &new)] {
        declare(&server, name, "http").await;
        proxies.push(instance(host, name, application(name).await, json!({})).await);
        let (proxy, port) = caller(other, "app", name).await;
        until_outcome(port, "/", name).await;
        proxies.push(proxy);
        ports.push(port);
    }
    let is_http = async |port| {
        Connection::open(port).await.unwrap().get("/").await.body.contains("x-request-id")
    };

    server.stop().await;
    server.upgrade();
    server.until_healthy("s").await;
    assert!(!is_http(ports[0]).await && !is_http(ports[1]).await);
    assert!(server.command("connect http -enable").await.stdout.contains("as HTTP"));
    for port in &ports {
        until("HTTP at the new end", async || is_http(*port).await).await;
    }

    // An old agent would refuse to serve a proxy with this key.
    server
        .client
        .put(
            "config",
            json!({"Kind": "proxy-defaults", "Config": {"envoy_listener_tracing_json": "{}"}}),
        )
        .await;
    let (_late, port) = caller(&old, "late", "fresh").await;
    until_outcome(port, "/", "fresh").await;
    set_intention(&server, "late", "fresh", "deny").await;
    until_outcome(port, "/", "403").await;
}
