//! The certificate authority of the mesh, and what agents keep of it through an outage.

use rcgen::KeyPair;
use serde_json::{Value, json};
use testkit::http_client::ask;
use testkit::process::until;

use super::Host;
use crate::consul::acl::token_with;
use crate::consul::rights::{begin, rest_of};
use crate::consul::{Agents, Client, DENY, routes};

const ROOTS: &str = "agent/connect/ca/roots";
const LEAF: &str = "agent/connect/ca/leaf/web";
const CONFIGURATION: &str = "connect/ca/configuration";
const CACHED: &str = "health/service/consul?cached";
const OWNS_WEB: &str = r#"service "web" { policy = "write" }"#;

fn options(options: &Value) -> String {
    json!({"Provider": "consul", "Config": options}).to_string()
}

async fn leaf_after(client: &Client, old: &Value) -> Value {
    let new = client.get(&format!("{LEAF}?index={}", old["ModifyIndex"])).await;
    assert_ne!(new["PrivateKeyPEM"], old["PrivateKeyPEM"]);
    new
}

fn chain_length(leaf: &Value) -> usize {
    leaf["CertPEM"].as_str().unwrap().matches("BEGIN").count()
}

async fn agent_of(server: &Host, name: &str, acl: &str) -> Host {
    let settings = format!("{}acl {{ {acl}, tokens {{ agent = \"root\" }} }}", server.join());
    let agent = Host::start(name, &settings);
    agent.until_healthy(name).await;
    agent
}

/// The answers that a proxy needs.
async fn copies(client: &Client) -> [Value; 3] {
    [client.get(ROOTS).await, client.get(LEAF).await, client.get(CACHED).await]
}

async fn until_outage(client: &Client) {
    until("the agent notices the outage", async || {
        let answer = client.ask("GET", ROOTS, "").await;
        assert_eq!(answer.status, 200, "{}", answer.body);
        answer.header("x-consul-knownleader") == Some("false")
    })
    .await;
}

#[tokio::test]
async fn an_agent_keeps_its_copies_and_their_rights_through_an_outage() {
    let mut server = Host::alone(DENY).await;
    let (agent, trusting) = tokio::join!(
        agent_of(&server, "a", "enabled = true"),
        agent_of(&server, "b", "enabled = false")
    );
    let token = token_with(&server.client, "web", OWNS_WEB).await.0.token;
    // The server checks the caller's token, also if the agent does not and has the leaf.
    for host in [&server, &agent, &trusting] {
        host.client.get("agent/connect/ca/leaf/db").await;
        assert_eq!(
            host.client.with(&token).status("GET", "agent/connect/ca/leaf/db", "").await,
            403
        );
    }
    let web = agent.client.with(&token);
    assert_eq!(agent.client.get(CACHED).await[0]["Node"]["Node"], "s");
    let before = copies(&web).await;
    assert_eq!(before[2], json!([]));
    let lookup = "health/connect/db?stale";
    web.get(lookup).await;

    server.kill();
    until_outage(&web).await;
    assert_eq!(copies(&web).await, before);
    web.get(lookup).await;
    let waited =
        web.ask("GET", &format!("{CACHED}&wait=1ms&index={}", web.index(CACHED).await), "").await;
    assert_eq!((waited.status, waited.header("x-cache")), (200, Some("HIT")));
    assert_eq!(web.status("GET", "agent/connect/ca/leaf/db", "").await, 403);
    assert_eq!(web.with("unknown").status("GET", LEAF, "").await, 500);
    for path in
        ["connect/ca/roots", "health/service/consul", "health/service/consul?cached&consistent"]
    {
        assert_eq!(web.status("GET", path, "").await, 500, "{path}");
    }
    let with_control = async |control| {
        let headers = [("Cache-Control", control), ("X-Consul-Token", token.as_str())];
        ask(&agent.client.address, "GET", &format!("/v1/{CACHED}"), &headers, "").await.status
    };
    until("the copy to be too old", async || with_control("max-age=1").await == 500).await;
    assert_eq!(with_control("max-age=1, stale-if-error=600").await, 200);

    server.restart();
    agent.until_healthy("s").await;
    let rotated = agent.client.put("connect/ca/rotate", "").await;
    assert_eq!(rotated["Roots"][0]["ID"], before[0]["ActiveRootID"]);
    assert_eq!(chain_length(&leaf_after(&web, &before[1]).await), 2);
    assert_eq!(web.get(ROOTS).await, rotated);
}

