//! Reads the `Config` of a proxy or an upstream, so that it means the same to every kind of proxy.

use std::str::FromStr;
use std::time::Duration;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use super::envoy_json;
use super::protocol::Protocol;
use super::proxy::{ProxyError, Upstream};
use crate::formats::json;

const SOCKET_MODE_MAX: u32 = 0o777;
const REQUEST_TIMEOUTS: [&str; 2] = ["local_idle_timeout_ms", "local_request_timeout_ms"];

/// The keys for the public listener.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ProxyConfig {
    /// Replaces the registered address, unless it is empty.
    pub bind_address: String,
    bind_port: Number<u16>,
    /// The time to reach the application.
    pub local_connect_timeout_ms: Number,
    /// The time for a caller's TLS handshake.
    pub handshake_timeout_ms: Number,
    /// The limit of connections to the application.
    pub max_inbound_connections: Number,
}

impl ProxyConfig {
    /// The port to listen on. `None` for a proxy that only makes calls.
    pub fn port(&self, registered: u16) -> Option<u16> {
        [self.bind_port.0, registered].into_iter().find(|&port| port != 0)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct UpstreamConfig {
    /// The time to connect.
    pub connect_timeout_ms: Number,
    /// For all instances together.
    pub limits: Option<Limits>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// Open connections.
    pub max_connections: Number,
    /// Calls that wait for a connection in Envoy.
    pub max_pending_requests: Number,
    /// Calls in progress in Envoy.
    pub max_concurrent_requests: Number,
}

/// Refuses the keys of a new `Config` that a proxy would run without. Stored ones may have them.
pub fn check(config: &Map<String, Value>) -> Result<(), ProxyError> {
    for (key, value) in config.iter().filter(|(_, value)| !value.is_null()) {
        let is_timeout = REQUEST_TIMEOUTS.iter().any(|name| json::is_same_name(name, key));
        let expected = if is_timeout && Number::<u32>::deserialize(value).is_err() {
            "a whole number of milliseconds"
        } else if *value == "" {
            continue;
        } else if Protocol::is_key(key) && value.as_str().and_then(Protocol::named).is_none() {
            "tcp, http, http2 or grpc"
        } else if envoy_json::changes_resources(key) {
            return Err(ProxyError::Unsupported(format!("the Envoy setting {key}")));
        } else {
            continue;
        };
        return Err(ProxyError::Invalid(format!("Config.{key} must be {expected}")));
    }
    Ok(())
}

/// Decodes the keys that `T` has. The others can be for another kind of proxy.
pub fn decode<T: DeserializeOwned>(config: &Map<String, Value>) -> Result<T, ProxyError> {
    // Nomad sends a block as a list of one.
    let unlisted = config.iter().map(|(key, value)| match value.as_array().map(Vec::as_slice) {
        Some([block @ Value::Object(_)]) => (key.clone(), block.clone()),
        _ => (key.clone(), value.clone()),
    });
    let (decoded, _other_keys) = json::decode(unlisted.collect())
        .map_err(|error| ProxyError::Invalid(format!("Config: {error}")))?;
    Ok(decoded)
}

/// The permissions of an upstream's Unix socket, if it sets any.
pub fn socket_mode(upstream: &Upstream) -> Result<Option<u32>, ProxyError> {
    let text = &upstream.local_bind_socket_mode;
    match u32::from_str_radix(text, 8) {
        Ok(mode @ ..=SOCKET_MODE_MAX) => Ok(Some(mode)),
        _ if text.is_empty() => Ok(None),
        _ => Err(ProxyError::Invalid(format!(
            "LocalBindSocketMode is {text:?}, but must be octal, as in 0660"
        ))),
    }
}

/// A whole number, which may be quoted: Nomad's variables give texts.
#[derive(Clone, Copy, Default)]
pub struct Number<T = u32>(pub T);

impl Number {
    /// Zero stands for the default.
    pub fn given(self) -> Option<u32> {
        (self.0 > 0).then_some(self.0)
    }

    /// The value of a key that ends in `_ms`.
    pub fn milliseconds_or(self, default: Duration) -> Duration {
        self.given().map_or(default, |number| Duration::from_millis(number.into()))
    }
}

impl<'de, T: FromStr> Deserialize<'de> for Number<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match Value::deserialize(deserializer)? {
            Value::String(text) => text,
            // Go has no other numbers in a map than floats, so 5.0 is whole.
            Value::Number(number) => number.to_string().trim_end_matches(".0").to_owned(),
            _ => return Err(Error::custom("expected a whole number")),
        };
        let bits = 8 * size_of::<T>();
        let wrong =
            |_| Error::custom(format!("{text:?} is not a whole number of at most {bits} bits"));
        text.parse().map(Self).map_err(wrong)
    }
}
