//! Tokens, policies, and the users of etcd's API.

use serde_json::{Value, json};
use testkit::http_client::ask;

use super::dns::look_up;
use super::{Agents, Client, DENY};

pub(super) async fn token_with(root: &Client, name: &str, rules: &str) -> (Client, Value) {
    root.put("acl/policy", json!({"Name": name, "Rules": rules})).await;
    let token = root.put("acl/token", json!({"Policies": [{"Name": name}]})).await;
    (root.with(token["SecretID"].as_str().unwrap()), token["AccessorID"].clone())
}

#[tokio::test]
async fn without_rights_nothing_is_shown_or_changed() {
    let agents = Agents::start(1, &[], DENY).await;
    let (guest, root) = (&agents.clients[0], &agents.clients[0].with("root"));
    root.put("kv/a", "secret").await;
    root.put(
        "agent/service/register",
        json!({"Name": "db", "Check": {"TTL": "1h", "Status": "passing"}}),
    )
    .await;
    root.put("event/fire/e", "").await;
    let session = root.session("").await;
    let node = r#"{"Node": "m0", "Address": "x", "ServiceID": "db"}"#;
    let denied = format!(
        "GET kv/a|PUT kv/a|DELETE kv/a|DELETE kv/?recurse|PUT session/create|PUT session/renew/{session}|\
         PUT session/destroy/{session}|PUT catalog/register {node}|PUT catalog/deregister {node}|\
         PUT agent/service/register {{\"Name\":\"a\"}}|PUT agent/service/deregister/db|GET agent/service/db|\
         PUT agent/check/register {{\"Name\":\"a\",\"TTL\":\"1s\"}}|PUT agent/check/deregister/service:db|\
         PUT agent/check/fail/service:db|PUT agent/maintenance?enable=1|PUT agent/service/maintenance/db?enable=1|\
         GET agent/health/service/id/db|GET agent/health/service/name/db|GET agent/self|GET agent/host|\
         GET agent/metrics|GET agent/monitor|PUT agent/reload|PUT agent/leave|PUT agent/force-leave/m0|\
         PUT agent/join/a|PUT agent/token/default|GET operator/raft/configuration|DELETE operator/raft/peer?id=a|\
         POST operator/raft/transfer-leader|GET operator/autopilot/health|GET operator/autopilot/configuration|\
         PUT operator/autopilot/configuration|GET snapshot|PUT snapshot|PUT event/fire/e|PUT acl/bootstrap|\
         GET acl/tokens|PUT acl/token|GET acl/token/a|PUT acl/token/a|DELETE acl/token/a|GET acl/policies|\
         PUT acl/policy|GET acl/policy/a|DELETE acl/policy/a|GET acl/roles|PUT acl/role"
    );
    for request in denied.split('|') {
        let words = Vec::from_iter(request.splitn(3, ' ').chain([""]));
        assert_eq!(guest.status(words[0], words[1], words[2]).await, 403, "{request}");
    }
    let filtered = "kv/?keys session/list catalog/nodes catalog/services catalog/service/db catalog/node/m0 \
        health/service/db health/checks/db health/node/m0 health/state/any agent/services agent/checks \
        agent/members event/list";
    for path in filtered.split(' ') {
        let is_empty = |value: Value| [json!([]), json!({}), Value::Null].contains(&value);
        assert!(is_empty(guest.get(path).await) && !is_empty(root.get(path).await), "{path}");
    }
    let get = json!([{"KV": {"Verb": "get", "Key": "a"}}, {"Service": {"Verb": "get", "Node": "m0", "Service": {"ID": "db"}}}]);
    assert_eq!(guest.put("txn", get).await["Results"], json!([]));
    assert_eq!(
        guest
            .status("PUT", "txn", r#"[{"Node": {"Verb": "delete", "Node": {"Node": "m0"}}}]"#)
            .await,
        409
    );
    assert_eq!(guest.with("unknown").ask("GET", "kv/?keys", "").await.body, "ACL not found");

    assert_eq!(look_up(agents.dns_ports[0], "db.service.consul A").await[0], "NXDOMAIN");
    root.put("agent/token/default", json!({"Token": "root"})).await;
    assert_eq!(look_up(agents.dns_ports[0], "db.service.consul A").await[0], "NOERROR");
}

#[tokio::test]
async fn a_token_has_the_rights_of_its_policies_until_it_is_deleted() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = &agents.clients[0].with("root");
    let rules = r#"key_prefix "app/" { policy = "write" } key "app/x" { policy = "deny" } service "web" { policy = "write" } acl = "read""#;
    let (app, accessor) = token_with(root, "app", rules).await;
    root.put("kv/app/x", "").await;
    root.put("agent/service/register", json!({"Name": "db", "Check": {"TTL": "1h"}})).await;
    app.put("kv/app/a", "1").await;
    assert_eq!(app.get("kv/?keys").await, json!(["app/a"]));
    assert_eq!(app.status("DELETE", "kv/app/?recurse", "").await, 403);
    assert_eq!(app.get("acl/tokens").await[1]["SecretID"], "<hidden>");

    app.put("agent/service/register", json!({"Name": "web"})).await;
    // The right to one service replaces neither another service nor its check.
    for taken in [
        json!({"Name": "web", "ID": "DB"}),
        json!({"Name": "web", "Check": {"CheckID": "service:db", "TTL": "1h"}}),
    ] {
        assert_eq!(app.status("PUT", "agent/service/register", &taken.to_string()).await, 403);
    }
    let taken =
        json!({"Node": "m0", "SkipNodeUpdate": true, "Service": {"Service": "web", "ID": "db"}});
    assert_eq!(app.status("PUT", "catalog/register", &taken.to_string()).await, 403);

    let (waiter, path) = (app.clone(), format!("kv/app/a?index={}", app.index("kv/app/a").await));
    let waiting = tokio::spawn(async move { waiter.status("GET", &path, "").await });
    root.call("DELETE", &format!("acl/token/{}", accessor.as_str().unwrap()), "").await;
    root.put("kv/app/a", "2").await;
    assert_eq!(waiting.await.unwrap(), 403);
    assert!(!agents.cluster.log(0).contains(&app.token));
}

