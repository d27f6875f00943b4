//! The entries `proxy-defaults` and `service-defaults`, and what they add to a proxy's registration.

use std::collections::BTreeSet;

use quorate_consul_catalog::acl::WILDCARD;
use quorate_consul_catalog::definitions::envoy_json::{self, Tracing};
use quorate_consul_catalog::definitions::expose::Expose;
use quorate_consul_catalog::definitions::proxy::MeshGateway;
use quorate_consul_catalog::definitions::proxy_config;
use quorate_consul_catalog::formats::{GoDuration, json};
use quorate_consul_catalog::limits::check_count;
use quorate_consul_catalog::refusal::Refusal;
use quorate_registry::Registry;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map, Value, json};

use crate::Protocol;
use crate::entry::Kind;
use crate::fields::{
    Meta, check_meta, check_service_name, is_default, located, refuse_if, timeout,
};
use crate::http_mode::HttpMode;
use crate::stored;

/// The name of the only `proxy-defaults`.
pub(crate) const GLOBAL: &str = "global";
/// Keys of `Config` that proxies read as numbers. A mistake in them would reach every proxy at once.
const NUMBERS: [&str; 3] =
    ["handshake_timeout_ms", "local_connect_timeout_ms", "max_inbound_connections"];
/// Every proxy gets a copy of `Config`.
const CONFIG_VALUES_MAX: usize = 1024;
const OVERRIDES_MAX: usize = 1024;
const DEFAULTS_BYTES_MAX: usize = 128 << 10;

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyDefaults {
    name: String,
    #[serde(skip_serializing_if = "is_default")]
    config: Map<String, Value>,
    #[serde(skip_serializing_if = "is_default")]
    mode: String,
    #[serde(rename = "MutualTLSMode", skip_serializing_if = "is_default")]
    mutual_tls_mode: String,
    #[serde(skip_serializing_if = "is_default")]
    mesh_gateway: MeshGateway,
    #[serde(skip_serializing_if = "is_default")]
    expose: Expose,
    #[serde(skip_serializing_if = "is_default")]
    meta: Meta,
}

/// Settings for the proxies of one service. A zero is not set.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceDefaults {
    pub(crate) name: String,
    protocol: String,
    #[serde(skip_serializing_if = "is_default")]
    mode: String,
    #[serde(rename = "MutualTLSMode", skip_serializing_if = "is_default")]
    mutual_tls_mode: String,
    #[serde(skip_serializing_if = "is_default")]
    max_inbound_connections: u32,
    #[serde(skip_serializing_if = "is_default")]
    local_connect_timeout_ms: u32,
    #[serde(skip_serializing_if = "is_default")]
    local_request_timeout_ms: u32,
    #[serde(skip_serializing_if = "is_default")]
    mesh_gateway: MeshGateway,
    #[serde(skip_serializing_if = "is_default")]
    expose: Expose,
    #[serde(skip_serializing_if = "is_default")]
    upstream_config: Upstreams,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) meta: Meta,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct Upstreams {
    #[serde(skip_serializing_if = "is_default")]
    defaults: Upstream,
    #[serde(skip_serializing_if = "is_default")]
    overrides: Vec<Upstream>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct Upstream {
    #[serde(skip_serializing_if = "is_default")]
    name: String,
    #[serde(skip_serializing_if = "is_default")]
    protocol: String,
    #[serde(skip_serializing_if = "is_default")]
    connect_timeout_ms: u32,
    #[serde(skip_serializing_if = "is_default")]
    limits: Limits,
    #[serde(skip_serializing_if = "is_default")]
    passive_health_check: PassiveHealthCheck,
    #[serde(skip_serializing_if = "is_default")]
    mesh_gateway: MeshGateway,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct Limits {
    max_connections: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    max_pending_requests: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    max_concurrent_requests: Option<u32>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct PassiveHealthCheck {
    #[serde(
        skip_serializing_if = "is_default",
        serialize_with = "as_nanoseconds",
        deserialize_with = "timeout"
    )]
    interval: GoDuration,
    #[serde(skip_serializing_if = "is_default")]
    max_failures: u32,
    #[serde(skip_serializing_if = "is_default")]
    enforcing_consecutive_5xx: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    max_ejection_percent: Option<u32>,
    #[serde(
        skip_serializing_if = "is_default",
        serialize_with = "as_nanoseconds",
        deserialize_with = "timeout"
    )]
    base_ejection_time: GoDuration,
}

fn normalize_mesh_gateway(MeshGateway { mode }: &mut MeshGateway) -> Result<(), Refusal> {
    // Earlier releases accept this mode too, and store nothing for it.
    if mode == "none" {
        mode.clear();
    }
    let is_known = ["", "local", "remote"].contains(&&**mode);
    refuse_if(!is_known, "MeshGateway.Mode must be none, local or remote")
}

