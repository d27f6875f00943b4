//! Creates the configuration entries of the setting `config_entries.bootstrap`.

use std::time::Duration;

use tokio::time::sleep;

use crate::consul::Consul;

/// The pause while the cluster has no leader, or cannot store entries yet.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Creates the missing entries at the start of a server, and after each reload.
pub(super) async fn run(consul: &Consul) {
    let mut reloads = consul.settings_changes();
    loop {
        while let Err(error) = consul.create_missing_entries().await {
            tracing::debug!(%error, "cannot create the entries of config_entries yet");
            sleep(RETRY_INTERVAL).await;
        }
        if reloads.changed().await.is_err() {
            return;
        }
    }
}
