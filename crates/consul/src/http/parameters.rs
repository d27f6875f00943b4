//! Refuses parameters that ask for something that no endpoint can give.

use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Request};
use quorate_consul_catalog::refusal::Refusal;

use super::routes::{Route, is_discovery};
use crate::exchange::Call;

/// The paths below `/v1/` whose data Consul Enterprise divides. Clients send their namespace with
/// every request, and Consul ignores it elsewhere.
const DIVIDED: [&str; 15] = [
    "kv/",
    "txn",
    "session/",
    "catalog/",
    "health/",
    "acl/",
    "config",
    "connect/callers/",
    "connect/defaults/",
    "connect/intentions",
    "discovery-chain/",
    "agent/service",
    "agent/check",
    "agent/connect/",
    "agent/health/",
];

/// Runs on the agent that got the request, because it does not relay all headers.
pub(super) fn check(call: &Call, route: &Route) -> Result<(), Refusal> {
    let path = route.path.trim_start_matches("/v1/");
    if DIVIDED.iter().any(|prefix| path.starts_with(prefix)) {
        check_division(call, "ns", "X-Consul-Namespace", "Namespaces")?;
        check_division(call, "partition", "X-Consul-Partition", "Partitions")?;
        if !call.value("sameness-group").is_empty() {
            return Err(Refusal::unsupported("sameness groups"));
        }
    }
    if path == "agent/members" && !["", "_all"].contains(&call.value("segment")) {
        return Err(Refusal::unsupported("network segments"));
    }
    Ok(())
}

/// All data is in `default`. To ignore another name would let two tenants overwrite each other.
fn check_division(
    call: &Call,
    parameter: &str,
    header: &str,
    feature: &str,
) -> Result<(), Refusal> {
    let is_other = |name: &[u8]| !matches!(name, b"" | b"default" | b"*");
    let place = if call.headers.get(header).is_some_and(|name| is_other(name.as_bytes())) {
        format!("header: {header:?}")
    } else if is_other(call.value(parameter).as_bytes()) {
        format!("query parameter: {parameter:?}")
    } else {
        return Ok(());
    };
    Err(Refusal::bad(format!(
        "Bad request: Invalid {place} - {feature} are a Consul Enterprise feature"
    )))
}

/// Applies `discovery_max_stale` to a read that chooses no consistency. It becomes a parameter, so
/// that it also reaches the server of an agent.
pub(super) fn add_max_stale(request: &mut Request<Body>, age_max: Duration) {
    const CHOICES: [&str; 5] = ["cached", "consistent", "leader", "max_stale", "stale"];
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    let mut names = form_urlencoded::parse(query.as_bytes()).map(|(name, _)| name);
    if request.method() == Method::GET
        && is_discovery(path)
        && !names.any(|name| CHOICES.contains(&&*name))
        && let Ok(uri) = format!("{path}?max_stale={}ms&{query}", age_max.as_millis()).parse()
    {
        *request.uri_mut() = uri;
    }
}

/// As in Consul, `?max_stale` bounds the age of the catalog, but not that of keys.
pub(super) fn exceeds_max_stale(call: &Call, route: &Route) -> bool {
    let age_max = call.max_stale().filter(|_| is_discovery(route.path));
    age_max.is_some() && call.consul.server().data_age() > age_max
}
