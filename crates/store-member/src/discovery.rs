//! Discovery of the initial members, through DNS (`srv`) or another etcd cluster. For that, this
//! module has etcd's v3 discovery protocol: each member registers its peer URLs there, and waits
//! until as many as the new cluster needs have done so.
//!
//! ```text
//!   /_etcd/registry/TOKEN/_config/size    the number of members, written by the operator
//!   /_etcd/registry/TOKEN/members/ID      name=url,name=url of a member
//! ```
//!
//! The members that registered first form the cluster.

mod srv;

use std::ops::ControlFlow;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb::{
    PutRequest, RangeRequest, WatchCreateRequest, WatchResponse,
};
use quorate_api::proto::mvccpb::KeyValue;
use quorate_etcd_client::{Client, ClientConfig, ClientError, Endpoint};
use thiserror::Error;

use crate::config::{Discovery, RegistryDiscovery, ServerConfig};
pub use srv::DnsError;
pub(crate) use srv::reverse_names;

/// The prefix of all keys.
const REGISTRY: &str = "/_etcd/registry";
/// Maximum number of members in a cluster.
const SIZE_MAX: usize = 64;

/// Why the initial members are unknown. Each text is one line that names the remedy.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DiscoveryError {
    /// The discovery cluster does not answer, or refuses.
    #[error("--discovery-endpoints: {0}")]
    Client(#[from] ClientError),
    /// The SRV records are unavailable.
    #[error("--discovery-srv: {0}")]
    Dns(#[from] DnsError),
    /// The size of the cluster is unknown.
    #[error(
        "--discovery-token: the discovery cluster has no valid size for this token: write the \
         number of members to {key} first"
    )]
    Size { key: String },
    /// Enough other members have registered.
    #[error(
        "--discovery-token: {size} other members have registered with this token, so the cluster is \
         full: join it with --initial-cluster-state existing"
    )]
    Full { size: usize },
    /// The runtime cannot be started.
    #[error("cannot start: {0}")]
    System(#[from] std::io::Error),
}

/// Registers a member, and waits for the others. Returns a value for `--initial-cluster`.
///
/// # Errors
/// See [`DiscoveryError`].
pub fn discover(config: &ServerConfig, discovery: &Discovery) -> Result<String, DiscoveryError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        match discovery {
            Discovery::Registry(registry) => register(config, registry).await,
            Discovery::Dns(dns) => Ok(srv::members(config, dns).await?),
        }
    })
}

async fn register(
    config: &ServerConfig,
    discovery: &RegistryDiscovery,
) -> Result<String, DiscoveryError> {
    let endpoint = |text: &String| Endpoint::parse(text, discovery.prefers_tls);
    let endpoints = discovery.endpoints.iter().map(endpoint).collect::<Result<Vec<_>, _>>()?;
    let client = Client::new(ClientConfig::default(), endpoints, &discovery.tls)?;
    let registry = Registry { client, prefix: format!("{REGISTRY}/{}", discovery.token) };
    let size = registry.size().await?;
    let own_key = format!("{}/members/{:x}", registry.prefix, config.member.0);
    let (members, _) = registry.members().await?;
    if members.len() >= size && !members.iter().any(|member| member.key == own_key) {
        return Err(DiscoveryError::Full { size });
    }
    let urls = config.peer_urls(config.member);
    let urls: Vec<_> = urls.iter().map(|url| format!("{}={url}", config.name)).collect();
    let (key, value) = (own_key.clone().into(), urls.join(",").into());
    registry.client.put(PutRequest { key, value, ..PutRequest::default() }).await?;
    tracing::info!(size, "registered this member for discovery; waiting for the others");
    loop {
        let (mut members, revision) = registry.members().await?;
        if members.len() >= size {
            members.truncate(size);
            if !members.iter().any(|member| member.key == own_key) {
                return Err(DiscoveryError::Full { size });
            }
            let values = members.iter().map(|member| String::from_utf8_lossy(&member.value));
            return Ok(values.collect::<Vec<_>>().join(","));
        }
        registry.wait_for_change(revision).await?;
    }
}

/// The keys of one token.
struct Registry {
    client: Client,
    prefix: String,
}

impl Registry {
    /// The number of members that the cluster needs.
    async fn size(&self) -> Result<usize, DiscoveryError> {
        let key = format!("{}/_config/size", self.prefix);
        let request = RangeRequest { key: key.clone().into(), ..RangeRequest::default() };
        let found = self.client.range(&request).await?.kvs;
        let text = found.first().and_then(|kv| std::str::from_utf8(&kv.value).ok());
        let size = text.and_then(|text| text.trim().parse().ok());
        size.filter(|size| (1..=SIZE_MAX).contains(size)).ok_or(DiscoveryError::Size { key })
    }

    /// The registered members, the first one first, and the revision of the list.
    async fn members(&self) -> Result<(Vec<KeyValue>, i64), DiscoveryError> {
        let (key, range_end) = self.member_range();
        let request = RangeRequest { key, range_end, ..RangeRequest::default() };
        let response = self.client.range(&request).await?;
        let mut members = response.kvs;
        members.sort_by_key(|member| member.create_revision);
        Ok((members, response.header.map_or(0, |header| header.revision)))
    }

    /// Waits until a member registers after this revision.
    async fn wait_for_change(&self, revision: i64) -> Result<(), DiscoveryError> {
        let (key, range_end) = self.member_range();
        let start_revision = revision + 1;
        let create =
            WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
        let until_event = |response: &WatchResponse| match response.events.is_empty() {
            true => Ok(ControlFlow::Continue(())),
            false => Ok(ControlFlow::Break(())),
        };
        Ok(self.client.watch(create, until_event).await?)
    }

    /// The range of all keys below `members/`; `0` follows `/`.
    fn member_range(&self) -> (Bytes, Bytes) {
        let members = format!("{}/members", self.prefix);
        (format!("{members}/").into(), format!("{members}0").into())
    }
}
