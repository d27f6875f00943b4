//! Nodes, services and checks as clients send them, and the details that the registry keeps as text.

mod check;
pub mod envoy_json;
pub mod expose;
mod life;
pub mod protocol;
pub mod proxy;
pub mod proxy_config;
mod sidecar;

use std::collections::BTreeMap;
use std::net::IpAddr;

use quorate_registry::{Check, Health, Node, Service};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::check::{CheckDefinition, Scripts};
pub(crate) use self::life::shows_life;
pub use self::life::{agent_check, member_of, node_check};
use self::proxy::GatewayKind;
pub use self::sidecar::{Sidecar, sidecar_of};
use crate::formats::{GoDuration, is_uuid, json};
use crate::limits::OUTPUT_BYTES_MAX;
use crate::refusal::Refusal;

type Labels = BTreeMap<String, String>;

/// The check that says whether a member is alive. Consul names it after its gossip library.
pub const NODE_CHECK: &str = "serfHealth";
/// The service that every member has.
pub const SERVER_SERVICE: &str = "consul";

const META_PAIRS_MAX: usize = 64;
const META_KEY_BYTES_MAX: usize = 128;
const META_VALUE_BYTES_MAX: usize = 512;

/// The name of a status in the API.
pub fn health_name(health: Health) -> &'static str {
    match health {
        Health::Passing => "passing",
        Health::Warning => "warning",
        Health::Critical => "critical",
    }
}

/// The reverse of [`health_name`].
pub fn parse_health(name: &str) -> Option<Health> {
    [Health::Passing, Health::Warning, Health::Critical]
        .into_iter()
        .find(|&it| health_name(it) == name)
}

pub fn check_meta(meta: &Labels) -> Result<(), Refusal> {
    if meta.len() > META_PAIRS_MAX {
        return Err(Refusal::bad(format!(
            "Node metadata cannot contain more than {META_PAIRS_MAX} key/value pairs"
        )));
    }
    for (key, value) in meta {
        let problem = if key.is_empty() {
            "Key cannot be blank".to_owned()
        } else if !key.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)) {
            "Key contains invalid characters".to_owned()
        } else if key.len() > META_KEY_BYTES_MAX {
            format!("Key is too long (limit: {META_KEY_BYTES_MAX} characters)")
        } else if value.len() > META_VALUE_BYTES_MAX {
            format!("Value is too long (limit: {META_VALUE_BYTES_MAX} characters)")
        } else {
            continue;
        };
        return Err(Refusal::bad(format!(
            "Couldn't load metadata pair ('{key}', '{value}'): {problem}"
        )));
    }
    Ok(())
}

/// A node in a request.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct CatalogNode {
    /// A UUID, or empty.
    pub id: String,
    /// Its name.
    pub node: String,
    /// An IP address or a host name.
    pub address: String,
    /// Further addresses, such as `wan`.
    pub tagged_addresses: Labels,
    pub meta: Labels,
    /// The index that a check-and-set expects.
    pub modify_index: u64,
}

/// The fields of a node that the registry keeps as text.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct NodeDetails {
    /// Further addresses, such as `wan`.
    pub tagged_addresses: Labels,
}

impl CatalogNode {
    /// Refuses an empty name, or an ID that is no UUID.
    pub fn check(&self) -> Result<(), Refusal> {
        if self.node.is_empty() {
            return Err(Refusal::failed("Must provide node"));
        }
        if !self.id.is_empty() && !is_uuid(&self.id) {
            return Err(Refusal::failed("Bad node ID: expected a UUID"));
        }
        Ok(())
    }

    pub fn into_node(self) -> Node {
        let Self { id, node: name, address, tagged_addresses, meta, .. } = self;
        Node { name, id, address, meta, details: json::encode(&NodeDetails { tagged_addresses }) }
    }
}

/// A further address and port of a service.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TaggedAddress {
    address: String,
    port: u16,
}

/// A namespace or partition. Clients name the only one that exists, or none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Scope;

impl<'de> Deserialize<'de> for Scope {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match &*String::deserialize(deserializer)? {
            "" | "default" => Ok(Self),
            _ => {
                Err(serde::de::Error::custom("Quorate does not support namespaces and partitions"))
            }
        }
    }
}

