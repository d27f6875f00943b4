//! The flags for discovery of the initial members.

use quorate_net::tls::ClientTlsOptions;

use super::super::flags::Flags;
use super::error::ConfigError;

const ENDPOINTS: &str = "discovery-endpoints";
const TOKEN: &str = "discovery-token";
const DOMAIN: &str = "discovery-srv";

/// How the initial members of a cluster find each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discovery {
    /// Through another etcd cluster.
    Registry(RegistryDiscovery),
    /// Through SRV records.
    Dns(DnsDiscovery),
}

/// The cluster in which the members register.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryDiscovery {
    /// Its members: `--discovery-endpoints`.
    pub endpoints: Vec<String>,
    /// Names the new cluster there: `--discovery-token`.
    pub token: String,
    /// Whether endpoints without a scheme use TLS: `--discovery-insecure-transport=false`.
    pub prefers_tls: bool,
    /// Certificates for endpoints with TLS.
    pub tls: ClientTlsOptions,
}

/// The SRV records of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsDiscovery {
    /// Their domain: `--discovery-srv`.
    pub domain: String,
    /// A suffix of the service's name, or empty: `--discovery-srv-name`.
    pub service: String,
}

impl Discovery {
    /// `None` if the flags do not ask for discovery.
    pub(super) fn from_flags(flags: &Flags) -> Result<Option<Self>, ConfigError> {
        let (endpoints, token) = (flags.list(ENDPOINTS, &[',']), flags.value(TOKEN).to_owned());
        if endpoints.is_empty() != token.is_empty() {
            return Err(ConfigError::DiscoveryHalf);
        }
        let domain = flags.value(DOMAIN).to_owned();
        let has_cluster = !flags.value("initial-cluster").is_empty();
        let ways = [!endpoints.is_empty(), !domain.is_empty(), has_cluster];
        if ways.into_iter().filter(|&is_set| is_set).count() > 1 {
            return Err(ConfigError::DiscoveryAndCluster);
        }
        if !domain.is_empty() {
            let service = flags.value("discovery-srv-name").to_owned();
            return Ok(Some(Self::Dns(DnsDiscovery { domain, service })));
        }
        if endpoints.is_empty() {
            return Ok(None);
        }
        let file = |flag| flags.text(flag).filter(|path| !path.is_empty()).map(Into::into);
        let (cert, key) = ("discovery-cert", "discovery-key");
        for (given, missing) in [(cert, key), (key, cert)] {
            if !flags.value(given).is_empty() && flags.value(missing).is_empty() {
                return Err(ConfigError::TlsPair { given, missing });
            }
        }
        let tls = ClientTlsOptions {
            trusted_ca_file: file("discovery-cacert"),
            certificate: file(cert).zip(file(key)),
            takes_any: flags.is_on("discovery-insecure-skip-tls-verify"),
        };
        let prefers_tls = !flags.is_on("discovery-insecure-transport");
        Ok(Some(Self::Registry(RegistryDiscovery { endpoints, token, prefers_tls, tls })))
    }
}

impl Flags {
    /// These flags with the members that discovery found.
    #[must_use]
    pub fn with_discovered(&self, members: String) -> Self {
        let mut flags = self.clone();
        let token = std::mem::take(flags.text_mut(TOKEN));
        if !token.is_empty() {
            *flags.text_mut("initial-cluster-token") = token;
        }
        flags.text_mut(ENDPOINTS).clear();
        flags.text_mut(DOMAIN).clear();
        *flags.text_mut("initial-cluster") = members;
        flags
    }
}
