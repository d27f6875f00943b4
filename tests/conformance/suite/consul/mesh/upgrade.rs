//! Proxies of the latest release and of this build call each other, before and after their server is
//! upgraded.

use serde_json::json;

use super::harness::{agent_settings, named_program, set_intention};
use super::web::{Connection, application, caller, declare, instance, until_outcome};
use crate::consul::fleet::Host;
use crate::upgrade::released;

#[tokio::test]
#[ignore = "needs Envoy, and the program of the latest release: cargo xtask upgrade"]
async fn old_and_new_agents_call_each_other() {
    if named_program("QUORATE_TEST_ENVOY").is_none() {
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

    server.stop().await;
    server.upgrade();
    // An agent refuses requests until it has found its only server again.
    for host in [&server, &old, &new] {
        host.until_healthy("s").await;
    }
    for port in ports {
        let answer = Connection::open(port).await.unwrap().get("/").await;
        assert!(answer.body.contains("x-request-id"), "the proxies carry HTTP");
    }

    let (_late, port) = caller(&old, "late", "fresh").await;
    until_outcome(port, "/", "fresh").await;
    set_intention(&server, "late", "fresh", "deny").await;
    until_outcome(port, "/", "403").await;
}
