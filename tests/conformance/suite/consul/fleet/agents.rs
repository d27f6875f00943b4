//! Agents that are no servers.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use testkit::process::until;

use super::{Host, leader_among, three_servers};
use crate::consul::rights::{begin, rest_of};

fn with_web(server: &Host, port: u16) -> String {
    format!(
        "{}leave_on_terminate = false\nservice {{ name = \"web\", port = {port} }}\n",
        server.join()
    )
}

async fn until_instances(host: &Host, count: usize) {
    until(&format!("{count} instances"), async || host.instances("web").await == count).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_silent_host_loses_its_instances_and_its_lock_and_returns() {
    let server = Host::alone("").await;
    let mut agents = [1, 2].map(|port| Host::start(&format!("a{port}"), &with_web(&server, port)));
    until_instances(&server, 2).await;
    let session = agents[0].client.session(r#"{"LockDelay": "0s"}"#).await;
    assert_eq!(agents[0].client.put(&format!("kv/lock?acquire={session}"), "").await, true);
    assert_eq!(server.client.get("session/list").await[0]["Node"], "a1");

    agents[0].process().pause();
    server.until_node_is("a1", "critical").await;
    assert_eq!(agents[1].instances("web").await, 1);
    assert_eq!(agents[1].client.get("kv/lock").await[0]["Session"], Value::Null);
    let members = agents[1].command("members").await.stdout;
    let columns =
        |line: &str| [0, 2, 3].map(|place| line.split_whitespace().nth(place).unwrap()).join(" ");
    assert_eq!(
        Vec::from_iter(members.lines().skip(1).map(columns)),
        ["s alive server", "a1 failed client", "a2 alive client"]
    );

    // The node of a running agent stays, and a removed one returns with its agent.
    for node in ["a1", "a2"] {
        assert_eq!(agents[1].command(&format!("force-leave {node}")).await.status, Some(0));
    }
    assert_eq!(server.client.get("catalog/node/a1").await, Value::Null);
    assert_eq!(server.instances("web").await, 1);
    agents[0].process().resume();
    until_instances(&server, 2).await;

    assert_eq!(agents[0].command("leave").await.stdout, "Graceful leave complete\n");
    assert_eq!(agents[0].process().ended().await, Some(0));
    assert_eq!(server.client.get("catalog/node/a1").await, Value::Null);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_failed_node_is_removed_after_the_reconnect_timeout() {
    let server = Host::alone("reconnect_timeout = \"1s\"").await;
    let mut agent = Host::start("a", &server.join());
    server.until_healthy("a").await;
    agent.kill();
    server.until_node_is("a", "critical").await;
    server.client.until("catalog/node/a", "", Value::Null).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn trouble_among_the_servers_fails_no_host() {
    let mut servers = three_servers("").await;
    let leader = leader_among(&servers).await;
    let mut agent = Host::start("a", &with_web(&servers[leader], 1));
    agent.client.until("health/service/web?passing", "/0/Node/Node", "a").await;
    let session = agent.client.session("{}").await;
    let (waiting, index) = (agent.client.clone(), agent.client.index("kv/k").await);
    let waiting = tokio::spawn(async move {
        // An election ends the query, as it would on a server.
        while waiting.status("GET", &format!("kv/k?index={index}"), "").await != 200 {}
    });

    // The agent was given only this server, which now answers nothing.
    assert_eq!(agent.instances("web").await, 1);
    servers[leader].process().pause();
    until("a write", async || {
        assert_eq!(agent.instances("web").await, 1);
        agent.client.status("PUT", "kv/k", "v").await == 200
    })
    .await;
    waiting.await.unwrap();

    // An outage that is longer than an agent may be silent.
    servers.iter_mut().for_each(Host::kill);
    let began = Instant::now();
    agent.client.put("agent/service/register", json!({"Name": "new"})).await;
    while began.elapsed() < Duration::from_secs(8) {
        assert_eq!(agent.instances("web").await, 1);
        // Sleep (pace): the reads spread over the outage.
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert!(agent.client.ask("GET", "kv/k", "").await.body.starts_with("No known Consul servers"));
    agent.stop().await;
    agent.restart();
    servers
        .iter_mut()
        .enumerate()
        .filter(|(place, _)| *place != leader)
        .for_each(|(_, it)| it.restart());
    agent.client.until("catalog/service/new", "/0/Node", "a").await;
    assert_eq!(agent.client.get(&format!("session/info/{session}")).await[0]["Node"], "a");
}

#[tokio::test]
async fn equal_blocking_queries_share_one_request() {
    let server = Host::alone("").await;
    let agent = Host::start("a", &server.join());
    server.until_healthy("a").await;
    let index = agent.client.index("kv/k").await;
    let mut queries = Vec::new();
    for _ in 0..20 {
        queries.push(begin(&agent.client, &format!("GET kv/k?index={index}"), 0).await);
    }
    // When this query has waited, so have the earlier ones.
    agent.client.index(&format!("kv/other?index={}&wait=500ms", u64::MAX)).await;
    server.client.put("kv/k", "v").await;
    for query in queries {
        let answer = rest_of(query).await;
        assert!(answer.contains(r#""Value":"dg==""#), "{answer}");
    }
    let metrics = agent.client.ask("GET", "agent/metrics?format=prometheus", "").await.body;
    let sent: u64 = metrics
        .lines()
        .find_map(|it| it.strip_prefix("consul_client_rpc "))
        .unwrap()
        .parse()
        .unwrap();
    assert!((2..10).contains(&sent), "{sent} requests");
}

#[tokio::test]
async fn events_watches_aliases_and_maintenance_work_on_an_agent() {
    let server =
        Host::alone("service { name = \"db\", check { id = \"up\", ttl = \"1h\" } }").await;
    let mut agent = Host::start(
        "a",
        &format!(
            r#"{}watches = [{{ type = "event", name = "deploy", args = ["sh", "-c", "cat >> events"] }}]
        check {{ name = "near", alias_node = "s", alias_service = "db", service_id = "web" }}"#,
            with_web(&server, 1)
        ),
    );
    agent
        .client
        .until("agent/checks", "/near/Output", r#"Aliased check "Service 'db' check" failing: "#)
        .await;
    server.client.put("agent/check/pass/up", "").await;
    until_instances(&agent, 1).await;
    agent.client.put("agent/maintenance?enable=true", "").await;
    assert_eq!(server.instances("web").await, 0);

    let file = agent.path("events");
    let events = || std::fs::read_to_string(&file).unwrap_or_default();
    until("the watch", async || !events().is_empty()).await;
    for (filter, payload) in [("service=db", "not"), ("node=^s$", "not"), ("service=web", "yes")] {
        server
            .client
            .put(&format!("event/fire/deploy?{}", filter.replace('^', "%5E")), payload)
            .await;
    }
    until("the event", async || events().contains("eWVz")).await;

    // Neither a restart nor a later service brings old events to the handler.
    agent.restart();
    until("the new watch", async || events().lines().count() == 3).await;
    agent.client.put("agent/service/register", json!({"Name": "db"})).await;
    server.client.until("catalog/node/a", "/Services/db/ID", "db").await;
    server.client.put("event/fire/deploy", "new").await;
    until("the new event", async || events().contains("bmV3")).await;
    assert_eq!(["eWVz", "bm90"].map(|it| events().matches(it).count()), [1, 0], "{}", events());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_copy_of_an_agent_gets_its_node_only_after_that_has_failed() {
    let server = Host::alone("").await;
    let (mut agent, mut copy) = (Host::start("a", &server.join()), Host::prepare("a"));
    server.until_healthy("a").await;
    agent.client.session("{}").await;
    std::fs::create_dir(copy.path("data")).unwrap();
    std::fs::copy(agent.path("data/consul-node"), copy.path("data/consul-node")).unwrap();
    copy.start_with(&format!("{}advertise_addr = \"127.0.0.2\"", server.join()));
    copy.until_logged("has the node name").await;
    copy.stop().await;
    assert_eq!(server.client.get("catalog/node/a").await["Node"]["Address"], "127.0.0.1");

    copy.restart();
    agent.kill();
    server.client.until("catalog/node/a", "/Node/Address", "127.0.0.2").await;
    assert_eq!(server.client.get("session/list").await, json!([]));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_ttl_expires_while_its_agent_is_down() {
    let server = Host::alone("").await;
    let with_ttl = |ttl: &str| {
        let check =
            |id, ttl| format!("check {{ name = {id:?}, ttl = {ttl:?}, status = \"passing\" }}\n");
        server.join() + &check("brief", ttl) + &check("long", "1h")
    };
    let mut agent = Host::start("a", &with_ttl("1h"));
    server.client.until("health/node/a", "/2/Status", "passing").await;
    agent.kill();
    server.client.until("health/state/critical", "/0/CheckID", "serfHealth").await;

    // The first result after the start goes to the catalog together with this new service.
    agent.start_with(&(with_ttl("7s") + "service { name = \"new\" }"));
    server.client.until("catalog/service/new", "/0/Node", "a").await;
    let critical = server.client.get("health/state/critical").await;
    assert_eq!((&critical[0]["CheckID"], &critical[1]), (&json!("brief"), &Value::Null));
}

#[tokio::test]
async fn an_agent_without_its_token_gets_a_new_version_and_a_sidecar_into_the_catalog() {
    let server = Host::alone(crate::consul::DENY).await;
    let acl = r#"acl { enabled = true, tokens { agent = "root", dns = "root" } }"#;
    let agent = Host::start("a", &(server.join() + acl));
    agent.until_healthy("a").await;
    agent.client.put("agent/token/agent", json!({"Token": "expired"})).await;
    // The node as an earlier release has registered it.
    let mut node = server.client.get("catalog/node/a").await["Node"].take();
    node["NodeMeta"] = json!({"consul-network-segment": ""});
    server.client.put("catalog/register", &node).await;
    agent.client.put("agent/reload", "").await;
    server.client.until("catalog/node/a", "/Node/Meta", node["Meta"].take()).await;

    let sidecar = json!({"Check": {"TTL": "1h", "Status": "passing"}});
    let web = json!({"Name": "web", "Connect": {"SidecarService": sidecar}});
    agent.client.put("agent/service/register", web).await;
    agent.client.until("health/connect/web", "/0/Service/Port", 21000).await;
    let records = super::look_up(agent.dns, "web.connect.consul SRV").await.concat();
    assert!(records.contains("21000 a.node"), "{records}");
}