/// One of several ports of a service.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NamedPort {
    name: String,
    port: u16,
    default: bool,
}

/// The weights of an instance in DNS.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Weights {
    /// While all its checks pass.
    pub passing: u16,
    /// While one of them warns.
    pub warning: u16,
}

impl Default for Weights {
    fn default() -> Self {
        Self { passing: 1, warning: 1 }
    }
}

/// A service, for the agent or the catalog.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceDefinition {
    /// Unique on the node; by default the name.
    pub id: String,
    /// The agent's field for the name.
    pub name: String,
    /// The catalog's field for the name.
    #[serde(skip_serializing)]
    service: String,
    /// Labels by which clients select instances.
    pub tags: Vec<String>,
    address: String,
    /// 0 for none.
    pub port: u16,
    tagged_addresses: BTreeMap<String, TaggedAddress>,
    pub meta: Labels,
    weights: Weights,
    /// Whether tags that a client has set in the catalog replace the agent's.
    pub enable_tag_override: bool,
    kind: String,
    proxy: Map<String, Value>,
    connect: Map<String, Value>,
    locality: Map<String, Value>,
    #[serde(skip_serializing_if = "String::is_empty")]
    socket_path: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<NamedPort>,
    /// A single check, besides `checks`.
    #[serde(skip_serializing)]
    pub check: CheckDefinition,
    /// Checks that are registered with it.
    #[serde(skip_serializing)]
    pub checks: Vec<CheckDefinition>,
    /// The index that a check-and-set expects.
    #[serde(skip_serializing)]
    pub modify_index: u64,
    /// The token with which an agent that is no server writes the service to the catalog.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// Whether the agent has made it from a `SidecarService`. A client cannot set this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_sidecar: bool,
    #[serde(skip_serializing)]
    namespace: Scope,
    #[serde(skip_serializing)]
    partition: Scope,
}

/// The fields of a service that the registry keeps as text.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct ServiceDetails {
    /// Further addresses, such as `wan`.
    pub tagged_addresses: BTreeMap<String, TaggedAddress>,
    pub meta: Labels,
    /// Its weights in SRV records.
    pub weights: Weights,
    /// Whether tags that a client has set in the catalog replace the agent's.
    pub enable_tag_override: bool,
    /// Empty, or a kind of the mesh such as `connect-proxy`.
    pub kind: String,
    /// The settings of a [proxy](proxy::Proxy).
    pub proxy: Map<String, Value>,
    /// Its settings for the mesh, such as `Native`.
    pub connect: Map<String, Value>,
    /// Its region and zone.
    pub locality: Map<String, Value>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub socket_path: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<NamedPort>,
}

fn field<'a>(fields: &'a Map<String, Value>, name: &str) -> &'a Value {
    fields
        .iter()
        .find(|(given, _)| json::is_same_name(given, name))
        .map_or(&Value::Null, |(_, value)| value)
}

/// The services that a proxy names as its destination. Clients differ in which spelling they read.
fn destinations<'a>(kind: &str, proxy: &'a Map<String, Value>) -> impl Iterator<Item = &'a str> {
    let is_proxy = kind == proxy::PROXY_KIND;
    proxy
        .iter()
        .filter(move |(name, _)| is_proxy && json::is_same_name(name, "DestinationServiceName"))
        .filter_map(|(_, value)| value.as_str())
}

/// The service whose calls this instance takes in the mesh: as a proxy, or natively.
pub fn served_in_mesh(service: &Service) -> Option<String> {
    // Spares most services the decoding.
    if !service.details.contains(proxy::PROXY_KIND) && !service.details.contains("true") {
        return None;
    }
    let details: ServiceDetails = json::stored(&service.details);
    let own_name = details.is_native_proxy().then_some(service.name.as_str());
    details.destinations().next().or(own_name).map(str::to_owned)
}

impl ServiceDetails {
    /// The services for which this one is a proxy.
    pub fn destinations(&self) -> impl Iterator<Item = &str> {
        destinations(&self.kind, &self.proxy)
    }

    /// Whether it takes connections of the mesh itself.
    pub fn is_native_proxy(&self) -> bool {
        *field(&self.connect, "Native") == true
    }
}