#[tokio::test]
async fn the_bootstrap_works_once_and_tokens_expire() {
    let mut agents = Agents::prepare(1, &[], "acl { enabled = true }");
    agents.start_member(0);
    let guest = &agents.clients[0];
    guest.until("catalog/nodes", "/0/Node", "m0").await;
    let root = guest.with(guest.put("acl/bootstrap", "").await["SecretID"].as_str().unwrap());
    assert_eq!(guest.status("PUT", "acl/bootstrap", "").await, 403);
    let token = root.put("acl/token", json!({"ExpirationTTL": "3s"})).await;
    let short = guest.with(token["SecretID"].as_str().unwrap());
    testkit::process::until("the token to expire", async || {
        short.status("GET", "kv/?keys", "").await == 403
    })
    .await;
}

#[tokio::test]
async fn the_users_of_etcd_close_the_api_and_can_log_in() {
    let agents = Agents::start(1, &["--bcrypt-cost=4"], "").await;
    let (guest, etcd) = (&agents.clients[0], agents.cluster.client_address(0));
    guest.put("kv/app/a", "1").await;
    for (path, body) in [
        ("user/add", json!({"name": "root", "password": "a:b"})),
        ("user/add", json!({"name": "alice", "password": "c"})),
        ("role/add", json!({"name": "app"})),
        ("user/grant", json!({"user": "root", "role": "root"})),
        ("user/grant", json!({"user": "alice", "role": "app"})),
        ("enable", json!({})),
    ] {
        assert_eq!(
            ask(&etcd, "POST", &format!("/v3/auth/{path}"), &[], &body.to_string()).await.status,
            200
        );
    }
    assert_eq!(guest.status("GET", "kv/app/a", "").await, 403);
    assert_eq!(guest.status("PUT", "acl/bootstrap", "").await, 403);

    let login = |credentials| json!({"AuthMethod": "etcd", "BearerToken": credentials}).to_string();
    assert_eq!(guest.status("POST", "acl/login", &login("alice:wrong")).await, 403);
    let log_in = async |credentials| {
        guest.with(
            guest.call("POST", "acl/login", &login(credentials)).await["SecretID"]
                .as_str()
                .unwrap(),
        )
    };
    let (root, alice) = (log_in("root:a:b\n").await, log_in("alice:c").await);
    assert_eq!(alice.status("GET", "kv/app/a", "").await, 403);
    token_with(&root, "app", r#"key_prefix "app/" { policy = "read" }"#).await;
    assert_eq!(alice.status("GET", "kv/app/a", "").await, 200);
    assert_eq!(alice.status("PUT", "kv/app/a", "").await, 403);
}

#[tokio::test]
async fn changes_of_tokens_roles_and_policies_take_effect_or_are_refused() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = &agents.clients[0].with("root");
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let (app, accessor) = token_with(root, "app", r#"key "a" { policy = "write" }"#).await;
    let token = format!("acl/token/{}", text(&accessor));
    let policy = format!("acl/policy/{}", text(&root.get("acl/policy/name/app").await["ID"]));
    let writes = async |client: &Client| client.status("PUT", "kv/a", "").await == 200;

    let copy = root.put(&format!("{token}/clone"), json!({"Description": "copy"})).await;
    assert_eq!(copy["Description"], "copy");
    let copy = root.with(&text(&copy["SecretID"]));
    assert_eq!(root.put(&token, json!({"Description": "new"})).await["Description"], "new");
    let anonymous = root.get("acl/token/00000000-0000-0000-0000-000000000002").await;
    for builtin in [anonymous, root.get("acl/token/self").await] {
        for field in ["AccessorID", "SecretID", "Description", "CreateTime"] {
            assert!(!text(&builtin[field]).is_empty(), "{field} of {builtin}");
        }
    }
    assert!(!writes(&app).await && writes(&copy).await);
    let role = root.put("acl/role", json!({"Name": "team", "Policies": [{"Name": "app"}]})).await;
    root.put(&token, json!({"Roles": [{"Name": "team"}]})).await;
    assert!(writes(&app).await);
    let holders = root.get(&format!("acl/tokens?role={}", text(&role["ID"]))).await;
    assert_eq!((holders.as_array().unwrap().len(), &holders[0]["AccessorID"]), (1, &accessor));
    assert_eq!(app.get("acl/token/self").await["AccessorID"], accessor);

    let unused = "33333333-0000-0000-0000-000000000000";
    for (method, path, body) in [
        ("PUT", &*token, json!({ "SecretID": unused })),
        ("PUT", &token, json!({ "AccessorID": unused })),
        ("PUT", &token, json!({"ExpirationTTL": "1h"})),
        (
            "PUT",
            "acl/token",
            json!({"ExpirationTTL": "1h", "ExpirationTime": "2999-01-01T00:00:00Z"}),
        ),
        ("PUT", "acl/token", json!({"TemplatedPolicies": [{}]})),
        ("PUT", "acl/policy", json!({"Name": "app"})),
        ("PUT", "acl/policy", json!({"Name": "a b"})),
        ("PUT", "acl/policy", json!({"Name": ""})),
        ("PUT", &policy, json!({"ID": unused, "Name": "app"})),
        ("PUT", &format!("acl/policy/{unused}"), json!({"Name": "new"})),
        ("DELETE", "acl/policy/00000000-0000-0000-0000-000000000001", json!({})),
        ("DELETE", "acl/token/00000000-0000-0000-0000-000000000002", json!({})),
    ] {
        assert_ne!(root.status(method, path, &body.to_string()).await, 200, "{path} {body}");
    }
    assert!(writes(&app).await);

    root.call("DELETE", &format!("acl/role/{}", text(&role["ID"])), "").await;
    assert!(!writes(&app).await && writes(&copy).await);
    root.put(&policy, json!({"Name": "renamed", "Rules": r#"key "a" { policy = "read" }"#})).await;
    assert_eq!(copy.status("GET", "kv/a", "").await, 200);
    assert!(!writes(&copy).await);
    assert_eq!(root.status("GET", "acl/policy/name/app", "").await, 403);
    root.call("DELETE", &policy, "").await;
    assert_eq!(copy.status("GET", "kv/a", "").await, 403);
}
