//! The filter that makes a listener speak HTTP.

use quorate_consul_catalog::definitions::envoy_json::Tracing;
use serde_json::{Value, json};

use crate::messages::json::{extension, pack};
use crate::messages::listener::Filter;

pub(super) const RBAC_FILTER: &str = "envoy.filters.http.rbac";
/// Every spelling of `X-Forwarded-Client-Cert`. Envoy guards only that with hyphens, but PHP reads
/// `.` and `_` as a hyphen, and some servers of CGI any sign. Other headers with these must pass.
const CALLER_HEADER: &str = "x[^a-z0-9]forwarded[^a-z0-9]client[^a-z0-9]cert";
/// No other limit ends a connection whose request never completes its head.
const HEAD_TIMEOUT: &str = "60s";

/// Who sends the requests of a listener.
#[derive(Clone, Copy)]
pub(super) enum Clients {
    /// Other proxies, with their certificates.
    Mesh,
    /// The application of a sidecar.
    Application,
    /// The clients of an ingress gateway, behind this many load balancers.
    Outside { trusted_hops: u32 },
    /// Checks and collectors of metrics.
    Monitors,
}

pub(super) fn manager(
    clients: Clients,
    stat_prefix: &str,
    routes: &str,
    tracing: &Tracing,
) -> Filter {
    let router = extension(
        "envoy.filters.http.router",
        "extensions.filters.http.router.v3.Router",
        json!({}),
    );
    let source = json!({ "ads": {}, "resource_api_version": "V3", "initial_fetch_timeout": "0s" });
    let mut manager = json!({
        "stat_prefix": stat_prefix,
        "rds": { "route_config_name": routes, "config_source": source },
        "early_header_mutation_extensions": [removal_of_caller_header()],
        "http_filters": [router],
        // By default, Envoy would end a request after five silent minutes.
        "stream_idle_timeout": "0s",
        "request_headers_timeout": HEAD_TIMEOUT,
        "http_protocol_options": {
            "accept_http_10": true,
            "default_host_for_http_10": "localhost",
            // Apache's HttpClient offers it with every GET, and Envoy would answer 403.
            "ignore_http_11_upgrade": [{ "prefix": "TLS/" }],
        },
    });
    match clients {
        Clients::Mesh => {
            // Empty rules deny all. The routes replace them, which drains no connection.
            let rbac = extension(
                RBAC_FILTER,
                "extensions.filters.http.rbac.v3.RBAC",
                json!({ "rules": {} }),
            );
            manager["http_filters"] = json!([rbac, router]);
            manager["forward_client_cert_details"] = "SANITIZE_SET".into();
            manager["set_current_client_cert_details"] = json!({ "uri": true });
        }
        // A router must see the path that the application will serve.
        Clients::Application => manager["normalize_path"] = true.into(),
        Clients::Outside { trusted_hops } => {
            manager["normalize_path"] = true.into();
            manager["use_remote_address"] = true.into();
            manager["xff_num_trusted_hops"] = trusted_hops.into();
        }
        // The path must match byte for byte, and no upgrade may turn the connection into a tunnel.
        Clients::Monitors => return filter(manager),
    }
    manager["upgrade_configs"] = json!([{ "upgrade_type": "websocket" }]);
    manager["http2_protocol_options"] = json!({ "allow_connect": true });
    if let Some(tracing) = tracing_of_listeners(tracing) {
        manager["tracing"] = tracing;
    }
    filter(manager)
}

/// Runs before Envoy sets the real header. It needs Envoy 1.36; an earlier one rejects the listener.
fn removal_of_caller_header() -> Value {
    let names = json!({ "key_matcher": { "safe_regex": { "regex": CALLER_HEADER } } });
    extension(
        "envoy.http.early_header_mutation.header_mutation",
        "extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation",
        json!({ "mutations": [{ "remove_on_match": names }] }),
    )
}

/// As with Consul, the bootstrap's tracer only continues the traces that applications begin.
fn tracing_of_listeners(tracing: &Tracing) -> Option<Value> {
    let continuing = tracing.of_bootstrap.as_ref().map(|_| json!({ "random_sampling": {} }));
    tracing.of_listeners.clone().or(continuing)
}

fn filter(manager: Value) -> Filter {
    const MESSAGE: &str =
        "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
    let name = "envoy.filters.network.http_connection_manager".to_owned();
    Filter { name, typed_config: Some(pack(MESSAGE, manager)) }
}
