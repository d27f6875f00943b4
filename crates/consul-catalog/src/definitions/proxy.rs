//! The `Proxy` of a service of the kind `connect-proxy`, or of a gateway.
//!
//! Agents and the catalog keep it as JSON, because they accept features there for other programs.
//! Code that runs a proxy decodes it with [`ProxyService::runnable`], which refuses what it cannot do.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use thiserror::Error;

use super::expose::Expose;
use super::proxy_config;
use crate::formats::json;
use crate::refusal::Refusal;

pub const PROXY_KIND: &str = "connect-proxy";
/// Upstreams of one proxy. Each costs it a listener and a blocking query.
pub const UPSTREAMS_MAX: usize = 512;

const LOOPBACK: &str = "127.0.0.1";

/// A proxy at the edge of the mesh. Its configuration entry has the same kind and name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GatewayKind {
    /// Takes calls from outside.
    Ingress,
    /// Takes calls for services without a proxy.
    Terminating,
}

impl GatewayKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Ingress => "ingress-gateway",
            Self::Terminating => "terminating-gateway",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        [Self::Ingress, Self::Terminating].into_iter().find(|kind| kind.name() == name)
    }
}

/// Why no proxy can run a registration.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ProxyError {
    /// It needs this feature.
    #[error("Quorate does not support {0}")]
    Unsupported(String),
    /// It is incomplete, or contradicts itself.
    #[error("Invalid proxy: {0}")]
    Invalid(String),
}

impl From<ProxyError> for Refusal {
    fn from(error: ProxyError) -> Self {
        match &error {
            ProxyError::Unsupported(feature) => Self::unsupported(feature),
            ProxyError::Invalid(_) => Self::bad(error),
        }
    }
}

/// A proxy as `/v1/agent/service/ID` shows it.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProxyService {
    /// [`PROXY_KIND`], or the name of a [`GatewayKind`].
    pub kind: String,
    /// Unique on the node.
    #[serde(rename = "ID")]
    pub id: String,
    /// The name of the proxy itself, such as `web-sidecar-proxy`.
    pub service: String,
    /// Where other proxies reach it; empty for the address of the node.
    pub address: String,
    /// The port of its public listener.
    pub port: u16,
    pub meta: BTreeMap<String, String>,
    /// A gateway can listen at these too.
    pub tagged_addresses: BTreeMap<String, BindAddress>,
    /// The datacenter of the agent.
    pub datacenter: String,
    /// Its settings, with the defaults from configuration entries.
    pub proxy: Proxy,
    /// As `?hash`, it makes the next read wait for a change.
    pub content_hash: String,
}

/// Where a gateway listens. Nomad sends a negative port for none.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(default, rename_all = "PascalCase")]
pub struct BindAddress {
    pub address: String,
    pub port: i64,
}

impl ProxyService {
    /// Decodes an answer of `/v1/agent/service/ID`, and checks that a proxy can run it.
    pub fn runnable(answer: Value) -> Result<Self, ProxyError> {
        let (service, _other_fields): (Self, _) =
            json::decode(answer).map_err(|error| ProxyError::Invalid(error.to_string()))?;
        let Self { kind, id, .. } = &service;
        if service.gateway_kind().is_some() {
            service.proxy.check_features()?;
            invalid_if(!service.proxy.upstreams.is_empty(), "a gateway can have no Upstreams")?;
            return Ok(service);
        }
        if kind.ends_with("-gateway") {
            return Err(ProxyError::Unsupported(format!("gateways of the Kind {kind:?}")));
        }
        if kind != PROXY_KIND {
            return Err(ProxyError::Invalid(format!("the Kind of {id:?} is not {PROXY_KIND:?}")));
        }
        service.proxy.check(&service.datacenter)?;
        Ok(service)
    }

    /// `None` for a sidecar.
    pub fn gateway_kind(&self) -> Option<GatewayKind> {
        GatewayKind::named(&self.kind)
    }

