//! Counts the proxies whose Envoy rejects its configuration, as a metric for `quorate doctor`.

use std::sync::Arc;
use std::time::Duration;

use quorate_consul_catalog::authorship::AUTHORITY;
use quorate_consul_catalog::refusal::Refusal;
use quorate_registry::{Check, Registry, Scope};
use quorate_store_service::Consistency;
use tokio::time::sleep;

use crate::authority;
use crate::consul::Consul;

/// Between two counts. Each reads all checks.
const PAUSE: Duration = Duration::from_secs(10);

/// Never ends.
pub(super) async fn run(consul: &Arc<Consul>) {
    loop {
        if let Err(error) = report_until_changed(consul).await {
            tracing::debug!(%error, "cannot count the proxies whose Envoy rejects its configuration");
        }
        sleep(PAUSE).await;
    }
}

async fn report_until_changed(consul: &Arc<Consul>) -> Result<(), Refusal> {
    let (backend, metrics) = (&consul.store().backend, &consul.server().site.metrics.mesh);
    // The first proxy creates the authority. Until then, changes of checks cost nothing here.
    let mut changes = backend.subscribe(authority::scope()).await?;
    let has_mesh = |registry: &Registry| !registry.documents(AUTHORITY, "").is_empty();
    let mut count = 0;
    if backend.read_registry(Consistency::Stale, has_mesh).await? {
        changes = backend.subscribe(Scope::Checks).await?;
        let checks = backend.read_registry(Consistency::Stale, |all| all.checks(None)).await?;
        count = checks.iter().filter(|check| check.id.starts_with(Check::REJECTION_PREFIX)).count();
    }
    metrics.set_rejecting_proxies(count);
    changes.changed().await;
    Ok(())
}