/// The gateway that this instance is, if any.
pub fn gateway_kind(service: &Service) -> Option<GatewayKind> {
    // Spares most services the decoding.
    let details = service.details.contains("-gateway").then_some(&service.details)?;
    GatewayKind::named(&json::stored::<ServiceDetails>(details).kind)
}

impl ServiceDefinition {
    pub fn gateway_kind(&self) -> Option<GatewayKind> {
        GatewayKind::named(&self.kind)
    }

    /// Its own port, and the ports of its exposed paths.
    pub fn listening_ports(&self) -> Vec<u16> {
        let expose = json::decode::<expose::Expose>(field(&self.proxy, "Expose").clone());
        let paths = expose.map(|(expose, _)| expose.paths).unwrap_or_default();
        paths.iter().map(|path| path.listener_port).chain([self.port]).collect()
    }

    /// The services for which this one is a proxy.
    pub fn destinations(&self) -> impl Iterator<Item = &str> {
        destinations(&self.kind, &self.proxy)
    }

    /// Checks the service, and fills in its ID.
    pub fn check_for_catalog(&mut self) -> Result<(), Refusal> {
        if self.service.is_empty() {
            return Err(Refusal::failed("Must provide service name with ID"));
        }
        self.name = std::mem::take(&mut self.service);
        if self.weights.passing == 0 {
            // Go's client sends zeros for weights that are not set.
            self.weights = Weights::default();
        }
        self.check_fields().map_err(Refusal::failed)
    }

    /// The ID that it has or will get.
    pub fn id_or_name(&self) -> &str {
        if self.id.is_empty() { &self.name } else { &self.id }
    }

    /// Checks the service, and fills in its ID and tagged addresses. Drops its sidecar.
    pub fn check_for_agent(&mut self) -> Result<(), Refusal> {
        if self.name.is_empty() {
            return Err(Refusal::bad("Missing service name"));
        }
        if self.weights.passing == 0 {
            return Err(Refusal::bad("Invalid Weights: Passing must be greater than 0"));
        }
        self.tidy_mesh_fields();
        self.check_fields()?;
        if let Ok(ip) = self.address.parse::<IpAddr>() {
            for tag in
                if ip.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] }
            {
                let own = TaggedAddress { address: self.address.clone(), port: self.port };
                self.tagged_addresses.entry(tag.to_owned()).or_insert(own);
            }
        }
        Ok(())
    }

    fn check_fields(&mut self) -> Result<(), Refusal> {
        if self.id.is_empty() {
            self.id.clone_from(&self.name);
        }
        if self
            .address
            .trim_matches(['[', ']'])
            .parse::<IpAddr>()
            .is_ok_and(|ip| ip.is_unspecified())
        {
            return Err(Refusal::bad("Invalid service address"));
        }
        if !self.ports.is_empty() {
            self.port = self.default_port()?;
        }
        check_meta(&self.meta)
            .map_err(|error| Refusal::bad(format!("Invalid Service Meta: {error}")))
    }

    /// The port that DNS and older clients get.
    fn default_port(&self) -> Result<u16, Refusal> {
        let names =
            std::collections::BTreeSet::from_iter(self.ports.iter().map(|it| it.name.trim()));
        let is_valid = names.len() == self.ports.len()
            && !names.contains("")
            && self.ports.iter().all(|it| it.port > 0);
        match Vec::from_iter(self.ports.iter().filter(|it| it.default))[..] {
            [default] if is_valid && [0, default.port].contains(&self.port) => Ok(default.port),
            _ => Err(Refusal::bad(
                "Invalid Ports: each needs a Name of its own and a Port, and one must be the Default",
            )),
        }
    }

    /// The service as the registry stores it on this node, without checks and token.
    pub fn to_service(&self, node: &str) -> Service {
        let Self {
            id,
            name,
            tags,
            address,
            port,
            tagged_addresses,
            meta,
            weights,
            enable_tag_override,
            kind,
            proxy,
            connect,
            locality,
            socket_path,
            ports,
            ..
        } = self.clone();
        let details = ServiceDetails {
            tagged_addresses,
            meta,
            weights,
            enable_tag_override,
            kind,
            proxy,
            connect,
            locality,
            socket_path,
            ports,
        };
        Service {
            node: node.to_owned(),
            id,
            name,
            tags,
            address,
            port,
            details: json::encode(&details),
        }
    }
}