    /// The service whose rights it needs: a gateway itself, or the destination of a sidecar.
    pub fn represented(&self) -> &str {
        if self.gateway_kind().is_some() {
            &self.service
        } else {
            &self.proxy.destination_service_name
        }
    }
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Proxy {
    /// The service that it stands for.
    #[serde(skip_serializing_if = "is_unset")]
    pub destination_service_name: String,
    /// The instance of that service on the same agent, if any.
    #[serde(rename = "DestinationServiceID", skip_serializing_if = "is_unset")]
    pub destination_service_id: String,
    /// See [`Proxy::local_service_host`].
    #[serde(skip_serializing_if = "is_unset")]
    pub local_service_address: String,
    /// The port of the application; 0 if it takes no calls.
    #[serde(skip_serializing_if = "is_unset")]
    pub local_service_port: u16,
    /// A Unix socket, in place of address and port.
    #[serde(skip_serializing_if = "is_unset")]
    pub local_service_socket_path: String,
    /// Empty or `direct` in a proxy that can run.
    #[serde(skip_serializing_if = "is_unset")]
    pub mode: String,
    /// Settings that only the proxy's program interprets, such as `bind_address`.
    #[serde(skip_serializing_if = "is_unset")]
    pub config: Map<String, Value>,
    /// The services that the application calls.
    #[serde(skip_serializing_if = "is_unset")]
    pub upstreams: Vec<Upstream>,
    /// Has no effect within one datacenter.
    #[serde(skip_serializing_if = "is_unset")]
    pub mesh_gateway: MeshGateway,
    /// Has no effect in the mode `direct`.
    #[serde(skip_serializing_if = "is_unset")]
    pub transparent_proxy: Map<String, Value>,
    /// Empty or `strict` in a proxy that can run.
    #[serde(rename = "MutualTLSMode", skip_serializing_if = "is_unset")]
    pub mutual_tls_mode: String,
    #[serde(skip_serializing_if = "is_unset")]
    pub expose: Expose,
    /// Off in a proxy that can run.
    #[serde(skip_serializing_if = "is_unset")]
    pub access_logs: Map<String, Value>,
    /// Empty in a proxy that can run.
    #[serde(skip_serializing_if = "is_unset")]
    pub envoy_extensions: Vec<Value>,
    /// Likewise.
    #[serde(skip_serializing_if = "is_unset")]
    pub local_service_ports: Vec<Value>,
}

/// How calls reach other datacenters.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct MeshGateway {
    /// Empty, `none`, `local` or `remote`.
    #[serde(skip_serializing_if = "is_unset")]
    pub mode: String,
}

/// What the name of an upstream stands for.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case", try_from = "String")]
pub enum DestinationType {
    #[default]
    Service,
    PreparedQuery,
}

impl TryFrom<String> for DestinationType {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match &*name {
            "" | "service" => Ok(Self::Service),
            "prepared_query" => Ok(Self::PreparedQuery),
            _ => Err(format!("DestinationType is {name:?}, but must be service or prepared_query")),
        }
    }
}

/// A service that the application calls through a local listener of its proxy.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Upstream {
    pub destination_type: DestinationType,
    pub destination_name: String,
    /// See [`Upstream::local_bind_host`].
    #[serde(skip_serializing_if = "is_unset")]
    pub local_bind_address: String,
    #[serde(skip_serializing_if = "is_unset")]
    pub local_bind_port: u16,
    /// A Unix socket, in place of address and port.
    #[serde(skip_serializing_if = "is_unset")]
    pub local_bind_socket_path: String,
    /// The permissions of that socket, in octal.
    #[serde(skip_serializing_if = "is_unset")]
    pub local_bind_socket_mode: String,
    /// Settings that only the proxy's program interprets, such as `connect_timeout_ms`.
    #[serde(skip_serializing_if = "is_unset")]
    pub config: Map<String, Value>,
    /// Has no effect within one datacenter.
    pub mesh_gateway: MeshGateway,
    /// Empty or the agent's own in a proxy that can run.
    #[serde(skip_serializing_if = "is_unset")]
    pub datacenter: String,
    /// Empty or `default` in a proxy that can run.
    #[serde(skip_serializing_if = "is_unset")]
    pub destination_namespace: String,
    /// Likewise.
    #[serde(skip_serializing_if = "is_unset")]
    pub destination_partition: String,
    /// Empty in a proxy that can run.
    #[serde(skip_serializing_if = "is_unset")]
    pub destination_peer: String,
    /// Likewise.
    #[serde(skip_serializing_if = "is_unset")]
    pub destination_port: String,
}

pub(super) fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Whether a switch in a block is on, or a list in it has an item.
fn turns_on(block: &Map<String, Value>, name: &str) -> bool {
    match super::field(block, name) {
        Value::Null | Value::Bool(false) => false,
        Value::Array(items) => !items.is_empty(),
        _ => true,
    }
}

fn unsupported_if(is_used: bool, feature: &str) -> Result<(), ProxyError> {
    if is_used { Err(ProxyError::Unsupported(feature.to_owned())) } else { Ok(()) }
}

fn invalid_if(is_wrong: bool, problem: &str) -> Result<(), ProxyError> {
    if is_wrong { Err(ProxyError::Invalid(problem.to_owned())) } else { Ok(()) }
}

impl Proxy {
    /// Decodes a stored registration as [`ProxyService::runnable`] does: without unknown fields.
    pub fn stored(fields: &Map<String, Value>) -> Option<Self> {
        json::decode(Value::Object(fields.clone())).ok().map(|(proxy, _unknown)| proxy)
    }

    /// Decodes a new registration. Refuses what a proxy would run without.
    pub(super) fn decode_new(fields: &Map<String, Value>) -> Result<Self, ProxyError> {
        let proxy = Self::decode(fields)?;
        let upstreams = proxy.upstreams.iter().map(|upstream| &upstream.config);
        upstreams.chain([&proxy.config]).try_for_each(proxy_config::check)?;
        Ok(proxy)
    }

