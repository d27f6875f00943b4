//! Reads Envoy's part of a registration. `Config` may also have keys for other proxies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use quorate_consul_catalog::definitions::envoy_json::{self, Tracing};
use quorate_consul_catalog::definitions::expose::ExposedPath;
use quorate_consul_catalog::definitions::proxy::{
    BindAddress, Proxy, ProxyError, ProxyService, Upstream,
};
use quorate_consul_catalog::definitions::proxy_config::{
    self, Number, ProxyConfig, UpstreamConfig,
};
use quorate_consul_catalog::formats::{GoDuration, json};
use quorate_consul_mesh::Protocol;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::state::Place;

/// The checked settings of a proxy's listeners and clusters.
pub struct Settings {
    /// `None` for a proxy without a port.
    pub(crate) public_listener: Option<Place>,
    /// Where it and the exposed paths listen.
    pub(crate) public_host: IpAddr,
    /// Empty for a sidecar. A port is 0 if the entry of an ingress gateway decides it.
    pub(crate) gateway_addresses: BTreeSet<SocketAddr>,
    /// How a gateway calls every service.
    pub(crate) gateway_calls: CallSettings,
    pub(crate) tracing: Tracing,
    /// `None` for an application that takes no calls.
    pub(crate) application: Option<Place>,
    pub(crate) config: ProxyConfig,
    pub(crate) envoy: EnvoyConfig,
    /// In the order of the registration.
    pub(crate) upstreams: Vec<UpstreamSettings>,
}

pub(crate) struct UpstreamSettings {
    pub(crate) listener: Place,
    pub(crate) calls: CallSettings,
}

#[derive(Default)]
pub(crate) struct CallSettings {
    pub(crate) config: UpstreamConfig,
    pub(crate) envoy: EnvoyUpstreamConfig,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct EnvoyConfig {
    pub(crate) balance_inbound_connections: Balance,
    /// The load balancers in front of an ingress gateway, whose `X-Forwarded-*` headers count.
    pub(crate) envoy_gateway_trusted_hops: Number,
}

/// For requests to the application. Zero is no limit.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default)]
pub(crate) struct LocalTimeouts {
    pub(crate) local_request_timeout_ms: Number,
    pub(crate) local_idle_timeout_ms: Number,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct GatewayBinding {
    envoy_gateway_no_default_bind: bool,
    envoy_gateway_bind_tagged_addresses: bool,
    envoy_gateway_bind_addresses: BTreeMap<String, OneOrListed>,
}

/// HCL's form in JSON puts a block into a list.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
struct OneOrListed(BindAddress);

impl TryFrom<Value> for OneOrListed {
    type Error = serde_json::Error;

