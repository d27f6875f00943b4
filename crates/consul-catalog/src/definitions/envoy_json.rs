//! The keys of a proxy's `Config` that hold parts of Envoy's configuration as JSON.
//!
//! Only the keys for tracing are accepted. The others replace listeners or clusters, and with them
//! the enforcement of intentions.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::proxy::ProxyError;
use super::proxy_config;
use crate::formats::json;

const TRACING: &str = "envoy_tracing_json";
const LISTENER_TRACING: &str = "envoy_listener_tracing_json";
const EXTRA_CLUSTERS: &str = "envoy_extra_static_clusters_json";
/// A static cluster hides the agent's cluster of the same name.
const RESERVED_CLUSTERS: [&str; 4] =
    ["local_agent", "local_app", "prometheus_backend", "self_admin"];
/// Envoy reads protobuf to a depth of 100, and each level of JSON takes three.
const DEPTH_MAX: usize = 16;
const BYTES_MAX: usize = 64 << 10;

/// Whether this is one of the accepted keys, in any spelling.
pub fn is_for_tracing(key: &str) -> bool {
    [TRACING, LISTENER_TRACING, EXTRA_CLUSTERS].iter().any(|known| json::is_same_name(known, key))
}

/// Whether this is one of the refused keys.
pub fn changes_resources(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    key.starts_with("envoy_")
        && (key.contains("_json") || key.ends_with("_socket_dir"))
        && !is_for_tracing(&key)
}

/// The decoded keys. Envoy checks their content.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tracing {
    /// The field `tracing` of the bootstrap.
    pub of_bootstrap: Option<Value>,
    /// The field `tracing` of each HTTP connection manager.
    pub of_listeners: Option<Value>,
    /// Such as the collector of traces.
    pub clusters: Vec<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Texts {
    envoy_tracing_json: String,
    envoy_listener_tracing_json: String,
    envoy_extra_static_clusters_json: String,
}

impl Tracing {
    pub fn of(config: &Map<String, Value>) -> Result<Self, ProxyError> {
        let texts: Texts = proxy_config::decode(config)?;
        let clusters = objects(EXTRA_CLUSTERS, &texts.envoy_extra_static_clusters_json)?;
        for cluster in &clusters {
            if cluster["name"].as_str().is_none_or(|name| RESERVED_CLUSTERS.contains(&name)) {
                let reserved = RESERVED_CLUSTERS.join(", ");
                let problem = format!("each cluster needs a name, other than {reserved}");
                return Err(invalid(EXTRA_CLUSTERS, problem));
            }
        }
        Ok(Self {
            of_bootstrap: object(TRACING, &texts.envoy_tracing_json)?,
            of_listeners: object(LISTENER_TRACING, &texts.envoy_listener_tracing_json)?,
            clusters,
        })
    }
}

fn invalid(key: &str, problem: impl std::fmt::Display) -> ProxyError {
    ProxyError::Invalid(format!("{key}: {problem}"))
}

fn object(key: &str, text: &str) -> Result<Option<Value>, ProxyError> {
    let mut all = objects(key, text)?;
    if all.len() > 1 { Err(invalid(key, "expected one object")) } else { Ok(all.pop()) }
}

/// Reads objects with commas between them.
fn objects(key: &str, text: &str) -> Result<Vec<Value>, ProxyError> {
    if text.len() > BYTES_MAX {
        return Err(invalid(key, format_args!("expected at most {BYTES_MAX} bytes")));
    }
    let all: Vec<Map<String, Value>> =
        serde_json::from_str(&format!("[{text}]")).map_err(|error| invalid(key, error))?;
    let checked = all.into_iter().map(|mut fields| {
        // Consul's users name the type, which Envoy takes only in a field of the type `Any`.
        fields.remove("@type");
        Some(Value::Object(fields)).filter(|value| depth(value) <= DEPTH_MAX)
    });
    let too_deep = || invalid(key, format_args!("expected at most {DEPTH_MAX} levels"));
    checked.collect::<Option<_>>().ok_or_else(too_deep)
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
