//! Auth methods and the mesh wait until every server knows them, and then work across releases.

use std::path::Path;

use serde_json::json;
use testkit::process::until;
use tokio::task::JoinSet;

use super::fleet::Host;
use super::logins::{Key, log_in, rule};
use super::{Agents, Client, DENY};
use crate::number;
use crate::upgrade::{format_level, released};

/// The format level that adds auth methods and the mesh.
pub(super) const MESH_LEVEL: usize = 5;

pub(super) fn released_level() -> usize {
    number("QUORATE_RELEASED_LEVEL", 0)
}

/// Restarts a member with this program; `None` for this build.
pub(super) async fn restart(agents: &mut Agents, member: usize, program: Option<&Path>) {
    assert_eq!(agents.cluster.stop(member).await, Some(0));
    agents.cluster.install(member, program);
    agents.start_member(member);
    agents.until_registered(member).await;
}

/// `None` unless the release has the level before that of the mesh.
async fn cluster_before_mesh(count: usize, upgraded: usize) -> Option<Agents> {
    if released_level() != MESH_LEVEL - 1 {
        return None;
    }
    Some(released_cluster(count, upgraded).await)
}

/// Servers of the release, of which the first `upgraded` then get this build.
pub(super) async fn released_cluster(count: usize, upgraded: usize) -> Agents {
    let entries = r#"config_entries { bootstrap {
        kind = "service-intentions" name = "vault" sources { name = "*" action = "deny" }
    } }"#;
    let mut agents = Agents::prepare(count, &[], &format!("{DENY}\n{entries}"));
    for member in 0..count {
        agents.cluster.install(member, Some(&released()));
        agents.start_member(member);
    }
    for member in 0..count {
        agents.until_registered(member).await;
    }
    for member in 0..upgraded {
        restart(&mut agents, member, None).await;
    }
    agents
}

/// A snapshot of a new cluster with the auth method `m`.
async fn snapshot_with_method() -> Vec<u8> {
    let agents = Agents::start(1, &[], DENY).await;
    let root = agents.clients[0].with("root");
    root.put("acl/auth-method", Key(1).method("m")).await;
    root.put("acl/binding-rule", rule("m", "service")).await;
    root.exchange("GET snapshot", b"").await.1
}

async fn assert_needs_upgrade(client: Client, request: &str, body: Vec<u8>) {
    let (status, text) = client.exchange(request, &body).await;
    let text = String::from_utf8_lossy(&text);
    assert!(
        status == 500 && text.contains("format level 5") && text.contains("m2"),
        "{request}: {status} {text}"
    );
}

#[tokio::test]
#[ignore = "needs the program of an earlier build: cargo xtask upgrade"]
async fn logins_and_the_mesh_wait_for_the_last_server() {
    let Some(mut agents) = cluster_before_mesh(3, 2).await else { return };
    let root = agents.clients[0].with("root");
    root.put("kv/kept", "").await;
    let writes = [
        ("PUT acl/auth-method", Key(1).method("m")),
        ("PUT connect/intentions/exact?source=web&destination=db", json!({"Action": "deny"})),
        ("PUT config", json!({"Kind": "service-defaults", "Name": "db"})),
        ("PUT connect/ca/rotate", json!({})),
        ("GET agent/connect/ca/leaf/web", json!({})),
    ];
    let writes = writes.map(|(request, body)| (request, body.to_string().into_bytes()));
    let requests =
        writes.clone().into_iter().chain([("PUT snapshot", snapshot_with_method().await)]);
    // Each waits some seconds for the released server.
    let refusals =
        requests.map(|(request, body)| assert_needs_upgrade(root.clone(), request, body));
    JoinSet::from_iter(refusals).join_all().await;
    agents.clients[2].with("root").get("kv/kept").await;
    assert_eq!(format_level(&agents.cluster, 0).await, Some(4));

    restart(&mut agents, 2, None).await;
    for (request, body) in writes {
        until(request, async || root.exchange(request, &body).await.0 == 200).await;
    }
    root.put("acl/binding-rule", rule("m", "service")).await;
    log_in(&agents.clients[2], &Key(1), "m").await;
    assert_eq!(format_level(&agents.cluster, 2).await, Some(6));
}

#[tokio::test]
#[ignore = "needs the program of an earlier build: cargo xtask upgrade"]
async fn servers_of_two_releases_share_logins_and_the_mesh() {
    if released_level() < MESH_LEVEL {
        return;
    }
    let mut agents = released_cluster(3, 1).await;
    let names = ["by-new", "by-released"];
    for (client, name) in agents.clients.iter().zip(names) {
        let root = client.with("root");
        root.put("acl/auth-method", Key(1).method(name)).await;
        root.put("acl/binding-rule", rule(name, "service")).await;
        root.put(&intention_to(name), json!({"Action": "allow"})).await;
        root.get("agent/connect/ca/leaf/web").await;
    }
    let roots = agents.clients[0].get("connect/ca/roots").await;
    // Each program takes over the other's directory.
    restart(&mut agents, 0, Some(&released())).await;
    restart(&mut agents, 1, None).await;
    for client in &agents.clients {
        let root = client.with("root");
        for name in names {
            log_in(client, &Key(1), name).await;
            assert_eq!(root.get(&intention_to(name)).await["Action"], "allow");
        }
        assert!(root.get("agent/connect/ca/leaf/db").await["CertPEM"].is_string());
        assert_eq!(root.get("connect/ca/roots").await["ActiveRootID"], roots["ActiveRootID"]);
    }
}

