//! Binds the ports and Unix sockets of a member, and sets up TLS for the URLs that need it.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_consul::DnsPort;
use quorate_net::socket::{Guests, Listener};
use quorate_net::tls::{TlsClient, TlsServer, with_own_certificate};
use quorate_net::transport::PeerListener;

use super::StartError;
use super::clients::{ClientListener, Traffic};
use super::connections::Security;
use crate::config::{PeerCheck, ServerConfig, TlsOptions, TlsSide, Url};
use crate::resolver::SystemResolver;

/// Keeps the ports for clients open between two runs of the member. Connections and DNS queries wait
/// in the system's queues meanwhile, as they do while a member starts.
#[derive(Default)]
pub(super) struct KeptPorts {
    clients: Vec<(Url, Listener)>,
    dns: Vec<DnsPort>,
}

impl KeptPorts {
    pub(super) fn close(&mut self) {
        *self = Self::default();
    }

    /// Runs a repair, and closes the ports if it takes longer than `limit`.
    pub(super) async fn during<T>(
        &mut self,
        limit: Duration,
        repair: impl Future<Output = T>,
    ) -> T {
        let mut repair = pin!(repair);
        if let Ok(result) = tokio::time::timeout(limit, &mut repair).await {
            return result;
        }
        self.close();
        repair.await
    }

    /// Returns a listener for this URL, from `earlier` if that has one, and keeps its port.
    async fn bind(
        &mut self,
        earlier: &mut Vec<(Url, Listener)>,
        url: &Url,
    ) -> Result<Listener, StartError> {
        let kept = match earlier.iter().position(|(known, _)| known == url) {
            Some(position) => earlier.remove(position).1,
            None => bind(url).await?,
        };
        let listener = kept.try_clone()?;
        self.clients.push((url.clone(), kept));
        Ok(listener)
    }

    /// Returns the ports for DNS, and keeps them. Each call must have the same addresses.
    pub(super) async fn bind_dns(
        &mut self,
        addresses: &[SocketAddr],
    ) -> Result<Vec<DnsPort>, StartError> {
        for &address in &addresses[self.dns.len()..] {
            let port = DnsPort::bind(address).await;
            self.dns.push(port.map_err(|error| StartError::ListenDns { address, error })?);
        }
        Ok(self.dns.iter().map(DnsPort::try_clone).collect::<Result<_, _>>()?)
    }
}

/// Bound ports, not yet with TLS.
pub(super) struct Bound {
    peers: Vec<(Url, Listener)>,
    clients: Vec<ClientPort>,
}

/// A port for clients. As in etcd, one port serves two URLs that differ only in http and https.
struct ClientPort {
    /// The https URL if there are both.
    url: Url,
    traffic: Traffic,
    listener: Listener,
    /// Whether there is an http URL.
    plain: bool,
}

/// Ports that are ready to be served, and the TLS client for connections to peers.
pub(super) struct Ports {
    pub(super) peers: Vec<PeerListener>,
    pub(super) clients: Vec<ClientListener>,
    pub(super) tls: Option<TlsClient>,
}

impl Bound {
    pub(super) async fn bind(
        config: &ServerConfig,
        kept: &mut KeptPorts,
    ) -> Result<Self, StartError> {
        let mut earlier = std::mem::take(&mut kept.clients);
        let mut peers = Vec::new();
        for url in &config.listen_peer_urls {
            peers.push((url.clone(), bind(url).await?));
        }
        let traffic =
            if config.http.listen_urls.is_empty() { Traffic::Both } else { Traffic::Grpc };
        let mut clients: Vec<ClientPort> = Vec::new();
        let consul_urls = config.consul.iter().flat_map(|it| it.http_urls.clone()).collect();
        for (urls, traffic) in [
            (&config.listen_client_urls, traffic),
            (&config.http.listen_urls, Traffic::Http),
            (&config.http.metrics_urls, Traffic::Metrics),
            (&consul_urls, Traffic::Consul),
        ] {
            for url in urls {
                let twin = clients.iter_mut().find(|port| port.is_twin(url, traffic));
                if let Some(port) = twin {
                    port.plain |= !url.is_secure();
                    port.url = if url.is_secure() { url.clone() } else { port.url.clone() };
                    continue;
                }
                let listener = match traffic {
                    // A health check should fail at once.
                    Traffic::Metrics => bind(url).await?,
                    _ => kept.bind(&mut earlier, url).await?,
                };
                let plain = !url.is_secure();
                clients.push(ClientPort { url: url.clone(), traffic, listener, plain });
            }
        }
        Ok(Self { peers, clients })
    }

