//! The server with `bootstrap` loses its disk while all are down, and starts first.

use testkit::process::{free_port, quorate, run, until};

use super::Host;
use super::protection::KEY;

async fn until_written(host: &Host, path: &str, body: &str) {
    host.client.until("agent/self", "/Config/Server", true).await;
    until("a write", async || host.client.status("PUT", path, body).await == 200).await;
}

/// All servers are down.
async fn without_first_disk(settings: &str) -> [Host; 3] {
    let first = Host::start("s1", &format!("server = true, bootstrap = true\n{settings}"));
    let joining = format!("server = true\n{}{settings}", first.join());
    let mut servers = [first, Host::start("s2", &joining), Host::start("s3", &joining)];
    for server in &servers {
        server.until_voters(&servers.each_ref()).await;
    }
    until_written(&servers[0], "kv/first", "v").await;
    servers.iter_mut().for_each(Host::kill);
    std::fs::remove_dir_all(servers[0].path("data")).expect("it has run");
    servers
}

/// The first server serves a second cluster. The others are down.
async fn refounded(settings: &str) -> [Host; 3] {
    let mut servers = without_first_disk(settings).await;
    servers[0].restart();
    servers[0].until_healthy("s1").await;
    servers
}

#[tokio::test]
#[ignore = "slow"]
async fn a_second_founding_at_a_new_address_raises_the_alarm() {
    let mut servers = without_first_disk("").await;
    servers[0].peer_port = free_port();
    servers[0].restart();
    servers[0].until_healthy("s1").await;
    let joining = format!("server = true\n{}", servers[0].join());
    for server in &mut servers[1..] {
        server.start_with(&joining);
    }
    for server in &servers {
        server.until_logged("met a second cluster").await;
    }
    servers[1].client.until("kv/first", "/0/Value", "dg==").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_server_that_has_only_registered_itself_joins_the_first_cluster() {
    let mut servers = refounded(KEY).await;
    until_written(&servers[0], "agent/service/register", r#"{"Name":"web"}"#).await;
    servers[0].client.get("agent/connect/ca/leaf/web").await;
    servers[1..].iter_mut().for_each(Host::restart);
    servers[0].client.until("kv/first", "/0/Value", "dg==").await;
    servers[1].client.until("catalog/service/web", "/0/Node", "s1").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_write_to_keys_or_catalog_needs_the_operator() {
    for (path, body) in [("kv/second", "v"), ("catalog/register", r#"{"Node":"n","Address":"a"}"#)]
    {
        let mut servers = refounded("").await;
        until_written(&servers[0], path, body).await;
        servers[1..].iter_mut().for_each(Host::restart);
        assert_eq!(servers[0].server.ended().await, Some(1));
        let mut join = quorate();
        join.args(["split", "join", "--data-dir"]).arg(servers[0].path("data"));
        assert_eq!(run(join).await.status, Some(0));
        servers[0].restart();
        servers[0].client.until("kv/first", "/0/Value", "dg==").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_quorum_without_the_key_stops_nothing() {
    let mut servers = without_first_disk(KEY).await;
    let founding = |key: &str| format!("server = true, bootstrap = true\n{key}");
    servers[0].start_with(&founding(&KEY.replace("MDEy", "MTEy")));
    until_written(&servers[0], "kv/second", "v").await;
    servers[1..].iter_mut().for_each(Host::restart);
    until_written(&servers[1], "kv/later", "v").await;
    // This server calls only after the others have a quorum.
    servers[2].restart();
    until_written(&servers[2], "kv/later", "v").await;
    servers[2].until_logged("peer connection failed").await;
    until_written(&servers[0], "kv/later", "v").await;
    assert!(!servers[0].server.log().contains("second cluster"));

    servers[0].start_with(&founding(KEY));
    assert_eq!(servers[0].server.ended().await, Some(1));
    servers[0].until_logged("quorate split join").await;
}
