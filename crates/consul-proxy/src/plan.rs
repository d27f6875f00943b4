//! What a proxy serves, from its flags or from its registration.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use quorate_catalog::definitions::proxy::{self as registered, ProxyError, ProxyService};
use quorate_net::url::Url;
use serde_json::{Map, Value};

const ANY_HOST: &str = "0.0.0.0";
const LOOPBACK: &str = "127.0.0.1";
// These three defaults are Consul's.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const LOCAL_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The identity and the listeners of a proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The service whose certificate it presents.
    pub service: String,
    /// `None` if it only makes calls.
    pub public: Option<Public>,
    /// The services that its application calls.
    pub upstreams: Vec<Upstream>,
}

/// The listener for calls from other services.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Public {
    pub(crate) listen: Url,
    pub(crate) application: Url,
    pub(crate) handshake_timeout: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) connections_max: Option<u32>,
}

/// A listener for calls from the application. Its text form is `NAME[.query]:[HOST:]PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    /// Where its connections lead.
    pub destination: Destination,
    pub(crate) listen: Url,
    /// The permissions of a Unix socket.
    pub(crate) socket_mode: Option<u32>,
    /// For all attempts of one connection together.
    pub(crate) connect_timeout: Duration,
    pub(crate) connections_max: Option<u32>,
}

/// The source of an upstream's instances.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// The service with this name.
    Service(String),
    /// The prepared query with this name or ID.
    Query(String),
}

impl fmt::Display for Destination {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service(name) => write!(formatter, "{name:?}"),
            Self::Query(name) => write!(formatter, "the query {name:?}"),
        }
    }
}

impl Plan {
    /// Reads an answer of `/v1/agent/service/ID`.
    pub(crate) fn registered(answer: Value) -> Result<Self, ProxyError> {
        let service = ProxyService::runnable(answer)?;
        let upstreams = service.proxy.upstreams.iter().map(Upstream::registered);
        let plan = Self {
            service: service.proxy.destination_service_name.clone(),
            public: Public::registered(&service)?,
            upstreams: upstreams.collect::<Result<_, _>>()?,
        };
        plan.check().map(|()| plan)
    }

    pub(crate) fn listeners(&self) -> impl Iterator<Item = &Url> {
        let public = self.public.iter().map(|public| &public.listen);
        public.chain(self.upstreams.iter().map(|upstream| &upstream.listen))
    }

    /// Refuses listeners that cannot all be open at once.
    pub(crate) fn check(&self) -> Result<(), ProxyError> {
        for (index, listener) in self.listeners().enumerate() {
            let address = listener.address();
            if listener.socket_path().is_none() && listener.bind_address().is_none() {
                return Err(invalid(format!("the listener {address} needs an IP address")));
            }
            if self.listeners().take(index).any(|earlier| earlier.shares_port(listener)) {
                return Err(invalid(format!("two listeners use {address}")));
            }
        }
        Ok(())
    }
}

impl Public {
    /// Takes two addresses of the form `[HOST]:PORT`.
    pub fn new(listen: &str, application: &str) -> Result<Self, ProxyError> {
        Ok(Self {
            listen: address(listen, ANY_HOST)?,
            application: address(application, LOOPBACK)?,
            handshake_timeout: HANDSHAKE_TIMEOUT,
            connect_timeout: LOCAL_CONNECT_TIMEOUT,
            connections_max: None,
        })
    }

    fn registered(service: &ProxyService) -> Result<Option<Self>, ProxyError> {
        let (proxy, config) = (&service.proxy, Config(&service.proxy.config));
        let port = config.number("bind_port")?.unwrap_or(service.port);
        if port == 0 {
            return Ok(None);
        }
        let advertised = Some(Url::new(&service.address, port));
        let listen = match config.text("bind_address")? {
            Some(host) => Url::new(host, port),
            None => advertised
                .filter(|address| address.bind_address().is_some())
                .unwrap_or_else(|| Url::new(ANY_HOST, port)),
        };
        let path = &*proxy.local_service_socket_path;
        let application = match config.text("local_service_address")? {
            Some(text) => address(text, LOOPBACK)?,
            None if !path.is_empty() => unix_socket(path)?,
            None => Url::new(proxy.local_service_host(), proxy.local_service_port),
        };
        Ok(Some(Self {
            listen,
            application,
            handshake_timeout: config.timeout("handshake_timeout_ms", HANDSHAKE_TIMEOUT)?,
            connect_timeout: config.timeout("local_connect_timeout_ms", LOCAL_CONNECT_TIMEOUT)?,
            connections_max: config.number("max_inbound_connections")?,
        }))
    }
}

