//! Where Envoy connects: to its application, and to the instances of each upstream.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_consul_catalog::formats::GoDuration;
use quorate_consul_mesh::Protocol;
use serde_json::json;

use crate::messages::cluster::{
    AggregateConfig, CircuitBreakers, Cluster, ClusterLoadAssignment, CustomClusterType,
    EdsClusterConfig, Endpoint, FAMILY_V4_PREFERRED, LbEndpoint, LocalityLbEndpoints,
    OutlierDetection, POLICY_CLUSTER_PROVIDED, TYPE_EDS, TYPE_LOGICAL_DNS, TYPE_STRICT_DNS,
    Thresholds,
};
use crate::messages::common::ConfigSource;
use crate::messages::json::pack;
use crate::messages::{NamedAny, Packed as _};
use crate::settings::{CallSettings, PassiveHealthCheck, Settings};
use crate::state::{Place, Pool};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Envoy's default limit for the requests of a cluster.
const ENVOY_REQUESTS_MAX: u32 = 1024;
/// Retries at a time. With Envoy's default of 3, a dead instance would fail a busy caller.
const RETRIES_MAX: u32 = 1024;

/// For a port of the application. `None` if it takes no calls.
pub(super) fn local(
    name: &str,
    place: Option<&Place>,
    protocol: Protocol,
    Settings { config, .. }: &Settings,
) -> Cluster {
    let endpoints = place.map(|place| endpoint(place.clone(), None));
    let cluster = Cluster {
        name: name.to_owned(),
        connect_timeout: Some(
            config.local_connect_timeout_ms.milliseconds_or(CONNECT_TIMEOUT).into(),
        ),
        // Envoy's defaults for clusters must not undercut this limit.
        circuit_breakers: config.max_inbound_connections.given().map(|limit| {
            let requests =
                Some(limit).filter(|&limit| protocol.is_http() && limit > ENVOY_REQUESTS_MAX);
            let thresholds = Thresholds {
                max_connections: Some(limit),
                max_pending_requests: requests,
                max_requests: requests,
                max_retries: None,
            };
            CircuitBreakers { thresholds: vec![thresholds] }
        }),
        load_assignment: Some(assignment(name, Vec::from_iter(endpoints))),
        typed_extension_protocol_options: protocol_options(protocol),
        ..Cluster::default()
    };
    if place.is_some_and(Place::needs_dns) {
        return Cluster {
            r#type: TYPE_LOGICAL_DNS,
            dns_lookup_family: FAMILY_V4_PREFERRED,
            ..cluster
        };
    }
    cluster
}

/// For instances that the agent sends as endpoints. The settings replace `connect_timeout`, which
/// is zero for the default.
pub(super) fn discovered(
    name: &str,
    protocol: Protocol,
    CallSettings { config, envoy }: &CallSettings,
    connect_timeout: Duration,
) -> Cluster {
    let connect_timeout = if connect_timeout.is_zero() { CONNECT_TIMEOUT } else { connect_timeout };
    let limits = config.limits.as_ref();
    let thresholds = (limits.is_some() || protocol.is_http()).then(|| Thresholds {
        max_connections: limits.and_then(|limits| limits.max_connections.given()),
        max_pending_requests: limits.and_then(|limits| limits.max_pending_requests.given()),
        max_requests: limits.and_then(|limits| limits.max_concurrent_requests.given()),
        max_retries: protocol.is_http().then_some(RETRIES_MAX),
    });
    Cluster {
        name: name.to_owned(),
        r#type: TYPE_EDS,
        eds_cluster_config: Some(EdsClusterConfig {
            eds_config: Some(ConfigSource::same_stream()),
        }),
        connect_timeout: Some(config.connect_timeout_ms.milliseconds_or(connect_timeout).into()),
        circuit_breakers: thresholds.map(|all| CircuitBreakers { thresholds: vec![all] }),
        outlier_detection: envoy.passive_health_check.as_ref().map(outlier_detection),
        typed_extension_protocol_options: protocol_options(protocol),
        ..Cluster::default()
    }
}

