//! The rules of the mesh: the first ones from a server's settings, and an agent's copies. The copies
//! follow the servers, and hold while those are down.

use std::sync::Arc;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_catalog::refusal::Refusal;
use quorate_consul_mesh::{Callers, Salvage, stored};

use crate::consul::Consul;
use crate::following::{Followed, Known};

fn path(route: &str, service: &str) -> String {
    format!("connect/{route}/{}", utf8_percent_encode(service, NON_ALPHANUMERIC))
}

impl Consul {
    /// Raises the format level for `feature`, if necessary. The entries of
    /// the settings then come first: they may deny calls, and a client's entry would displace them.
    pub(crate) async fn start_mesh(&self, feature: &str) -> Result<(), Refusal> {
        if self.store().has_mesh_level().await? {
            return Ok(());
        }
        self.store().require_mesh_level(feature).await?;
        self.create_missing_entries().await
    }

    /// On a member: stores the entries of `config_entries` that do not exist.
    pub(crate) async fn create_missing_entries(&self) -> Result<(), Refusal> {
        let store = self.store();
        for entry in Salvage::of_settings(&self.settings().config_entries).entries {
            let (kind, name) = (entry.kind(), entry.name().to_owned());
            if store.read(move |registry| stored::find(registry, kind, &name).is_some()).await? {
                continue;
            }
            // Earlier releases ignored the setting, so it must not close the way back to them.
            if !store.has_mesh_level().await? {
                return Err(Refusal::failed("the cluster does not use the mesh"));
            }
            match store.write(vec![stored::bootstrap(&entry)]).await {
                Err(error) if error.status == 400 || error.status == 413 => {
                    tracing::error!(%error, name = entry.name(), "cannot store an entry of config_entries");
                }
                written => _ = written?,
            }
        }
        Ok(())
    }

    /// Follows who may call a service. Fails while that is unknown. Decode with [`Consul::callers_in`].
    pub(crate) async fn follow_callers(
        self: &Arc<Self>,
        service: &str,
        token: &str,
    ) -> Result<Followed<Known>, Refusal> {
        self.follow(&path("callers", service), token).await
    }

    /// The server's default policy holds, unless this agent has its own `default_intention_policy`.
    pub(crate) fn callers_in(&self, known: &Known) -> Result<Arc<Callers>, Refusal> {
        let callers = known.decode::<Callers>()?;
        let own = self.settings().intention_policy();
        Ok(own.and_then(|policy| callers.with_other_default(policy)).map_or(callers, Arc::new))
    }

    /// Follows the [`quorate_consul_mesh::Defaults`] of a service.
    pub(crate) async fn follow_defaults(
        self: &Arc<Self>,
        service: &str,
        token: &str,
    ) -> Result<Followed<Known>, Refusal> {
        self.follow(&path("defaults", service), token).await
    }
}
