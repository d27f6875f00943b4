//! The tasks that run beside the requests.

mod agents;
mod entries;
mod http_as_tcp;
mod moves;
mod own_node;
mod rejections;
mod servers;
mod watches;

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_consul_agent::synchronize;
use quorate_consul_catalog::acl::tokens;
use quorate_consul_catalog::formats::now;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use self::own_node::OwnCatalog;
use crate::authority;
use crate::consul::{Consul, Outage, Role, Server};
use crate::endpoints::catalog::proxies;
use crate::remote::catalog::RemoteCatalog;
use crate::settings::{rejoin_age, texts};

/// Interval at which expired tokens are removed.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// Interval at which `auto_reload_config` reads the files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

impl Consul {
    /// Keeps the catalog in step with the agent's registrations, and runs its watches. Never ends.
    pub async fn run(self: Arc<Self>) {
        let of_role = async {
            match &self.role {
                Role::Server(server) => Box::pin(self.run_server(server)).await,
                Role::Client(client) => {
                    let (catalog, mut left) =
                        (RemoteCatalog { consul: &self, client }, client.has_left.subscribe());
                    let certify = async {
                        Box::pin(self.renew_agent_certificate(client)).await;
                        std::future::pending::<()>().await;
                    };
                    tokio::select! {
                        () = certify => {}
                        () = client.stay_attached(&self) => {}
                        () = synchronize(&self.agent, &catalog) => {}
                        _ = left.wait_for(|&has_left| has_left) => {}
                    }
                }
            }
        };
        tokio::join!(
            of_role,
            watches::run(&self),
            self.following.sweep(),
            self.free_detours(),
            self.reload_when_changed()
        );
    }

    /// Removes the node of an agent without a member from the catalog, and logs the result. Does
    /// nothing on a member.
    pub async fn leave(&self) {
        let Some(client) = self.client() else { return };
        match client.leave().await {
            Ok(()) => tracing::info!("left the cluster"),
            Err(error) => {
                tracing::warn!(%error, "cannot leave the cluster; this node will be marked as failed");
            }
        }
    }

    async fn run_server(self: &Arc<Self>, server: &Server) {
        let catalog = OwnCatalog(self);
        let with_links = async {
            if self.links.is_some() {
                tokio::join!(agents::run(self), servers::run(self), moves::run(self));
            }
        };
        tokio::join!(
            synchronize(&self.agent, &catalog),
            catalog.follow_restores(),
            proxies::follow_services(self),
            follow_leader(server),
            authority::keep_up(self),
            entries::run(self),
            http_as_tcp::run(self),
            rejections::run(self),
            self.expire_tokens(),
            self.record_last_seen(),
            with_links
        );
    }

    async fn record_last_seen(&self) {
        loop {
            let (settings, directory) = (self.settings(), self.memory.path.with_file_name(""));
            let record = move || settings.record_last_seen(&directory, now().as_second());
            if let Ok(Err(error)) = spawn_blocking(record).await {
                tracing::warn!(%error, "cannot record the time for server_rejoin_age_max");
            }
            sleep(rejoin_age::RECORD_INTERVAL).await;
        }
    }

    async fn expire_tokens(&self) {
        loop {
            sleep(EXPIRY_INTERVAL).await;
            if let Err(error) = tokens::remove_expired(self.store(), &self.workers).await {
                tracing::debug!(%error, "cannot remove expired tokens");
            }
        }
    }

    /// Reloads once changed files have stayed the same for an interval, so not while they are written.
    async fn reload_when_changed(self: &Arc<Self>) {
        let (mut loaded, mut seen) = (None, None);
        while self.settings().auto_reload_config {
            let sources = self.sources.clone();
            let current = spawn_blocking(move || texts(&sources).ok()).await.ok().flatten();
            if loaded.is_none() {
                loaded.clone_from(&current);
            } else if current.is_some() && current == seen && current != loaded {
                loaded.clone_from(&current);
                self.reload().await;
            }
            seen = current;
            sleep(RELOAD_INTERVAL).await;
        }
    }
}

async fn follow_leader(server: &Server) {
    let mut roles = server.store.backend.handle().role_changes();
    loop {
        let is_led = roles.borrow_and_update().leader.is_some();
        {
            let (mut outage, new) =
                (server.outage.write(), Outage { since: Instant::now(), is_first: false });
            *outage = (!is_led).then(|| outage.unwrap_or(new));
        }
        if roles.changed().await.is_err() {
            return;
        }
    }
}
