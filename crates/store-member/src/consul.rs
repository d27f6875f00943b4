//! Starts Consul's API on a member.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use quorate_api::etcd::Backend;
use quorate_api::http::Site;
use quorate_consul::{Arrivals, Consul, DnsPort, GrpcListener, Host, Links, Prepared, maintain};
use quorate_net::socket::{Gate, Guests, Listener, Socket};
use quorate_net::threads::Spawner;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::connections::ConnectionLimit;
use super::ports::{self, KeptPorts};
use super::{Run, StartError, consul_grpc};
use crate::config::{ServerConfig, Url};

/// A node is critical after this many election timeouts without an answer to the leader. That ends
/// its sessions, so a restart or a short pause must fit into it.
const SILENCE_TIMEOUTS_MAX: u64 = 5;

/// Links that may wait to be served, for example while the member opens its data.
const LINKS_WAITING_MAX: usize = 1024;
/// Pause after a failed accept, which usually means that no descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The ports at which a server of `consul agent` takes agents and new servers.
pub(super) struct Doors {
    sender: mpsc::Sender<std::net::TcpStream>,
    arrivals: Arrivals,
    listeners: Vec<Listener>,
    gate: Arc<dyn Gate>,
}

impl Doors {
    /// Binds the port that addresses to join name.
    pub(super) async fn open(links: &Links) -> Result<Self, StartError> {
        let (sender, sockets) = mpsc::channel(LINKS_WAITING_MAX);
        let (arrivals, gate) = (links.arrivals(sockets)?, links.gate());
        let mut doors = Self { sender, arrivals, listeners: Vec::new(), gate };
        if let Some(address) = links.network.join_address.filter(|it| *it != links.network.bound) {
            // Several servers on one host need only different ports for members.
            if let Err(error) = doors.add(&Url::new(address.ip().to_string(), address.port())).await
            {
                tracing::warn!(%error, "agents must name the port for members to join this server");
            }
        }
        Ok(doors)
    }

    pub(super) async fn add(&mut self, url: &Url) -> Result<(), StartError> {
        self.listeners.push(ports::bind(url).await?);
        Ok(())
    }

    /// Lets a port for peers pass links on.
    pub(super) fn guests(&self) -> Guests {
        Guests::new(quorate_consul_link::FIRST_BYTE, self.sender.clone(), Arc::clone(&self.gate))
    }

    pub(super) fn start(self, tasks: &mut JoinSet<()>) -> Arrivals {
        for listener in self.listeners {
            let sender = self.sender.clone();
            tasks.spawn(async move {
                loop {
                    match listener.accept().await {
                        Ok((Socket::Tcp(stream), _)) => {
                            _ = stream.into_std().map(|it| sender.try_send(it));
                        }
                        _ => tokio::time::sleep(ACCEPT_PAUSE).await,
                    }
                }
            });
        }
        self.arrivals
    }
}

/// The ports of the API besides those for HTTP.
pub(super) struct SidePorts {
    dns: Vec<DnsPort>,
    grpc: Vec<GrpcListener>,
}

/// The settings and ports of the API, if it is on.
pub(super) struct ConsulApi {
    pub(super) api: Option<(Prepared, SidePorts)>,
    pub(super) doors: Option<Doors>,
}

impl ConsulApi {
    /// Reads the settings and binds the ports for DNS and gRPC. Writes nothing.
    pub(super) async fn prepare(
        config: &ServerConfig,
        kept: &mut KeptPorts,
        doors: Option<Doors>,
    ) -> Result<Self, StartError> {
        let Some(options) = &config.consul else { return Ok(Self { api: None, doors: None }) };
        let mut prepared = Prepared::load(&options.sources, &config.data_directory)?
            .with_links(config.consul_links.clone());
        for url in &options.http_urls {
            let restricted =
                url.socket_path().map_or(Ok(()), |path| prepared.restrict_socket(path));
            restricted.map_err(|error| StartError::Listen { url: url.clone(), error })?;
        }
        let dns = kept.bind_dns(&options.dns_addresses).await?;
        let grpc = prepared.open_grpc_ports().await?;
        Ok(Self { api: Some((prepared, SidePorts { dns, grpc })), doors })
    }

    /// Starts its tasks. The leader's duties run also while the API is off on this member.
    pub(super) fn start(
        self,
        Run { config, spawner, .. }: &Run<'_>,
        backend: Backend,
        site: &Site,
        limit: &mut ConnectionLimit,
        tasks: &mut JoinSet<()>,
        servers: &mut JoinSet<()>,
    ) -> Option<Arc<Consul>> {
        let silence_max = Duration::from_millis(config.election_timeout_ms * SILENCE_TIMEOUTS_MAX);
        tasks.spawn(maintain(backend.clone(), silence_max).boxed());
        let ((prepared, ports), options) = self.api.zip(config.consul.as_ref())?;
        let urls =
            config.peer_urls(config.member).into_iter().chain(config.listen_peer_urls.clone());
        let address =
            urls.filter(|url| url.socket_path().is_none()).find_map(|url| reachable_host(&url));
        let node = (config.name.clone(), address.unwrap_or_else(|| "127.0.0.1".to_owned()));
        let prepared = prepared.with_spawner((*spawner).clone());
        let consul = prepared.with_check_descriptors(limit.set_aside_for_checks()).start(Host {
            backend,
            site: site.clone(),
            node,
            mirror: options.kv_prefix.clone(),
        });
        tasks.spawn(Arc::clone(&consul).run().boxed());
        if let Some(doors) = self.doors {
            servers.spawn(
                Arc::clone(&consul).serve_links(doors.start(tasks), limit.permits()).boxed(),
            );
        }
        serve(&consul, config, ports, limit, spawner, tasks);
        Some(consul)
    }
}

/// Serves DNS and gRPC, and follows reloads.
pub(super) fn serve(
    consul: &Arc<Consul>,
    config: &ServerConfig,
    ports: SidePorts,
    limit: &ConnectionLimit,
    spawner: &Spawner,
    tasks: &mut JoinSet<()>,
) {
    tasks.spawn(reload_on_hangup(Arc::clone(consul)).boxed());
    for port in ports.grpc {
        tasks.spawn(
            consul_grpc::serve(Arc::clone(consul), port, limit.clone(), spawner.clone()).boxed(),
        );
    }
    for port in ports.dns {
        tasks.spawn(port.serve(Arc::clone(consul)).boxed());
    }
    if let Some(on_reload) = config.on_consul_reload {
        let mut changes = consul.settings_changes();
        tasks.spawn(async move {
            while changes.changed().await.is_ok() {
                on_reload(&changes.borrow());
            }
        });
    }
    if let Some(options) = &config.consul {
        tracing::info!(http = Url::list(&options.http_urls), dns = ?options.dns_addresses, "serving Consul's API");
    }
}

/// The host of a URL, with `localhost` as an IP address for DNS.
fn reachable_host(url: &Url) -> Option<String> {
    match url.bind_address() {
        Some((ip, _)) => (!ip.is_unspecified()).then(|| ip.to_string()),
        None => Some(url.host().to_owned()),
    }
}

/// Consul's service units reload with this signal.
async fn reload_on_hangup(consul: Arc<Consul>) {
    let Ok(mut hangups) = signal(SignalKind::hangup()) else { return };
    while hangups.recv().await.is_some() {
        consul.reload().await;
    }
}
