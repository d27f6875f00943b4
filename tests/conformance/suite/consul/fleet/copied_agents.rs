//! Client agents whose `retry_join` leads to servers that they do not remember.

use testkit::process::{quorate, run, until};

use super::Host;
use super::moves::{copy_of, until_remembered};

const ALONE: &str = "server = true, bootstrap = true\n";

async fn until_refused(agent: &Host, cause: &str) {
    until(cause, async || {
        let answer = agent.client.ask("PUT", "kv/stray", "v").await;
        assert_ne!(answer.status, 200, "the agent has chosen a cluster");
        answer.body.contains(cause) && answer.body.contains("quorate copy separate")
    })
    .await;
}

async fn until_serving(agent: &Host) {
    agent.client.until("agent/self", "/Config/Server", false).await;
}

#[tokio::test]
async fn a_copy_with_other_join_addresses_writes_to_no_cluster_until_it_is_separated() {
    let (production, mut staging) = (Host::alone("").await, Host::prepare("x"));
    let mut original = Host::start("a", &production.join());
    until_remembered(&original, &production).await;
    original.kill();
    let mut copy = copy_of(&original, "a").await;
    copy.start_with(&staging.join());
    until_serving(&copy).await;
    until_refused(&copy, "retry_join is new").await;
    until_refused(&copy, &production.address()).await;
    staging.start_with(ALONE);
    until_refused(&copy, "remembers another cluster").await;

    copy.kill();
    let mut separate = quorate();
    separate.args(["copy", "separate", "--name=a", "--data-dir"]).arg(copy.path("data"));
    separate.arg(format!("--initial-cluster=x=http://{}", staging.address()));
    assert_eq!(run(separate).await.status, Some(0));
    copy.restart();
    copy.client.until("status/leader", "", staging.address()).await;
}

#[tokio::test]
async fn an_outdated_join_address_matters_only_once_another_cluster_answers_there() {
    let (mut production, mut other) = (Host::alone("").await, Host::prepare("x"));
    let mut agent = Host::start("a", &other.join());
    until_serving(&agent).await;
    let join = format!("join {}", production.address());
    assert_eq!(agent.command(&join).await.status, Some(0));
    until_remembered(&agent, &production).await;
    agent.restart();
    agent.client.until("status/leader", "", production.address()).await;

    other.start_with(ALONE);
    other.until_healthy("x").await;
    agent.restart();
    until_serving(&agent).await;
    until_refused(&agent, "remembers another cluster").await;
    let join_other = format!("join {}", other.address());
    assert_eq!(agent.command(&join_other).await.status, Some(1), "it would not move");
    assert_eq!(agent.command(&join).await.status, Some(0));
    agent.client.until("status/leader", "", production.address()).await;
    assert_eq!(agent.command(&join_other).await.status, Some(1), "it would not move");

    // An outage does not undo that decision.
    production.kill();
    until("the refusal", async || {
        let answer = agent.client.ask("PUT", "kv/stray", "v").await;
        assert_ne!(answer.status, 200, "the agent has moved");
        answer.body.contains("a join address leads to another cluster")
    })
    .await;
    production.restart();
    agent.client.until("status/leader", "", production.address()).await;
}

#[tokio::test]
async fn an_agent_stays_with_servers_that_have_no_leader() {
    let first = Host::alone("").await;
    let mut second = Host::start("s2", &format!("server = true\n{}", first.join()));
    first.until_voters(&[&first, &second]).await;
    // An agent skips the join addresses on the hosts of its servers.
    let mut other = Host::prepare("x");
    let address = format!("127.0.0.2:{}", other.peer_port);
    let settings = format!("retry_join = [{:?}, {address:?}]", first.address());
    let agent = Host::start("a", &settings);
    until_remembered(&agent, &second).await;
    std::fs::write(other.path("settings.hcl"), ALONE).unwrap();
    other.restart_with_flags(&["-bind", "127.0.0.2"]);
    other.until_healthy("x").await;

    second.kill();
    agent.until_logged("a join address leads to another cluster").await;
    second.restart();
    until("a write", async || agent.client.status("PUT", "kv/k", "v").await == 200).await;
    assert_eq!(first.client.status("GET", "kv/k", "").await, 200);
    assert_eq!(other.client.status("GET", "kv/k", "").await, 404);
}
