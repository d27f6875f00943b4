//! From `envoy.config.listener.v3` and `envoy.extensions.filters.network`.

use super::Any;
use super::common::{Address, Duration, Empty, TransportSocket};

pub(crate) const DIRECTION_INBOUND: i32 = 1;
pub(crate) const DIRECTION_OUTBOUND: i32 = 2;

messages! {
    Listener {
        1 name: String = [string],
        2 address: Option<Address> = [message],
        3 filter_chains: Vec<FilterChain> = [message, repeated],
        9 listener_filters: Vec<ListenerFilter> = [message, repeated],
        13 socket_options: Vec<SocketOption> = [message, repeated],
        16 traffic_direction: i32 = [int32],
        20 connection_balance_config: Option<ConnectionBalanceConfig> = [message],
        29 enable_reuse_port: Option<bool> = [message],
    }
    SocketOption {
        2 level: i64 = [int64],
        3 name: i64 = [int64],
        4 int_value: i64 = [int64],
    }
    ConnectionBalanceConfig {
        1 exact_balance: Option<Empty> = [message],
    }
    ListenerFilter {
        1 name: String = [string],
        3 typed_config: Option<Any> = [message],
    }
    FilterChainMatch {
        6 source_prefix_ranges: Vec<CidrRange> = [message, repeated],
        11 server_names: Vec<String> = [string, repeated],
    }
    CidrRange {
        1 address_prefix: String = [string],
        2 prefix_len: Option<u32> = [message],
    }
    FilterChain {
        1 filter_chain_match: Option<FilterChainMatch> = [message],
        3 filters: Vec<Filter> = [message, repeated],
        6 transport_socket: Option<TransportSocket> = [message],
        9 transport_socket_connect_timeout: Option<Duration> = [message],
    }
    Filter {
        1 name: String = [string],
        4 typed_config: Option<Any> = [message],
    }
    TcpProxy {
        1 stat_prefix: String = [string],
        2 cluster: String = [string],
        7 max_connect_attempts: Option<u32> = [message],
    }
    ConnectionLimit {
        1 stat_prefix: String = [string],
        2 max_connections: Option<u64> = [message],
    }
}
