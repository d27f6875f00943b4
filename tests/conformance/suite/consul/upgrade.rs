//! Auth methods and the mesh work across the latest release and this build.

use std::path::Path;

use serde_json::json;

use super::fleet::Host;
use super::logins::{Key, log_in, rule};
use super::{Agents, DENY};
use crate::upgrade::released;

/// Restarts a member with this program; `None` for this build.
async fn restart(agents: &mut Agents, member: usize, program: Option<&Path>) {
    assert_eq!(agents.cluster.stop(member).await, Some(0));
    agents.cluster.install(member, program);
    agents.start_member(member);
    agents.until_registered(member).await;
}

#[tokio::test]
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn servers_of_two_releases_share_logins_and_the_mesh() {
    let mut agents = Agents::prepare(3, &[], DENY);
    for member in 0..3 {
        agents.cluster.install(member, Some(&released()));
        agents.start_member(member);
    }
    for member in 0..3 {
        agents.until_registered(member).await;
    }
    restart(&mut agents, 0, None).await;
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
#[ignore = "needs the program of the latest release: cargo xtask upgrade"]
async fn services_with_sidecars_register_through_a_server_of_the_release() {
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
    server.client.until("health/connect/web", "/0/Service/ID", "web-sidecar-proxy").await;
}
