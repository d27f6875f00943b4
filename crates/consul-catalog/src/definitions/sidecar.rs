//! Turns the `Connect.SidecarService` of a service into the registration of its proxy.

use std::net::{IpAddr, SocketAddr};

use super::proxy::{PROXY_KIND, Proxy};
use super::{CheckDefinition, ServiceDefinition, field};
use crate::formats::{GoDuration, json};
use crate::refusal::Refusal;

const SUFFIX: &str = "-sidecar-proxy";
const FIELD: &str = "SidecarService";
const CHECK_INTERVAL: GoDuration = GoDuration::seconds(10);

/// The ID of the sidecar of the service with this ID. Its default name is derived in the same way.
pub fn sidecar_of(parent: &str) -> String {
    format!("{parent}{SUFFIX}")
}

/// A checked sidecar, which may still need a port.
#[derive(Clone, Debug)]
pub struct Sidecar {
    service: ServiceDefinition,
    parent_id: String,
    /// The port of its parent, which the agent may not know yet.
    pub parent_port: u16,
    /// Where the agent finds its listener.
    host: String,
}

fn invalid(problem: impl std::fmt::Display) -> Refusal {
    Refusal::bad(format!("Invalid {FIELD}: {problem}"))
}

fn fill_in<T: Clone + Default + PartialEq>(field: &mut T, default: &T) {
    if *field == T::default() {
        field.clone_from(default);
    }
}

impl ServiceDefinition {
    /// Refuses the parts of `Connect` and of its own `Proxy` that would have no effect. Only for new
    /// registrations: stored ones must load.
    pub fn check_mesh_fields(&self) -> Result<(), Refusal> {
        let is_known = |name: &str| ["Native", FIELD].iter().any(|it| json::is_same_name(it, name));
        let mut given = self.connect.iter().filter(|(_, value)| !value.is_null());
        if let Some((name, _)) = given.find(|(name, _)| !is_known(name)) {
            return Err(Refusal::bad(format!("Invalid Connect: unknown field {name:?}")));
        }
        if self.kind == PROXY_KIND || self.gateway_kind().is_some() {
            Proxy::decode_new(&self.proxy)?;
        }
        Ok(())
    }

    /// The sidecar that this service asks for. Fails if no proxy in this datacenter can run it.
    pub fn sidecar(&self, datacenter: &str) -> Result<Option<Sidecar>, Refusal> {
        let Some(mut service) = self.decode_sidecar()? else { return Ok(None) };
        let parent_id = self.id_or_name().to_owned();
        let parent_port = if self.ports.is_empty() { self.port } else { self.default_port()? };
        service.id = sidecar_of(&parent_id);
        PROXY_KIND.clone_into(&mut service.kind);
        fill_in(&mut service.name, &sidecar_of(&self.name));
        fill_in(&mut service.address, &self.address);
        fill_in(&mut service.tags, &self.tags);
        fill_in(&mut service.meta, &self.meta);
        fill_in(&mut service.locality, &self.locality);
        fill_in(&mut service.token, &self.token);

        let mut proxy = Proxy::decode_new(&service.proxy)?;
        fill_in(&mut proxy.destination_service_name, &self.name);
        fill_in(&mut proxy.destination_service_id, &parent_id);
        if proxy.local_service_port == 0 {
            fill_in(&mut proxy.local_service_socket_path, &self.socket_path);
        }
        if proxy.local_service_socket_path.is_empty() {
            proxy.local_service_address = proxy.local_service_host().to_owned();
            fill_in(&mut proxy.local_service_port, &parent_port);
        }
        proxy.check(datacenter)?;
        service.proxy = proxy.to_fields();
        let host = listener_host(&service.address, &proxy).to_owned();
        Ok(Some(Sidecar { service, parent_id, parent_port, host }))
    }

