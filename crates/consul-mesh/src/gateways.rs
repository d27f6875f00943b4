//! The entries `ingress-gateway` and `terminating-gateway`.

use std::collections::BTreeSet;

use quorate_consul_catalog::acl::WILDCARD;
use quorate_consul_catalog::limits::check_count;
use quorate_consul_catalog::refusal::Refusal;
use serde::{Deserialize, Serialize};

use crate::Protocol;
use crate::fields::{Meta, check_meta, check_service_name, is_default, located, refuse_if};

/// Of all listeners together. Each costs the agent a feed.
const INGRESS_SERVICES_MAX: usize = 512;
/// Each costs the agent four feeds and a certificate.
const TERMINATED_SERVICES_MAX: usize = 128;
/// Of one gateway. With TLS, its certificate has them all.
const HOSTS_MAX: usize = 512;
const DNS_NAME_BYTES_MAX: usize = 253;
const DNS_LABEL_BYTES_MAX: usize = 63;
const FILE_NAME_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct IngressGateway {
    pub(crate) name: String,
    #[serde(rename = "TLS")]
    pub tls: IngressTls,
    #[serde(skip_serializing_if = "is_default")]
    pub listeners: Vec<IngressListener>,
    #[serde(skip_serializing_if = "is_default")]
    meta: Meta,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct IngressTls {
    /// Whether all listeners show a certificate of the mesh's authority.
    pub enabled: bool,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct IngressListener {
    pub port: u16,
    protocol: String,
    pub services: Vec<IngressService>,
    /// Nomad sends an empty one.
    #[serde(rename = "TLS", skip_serializing)]
    tls: IngressTls,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct IngressService {
    pub name: String,
    /// Empty for `NAME.ingress.*`.
    #[serde(skip_serializing_if = "is_default")]
    pub hosts: Vec<String>,
    /// Nomad sends an empty one.
    #[serde(rename = "TLS", skip_serializing)]
    tls: IngressTls,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TerminatingGateway {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub services: Vec<LinkedService>,
    #[serde(skip_serializing_if = "is_default")]
    meta: Meta,
}

/// A service for which a terminating gateway takes calls. The files are on the gateway's host.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct LinkedService {
    pub name: String,
    /// Verifies the instances. Empty for connections without TLS.
    #[serde(rename = "CAFile", skip_serializing_if = "is_default")]
    pub ca_file: String,
    #[serde(skip_serializing_if = "is_default")]
    pub cert_file: String,
    #[serde(skip_serializing_if = "is_default")]
    pub key_file: String,
    /// The name that the certificates of the instances must have.
    #[serde(rename = "SNI", skip_serializing_if = "is_default")]
    pub sni: String,
    /// Whether a request to an instance with a host name keeps its header `Host`.
    #[serde(skip_serializing_if = "is_default")]
    pub disable_auto_host_rewrite: bool,
}

/// Whether TLS can carry this as the name of a server.
pub fn is_dns_name(name: &str) -> bool {
    let is_label = |label: &str| {
        (1..=DNS_LABEL_BYTES_MAX).contains(&label.len())
            && label.trim_matches('-') == label
            && label.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
    };
    name.len() <= DNS_NAME_BYTES_MAX && name.split('.').all(is_label)
}

/// A host without its port, if it has one.
pub fn host_name(host: &str) -> &str {
    let is_port = |digits: &str| !digits.starts_with('+') && digits.parse::<u16>().is_ok();
    host.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(host, |(name, _)| name)
}

fn check_linked_name(place: usize, name: &str) -> Result<(), Refusal> {
    if name == WILDCARD {
        return Err(Refusal::unsupported("the service * in a gateway: list the services"));
    }
    check_service_name(&format!("Services[{place}].Name"), name)
}

impl IngressGateway {
    pub(crate) fn normalize(&mut self) -> Result<(), Refusal> {
        check_service_name("Name", &self.name)?;
        check_count("services", self.services().count(), INGRESS_SERVICES_MAX)?;
        check_count("hosts", self.hosts().count(), HOSTS_MAX)?;
        refuse_if(
            self.tls.enabled && self.hosts().any(|host| host == WILDCARD),
            "Host '*' is not allowed when TLS is enabled: a certificate needs names",
        )?;
        let mut ports = BTreeSet::new();
        for (place, listener) in self.listeners.iter_mut().enumerate() {
            let port = listener.port;
            refuse_if(port == 0, format_args!("Listeners[{place}] needs a Port"))?;
            refuse_if(!ports.insert(port), format_args!("port {port} declared on two listeners"))?;
            listener
                .normalize()
                .map_err(|refusal| located(refusal, format_args!("the listener on port {port}")))?;
        }
        check_meta(&self.meta)
    }

    /// A service can occur once for each listener.
    pub fn services(&self) -> impl Iterator<Item = &IngressService> {
        self.listeners.iter().flat_map(|listener| &listener.services)
    }

    fn hosts(&self) -> impl Iterator<Item = &str> {
        self.services().flat_map(|service| &service.hosts).map(String::as_str)
    }

    /// The names for its certificate, in lower case. `zones` are such as `consul` and `dc1.consul`.
    pub fn certified_names(&self, zones: &[String]) -> BTreeSet<String> {
        if !self.tls.enabled {
            return BTreeSet::new();
        }
        let usual = zones.iter().map(|zone| format!("*.ingress.{zone}"));
        let own = self.hosts().map(|host| host_name(host).to_owned());
        usual.chain(own).map(|name| name.to_ascii_lowercase()).collect()
    }

    pub(crate) fn has_http_listener(&self) -> bool {
        self.listeners.iter().any(|listener| listener.protocol().is_http())
    }
}

impl IngressListener {
    pub fn protocol(&self) -> Protocol {
        Protocol::named(&self.protocol).unwrap_or_default()
    }

    fn normalize(&mut self) -> Result<(), Refusal> {
        if self.tls.enabled || self.services.iter().any(|service| service.tls.enabled) {
            return Err(Refusal::unsupported(
                "TLS for a part of a gateway: enable it for the whole entry",
            ));
        }
        Protocol::normalize(&mut self.protocol)?;
        let protocol = self.protocol();
        protocol.name().clone_into(&mut self.protocol);
        refuse_if(self.services.is_empty(), "No service declared")?;
        refuse_if(
            self.services.len() > 1 && !protocol.is_http(),
            "A listener for tcp can have only one service",
        )?;
        let (mut names, mut hosts) = (BTreeSet::new(), BTreeSet::new());
        for (place, service) in self.services.iter().enumerate() {
            let name = &service.name;
            check_linked_name(place, name)?;
            let is_new = names.insert(name.to_ascii_lowercase());
            refuse_if(!is_new, format_args!("Service {name:?} is declared more than once"))?;
            if !protocol.is_http() {
                refuse_if(!service.hosts.is_empty(), "A listener for tcp can have no Hosts")?;
            } else if service.hosts.is_empty() {
                let problem = format_args!("Service {name:?} needs Hosts: it is no name for DNS");
                refuse_if(!is_dns_name(name), problem)?;
            }
            for host in &service.hosts {
                check_host(host)?;
                let is_new = hosts.insert(host.to_ascii_lowercase());
                refuse_if(!is_new, format_args!("Host {host:?} is declared more than once"))?;
            }
        }
        Ok(())
    }
}

fn check_host(host: &str) -> Result<(), Refusal> {
    let name = host_name(host);
    refuse_if(
        host != WILDCARD && !is_dns_name(name.strip_prefix("*.").unwrap_or(name)),
        format_args!("Host {host:?} is not valid: use *, NAME or *.NAME, with an optional :PORT"),
    )
}

impl TerminatingGateway {
    pub(crate) fn normalize(&mut self) -> Result<(), Refusal> {
        check_service_name("Name", &self.name)?;
        check_count("services", self.services.len(), TERMINATED_SERVICES_MAX)?;
        let mut names = BTreeSet::new();
        for (place, service) in self.services.iter().enumerate() {
            let name = &service.name;
            check_linked_name(place, name)?;
            let problem = match names.insert(name.to_ascii_lowercase()) {
                true => service.problem(),
                false => Some("is declared more than once"),
            };
            if let Some(problem) = problem {
                return Err(Refusal::failed(format!("Service {name:?} {problem}")));
            }
        }
        check_meta(&self.meta)
    }
}

impl LinkedService {
    fn problem(&self) -> Option<&'static str> {
        let Self { name, ca_file, cert_file, key_file, sni, .. } = self;
        let is_file_name =
            |file: &String| file.len() <= FILE_NAME_BYTES_MAX && !file.contains(char::is_control);
        if !is_dns_name(name) {
            Some("needs a name that is valid in DNS, because callers send it in TLS")
        } else if cert_file.is_empty() != key_file.is_empty() {
            Some("needs both CertFile and KeyFile, or neither")
        } else if ca_file.is_empty() && !(cert_file.is_empty() && sni.is_empty()) {
            Some("needs a CAFile to verify its instances")
        } else if !sni.is_empty() && !is_dns_name(sni) {
            Some("has an SNI that is no host name")
        } else if ![ca_file, cert_file, key_file].into_iter().all(is_file_name) {
            Some("has an invalid file name")
        } else {
            None
        }
    }
}