#[tokio::test]
async fn a_member_without_a_leader_keeps_its_copies() {
    let mut agents = Agents::start(2, &[], DENY).await;
    let [first, second] = [0, 1].map(|index| agents.clients[index].with("root"));
    // Both members create the authority at once.
    let (before, others) = tokio::join!(copies(&first), copies(&second));
    assert_eq!(before[0], others[0]);
    agents.cluster.kill(1);
    assert_eq!(copies(&first).await[..2], before[..2]);
    assert_eq!(first.with("anonymous").status("GET", LEAF, "").await, 403);
}

#[tokio::test]
async fn a_revoked_token_gets_no_further_leaf() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = agents.clients[0].with("root");
    let (web, _) = token_with(&root, "web", OWNS_WEB).await;
    let [_, leaf, _] = copies(&web).await;
    let waiting = begin(&web, &format!("GET {LEAF}?index={}", leaf["ModifyIndex"]), 0).await;
    let token = web.get("acl/token/self").await;
    root.call("DELETE", &format!("acl/token/{}", token["AccessorID"].as_str().unwrap()), "").await;
    for path in [LEAF, CACHED] {
        assert_eq!(web.status("GET", path, "").await, 403, "{path}");
    }
    root.put("connect/ca/rotate?drop-old-roots", "").await;
    assert!(rest_of(waiting).await.starts_with("HTTP/1.0 403"));
}