    fn try_from(mut value: Value) -> Result<Self, Self::Error> {
        if let Some([block]) = value.as_array_mut().map(Vec::as_mut_slice) {
            value = block.take();
        }
        json::decode(value).map(|(address, _other_keys)| Self(address))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct EnvoyUpstreamConfig {
    pub(crate) passive_health_check: Option<PassiveHealthCheck>,
    pub(crate) balance_outbound_connections: Balance,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct PassiveHealthCheck {
    pub(crate) interval: GoDuration,
    pub(crate) max_failures: Number,
    pub(crate) base_ejection_time: GoDuration,
    pub(crate) max_ejection_percent: Option<Number>,
    pub(crate) enforcing_consecutive_5xx: Option<Number>,
}

/// How a listener spreads connections over Envoy's threads.
#[derive(Clone, Copy, Default, Deserialize, PartialEq, Eq)]
#[serde(try_from = "String")]
pub(crate) enum Balance {
    #[default]
    BySystem,
    Exact,
}

impl TryFrom<String> for Balance {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match &*name {
            "" => Ok(Self::BySystem),
            "exact_balance" => Ok(Self::Exact),
            _ => Err(format!("{name:?} is no way to balance connections: use exact_balance")),
        }
    }
}

impl Settings {
    /// Reads the settings of a proxy. The error names the invalid or unsupported setting.
    pub fn of(service: &ProxyService) -> Result<Self, ProxyError> {
        let config: ProxyConfig = decode(&service.proxy.config)?;
        let host = match &*config.bind_address {
            // A host name tells only callers where to go.
            "" => bindable("Address", &service.address).unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
            host => bindable("bind_address", host)?,
        };
        let port = config.port(service.port);
        let is_public = |exposed: &ExposedPath| Some(exposed.listener_port) == port;
        if service.gateway_kind().is_none() && service.proxy.expose.paths.iter().any(is_public) {
            let problem = "an exposed path has the port of the public listener";
            return Err(ProxyError::Invalid(problem.to_owned()));
        }
        let (gateway_addresses, gateway_calls) = match service.gateway_kind() {
            Some(_) => {
                (gateway_addresses(service, host)?, CallSettings::of(&service.proxy.config)?)
            }
            None => Default::default(),
        };
        Ok(Self {
            public_listener: port.map(|port| SocketAddr::new(host, port).into()),
            public_host: host,
            gateway_addresses,
            gateway_calls,
            tracing: Tracing::of(&service.proxy.config)?,
            application: application(&service.proxy),
            config,
            envoy: decode(&service.proxy.config)?,
            upstreams: service
                .proxy
                .upstreams
                .iter()
                .map(UpstreamSettings::of)
                .collect::<Result<_, _>>()?,
        })
    }

    /// The invalid settings that have no effect. Release 0.4.0 did not read them, so they must not
    /// stop a proxy.
    pub fn ignored(proxy: &Proxy) -> Vec<String> {
        let timeouts = proxy_config::decode::<LocalTimeouts>(&proxy.config).err();
        let upstreams = proxy.upstreams.iter().map(|upstream| &upstream.config);
        let protocols = upstreams.chain([&proxy.config]).filter_map(|config| {
            let name =
                Protocol::in_config(config).filter(|_| Protocol::of_config(config).is_none());
            Some(format!("the protocol {}: use tcp, http, http2 or grpc", name?))
        });
        timeouts
            .map(|error| format!("its local timeouts: {error}"))
            .into_iter()
            .chain(protocols)
            .collect()
    }

    /// The address of the exposed paths.
    pub fn public_host(&self) -> IpAddr {
        self.public_host
    }
}

fn gateway_addresses(
    service: &ProxyService,
    host: IpAddr,
) -> Result<BTreeSet<SocketAddr>, ProxyError> {
    let binding: GatewayBinding = decode(&service.proxy.config)?;
    let tagged =
        service.tagged_addresses.values().filter(|_| binding.envoy_gateway_bind_tagged_addresses);
    let named = binding.envoy_gateway_bind_addresses.values().map(|listed| &listed.0);
    let mut addresses = BTreeSet::new();
    for BindAddress { address, port } in tagged.chain(named) {
        let host = bindable("an address of the gateway", address)?;
        addresses.insert(SocketAddr::new(host, u16::try_from(*port).unwrap_or(0)));
    }
    if !binding.envoy_gateway_no_default_bind {
        addresses.insert(SocketAddr::new(host, service.port));
    }
    Ok(addresses)
}

impl CallSettings {
    fn of(config: &Map<String, Value>) -> Result<Self, ProxyError> {
        let envoy: EnvoyUpstreamConfig = decode(config)?;
        if let Some(check) = &envoy.passive_health_check {
            let percentages = [check.max_ejection_percent, check.enforcing_consecutive_5xx];
            if percentages.iter().flatten().any(|percent| percent.0 > 100) {
                return Err(ProxyError::Invalid(
                    "passive_health_check has a percentage above 100".to_owned(),
                ));
            }
        }
        Ok(Self { config: decode(config)?, envoy })
    }
}

impl UpstreamSettings {
    fn of(upstream: &Upstream) -> Result<Self, ProxyError> {
        let listener = match &*upstream.local_bind_socket_path {
            "" => {
                let host = bindable("LocalBindAddress", upstream.local_bind_host())?;
                SocketAddr::new(host, upstream.local_bind_port).into()
            }
            path => Place::Socket { path: path.to_owned(), mode: socket_mode(upstream)? },
        };
        Ok(Self { listener, calls: CallSettings::of(&upstream.config)? })
    }
}

/// Decodes a `Config`. Ignoring one of Consul's escape hatches could drop a rule that its author
/// relies on.
pub(crate) fn decode<T: DeserializeOwned>(config: &Map<String, Value>) -> Result<T, ProxyError> {
    for (key, _) in config.iter().filter(|(_, value)| !value.is_null() && *value != "") {
        if envoy_json::changes_resources(key) {
            return Err(ProxyError::Unsupported(format!("the Envoy setting {key}")));
        }
    }
    proxy_config::decode(config)
}

fn application(proxy: &Proxy) -> Option<Place> {
    match (&*proxy.local_service_socket_path, proxy.local_service_port) {
        ("", 0) => None,
        ("", port) => Some(Place::Port { host: proxy.local_service_host().to_owned(), port }),
        (path, _) => Some(Place::Socket { path: path.to_owned(), mode: 0 }),
    }
}

fn bindable(setting: &str, host: &str) -> Result<IpAddr, ProxyError> {
    if host == "localhost" {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    host.trim_matches(['[', ']']).parse().map_err(|_| {
        ProxyError::Invalid(format!("{setting} is {host:?}, but Envoy needs an IP address"))
    })
}

/// By default, only the owner can connect, as with the built-in proxy.
fn socket_mode(upstream: &Upstream) -> Result<u32, ProxyError> {
    // An abstract socket has no file, so Envoy rejects a mode for it.
    let default = if upstream.local_bind_socket_path.starts_with('@') { 0 } else { 0o600 };
    Ok(proxy_config::socket_mode(upstream)?.unwrap_or(default))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fixtures;

    #[test]
    fn what_envoy_would_not_do_is_refused_by_name() {
        for (block, key, value, error) in [
            (
                "Config",
                "envoy_public_listener_json",
                json!("{}"),
                "support the Envoy setting envoy_public_listener_json",
            ),
            ("Config", "ENVOY_bootstrap_JSON_tpl", json!("{}"), "ENVOY_bootstrap_JSON_tpl"),
            ("Config", "envoy_tracing_json", json!("{}], [{}"), "envoy_tracing_json: trailing"),
            (
                "Config",
                "envoy_extra_static_clusters_json",
                json!(r#"{"name": "local_app"}"#),
                "other than",
            ),
            ("Config", "bind_address", json!("web.example"), "bind_address is \"web.example\""),
            ("Config", "bind_port", json!(65536), "bind_port: \"65536\" is not"),
            ("Config", "max_inbound_connections", json!(-1), "max_inbound_connections: \"-1\""),
            ("Config", "balance_inbound_connections", json!("fair"), "use exact_balance"),
            ("Upstreams/0/Config", "envoy_cluster_json", json!("{}"), "envoy_cluster_json"),
            (
                "Upstreams/0/Config/passive_health_check",
                "max_ejection_percent",
                json!(101),
                "above 100",
            ),
            ("Upstreams/1", "LocalBindSocketMode", json!("rw"), "must be octal"),
        ] {
            let mut registration = fixtures::registration();
            registration.pointer_mut(&format!("/Proxy/{block}")).unwrap()[key] = value;
            let settings =
                ProxyService::runnable(registration).and_then(|service| Settings::of(&service));
            let refusal = settings.err().unwrap().to_string();
            assert!(refusal.contains(error), "{refusal}");
        }
    }

    #[test]
    fn a_mistake_that_an_earlier_release_ignored_only_warns() {
        for (key, value) in [("local_request_timeout_ms", "30s"), ("protocol", "htttp")] {
            let mut registration = fixtures::registration();
            registration["Proxy"]["Config"][key] = value.into();
            let service = ProxyService::runnable(registration).unwrap();
            assert!(Settings::of(&service).is_ok());
            assert!(
                matches!(&Settings::ignored(&service.proxy)[..], [only] if only.contains(value))
            );
        }
    }

    #[test]
    fn the_public_listener_defaults_to_the_registered_address() {
        for (address, bound) in
            [("10.0.0.1", "10.0.0.1:7"), ("", "0.0.0.0:7"), ("web.example", "0.0.0.0:7")]
        {
            let service =
                ProxyService { address: address.to_owned(), port: 7, ..Default::default() };
            assert_eq!(Settings::of(&service).unwrap().public_listener.unwrap().to_string(), bound);
        }
    }
}
