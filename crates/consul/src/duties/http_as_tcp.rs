//! Reports the services whose HTTP the mesh carries as TCP, as metrics for `quorate doctor`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use quorate_consul_catalog::acl::ANONYMOUS_SECRET;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_mesh::http_mode::HttpMode;
use quorate_registry::Scope;
use quorate_store_service::Consistency;
use tokio::time::sleep;

use crate::access;
use crate::consul::Consul;
use crate::endpoints::mesh::{self, http};

/// Between two reports. Each reads all services.
const PAUSE: Duration = Duration::from_secs(2);

/// Never ends.
pub(super) async fn run(consul: &Arc<Consul>) {
    let mut has_warned = false;
    loop {
        if let Err(error) = report_until_changed(consul, &mut has_warned).await {
            tracing::debug!(%error, "cannot list the services that name an HTTP protocol");
        }
        sleep(PAUSE).await;
    }
}

async fn report_until_changed(consul: &Arc<Consul>, has_warned: &mut bool) -> Result<(), Refusal> {
    let (backend, metrics) = (&consul.store().backend, &consul.server().site.metrics.mesh);
    let mut subscriptions = Vec::new();
    for scope in mesh::scopes_with_mode() {
        subscriptions.push(backend.subscribe(scope).await?);
    }
    if backend.read_registry(Consistency::Stale, HttpMode::of).await?.carries_http() {
        metrics.set_http_as_tcp(0, [].into_iter());
    } else {
        subscriptions.push(backend.subscribe(Scope::Services).await?);
        let names = http::services(consul, Consistency::Stale).await?;
        // A server of `consul agent` has no port for `quorate doctor` by default.
        if !names.is_empty() && !std::mem::replace(has_warned, true) {
            tracing::warn!(
                count = names.len(),
                "the mesh carries TCP for services that name an HTTP protocol: see `consul connect http`"
            );
        }
        let public = access::resolve(consul, ANONYMOUS_SECRET, None, Consistency::Stale).await?;
        let shown = names.iter().map(String::as_str).filter(|name| http::is_shown(&public, name));
        metrics.set_http_as_tcp(names.len(), shown);
    }
    select_all(subscriptions.iter_mut().map(|scope| Box::pin(scope.changed()))).await;
    Ok(())
}