impl Upstream {
    fn registered(upstream: &registered::Upstream) -> Result<Self, ProxyError> {
        let (name, config) = (upstream.destination_name.clone(), Config(&upstream.config));
        let wrong_mode = |_| invalid("LocalBindSocketMode must be an octal number, such as 0660");
        Ok(Self {
            destination: match upstream.destination_type {
                registered::DestinationType::Service => Destination::Service(name),
                registered::DestinationType::PreparedQuery => Destination::Query(name),
            },
            listen: match &*upstream.local_bind_socket_path {
                "" => Url::new(upstream.local_bind_host(), upstream.local_bind_port),
                path => unix_socket(path)?,
            },
            socket_mode: match &*upstream.local_bind_socket_mode {
                "" => None,
                mode => Some(u32::from_str_radix(mode, 8).map_err(wrong_mode)?),
            },
            connect_timeout: config.timeout("connect_timeout_ms", CONNECT_TIMEOUT)?,
            connections_max: match config.block("limits") {
                Some(limits) => limits.number("max_connections")?,
                None => None,
            },
        })
    }
}

impl FromStr for Upstream {
    type Err = ProxyError;

    fn from_str(text: &str) -> Result<Self, ProxyError> {
        let wrong =
            || invalid(format!("the upstream {text:?} must be NAME[.service|.query]:[HOST:]PORT"));
        let (name, listen) = text.split_once(':').ok_or_else(wrong)?;
        let destination = match name.rsplit_once('.').unwrap_or((name, "")) {
            ("", _) => return Err(wrong()),
            (name, "" | "service") => Destination::Service(name.to_owned()),
            (name, "query") => Destination::Query(name.to_owned()),
            _ => return Err(wrong()),
        };
        let colon = if listen.contains(':') { "" } else { ":" };
        Ok(Self {
            destination,
            listen: address(&format!("{colon}{listen}"), LOOPBACK).map_err(|_| wrong())?,
            socket_mode: None,
            connect_timeout: CONNECT_TIMEOUT,
            connections_max: None,
        })
    }
}

fn invalid(problem: impl Into<String>) -> ProxyError {
    ProxyError::Invalid(problem.into())
}

fn address(text: &str, default_host: &str) -> Result<Url, ProxyError> {
    let host = if text.starts_with(':') { default_host } else { "" };
    Url::parse(&format!("http://{host}{text}"))
        .map_err(|_| invalid(format!("{text:?} must be [HOST]:PORT, with a port from 1 to 65535")))
}

fn unix_socket(path: &str) -> Result<Url, ProxyError> {
    Url::parse(&format!("unix://{path}")).map_err(|error| invalid(error.to_string()))
}

/// The `Config` of a proxy or an upstream. It can also have keys for other kinds of proxies.
struct Config<'a>(&'a Map<String, Value>);