/// Lowers the limit of connections. A cluster of HTTP has thresholds, and queues further requests.
pub(super) fn limit_connections(cluster: &mut Cluster, limit: u32) {
    for thresholds in cluster.circuit_breakers.iter_mut().flat_map(|all| &mut all.thresholds) {
        thresholds.max_connections = Some(thresholds.max_connections.unwrap_or(limit).min(limit));
    }
}

/// Envoy resolves host names only if the cluster itself has them.
pub(super) fn resolving(discovered: Cluster, pool: &Pool) -> Cluster {
    Cluster {
        r#type: TYPE_STRICT_DNS,
        eds_cluster_config: None,
        dns_lookup_family: FAMILY_V4_PREFERRED,
        load_assignment: Some(endpoints(&discovered.name, pool)),
        ..discovered
    }
}

/// Uses `second` while `first` has no instance. Each keeps its own rules for certificates.
pub(super) fn with_failover(name: String, first: &Cluster, second: &str) -> Cluster {
    let members = AggregateConfig { clusters: vec![first.name.clone(), second.to_owned()] };
    Cluster {
        name,
        connect_timeout: first.connect_timeout.clone(),
        circuit_breakers: first.circuit_breakers.clone(),
        typed_extension_protocol_options: first.typed_extension_protocol_options.clone(),
        lb_policy: POLICY_CLUSTER_PROVIDED,
        cluster_type: Some(CustomClusterType {
            name: "envoy.clusters.aggregate".to_owned(),
            typed_config: Some(members.pack()),
        }),
        ..Cluster::default()
    }
}

fn protocol_options(protocol: Protocol) -> Vec<NamedAny> {
    const MESSAGE: &str = "extensions.upstreams.http.v3.HttpProtocolOptions";
    let options = protocol.needs_http2().then(|| {
        let http2 = json!({ "http2_protocol_options": { "allow_connect": true } });
        let options = json!({ "explicit_http_config": http2 });
        NamedAny { key: format!("envoy.{MESSAGE}"), value: Some(pack(MESSAGE, options)) }
    });
    Vec::from_iter(options)
}

/// For TCP, Envoy counts a failed connection as a status 5xx.
fn outlier_detection(check: &PassiveHealthCheck) -> OutlierDetection {
    let given = |duration: GoDuration| (!duration.is_zero()).then(|| duration.0.into());
    OutlierDetection {
        consecutive_5xx: check.max_failures.given(),
        interval: given(check.interval),
        base_ejection_time: given(check.base_ejection_time),
        max_ejection_percent: check.max_ejection_percent.map(|percent| percent.0),
        enforcing_consecutive_5xx: check.enforcing_consecutive_5xx.map(|percent| percent.0),
    }
}

pub(super) fn endpoints(name: &str, pool: &Pool) -> ClusterLoadAssignment {
    // Sorted, since the shuffled answer of a prepared query is no change.
    let used = pool.instances.iter().filter(|instance| instance.weight > 0);
    let weights = BTreeMap::from_iter(used.map(|instance| (&instance.place, instance.weight)));
    // Envoy rejects all endpoints if the sum of their weights overflows.
    let weight_max = u32::MAX / u32::try_from(weights.len().max(1)).unwrap_or(u32::MAX);
    let endpoints = weights
        .into_iter()
        .map(|(place, weight)| endpoint(place.clone(), Some(weight.min(weight_max))));
    assignment(name, endpoints.collect())
}

fn assignment(name: &str, lb_endpoints: Vec<LbEndpoint>) -> ClusterLoadAssignment {
    ClusterLoadAssignment {
        cluster_name: name.to_owned(),
        endpoints: vec![LocalityLbEndpoints { lb_endpoints }],
    }
}

fn endpoint(place: Place, load_balancing_weight: Option<u32>) -> LbEndpoint {
    // Envoy would send the final dot in TLS, which forbids it.
    let hostname = match &place {
        Place::Port { host, .. } => host.strip_suffix('.').unwrap_or_default().to_owned(),
        Place::Socket { .. } => String::new(),
    };
    let endpoint = Endpoint { address: Some(place.into()), hostname };
    LbEndpoint { endpoint: Some(endpoint), load_balancing_weight }
}