    /// Decodes the fields in any spelling. Refuses unknown ones.
    pub(super) fn decode(fields: &Map<String, Value>) -> Result<Self, ProxyError> {
        let (proxy, unknown) = json::decode(Value::Object(fields.clone()))
            .map_err(|error| ProxyError::Invalid(error.to_string()))?;
        match unknown.first() {
            Some(name) => Err(ProxyError::Invalid(format!("unknown field {name:?}"))),
            None => Ok(proxy),
        }
    }

    /// The fields that are set, in the spelling of Consul's answers.
    pub fn to_fields(&self) -> Map<String, Value> {
        match serde_json::to_value(self) {
            Ok(Value::Object(fields)) => fields,
            _ => unreachable!("a struct with texts as keys encodes as an object"),
        }
    }

    /// The address of the application.
    pub fn local_service_host(&self) -> &str {
        if self.local_service_address.is_empty() { LOOPBACK } else { &self.local_service_address }
    }

    fn check_features(&self) -> Result<(), ProxyError> {
        unsupported_if(self.mode == "transparent", "transparent proxies (Proxy.Mode)")?;
        unsupported_if(turns_on(&self.access_logs, "Enabled"), "access logs (Proxy.AccessLogs)")?;
        let has_extensions = !self.envoy_extensions.is_empty();
        unsupported_if(has_extensions, "Envoy extensions (Proxy.EnvoyExtensions)")?;
        let is_strict = ["", "strict"].contains(&&*self.mutual_tls_mode);
        unsupported_if(!is_strict, "permissive mutual TLS (Proxy.MutualTLSMode)")?;
        let has_ports = !self.local_service_ports.is_empty();
        unsupported_if(has_ports, "named ports in the mesh (Proxy.LocalServicePorts)")
    }

    /// Checks that a sidecar in this datacenter can do all that the settings ask for.
    pub fn check(&self, datacenter: &str) -> Result<(), ProxyError> {
        self.check_features()?;
        self.expose.check().map_err(ProxyError::Invalid)?;
        invalid_if(!["", "direct"].contains(&&*self.mode), "Mode must be direct")?;
        invalid_if(
            ["", "*"].contains(&&*self.destination_service_name),
            "DestinationServiceName must name one service",
        )?;
        invalid_if(
            !self.local_service_socket_path.is_empty() && self.local_service_port != 0,
            "set only one of LocalServicePort and LocalServiceSocketPath",
        )?;
        self.check_upstreams(datacenter)
    }

    fn check_upstreams(&self, datacenter: &str) -> Result<(), ProxyError> {
        let too_many = format!("it can have at most {UPSTREAMS_MAX} upstreams");
        invalid_if(self.upstreams.len() > UPSTREAMS_MAX, &too_many)?;
        let (mut destinations, mut listeners) = (BTreeSet::new(), BTreeSet::new());
        for upstream in &self.upstreams {
            upstream.check(datacenter)?;
            let (name, listener) = (&upstream.destination_name, upstream.listener());
            if !destinations.insert((upstream.destination_type, name)) {
                return Err(ProxyError::Invalid(format!("two upstreams lead to {name:?}")));
            }
            if let Some(listener) = listeners.replace(listener) {
                return Err(ProxyError::Invalid(format!("two upstreams listen on {listener}")));
            }
        }
        Ok(())
    }
}

impl Upstream {
    pub fn local_bind_host(&self) -> &str {
        if self.local_bind_address.is_empty() { LOOPBACK } else { &self.local_bind_address }
    }

    fn listener(&self) -> String {
        match &*self.local_bind_socket_path {
            "" => format!("{}:{}", self.local_bind_host(), self.local_bind_port),
            path => path.to_owned(),
        }
    }

    fn check(&self, datacenter: &str) -> Result<(), ProxyError> {
        let is_local = ["", datacenter].contains(&&*self.datacenter);
        unsupported_if(!is_local, "upstreams in other datacenters (Datacenter)")?;
        unsupported_if(!self.destination_peer.is_empty(), "upstreams of peers (DestinationPeer)")?;
        let has_port = !self.destination_port.is_empty();
        unsupported_if(has_port, "named ports in the mesh (DestinationPort)")?;
        for division in [&self.destination_namespace, &self.destination_partition] {
            unsupported_if(!["", "default"].contains(&&**division), "namespaces and partitions")?;
        }
        invalid_if(
            ["", "*"].contains(&&*self.destination_name),
            "the DestinationName of an upstream must name one service or query",
        )?;
        invalid_if(
            (self.local_bind_port == 0) == self.local_bind_socket_path.is_empty(),
            "an upstream needs either LocalBindPort or LocalBindSocketPath",
        )
    }
}
