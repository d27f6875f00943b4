//! All paths of the API.

use std::pin::Pin;

use axum::http::Method;
use quorate_consul_catalog::acl::policies::{Policy, Role};
use quorate_consul_catalog::refusal::Refusal;

use crate::endpoints::acl::{logins, methods, policies, templates, tokens};
use crate::endpoints::agent::{self, information, metrics, monitor};
use crate::endpoints::catalog::{health, reads, writes};
use crate::endpoints::cluster::{members, operator, snapshot, usage};
use crate::endpoints::mesh::{chains, decisions, defaults, entries, gateways, http, intentions};
use crate::endpoints::{certificates, events, kv, queries, sessions, txn};
use crate::exchange::{Answer, Call};

type Endpoint = for<'a> fn(&'a Call) -> Pin<Box<dyn Future<Output = Answer> + Send + 'a>>;

pub(super) struct Route {
    pub(super) method: Method,
    /// If it ends with `/`, a name can follow.
    pub(super) path: &'static str,
    pub(super) endpoint: Endpoint,
}

macro_rules! routes {
    ($($method:ident $path:literal $endpoint:path;)*) => {
        &[$(Route { method: Method::$method, path: concat!("/v1/", $path), endpoint: |call| Box::pin($endpoint(call)) }),*]
    };
}

static ROUTES: &[Route] = routes! {
    GET "kv/" kv::get;
    PUT "kv/" kv::put;
    DELETE "kv/" kv::delete;
    PUT "txn" txn::run;

    PUT "session/create" sessions::create;
    PUT "session/destroy/" sessions::destroy;
    PUT "session/renew/" sessions::renew;
    GET "session/info/" sessions::info;
    GET "session/node/" sessions::of_node;
    GET "session/list" sessions::list;

    PUT "catalog/register" writes::register;
    PUT "catalog/deregister" writes::deregister;
    GET "catalog/datacenters" reads::datacenters;
    GET "catalog/nodes" reads::nodes;
    GET "catalog/node/" reads::node;
    GET "catalog/node-services/" reads::node_services;
    GET "catalog/services" reads::services;
    GET "catalog/service/" reads::service;
    GET "catalog/connect/" reads::proxies;
    GET "catalog/gateway-services/" gateways::services;
    GET "health/node/" health::node;
    GET "health/checks/" health::checks;
    GET "health/state/" health::state;
    GET "health/service/" health::service;
    GET "health/connect/" health::proxies;
    GET "health/ingress/" health::ingress;

    GET "agent/services" agent::services;
    GET "agent/service/" agent::service;
    PUT "agent/service/register" agent::register_service;
    PUT "agent/service/deregister/" agent::deregister_service;
    PUT "agent/service/maintenance/" agent::service_maintenance;
    PUT "agent/maintenance" agent::node_maintenance;
    GET "agent/checks" agent::checks;
    PUT "agent/check/register" agent::register_check;
    PUT "agent/check/deregister/" agent::deregister_check;
    PUT "agent/check/pass/" agent::pass;
    PUT "agent/check/warn/" agent::warn;
    PUT "agent/check/fail/" agent::fail;
    PUT "agent/check/update/" agent::update;
    GET "agent/health/service/id/" agent::health_by_id;
    GET "agent/health/service/name/" agent::health_by_name;
    PUT "agent/reload" agent::reload;
    GET "agent/self" information::own;
    GET "agent/host" information::host;
    GET "agent/version" information::version;
    GET "agent/metrics" metrics::show;
    GET "agent/monitor" monitor::follow;
    PUT "agent/token/" tokens::set_for_agent;
    GET "agent/members" members::list;
    PUT "agent/join/" members::join;
    PUT "agent/leave" members::leave;
    PUT "agent/force-leave/" members::force_leave;

    GET "connect/ca/roots" certificates::roots;
    GET "connect/ca/configuration" certificates::configuration;
    PUT "connect/ca/configuration" certificates::configure;
    PUT "connect/ca/rotate" certificates::rotate;
    GET "agent/connect/ca/roots" certificates::roots_of_agent;
    GET "agent/connect/ca/leaf/" certificates::leaf;
    PUT "config" entries::write;
    GET "config/" entries::read;
    DELETE "config/" entries::delete;
    GET "connect/defaults/" defaults::read;
    GET "connect/chains" chains::for_agent;
    GET "discovery-chain/" chains::discovery_chain;
    POST "discovery-chain/" chains::discovery_chain;
    GET "connect/http" http::read;
    PUT "connect/http" http::write;
    GET "connect/intentions" intentions::list;
    POST "connect/intentions" intentions::create;
    GET "connect/intentions/" intentions::read;
    PUT "connect/intentions/" intentions::update;
    DELETE "connect/intentions/" intentions::delete;
    GET "connect/intentions/exact" intentions::read_exact;
    PUT "connect/intentions/exact" intentions::write_exact;
    DELETE "connect/intentions/exact" intentions::delete_exact;
    GET "connect/intentions/match" intentions::matching;
    GET "connect/intentions/check" decisions::check;
    GET "connect/callers/" decisions::callers;
    GET "agent/connect/callers/" decisions::known_callers;
    POST "agent/connect/authorize" decisions::authorize;

    GET "status/leader" members::leader;
    GET "status/peers" members::peers;
    GET "coordinate/datacenters" members::datacenter_coordinates;
    GET "coordinate/nodes" members::node_coordinates;
    GET "coordinate/node/" members::node_coordinates;
    GET "operator/raft/configuration" operator::configuration;
    DELETE "operator/raft/peer" operator::remove_peer;
    POST "operator/raft/transfer-leader" operator::transfer_leader;
    GET "operator/autopilot/configuration" operator::autopilot;
    PUT "operator/autopilot/configuration" operator::set_autopilot;
    GET "operator/autopilot/health" operator::health;
    GET "operator/autopilot/state" operator::state;
    GET "operator/usage" usage::show;
    GET "snapshot" snapshot::save;
    PUT "snapshot" snapshot::restore;
    PUT "event/fire/" events::fire;
    GET "event/list" events::list;

    POST "query" queries::create;
    GET "query" queries::list;
    GET "query/" queries::read;
    PUT "query/" queries::update;
    DELETE "query/" queries::delete;

    PUT "acl/bootstrap" tokens::bootstrap;
    POST "acl/login" logins::login;
    POST "acl/logout" logins::logout;
    GET "acl/auth-methods" methods::list;
    PUT "acl/auth-method" methods::write;
    GET "acl/auth-method/" methods::read;
    PUT "acl/auth-method/" methods::write;
    DELETE "acl/auth-method/" methods::delete;
    GET "acl/binding-rules" methods::list_rules;
    PUT "acl/binding-rule" methods::write_rule;
    GET "acl/binding-rule/" methods::read_rule;
    PUT "acl/binding-rule/" methods::write_rule;
    DELETE "acl/binding-rule/" methods::delete_rule;
    GET "acl/replication" tokens::replication;
    GET "acl/tokens" tokens::list;
    PUT "acl/token" tokens::create;
    GET "acl/token/self" tokens::own;
    GET "acl/token/" tokens::read;
    PUT "acl/token/" tokens::update;
    DELETE "acl/token/" tokens::delete;
    GET "acl/policies" policies::list::<Policy>;
    PUT "acl/policy" policies::write::<Policy>;
    GET "acl/policy/" policies::read::<Policy>;
    PUT "acl/policy/" policies::write::<Policy>;
    DELETE "acl/policy/" policies::delete::<Policy>;
    GET "acl/roles" policies::list::<Role>;
    PUT "acl/role" policies::write::<Role>;
    GET "acl/role/" policies::read::<Role>;
    PUT "acl/role/" policies::write::<Role>;
    DELETE "acl/role/" policies::delete::<Role>;
    GET "acl/templated-policies" templates::list;
    GET "acl/templated-policy/name/" templates::read;
    POST "acl/templated-policy/preview/" templates::preview;
};

