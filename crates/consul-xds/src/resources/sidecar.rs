//! A proxy beside an application: its public listener, and a listener for each upstream.

use std::collections::BTreeSet;

use quorate_consul_catalog::definitions::proxy_config;
use quorate_consul_mesh::Protocol;

use super::http::{self, Clients};
use super::inbound::Entrance;
use super::outbound::Callee;
use super::{Resources, clusters, exposed, guards, listeners, routes, tls};
use crate::settings::Settings;
use crate::state::{ProxyState, Sidecar};

const PUBLIC: &str = "public_listener";
const APPLICATION: &str = "local_app";

pub(super) fn add(
    resources: &mut Resources,
    state: &ProxyState<'_>,
    role: &Sidecar,
    settings: Option<&Settings>,
) {
    let (entrance, upstreams) = (entrance(state, role), &state.service.proxy.upstreams);
    resources.add_secret(&tls::own_certificate(tls::OWN_CERTIFICATE, &role.leaf));
    resources.add_secret(&tls::any_caller(state));
    entrance.add_guards(resources, state);
    let ports = exposed::Ports::of(state, role);
    ports.add_routes(resources);
    let names = BTreeSet::from_iter(upstreams.iter().map(|upstream| &*upstream.destination_name));
    let callees = Vec::from_iter(upstreams.iter().zip(&role.upstreams).map(|(upstream, reach)| {
        Some(Callee::new(state, upstream.destination_type, reach.as_ref()?, &names))
    }));
    callees.iter().flatten().for_each(|callee| callee.add_pools(resources, state));

    let callees: Option<Vec<_>> = callees.into_iter().collect();
    let (Some(settings), Some(callees)) = (settings, callees) else { return };
    let application = settings.application.as_ref();
    let mut clusters = ports.clusters(state, settings);
    clusters.push(clusters::local(APPLICATION, application, entrance.protocol, settings));
    let mut listeners = ports.listeners(role, settings);
    listeners.extend(settings.public_listener.as_ref().map(|place| {
        let balance = settings.envoy.balance_inbound_connections;
        listeners::inbound(PUBLIC, place, balance, vec![entrance.filter_chain(settings)])
    }));
    for (callee, own) in callees.iter().zip(&settings.upstreams) {
        let name = &callee.chain().service;
        let stat_prefix = format!("upstream.{name}.default.default.{}", state.service.datacenter);
        let filter = if callee.chain().protocol.is_http() {
            let routes = format!("upstream:{}", own.listener);
            resources.add_routes(&routes::for_any_host(&routes, callee.routes()));
            http::manager(Clients::Application, &stat_prefix, &routes, &settings.tracing)
        } else {
            callee.tcp_proxy(&stat_prefix)
        };
        let balance = own.calls.envoy.balance_outbound_connections;
        listeners.push(listeners::outbound(
            name,
            &own.listener,
            balance,
            listeners::plain_chain(filter),
        ));
        clusters.extend(callee.clusters(&own.calls));
    }
    resources.complete(&clusters, &listeners);
}

fn entrance<'a>(state: &ProxyState<'_>, role: &'a Sidecar) -> Entrance<'a> {
    let config = &state.service.proxy.config;
    Entrance {
        stat_prefix: PUBLIC.to_owned(),
        protocol: Protocol::of_config(config).filter(|_| role.carries_http).unwrap_or_default(),
        callers: &role.callers,
        cluster: APPLICATION.to_owned(),
        // The settings report an invalid timeout. It must not hold back the intentions.
        timeouts: proxy_config::decode(config).unwrap_or_default(),
        rewrites_host: false,
        leaf_secret: tls::OWN_CERTIFICATE.to_owned(),
        callers_secret: guards::CALLERS.to_owned(),
        routes: guards::INBOUND.to_owned(),
    }
}