/// Go's client reads these durations only as numbers.
fn as_nanoseconds<S: Serializer>(duration: &GoDuration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(duration.0.as_nanos().try_into().unwrap_or(u64::MAX))
}

impl Upstream {
    fn normalize(&mut self) -> Result<(), Refusal> {
        Protocol::normalize(&mut self.protocol)?;
        let check = &self.passive_health_check;
        let percentages = [check.enforcing_consecutive_5xx, check.max_ejection_percent];
        let is_too_high = percentages.into_iter().flatten().any(|percent| percent > 100);
        refuse_if(is_too_high, "PassiveHealthCheck has a percentage above 100")?;
        normalize_mesh_gateway(&mut self.mesh_gateway)
    }

    fn add_to(&self, config: &mut Map<String, Value>) {
        let Self { limits, passive_health_check: check, .. } = self;
        add_if_set(config, "protocol", self.protocol.as_str().into());
        add_if_set(config, "connect_timeout_ms", self.connect_timeout_ms.into());
        for (key, count) in [
            ("max_connections", limits.max_connections),
            ("max_pending_requests", limits.max_pending_requests),
            ("max_concurrent_requests", limits.max_concurrent_requests),
        ] {
            if let Some(count) = count {
                config.entry("limits").or_insert(Value::Null)[key] = count.into();
            }
        }
        if !is_default(check) {
            config.insert("passive_health_check".to_owned(), json!(check));
        }
    }
}

impl ProxyDefaults {
    pub(crate) fn normalize(&mut self) -> Result<(), Refusal> {
        if !["", GLOBAL].contains(&&*self.name) {
            let name = &self.name;
            return Err(Refusal::failed(format!(
                "invalid name ({name:?}), only {GLOBAL:?} is supported"
            )));
        }
        GLOBAL.clone_into(&mut self.name);
        match self.config.get_mut("protocol") {
            Some(Value::String(protocol)) => Protocol::normalize(protocol)?,
            Some(_) => return Err(Refusal::failed("Config.protocol must be a string")),
            None => {}
        }
        for key in NUMBERS {
            let Some(value) = self.config.get(key) else { continue };
            let number =
                value.as_f64().or_else(|| value.as_str()?.parse::<u32>().ok().map(f64::from));
            if number.is_none_or(|number| f64::from(number as u32) != number) {
                return Err(Refusal::failed(format!(
                    "Config.{key} must be a whole number from 0 to {}",
                    u32::MAX
                )));
            }
        }
        proxy_config::check(&self.config).map_err(Refusal::failed)?;
        Tracing::of(&self.config).map_err(Refusal::failed)?;
        self.expose.check().map_err(Refusal::failed)?;
        normalize_mesh_gateway(&mut self.mesh_gateway)?;
        let values = json::count_values(json::encode(&self.config).as_bytes());
        check_count("values in Config", values, CONFIG_VALUES_MAX)?;
        check_count("bytes in defaults", json::encoded_bytes(self), DEFAULTS_BYTES_MAX)?;
        check_meta(&self.meta)
    }

    pub(crate) fn protocol(&self) -> Option<Protocol> {
        Protocol::of_config(&self.config)
    }

    pub(crate) fn http_services(&self) -> Vec<&str> {
        Vec::from_iter(self.protocol().is_some_and(Protocol::is_http).then_some(WILDCARD))
    }

    pub(crate) fn without_http_settings(&self) -> Self {
        let mut earlier = Self { expose: Expose::default(), ..self.clone() };
        earlier.take_tracing();
        earlier
    }

    fn take_tracing(&mut self) -> Map<String, Value> {
        let is_tracing = |(key, value): &(String, Value)| {
            envoy_json::is_for_tracing(key) && !value.is_null() && value != ""
        };
        let tracing;
        (tracing, self.config) = std::mem::take(&mut self.config).into_iter().partition(is_tracing);
        tracing
    }
}

impl ServiceDefaults {
    pub(crate) fn normalize(&mut self) -> Result<(), Refusal> {
        check_service_name("Name", &self.name)?;
        Protocol::normalize(&mut self.protocol)?;
        self.expose.check().map_err(Refusal::failed)?;
        normalize_mesh_gateway(&mut self.mesh_gateway)?;
        let Upstreams { defaults, overrides } = &mut self.upstream_config;
        if !defaults.name.is_empty() {
            return Err(Refusal::failed("UpstreamConfig.Defaults.Name must be empty"));
        }
        defaults.normalize().map_err(|refusal| located(refusal, "UpstreamConfig.Defaults"))?;
        check_count("overrides", overrides.len(), OVERRIDES_MAX)?;
        let mut seen = BTreeSet::new();
        for (place, upstream) in overrides.iter_mut().enumerate() {
            let field = format!("UpstreamConfig.Overrides[{place}]");
            upstream.normalize().map_err(|refusal| located(refusal, &field))?;
            let name = &upstream.name;
            check_service_name(&format!("{field}.Name"), name)?;
            if !seen.insert(name.to_ascii_lowercase()) {
                return Err(Refusal::failed(format!("{field} defines {name:?} more than once")));
            }
        }
        check_count("bytes in defaults", json::encoded_bytes(self), DEFAULTS_BYTES_MAX)?;
        check_meta(&self.meta)
    }