impl Config<'_> {
    fn text(&self, key: &str) -> Result<Option<&str>, ProxyError> {
        match self.0.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(&**text).filter(|text| !text.is_empty())),
            Some(other) => Err(invalid(format!("{key} is {other}, but must be a string"))),
        }
    }

    /// As in Consul, a number may be quoted, and 0 stands for the default.
    fn number<T: FromStr>(&self, key: &str) -> Result<Option<T>, ProxyError> {
        let text = match self.0.get(key) {
            None | Some(Value::Null) => return Ok(None),
            Some(Value::String(text)) => text.clone(),
            Some(other) => other.as_f64().map_or_else(|| other.to_string(), |n| n.to_string()),
        };
        let wrong = |_| invalid(format!("{key} is {text:?}, but must be a whole number in range"));
        (text != "0").then(|| text.parse().map_err(wrong)).transpose()
    }

    fn timeout(&self, key: &str, default: Duration) -> Result<Duration, ProxyError> {
        Ok(self.number::<u32>(key)?.map_or(default, |ms| Duration::from_millis(ms.into())))
    }

    /// HCL can turn a block into a list with one item.
    fn block(&self, key: &str) -> Option<Config<'_>> {
        let value = self.0.get(key)?;
        value.get(0).unwrap_or(value).as_object().map(Config)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn plan(address: &str, mut proxy: Value) -> Result<Plan, ProxyError> {
        proxy["DestinationServiceName"] = "web".into();
        Plan::registered(
            json!({"Kind": "connect-proxy", "Address": address, "Port": 21000, "Proxy": proxy}),
        )
    }

    #[test]
    fn the_flag_for_an_upstream_has_several_forms() {
        for (text, destination, listen) in [
            ("db:81", "\"db\"", "127.0.0.1:81"),
            ("db.service::81", "\"db\"", "127.0.0.1:81"),
            ("a.b.service:[::1]:81", "\"a.b\"", "[::1]:81"),
            ("db.query:127.0.0.2:81", "the query \"db\"", "127.0.0.2:81"),
        ] {
            let upstream: Upstream = text.parse().unwrap();
            assert_eq!(upstream.destination.to_string(), destination);
            assert_eq!(upstream.listen.address().to_string(), listen);
        }
        for text in ["db", ":81", "db:", "db:0", "db:65536", "db.node:81", ".query:81"] {
            assert!(text.parse::<Upstream>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_public_listener_defaults_to_the_advertised_ip_address() {
        for (advertised, listen) in
            [("", ":21000"), ("web.test", ":21000"), ("127.0.0.2", "127.0.0.2:21000")]
        {
            let public = plan(advertised, json!({"LocalServicePort": 80})).unwrap().public;
            assert_eq!(public, Public::new(listen, ":80").ok());
        }
    }

    #[test]
    fn config_overrides_the_defaults() {
        let config = json!({
            "bind_address": "::1", "bind_port": "7", "local_service_address": "app:8",
            "handshake_timeout_ms": 9.0, "local_connect_timeout_ms": 0, "max_inbound_connections": 3,
        });
        let upstream = json!({
            "DestinationName": "q", "DestinationType": "prepared_query",
            "LocalBindSocketPath": "/q", "LocalBindSocketMode": "0660",
            "Config": {"connect_timeout_ms": 5, "limits": [{"max_connections": 4}]},
        });
        let plan = plan("127.0.0.2", json!({"Config": config, "Upstreams": [upstream]})).unwrap();
        let public = Public {
            handshake_timeout: Duration::from_millis(9),
            connections_max: Some(3),
            ..Public::new("[::1]:7", "app:8").unwrap()
        };
        let upstream = Upstream {
            destination: Destination::Query("q".to_owned()),
            listen: unix_socket("/q").unwrap(),
            socket_mode: Some(0o660),
            connect_timeout: Duration::from_millis(5),
            connections_max: Some(4),
        };
        assert_eq!((plan.public, plan.upstreams), (Some(public), vec![upstream]));
    }

    #[test]
    fn a_wrong_registration_is_refused_by_name() {
        for (proxy, problem) in [
            (json!({"Config": {"bind_port": 70000}}), "bind_port"),
            (json!({"Config": {"handshake_timeout_ms": -1}}), "handshake_timeout_ms"),
            (json!({"Config": {"bind_address": 1}}), "bind_address"),
            (json!({"Config": {"bind_address": "web.test"}}), "needs an IP address"),
            (json!({"Upstreams": [{"DestinationName": "a", "LocalBindPort": 21000}]}), "two"),
        ] {
            let error = plan("", proxy).unwrap_err().to_string();
            assert!(error.contains(problem), "{error}");
        }
    }

    #[test]
    fn fuzz_upstream_flags() {
        quorate_fuzz::fuzz(1, &["db:81", "db.query:127.0.0.2:81", "a.service:[::1]:2"], |input| {
            String::from_utf8_lossy(input).parse::<Upstream>().is_ok()
        });
    }
}
