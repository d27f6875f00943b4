//! Sidecars are registered with their services, and clients find them by their destination.

use serde_json::{Value, json};

use super::acl::token_with;
use super::blocking::assert_wakes;
use super::dns::look_up;
use super::{Agents, Client, DENY};

const REGISTER: &str = "agent/service/register";

/// A service whose sidecar has a passing check that dials nothing.
fn with_sidecar(name: &str, mut sidecar: Value) -> Value {
    sidecar["Check"] = json!({"TTL": "1h", "Status": "passing"});
    json!({"Name": name, "Port": 80, "Connect": {"SidecarService": sidecar}})
}

async fn assert_refused(client: &Client, service: &str, status: u16, cause: &str) {
    let answer = client.ask("PUT", REGISTER, service).await;
    assert!(
        answer.status == status && answer.body.contains(cause),
        "{} {}",
        answer.status,
        answer.body
    );
}

async fn ports(client: &Client) -> Value {
    let services = client.get("agent/services").await;
    let services = services.as_object().unwrap().iter();
    services.map(|(id, service)| (id.clone(), service["Port"].clone())).collect()
}

#[tokio::test]
async fn a_sidecar_follows_its_service_until_both_are_removed() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let settings = format!("ports {{ sidecar_min_port = {port}, sidecar_max_port = {port} }}");
    let mut agents = Agents::start(1, &[], &settings).await;
    let client = agents.clients[0].clone();
    let upstream = json!({"destination_name": "db", "local_bind_port": 1});
    let web = json!({
        "Name": "web", "ID": "w", "Port": 80, "Tags": ["v1"], "Check": {"TTL": "1h", "Status": "passing"},
        "connect": {"sidecar_service": {"proxy": {"upstreams": [upstream]}}},
    });
    client.put(REGISTER, &web).await;
    client.put(REGISTER, &web).await;
    client.until("health/connect/web?passing&tag=v1", "/0/Service/Port", port).await;
    let sidecar = client.get("agent/service/w-sidecar-proxy").await;
    assert_eq!([&sidecar["Kind"], &sidecar["Service"]], ["connect-proxy", "web-sidecar-proxy"]);
    let proxy = json!({
        "DestinationServiceName": "web", "DestinationServiceID": "w", "MeshGateway": {}, "Expose": {},
        "LocalServiceAddress": "127.0.0.1", "LocalServicePort": 80,
        "Upstreams": [{"DestinationType": "service", "DestinationName": "db", "LocalBindPort": 1, "MeshGateway": {}}],
    });
    assert_eq!(sidecar["Proxy"], proxy);
    client.put("agent/check/fail/service:w", "").await;
    client.until("health/connect/web?passing", "", json!([])).await;

    // A service is registered with its sidecar, or not at all.
    for (sidecar, status, cause) in [
        (json!({}), 400, "sidecar_max_port"),
        (json!({"Port": 1, "Proxy": {"Mode": "transparent"}}), 501, "transparent"),
        (json!({"Port": 1, "Checks": [{"Args": ["true"], "Interval": "1s"}]}), 400, "Scripts"),
    ] {
        assert_refused(&client, &with_sidecar("db", sidecar).to_string(), status, cause).await;
        assert_eq!(ports(&client).await, json!({"w": 80, "w-sidecar-proxy": port}));
    }
    for (service, cause) in [
        (json!({"Name": "p", "Connect": {"Sidecar": {}}}), "unknown field \"Sidecar\""),
        (json!({"Name": "p", "Kind": "ingress-gateway", "Proxy": {"Cnfig": {}}}), "Cnfig"),
        (
            json!({"Name": "p", "Kind": "connect-proxy", "Proxy": {"Config": {"protocol": "h2"}}}),
            "http2",
        ),
    ] {
        assert_refused(&client, &service.to_string(), 400, cause).await;
    }
    client.put(&format!("{REGISTER}?replace-existing-checks"), with_sidecar("w", json!({}))).await;
    let checks = client.get("agent/checks").await;
    assert_eq!(Vec::from_iter(checks.as_object().unwrap().keys()), ["service:w-sidecar-proxy"]);

    agents.cluster.kill(0);
    agents.start_member(0);
    agents.until_registered(0).await;
    assert_eq!(ports(&client).await, json!({"w": 80, "w-sidecar-proxy": port}));
    client.put("agent/service/deregister/w", "").await;
    client.until("catalog/services", "", json!({"consul": []})).await;

    // A service that only has such an ID is independent.
    client.put(REGISTER, json!({"Name": "x"})).await;
    client.put(REGISTER, json!({"Name": "x-sidecar-proxy", "IsSidecar": true})).await;
    client.put("agent/service/deregister/x", "").await;
    assert_eq!(ports(&client).await, json!({"x-sidecar-proxy": 0}));
}

