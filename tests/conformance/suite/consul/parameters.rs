//! A parameter or file that changes Consul's answer takes effect, or is refused.

use serde_json::json;
use testkit::http_client::ask;
use testkit::process::until;

use super::acl::token_with;
use super::{Agents, DENY};

#[tokio::test]
async fn tokens_are_filtered_and_expanded() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = agents.clients[0].with("root");
    root.put("acl/policy", json!({"Name": "p", "Rules": "acl = \"read\""})).await;
    root.put("acl/role", json!({"Name": "r", "Policies": [{"Name": "p"}]})).await;
    let grants = json!({"ServiceIdentities": [{"ServiceName": "web"}], "Roles": [{"Name": "r"}]});
    let token = root.put("acl/token", grants).await;
    assert_eq!(root.get("acl/tokens?servicename=Web").await, json!([token]));
    for filter in ["servicename=db", "authmethod=a"] {
        assert_eq!(root.get(&format!("acl/tokens?{filter}")).await, json!([]));
    }
    assert_eq!(root.status("GET", "acl/tokens?servicename=web&authmethod=a", "").await, 500);

    let path = format!("acl/token/{}?expanded=true", token["AccessorID"].as_str().unwrap());
    let expanded = root.with(token["SecretID"].as_str().unwrap()).get(&path).await;
    assert_eq!(expanded["ExpandedPolicies"], json!([root.get("acl/policy/name/p").await]));
    assert_eq!(expanded["ExpandedRoles"][0]["Name"], "r");
    assert_eq!(expanded["AgentACLDefaultPolicy"], "deny");
    assert_eq!(expanded["SecretID"], "<hidden>");
    assert_eq!(agents.clients[0].status("GET", &path, "").await, 403);
}

#[tokio::test]
async fn rules_in_a_rare_form_apply_and_keep_their_text() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = agents.clients[0].with("root");
    let rules = r#"acl = "" Key_Prefix "" { Policy = "write" } key "a" { policy = "write" policy = "deny" }"#;
    let (client, _) = token_with(&root, "rare", rules).await;
    assert_eq!(client.status("PUT", "kv/a", "").await, 403);
    assert_eq!(client.status("PUT", "kv/b", "").await, 200);
    assert_eq!(root.get("acl/policy/name/rare").await["Rules"], rules);
}

#[tokio::test]
async fn a_reset_file_allows_one_bootstrap_with_a_chosen_secret() {
    const SECRET: &str = "11111111-2222-3333-4444-555555555555";
    let agents = Agents::start(1, &[], DENY).await;
    let guest = &agents.clients[0];
    let bootstrap = async |secret: &str| {
        guest.ask("PUT", "acl/bootstrap", &json!({"BootstrapSecret": secret}).to_string()).await
    };
    let index: String = bootstrap("").await.body.matches(char::is_numeric).collect();
    let file = agents.cluster.data_directory(0).join("acl-bootstrap-reset");
    for (content, secret, status) in [
        ("no index", "", 403),
        ("99999", "", 500),
        (&index, "no UUID", 500),
        (&index, SECRET, 200),
        (&index, "", 500),
    ] {
        std::fs::write(&file, format!("{content}\n")).unwrap();
        assert_eq!(bootstrap(secret).await.status, status, "{content}, {secret}");
        assert_eq!(file.exists(), status != 200);
    }
    guest.with(SECRET).get("acl/tokens").await;
}

#[tokio::test]
async fn parameters_of_missing_features_are_refused() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    client.call("POST", "query", r#"{"Name": "q", "Service": {"Service": "web"}}"#).await;
    for (method, path, status) in [
        ("PUT", "kv/a?ns=default&partition=default", 200),
        ("DELETE", "kv/?recurse&ns=team", 400),
        ("GET", "catalog/nodes?partition=team", 400),
        ("GET", "status/leader?ns=team", 200),
        ("GET", "health/service/web?sameness-group=a", 501),
        ("GET", "agent/members?segment=a", 501),
        ("GET", "agent/members?segment=_all", 200),
        ("GET", "kv/a?max_stale=x", 200),
        ("GET", "kv/a?max_stale=0s&consistent", 200),
    ] {
        assert_eq!(client.status(method, path, "").await, status, "{path}");
    }
    let headers = [("X-Consul-Namespace", "team")];
    assert_eq!(ask(&client.address, "GET", "/v1/kv/a", &headers, "").await.status, 400);
    let query = r#"{"Service": {"Service": "web", "Peer": "other"}}"#;
    assert_eq!(client.status("POST", "query", query).await, 501);
}

#[tokio::test]
async fn lists_follow_near_peer_and_filter() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    for name in ["a", "b"] {
        let (service, check) = (json!({"Service": "web"}), json!({"Name": "c"}));
        let node = json!({"Node": name, "Address": name, "Service": service, "Check": check});
        client.put("catalog/register", node).await;
        client.put(&format!("event/fire/{name}"), "").await;
    }
    for path in ["catalog/nodes", "catalog/service/web", "health/state/any"] {
        assert_eq!(client.get(&format!("{path}?near=b")).await[0]["Node"], "b", "{path}");
        assert_eq!(client.get(&format!("{path}?peer=other")).await, json!([]), "{path}");
    }
    assert_eq!(client.get("health/service/web?near=b").await[0]["Node"]["Node"], "b");
    assert_eq!(client.get("catalog/nodes?near=_agent").await[0]["Node"], "m0");
    assert_eq!(client.get("catalog/services?peer=other").await, json!({}));
    assert_eq!(client.get("event/list?filter=Name==b").await[0]["Name"], "b");
}

#[tokio::test]
#[ignore = "slow"]
async fn max_stale_bounds_the_time_without_a_leader() {
    let mut agents = Agents::start(2, &[], "").await;
    agents.cluster.kill(1);
    let status = async |path| agents.clients[0].status("GET", path, "").await;
    until("a refusal", async || status("catalog/nodes?max_stale=1ms").await == 500).await;
    assert_eq!(status("catalog/nodes?max_stale=1h").await, 200);
}
