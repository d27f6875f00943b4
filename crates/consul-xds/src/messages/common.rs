//! From `envoy.config.core.v3` and `google.protobuf`.

use super::Any;
use crate::state::Place;

const API_V3: i32 = 2;

messages! {
    Empty {}
    Duration {
        1 seconds: u64 = [uint64],
        2 nanos: u32 = [uint32],
    }
    Address {
        1 socket_address: Option<SocketAddress> = [message],
        2 pipe: Option<Pipe> = [message],
    }
    SocketAddress {
        2 address: String = [string],
        3 port_value: u32 = [uint32],
    }
    Pipe {
        1 path: String = [string],
        2 mode: u32 = [uint32],
    }
    ConfigSource {
        3 ads: Option<Empty> = [message],
        6 resource_api_version: i32 = [int32],
    }
    DataSource {
        1 filename: String = [string],
        3 inline_string: String = [string],
    }
    TransportSocket {
        1 name: String = [string],
        3 typed_config: Option<Any> = [message],
    }
}

impl From<std::time::Duration> for Duration {
    fn from(duration: std::time::Duration) -> Self {
        Self { seconds: duration.as_secs(), nanos: duration.subsec_nanos() }
    }
}

impl From<Place> for Address {
    fn from(place: Place) -> Self {
        match place {
            Place::Port { host, port } => Self {
                socket_address: Some(SocketAddress { address: host, port_value: port.into() }),
                pipe: None,
            },
            Place::Socket { path, mode } => {
                Self { socket_address: None, pipe: Some(Pipe { path, mode }) }
            }
        }
    }
}

impl ConfigSource {
    /// The stream that has brought the referring resource.
    pub(crate) fn same_stream() -> Self {
        Self { ads: Some(Empty {}), resource_api_version: API_V3 }
    }
}