fn intention_to(destination: &str) -> String {
    format!("connect/intentions/exact?source=web&destination={destination}")
}

#[tokio::test]
#[ignore = "needs the program of an earlier build: cargo xtask upgrade"]
async fn only_new_data_raises_the_level() {
    let Some(agents) = cluster_before_mesh(1, 1).await else { return };
    let (guest, root) = (&agents.clients[0], agents.clients[0].with("root"));
    let method = Key(1).method("m").to_string();
    assert_eq!(guest.status("PUT", "acl/auth-method", &method).await, 403);
    assert_eq!(
        root.status("PUT", "acl/auth-method", r#"{"Name": "m", "Type": "oidc"}"#).await,
        501
    );
    assert_eq!(root.get("connect/intentions").await, json!([]));
    for path in ["connect/ca/roots", "connect/ca/configuration", "discovery-chain/web"] {
        assert!(
            root.ask("GET", path, "").await.body.contains("no certificate authority"),
            "{path}"
        );
    }
    assert_eq!(guest.status("GET", "agent/connect/ca/leaf/web", "").await, 403);
    for invalid in ["", "*", "a/b", "web?index=x", "web?wait=x", "web?dc=other", "web?ns=other"] {
        let path = format!("agent/connect/ca/leaf/{invalid}");
        assert_ne!(root.status("GET", &path, "").await, 200, "{path}");
    }
    let (_, own) = root.exchange("GET snapshot", b"").await;
    assert_eq!(root.exchange("PUT snapshot", &own).await.0, 200);
    let later = snapshot_with_method().await;
    assert_eq!(format_level(&agents.cluster, 0).await, Some(4));
    assert_eq!(root.exchange("PUT snapshot", &later).await.0, 200);
    assert_eq!(format_level(&agents.cluster, 0).await, Some(6));
    log_in(guest, &Key(1), "m").await;
}

#[tokio::test]
#[ignore = "needs the program of an earlier build: cargo xtask upgrade"]
async fn the_first_intention_displaces_no_denial_of_the_settings() {
    let Some(agents) = cluster_before_mesh(1, 1).await else { return };
    let root = agents.clients[0].with("root");
    // Another feature raises the level.
    root.put("acl/auth-method", Key(1).method("m")).await;
    root.put("connect/intentions/exact?source=web&destination=vault", json!({"Action": "allow"}))
        .await;
    assert_eq!(root.get("config/service-intentions/vault").await["Sources"][1]["Action"], "deny");
}

#[tokio::test]
#[ignore = "needs the program of an earlier build: cargo xtask upgrade"]
async fn the_release_refuses_a_server_that_was_killed_right_after_the_rise() {
    let Some(mut agents) = cluster_before_mesh(1, 1).await else { return };
    agents.clients[0].with("root").put("acl/auth-method", Key(1).method("m")).await;
    agents.cluster.kill(0);
    agents.cluster.install(0, Some(&released()));
    agents.start_member(0);
    until("the refusal", async || agents.cluster.log(0).contains("cluster's data format")).await;
}

#[tokio::test]
#[ignore = "needs the program of an earlier build: cargo xtask upgrade"]
async fn services_with_sidecars_register_through_a_server_of_the_release() {
    if released_level() < MESH_LEVEL - 1 {
        return;
    }
    let settings = format!("server = true, bootstrap = true\n{DENY}");
    let server = Host::start_program(&released(), "s", &settings);
    server.until_healthy("s").await;
    let acl = r#"acl { enabled = true, tokens { agent = "root" } }"#;
    let agent = Host::start("a", &(server.join() + acl));
    agent.until_healthy("a").await;
    let web = json!({"Name": "web", "Connect": {"SidecarService": {"Check": {"TTL": "1h"}}}});
    let identity = json!({"ServiceIdentities": [{"ServiceName": "web"}]});
    let token = server.client.put("acl/token", identity).await;
    let owner = agent.client.with(token["SecretID"].as_str().unwrap());
    owner.put("agent/service/register", &web).await;
    if released_level() < MESH_LEVEL {
        // Such a release gives an identity no right for its sidecar.
        server.client.until("catalog/services", "", json!({"consul": [], "web": []})).await;
        agent.client.put("agent/service/register", &web).await;
    }
    server.client.until("health/connect/web", "/0/Service/ID", "web-sidecar-proxy").await;
}
