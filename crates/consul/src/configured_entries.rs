//! Stores the entries of a server's setting `config_entries`. They may deny calls, so neither a
//! client's first entry nor a restore may displace them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::store::Store;
use quorate_consul_mesh::http_mode::{HttpMode, check_listed, http_services};
use quorate_consul_mesh::{Entry, Routing, stored};
use quorate_registry::{Command, Operation, Registry, Row, Snapshot};

use crate::consul::{Consul, lock};
use crate::settings::Settings;

impl Consul {
    /// Prepares a write of `feature`: raises the format level if necessary, and stores the entries
    /// of the settings unless that has happened since they were loaded.
    pub(crate) async fn start_mesh(&self, feature: &str) -> Result<(), Refusal> {
        self.store().require_mesh_level(feature).await?;
        let settings = Arc::downgrade(&self.settings());
        if lock(&self.server().entries_stored_for).ptr_eq(&settings) {
            return Ok(());
        }
        self.create_missing_entries().await
    }

    /// On a member: stores the entries of `config_entries` that do not exist.
    pub(crate) async fn create_missing_entries(&self) -> Result<(), Refusal> {
        let (store, settings) = (self.store(), self.settings());
        let mut missing = Vec::new();
        for entry in settings.configured_entries().entries {
            let (kind, name) = (entry.kind(), entry.name().to_owned());
            if !store.read(move |registry| stored::find(registry, kind, &name).is_some()).await? {
                missing.push(entry);
            }
        }
        let is_complete =
            !missing.iter().any(Entry::needs_http_level) || store.has_http_mesh_level().await?;
        if !is_complete {
            missing = below_http_level(&missing);
        }
        if !missing.is_empty() {
            missing = self.fitting(missing).await?;
        }
        for entry in missing {
            // Settings never raise the format level.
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
        if is_complete {
            *lock(&self.server().entries_stored_for) = Arc::downgrade(&settings);
        }
        Ok(())
    }

    /// Leaves out the entries that a client could not write either.
    async fn fitting(&self, mut entries: Vec<Entry>) -> Result<Vec<Entry>, Refusal> {
        let read = |registry: &Registry| {
            let carries_tcp = !HttpMode::of(registry).carries_http();
            (Routing::documents(registry), carries_tcp.then(|| registry.services(None)))
        };
        let (documents, registered) = self.store().read(read).await?;
        let (routing, mut losses) = (Routing::decode(&documents), Vec::new());
        if let Some(listed) = registered.map(|all| http_services(&routing, &all)) {
            let unfit = entries.extract_if(.., |entry| {
                entry.needs_http() || check_listed(&entry.http_services(), &listed).is_err()
            });
            losses.extend(unfit.map(|entry| {
                let (kind, name) = (entry.kind().name(), entry.name());
                format!(
                    "{kind} {name:?} [it needs HTTP: run `consul connect http -enable`, and reload]"
                )
            }));
        }
        losses.extend(routing.retain_fitting(&mut entries));
        losses.iter().for_each(|loss| tracing::error!("config_entries: left out {loss}"));
        Ok(entries)
    }
}

/// The parts of the entries that a cluster below the level of HTTP may store.
fn below_http_level(entries: &[Entry]) -> Vec<Entry> {
    entries.iter().filter_map(Entry::without_http_settings).collect()
}

/// The entries of the settings that a snapshot lacks. They become part of its restore, so that no
/// proxy ever sees a state without them.
pub(crate) struct MissingEntries {
    /// By their names in the registry.
    pub(crate) rows: BTreeMap<String, Row>,
}

impl MissingEntries {
    /// Begins with all entries that can be stored.
    pub(crate) async fn of(
        settings: &Settings,
        store: &Store,
        row_bytes_max: usize,
    ) -> Result<Self, Refusal> {
        let mut entries = settings.configured_entries().entries;
        if entries.iter().any(Entry::needs_http_level) && !store.has_http_mesh_level().await? {
            entries = below_http_level(&entries);
        }
        let mut missing = Self { rows: BTreeMap::new() };
        for entry in entries {
            match rows_of(vec![stored::bootstrap(&entry)], row_bytes_max) {
                Ok(rows) => missing.rows.extend(rows),
                Err(error) => {
                    tracing::error!(%error, name = entry.name(), "cannot store an entry of config_entries");
                }
            }
        }
        Ok(missing)
    }

    /// Drops the entries that this step of the restore brings.
    pub(crate) fn note(&mut self, command: &Command) {
        if let Command::Stage { rows, .. } = command {
            for (name, _) in rows {
                self.rows.remove(name);
            }
        }
    }
}

/// The documents that these operations write, as rows of a restore.
pub(crate) fn rows_of(
    operations: Vec<Operation>,
    row_bytes_max: usize,
) -> io::Result<Vec<(String, Row)>> {
    // Only the registry knows the form of its rows.
    let (mut registry, mut documents) = (Registry::default(), Vec::new());
    _ = registry.apply(0, Command::Transaction(operations));
    Snapshot::read_commands(&registry.snapshot().encode()[..], "", row_bytes_max, |command| {
        if let Command::Stage { rows, .. } = command {
            documents.extend(rows.into_iter().filter(|(_, row)| matches!(row, Row::Document(_))));
        }
        Ok(())
    })?;
    Ok(documents)
}
