//! Intentions and configuration entries over HTTP. The scripts of `consul-mesh` cover their rules.

use serde_json::{Value, json};
use testkit::process::until;
use tokio::task::JoinSet;

use super::acl::token_with;
use super::blocking::assert_wakes;
use super::fleet::Host;
use super::{Client, DENY};

fn exact(source: &str, destination: &str) -> String {
    format!("connect/intentions/exact?source={source}&destination={destination}")
}

async fn set(client: &Client, action: &str, source: &str, destination: &str) -> Value {
    client.put(&exact(source, destination), json!({"Action": action})).await
}

async fn is_allowed(client: &Client, source: &str, destination: &str) -> bool {
    let path = format!("connect/intentions/check?source={source}&destination={destination}");
    client.get(&path).await["Allowed"].as_bool().unwrap()
}

fn pairs(intentions: &Value) -> String {
    let pair = |shown: &Value| format!("{}>{}", shown["SourceName"], shown["DestinationName"]);
    Vec::from_iter(intentions.as_array().unwrap().iter().map(pair)).join(" ").replace('"', "")
}

async fn trust_domain(client: &Client) -> String {
    client.get("connect/ca/roots").await["TrustDomain"].as_str().unwrap().to_owned()
}

fn question(domain: &str, source: &str, target: &str) -> String {
    let uri = format!("spiffe://{domain}/ns/default/dc/dc1/svc/{source}");
    json!({"Target": target, "ClientCertURI": uri}).to_string()
}

async fn is_authorized(client: &Client, question: &str) -> bool {
    client.call("POST", "agent/connect/authorize", question).await["Authorized"].as_bool().unwrap()
}

#[tokio::test]
async fn all_routes_show_the_same_intentions_to_tokens_that_may_read_them() {
    let host = Host::alone(DENY).await;
    let root = &host.client;
    let draft = json!({"SourceName": "web", "DestinationName": "db", "Action": "allow", "Meta": {"a": "b"}});
    let id = root.call("POST", "connect/intentions", &draft.to_string()).await["ID"].take();
    let by_id = format!("connect/intentions/{}", id.as_str().unwrap());
    assert_wakes(root, "connect/intentions", set(root, "deny", "*", "db")).await;
    assert_wakes(root, "config/service-intentions/*", set(root, "allow", "batch", "*")).await;
    assert_wakes(root, "connect/callers/cache", set(root, "allow", "app", "cache")).await;

    let shown = root.get(&by_id).await;
    assert_eq!(shown, root.get(&exact("default/web", "default/default/db")).await);
    assert_eq!(shown["Meta"], draft["Meta"]);
    root.put(&by_id, shown).await;
    assert_eq!(root.get("config/service-intentions/db").await["Sources"][0]["LegacyID"], id);
    assert_eq!(pairs(&root.get("connect/intentions").await), "app>cache web>db *>db batch>*");
    assert_eq!(pairs(&root.get("connect/intentions?filter=Action==deny").await), "*>db");
    let matches = root.get("connect/intentions/match?by=destination&name=db&name=x").await;
    assert_eq!([&matches["db"], &matches["x"]].map(pairs), ["web>db *>db batch>*", "batch>*"]);
    let matches = root.get("connect/intentions/match?by=source&name=app").await;
    assert_eq!(pairs(&matches["app"]), "app>cache *>db");
    assert!(is_allowed(root, "web", "db").await && !is_allowed(root, "web", "cache").await);

    let (app, _) = token_with(root, "app", r#"service "app" { policy = "write" }"#).await;
    assert_eq!(pairs(&app.get("connect/intentions").await), "app>cache *>db batch>*");
    let defaults = |name: &str| json!({"Kind": "service-defaults", "Name": name}).to_string();
    assert_eq!(app.status("PUT", "config", &defaults("db")).await, 403);
    root.put("config", defaults("db")).await;
    app.put("config", defaults("app")).await;
    let readable = [
        app.get("config/service-defaults/app").await,
        app.get("config/service-intentions/*").await,
    ];
    assert_eq!(app.get("config/").await, json!(readable));
    for hidden in [&by_id, &exact("web", "db"), &exact("none", "db")] {
        assert_eq!(app.status("GET", hidden, "").await, 403, "{hidden}");
    }
    assert_eq!(root.status("GET", &exact("team/web", "db"), "").await, 501);
    assert_eq!(root.status("GET", "connect/intentions?ns=team", "").await, 400);
    root.call("DELETE", "config/service-intentions/db", "").await;
    assert_eq!(root.status("GET", &by_id, "").await, 404);

    // Writers of one destination lose none of each other's intentions.
    let mut writers = JoinSet::new();
    for number in 0..10 {
        let root = root.clone();
        writers.spawn(async move { set(&root, "deny", &format!("s{number}"), "db").await });
    }
    writers.join_all().await;
    let entry = root.get("config/service-intentions/db").await;
    assert_eq!(entry["Sources"].as_array().unwrap().len(), 10);
}

#[tokio::test]
async fn entries_come_from_the_settings_change_by_index_and_shape_the_chain() {
    let host = Host::alone(
        r#"config_entries { bootstrap = [
            { kind = "service-defaults", name = "web", protocol = "http" },
            { kind = "service-defaults", name = "db" },
        ] }"#,
    )
    .await;
    let (client, db) = (&host.client, "config/service-defaults/db");
    client.until(db, "/Name", "db").await;
    let mut entry = client.get("config/service-defaults?filter=Protocol==http").await[0].take();
    entry["Protocol"] = "grpc".into();
    let at_index = format!("config?cas={}", entry["ModifyIndex"]);
    for (path, is_written) in [("config?cas=0", false), (&*at_index, true), (&*at_index, false)] {
        assert_eq!(client.put(path, &entry).await, is_written, "{path}");
    }
    let index = client.get(db).await["ModifyIndex"].as_u64().unwrap();
    for (index, is_deleted) in [(index - 1, false), (index, true)] {
        assert_eq!(client.call("DELETE", &format!("{db}?cas={index}"), "").await, is_deleted);
    }

    // A reload creates the missing entry again, and leaves the changed one.
    client.put("agent/reload", "").await;
    client.until(db, "/Name", "db").await;
    let waiting = format!("discovery-chain/web?index={}&wait=1ms", u64::MAX);
    let chain =
        client.call("POST", &waiting, r#"{"OverrideConnectTimeout": "2s"}"#).await["Chain"].take();
    let target = &chain["Targets"]["web.default.default.dc1"];
    assert_eq!([&chain["Protocol"], &target["ConnectTimeout"]], ["grpc", "2s"]);
    assert_eq!(target["SNI"], format!("web.default.dc1.internal.{}", trust_domain(client).await));
    assert_eq!(client.status("GET", "discovery-chain/web?compile-dc=dc2", "").await, 501);
}

