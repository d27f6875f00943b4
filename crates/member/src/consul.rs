//! Starts Consul's API on a member.

use std::sync::Arc;
use std::time::Duration;

use quorate_api::etcd::Backend;
use quorate_api::http::Site;
use quorate_consul::{Consul, DnsPort, Host, Prepared, maintain};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use super::StartError;
use super::connections::ConnectionLimit;
use super::ports::KeptPorts;
use crate::config::{ServerConfig, Url};

/// A node is critical after this many election timeouts without an answer to the leader. That ends
/// its sessions, so a restart or a short pause must fit into it.
const SILENCE_TIMEOUTS_MAX: u64 = 5;

/// The settings and DNS ports of the API, if it is on.
pub(super) struct ConsulApi(Option<(Prepared, Vec<DnsPort>)>);

impl ConsulApi {
    /// Reads the settings and binds the ports. Writes nothing.
    pub(super) async fn prepare(
        config: &ServerConfig,
        kept: &mut KeptPorts,
    ) -> Result<Self, StartError> {
        let Some(options) = &config.consul else { return Ok(Self(None)) };
        let prepared = Prepared::load(&options.sources, &config.data_directory)?;
        Ok(Self(Some((prepared, kept.bind_dns(&options.dns_addresses).await?))))
    }

    /// Starts its tasks. The leader's duties run also while the API is off on this member.
    pub(super) fn start(
        self,
        config: &ServerConfig,
        backend: Backend,
        site: &Site,
        limit: &mut ConnectionLimit,
        tasks: &mut JoinSet<()>,
    ) -> Option<Arc<Consul>> {
        let silence_max = Duration::from_millis(config.election_timeout_ms * SILENCE_TIMEOUTS_MAX);
        tasks.spawn(maintain(backend.clone(), silence_max));
        let ((prepared, ports), options) = self.0.zip(config.consul.as_ref())?;
        let urls =
            config.peer_urls(config.member).into_iter().chain(config.listen_peer_urls.clone());
        let address =
            urls.filter(|url| url.socket_path().is_none()).find_map(|url| reachable_host(&url));
        let node = (config.name.clone(), address.unwrap_or_else(|| "127.0.0.1".to_owned()));
        let consul = prepared.with_check_descriptors(limit.set_aside_for_checks()).start(Host {
            backend,
            site: site.clone(),
            node,
            mirror: options.kv_prefix.clone(),
        });
        tasks.spawn(Arc::clone(&consul).run());
        tasks.spawn(reload_on_hangup(Arc::clone(&consul)));
        for port in ports {
            tasks.spawn(port.serve(Arc::clone(&consul)));
        }
        tracing::info!(http = Url::list(&options.http_urls), dns = ?options.dns_addresses, "serving Consul's API");
        Some(consul)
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
