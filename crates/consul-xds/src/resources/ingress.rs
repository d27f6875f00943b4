//! An ingress gateway: takes calls from outside, and makes them with its own identity.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use quorate_consul_catalog::definitions::proxy::DestinationType;
use quorate_consul_mesh::gateways::{IngressListener, IngressService, host_name};

use super::http::{self, Clients};
use super::inbound::HANDSHAKE_TIMEOUT;
use super::outbound::Callee;
use super::{Resources, listeners, tls};
use crate::messages::route::{RouteConfiguration, VirtualHost};
use crate::settings::Settings;
use crate::state::{Ingress, ProxyState};

type Callees<'a> = BTreeMap<&'a str, Callee<'a>>;

pub(super) fn add(
    resources: &mut Resources,
    state: &ProxyState<'_>,
    role: &Ingress,
    settings: Option<&Settings>,
) {
    resources.add_secret(&tls::own_certificate(tls::OWN_CERTIFICATE, &role.leaf));
    let names = BTreeSet::from_iter(role.entry.services().map(|service| &*service.name));
    let callees = Callees::from_iter(role.upstreams.iter().flatten().map(|reach| {
        (&*reach.chain.service, Callee::new(state, DestinationType::Service, reach, &names))
    }));
    callees.values().for_each(|callee| callee.add_pools(resources, state));

    let is_known = names.iter().all(|name| callees.contains_key(name));
    let Some(settings) = settings.filter(|_| is_known) else { return };
    let mut listeners = Vec::new();
    for listener in &role.entry.listeners {
        let (port, protocol) = (listener.port, listener.protocol());
        let stat_prefix = format!("ingress_upstream_{port}");
        let filter = if protocol.is_http() {
            let routes = routes(listener, &callees);
            resources.add_routes(&routes);
            let trusted_hops = settings.envoy.envoy_gateway_trusted_hops.0;
            http::manager(
                Clients::Outside { trusted_hops },
                &stat_prefix,
                &routes.name,
                &settings.tracing,
            )
        } else {
            let Some(service) = listener.services.first() else { continue };
            callees[&*service.name].tcp_proxy(&stat_prefix)
        };
        let mut chain = listeners::plain_chain(filter);
        if role.entry.tls.enabled {
            let timeout = settings.config.handshake_timeout_ms.milliseconds_or(HANDSHAKE_TIMEOUT);
            chain.transport_socket = Some(tls::from_outside(protocol));
            chain.transport_socket_connect_timeout = Some(timeout.into());
        }
        for host in hosts(settings) {
            let (place, balance) =
                (SocketAddr::new(host, port).into(), settings.envoy.balance_inbound_connections);
            let listener = listeners::outbound("ingress_listener", &place, balance, chain.clone());
            listeners.push(listeners::probing(listener));
        }
    }
    let clusters = callees.values().flat_map(|callee| callee.clusters(&settings.gateway_calls));
    resources.complete(&Vec::from_iter(clusters), &listeners);
}

/// A listener on all addresses would collide with a listener on one of them.
fn hosts(settings: &Settings) -> BTreeSet<IpAddr> {
    let all = BTreeSet::from_iter(settings.gateway_addresses.iter().map(SocketAddr::ip));
    let is_covered = |host: &IpAddr| {
        all.iter().any(|any| any.is_unspecified() && any != host && any.is_ipv4() == host.is_ipv4())
    };
    all.iter().copied().filter(|host| !is_covered(host)).collect()
}

fn routes(listener: &IngressListener, callees: &Callees<'_>) -> RouteConfiguration {
    let declared = listener.services.iter().flat_map(|service| &service.hosts);
    let declared = BTreeSet::from_iter(declared.map(|host| host.to_ascii_lowercase()));
    let host = |service: &IngressService| VirtualHost {
        name: service.name.clone(),
        domains: domains(service, listener.port, &declared),
        routes: callees[&*service.name].routes(),
        ..VirtualHost::default()
    };
    let name = format!("ingress:{}", listener.port);
    RouteConfiguration { name, virtual_hosts: listener.services.iter().map(host).collect() }
}

/// Clients add the port to a host, unless it is the usual one. Envoy rejects a domain that two
/// services have, so a declared host outranks such an addition.
fn domains(service: &IngressService, port: u16, declared: &BTreeSet<String>) -> Vec<String> {
    if service.hosts.is_empty() {
        return vec![format!("{}.ingress.*", service.name.to_ascii_lowercase())];
    }
    let own = service.hosts.iter().map(|host| host.to_ascii_lowercase());
    let without_port = own.clone().filter(|host| host != "*" && host_name(host) == host);
    let with_port = without_port.map(|host| format!("{host}:{port}"));
    own.chain(with_port.filter(|host| !declared.contains(host))).collect()
}
