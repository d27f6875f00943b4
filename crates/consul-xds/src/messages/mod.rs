//! The messages of Envoy's API (v3), with only the fields that we use.
//!
//! The generated code of the whole API has about 90,000 lines, which would lengthen every build.
//! Names and numbers are those of Envoy's `.proto` files. A member of a `oneof` is a plain field
//! here, an enum is an `int32`, and `Option<u32>` is a `UInt32Value`: each has the same encoding.
//! `cargo xtask mesh` checks that a real Envoy reads each field under its name.
//! Large extensions, such as the filters for HTTP, need no declaration: they travel as [`json`].

/// Declares protobuf messages, which tests can also print as JSON.
macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident { $($tag:tt $field:ident: $type:ty = [$($kind:tt)*],)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, prost::Message)]
        #[cfg_attr(test, derive(serde::Serialize))]
        pub(crate) struct $name {
            $(#[prost($($kind)*, tag = $tag)] pub(crate) $field: $type,)*
        }
    )*};
}

pub(crate) mod cluster;
pub(crate) mod common;
pub(crate) mod discovery;
pub(crate) mod json;
pub(crate) mod listener;
pub(crate) mod route;
pub(crate) mod tls;

/// A message with the name of its type.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Any {
    #[prost(string, tag = 1)]
    pub(crate) type_url: String,
    #[prost(bytes = "bytes", tag = 2)]
    pub(crate) value: prost::bytes::Bytes,
}

messages! {
    /// An entry of a map of extensions.
    NamedAny {
        1 key: String = [string],
        2 value: Option<Any> = [message],
    }
}

/// A message that travels in an [`Any`].
pub(crate) trait Packed: prost::Message + Sized {
    const TYPE_URL: &str;

    fn pack(&self) -> Any {
        Any { type_url: Self::TYPE_URL.to_owned(), value: self.encode_to_vec().into() }
    }
}

macro_rules! type_urls {
    ($($type:ty = $name:literal,)*) => {
        $(impl Packed for $type {
            const TYPE_URL: &str = concat!("type.googleapis.com/envoy.", $name);
        })*

        #[cfg(test)]
        impl serde::Serialize for Any {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                $(if self.type_url == <$type>::TYPE_URL {
                    let message: $type = prost::Message::decode(&*self.value).unwrap();
                    return message.serialize(serializer);
                })*
                json::unpack(self).serialize(serializer)
            }
        }
    };
}

type_urls! {
    cluster::AggregateConfig = "extensions.clusters.aggregate.v3.ClusterConfig",
    cluster::Cluster = "config.cluster.v3.Cluster",
    cluster::ClusterLoadAssignment = "config.endpoint.v3.ClusterLoadAssignment",
    listener::Listener = "config.listener.v3.Listener",
    listener::ConnectionLimit = "extensions.filters.network.connection_limit.v3.ConnectionLimit",
    listener::TcpProxy = "extensions.filters.network.tcp_proxy.v3.TcpProxy",
    route::RouteConfiguration = "config.route.v3.RouteConfiguration",
    tls::DownstreamTlsContext = "extensions.transport_sockets.tls.v3.DownstreamTlsContext",
    tls::UpstreamTlsContext = "extensions.transport_sockets.tls.v3.UpstreamTlsContext",
    tls::Secret = "extensions.transport_sockets.tls.v3.Secret",
}
