//! Refuses a registration that declares HTTP anew, while the mesh carries it as TCP.
//!
//! A start is never refused. A registration needs no leader, so it also passes if no server answers.
//! `quorate doctor` reports the services of both cases.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use quorate_consul_catalog::definitions::ServiceDefinition;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_mesh::Defaults;
use quorate_consul_mesh::http_mode::{check_listed, named_by};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::consul::Consul;
use crate::mesh::path;

/// How long a registration or a reload waits for the servers.
const PATIENCE: Duration = Duration::from_secs(2);

/// The answer of `/v1/connect/http`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    enabled: bool,
    services: BTreeSet<String>,
}

impl Consul {
    /// Judges these services and their sidecars. `token` reads for a service without its own.
    pub(crate) async fn admit_http(
        self: &Arc<Self>,
        services: &[ServiceDefinition],
        token: &str,
    ) -> Result<(), Refusal> {
        let judge = async {
            for service in services {
                // The registration itself reports an invalid sidecar.
                let sidecar = service.sidecar(&self.settings().datacenter).ok().flatten();
                let proxy = sidecar.as_ref().map_or(service, |sidecar| sidecar.service());
                let Some(destination) = proxy.destinations().next() else { continue };
                let declared = self.newly_declared(proxy);
                if declared.is_empty() {
                    continue;
                }
                let token = if proxy.token.is_empty() { token } else { &proxy.token };
                // Spares most meshes the list, for which a server reads all services.
                let defaults = self.ask::<Defaults>(&path("defaults", destination), token).await;
                if defaults.is_some_and(|defaults| defaults.carries_http) {
                    break;
                }
                match self.ask::<State>("connect/http", token).await {
                    Some(State { enabled: true, .. }) => break,
                    Some(State { services: listed, .. }) => check_listed(&declared, &listed)?,
                    None => {}
                }
            }
            Ok(())
        };
        timeout(PATIENCE, judge).await.unwrap_or(Ok(()))
    }

    /// The services for which a proxy names HTTP, unless its current registration does too.
    fn newly_declared(&self, proxy: &ServiceDefinition) -> Vec<String> {
        let mut declared = named_by(&proxy.to_service(""));
        if !declared.is_empty()
            && let Some(current) = self.agent.registrations().services.get(proxy.id_or_name())
        {
            let earlier = named_by(&current.to_service(""));
            declared.retain(|name| !earlier.contains(name));
        }
        declared
    }

    /// `None` unless a server answers with success.
    async fn ask<T: DeserializeOwned>(self: &Arc<Self>, path: &str, token: &str) -> Option<T> {
        let request = Request::get(format!("/v1/{path}")).header("x-consul-token", token);
        let request = request.body(Body::empty()).ok()?;
        let (head, body) = Arc::clone(self).answer_without_filters(request).await.into_parts();
        // The server bounds its answers.
        let body = to_bytes(body, usize::MAX).await.ok().filter(|_| head.status.is_success())?;
        serde_json::from_slice(&body).ok()
    }
}
