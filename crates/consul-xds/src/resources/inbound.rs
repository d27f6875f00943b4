//! Takes calls from the mesh for one service, and enforces its intentions.
//!
//! For TCP, the handshake refuses a denied caller. For HTTP, any service may connect, and a rule in
//! the routes decides each request: a caller keeps its connections open for a long time.

use std::time::Duration;

use quorate_consul_catalog::definitions::proxy_config::Number;
use quorate_consul_mesh::{Action, Callers, Protocol};
use serde_json::{Value, json};

use super::http::{self, Clients, RBAC_FILTER};
use super::{Resources, guards, listeners, routes, tls};
use crate::messages::NamedAny;
use crate::messages::json::pack;
use crate::messages::listener::{ConnectionLimit, FilterChain};
use crate::messages::route::{RouteAction, RouteConfiguration};
use crate::settings::{LocalTimeouts, Settings};
use crate::state::ProxyState;

pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// These divide `X-Forwarded-Client-Cert`, and a URI has them without escapes. To an application
/// that splits the header, the caller `web;x` would be `web`.
const HEADER_SEPARATORS: &str = ",;=";

pub(super) struct Entrance<'a> {
    pub(super) stat_prefix: String,
    pub(super) protocol: Protocol,
    pub(super) callers: &'a Callers,
    pub(super) cluster: String,
    pub(super) timeouts: LocalTimeouts,
    /// Whether a request gets the host name of its instance.
    pub(super) rewrites_host: bool,
    // The names of its resources.
    pub(super) leaf_secret: String,
    pub(super) callers_secret: String,
    pub(super) routes: String,
}

impl Entrance<'_> {
    /// Adds the guards of both protocols, since the connections of the earlier protocol may be draining.
    pub(super) fn add_guards(&self, resources: &mut Resources, state: &ProxyState<'_>) {
        resources.add_secret(&tls::callers(state, &self.callers_secret, self.callers));
        resources.add_routes(&self.guarded_routes(state));
    }

    pub(super) fn guarded_routes(&self, state: &ProxyState<'_>) -> RouteConfiguration {
        let duration = |given: Number| given.milliseconds_or(Duration::ZERO);
        let action = RouteAction {
            cluster: self.cluster.clone(),
            auto_host_rewrite: self.rewrites_host.then_some(true),
            ..routes::limited(
                duration(self.timeouts.local_request_timeout_ms),
                duration(self.timeouts.local_idle_timeout_ms),
            )
        };
        let mut all = routes::for_any_host(&self.routes, vec![routes::for_any_path(action)]);
        let rules = json!({ "rbac": { "rules": { "policies": policies(state, self.callers) } } });
        let rules = pack("extensions.filters.http.rbac.v3.RBACPerRoute", rules);
        all.virtual_hosts[0].typed_per_filter_config =
            vec![NamedAny { key: RBAC_FILTER.to_owned(), value: Some(rules) }];
        all
    }

    pub(super) fn filter_chain(&self, Settings { config, tracing, .. }: &Settings) -> FilterChain {
        // With HTTP, denied callers can connect too, and must not use up the limit. So only the
        // cluster enforces it.
        let limit = config.max_inbound_connections.given().filter(|_| !self.protocol.is_http());
        let limit = limit.map(|limit| {
            let limit = ConnectionLimit {
                stat_prefix: "inbound_connection_limit".to_owned(),
                max_connections: Some(limit.into()),
            };
            listeners::filter("connection_limit", &limit)
        });
        let (filter, callers) = if self.protocol.is_http() {
            (
                http::manager(Clients::Mesh, &self.stat_prefix, &self.routes, tracing),
                guards::ANY_CALLER,
            )
        } else {
            (listeners::tcp_proxy(&self.stat_prefix, &self.cluster, None), &*self.callers_secret)
        };
        FilterChain {
            filter_chain_match: None,
            filters: limit.into_iter().chain([filter]).collect(),
            transport_socket: Some(tls::inbound(&self.leaf_secret, callers)),
            transport_socket_connect_timeout: Some(
                config.handshake_timeout_ms.milliseconds_or(HANDSHAKE_TIMEOUT).into(),
            ),
        }
    }
}

/// Allows a request if any policy matches, so no policy denies all.
fn policies(state: &ProxyState<'_>, callers: &Callers) -> Value {
    let named = |matcher: Value| json!({ "authenticated": { "principal_name": matcher } });
    let exactly = |name: &str| named(json!({ "exact": state.uri_of(name) }));
    let principals = match callers.otherwise() {
        Action::Deny => {
            let is_plain =
                |name: &&str| !name.contains(|letter| HEADER_SEPARATORS.contains(letter));
            Vec::from_iter(callers.exceptions().filter(is_plain).map(exactly))
        }
        Action::Allow => {
            let regex = format!("spiffe://.*/svc/.*[{HEADER_SEPARATORS}].*");
            let ambiguous = named(json!({ "safe_regex": { "regex": regex } }));
            let denied = Vec::from_iter(callers.exceptions().map(exactly).chain([ambiguous]));
            let any_service = named(json!({ "prefix": state.uri_of("") }));
            let not_denied = json!({ "not_id": { "or_ids": { "ids": denied } } });
            vec![json!({ "and_ids": { "ids": [any_service, not_denied] } })]
        }
    };
    if principals.is_empty() {
        return json!({});
    }
    json!({ "intentions": { "permissions": [{ "any": true }], "principals": principals } })
}
