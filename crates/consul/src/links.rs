//! The network of `consul agent`: where it finds servers, and how it protects its links to them.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_consul_link::Protection;
use quorate_net::rate_limit::RateLimit;
use quorate_net::socket::Gate;
use quorate_net::tls::{TlsError, TlsServer};
use quorate_net::url::Url;
use quorate_store_group::runtime::StopReason;
use tokio::net::lookup_host;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::settings::{Network, Security, Settings};

/// A name that takes longer to resolve is left for the next attempt.
const RESOLUTION_MAX: Duration = Duration::from_secs(5);
/// Addresses of one name that are tried.
const ADDRESSES_MAX: usize = 64;

/// What a server remembers from one run of its member to the next.
#[derive(Default)]
pub(crate) struct Presence {
    /// A leader has confirmed its membership since it last looked for a cluster.
    pub(crate) has_served: AtomicBool,
    /// A client has asked it to leave.
    pub(crate) has_left: AtomicBool,
    /// It must not found another.
    pub(crate) has_cluster: AtomicBool,
    /// Some member has not changed over to `encrypt` yet.
    pub(crate) admits_plain_peers: Arc<AtomicBool>,
}

/// The addresses and the protection of `consul agent`. Cheap to clone.
#[derive(Clone)]
#[non_exhaustive]
pub struct Links {
    /// Its addresses.
    pub network: Network,
    /// Its certificates and keys.
    pub security: Security,
    /// Whether this server joins again after its removal. Autopilot removes no other.
    pub returns: bool,
    /// Its `--initial-cluster-token`.
    pub cluster_token: String,
    pub(crate) protection: Protection,
    pub(crate) presence: Arc<Presence>,
}

/// Shows no field, because some hold keys.
impl std::fmt::Debug for Links {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Links").finish_non_exhaustive()
    }
}

impl Links {
    /// Replaces the addresses to join.
    pub fn join_only(&mut self, servers: &[Url]) {
        self.network.seeds = servers.iter().map(|url| Url::new(url.host(), url.port())).collect();
    }

    /// Reads the certificates. For `encrypt`, writes one to the data directory.
    ///
    /// # Errors
    /// A certificate cannot be used.
    pub fn new(
        settings: &Settings,
        network: Network,
        security: Security,
    ) -> Result<Self, TlsError> {
        let protection = security.protection(settings)?;
        let cluster_token = settings.datacenter.clone();
        Ok(Self {
            network,
            security,
            returns: true,
            cluster_token,
            protection,
            presence: Arc::default(),
        })
    }

    /// Where the other members reach this server.
    pub fn own_url(&self) -> Url {
        self.peer_url(self.network.advertised)
    }

    /// Whether this server advertises the address of this URL.
    pub(crate) fn is_at(&self, url: &Url) -> bool {
        let own = self.own_url();
        (own.host(), own.port()) == (url.host(), url.port())
    }

    /// The URL of a port for members.
    pub fn peer_url(&self, address: SocketAddr) -> Url {
        let scheme = if self.protects_peers() { "https" } else { "http" };
        Url::parse(&format!("{scheme}://{address}")).expect("an address makes a URL")
    }

    /// Whether Consul's settings ask for TLS between members.
    pub fn protects_peers(&self) -> bool {
        !matches!(self.protection, Protection::Plain)
    }

    /// Applies Consul's rules to the port for members.
    pub fn for_peers(&self, tls: TlsServer) -> TlsServer {
        tls.with_members_name(&self.security.server_name)
            .admitting_plain_while(Arc::clone(&self.presence.admits_plain_peers))
    }

    /// Applies `serf_lan_allowed_cidrs` to the port for members.
    pub fn gate(&self) -> Arc<dyn Gate> {
        Arc::new(AllowedNetworks { network: self.network.clone(), warnings: RateLimit::default() })
    }

    /// Notes the URLs of all members. A cluster that changes over to `encrypt` keeps accepting plain
    /// connections until all are secure.
    pub fn note_peer_urls<'a>(&self, mut urls: impl Iterator<Item = &'a Url>) {
        let admits = self.security.relies_on_key() && urls.any(|url| !url.is_secure());
        self.presence.admits_plain_peers.store(admits, Ordering::Relaxed);
    }

    /// Keeps this server from founding a cluster, because it has one.
    pub fn never_found(&self) {
        self.presence.has_cluster.store(true, Ordering::Relaxed);
    }

    /// Whether a server whose member has stopped for this reason should look for its cluster again.
    /// It stays out if it was asked to leave, or saw an operator remove it.
    pub fn should_return(&self, reason: &StopReason) -> bool {
        let Presence { has_served, has_left, .. } = &*self.presence;
        let was_away = match reason {
            StopReason::Disowned => true,
            StopReason::Removed => !has_served.load(Ordering::Relaxed),
            _ => false,
        };
        self.returns && was_away && !has_left.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
struct AllowedNetworks {
    network: Network,
    warnings: RateLimit,
}

impl Gate for AllowedNetworks {
    fn admits(&self, address: IpAddr) -> bool {
        let is_admitted = self.network.admits(address);
        if !is_admitted && let Some(unreported) = self.warnings.report() {
            tracing::warn!(%address, unreported, "rejected a peer outside serf_lan_allowed_cidrs");
        }
        is_admitted
    }
}

/// The URLs among these texts.
pub(crate) fn urls<'a>(texts: impl IntoIterator<Item = &'a String>) -> Vec<Url> {
    texts.into_iter().filter_map(|text| Url::parse(text).ok()).collect()
}

/// All addresses of these hosts, and the hosts that have none.
pub(crate) async fn resolve(seeds: Vec<Url>) -> (BTreeSet<Url>, Vec<Url>) {
    let mut lookups = JoinSet::new();
    for seed in seeds {
        lookups.spawn(async move {
            let found =
                timeout(RESOLUTION_MAX, lookup_host((seed.host().to_owned(), seed.port()))).await;
            (Vec::from_iter(found.into_iter().flatten().flatten().take(ADDRESSES_MAX)), seed)
        });
    }
    let (mut addresses, mut unknown) = (BTreeSet::new(), Vec::new());
    for (found, seed) in lookups.join_all().await {
        unknown.extend(found.is_empty().then_some(seed));
        addresses.extend(found.iter().map(|it| Url::new(it.ip().to_string(), it.port())));
    }
    (addresses, unknown)
}