#[tokio::test]
async fn an_agent_follows_the_intentions_and_keeps_them_while_its_server_is_down() {
    let mut server = Host::alone(&format!("{DENY}\ndefault_intention_policy = \"allow\"")).await;
    let joining = server.join() + "acl { enabled = true, tokens { agent = \"root\" } }\n";
    let agent = Host::start("a", &joining);
    let strict = Host::start("b", &(joining + "default_intention_policy = \"deny\""));
    agent.until_healthy("a").await;
    strict.until_healthy("b").await;
    let (db, _) = token_with(&agent.client, "db", r#"service "db" { policy = "write" }"#).await;
    let domain = trust_domain(&db).await;
    let [of_web, of_app] = ["web", "app"].map(|source| question(&domain, source, "db"));
    assert!(is_authorized(&db, &of_web).await);
    assert!(!is_authorized(&strict.client, &of_web).await);
    assert!(!is_authorized(&db, &question("other.consul", "web", "db")).await);
    for (question, status) in
        [(question(&domain, "web", "cache"), 403), (question(&domain, "*", "db"), 400)]
    {
        assert_eq!(db.status("POST", "agent/connect/authorize", &question).await, status);
    }

    // The agent wakes a proxy with the denial.
    let path = "agent/connect/callers/db";
    let waiting = format!("{path}?index={}", db.index(path).await);
    let (callers, _) = tokio::join!(db.get(&waiting), set(&server.client, "deny", "web", "db"));
    assert_eq!(callers["Named"]["web"]["Action"], "deny");

    server.kill();
    assert!(is_authorized(&db, &of_app).await && !is_authorized(&db, &of_web).await);
    assert_eq!(db.get(path).await, callers);
}

#[tokio::test]
#[ignore = "slow"]
async fn an_agent_that_knows_no_intentions_refuses_until_its_server_returns() {
    let mut server = Host::alone("").await;
    let agent = Host::start("a", &server.join());
    agent.until_healthy("a").await;
    let (client, domain) = (&agent.client, trust_domain(&agent.client).await);
    let [known, unknown] = ["db", "cache"].map(|target| question(&domain, "web", target));
    assert!(is_authorized(client, &known).await);
    server.kill();
    assert_eq!(client.status("POST", "agent/connect/authorize", &unknown).await, 500);
    assert!(is_authorized(client, &known).await);

    server.restart();
    server.until_healthy("s").await;
    set(&server.client, "deny", "web", "db").await;
    until("the denial", async || !is_authorized(client, &known).await).await;
    assert!(is_authorized(client, &unknown).await);
}

/// Consul 1.8.7 saved the snapshot with these intentions, and made the decisions below:
///
/// ```text
/// allow web => db      deny * => db     allow */* => cache    deny batch => cache
/// allow admin => *     deny * => *      allow web => */*      allow team/batch => db
/// ```
#[tokio::test]
async fn a_snapshot_of_consul_brings_its_decisions_and_its_defaults() {
    let host = Host::alone("").await;
    let client = &host.client;
    let (status, skipped) =
        client.exchange("PUT snapshot", include_bytes!("consul-1.8.7.snap")).await;
    let skipped = String::from_utf8(skipped).unwrap();
    assert_eq!(status, 200, "{skipped}");
    for part in [
        r#""team/batch" => "default/db" of another namespace"#,
        r#""default/web" => "*/*" without effect"#,
    ] {
        assert!(skipped.contains(part), "{part}: {skipped}");
    }
    assert_eq!(
        client.get("discovery-chain/web").await["Chain"]["StartNode"],
        "router:web.default.default"
    );
    for (destination, allowed) in [("db", "web"), ("cache", "web admin other"), ("other", "admin")]
    {
        for source in ["web", "batch", "admin", "other"] {
            let decision = is_allowed(client, source, destination).await;
            assert_eq!(decision, allowed.contains(source), "{source} => {destination}");
        }
    }
    let id = client.get(&exact("web", "db")).await["ID"].take();
    let intention = client.get(&format!("connect/intentions/{}", id.as_str().unwrap())).await;
    assert_eq!([&intention["Description"], &intention["Meta"]["team"]], ["orders", "shop"]);
    assert_eq!(
        client.get("connect/defaults/web").await,
        json!({
            "Proxy": {"Name": "global", "Config": {"local_connect_timeout_ms": 1000, "own": {"a": ["b"]}}},
            "Service": {"Name": "web", "Protocol": "http", "MeshGateway": {"Mode": "local"}},
            "CarriesHttp": true,
            "HasChains": true,
        })
    );
}

#[tokio::test]
async fn only_the_first_intention_needs_the_right_for_the_name_in_lower_case() {
    let host = Host::alone(DENY).await;
    let rules = r#"service "DB" { policy = "read", intentions = "write" }"#;
    let (owner, _) = token_with(&host.client, "owner", rules).await;
    assert_eq!(owner.status("PUT", &exact("web", "DB"), r#"{"Action": "allow"}"#).await, 403);
    set(&host.client, "deny", "*", "DB").await;
    set(&owner, "allow", "web", "DB").await;
}

#[tokio::test]
async fn a_restore_keeps_the_entries_of_the_settings_that_its_snapshot_lacks() {
    let host = Host::alone(
        r#"config_entries { bootstrap = [
            { kind = "service-intentions", name = "db", sources { name = "*", action = "deny" } },
            { kind = "service-intentions", name = "vault", sources { name = "*", action = "deny" } },
        ] }"#,
    )
    .await;
    let client = &host.client;
    set(client, "allow", "web", "db").await;
    client.call("DELETE", "config/service-intentions/vault", "").await;
    let (_, snapshot) = client.exchange("GET snapshot", b"").await;
    set(client, "deny", "web", "db").await;
    assert_eq!(client.exchange("PUT snapshot", &snapshot).await.0, 200);
    assert!(is_allowed(client, "web", "db").await);
    assert!(!is_allowed(client, "web", "vault").await);
    set(client, "allow", "web", "vault").await;
    assert!(!is_allowed(client, "batch", "vault").await);
}

#[tokio::test]
async fn a_chain_that_a_restore_breaks_selects_no_instance() {
    let host = Host::alone(
        r#"config_entries { bootstrap { kind = "service-defaults", name = "web", protocol = "tcp" } }"#,
    )
    .await;
    let (client, defaults) = (&host.client, "config/service-defaults/web");
    client.put("config", json!({"Kind": "proxy-defaults", "Config": {"protocol": "http"}})).await;
    client.call("DELETE", defaults, "").await;
    let splitter = json!({"Kind": "service-splitter", "Name": "web", "Splits": [{"Weight": 100}]});
    client.put("config", splitter).await;
    let service = json!({"Service": "web", "Connect": {"Native": true}});
    client.put("catalog/register", json!({"Node": "n", "Address": "a", "Service": service})).await;
    let (_, snapshot) = client.exchange("GET snapshot", b"").await;
    assert_eq!(client.exchange("PUT snapshot", &snapshot).await.0, 200);

    let selected = async || {
        let chains = client.get("connect/chains?service=:web").await;
        let filter = chains[0]["Targets"][0]["Subset"]["Filter"].as_str().unwrap_or_default();
        let filter = String::from_iter(filter.bytes().map(|byte| format!("%{byte:02X}")));
        client.get(&format!("health/connect/web?filter={filter}")).await.as_array().unwrap().len()
    };
    assert_eq!(selected().await, 0);
    client.call("DELETE", defaults, "").await;
    assert_eq!(selected().await, 1);
}