    fn decode_sidecar(&self) -> Result<Option<Self>, Refusal> {
        let given = field(&self.connect, FIELD);
        if given.is_null() {
            return Ok(None);
        }
        let (mut sidecar, unknown): (Self, _) = json::decode(given.clone()).map_err(invalid)?;
        if let Some(name) = unknown.first() {
            return Err(invalid(format_args!("unknown field {name:?}")));
        }
        let problem = if !self.kind.is_empty() || !field(&sidecar.connect, FIELD).is_null() {
            "a proxy cannot have a sidecar"
        } else if !sidecar.id.is_empty() {
            "remove its ID, which the agent derives from that of the service"
        } else if !["", PROXY_KIND].contains(&&*sidecar.kind) {
            "its Kind must be connect-proxy"
        } else if *field(&sidecar.connect, "Native") == true {
            "a proxy cannot be Connect.Native"
        } else if !sidecar.ports.is_empty() {
            "give it one Port instead of Ports"
        } else {
            sidecar.checks.insert(0, std::mem::take(&mut sidecar.check));
            sidecar.checks.retain(|check| *check != CheckDefinition::default());
            return Ok(Some(sidecar));
        };
        Err(invalid(problem))
    }

    /// The ID of the service with which this one was registered as a sidecar.
    pub fn parent_id(&self) -> Option<&str> {
        self.id.strip_suffix(SUFFIX).filter(|_| self.is_sidecar)
    }

    /// Drops the sidecar, and gives the other fields of the mesh the spelling that clients read. A
    /// `Proxy` with unknown content stays as it is, for other programs.
    pub(super) fn tidy_mesh_fields(&mut self) {
        self.is_sidecar = false;
        self.connect.retain(|name, _| !json::is_same_name(name, FIELD));
        if let Some(is_native) = self.connect.remove("native") {
            self.connect.entry("Native").or_insert(is_native);
        }
        if self.kind == PROXY_KIND
            && let Ok(proxy) = Proxy::decode(&self.proxy)
        {
            self.proxy = proxy.to_fields();
        }
    }
}

fn listener_host<'a>(address: &'a str, proxy: &'a Proxy) -> &'a str {
    if !address.is_empty() {
        return address;
    }
    let is_specific = |host: &&str| host.parse::<IpAddr>().is_ok_and(|ip| !ip.is_unspecified());
    let setting = proxy.config.iter().find(|(key, _)| json::is_same_name(key, "bind_address"));
    let bound = setting.and_then(|(_, host)| host.as_str()).filter(is_specific);
    bound.unwrap_or(proxy.local_service_host())
}

impl Sidecar {
    /// Its registration so far. The port is 0 if the agent must choose one.
    pub fn service(&self) -> &ServiceDefinition {
        &self.service
    }

    /// The checks that its definition has.
    pub fn checks_mut(&mut self) -> &mut [CheckDefinition] {
        &mut self.service.checks
    }