    /// Reads the certificates, and creates self-signed ones if requested.
    pub(super) fn secure(
        self,
        config: &ServerConfig,
        guests: Option<&Guests>,
    ) -> Result<Ports, StartError> {
        let rules = config.consul_links.as_ref().filter(|links| links.protects_peers());
        let own = |options: &TlsOptions, urls: &[Url]| {
            with_own_certificate(options, &config.data_directory, urls)
        };
        let client_urls: Vec<Url> = self.clients.iter().map(|port| port.url.clone()).collect();
        let client_tls = server_tls(&own(&config.client_tls, &client_urls)?, &client_urls)?;
        let peer_urls: Vec<Url> = self.peers.iter().map(|(url, _)| url.clone()).collect();
        let peer_options = own(&config.peer_tls, &peer_urls)?;
        let peer_tls = server_tls(&peer_options, &peer_urls)?;
        let peer_tls = peer_tls.map(|tls| match config.peer_check() {
            PeerCheck::Skipped => tls,
            PeerCheck::Host => tls.checking_hosts(Arc::new(SystemResolver)),
            PeerCheck::Identity => tls.verifying_identity(true),
        });
        let (peer_tls, to_peers) = match rules {
            Some(links) => (
                peer_tls.map(|tls| links.for_peers(tls)),
                TlsClient::expecting(&peer_options, links.security.peer_names()),
            ),
            None => (peer_tls, TlsClient::open(&peer_options)),
        };
        let mut reached = config.members.keys().flat_map(|&member| config.peer_urls(member));
        let to_secure = reached.any(|url| url.is_secure());
        // Peers with https URLs may be added later, so invalid certificates matter only then.
        let tls = if to_secure { Some(to_peers?) } else { to_peers.ok() };
        let names_users = config.client_tls.client_cert_auth;
        let clients = self.clients.into_iter().map(|port| {
            let ClientPort { url, traffic, listener, plain } = port;
            let tls = client_tls.clone().filter(|_| url.is_secure());
            ClientListener { listener, traffic, security: Security { tls, plain, names_users } }
        });
        let peers = self.peers.into_iter().map(|(url, listener)| {
            let tls = peer_tls.clone().filter(|_| url.is_secure());
            let listener = match guests {
                Some(guests) => listener.with_guests(guests.clone()),
                None => listener,
            };
            PeerListener { listener, tls }
        });
        Ok(Ports { peers: peers.collect(), clients: clients.collect(), tls })
    }
}

impl ClientPort {
    fn is_twin(&self, url: &Url, traffic: Traffic) -> bool {
        let same_address = self.url.bind_address() == url.bind_address();
        self.traffic == traffic && same_address && self.url.shares_port(url)
    }
}

pub(super) async fn bind(url: &Url) -> Result<Listener, StartError> {
    let failed = |error| StartError::Listen { url: url.clone(), error };
    let listener = Listener::bind(url).await.map_err(failed)?;
    if url.port() == 0 && url.socket_path().is_none() {
        let address = listener.address().map_err(failed)?;
        tracing::info!(%url, %address, "listening on a port chosen by the system");
    }
    Ok(listener)
}

/// TLS for the ports with https URLs. `None` if there are none.
fn server_tls(options: &TlsOptions, urls: &[Url]) -> Result<Option<TlsServer>, StartError> {
    if urls.iter().any(Url::is_secure) {
        return Ok(Some(TlsServer::open(options)?));
    }
    if options.has_certificate() || options.client_cert_auth || options.trusted_ca_file.is_some() {
        let flag = options.side.cert_flag();
        match options.side {
            TlsSide::Client => tracing::warn!(
                flag,
                "clients connect without TLS: none of the listen URLs is https, so the \
                 certificates are not used, and no client needs one"
            ),
            TlsSide::Peer => tracing::warn!(
                flag,
                "other members connect without TLS: --listen-peer-urls has no https URL, so the \
                 certificates are used only to connect to other members"
            ),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use testkit_core::{PATIENCE, free_port};

    use super::*;

    #[tokio::test]
    async fn only_a_long_repair_closes_the_ports() {
        let (mut ports, url) = (KeptPorts::default(), Url::new("127.0.0.1", free_port()));
        let address = ports.bind(&mut Vec::new(), &url).await.unwrap().address().unwrap();
        let is_open = || std::net::TcpStream::connect(address.to_string()).is_ok();
        ports.during(Duration::MAX, tokio::task::yield_now()).await;
        assert!(is_open());
        let until_closed = async {
            while is_open() {
                tokio::task::yield_now().await;
            }
        };
        let closed = ports.during(Duration::ZERO, until_closed);
        tokio::time::timeout(PATIENCE, closed).await.expect("the port closes");
    }
}
