//! Envoy with HTTP: exposed paths, intentions for each request, and routing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};
use testkit::process::{free_port, until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use super::harness::{LOOPBACK, agent, agent_settings, set_intention};
use super::web::{
    Connection, application, assert_one_request_at_a_time, caller, declare, instance, outcome,
    until_outcome,
};
use crate::consul::fleet::Host;

/// Many frameworks take all these for the same header.
const FORGED: &str = "\nx-forwarded-client-cert: URI=forged\nX_Forwarded_Client_Cert: URI=forged\n\
                      x-forwarded_client-cert: URI=forged\nX.Forwarded.Client.Cert: URI=forged\n\
                      x~forwarded.client_cert: URI=forged";
const UPGRADE: &str = "/health\nconnection: upgrade\nupgrade: websocket";

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn an_exposed_listener_serves_no_other_path() {
    let (agent, port, exposed) = (agent().await, application("web").await, free_port());
    let paths = json!([{"Path": "/health", "LocalPathPort": port, "ListenerPort": exposed}]);
    let defaults = |paths: Value| {
        json!({
            "Kind": "service-defaults", "Name": "web", "Expose": {"Paths": paths},
        })
    };
    agent.client.put("config", defaults(paths)).await;
    let _web = instance(&agent, "web", port, json!({})).await;
    until_outcome(exposed, "/health?verbose", "web").await;
    for path in [
        "/",
        "/private",
        "/health/",
        "/healthy",
        "/HEALTH",
        "//health",
        "/health/../private",
        "/private/../health",
        "/health%2f..%2fprivate",
        "/%68ealth",
        "/health;/private",
        "http://localhost/private",
        "/private\nx-envoy-original-path: /health",
    ] {
        assert_eq!(outcome(exposed, path).await, "404", "{path}");
    }
    assert_eq!(outcome(exposed, UPGRADE).await, "403");
    let mut open = Connection::open(exposed).await.unwrap();
    let page = open.get(&format!("/health{FORGED}")).await;
    assert!(page.status == 200 && !page.body.contains("forged"), "{page:?}");
    agent.client.put("config", defaults(json!([]))).await;
    until("the end of the path", async || {
        !open.try_get("/health").await.is_ok_and(|page| page.status == 200)
    })
    .await;
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn checks_go_through_envoy_also_after_a_restart() {
    let listener = free_port();
    let ports = format!("ports {{ expose_min_port = {listener}, expose_max_port = {listener} }}");
    let (mut agent, port) =
        (Host::alone(&(agent_settings() + &ports)).await, application("web").await);
    // The agent cannot reach the application at this address.
    let check = |id: &str, service: &str| {
        json!({
            "Name": id, "ServiceID": service, "HTTP": format!("http://127.0.0.2:{port}/{id}"),
            "Interval": "1s",
        })
    };
    agent.client.put("agent/service/register", json!({"Name": "db"})).await;
    agent.client.put("agent/check/register", check("foreign", "db")).await;
    let _thief = instance(
        &agent,
        "thief",
        port,
        json!({"DestinationServiceID": "db", "Expose": {"Checks": true}}),
    )
    .await;
    let _web = instance(&agent, "web", port, json!({"Expose": {"Checks": true}})).await;
    agent.client.put("agent/check/register", check("own", "web")).await;
    agent.client.until("agent/checks", "/own/Status", "passing").await;
    assert_eq!(
        [outcome(listener, "/own").await, outcome(listener, "/foreign").await],
        ["web", "404"]
    );
    assert_eq!(agent.client.get("agent/checks").await["foreign"]["Status"], "critical");

    // Envoy cannot reach this agent, and so cannot cause the detour again.
    std::fs::write(
        agent.path("settings.hcl"),
        format!("server = true, bootstrap = true\n{}", crate::consul::DENY),
    )
    .unwrap();
    agent.restart();
    agent.until_healthy("s").await;
    let mut renamed = check("own", "web");
    renamed["HTTP"] = format!("http://127.0.0.2:{port}/own?again").into();
    agent.client.put("agent/check/register", renamed).await;
    let output = async || agent.client.get("agent/checks").await["own"]["Output"].to_string();
    until("a check through Envoy", async || output().await.contains("GET /own?again HTTP")).await;
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn each_request_is_balanced_and_authorized() {
    let agent = agent().await;
    declare(&agent, "web", "http").await;
    set_intention(&agent, "app", "web", "allow").await;
    let _one = instance(&agent, "web-v1", application("one").await, json!({})).await;
    let _two = instance(&agent, "web-v2", application("two").await, json!({})).await;
    let ((_app, port), (_odd, odd_port)) =
        (caller(&agent, "app", "web").await, caller(&agent, "app;x", "web").await);
    until_outcome(port, "/", "one").await;
    let mut open = Connection::open(port).await.unwrap();
    open.until("/", "two").await;
    agent.client.put("agent/service/maintenance/web-v1?enable=true", "").await;
    until("only the second instance", async || open.tally(10).await.into_keys().eq(["two"])).await;

    let body = open.get(&format!("/{FORGED}\nx_other: kept")).await.body;
    assert!(!body.contains("URI=forged") && body.contains("x_other"), "{body}");
    let names =
        Vec::from_iter(body.lines().filter(|line| line.starts_with("x-forwarded-client-cert")));
    assert!(
        matches!(names[..], [only] if only.ends_with("/svc/app") && !only.contains("forged")),
        "{body}"
    );
    assert_eq!(outcome(port, "/\nconnection: upgrade\nupgrade: TLS/1.2").await, "two");
    let mut socket = Connection::open(port).await.unwrap();
    assert_eq!(socket.get(UPGRADE).await.status, 101);
    socket.0.write_u32(7).await.unwrap();
    assert_eq!(socket.0.read_u32().await.unwrap(), 7);

    // Both forms of the rule: a list of allowed callers, and a list of denied callers.
    for (others, action, expected) in [
        ("deny", "deny", "403"),
        ("allow", "allow", "two"),
        ("allow", "deny", "403"),
        ("allow", "allow", "two"),
    ] {
        set_intention(&agent, "*", "web", others).await;
        set_intention(&agent, "app", "web", action).await;
        open.until("/", expected).await;
        assert!(open.tally(5).await.into_keys().eq([expected]));
        assert_eq!(outcome(port, UPGRADE).await, if expected == "403" { "403" } else { "101" });
    }
    until_outcome(odd_port, "/", "403").await;
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn a_denied_caller_takes_no_part_of_the_limit_of_connections() {
    let agent = agent().await;
    declare(&agent, "web", "http").await;
    set_intention(&agent, "app", "web", "allow").await;
    let limit = json!({"Config": {"max_inbound_connections": 1}});
    let _web = instance(&agent, "web", application("web").await, limit).await;
    // Its Envoy keeps the connection.
    let (_denied, denied) = caller(&agent, "other", "web").await;
    until_outcome(denied, "/", "403").await;
    let (_app, port) = caller(&agent, "app", "web").await;
    until_outcome(port, "/", "web").await;
    assert_one_request_at_a_time(port, "web").await;
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn the_agent_names_an_upstream_that_skips_routing() {
    let agent = agent().await;
    declare(&agent, "web", "http").await;
    let upstream = json!({"DestinationName": "web", "LocalBindPort": free_port(), "Config": {"protocol": "tcp"}});
    let app = instance(&agent, "app", 0, json!({"Upstreams": [upstream]})).await;
    app.until_logged("starting workers").await;
    assert!(!agent.log().contains("ignores the router"));
    agent.client.put("config", json!({"Kind": "service-router", "Name": "web"})).await;
    agent.until_logged("ignores the router").await;
}

#[tokio::test]
async fn a_filter_that_compares_a_list_is_refused() {
    let agent = Host::alone("").await;
    let subsets = json!({"v1": {"Filter": "Service.Tags == v1"}});
    let resolver = json!({"Kind": "service-resolver", "Name": "web", "Subsets": subsets});
    for answer in [
        agent.client.ask("PUT", "config", &resolver.to_string()).await,
        agent.client.ask("GET", "health/service/web?filter=Service.Tags==v1", "").await,
        agent.client.ask("GET", "catalog/service/web?filter=ServiceTags!=v1", "").await,
    ] {
        assert!(answer.status == 500 && answer.body.contains("is a list"), "{}", answer.body);
    }
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn only_a_configured_timeout_ends_a_request() {
    let agent = agent().await;
    declare(&agent, "web", "http").await;
    set_intention(&agent, "app", "web", "allow").await;
    let _web = instance(&agent, "web", application("web").await, json!({})).await;
    let (_app, port) = caller(&agent, "app", "web").await;
    until_outcome(port, "/", "web").await;
    // Envoy's own default is 15 s.
    assert_eq!(outcome(port, "/slow/16000").await, "web");
    let limited = json!({
        "Kind": "service-defaults", "Name": "web", "Protocol": "http",
        "LocalRequestTimeoutMs": 200,
    });
    agent.client.put("config", limited).await;
    until_outcome(port, "/slow/1000", "504").await;
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn grpc_passes_and_is_traced() {
    let (agent, port, collector) =
        (agent().await, free_port(), tokio::net::TcpListener::bind((LOOPBACK, 0)).await.unwrap());
    let (_reporter, health) = tonic_health::server::health_reporter();
    tokio::spawn(
        tonic::transport::Server::builder()
            .add_service(health)
            .serve(([127, 0, 0, 1], port).into()),
    );
    let address = json!({"socket_address": {"address": LOOPBACK, "port_value": collector.local_addr().unwrap().port()}});
    let cluster = json!({
        "name": "zipkin",
        "load_assignment": {"cluster_name": "zipkin", "endpoints": [{"lb_endpoints": [{"endpoint": {"address": address}}]}]},
    });
    let provider = json!({"name": "envoy.tracers.zipkin", "typed_config": {
        "@type": "type.googleapis.com/envoy.config.trace.v3.ZipkinConfig",
        "collector_cluster": "zipkin", "collector_endpoint": "/spans", "collector_endpoint_version": "HTTP_JSON",
    }});
    let config = json!({
        "protocol": "grpc",
        "envoy_extra_static_clusters_json": cluster.to_string(),
        "envoy_tracing_json": json!({"http": provider}).to_string(),
        "envoy_listener_tracing_json": json!({"@type": "any", "provider": provider}).to_string(),
    });
    agent.client.put("config", json!({"Kind": "proxy-defaults", "Config": config})).await;
    set_intention(&agent, "app", "web", "allow").await;
    let _web = instance(&agent, "web", port, json!({})).await;
    let (_app, upstream) = caller(&agent, "app", "web").await;
    let channel =
        tonic::transport::Endpoint::from_shared(format!("http://{LOOPBACK}:{upstream}")).unwrap();
    let mut client = HealthClient::new(channel.connect_lazy());
    let mut check = async || {
        client.check(HealthCheckRequest::default()).await.map(drop).map_err(|status| status.code())
    };
    until("an answer", async || check().await.is_ok()).await;
    set_intention(&agent, "app", "web", "deny").await;
    until("a denial", async || check().await == Err(tonic::Code::PermissionDenied)).await;
    let (mut spans, mut start) = (
        tokio::time::timeout(testkit::process::PATIENCE, collector.accept())
            .await
            .unwrap()
            .unwrap()
            .0,
        [0; 11],
    );
    spans.read_exact(&mut start).await.unwrap();
    assert_eq!(&start, b"POST /spans");
}

/// Two versions of `web`, as the subsets `v1` and `v2`.
async fn two_versions(agent: &Host, resolver: Value) -> [testkit::server::Server; 2] {
    declare(agent, "web", "http").await;
    set_intention(agent, "app", "web", "allow").await;
    let subsets =
        json!({"v1": {"Filter": "v1 in Service.Tags"}, "v2": {"Filter": "v2 in Service.Tags"}});
    let mut entry = json!({
        "Kind": "service-resolver", "Name": "web", "DefaultSubset": "v1", "Subsets": subsets,
    });
    entry.as_object_mut().unwrap().extend(resolver.as_object().unwrap().clone());
    agent.client.put("config", entry).await;
    let versions = [
        instance(agent, "web-v1", application("one").await, json!({})).await,
        instance(agent, "web-v2", application("two").await, json!({})).await,
    ];
    for proxy in &versions {
        proxy.until_logged("starting workers").await;
    }
    versions
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn weights_shift_without_a_failed_request() {
    let agent = agent().await;
    let _versions = two_versions(&agent, json!({})).await;
    let (_app, port) = caller(&agent, "app", "web").await;
    until_outcome(port, "/", "one").await;
    let (is_done, mut open) =
        (Arc::new(AtomicBool::new(false)), Connection::open(port).await.unwrap());
    let (stops, mut steady) = (Arc::clone(&is_done), Connection::open(port).await.unwrap());
    let load = tokio::spawn(async move {
        while !stops.load(Ordering::SeqCst) {
            let page = steady.get("/").await;
            assert_eq!(page.status, 200, "{page:?}");
        }
    });
    // Each range is five standard deviations to either side.
    for (second, expected) in [(10, 53..=147), (50, 421..=579), (100, 1000..=1000)] {
        let splits = json!([
            {"Weight": 100 - second, "ServiceSubset": "v1"},
            {"Weight": second, "ServiceSubset": "v2"},
        ]);
        agent
            .client
            .put("config", json!({"Kind": "service-splitter", "Name": "web", "Splits": splits}))
            .await;
        let mut share = async || open.tally(1000).await.remove("two").unwrap_or(0);
        until("the new shares", async || share().await >= *expected.start()).await;
        let count = share().await;
        assert!(expected.contains(&count), "{count} of 1000 for the weight {second}");
    }
    // Each round deletes the cluster in use.
    for (subset, name) in [("v1", "one"), ("v2", "two")].repeat(5) {
        let splits = json!([{"Weight": 100, "ServiceSubset": subset}]);
        agent
            .client
            .put("config", json!({"Kind": "service-splitter", "Name": "web", "Splits": splits}))
            .await;
        open.until("/", name).await;
    }
    is_done.store(true, Ordering::SeqCst);
    load.await.unwrap();
}

#[tokio::test]
#[ignore = "needs Envoy: cargo xtask mesh"]
async fn routes_choose_a_subset_and_a_failover_replaces_it() {
    let agent = agent().await;
    let _versions =
        two_versions(&agent, json!({"Failover": {"v1": {"ServiceSubset": "v2"}}})).await;
    let second = |conditions: Value| {
        json!({
            "Match": {"HTTP": conditions}, "Destination": {"ServiceSubset": "v2"},
        })
    };
    let routes = json!([
        {
            "Match": {"HTTP": {"PathPrefix": "/new/"}},
            "Destination": {"ServiceSubset": "v2", "PrefixRewrite": "/"},
        },
        {
            "Match": {"HTTP": {"PathPrefix": "/slow"}},
            "Destination": {"RequestTimeout": "200ms", "IdleTimeout": "1m", "RetryOnStatusCodes": [503]},
        },
        second(json!({"PathExact": "/exact", "Methods": ["PUT", "GET"]})),
        second(json!({"PathExact": "/put", "Methods": ["PUT"]})),
        second(json!({"PathRegex": "/id/[0-9]{2}"})),
        second(json!({"Header": [{"Name": "X-Canary", "Present": true}, {"Name": "x-user", "Prefix": "adm", "Invert": true}]})),
        second(json!({"Header": [{"Name": "x-mail", "Suffix": ".org"}]})),
        second(json!({"QueryParam": [{"Name": "a", "Present": true}, {"Name": "b", "Exact": "1"}]})),
    ]);
    agent
        .client
        .put("config", json!({"Kind": "service-router", "Name": "web", "Routes": routes}))
        .await;
    let (_app, port) = caller(&agent, "app", "web").await;
    until_outcome(port, "/", "one").await;
    let mut open = Connection::open(port).await.unwrap();
    assert!(open.get("/new/page").await.body.starts_with("two\nGET /page "));
    for (request, expected) in [
        ("/new/../page", "one"),
        ("/a/../exact", "two"),
        ("/exactly", "one"),
        ("/put", "one"),
        ("/id/12", "two"),
        ("/id/123", "one"),
        ("/\nx-canary: 1\nx-user: guest", "two"),
        ("/\nx-canary: 1\nx-user: admin", "one"),
        ("/\nx-mail: a.org", "two"),
        ("/?a&b=1", "two"),
        ("/?b=1", "one"),
        ("/slow/2000", "504"),
    ] {
        assert_eq!(open.get(request).await.outcome(), expected, "{request}");
    }
    for (is_down, expected) in [(true, "two"), (false, "one")] {
        agent.client.put(&format!("agent/service/maintenance/web-v1?enable={is_down}"), "").await;
        open.until("/", expected).await;
    }
}

/// Every snapshot of Consul is such a snapshot.
#[tokio::test]
async fn a_snapshot_without_an_authority_keeps_http() {
    let agent = Host::alone("").await;
    let snapshot = agent.client.exchange("GET snapshot", b"").await.1;
    agent.client.get("agent/connect/ca/leaf/web").await;
    assert_eq!(agent.client.exchange("PUT snapshot", &snapshot).await.0, 200);
    agent.client.get("agent/connect/ca/leaf/api").await;
    assert_eq!(agent.client.get("connect/http").await["Enabled"], true);
}
