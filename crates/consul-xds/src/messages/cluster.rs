//! From `envoy.config.cluster.v3` and `envoy.config.endpoint.v3`.

use super::common::{Address, ConfigSource, Duration, TransportSocket};
use super::{Any, NamedAny};

pub(crate) const TYPE_STRICT_DNS: i32 = 1;
pub(crate) const TYPE_LOGICAL_DNS: i32 = 2;
pub(crate) const TYPE_EDS: i32 = 3;
pub(crate) const FAMILY_V4_PREFERRED: i32 = 3;
pub(crate) const POLICY_CLUSTER_PROVIDED: i32 = 6;

messages! {
    Cluster {
        1 name: String = [string],
        2 r#type: i32 = [int32],
        3 eds_cluster_config: Option<EdsClusterConfig> = [message],
        4 connect_timeout: Option<Duration> = [message],
        6 lb_policy: i32 = [int32],
        10 circuit_breakers: Option<CircuitBreakers> = [message],
        17 dns_lookup_family: i32 = [int32],
        19 outlier_detection: Option<OutlierDetection> = [message],
        24 transport_socket: Option<TransportSocket> = [message],
        33 load_assignment: Option<ClusterLoadAssignment> = [message],
        36 typed_extension_protocol_options: Vec<NamedAny> = [message, repeated],
        38 cluster_type: Option<CustomClusterType> = [message],
    }
    CustomClusterType {
        1 name: String = [string],
        2 typed_config: Option<Any> = [message],
    }
    /// Envoy finds the code for a cluster by this type, so it cannot travel as JSON.
    AggregateConfig {
        1 clusters: Vec<String> = [string, repeated],
    }
    EdsClusterConfig {
        1 eds_config: Option<ConfigSource> = [message],
    }
    CircuitBreakers {
        1 thresholds: Vec<Thresholds> = [message, repeated],
    }
    Thresholds {
        2 max_connections: Option<u32> = [message],
        3 max_pending_requests: Option<u32> = [message],
        4 max_requests: Option<u32> = [message],
        5 max_retries: Option<u32> = [message],
    }
    OutlierDetection {
        1 consecutive_5xx: Option<u32> = [message],
        2 interval: Option<Duration> = [message],
        3 base_ejection_time: Option<Duration> = [message],
        4 max_ejection_percent: Option<u32> = [message],
        5 enforcing_consecutive_5xx: Option<u32> = [message],
    }
    ClusterLoadAssignment {
        1 cluster_name: String = [string],
        2 endpoints: Vec<LocalityLbEndpoints> = [message, repeated],
    }
    LocalityLbEndpoints {
        2 lb_endpoints: Vec<LbEndpoint> = [message, repeated],
    }
    LbEndpoint {
        1 endpoint: Option<Endpoint> = [message],
        4 load_balancing_weight: Option<u32> = [message],
    }
    Endpoint {
        1 address: Option<Address> = [message],
        3 hostname: String = [string],
    }
}
