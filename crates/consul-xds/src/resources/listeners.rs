//! The parts that all listeners share.

use crate::messages::Packed;
use crate::messages::common::Empty;
use crate::messages::listener::{
    ConnectionBalanceConfig, DIRECTION_INBOUND, DIRECTION_OUTBOUND, Filter, FilterChain, Listener,
    SocketOption, TcpProxy,
};
use crate::settings::Balance;
use crate::state::Place;

/// Linux's `SO_KEEPALIVE`, `TCP_KEEPIDLE`, `TCP_KEEPINTVL` and `TCP_KEEPCNT`: after a silent minute,
/// six probes within another. Earlier Envoys lack the field `tcp_keepalive`, and would ignore it.
const KEEPALIVE: [SocketOption; 4] = [
    SocketOption { level: 1, name: 9, int_value: 1 },
    SocketOption { level: 6, name: 4, int_value: 60 },
    SocketOption { level: 6, name: 5, int_value: 10 },
    SocketOption { level: 6, name: 6, int_value: 6 },
];

/// For calls to the proxy's own services.
pub(super) fn inbound(
    name: &str,
    place: &Place,
    balance: Balance,
    chains: Vec<FilterChain>,
) -> Listener {
    let exact = ConnectionBalanceConfig { exact_balance: Some(Empty {}) };
    Listener {
        name: format!("{name}:{place}"),
        address: Some(place.clone().into()),
        filter_chains: chains,
        traffic_direction: DIRECTION_INBOUND,
        connection_balance_config: (balance == Balance::Exact).then_some(exact),
        ..Listener::default()
    }
}

/// For calls that the proxy makes with its own identity.
pub(super) fn outbound(
    name: &str,
    place: &Place,
    balance: Balance,
    chain: FilterChain,
) -> Listener {
    let listener = inbound(name, place, balance, vec![chain]);
    Listener { traffic_direction: DIRECTION_OUTBOUND, ..exclusive(listener) }
}

/// By default, two Envoys can share a port. Each would get some calls that are meant for the other,
/// and without TLS no caller would notice.
pub(super) fn exclusive(listener: Listener) -> Listener {
    Listener { enable_reuse_port: Some(false), ..listener }
}

/// Closes the connection of a client that has vanished, which frees its requests. A timeout would also
/// end the silent requests of other clients.
///
/// Envoy cannot change the options of an [`exclusive`] listener: change its name with them.
pub(super) fn probing(listener: Listener) -> Listener {
    Listener { socket_options: KEEPALIVE.into(), ..listener }
}

pub(super) fn plain_chain(filter: Filter) -> FilterChain {
    FilterChain { filters: vec![filter], ..FilterChain::default() }
}

pub(super) fn tcp_proxy(
    stat_prefix: &str,
    cluster: &str,
    max_connect_attempts: Option<u32>,
) -> Filter {
    let (stat_prefix, cluster) = (stat_prefix.to_owned(), cluster.to_owned());
    filter("tcp_proxy", &TcpProxy { stat_prefix, cluster, max_connect_attempts })
}

pub(super) fn filter(name: &str, config: &impl Packed) -> Filter {
    Filter { name: format!("envoy.filters.network.{name}"), typed_config: Some(config.pack()) }
}
