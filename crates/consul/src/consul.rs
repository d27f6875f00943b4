//! Joins the parts of the API, and gives them access to the registry.

use std::path::Path;
use std::sync::{Arc, Mutex};

use quorate_registry::{
    Command, Document, Failure, Operation, Outcome, Registry, Row, Scope, Verb,
};
use quorate_service::machine::{AlarmKind, KvMachine};
use quorate_service::{Backend, BackendError, Consistency, Site};
use thiserror::Error;
use tokio::sync::{Semaphore, watch};

use crate::agent::{self, Agent, Descriptors, StateError};
use crate::cluster::node_id;
use crate::dns;
use crate::formats::json;
use crate::http::Refusal;
use crate::settings::{Settings, SettingsError, Source};
use crate::work::Workers;

/// Attempts to change documents that other requests change at the same time.
const ATTEMPTS_MAX: usize = 16;

/// Why the API cannot start.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The agent's registrations cannot be read.
    #[error(transparent)]
    State(#[from] StateError),
}

/// The member that serves the API.
pub struct Host {
    /// Its state machine and members.
    pub backend: Backend,
    /// Its metrics.
    pub site: Site,
    /// Its name and address: the defaults of `node_name` and `advertise_addr`.
    pub node: (String, String),
    /// The prefix for copies of all keys among etcd's; empty for no copies, `None` for no change.
    pub mirror: Option<String>,
}

/// The checked configuration and the stored registrations.
pub struct Prepared {
    sources: Vec<Source>,
    settings: Settings,
    agent: Agent,
}

impl Prepared {
    /// Reads the configuration, and the agent's file in the data directory. Writes nothing.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn load(sources: &[Source], data_directory: &Path) -> Result<Self, StartError> {
        let settings = Settings::load(sources)?;
        settings.warn();
        let agent = Agent::load(data_directory, &settings)?;
        Ok(Self { sources: sources.to_vec(), settings, agent })
    }

    /// Lets the checks together use this many file descriptors, from 4 to 1,024. The default is 64.
    /// The host must keep them free.
    #[must_use]
    pub fn with_check_descriptors(mut self, count: usize) -> Self {
        self.agent.descriptors = Descriptors::new(count);
        self
    }

    /// Starts the checks. Must be called within a tokio runtime.
    pub fn start(self, Host { backend, site, node: (name, address), mirror }: Host) -> Arc<Consul> {
        let Self { sources, mut settings, agent } = self;
        let id = node_id(&backend, backend.info().member_id);
        for (setting, default) in [
            (&mut settings.node_name, name),
            (&mut settings.advertise_addr, address),
            (&mut settings.node_id, id),
        ] {
            if setting.is_empty() {
                *setting = default;
            }
        }
        let consul = Arc::new(Consul {
            default_token: Mutex::new(settings.acl.tokens.default.clone()),
            snapshots: Semaphore::new(1),
            workers: Workers::new(),
            dns_connections: Arc::new(Semaphore::new(dns::CONNECTIONS_MAX)),
            stopping: watch::Sender::new(false),
            backend,
            site,
            mirror,
            sources,
            settings,
            agent,
        });
        agent::start_checks(&consul);
        consul
    }
}

/// Consul's API on one member.
pub struct Consul {
    pub(crate) backend: Backend,
    pub(crate) site: Site,
    pub(crate) mirror: Option<String>,
    pub(crate) sources: Vec<Source>,
    pub(crate) settings: Settings,
    pub(crate) agent: Agent,
    /// The token of requests without one, and of DNS.
    pub(crate) default_token: Mutex<String>,
    /// A snapshot is held in memory, so only one is saved or restored at a time.
    pub(crate) snapshots: Semaphore,
    pub(crate) workers: Workers,
    pub(crate) dns_connections: Arc<Semaphore>,
    pub(crate) stopping: watch::Sender<bool>,
}

impl Consul {
    /// Keeps the catalog in step with the agent's registrations. Never ends.
    pub async fn run(self: Arc<Self>) {
        agent::synchronize(&self).await;
    }

    /// Reads the services and checks in the configuration files again. Logs the result.
    pub async fn reload(self: &Arc<Self>) {
        match agent::endpoints::reload_files(self).await {
            Ok(()) => tracing::info!("reloaded services and checks"),
            Err(error) => {
                tracing::error!(%error, "cannot reload services and checks; they stay as they are");
            }
        }
    }

    /// Answers all blocking queries now, so that their clients can move to another member.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }

    pub(crate) fn node_name(&self) -> &str {
        &self.settings.node_name
    }

    pub(crate) fn knows_leader(&self) -> bool {
        self.backend.handle().role().leader.is_some()
    }

    /// Whether this member knows of the alarm NOSPACE.
    pub(crate) async fn is_full(&self) -> Result<bool, Refusal> {
        let has_alarm = |machine: &KvMachine| machine.alarms().has(AlarmKind::NoSpace);
        self.backend.handle().read_local(has_alarm).await.map_err(Refusal::failed)
    }

    /// A linearizable read.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Registry) -> T + Send + 'static,
    ) -> Result<T, BackendError> {
        self.backend.read_registry(Consistency::Linearizable, read).await
    }

    /// Runs a transaction.
    pub(crate) async fn write(&self, operations: Vec<Operation>) -> Result<Outcome, Refusal> {
        Refusal::check_names(&operations)?;
        Ok(self.backend.write(Command::Transaction(operations)).await?)
    }

    /// Runs the transaction that `plan` derives from the documents of a collection, unless they
    /// change in between. Returns the document that the last operation wrote.
    pub(crate) async fn update<P>(
        &self,
        collection: &'static str,
        plan: P,
    ) -> Result<Option<Row>, Refusal>
    where
        P: FnOnce(&Registry) -> Result<Vec<Operation>, Refusal> + Clone + Send + 'static,
    {
        for _ in 0..ATTEMPTS_MAX {
            let (plan, scope) = (plan.clone(), Scope::Collection(collection.to_owned()));
            let (index, planned) = self.read(move |it| (it.index_of(&scope), plan(it))).await?;
            let mut operations = planned?;
            if operations.is_empty() {
                return Ok(None);
            }
            operations.insert(0, Operation::ExpectCollection(collection.to_owned(), index));
            match self.write(operations).await? {
                Ok(results) => {
                    return Ok(results.into_iter().last().and_then(|mut rows| rows.pop()));
                }
                Err(failures) => assert!(
                    matches!(failures[..], [(0, Failure::OtherIndex(_))]),
                    "plans only set and delete"
                ),
            }
        }
        Err(BackendError::Overload.into())
    }
}

/// Writes or deletes a document with a value in JSON.
pub(crate) fn document(
    verb: Verb,
    collection: &str,
    id: String,
    value: &impl serde::Serialize,
) -> Operation {
    Operation::Document(
        verb,
        Document { collection: collection.to_owned(), id, body: json::encode(value) },
    )
}
