//! Follows one service of this agent, as `/v1/agent/service/ID` shows it.

mod content_hash;

use std::sync::Arc;

use quorate_agent::Holdings;
use quorate_catalog::definitions::ServiceDefinition;
use quorate_catalog::refusal::Refusal;
use serde_json::Value;
use tokio::sync::watch;

use self::content_hash::content_hash;
use crate::consul::Consul;
use crate::endpoints::catalog::render;

/// Works on any thread, and checks no rights.
pub(crate) struct LocalService {
    consul: Arc<Consul>,
    id: String,
    registrations: watch::Receiver<Arc<Holdings>>,
    /// The definition at the last read.
    seen: Option<Arc<ServiceDefinition>>,
}

impl LocalService {
    pub(crate) fn follow(consul: &Arc<Consul>, id: &str, _token: &str) -> Self {
        Self {
            consul: Arc::clone(consul),
            id: id.to_owned(),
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
        let service = self.definition()?.to_service("");
        let mut value = render::local_service(&service, &self.consul.settings().datacenter);
        value["ContentHash"] = content_hash(&value).into();
        Ok(value)
    }

    /// Waits until the answer may have changed. Can be cancelled.
    pub(crate) async fn changed(&mut self) {
        let Self { id, registrations, seen, .. } = self;
        let _ = registrations.wait_for(|all| all.services.get(id) != seen.as_ref()).await;
    }
}
