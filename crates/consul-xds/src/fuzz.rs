//! Changed registrations and requests.

use prost::Message as _;
use quorate_consul_catalog::definitions::proxy::ProxyService;
use quorate_consul_mesh::{Action, Callers};
use quorate_fuzz::fuzz;

use crate::messages::discovery::DiscoveryRequest;
use crate::resources::Kind;
use crate::session::Session;
use crate::{Resources, Role, Settings, Telemetry, fixtures};

#[test]
fn fuzz_envoy_settings() {
    let translate = |bytes: &[u8]| {
        let service = ProxyService::runnable(serde_json::from_slice(bytes).ok()?).ok()?;
        let variable =
            |name: &str| Some(if name == "HOST_IP" { "[::1]" } else { "unix://a" }.to_owned());
        Telemetry::of(&service, &variable).ok()?;
        let callers = Callers::uniform(Action::Allow).with(&service.id, Action::Deny);
        let settings = Settings::of(&service).ok()?;
        let role = Role::Sidecar(fixtures::sidecar(&service, &callers, None));
        Some(Resources::new(&fixtures::state(&service, role), Some(&settings)))
    };
    let with_http = r#"{"Kind": "connect-proxy", "Port": 1, "Proxy": {"DestinationServiceName": "a",
        "Expose": {"Paths": [{"Path": "/a?b", "ListenerPort": 2, "LocalPathPort": 3}]},
        "Config": {"protocol": "grpc", "local_idle_timeout_ms": 1,
            "envoy_listener_tracing_json": "{\"a\": [1, null]}",
            "envoy_extra_static_clusters_json": "{\"name\": \"a\"}, {\"name\": \"b\"}"}}}"#;
    let gateway = r#"{"Kind": "ingress-gateway", "Proxy": {"Config":
        {"envoy_gateway_bind_addresses": {"a": [{"Address": "::1", "Port": -1}]}}}}"#;
    let samples = [&fixtures::registration().to_string(), with_http, gateway];
    fuzz(20, &samples, |bytes| translate(bytes).is_some());
}

#[test]
fn fuzz_xds_requests() {
    let sample = DiscoveryRequest {
        type_url: Kind::Secret.type_url().to_owned(),
        resource_names: vec!["leaf".to_owned()],
        ..Default::default()
    };
    fuzz(1, &[sample.encode_to_vec()], |bytes| {
        DiscoveryRequest::decode(bytes)
            .is_ok_and(|request| Session::default().receive(request).is_ok())
    });
}
