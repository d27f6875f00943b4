//! Details on which the tests of Consul's Go client rely.

use serde_json::json;

use super::Agents;
use super::fleet::Host;

#[tokio::test]
async fn an_operator_reads_usage_and_the_state_of_autopilot() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    for service in [
        json!({"Service": "web"}),
        json!({"Service": "web", "ID": "native", "Connect": {"Native": true}}),
        json!({"Service": "proxy", "Kind": "connect-proxy"}),
    ] {
        client
            .put("catalog/register", json!({"Node": "x", "Address": "a", "Service": service}))
            .await;
    }
    let usage = client.get("operator/usage").await["Usage"]["dc1"].take();
    let counts = ["Nodes", "Services", "ServiceInstances", "BillableServiceInstances"];
    assert_eq!(counts.map(|name| &usage[name]), [2, 3, 4, 2]);
    let kinds = ["connect-native", "connect-proxy", "mesh-gateway"];
    assert_eq!(kinds.map(|kind| &usage["ConnectServiceInstances"][kind]), [1, 1, 0]);

    let own = client.get("agent/self").await["Config"].take();
    let state = client.get("operator/autopilot/state").await;
    assert_eq!([&state["Leader"], &state["Voters"][0]], [&own["NodeID"]; 2]);
    let server = &state["Servers"][own["NodeID"].as_str().unwrap()];
    assert_eq!(
        [&server["Name"], &server["Status"], &server["NodeStatus"]],
        ["m0", "leader", "alive"]
    );
    assert_eq!(
        client.get("catalog/node/m0").await["Node"]["Meta"]["consul-version"],
        own["Version"]
    );

    if let Ok(host) = std::fs::read_to_string("/proc/sys/kernel/hostname") {
        let gauges = client.get("agent/metrics").await["Gauges"].to_string();
        assert!(gauges.contains(&format!("consul.{}.runtime.alloc_bytes", host.trim())));
    }
}

#[tokio::test]
async fn a_refusal_says_that_the_token_or_the_bootstrap_is_missing() {
    let host = Host::start("s", "server = true, bootstrap = true, acl { enabled = true }");
    let guest = host.client.with("");
    guest.until("catalog/nodes", "/0/Node", "s").await;
    let refusal = async |token: &str| guest.with(token).ask("GET", "acl/tokens", "").await.body;
    assert!(refusal("").await.contains("anonymous token lacks permission 'acl:read'"));
    assert!(refusal("unknown").await.contains("must be bootstrapped"));
    guest.with("unknown").put("acl/bootstrap", "").await;
    assert_eq!(guest.with("unknown").status("PUT", "acl/bootstrap", "").await, 403);
    assert_eq!(refusal("unknown").await, "ACL not found");
}
