//! Settings that limit access or the age of answers.

use serde_json::json;
use testkit::http_client::get;
use testkit::process::until;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use super::super::Agents;
use super::super::dns::look_up;
use super::protection::KEY;
use super::{Host, three_servers};

async fn code(port: u16, node: &str) -> String {
    look_up(port, &format!("{node}.node.consul A")).await.swap_remove(0)
}

#[tokio::test]
async fn agents_and_peers_outside_the_allowed_networks_stay_out() {
    // All callers have the address 127.0.0.1.
    let settings = r#"advertise_addr = "127.0.0.2", serf_lan_allowed_cidrs = ["127.0.0.2/32"]"#;
    let server = Host::alone(settings).await;
    let agent = Host::start("a", &server.join());
    agent.until_logged("does not admit 127.0.0.1").await;
    let mut peer = TcpStream::connect(server.address()).await.unwrap();
    peer.write_all(b"GET /members HTTP/1.0\r\n\r\n").await.unwrap();
    server.until_logged("rejected a peer outside serf_lan_allowed_cidrs").await;
    assert_eq!(server.client.get("catalog/nodes").await.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn an_agent_calls_no_server_outside_its_allowed_networks() {
    let server = Host::alone("").await;
    let settings = r#"advertise_addr = "127.0.0.2", serf_lan_allowed_cidrs = ["127.0.0.2/32"]"#;
    let agent = Host::start("a", &format!("{}{settings}", server.join()));
    agent.until_logged("does not call 127.0.0.1").await;
    assert_eq!(server.client.get("catalog/nodes").await.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn an_agent_repeats_no_answer_beyond_max_stale() {
    let mut server = Host::alone("").await;
    let [strict, lenient] = [("a", "1ms"), ("b", "1h")].map(|(name, age)| {
        Host::start(name, &format!("dns_config {{ max_stale = {age:?} }}\n{}", server.join()))
    });
    for (agent, name) in [(&strict, "a"), (&lenient, "b")] {
        agent.until_healthy(name).await;
        until("an answer", async || code(agent.dns, "s").await == "NOERROR").await;
    }
    server.kill();
    assert_eq!(code(lenient.dns, "s").await, "NOERROR");
    assert_eq!(code(strict.dns, "s").await, "SERVFAIL");
}

#[tokio::test]
async fn a_server_without_a_leader_answers_only_within_the_stated_ages() {
    let settings =
        r#"discovery_max_stale = "1h" dns_config { allow_stale = true, max_stale = "1ms" }"#;
    let mut agents = Agents::start(2, &[], settings).await;
    let port = agents.dns_ports[0];
    until("an answer", async || code(port, "m0").await == "NOERROR").await;
    agents.cluster.kill(1);
    until("a failure", async || code(port, "m0").await == "SERVFAIL").await;
    assert_eq!(agents.clients[0].status("GET", "catalog/nodes", "").await, 200);
}

#[tokio::test]
#[ignore = "slow"]
async fn data_of_unknown_age_displaces_no_copy_and_is_read_through_a_leader() {
    let mut servers = three_servers("").await;
    let settings =
        r#"discovery_max_stale = "1h" dns_config { allow_stale = true, max_stale = "1h" }"#;
    let agent = Host::start("a", &format!("{}{settings}", servers[0].join()));
    agent.until_healthy("a").await;
    until("an answer", async || code(agent.dns, "s0").await == "NOERROR").await;
    servers.iter_mut().for_each(Host::kill);
    servers[0].restart();
    let stale = async || agent.client.ask("GET", "catalog/nodes?stale", "").await;
    until("the restarted server", async || stale().await.status == 200).await;
    assert_eq!(stale().await.header("x-consul-lastcontact"), Some("9223372036854"));
    assert_eq!(code(agent.dns, "s0").await, "NOERROR");

    servers[1].restart();
    let answer = agent.client.ask("GET", "catalog/nodes", "").await;
    assert_eq!(answer.status, 200, "{}", answer.body);
}

#[tokio::test]
async fn the_page_can_be_turned_off_and_nothing_shows_a_secret() {
    const SECRET: &str = "planted-secret";
    let server = Host::alone(&format!(
        "{KEY}log_level = \"debug\" ui_config {{ enabled = false }}
         acl {{ tokens {{ agent = {SECRET:?}, replication = {SECRET:?} }} }}
         auto_config {{ intro_token = {SECRET:?} }} snapshot_agent {{ token = {SECRET:?} }}"
    ))
    .await;
    assert_eq!(get(&server.client.address, "/ui/").await.status, 404);
    let shown = json!([server.client.get("agent/self").await, server.log()]).to_string();
    assert!(shown.contains("acl.tokens.replication"), "{shown}");
    let key = KEY.split('"').nth(1).unwrap();
    assert!(!shown.contains(SECRET) && !shown.contains(key), "{shown}");
}