    /// Its registration on this port. Without checks of its own, it is healthy while it listens and
    /// its parent is healthy.
    pub fn on_port(&self, port: u16) -> ServiceDefinition {
        let mut service = ServiceDefinition { port, ..self.service.clone() };
        if service.checks.is_empty() {
            let mut listening = CheckDefinition::default();
            "Connect Sidecar Listening".clone_into(&mut listening.name);
            listening.interval = CHECK_INTERVAL;
            listening.tcp = match self.host.parse() {
                Ok(ip) => SocketAddr::new(ip, port).to_string(),
                Err(_) => format!("{}:{port}", self.host),
            };
            let mut alias = CheckDefinition::default();
            alias.alias_service.clone_from(&self.parent_id);
            alias.name = format!("Connect Sidecar Aliasing {}", self.parent_id);
            service.checks = vec![listening, alias];
        }
        service
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn sidecar(mut parent: Value, given: Value) -> Result<ServiceDefinition, Refusal> {
        parent["Name"] = "web".into();
        parent["Connect"]["sidecar_service"] = given;
        let (parent, _) = json::decode::<ServiceDefinition>(parent).unwrap();
        Ok(parent.sidecar("dc1")?.unwrap().on_port(21000))
    }

    #[test]
    fn a_sidecar_finds_its_application() {
        let proxy = |parent, given| sidecar(parent, json!({ "Proxy": given })).unwrap().proxy;
        let on_socket = proxy(json!({"SocketPath": "/s"}), json!({}));
        assert_eq!(on_socket["LocalServiceSocketPath"], "/s");
        assert!(!on_socket.contains_key("LocalServiceAddress"));
        let own_port = proxy(json!({"SocketPath": "/s"}), json!({"local_service_port": 2}));
        assert_eq!(own_port["LocalServicePort"], 2);
        let ports = json!({"Ports": [{"Name": "a", "Port": 3, "Default": true}]});
        assert_eq!(proxy(ports, json!({}))["LocalServicePort"], 3);
    }

    #[test]
    fn the_default_check_dials_the_listener() {
        for (address, bound, target) in [
            ("::1", "127.0.0.2", "[::1]:21000"),
            ("", "127.0.0.2", "127.0.0.2:21000"),
            ("", "0.0.0.0", "127.0.0.1:21000"),
        ] {
            for key in ["bind_address", "BindAddress"] {
                let given = json!({"Proxy": {"Config": {key: bound}}});
                assert_eq!(
                    sidecar(json!({"Address": address}), given).unwrap().checks[0].tcp,
                    target
                );
            }
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        let proxy = |name: &str, value: Value| json!({"Proxy": {name: value}});
        let second_upstream = |name: &str, value: Value| {
            let mut second = json!({"DestinationName": "b", "LocalBindPort": 2});
            second[name] = value;
            proxy("Upstreams", json!([{"DestinationName": "a", "LocalBindPort": 1}, second]))
        };
        sidecar(json!({}), second_upstream("Datacenter", "dc1".into())).unwrap();
        for (given, status, cause) in [
            (json!({"ID": "x"}), 400, "remove its ID"),
            (json!({"Prot": 1}), 400, "Prot"),
            (json!({"Kind": "mesh-gateway"}), 400, "Kind"),
            (json!({"Connect": {"SidecarService": {}}}), 400, "cannot have a sidecar"),
            (json!({"Connect": {"Native": true}}), 400, "Native"),
            (proxy("Upstream", json!([])), 400, "Upstream"),
            (proxy("DestinationServiceName", "*".into()), 400, "one service"),
            (proxy("Upstreams", vec![json!({}); 513].into()), 400, "at most 512"),
            (proxy("Config", json!({"Protocol": "htttp"})), 400, "Config.Protocol must be tcp"),
            (proxy("Config", json!({"local_idle_timeout_ms": "5s"})), 400, "milliseconds"),
            (proxy("Config", json!({"envoy_public_listener_json": "{}"})), 501, "listener_json"),
            (second_upstream("Config", json!({"protocol": 2})), 400, "Config.protocol"),
            (proxy("Mode", "transparent".into()), 501, "transparent"),
            (proxy("expose", json!({"paths": {"path": "/"}})), 400, "ListenerPort"),
            (proxy("MutualTLSMode", "permissive".into()), 501, "permissive"),
            (proxy("AccessLogs", json!({"Enabled": true})), 501, "access logs"),
            (proxy("EnvoyExtensions", json!([{}])), 501, "extensions"),
            (second_upstream("Datacenter", "dc2".into()), 501, "other datacenters"),
            (second_upstream("DestinationPeer", "p".into()), 501, "peers"),
            (second_upstream("DestinationNamespace", "n".into()), 501, "namespaces"),
            (second_upstream("DestinationType", "node".into()), 400, "prepared_query"),
            (second_upstream("DestinationName", "a".into()), 400, "lead to \"a\""),
            (second_upstream("LocalBindPort", 1.into()), 400, "127.0.0.1:1"),
            (second_upstream("LocalBindPort", 0.into()), 400, "either LocalBindPort"),
        ] {
            let refusal = sidecar(json!({}), given).unwrap_err();
            assert!(refusal.status == status && refusal.text.contains(cause), "{refusal:?}");
        }
    }
}
