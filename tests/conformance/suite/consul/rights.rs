//! Every route needs the rights that `docs/consul/acl.md` lists, also after a wait.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use testkit::http_client::ask;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::acl::token_with;
use super::dns::look_up;
use super::logins::{Key, rule};
use super::{Agents, Client, DENY, route_of, routes};

const RESOURCES: [&str; 11] = [
    "acl",
    "agent",
    "event",
    "intentions",
    "key",
    "mesh",
    "node",
    "operator",
    "query",
    "service",
    "session",
];

/// Levels by resource.
type Levels = BTreeMap<&'static str, &'static str>;

/// A row of the table in the documentation.
#[derive(Clone)]
struct Row {
    needs: Levels,
    otherwise: &'static str,
}

fn documented() -> BTreeMap<String, Row> {
    let page = include_str!("../../../../docs/consul/acl.md");
    let (_, table) = page.split_once("| routes | need | otherwise |\n|---|---|---|\n").unwrap();
    let quoted = |cell: &'static str| cell.split('`').skip(1).step_by(2);
    let mut rows = BTreeMap::new();
    for line in table.lines().take_while(|line| line.starts_with('|')) {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        let needs =
            quoted(cells[2].split(';').next().unwrap()).map(|it| it.split_once(':').unwrap());
        let row = Row { needs: needs.collect(), otherwise: cells[3] };
        for route in quoted(cells[1]) {
            assert!(rows.insert(route.to_owned(), row.clone()).is_none(), "{route} has two rows");
        }
    }
    rows
}

/// For each route: a request, its body, and the status and a part of the answer if it is served. They
/// run in this order.
const SAMPLES: &str = r#"
PUT kv/k | hidden | 200 true
GET kv/k?raw | | 200 hidden
PUT txn | [{"KV": {"Verb": "set", "Key": "k"}}] | 200 Results
DELETE kv/k | | 200 true
PUT session/create | | 200 ID
GET session/info/$SESSION | | 200 m0
GET session/node/m0 | | 200 m0
GET session/list | | 200 m0
PUT session/renew/$SESSION | | 200 m0
PUT session/destroy/$SESSION | | 200 true
PUT catalog/register | {"Node": "n", "Address": "a", "Service": {"Service": "s"}} | 200 true
PUT catalog/deregister | {"Node": "n"} | 200 true
GET catalog/datacenters | | 200 dc1
GET catalog/nodes | | 200 m0
GET catalog/node/m0 | | 200 web
GET catalog/node-services/m0 | | 200 web
GET catalog/services | | 200 web
GET catalog/service/web | | 200 web
GET catalog/connect/db | | 200 web
GET health/node/m0 | | 200 web
GET health/checks/web | | 200 web
GET health/state/any | | 200 web
GET health/service/web | | 200 web
GET health/connect/db | | 200 web
GET health/ingress/db | | 200 edge
GET catalog/gateway-services/edge | | 200 db
GET agent/services | | 200 web
GET agent/service/web | | 200 web
GET agent/checks | | 200 web
GET agent/health/service/id/web | | 200 web
GET agent/health/service/name/web | | 200 web
PUT agent/service/register | {"Name": "new"} | 200
PUT agent/check/register | {"Name": "c", "TTL": "1h", "ServiceID": "new"} | 200
PUT agent/check/pass/c | | 200
PUT agent/check/warn/c | | 200
PUT agent/check/fail/c | | 200
PUT agent/check/update/c | {"Status": "passing"} | 200
PUT agent/check/deregister/c | | 200
PUT agent/service/maintenance/new?enable=1 | | 200
PUT agent/service/deregister/new | | 200
PUT agent/maintenance?enable=1 | | 200
PUT agent/reload | | 200
GET agent/self | | 200 m0
GET agent/host | | 200 Host
GET agent/metrics | | 200 Gauges
GET agent/monitor?loglevel=none | | 400 Unknown log level
PUT agent/token/agent | {} | 200
GET agent/members | | 200 m0
PUT agent/join/127.0.0.1 | | 200
PUT agent/force-leave/m0 | | 200
GET connect/ca/roots | | 200 RootCert
GET connect/ca/configuration | | 200 LeafCertTTL
PUT connect/ca/configuration | {"Provider": "consul"} | 200
PUT connect/ca/rotate | | 200 RootCert
GET agent/connect/ca/roots | | 200 RootCert
GET agent/connect/ca/leaf/web | | 200 CertPEM
PUT config | {"Kind": "proxy-defaults"} | 200 true
GET config/service-intentions/db | | 200 $INTENTION
GET connect/defaults/db | | 200 global
GET connect/chains?service=:api | | 200 grpc
GET connect/http | | 200 api
PUT connect/http | {"Enabled": true} | 200 true
DELETE config/proxy-defaults/global | | 200 {}
GET discovery-chain/db | | 200 resolver
POST discovery-chain/db | {} | 200 resolver
GET connect/intentions | | 200 $INTENTION
GET connect/intentions/match?by=destination&name=db | | 200 $INTENTION
GET connect/intentions/check?source=a&destination=db | | 200 true
GET connect/callers/db | | 200 $INTENTION
GET agent/connect/callers/db | | 200 $INTENTION
POST agent/connect/authorize | {"Target": "db", "ClientCertURI": "spiffe://a/ns/default/dc/a/svc/a"} | 200 Reason
GET connect/intentions/$INTENTION | | 200 allow
PUT connect/intentions/$INTENTION | {"SourceName": "a", "DestinationName": "db", "Action": "deny"} | 200 ID
DELETE connect/intentions/$INTENTION | | 200 true
POST connect/intentions | {"SourceName": "a", "DestinationName": "db", "Action": "deny"} | 200 ID
PUT connect/intentions/exact?source=a&destination=db | {"Action": "allow"} | 200 true
GET connect/intentions/exact?source=a&destination=db | | 200 allow
DELETE connect/intentions/exact?source=a&destination=db | | 200 true
GET status/leader | | 200 127.0.0.1
GET status/peers | | 200 127.0.0.1
GET coordinate/datacenters | | 200 dc1
GET coordinate/nodes | | 200 []
GET coordinate/node/m0 | | 404
GET operator/raft/configuration | | 200 m0
DELETE operator/raft/peer?id=none | | 500 was not found
POST operator/raft/transfer-leader | | 500 cannot find peer
GET operator/autopilot/configuration | | 200 MinQuorum
PUT operator/autopilot/configuration | {} | 200 true
GET operator/autopilot/health | | 200 m0
GET operator/autopilot/state | | 200 m0
GET operator/usage | | 200 ServiceInstances
GET snapshot | | 200
PUT snapshot | x | 500 failed to read
PUT event/fire/deploy | | 200 deploy
GET event/list | | 200 deploy
POST query | {"Name": "new", "Service": {"Service": "web"}} | 200 ID
GET query | | 200 $QUERY
GET query/$QUERY | | 200 $QUERY
PUT query/$QUERY | {"Name": "other", "Service": {"Service": "web"}} | 200
DELETE query/$QUERY | | 200
GET agent/version | | 200 HumanVersion
GET acl/templated-policies | | 200 builtin/dns
GET acl/templated-policy/name/builtin/dns | | 200 query_prefix
POST acl/templated-policy/preview/builtin/node | {"Name": "n"} | 200 Rules
PUT acl/bootstrap | | 403 no longer allowed
POST acl/login | {"AuthMethod": "etcd"} | 400 user:password
POST acl/logout | | 403 only a token from a login
PUT acl/auth-method | $METHOD | 200 jwt
GET acl/auth-methods | | 200 jwt
GET acl/auth-method/m | | 200 ClaimMappings
PUT acl/auth-method/m | $METHOD | 200 jwt
PUT acl/binding-rule | {"AuthMethod": "m", "BindType": "role", "BindName": "new"} | 200 new
GET acl/binding-rules | | 200 $RULE
GET acl/binding-rule/$RULE | | 200 $RULE
PUT acl/binding-rule/$RULE | {"BindType": "role", "BindName": "other"} | 200 other
DELETE acl/binding-rule/$RULE | | 200 true
DELETE acl/auth-method/m | | 200 true
GET acl/replication | | 200 Enabled
GET acl/token/self | | 200 SecretID
PUT acl/token | {"AccessorID": "$TOKEN"} | 200 SecretID
GET acl/tokens | | 200 $TOKEN
GET acl/token/$TOKEN | | 200 $TOKEN
PUT acl/token/$TOKEN | {} | 200 $TOKEN
DELETE acl/token/$TOKEN | | 200 true
PUT acl/policy | {"Name": "new"} | 200 new
GET acl/policies | | 200 $POLICY
GET acl/policy/$POLICY | | 200 $POLICY
PUT acl/policy/$POLICY | {"Name": "other"} | 200 other
DELETE acl/policy/$POLICY | | 200 true
PUT acl/role | {"Name": "new"} | 200 new
GET acl/roles | | 200 $ROLE
GET acl/role/$ROLE | | 200 $ROLE
PUT acl/role/$ROLE | {"Name": "other"} | 200 other
DELETE acl/role/$ROLE | | 200 true
PUT agent/leave | | 200
"#;

/// Makes one token for each set of levels.
struct Tokens {
    root: Client,
    made: BTreeMap<Levels, Client>,
}

impl Tokens {
    async fn with(&mut self, levels: &Levels) -> Client {
        if !self.made.contains_key(levels) {
            let rules = String::from_iter(levels.iter().map(|(&resource, level)| match resource {
                "intentions" => {
                    let policy = levels.get("service").unwrap_or(&"deny");
                    format!(
                        "service_prefix \"\" {{ policy = {policy:?}, intentions = {level:?} }}\n"
                    )
                }
                "acl" | "mesh" | "operator" => format!("{resource} = \"{level}\"\n"),
                _ => format!("{resource}_prefix \"\" {{ policy = \"{level}\" }}\n"),
            }));
            let (client, _) =
                token_with(&self.root, &format!("p{}", self.made.len()), &rules).await;
            self.made.insert(levels.clone(), client);
        }
        self.made[levels].clone()
    }
}

/// No rights, and for each needed right all others with the next weaker one.
fn too_weak(needs: &Levels) -> Vec<Levels> {
    let all_but = |(&resource, &level): (&&'static str, &&str)| {
        let mut levels = Levels::from(RESOURCES.map(|it| (it, "write")));
        match level {
            "write" => levels.insert(resource, "read"),
            // Without a rule, the right for the service would include this one.
            _ if resource == "intentions" => levels.insert(resource, "deny"),
            _ => levels.remove(resource),
        };
        levels
    };
    needs.iter().map(all_but).chain((!needs.is_empty()).then(Levels::new)).collect()
}

fn proxy_of(destination: &str) -> Value {
    json!({"Name": "web", "Service": "web", "Kind": "connect-proxy", "Proxy": {"DestinationServiceName": destination}})
}

#[tokio::test]
async fn every_route_needs_the_rights_of_its_row() {
    let rows = documented();
    assert_eq!(
        BTreeSet::from_iter(rows.keys().cloned()),
        BTreeSet::from_iter(routes()),
        "rows and routes"
    );
    let agents = Agents::start(1, &[], DENY).await;
    let root = agents.clients[0].with("root");
    let mut web = proxy_of("db");
    web["Check"] = json!({"TTL": "1h", "Status": "passing"});
    root.put("agent/service/register", web).await;
    root.until("health/checks/web", "/0/Status", "passing").await;
    root.put("agent/service/register", json!({"Name": "edge", "Kind": "ingress-gateway"})).await;
    let listener = json!({"Port": 1, "Services": [{"Name": "db"}]});
    root.put("config", json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]}))
        .await;
    root.put("config", json!({"Kind": "service-defaults", "Name": "api", "Protocol": "grpc"}))
        .await;
    let method = root.put("acl/auth-method", Key(1).method("m")).await;
    let rule = root.put("acl/binding-rule", rule("m", "role")).await;
    let id = async |path| {
        root.put(path, json!({"Name": "old"})).await["ID"].as_str().unwrap().to_owned()
    };
    let intention = r#"{"SourceName": "a", "DestinationName": "db", "Action": "allow"}"#;
    let intention = root.call("POST", "connect/intentions", intention).await;
    let query =
        root.call("POST", "query", r#"{"Name": "old", "Service": {"Service": "web"}}"#).await;
    let samples = SAMPLES
        .replace("$QUERY", query["ID"].as_str().unwrap())
        .replace("$INTENTION", intention["ID"].as_str().unwrap())
        .replace("$SESSION", &root.session("").await)
        .replace("$TOKEN", "11111111-1111-1111-1111-111111111111")
        .replace("$METHOD", &method.to_string())
        .replace("$RULE", rule["ID"].as_str().unwrap())
        .replace("$POLICY", &id("acl/policy").await)
        .replace("$ROLE", &id("acl/role").await);

    let (mut tokens, mut tried) = (Tokens { root, made: BTreeMap::new() }, BTreeSet::new());
    for sample in samples.trim().lines() {
        let [request, body, served] = Vec::from_iter(sample.split('|').map(str::trim))[..] else {
            panic!("{sample}")
        };
        let (served_status, shown) = served.split_once(' ').unwrap_or((served, ""));
        let Row { needs, otherwise } = &rows[&route_of(request)];
        for levels in too_weak(needs) {
            let (status, answer) =
                tokens.with(&levels).await.exchange(request, body.as_bytes()).await;
            let answer = String::from_utf8_lossy(&answer);
            let is_refused = match *otherwise {
                "filtered" => status == 200 && !answer.contains(shown),
                code => status.to_string() == code && answer.contains("Permission denied"),
            };
            assert!(is_refused, "{request} with {levels:?}: {status} {answer}");
        }
        let (status, answer) = tokens.with(needs).await.exchange(request, body.as_bytes()).await;
        let answer = String::from_utf8_lossy(&answer);
        assert!(
            status.to_string() == served_status && answer.contains(shown),
            "{request}: {status} {answer}"
        );
        tried.insert(route_of(request));
    }
    assert_eq!(tried, BTreeSet::from_iter(routes()), "samples and routes");
}

#[tokio::test]
async fn a_proxy_needs_the_rights_for_its_destination() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = &agents.clients[0].with("root");
    let rules = r#"service "web" { policy = "write" } service "own" { policy = "write" }
        service "db" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let (web, _) = token_with(root, "web", rules).await;
    let mut both = proxy_of("own");
    both["Proxy"]["destination_service_name"] = "db".into();
    for (proxy, statuses) in
        [(proxy_of("db"), [403, 403, 409]), (both, [400, 403, 409]), (proxy_of("own"), [200; 3])]
    {
        let requests = [
            ("agent/service/register", proxy.clone()),
            ("catalog/register", json!({"Node": "m0", "SkipNodeUpdate": true, "Service": proxy})),
            ("txn", json!([{"Service": {"Verb": "set", "Node": "m0", "Service": proxy}}])),
        ];
        for ((path, body), status) in requests.into_iter().zip(statuses) {
            assert_eq!(web.status("PUT", path, &body.to_string()).await, status, "{path} {body}");
        }
    }
    root.put("agent/service/register", proxy_of("secret")).await;
    root.until("health/connect/secret", "/0/Service/ID", "web").await;
    for path in ["health/connect/secret", "catalog/connect/secret"] {
        assert_eq!(web.get(path).await, json!([]), "{path}");
    }
}

#[tokio::test]
async fn a_client_without_rights_adds_nothing_to_the_log() {
    let agents = Agents::start(1, &[], DENY).await;
    let (guest, before) = (&agents.clients[0], agents.cluster.status(0).await.unwrap().raft_index);
    guest.put("catalog/register", json!({"Node": "m0", "SkipNodeUpdate": true})).await;
    guest.put("catalog/deregister", json!({"Node": "m0", "ServiceID": "coming"})).await;
    let removal =
        json!([{"Service": {"Verb": "delete", "Node": "m0", "Service": {"ID": "coming"}}}]);
    assert_eq!(guest.status("PUT", "txn", &removal.to_string()).await, 409);
    assert_eq!(agents.cluster.status(0).await.unwrap().raft_index, before);
}

#[tokio::test]
async fn dns_shows_only_what_the_default_token_may_read() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = agents.clients[0].with("root");
    let service = json!({"Service": "web", "Address": "192.0.2.2"});
    let node = json!({"Node": "n", "Address": "192.0.2.1", "NodeMeta": {"rack": "r1"}, "Service": service});
    root.put("catalog/register", node).await;
    let mut tokens = Tokens { root: root.clone(), made: BTreeMap::new() };
    let (of_node, of_instance) = (&["node"][..], &["node", "service"][..]);
    for (question, shown, needs) in [
        ("n.node.consul A", "192.0.2.1", of_node),
        ("n.node.consul TXT", "r1", of_node),
        ("1.2.0.192.in-addr.arpa PTR", "n.node", of_node),
        ("web.service.consul ANY", "192.0.2.2", of_instance),
        ("_web._tcp.service.consul SRV tcp", "192.0.2.2", of_instance),
        ("2.2.0.192.in-addr.arpa PTR", "web.service", of_instance),
        ("consul NS", "m0.node", of_instance),
        ("consul NS", "127.0.0.1", of_instance),
        ("consul SOA", "SOA", &[]),
        ("c0000209.addr.consul A", "192.0.2.9", &[]),
    ] {
        let needs = Levels::from_iter(needs.iter().map(|&resource| (resource, "read")));
        for levels in too_weak(&needs).into_iter().chain([needs.clone()]) {
            root.put("agent/token/default", json!({"Token": tokens.with(&levels).await.token}))
                .await;
            let answer = look_up(agents.dns_ports[0], question).await.join("\n");
            assert_eq!(
                answer.contains(shown),
                levels == needs,
                "{question} with {levels:?}: {answer}"
            );
        }
    }
}

/// Sends the head of a request whose body has this length.
pub(super) async fn begin(client: &Client, request: &str, length: usize) -> TcpStream {
    let (method, path) = request.split_once(' ').unwrap();
    let head = format!(
        "{method} /v1/{path} HTTP/1.0\r\nX-Consul-Token: {}\r\nContent-Length: {length}\r\n\r\n",
        client.token
    );
    let mut stream = TcpStream::connect(&client.address).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    stream
}

pub(super) async fn rest_of(mut stream: TcpStream) -> String {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn a_request_that_waits_loses_the_rights_that_its_token_loses() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = &agents.clients[0].with("root");
    let change = async |word: &str| {
        root.put("kv/k", word).await;
        root.put("agent/service/register", json!({"Name": "db", "Tags": [word]})).await;
        root.put("event/fire/e", word).await;
        root.session(&json!({"Name": word}).to_string()).await;
        root.until("catalog/services", "/db/0", word).await;
    };
    change("before").await;
    let token =
        async || root.put("acl/token", json!({"Policies": [{"Name": "global-management"}]})).await;
    let (deleted, emptied, kept) = (token().await, token().await, token().await);
    let hash = root.get("agent/service/db").await["ContentHash"].as_str().unwrap().to_owned();
    let mut requests = vec![format!("GET agent/service/db?hash={hash}")];
    for path in [
        "kv/k",
        "kv/?recurse",
        "health/service/db",
        "catalog/services",
        "session/list",
        "event/list",
    ] {
        let separator = if path.contains('?') { '&' } else { '?' };
        requests.push(format!("GET {path}{separator}index={}", root.index(path).await));
    }
    let mut waiting = Vec::new();
    for token in [&deleted, &emptied, &kept] {
        let client = root.with(token["SecretID"].as_str().unwrap());
        let mut queries = Vec::new();
        for request in &requests {
            queries.push(begin(&client, &format!("{request}&wait=2s"), 0).await);
        }
        let mut monitor = begin(&client, "GET agent/monitor", 0).await;
        monitor.read_exact(&mut [0; 12]).await.unwrap();
        waiting.push((token, queries, begin(&client, "PUT kv/slow", 1).await, monitor));
    }
    // When this query has waited, so have the earlier ones.
    root.get(&format!("kv/k?index={}&wait=50ms", u64::MAX)).await;
    let path = |token: &Value| format!("acl/token/{}", token["AccessorID"].as_str().unwrap());
    root.call("DELETE", &path(&deleted), "").await;
    root.put(&path(&emptied), "{}").await;
    change("later!").await;
    let logged = json!({"Name": "later!", "TTL": "1h"});
    root.put("agent/check/register", logged).await;
    root.put("agent/check/pass/later!", "").await;

    // Also in Base64.
    let shows_change = |answer: &str| answer.contains("later!") || answer.contains("bGF0ZXIh");
    for (token, queries, mut put, mut monitor) in waiting {
        let has_rights = *token == kept;
        for (request, query) in requests.iter().zip(queries) {
            let answer = rest_of(query).await;
            // On a busy machine, the wait can end before the change.
            assert!(has_rights || !shows_change(&answer), "{request}: {answer}");
            assert!(!has_rights || answer.starts_with("HTTP/1.0 200"), "{request}: {answer}");
        }
        put.write_all(b"x").await.unwrap();
        assert!(rest_of(put).await.starts_with(if has_rights {
            "HTTP/1.0 200"
        } else {
            "HTTP/1.0 403"
        }));
        let mut log = Vec::new();
        while !shows_change(&String::from_utf8_lossy(&log))
            && monitor.read_buf(&mut log).await.unwrap() > 0
        {}
        assert_eq!(shows_change(&String::from_utf8_lossy(&log)), has_rights);
    }
    assert_eq!(root.ask("GET", "kv/slow?raw", "").await.body, "x");
}

#[tokio::test]
async fn the_host_whitelist_holds_on_consuls_port() {
    let agents = Agents::start(1, &["--host-whitelist=127.0.0.1"], "").await;
    let client = &agents.clients[0];
    let foreign = [("Host", "other.example"), ("Origin", "http://other.example")];
    assert_eq!(ask(&client.address, "PUT", "/v1/kv/a", &foreign, "x").await.status, 421);
    assert_eq!(ask(&client.address, "PUT", "/v1/kv/a", &foreign[..1], "x").await.status, 421);
    let own = ask(&client.address, "GET", "/v1/kv/a", &[], "").await;
    assert_eq!((own.status, own.header("access-control-allow-origin")), (404, None));
}

#[tokio::test]
async fn only_the_site_of_the_response_headers_may_use_consuls_port() {
    let settings =
        r#"http_config { response_headers { "Access-Control-Allow-Origin" = "http://good" } }"#;
    let agents = Agents::start(1, &[], settings).await;
    let put = async |origin| {
        ask(&agents.clients[0].address, "PUT", "/v1/kv/a", &[("Origin", origin)], "x").await
    };
    let refused = put("http://bad").await;
    assert!(refused.status == 403 && refused.body.contains("response_headers"), "{refused:?}");
    assert_eq!(agents.clients[0].status("GET", "kv/a", "").await, 404);
    let served = put("http://good").await;
    let allowed = served.header("access-control-allow-origin");
    assert_eq!((served.status, allowed), (200, Some("http://good")));
}
