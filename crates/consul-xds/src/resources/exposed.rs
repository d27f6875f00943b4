//! Listeners without TLS, each of which passes only its own paths to the application.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use quorate_consul_catalog::definitions::expose::ExposedPath;
use quorate_consul_mesh::Protocol;

use super::http::{self, Clients};
use super::{Resources, clusters, guards, listeners, routes};
use crate::messages::cluster::Cluster;
use crate::messages::listener::{CidrRange, FilterChainMatch, Listener};
use crate::messages::route::{Route, RouteAction, RouteMatch};
use crate::settings::{Balance, Settings};
use crate::state::{Place, ProxyState, Sidecar};

/// The paths of each listener, by its port.
pub(super) struct Ports<'a>(BTreeMap<u16, Vec<&'a ExposedPath>>);

impl<'a> Ports<'a> {
    pub(super) fn of(state: &'a ProxyState<'_>, role: &'a Sidecar) -> Self {
        let mut ports = BTreeMap::<_, Vec<_>>::new();
        for exposed in state.service.proxy.expose.paths.iter().chain(&role.checks) {
            ports.entry(exposed.listener_port).or_default().push(exposed);
        }
        Self(ports)
    }

    pub(super) fn add_routes(&self, resources: &mut Resources) {
        let route = |exposed: &&ExposedPath| Route {
            r#match: Some(RouteMatch {
                path: exposed.bare_path().to_owned(),
                ..RouteMatch::default()
            }),
            route: Some(RouteAction {
                cluster: cluster_name(exposed),
                ..routes::limited(Duration::ZERO, Duration::ZERO)
            }),
            ..Route::default()
        };
        for (&port, paths) in &self.0 {
            let name = guards::of_exposed_port(port);
            resources.add_routes(&routes::for_any_host(&name, paths.iter().map(route).collect()));
        }
    }

    pub(super) fn clusters(&self, state: &ProxyState<'_>, settings: &Settings) -> Vec<Cluster> {
        let cluster = |exposed: &&ExposedPath| {
            let host = state.service.proxy.local_service_host().to_owned();
            let place = Place::Port { host, port: exposed.local_path_port };
            let protocol = if exposed.is_http2() { Protocol::Http2 } else { Protocol::Http };
            clusters::local(&cluster_name(exposed), Some(&place), protocol, settings)
        };
        self.0.values().flatten().map(cluster).collect()
    }

    pub(super) fn listeners(&self, role: &Sidecar, settings: &Settings) -> Vec<Listener> {
        let listener = |&port: &u16| {
            let (stat_prefix, routes) =
                (format!("exposed_path_{port}"), guards::of_exposed_port(port));
            let filter = http::manager(Clients::Monitors, &stat_prefix, &routes, &settings.tracing);
            let mut chain = listeners::plain_chain(filter);
            if role.checks.iter().any(|check| check.listener_port == port) {
                chain.filter_chain_match = Some(from_agent(&role.agent_addresses));
            }
            let place = SocketAddr::new(settings.public_host, port).into();
            listeners::exclusive(listeners::inbound(
                "exposed_path",
                &place,
                Balance::BySystem,
                vec![chain],
            ))
        };
        self.0.keys().map(listener).collect()
    }
}

fn cluster_name(exposed: &ExposedPath) -> String {
    let version = if exposed.is_http2() { "_http2" } else { "" };
    format!("exposed_cluster_{}{version}", exposed.local_path_port)
}

/// No operator has chosen to publish the path of a check.
fn from_agent(addresses: &BTreeSet<IpAddr>) -> FilterChainMatch {
    let range = |address: IpAddr, bits| CidrRange {
        address_prefix: address.to_string(),
        prefix_len: Some(bits),
    };
    let loopback =
        [range(Ipv4Addr::new(127, 0, 0, 0).into(), 8), range(Ipv6Addr::LOCALHOST.into(), 128)];
    let own = addresses.iter().copied().filter(|address| !address.is_loopback());
    let own = own.map(|address| range(address, if address.is_ipv4() { 32 } else { 128 }));
    FilterChainMatch {
        source_prefix_ranges: loopback.into_iter().chain(own).collect(),
        server_names: Vec::new(),
    }
}