#[tokio::test]
async fn a_reload_keeps_the_ports_of_sidecars_and_refuses_unusable_ones() {
    let service = |name: &str, sidecar: &str| {
        let check = r#"check { ttl = "1h" }"#;
        format!(
            "service {{ name = {name:?}\nconnect {{ sidecar_service {{ {check}\n{sidecar} }} }} }}\n"
        )
    };
    let upstreams = r#"proxy { upstreams { destination_name = "x", local_bind_port = 1 }
        upstreams { destination_name = "y", local_bind_port = 2, config { connect_timeout_ms = 5 } } }"#;
    let agents = Agents::start(1, &[], &service("b", upstreams)).await;
    let client = &agents.clients[0];
    assert_eq!(ports(client).await, json!({"b": 0, "b-sidecar-proxy": 21000}));
    let sidecar = client.get("agent/service/b-sidecar-proxy").await;
    assert_eq!(sidecar["Proxy"]["Upstreams"][1]["Config"], json!({"connect_timeout_ms": 5}));

    let reload = async |settings: &str| {
        std::fs::write(agents.cluster.directory().join("consul.hcl"), settings).unwrap();
        client.ask("PUT", "agent/reload", "").await
    };
    let three = [service("a", ""), service("b", ""), service("c", "port = 21001")].concat();
    assert_eq!(reload(&three).await.status, 200);
    let now = ports(client).await;
    assert_eq!([&now["a-sidecar-proxy"], &now["b-sidecar-proxy"]], [21002, 21000]);
    for (settings, cause) in [
        (
            service("b", "") + r#"service { name = "B-sidecar-proxy" }"#,
            "another service has the ID",
        ),
        (service("b", "") + "ports { sidecar_min_port = 0 }", "No port is free"),
        (service("b", r#"proxy { mode = "transparent" }"#), "does not support transparent proxies"),
        (service("b", r#"check { tcp = "x" }"#), "Interval"),
    ] {
        let refusal = reload(&settings).await.body;
        assert!(
            refusal.contains(cause) && refusal.contains(r#"sidecar_service of "b""#),
            "{refusal}"
        );
        assert_eq!(ports(client).await, now);
    }
}

#[tokio::test]
async fn a_sidecar_needs_the_rights_for_both_names_and_its_destination() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = agents.clients[0].with("root");
    let (only_web, _) = token_with(&root, "web", r#"service "web" { policy = "write" }"#).await;
    let web = with_sidecar("web", json!({})).to_string();
    assert_eq!(agents.clients[0].status("PUT", REGISTER, &web).await, 403);
    assert_refused(&only_web, &web, 403, "Permission denied").await;
    let template = json!({"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}});
    for grants in [
        json!({"ServiceIdentities": [{"ServiceName": "web"}]}),
        json!({"TemplatedPolicies": [template]}),
    ] {
        let owner = root.with(root.put("acl/token", grants).await["SecretID"].as_str().unwrap());
        for foreign in [json!({"Name": "db"}), json!({"Proxy": {"DestinationServiceName": "db"}})] {
            let foreign = with_sidecar("web", foreign).to_string();
            assert_refused(&owner, &foreign, 403, "Permission denied").await;
        }
        assert_eq!(ports(&root).await, json!({}));
        owner.put(REGISTER, &web).await;
        assert_eq!(
            only_web.status("PUT", "agent/service/deregister/web-sidecar-proxy", "").await,
            403
        );
        only_web.put("agent/service/deregister/web", "").await;
    }

    root.put(REGISTER, &web).await;
    let query = json!({"Name": "q", "Service": {"Service": "web", "Connect": true}});
    root.call("POST", "query", &query.to_string()).await;
    root.until("query/q/execute", "/Nodes/0/Service/ID", "web-sidecar-proxy").await;
    let rules =
        r#"node_prefix "" { policy = "read" } service "web-sidecar-proxy" { policy = "read" }"#;
    let (only_proxy, _) = token_with(&root, "proxy", rules).await;
    assert_eq!(only_proxy.get("query/q/execute").await["Nodes"], json!([]));
    assert_eq!(only_proxy.get("health/service/web?connect").await, json!([]));
    assert_eq!(only_proxy.get("agent/service/web-sidecar-proxy").await["Port"], 21000);
}

#[tokio::test]
async fn only_the_proxies_of_a_service_change_its_list() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    let register = |service: Value| {
        client.put(
            "catalog/register",
            json!({"Node": "x", "Address": "127.0.0.2", "Service": service}),
        )
    };
    let proxy = |name: &str, destination: &str, port: u16| {
        let proxy = json!({"DestinationServiceName": destination});
        register(json!({"Service": name, "Port": port, "Kind": "connect-proxy", "Proxy": proxy}))
    };
    let remove = |id: &str| client.put("catalog/deregister", json!({"Node": "x", "ServiceID": id}));
    for path in ["health/connect/web", "catalog/connect/web"] {
        assert_wakes(client, path, proxy("p", "web", 1)).await;
        assert_wakes(client, path, proxy("q", "Web", 1)).await;
        assert_wakes(client, path, proxy("q", "Web", 2)).await;
        assert_wakes(client, path, proxy("q", "db", 2)).await;
        let before = client.index(path).await;
        remove("q").await;
        register(json!({"Service": "web"})).await;
        assert_eq!(client.index(path).await, before);
        assert_wakes(client, path, remove("p")).await;
    }

    proxy("p", "web", 7).await;
    register(json!({"Service": "web", "ID": "native", "Port": 8, "Connect": {"Native": true}}))
        .await;
    let listed = client.get("health/service/web?connect=true").await;
    assert_eq!([&listed[0]["Service"]["ID"], &listed[1]["Service"]["ID"]], ["native", "p"]);
    let records = look_up(agents.dns_ports[0], "web.connect.dc1.consul SRV").await.join("\n");
    let has_port = |port: u16| records.contains(&format!("1 1 {port} x.node"));
    assert_eq!([0, 7, 8].map(has_port), [false, true, true], "{records}");
    remove("native").await;
    client.call("POST", "query", r#"{"Name": "q", "Service": {"Service": "web"}}"#).await;
    for (path, id) in [("query/q/execute", "web"), ("query/q/execute?connect=true", "p")] {
        assert_eq!(client.get(path).await["Nodes"][0]["Service"]["ID"], id);
    }
}

#[tokio::test]
async fn defaults_fill_the_gaps_of_a_registration_and_wake_its_readers() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    let upstream = json!({"DestinationName": "db", "LocalBindPort": 1});
    let proxy = json!({"Config": {"local_connect_timeout_ms": 1}, "Upstreams": [upstream]});
    client.put(REGISTER, with_sidecar("web", json!({"Proxy": proxy}))).await;
    let own = "agent/service/web-sidecar-proxy";
    let waiting = format!("{own}?hash={}", client.get(own).await["ContentHash"].as_str().unwrap());
    let entry = json!({
        "Kind": "service-defaults", "Name": "web", "LocalConnectTimeoutMs": 2, "MaxInboundConnections": 3,
        "UpstreamConfig": {"Defaults": {"ConnectTimeoutMs": 4}},
    });
    let (merged, _) = tokio::join!(client.get(&waiting), client.put("config", entry));
    assert_eq!(
        merged["Proxy"]["Config"],
        json!({"local_connect_timeout_ms": 1, "max_inbound_connections": 3})
    );
    assert_eq!(merged["Proxy"]["Upstreams"][0]["Config"], json!({"connect_timeout_ms": 4}));

    for (path, pointer) in [
        ("health/connect/web", "/0/Service/Proxy/Config"),
        ("catalog/service/web-sidecar-proxy", "/0/ServiceProxy/Config"),
        ("catalog/node-services/m0", "/Services/2/Proxy/Config"),
    ] {
        client.until(path, pointer, proxy["Config"].clone()).await;
        let merging = format!("{path}?merge-central-config");
        let entry = json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"note": path}});
        assert_wakes(client, &merging, client.put("config", entry)).await;
        assert_eq!(client.get(&merging).await.pointer(pointer).unwrap()["note"], path);
    }
}

#[tokio::test]
async fn a_refused_sidecar_leaves_the_earlier_registration() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = agents.clients[0].with("root");
    let (only_web, _) = token_with(&root, "web", r#"service "web" { policy = "write" }"#).await;
    root.put(REGISTER, with_sidecar("web", json!({}))).await;
    for (client, sidecar, status, cause) in [
        (&root, json!({"ID": "own"}), 400, "remove its ID"),
        (&only_web, json!({}), 403, "Permission denied"),
    ] {
        let mut web = with_sidecar("web", sidecar);
        web["Port"] = 81.into();
        assert_refused(client, &web.to_string(), status, cause).await;
        assert_eq!(ports(&root).await, json!({"web": 80, "web-sidecar-proxy": 21000}));
    }
}
