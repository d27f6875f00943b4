//! Ingress and terminating gateways: their lists, and the calls through Envoy.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use testkit::http_client::try_ask;
use testkit::process::{free_port, run, until};
use tokio::net::{TcpListener, TcpStream};

use super::harness::{
    Application, Kind, LOOPBACK, Service, agent, set_intention, token_of, until_answered,
    until_refused,
};
use super::web::{
    Connection, application, assert_one_request_at_a_time, caller, declare, envoy, instance,
    outcome, until_outcome,
};
use crate::consul::fleet::Host;

const BEHIND_TLS: &str = "/\nx-forwarded-proto: https";

/// Gives the token with this secret the identities of these services.
pub(super) async fn set_identities(agent: &Host, token: &str, services: &[&str]) {
    let id = agent.client.with(token).get("acl/token/self").await["AccessorID"].take();
    let identities = Vec::from_iter(services.iter().map(|name| json!({"ServiceName": name})));
    agent
        .client
        .put(
            &format!("acl/token/{}", id.as_str().unwrap()),
            json!({"ServiceIdentities": identities}),
        )
        .await;
}

async fn register_external(agent: &Host, name: &str, host: &str, port: u16, tag: &str) {
    let service = json!({
        "ID": format!("{name}-{tag}"), "Service": name, "Address": host, "Port": port,
        "Tags": [tag],
    });
    agent
        .client
        .put(
            "catalog/register",
            json!({"Node": "outside", "Address": LOOPBACK, "Service": service}),
        )
        .await;
}

/// Waits until the application of this name answers, behind a certificate that these roots verify.
async fn until_verified(url: &str, roots: &Path, name: &str) {
    until(&format!("a verified call to {url}"), async || {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "--connect-to", &format!("::{LOOPBACK}:"), url]);
        curl.arg("--cacert").arg(roots);
        run(curl).await.stdout.starts_with(name)
    })
    .await;
}

/// Its headers count from then on, and not before.
async fn trust_a_load_balancer(agent: &Host, port: u16) {
    assert!(
        Connection::open(port)
            .await
            .unwrap()
            .get(BEHIND_TLS)
            .await
            .body
            .contains("x-forwarded-proto: http\r")
    );
    let trust = json!({"Kind": "proxy-defaults", "Config": {"envoy_gateway_trusted_hops": 1}});
    agent.client.put("config", trust).await;
    until("the load balancer's header", async || {
        let page = async { Connection::open(port).await?.try_get(BEHIND_TLS).await };
        page.await.is_ok_and(|page| page.body.contains("x-forwarded-proto: https"))
    })
    .await;
}

fn terminating(services: &Value) -> Value {
    json!({"Kind": "terminating-gateway", "Name": "exit", "Services": services})
}

