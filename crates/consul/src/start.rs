//! Starts the API on a member.

use std::path::Path;
use std::sync::{Arc, Mutex};

use quorate_service::{Backend, Site};
use thiserror::Error;
use tokio::sync::{Semaphore, watch};

use crate::agent::{self, Agent, StateError};
use crate::consul::Consul;
use crate::dns;
use crate::endpoints::cluster::members::node_id;
use crate::probes::Descriptors;
use crate::settings::{Settings, SettingsError, Source};
use crate::store::Store;
use crate::work::Workers;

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
        let mut registrations = agent::load(data_directory)?;
        settings.add_to(&mut registrations)?;
        let agent =
            Agent::new(data_directory, registrations, settings.check_deregister_interval_min);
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
            store: Store { backend },
            site,
            mirror,
            sources,
            settings,
            agent: Arc::new(agent),
        });
        consul.agent.start_checks();
        consul
    }
}