/// How another program runs a check in the catalog.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ExternalCheck {
    #[serde(rename = "HTTP", skip_serializing_if = "String::is_empty")]
    http: String,
    #[serde(rename = "TLSSkipVerify", skip_serializing_if = "std::ops::Not::not")]
    tls_skip_verify: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    header: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "String::is_empty")]
    method: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    body: String,
    #[serde(rename = "TCP", skip_serializing_if = "String::is_empty")]
    tcp: String,
    #[serde(rename = "TCPUseTLS", skip_serializing_if = "std::ops::Not::not")]
    tcp_use_tls: bool,
    #[serde(rename = "TLSServerName", skip_serializing_if = "String::is_empty")]
    tls_server_name: String,
    #[serde(rename = "UDP", skip_serializing_if = "String::is_empty")]
    udp: String,
    #[serde(rename = "GRPC", skip_serializing_if = "String::is_empty")]
    grpc: String,
    #[serde(rename = "GRPCUseTLS", skip_serializing_if = "std::ops::Not::not")]
    grpc_use_tls: bool,
    #[serde(skip_serializing_if = "GoDuration::is_zero")]
    interval: GoDuration,
    #[serde(skip_serializing_if = "GoDuration::is_zero")]
    timeout: GoDuration,
    #[serde(skip_serializing_if = "GoDuration::is_zero")]
    deregister_critical_service_after: GoDuration,
}

/// A check in a request to the catalog. No agent runs it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct CatalogCheck {
    /// The name of its node.
    pub node: String,
    check_id: String,
    name: String,
    status: String,
    notes: String,
    output: String,
    service_id: String,
    r#type: String,
    definition: ExternalCheck,
    /// The index that a check-and-set expects.
    pub modify_index: u64,
}

/// The fields of a check that the registry keeps as text.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct CheckDetails {
    pub name: String,
    /// For people, and not interpreted.
    pub notes: String,
    /// Such as `http` or `ttl`.
    pub kind: String,
    /// Tells an external monitor what to run.
    pub definition: ExternalCheck,
    /// The ID of the member whose life the check shows.
    pub member: Option<u64>,
    /// Or else the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentMark>,
}

/// What the check of a node says about the agent on it, which is no server.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct AgentMark {
    /// The digest of the secret in the agent's data directory.
    pub digest: String,
    /// When it failed, in seconds since 1970; 0 while it is alive.
    pub failed_at: i64,
    /// A node from a snapshot of Consul has no agent of ours yet. It fails only after this time.
    pub awaited_until: i64,
}

impl CatalogCheck {
    /// Derives a missing type from the definition.
    pub fn fill_in_type(&mut self) {
        let ExternalCheck { http, tcp, interval, .. } = &self.definition;
        let kind =
            [("http", http), ("tcp", tcp)].into_iter().find(|(_, target)| !target.is_empty());
        if let Some((kind, _)) = kind.filter(|_| self.r#type.is_empty() && !interval.is_zero()) {
            kind.clone_into(&mut self.r#type);
        }
    }

    /// The check as the registry stores it. Fails for an unknown status.
    pub fn into_check(self) -> Result<Check, Refusal> {
        let Self {
            node,
            check_id,
            name,
            status,
            notes,
            mut output,
            service_id,
            r#type: kind,
            definition,
            ..
        } = self;
        let health = if status.is_empty() { Some(Health::Critical) } else { parse_health(&status) };
        let health =
            health.ok_or_else(|| Refusal::bad(format!("Invalid check status: '{status}'")))?;
        let id = if check_id.is_empty() { name.clone() } else { check_id };
        if id.is_empty() {
            return Err(Refusal::failed("Must provide check ID or name"));
        }
        output.truncate(output.floor_char_boundary(OUTPUT_BYTES_MAX));
        output.shrink_to_fit();
        let details = json::encode(&CheckDetails {
            name,
            notes,
            kind,
            definition,
            ..CheckDetails::default()
        });
        Ok(Check { node, id, health, output, service_id, details, ..Check::default() })
    }
}