    pub(crate) fn protocol(&self) -> Option<Protocol> {
        Protocol::named(&self.protocol)
    }

    /// A protocol for all its upstreams counts for the service itself.
    pub(crate) fn http_services(&self) -> Vec<&str> {
        let Upstreams { defaults, overrides } = &self.upstream_config;
        let own = [&self.protocol, &defaults.protocol].map(|protocol| (&self.name, protocol));
        let all = overrides.iter().map(|upstream| (&upstream.name, &upstream.protocol)).chain(own);
        let http =
            all.filter(|(_, protocol)| Protocol::named(protocol).is_some_and(Protocol::is_http));
        http.map(|(name, _)| name.as_str()).collect()
    }

    pub(crate) fn without_http_settings(&self) -> Self {
        let mut earlier =
            Self { local_request_timeout_ms: 0, expose: Expose::default(), ..self.clone() };
        let Upstreams { defaults, overrides } = &mut earlier.upstream_config;
        for upstream in overrides.iter_mut().chain([defaults]) {
            let max_connections = upstream.limits.max_connections;
            upstream.limits = Limits { max_connections, ..Limits::default() };
            upstream.passive_health_check = PassiveHealthCheck::default();
        }
        earlier
    }
}

/// All defaults for the proxies of one service. The keys of a registration replace them.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Defaults {
    proxy: ProxyDefaults,
    service: ServiceDefaults,
    /// The keys for tracing. They travel apart from the other keys of `proxy`.
    #[serde(skip_serializing_if = "is_default")]
    tracing: Map<String, Value>,
    /// See [`HttpMode`].
    #[serde(skip_serializing_if = "is_default")]
    pub carries_http: bool,
    /// Whether any chain can differ from a direct connection over TCP.
    #[serde(skip_serializing_if = "is_default")]
    pub has_chains: bool,
}

fn add_if_set(config: &mut Map<String, Value>, key: &str, value: Value) {
    if value != 0 && value != "" {
        config.insert(key.to_owned(), value);
    }
}

impl Defaults {
    /// Reads both entries. A missing entry sets nothing.
    pub fn of(registry: &Registry, service: &str) -> Self {
        let body =
            |kind, name| stored::find(registry, kind, name).map_or("{}", |found| &found.body);
        let mut proxy: ProxyDefaults = json::stored(body(Kind::ProxyDefaults, GLOBAL));
        let carries_http = HttpMode::of(registry).carries_http();
        Self {
            tracing: proxy.take_tracing(),
            proxy,
            service: json::stored(body(Kind::ServiceDefaults, service)),
            carries_http,
            has_chains: carries_http || !stored::all(registry, Kind::ServiceResolver).is_empty(),
        }
    }

    /// The defaults for `Proxy.Expose`.
    pub fn expose(&self) -> Expose {
        self.service.expose.clone().or(&self.proxy.expose)
    }

    /// The defaults for `Proxy.Config`.
    pub fn proxy_config(&self) -> Map<String, Value> {
        let (mut config, own) = (self.proxy.config.clone(), &self.service);
        add_if_set(&mut config, "protocol", own.protocol.as_str().into());
        add_if_set(&mut config, "max_inbound_connections", own.max_inbound_connections.into());
        add_if_set(&mut config, "local_connect_timeout_ms", own.local_connect_timeout_ms.into());
        add_if_set(&mut config, "local_request_timeout_ms", own.local_request_timeout_ms.into());
        config.extend(self.tracing.clone());
        config
    }

    /// The defaults for the `Config` of the upstream with this destination.
    pub fn upstream_config(&self, destination: &str) -> Map<String, Value> {
        let mut config = Map::new();
        // With HTTP, it would hide the protocol of the destination's own defaults.
        if let Some(protocol) = self.proxy.config.get("protocol").filter(|_| !self.carries_http) {
            add_if_set(&mut config, "protocol", protocol.clone());
        }
        let Upstreams { defaults, overrides } = &self.service.upstream_config;
        let own = overrides.iter().find(|upstream| upstream.name.eq_ignore_ascii_case(destination));
        [defaults].into_iter().chain(own).for_each(|upstream| upstream.add_to(&mut config));
        config
    }
}