/// Prefixes of Consul's other paths, and their feature. The first match counts.
const UNSUPPORTED: [(&[&str], &str); 6] = [
    (&["/v1/operator/keyring", "/v1/operator/segment", "/v1/coordinate/"], "gossip"),
    (
        &["/v1/operator/area", "/v1/peering", "/v1/internal/federation", "/api/multicluster/"],
        "federation",
    ),
    (&["/v1/namespace", "/v1/partition", "/v1/operator/license"], "enterprise features"),
    (&["/v1/acl/oidc/"], "logins in a browser"),
    (&["/v1/acl/"], "legacy ACLs"),
    (&["/v1/internal/", "/debug/pprof/"], "Consul's internal API and profiles"),
];

/// Whether a path belongs to the catalog or its health.
pub(super) fn is_discovery(path: &str) -> bool {
    path.starts_with("/v1/catalog/") || path.starts_with("/v1/health/")
}

impl Route {
    /// Whether the endpoint works without a leader.
    pub(super) fn is_local(&self) -> bool {
        self.path.starts_with("/v1/agent/")
    }

    /// Whether calls between services wait for the endpoint, so that it may use outdated rights.
    /// It must show only feeds, which end soon after their token.
    pub(super) fn serves_proxies(&self) -> bool {
        self.path.starts_with("/v1/agent/connect/")
    }

    /// Whether an agent without a member passes the request to a server.
    pub(super) fn needs_member(&self) -> bool {
        !self.is_local() || ["/v1/agent/members", "/v1/agent/force-leave/"].contains(&self.path)
    }

    fn matches(&self, path: &str) -> bool {
        path == self.path || (self.path.ends_with('/') && path.starts_with(self.path))
    }
}

/// The routes with the longest matching path, one for each method.
pub(super) fn find(path: &str) -> Result<Vec<&'static Route>, Refusal> {
    let mut routes = Vec::from_iter(ROUTES.iter().filter(|route| route.matches(path)));
    if let Some(longest) = routes.iter().map(|route| route.path.len()).max() {
        routes.retain(|route| route.path.len() == longest);
        return Ok(routes);
    }
    let feature =
        UNSUPPORTED.iter().find(|(prefixes, _)| prefixes.iter().any(|it| path.starts_with(it)));
    Err(feature.map_or_else(|| Refusal::missing(""), |(_, feature)| Refusal::unsupported(feature)))
}
