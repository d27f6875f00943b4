//! The state that all requests of one member share.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_service::Site;
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::acl::tokens;
use crate::agent::{Agent, Synchronizer};
use crate::refusal::Refusal;
use crate::settings::{Settings, Source};
use crate::store::Store;
use crate::work::Workers;

/// Interval at which expired tokens are removed.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);

/// Consul's API on one member.
pub struct Consul {
    pub(crate) store: Store,
    pub(crate) site: Site,
    pub(crate) mirror: Option<String>,
    pub(crate) sources: Vec<Source>,
    pub(crate) settings: Settings,
    pub(crate) agent: Arc<Agent>,
    /// The token of requests without one, and of DNS.
    pub(crate) default_token: Mutex<String>,
    /// A snapshot is held in memory, so only one is saved or restored at a time.
    pub(crate) snapshots: Semaphore,
    pub(crate) workers: Workers,
    pub(crate) dns_connections: Arc<Semaphore>,
    pub(crate) stopping: watch::Sender<bool>,
}

impl Consul {
    /// Keeps the catalog in step with the agent's registrations. Never ends.
    pub async fn run(self: Arc<Self>) {
        let Self { agent, store, settings, mirror, .. } = &*self;
        let synchronizer = Synchronizer { agent, store, settings, mirror: mirror.as_deref() };
        tokio::join!(synchronizer.run(), self.expire_tokens());
    }

    async fn expire_tokens(&self) {
        loop {
            sleep(EXPIRY_INTERVAL).await;
            if let Err(error) = tokens::remove_expired(&self.store, &self.workers).await {
                tracing::debug!(%error, "cannot remove expired tokens");
            }
        }
    }

    /// Reads the services and checks in the configuration files again. Logs the result.
    pub async fn reload(self: &Arc<Self>) {
        match self.reload_files().await {
            Ok(()) => tracing::info!("reloaded services and checks"),
            Err(error) => {
                tracing::error!(%error, "cannot reload services and checks; they stay as they are");
            }
        }
    }

    pub(crate) async fn reload_files(&self) -> Result<(), Refusal> {
        let sources = self.sources.clone();
        let loaded = spawn_blocking(move || Settings::load(&sources)).await;
        let settings = loaded.map_err(Refusal::failed)?.map_err(Refusal::failed)?;
        self.agent.change(move |all| settings.add_to(all).map_err(Refusal::failed)).await?;
        self.agent.wait_for_catalog(&self.store).await;
        Ok(())
    }

    /// Answers all blocking queries now, so that their clients can move to another member.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }

    pub(crate) fn node_name(&self) -> &str {
        &self.settings.node_name
    }
}