#[tokio::test]
async fn a_wait_for_intentions_ends_with_its_token() {
    let server = Host::alone(DENY).await;
    let (web, accessor) = token_with(&server.client, "web", OWNS_WEB).await;
    let path = "agent/connect/callers/web";
    let index = web.index(path).await;
    let waiting = begin(&web, &format!("GET {path}?index={index}&wait=10m"), 0).await;
    web.get(path).await;
    server.client.call("DELETE", &format!("acl/token/{}", accessor.as_str().unwrap()), "").await;
    // The feed's own query notices only after a minute.
    let answer = tokio::time::timeout(std::time::Duration::from_secs(45), rest_of(waiting)).await;
    assert!(answer.unwrap().starts_with("HTTP/1.0 403"));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_wait_that_began_in_an_outage_ends_with_its_token() {
    let mut server = Host::alone(DENY).await;
    let agent = agent_of(&server, "a", r#"enabled = true, down_policy = "allow""#).await;
    let (web, accessor) = token_with(&agent.client, "web", OWNS_WEB).await;
    let path = "agent/connect/callers/web";
    let index = web.index(path).await;
    server.kill();
    let waiting = begin(&web, &format!("GET {path}?index={index}&wait=10m"), 0).await;
    let is_led =
        async || web.ask("GET", path, "").await.header("x-consul-knownleader") == Some("true");
    until("the outage", async || !is_led().await).await;
    // This request takes as long to be admitted as the earlier one that waits.
    web.get(path).await;
    server.restart();
    until("the end of the outage", is_led).await;
    server.client.call("DELETE", &format!("acl/token/{}", accessor.as_str().unwrap()), "").await;
    // The feed's own query notices only after a minute.
    let answer = tokio::time::timeout(std::time::Duration::from_secs(45), rest_of(waiting)).await;
    assert!(answer.unwrap().starts_with("HTTP/1.0 403"));
}

#[tokio::test]
#[ignore = "slow"]
async fn an_outage_revives_no_deleted_token() {
    let mut server = Host::alone(DENY).await;
    let agent = agent_of(&server, "a", "enabled = true").await;
    let (web, accessor) = token_with(&agent.client, "web", OWNS_WEB).await;
    let index = web.index(LEAF).await;
    let waiting = begin(&web, &format!("GET {LEAF}?index={index}&wait=90s"), 0).await;
    web.get(LEAF).await;
    server.client.call("DELETE", &format!("acl/token/{}", accessor.as_str().unwrap()), "").await;
    assert!(rest_of(waiting).await.starts_with("HTTP/1.0 403"));
    // The agent has noticed by itself, and not only through the request.
    agent.until_logged("cannot renew the certificate").await;
    server.kill();
    assert_eq!(web.status("GET", LEAF, "").await, 500);
}

#[tokio::test]
async fn a_slow_server_shows_a_deleted_token_no_registrations() {
    let mut server = Host::alone(DENY).await;
    let agent = agent_of(&server, "a", "enabled = true").await;
    let (web, accessor) = token_with(&agent.client, "web", OWNS_WEB).await;
    web.get("agent/services").await;
    agent.client.get(ROOTS).await;
    server.client.call("DELETE", &format!("acl/token/{}", accessor.as_str().unwrap()), "").await;
    server.process().pause();
    let waiting = begin(&web, "GET agent/services", 0).await;
    // This returns once the agent has stopped waiting for current rights.
    agent.client.get(ROOTS).await;
    server.process().resume();
    assert!(rest_of(waiting).await.starts_with("HTTP/1.0 403"));
}

#[tokio::test]
async fn a_request_or_a_setting_can_rule_out_the_copy() {
    let (usual, without) =
        tokio::join!(Host::alone(""), Host::alone("http_config { use_cache = false }"));
    for (host, parameter, control, is_copy) in [
        (&usual, "passing", "max-age=30", true),
        (&usual, "passing", "public, Max-Age=0", false),
        (&usual, "passing", "no-cache", false),
        (&usual, "filter=Node.Node==s", "public", false),
        (&usual, "_=1798776000", "public", false),
        (&without, "passing", "public", false),
    ] {
        let (path, headers) = (format!("/v1/{CACHED}&{parameter}"), [("Cache-Control", control)]);
        let answer = ask(&host.client.address, "GET", &path, &headers, "").await;
        assert_eq!(answer.status, 200, "{}", answer.body);
        assert_eq!(answer.header("x-cache").is_some(), is_copy, "{parameter} {control}");
    }
}

#[tokio::test]
async fn the_configuration_changes_only_as_asked() {
    let id = "11111111-2222-3333-4444-555555555555";
    let settings = format!("connect {{ ca_config {{ cluster_id = {id:?} }} }}");
    let agents = Agents::start(1, &[], &settings).await;
    let client = &agents.clients[0];
    client.put(CONFIGURATION, options(&json!({"cluster_id": id, "LeafCertTTL": "1h"}))).await;
    let (roots, read) = (client.get(ROOTS).await, client.get(CONFIGURATION).await);
    assert_eq!(roots["TrustDomain"], format!("{id}.consul"));
    assert_eq!(read["Config"]["LeafCertTTL"], "1h");
    assert_eq!(
        roots["Roots"][0]["RootCert"],
        client.ask("GET", "connect/ca/roots?pem=true", "").await.body
    );
    for (body, status, reason) in [
        (json!({"Provider": "vault"}).to_string(), 501, "\"vault\""),
        (String::new(), 400, "Missing Provider"),
        (options(&json!({"LeafTTL": "1h"})), 400, "no option"),
        (options(&json!({"LeafCertTTL": "1s"})), 400, "LeafCertTTL"),
        (options(&json!({"PrivateKeyType": "rsa"})), 400, "for rsa"),
        (options(&json!({"cluster_id": id.replace('1', "9")})), 400, "cannot change"),
    ] {
        let answer = client.ask("PUT", CONFIGURATION, &body).await;
        assert!(answer.status == status && answer.body.contains(reason), "{body}: {}", answer.body);
    }
    for name in ["", "*", "a%2Fb", "web?ns=other"] {
        assert_eq!(client.status("GET", &format!("agent/connect/ca/leaf/{name}"), "").await, 400);
    }
    let guarded = format!("{CONFIGURATION}?cas={}", read["ModifyIndex"]);
    assert_eq!(client.put(&guarded, options(&json!({"PrivateKeyBits": "384"}))).await, true);
    assert_eq!(client.put(&guarded, &read).await, false);
    client.put(CONFIGURATION, client.get(CONFIGURATION).await).await;
    let active = &client.get("connect/ca/roots").await["Roots"][1];
    assert_eq!(json!([active["Active"], active["PrivateKeyBits"]]), json!([true, 384]));
}

fn unpacked(archive: &[u8]) -> String {
    let mut bytes = Vec::new();
    std::io::copy(&mut flate2::read::GzDecoder::new(archive), &mut bytes).unwrap();
    String::from_utf8_lossy(&bytes).into_owned()
}

#[tokio::test]
async fn only_a_snapshot_has_the_key_and_a_restore_brings_it_back() {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem();
    let secret = key.lines().nth(2).unwrap();
    let settings = format!(
        "{DENY}\nlog_level = \"trace\"\nconnect {{ ca_config {{ private_key = {key:?} }} }}"
    );
    let server = Host::alone(&settings).await;
    let root = &server.client;
    let (_, unused) = root.exchange("GET snapshot", b"").await;
    let [roots, first, _] = copies(root).await;
    let (_, archive) = root.exchange("GET snapshot", b"").await;
    assert!(unpacked(&archive).contains(secret) && !unpacked(&unused).contains(secret));

    let endless = ["GET agent/monitor", "GET agent/metrics/stream"];
    for route in
        routes().iter().filter(|route| route.starts_with("GET") && !endless.contains(&&***route))
    {
        let (_, answer) = root.exchange(&format!("{route}?recurse"), b"").await;
        assert!(
            route == "GET snapshot" || !String::from_utf8_lossy(&answer).contains(secret),
            "{route}"
        );
    }
    let refused = root.ask("PUT", CONFIGURATION, &options(&json!({"RootCert": key}))).await;
    assert!(refused.status == 400 && !refused.body.contains(secret));

    root.put("connect/ca/rotate", "").await;
    let second = leaf_after(root, &first).await;
    assert_eq!(root.exchange("PUT snapshot", &archive).await.0, 200);
    let third = leaf_after(root, &second).await;
    assert_eq!(root.get(ROOTS).await["ActiveRootID"], roots["ActiveRootID"]);
    assert_eq!(root.exchange("PUT snapshot", &unused).await.0, 200);
    assert_ne!(leaf_after(root, &third).await["ServiceURI"], third["ServiceURI"]);
    assert!(!server.log().contains(secret));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_disabled_mesh_has_no_certificates() {
    let agents = Agents::start(1, &[], "connect { enabled = false }").await;
    for route in routes().iter().filter(|route| route.contains("connect/ca/")) {
        let (_, answer) =
            agents.clients[0].exchange(&route.replace("leaf/", "leaf/web"), b"").await;
        assert!(answer.starts_with(b"Connect must be enabled"), "{route}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leaf_is_renewed_and_never_served_after_its_end() {
    let mut server = Host::alone(r#"connect { ca_config { leaf_cert_ttl = "10s" } }"#).await;
    let agent = agent_of(&server, "a", "enabled = false").await;
    let renewed = leaf_after(&agent.client, &agent.client.get(LEAF).await).await;
    server.kill();
    let next = format!("{LEAF}?index={}", renewed["ModifyIndex"]);
    assert_eq!(agent.client.status("GET", &next, "").await, 500);
    server.restart();
    agent.client.until(LEAF, "/Service", "web").await;
}

#[tokio::test]
async fn no_restore_trusts_a_dropped_root_again() {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem();
    let server = Host::alone(&format!("connect {{ ca_config {{ private_key = {key:?} }} }}")).await;
    let client = &server.client;
    let save = async || client.exchange("GET snapshot", b"").await.1;
    let unused = save().await;
    let leaked = client.get("connect/ca/roots").await["Roots"][0]["SigningKeyID"].clone();
    let while_active = save().await;
    let successor = client.put("connect/ca/rotate", "").await["ActiveRootID"].clone();
    let while_retired = save().await;
    client.put(&format!("{CONFIGURATION}?drop-old-roots"), client.get(CONFIGURATION).await).await;
    let after_drop = save().await;
    for (archive, has_successor) in [
        (&while_retired, true),
        (&while_active, false),
        (&unused, false),
        (&while_active, false),
        (&after_drop, true),
    ] {
        assert_eq!(client.exchange("PUT snapshot", archive).await.0, 200);
        let roots = client.get("connect/ca/roots").await;
        assert_eq!(roots["Roots"].as_array().unwrap().len(), 1);
        assert_ne!(roots["Roots"][0]["SigningKeyID"], leaked);
        assert_eq!(roots["ActiveRootID"] == successor, has_successor);
    }
    assert_eq!(chain_length(&client.get(LEAF).await), 1);
}
