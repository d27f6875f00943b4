//! Follows one service of this agent, as `/v1/agent/service/ID` shows it: a proxy with its defaults.

mod content_hash;

use std::sync::Arc;
use std::time::Duration;

use quorate_consul_agent::Holdings;
use quorate_consul_catalog::definitions::ServiceDefinition;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_mesh::Defaults;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use self::content_hash::content_hash;
use crate::consul::Consul;
use crate::endpoints::catalog::defaults::with_defaults;
use crate::endpoints::catalog::render;
use crate::following::{Followed, Known};

/// How long an answer waits for defaults that the agent has never had. Registrations need no server.
const DEFAULTS_PATIENCE: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Where the defaults of the last answer came from.
enum DefaultsSource {
    /// The service is no proxy.
    Unneeded,
    Followed {
        feed: Followed<Known>,
        last: Arc<Defaults>,
    },
    /// The servers are down, or the token may not read the destination.
    Missing {
        retry_at: Instant,
    },
}

/// Works on any thread, and checks no rights.
pub(crate) struct LocalService {
    consul: Arc<Consul>,
    id: String,
    /// Reads the defaults.
    token: String,
    defaults: DefaultsSource,
    registrations: watch::Receiver<Arc<Holdings>>,
    /// The definition at the last read.
    seen: Option<Arc<ServiceDefinition>>,
}

impl LocalService {
    pub(crate) fn follow(consul: &Arc<Consul>, id: &str, token: &str) -> Self {
        Self {
            consul: Arc::clone(consul),
            id: id.to_owned(),
            token: token.to_owned(),
            defaults: DefaultsSource::Unneeded,
            registrations: consul.agent.changes(),
            seen: None,
        }
    }

    /// Fails with status 404 if the agent has no such service.
    pub(crate) fn definition(&mut self) -> Result<Arc<ServiceDefinition>, Refusal> {
        self.seen = self.registrations.borrow().services.get(&self.id).cloned();
        self.seen
            .clone()
            .ok_or_else(|| Refusal::missing(format!("unknown service ID: {}", self.id)))
    }

    /// The current answer.
    pub(crate) async fn latest(&mut self) -> Result<Value, Refusal> {
        // The defaults of a deregistered proxy must not keep waking `changed`.
        let definition =
            self.definition().inspect_err(|_| self.defaults = DefaultsSource::Unneeded)?;
        let mut service = definition.to_service("");
        let own_name = definition.gateway_kind().map(|_| definition.name.as_str());
        let destination = definition.destinations().next().or(own_name);
        if let Some(defaults) = self.defaults_of(destination).await {
            service = with_defaults(&service, &defaults).unwrap_or(service);
        }
        let mut value = render::local_service(&service, &self.consul.settings().datacenter);
        value["ContentHash"] = content_hash(&value).into();
        Ok(value)
    }

    /// The defaults of the last answer. Fails if it had to do without them. A running proxy would replace its
    /// listeners, and then again when the defaults arrive.
    pub(crate) fn require_defaults(&self) -> Result<Option<&Defaults>, Refusal> {
        match &self.defaults {
            DefaultsSource::Missing { .. } => Err(Refusal::failed(
                "No server has sent the proxy's defaults: check that the servers have a leader",
            )),
            DefaultsSource::Followed { last, .. } => Ok(Some(last)),
            DefaultsSource::Unneeded => Ok(None),
        }
    }

    async fn defaults_of(&mut self, destination: Option<&str>) -> Option<Arc<Defaults>> {
        let Some(destination) = destination else {
            self.defaults = DefaultsSource::Unneeded;
            return None;
        };
        self.defaults = DefaultsSource::Missing { retry_at: Instant::now() + RETRY_PAUSE };
        let follow = self.consul.follow_defaults(destination, &self.token);
        let mut followed = timeout(DEFAULTS_PATIENCE, follow).await.ok()?.ok()?;
        let defaults = followed.latest().ok()?.decode::<Defaults>().ok()?;
        self.defaults = DefaultsSource::Followed { feed: followed, last: Arc::clone(&defaults) };
        Some(defaults)
    }

    /// Waits until the answer may have changed. Can be cancelled.
    pub(crate) async fn changed(&mut self) {
        let Self { id, registrations, seen, defaults, .. } = self;
        let new_defaults = async {
            match defaults {
                DefaultsSource::Unneeded => std::future::pending().await,
                DefaultsSource::Followed { feed, .. } => feed.changed().await,
                DefaultsSource::Missing { retry_at } => sleep_until(*retry_at).await,
            }
        };
        tokio::select! {
            _ = registrations.wait_for(|all| all.services.get(id) != seen.as_ref()) => {}
            () = new_defaults => {}
        }
    }
}
