//! A terminating gateway: stands for services without a proxy. The name in a caller's handshake
//! selects the service, and with it the certificate and the intentions.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_consul_catalog::definitions::proxy_config;
use quorate_consul_mesh::Protocol;
use serde_json::json;

use super::inbound::Entrance;
use super::{Resources, clusters, guards, listeners, tls};
use crate::messages::cluster::Cluster;
use crate::messages::json::pack;
use crate::messages::listener::{FilterChain, FilterChainMatch, Listener, ListenerFilter};
use crate::settings::Settings;
use crate::state::{Pool, ProxyState, Terminated, TerminatedSubset, Terminating};

/// One name that the gateway answers to.
struct Door<'a> {
    service: &'a Terminated,
    /// Empty for the whole service.
    subset: &'a str,
    pool: Option<&'a Pool>,
    entrance: Entrance<'a>,
}

pub(super) fn add(
    resources: &mut Resources,
    state: &ProxyState<'_>,
    role: &Terminating,
    settings: Option<&Settings>,
) {
    resources.spare(role.awaited.iter().cloned().collect());
    resources.add_secret(&tls::any_caller(state));
    let doors = doors(state, role);
    for Door { service, subset, pool, entrance } in doors.values() {
        entrance.add_guards(resources, state);
        if *subset == service.default_subset {
            resources.substitute(&service.link.name, entrance.guarded_routes(state));
        }
        if let Some(leaf) = &service.leaf {
            resources.add_secret(&tls::own_certificate(&entrance.leaf_secret, leaf));
        }
        if let Some(pool) = pool.filter(|pool| !has_host_names(pool)) {
            resources.add_endpoints(&clusters::endpoints(&entrance.cluster, pool));
        }
    }

    let is_known = |door: &Door<'_>| door.pool.is_some() && door.service.leaf.is_some();
    let is_complete = role.awaited.is_empty() && doors.values().all(is_known);
    let Some(settings) = settings.filter(|_| is_complete) else { return };
    let clusters = doors.values().filter_map(|door| Some(door.cluster(door.pool?, settings)));
    let chains = Vec::from_iter(doors.iter().map(|(server_name, door)| FilterChain {
        filter_chain_match: Some(FilterChainMatch {
            server_names: vec![server_name.clone()],
            source_prefix_ranges: Vec::new(),
        }),
        ..door.entrance.filter_chain(settings)
    }));
    resources.complete(&Vec::from_iter(clusters), &listeners(chains, settings));
}

/// By the name in TLS, which Envoy compares in lower case. `a.b` can be both a service and a subset
/// of `b`. Then the service wins, and the subset's callers refuse its certificate.
fn doors<'a>(state: &ProxyState<'_>, role: &'a Terminating) -> BTreeMap<String, Door<'a>> {
    let mut doors = BTreeMap::new();
    for service in &role.services {
        let (name, config) = (&service.link.name, service.defaults.proxy_config());
        let protocol = Protocol::of_config(&config).filter(|_| service.defaults.carries_http);
        // While Envoy waits for the secrets of a cluster, it uses the earlier cluster of that name.
        // That cluster must not be one without TLS.
        let protection = if service.link.ca_file.is_empty() { "" } else { "tls~" };
        for TerminatedSubset { name: subset, pool } in &service.subsets {
            let label = if subset.is_empty() { name.clone() } else { format!("{subset}.{name}") };
            let server_name = state.server_name(&label).to_ascii_lowercase();
            if !subset.is_empty() && doors.contains_key(&server_name) {
                continue;
            }
            let entrance = Entrance {
                stat_prefix: format!(
                    "upstream.{label}.default.default.{}",
                    state.service.datacenter
                ),
                protocol: protocol.unwrap_or_default(),
                callers: &service.callers,
                cluster: format!("{protection}{server_name}"),
                timeouts: proxy_config::decode(&config).unwrap_or_default(),
                rewrites_host: !service.link.disable_auto_host_rewrite,
                leaf_secret: format!("{}/{name}", tls::OWN_CERTIFICATE),
                callers_secret: guards::of_service(guards::CALLERS, name, subset),
                routes: guards::of_service(guards::INBOUND, name, subset),
            };
            doors.insert(server_name, Door { service, subset, pool: pool.as_deref(), entrance });
        }
    }
    doors
}

fn has_host_names(pool: &Pool) -> bool {
    pool.instances.iter().any(|instance| instance.place.needs_dns())
}

impl Door<'_> {
    fn cluster(&self, pool: &Pool, settings: &Settings) -> Cluster {
        let Entrance { cluster: name, protocol, .. } = &self.entrance;
        let mut cluster = Cluster {
            transport_socket: tls::to_outside(&self.service.link, *protocol, pool),
            ..clusters::discovered(name, *protocol, &settings.gateway_calls, Duration::ZERO)
        };
        if let Some(limit) = settings.config.max_inbound_connections.given()
            && protocol.is_http()
        {
            clusters::limit_connections(&mut cluster, limit);
        }
        if has_host_names(pool) { clusters::resolving(cluster, pool) } else { cluster }
    }
}

fn listeners(mut chains: Vec<FilterChain>, settings: &Settings) -> Vec<Listener> {
    // A chain without filters closes each connection. With it, a gateway without services is valid,
    // and passes a TCP check.
    chains.push(FilterChain::default());
    let inspector = ListenerFilter {
        name: "envoy.filters.listener.tls_inspector".to_owned(),
        typed_config: Some(pack(
            "extensions.filters.listener.tls_inspector.v3.TlsInspector",
            json!({}),
        )),
    };
    let balance = settings.envoy.balance_inbound_connections;
    let addresses = settings.gateway_addresses.iter().filter(|address| address.port() != 0);
    let listener = |&address: &SocketAddr| Listener {
        listener_filters: vec![inspector.clone()],
        ..listeners::inbound("terminating", &address.into(), balance, chains.clone())
    };
    addresses.map(listener).map(listeners::probing).collect()
}
