//! What an agent knows about one proxy.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use quorate_consul_authority::{Leaf, ServiceId};
use quorate_consul_catalog::definitions::expose::ExposedPath;
use quorate_consul_catalog::definitions::proxy::ProxyService;
use quorate_consul_mesh::chain::Chain;
use quorate_consul_mesh::gateways::{IngressGateway, LinkedService};
use quorate_consul_mesh::{Callers, Defaults};

/// All that Envoy needs.
pub struct ProxyState<'a> {
    /// Its registration, with the defaults.
    pub service: &'a ProxyService,
    /// The host in the URIs of all certificates.
    pub trust_domain: &'a str,
    /// All trusted roots, in PEM.
    pub roots: &'a str,
    pub role: Role,
}

pub enum Role {
    Sidecar(Sidecar),
    Ingress(Ingress),
    Terminating(Terminating),
}

/// There is no sidecar without intentions, so a proxy that knows none gets no listener.
pub struct Sidecar {
    pub leaf: Arc<Leaf>,
    pub callers: Arc<Callers>,
    /// Whether the protocol in its `Config` counts. Otherwise it takes calls as TCP.
    pub carries_http: bool,
    /// One for each upstream of the registration; `None` while no server has answered.
    pub upstreams: Vec<Option<Reach>>,
    /// The paths of the agent's checks.
    pub checks: Vec<ExposedPath>,
    /// Where those checks come from, besides loopback.
    pub agent_addresses: BTreeSet<IpAddr>,
}

pub struct Ingress {
    pub leaf: Arc<Leaf>,
    pub entry: Arc<IngressGateway>,
    /// One for each different service of the entry; `None` while no server has answered.
    pub upstreams: Vec<Option<Reach>>,
}

#[derive(Default)]
pub struct Terminating {
    /// The services of its entry that its token may write.
    pub services: Vec<Terminated>,
    /// More such services, about which no server has answered yet.
    pub awaited: Vec<String>,
}

/// A service for which a terminating gateway takes calls.
pub struct Terminated {
    pub link: LinkedService,
    /// `None` while no server has answered.
    pub leaf: Option<Arc<Leaf>>,
    pub callers: Arc<Callers>,
    pub defaults: Arc<Defaults>,
    /// Of its resolver; empty for the whole service.
    pub default_subset: String,
    /// The whole service, and then each subset of its resolver.
    pub subsets: Vec<TerminatedSubset>,
}

pub struct TerminatedSubset {
    /// Empty for the whole service.
    pub name: String,
    /// `None` while no server has answered.
    pub pool: Option<Arc<Pool>>,
}

/// How a proxy reaches one upstream.
#[derive(Clone)]
pub struct Reach {
    pub chain: Arc<Chain>,
    /// One for each target of the chain; `None` while no server has answered.
    pub pools: Vec<Option<Arc<Pool>>>,
}

/// Where a target leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pool {
    /// The service whose certificate the instances must have.
    pub service: String,
    pub instances: Vec<Instance>,
}

/// A proxy, a service that joins the mesh by itself, or a service behind a terminating gateway.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instance {
    /// Only the last kind can have a host name.
    pub place: Place,
    /// Its share of new connections or requests; 0 if it is unhealthy.
    pub weight: u32,
}

/// Where Envoy listens or connects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    Port {
        /// An IP address. Where Envoy connects, also a name.
        host: String,
        port: u16,
    },
    Socket {
        path: String,
        /// The permissions with which Envoy creates it; 0 for the default.
        mode: u32,
    },
}

impl Place {
    pub fn needs_dns(&self) -> bool {
        matches!(self, Self::Port { host, .. } if host.parse::<IpAddr>().is_err())
    }
}

impl From<SocketAddr> for Place {
    fn from(address: SocketAddr) -> Self {
        Self::Port { host: address.ip().to_string(), port: address.port() }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port { host, port } => write!(formatter, "{host}:{port}"),
            Self::Socket { path, .. } => formatter.write_str(path),
        }
    }
}

impl ProxyState<'_> {
    pub(crate) fn identity_of(&self, service: &str) -> ServiceId {
        ServiceId {
            trust_domain: self.trust_domain.to_owned(),
            datacenter: self.service.datacenter.clone(),
            service: service.to_owned(),
        }
    }

    /// The URI in the certificate of a service.
    pub(crate) fn uri_of(&self, service: &str) -> String {
        self.identity_of(service).to_string()
    }

    /// What callers send in TLS for `SERVICE` or `SUBSET.SERVICE`. It also names clusters, in the
    /// form that dashboards for Consul expect.
    pub(crate) fn server_name(&self, label: &str) -> String {
        self.identity_of(label).server_name()
    }

    /// Likewise, for a prepared query.
    pub(crate) fn query_name(&self, query: &str) -> String {
        format!("{query}.default.{}.query.{}", self.service.datacenter, self.trust_domain)
    }
}
