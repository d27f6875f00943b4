//! Creates the configuration entries of the setting `config_entries.bootstrap`.

use std::time::Duration;

use quorate_catalog::refusal::Refusal;
use quorate_consul_mesh::{Salvage, stored};
use tokio::time::sleep;

use crate::consul::Consul;

/// The pause while the cluster has no leader, or cannot store entries yet.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Creates the missing entries at the start of a server, and after each reload.
pub(super) async fn run(consul: &Consul) {
    let mut reloads = consul.settings_changes();
    loop {
        while let Err(error) = create_missing(consul).await {
            tracing::debug!(%error, "cannot create the entries of config_entries yet");
            sleep(RETRY_INTERVAL).await;
        }
        if reloads.changed().await.is_err() {
            return;
        }
    }
}

async fn create_missing(consul: &Consul) -> Result<(), Refusal> {
    let store = consul.store();
    for entry in Salvage::of_settings(&consul.settings().config_entries).entries {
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
