//! Names the settings that only Envoy follows. This proxy carries every call as TCP.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_consul_catalog::definitions::proxy::{Proxy, ProxyService};
use quorate_consul_client::{Client, Request};
use quorate_consul_mesh::Protocol;
use serde_json::{Map, Value};
use tokio::time::timeout;

use crate::following::Followed;
use crate::plan::{Destination, Plan};

const ENVOY_KEYS: [&str; 5] = [
    "balance_inbound_connections",
    "balance_outbound_connections",
    "local_idle_timeout_ms",
    "local_request_timeout_ms",
    "passive_health_check",
];

/// Between two looks at the routing of the upstreams. A blocking query for each would hold as many
/// of the connections that the agent allows a client.
const ROUTING_INTERVAL: Duration = Duration::from_secs(60);

/// Warns of the settings in an answer of `/v1/agent/service/ID`.
pub(crate) fn warn_of_settings(answer: Value) {
    let Ok(ProxyService { proxy, .. }) = ProxyService::runnable(answer) else { return };
    let settings = settings(&proxy);
    if !settings.is_empty() {
        let settings = settings.join(", ");
        tracing::warn!("this proxy carries only TCP, and ignores {settings}: use `connect envoy`");
    }
}

/// Warns once of each upstream that has entries for routing, also if it gets them later.
pub(crate) async fn warn_of_routing(client: Client, mut plans: Followed<Plan>) -> ! {
    let mut reported = BTreeSet::new();
    loop {
        let plan = plans.catch_up();
        for upstream in plan.iter().flat_map(|plan| &plan.upstreams) {
            if let Destination::Service(name) = &upstream.destination
                && !reported.contains(name)
                && is_routed(&client, name).await
            {
                reported.insert(name.clone());
                tracing::warn!(
                    "this proxy calls all instances of {name:?}, and ignores its resolver, \
                     splitter and router: use `connect envoy`"
                );
            }
        }
        _ = timeout(ROUTING_INTERVAL, plans.changed()).await;
    }
}

/// False if the agent does not say.
async fn is_routed(client: &Client, service: &str) -> bool {
    let request = Request::get("discovery-chain").segment(service).switch("stale");
    let answer = client.send(&request).await.ok().and_then(|answer| answer.json::<Value>().ok());
    answer.is_some_and(|answer| answer["Chain"]["Default"] != true)
}

fn settings(proxy: &Proxy) -> Vec<String> {
    let mut names = keys(&proxy.config);
    names.extend(
        (proxy.expose.checks || !proxy.expose.paths.is_empty()).then(|| "Expose".to_owned()),
    );
    for upstream in &proxy.upstreams {
        let name = &upstream.destination_name;
        names.extend(keys(&upstream.config).iter().map(|key| format!("{key} of {name:?}")));
    }
    names
}

fn keys(config: &Map<String, Value>) -> Vec<String> {
    let protocol = Protocol::of_config(config).filter(|protocol| protocol.is_http());
    let others =
        config.keys().filter(|key| key.starts_with("envoy_") || ENVOY_KEYS.contains(&key.as_str()));
    let others = others.map(|key| key.escape_debug().to_string());
    protocol.map(|protocol| format!("the protocol {protocol}")).into_iter().chain(others).collect()
}
