//! Keeps auth methods and the service mesh out of a cluster until all its servers enforce them.

use std::time::Duration;

use quorate_registry::{Command, Row};
use quorate_store_service::BackendError;
use quorate_store_service::machine::{HTTP_MESH_LEVEL, KvMachine, MESH_LEVEL};
use tokio::time::sleep;

use crate::formats::json;
use crate::queries::{self, Query};
use crate::refusal::Refusal;
use crate::store::Store;

/// The collections of documents that servers below [`MESH_LEVEL`] know.
const EARLIER_COLLECTIONS: [&str; 4] = ["acl", "events", "operator", "queries"];
/// The wait for the flush that follows a rise of the level.
const FLUSH_POLLS_MAX: usize = 500;
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Store {
    /// Whether the cluster may store auth methods and the mesh. Raises no level, so background work
    /// can ask: an upgrade alone must leave the way back open.
    pub async fn has_mesh_level(&self) -> Result<bool, Refusal> {
        Ok(self.backend.format_level().await? >= MESH_LEVEL)
    }

    /// As [`Store::has_mesh_level`], for HTTP, routing and gateways.
    pub async fn has_http_mesh_level(&self) -> Result<bool, Refusal> {
        Ok(self.backend.format_level().await? >= HTTP_MESH_LEVEL)
    }

    /// Raises the cluster's format level if necessary. Call it before a write of `feature`, such as
    /// "intentions". A rise is final, so check the caller's rights and input first.
    pub async fn require_mesh_level(&self, feature: &str) -> Result<(), Refusal> {
        self.require_level(MESH_LEVEL, feature).await
    }

    /// As [`Store::require_mesh_level`], for HTTP, routing and gateways.
    pub async fn require_http_mesh_level(&self, feature: &str) -> Result<(), Refusal> {
        self.require_level(HTTP_MESH_LEVEL, feature).await
    }

    async fn require_level(&self, needed: u8, feature: &str) -> Result<(), Refusal> {
        self.backend.require_format_level(needed).await.map_err(|error| match error {
            BackendError::NotUpgraded(servers) => Refusal::failed(format!(
                "Cannot use {feature} until all servers support format level {needed}: start \
                 or upgrade {servers}, and try again"
            )),
            error => error.into(),
        })?;
        // Until the level is in the store, an earlier program would still start on this directory.
        for _ in 0..FLUSH_POLLS_MAX {
            let stored = self.backend.handle().read_shared(KvMachine::stored_format_level).await;
            if stored.is_ok_and(|level| level >= needed) {
                return Ok(());
            }
            sleep(FLUSH_POLL_INTERVAL).await;
        }
        Err(BackendError::Overload.into())
    }
}

/// Whether this step of a restore brings data of auth methods or of the mesh.
pub fn restores_mesh_data(command: &Command) -> bool {
    matches!(command, Command::Stage { rows, .. } if rows.iter().any(|(_, row)| is_mesh_data(row)))
}

fn is_mesh_data(row: &Row) -> bool {
    match row {
        Row::Document(document) if document.collection == queries::COLLECTION => {
            json::stored::<Query>(&document.body).service.connect
        }
        // The token of a login. Within a user's text, the quotes would be escaped.
        Row::Document(document) if document.collection == crate::acl::COLLECTION => {
            document.body.contains(r#","auth_method":"#)
        }
        Row::Document(document) => !EARLIER_COLLECTIONS.contains(&&*document.collection),
        _ => false,
    }
}