#[tokio::test]
async fn the_lists_of_a_service_have_its_gateways() {
    let agent = agent().await;
    for (id, name, kind) in [
        ("a", "exit", "terminating"),
        ("b", "EXIT", "terminating"),
        ("c", "exit", "ingress"),
        ("d", "edge", "ingress"),
    ] {
        let gateway = json!({"ID": id, "Name": name, "Kind": format!("{kind}-gateway"), "Port": 1});
        agent.client.put("agent/service/register", gateway).await;
    }
    let ids = |list: Value| {
        Vec::from_iter(list.as_array().unwrap().iter().map(|it| it["Service"]["ID"].clone()))
    };
    let waiting =
        format!("health/connect/db?index={}", agent.client.index("health/connect/db").await);
    let (woken, _) = tokio::join!(
        agent.client.get(&waiting),
        agent.client.put("config", terminating(&json!([{"Name": "db"}])))
    );
    assert_eq!(ids(woken), ["a"]);
    let index = agent.client.index("health/connect/db").await;
    set_intention(&agent, "a", "db", "allow").await;
    assert_eq!(agent.client.index("health/connect/db").await, index);

    let listeners = json!([{"Port": 9000, "Services": [{"Name": "db"}]}]);
    agent
        .client
        .put("config", json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": listeners}))
        .await;
    assert_eq!(ids(agent.client.get("health/ingress/db").await), ["d"]);
    let row = &agent.client.get("catalog/gateway-services/edge").await[0];
    assert_eq!(
        json!([row["Service"], row["Port"], row["Protocol"]]),
        json!([{"Name": "db"}, 9000, "tcp"])
    );
    assert_eq!(agent.client.with("").get("health/ingress/db").await, json!([]));
    agent.client.call("DELETE", "config/terminating-gateway/exit", "").await;
    assert_eq!(agent.client.get("health/connect/db").await, json!([]));
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn an_ingress_gateway_chooses_by_host_under_the_intentions() {
    let (agent, [ready, tcp, http, admin]) = (agent().await, [(); 4].map(|()| free_port()));
    let db = Service::start(&agent, Kind::Ours, "db", None).await;
    let mut proxies = Vec::new();
    for name in ["web", "api", "other"] {
        declare(&agent, name, "http").await;
        proxies.push(instance(&agent, name, application(name).await, json!({})).await);
    }
    set_intention(&agent, "edge", "*", "allow").await;
    let token = token_of(&agent, "edge").await;
    let flags = format!(
        "-gateway ingress -register -service edge -address {LOOPBACK}:{ready} -admin-bind {LOOPBACK}:{admin}"
    );
    let _edge = envoy(&agent, &token, &flags);
    let page = async |port, path| {
        try_ask(&format!("{LOOPBACK}:{port}"), "GET", path, &[], "")
            .await
            .map(|it| it.body)
            .unwrap_or_default()
    };
    until("a gateway without an entry", async || page(ready, "/ready").await.contains("LIVE"))
        .await;
    agent.until_logged("write an entry of the kind ingress-gateway").await;
    let dump = page(admin, "/config_dump").await;
    assert!(dump.contains("local_agent") && !dump.contains(&token));

    let entry = |has_tls: bool, last_host: &str| {
        let services = json!([
            {"Name": "web"}, {"Name": "api", "Hosts": ["API.example", "a.example:1"]},
            {"Name": "other", "Hosts": [last_host]},
        ]);
        let listeners = json!([
            {"Port": tcp, "Services": [{"Name": "db"}]},
            {"Port": http, "Protocol": "http", "Services": services},
        ]);
        json!({
            "Kind": "ingress-gateway", "Name": "edge", "TLS": {"Enabled": has_tls},
            "Listeners": listeners,
        })
    };
    agent.client.put("config", entry(false, "*")).await;
    until_answered(tcp, db.application.port).await;
    for (host, name) in [
        ("web.ingress.consul:1", "web"),
        (&format!("api.example:{http}"), "api"),
        ("a.example:1", "api"),
        ("a.example", "other"),
    ] {
        until_outcome(http, &format!("/\nhost: {host}"), name).await;
    }
    trust_a_load_balancer(&agent, http).await;
    let mut open = Connection::open(http).await.unwrap();
    let body = open.get("/\nx-forwarded-client-cert: URI=forged").await.body;
    assert!(body.contains("/svc/edge") && !body.contains("forged"), "{body}");
    set_intention(&agent, "edge", "other", "deny").await;
    open.until("/", "403").await;

    let roots = agent.path("roots.pem");
    std::fs::write(&roots, agent.client.ask("GET", "connect/ca/roots?pem", "").await.body).unwrap();
    set_intention(&agent, "edge", "other", "allow").await;
    for (last_host, host, name) in
        [("b.example", "web.ingress.consul", "web"), ("c.example", "c.example", "other")]
    {
        agent.client.put("config", entry(true, last_host)).await;
        until_verified(&format!("https://{host}:{http}/"), &roots, name).await;
    }
    let dump = page(admin, "/config_dump?resource=dynamic_listeners").await;
    assert!(dump.contains("request_headers_timeout") && dump.contains("socket_connect_timeout"));
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn a_terminating_gateway_stands_for_each_of_its_services() {
    let (agent, db, port) = (agent().await, Application::start().await, free_port());
    register_external(&agent, "db", LOOPBACK, db.port, "v1").await;
    register_external(&agent, "web", "localhost", application("one").await, "v1").await;
    register_external(&agent, "web", LOOPBACK, application("two").await, "v2").await;
    declare(&agent, "web", "http").await;
    set_intention(&agent, "app", "*", "allow").await;
    let token = token_of(&agent, "exit").await;
    set_identities(&agent, &token, &["exit", "db", "web"]).await;
    let exit = envoy(
        &agent,
        &token,
        &format!("-gateway terminating -register -service exit -address {LOOPBACK}:{port}"),
    );
    exit.until_logged("starting workers").await;
    agent.until_logged("write an entry of the kind terminating-gateway").await;
    agent.client.put("config", terminating(&json!([{"Name": "db"}, {"Name": "web"}]))).await;
    let (own, (_app, web)) = (
        Service::start(&agent, Kind::Ours, "app", Some("db")).await,
        caller(&agent, "app", "web").await,
    );
    until_answered(own.upstream, db.port).await;
    until_outcome(web, "/", "two").await;

    let resolver = json!({
        "Kind": "service-resolver", "Name": "web", "DefaultSubset": "v1",
        "Subsets": {"v1": {"Filter": "v1 in Service.Tags"}},
    });
    agent.client.put("config", resolver).await;
    let mut open = Connection::open(web).await.unwrap();
    until("only the subset", async || open.tally(10).await.into_keys().eq(["one"])).await;
    let body = open.get("/\nhost: caller").await.body;
    assert!(body.contains("host: localhost") && body.contains("/svc/app"), "{body}");

    set_intention(&agent, "app", "db", "deny").await;
    until_refused(own.upstream).await;
    assert_eq!(outcome(web, "/").await, "one");
    // Its connection to the gateway is open, and must not outlast the right.
    set_identities(&agent, &token, &["exit", "db"]).await;
    until("a refusal", async || open.get("/").await.status != 200).await;
    assert!(open.tally(10).await.into_keys().all(|outcome| outcome != "one"));
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn a_terminating_gateway_verifies_its_instances() {
    let (agent, https) = (agent().await, free_port());
    for command in ["tls ca create", "tls cert create -server", "tls cert create -cli"] {
        assert_eq!(agent.command(command).await.status, Some(0));
    }
    let file = |name: &str| agent.path(&format!("{name}.pem"));
    let (ca, cert, key) =
        (file("consul-agent-ca"), file("dc1-server-consul-0"), file("dc1-server-consul-0-key"));
    // Another agent stands in for a service with mutual TLS.
    let stanza = format!(
        "ca_file = {ca:?}, cert_file = {cert:?}, key_file = {key:?}, verify_incoming = true"
    );
    let _bank =
        Host::alone(&format!("ports {{ https = {https} }}\ntls {{ https {{ {stanza} }} }}")).await;
    register_external(&agent, "bank", LOOPBACK, https, "v1").await;
    declare(&agent, "bank", "http").await;
    set_intention(&agent, "app", "bank", "allow").await;
    let admin = format!("{LOOPBACK}:{}", free_port());
    let _exit = envoy(
        &agent,
        "root",
        &format!(
            "-gateway terminating -register -service exit -address {LOOPBACK}:{} -admin-bind {admin}",
            free_port()
        ),
    );
    let (_app, port) = caller(&agent, "app", "bank").await;
    let (path, answer) = ("/v1/catalog/datacenters", r#"["dc1"]"#);
    let link = async |name: &str, ca: &Path| {
        let link = json!({
            "Name": "bank", "CAFile": ca, "CertFile": file("dc1-cli-consul-0"),
            "KeyFile": file("dc1-cli-consul-0-key"), "SNI": name,
        });
        agent.client.put("config", terminating(&json!([link]))).await;
    };
    for (name, expected) in [("server.dc1.consul", answer), ("other.example", "503"), ("", answer)]
    {
        link(name, &ca).await;
        until_outcome(port, path, expected).await;
    }

    let late = agent.path("late/ca.pem");
    link("", &late).await;
    agent.until_logged("late/ca.pem").await;
    until_outcome(port, path, "503").await;

    // The file appears with another authority, and is then renewed.
    std::fs::create_dir(agent.path("late")).unwrap();
    let other = agent.client.ask("GET", "connect/ca/roots?pem", "").await.body;
    std::fs::write(&late, other).unwrap();
    until_counted(&admin, "ssl.fail_verify_error", port).await;
    std::fs::copy(&ca, agent.path("late/next.pem")).unwrap();
    std::fs::rename(agent.path("late/next.pem"), late).unwrap();
    until_outcome(port, path, answer).await;

    // The same instance, under an address that its certificate lacks.
    let relay = TcpListener::bind(("127.0.0.2", free_port())).await.unwrap();
    register_external(&agent, "bank", "127.0.0.2", relay.local_addr().unwrap().port(), "v1").await;
    tokio::spawn(async move {
        while let Ok((mut near, _)) = relay.accept().await {
            let mut far = TcpStream::connect((LOOPBACK, https)).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    until_counted(&admin, "ssl.fail_verify_san", port).await;
    until_outcome(port, path, "503").await;
}

/// Calls `port` until this counter of an Envoy rises.
async fn until_counted(admin: &str, counter: &str, port: u16) {
    let count = async || {
        let page = try_ask(admin, "GET", &format!("/stats?filter={counter}"), &[], "").await;
        let page = page.unwrap().body;
        page.lines().filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum::<u64>()
    };
    let before = count().await;
    until(counter, async || outcome(port, "/").await == "503" && count().await > before).await;
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn a_terminating_gateway_limits_connections_and_never_falls_back_to_plain_text() {
    let agent = agent().await;
    let limit = json!({"Kind": "proxy-defaults", "Config": {"max_inbound_connections": 1}});
    agent.client.put("config", limit).await;
    let db = Application::start().await;
    register_external(&agent, "db", LOOPBACK, db.port, "v1").await;
    register_external(&agent, "web", LOOPBACK, application("web").await, "v1").await;
    declare(&agent, "web", "http").await;
    set_intention(&agent, "app", "*", "allow").await;
    agent.client.put("config", terminating(&json!([{"Name": "db"}, {"Name": "web"}]))).await;
    let address = format!("{LOOPBACK}:{}", free_port());
    let flags = format!("-gateway terminating -register -service exit -address {address}");
    let _exit = envoy(&agent, "root", &flags);
    let (_denied, denied) = caller(&agent, "other", "web").await;
    until_outcome(denied, "/", "403").await;
    let own = Service::start(&agent, Kind::Ours, "app", Some("db")).await;
    let (_app, web) = caller(&agent, "app", "web").await;
    until_answered(own.upstream, db.port).await;
    until_outcome(web, "/", "web").await;
    assert_one_request_at_a_time(web, "web").await;

    let links =
        ["db", "web"].map(|name| json!({"Name": name, "CAFile": agent.path("missing.pem")}));
    agent.client.put("config", terminating(&json!(links))).await;
    until_outcome(web, "/", "503").await;
    until_refused(own.upstream).await;
}
