//! Starts the API on a member, or on an agent without one.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate_consul_agent::files::{self, StateError};
use quorate_consul_agent::probes::Descriptors;
use quorate_consul_agent::{self as agent, Agent, Options};
use quorate_consul_catalog::definitions::{NODE_CHECK, SERVER_SERVICE, member_of};
use quorate_consul_catalog::formats::now;
use quorate_consul_catalog::formats::{is_uuid, json, random_uuid};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::store::Store;
use quorate_consul_catalog::work::Workers;
use quorate_net::threads::{ReadMostly, Spawner};
use quorate_net::tls::TlsError;
use quorate_net::url::Url;
use quorate_raft::NodeId;
use quorate_registry::Registry;
use quorate_store_service::{Backend, Site};
use thiserror::Error;
use tokio::sync::{Semaphore, watch};

use crate::consul::{Consul, Outage, Role, Server, TokenKind};
use crate::dns;
use crate::endpoints::cluster::members::node_id;
use crate::links::Links;
use crate::memory::Memory;
use crate::messages::Identity;
use crate::remote::client::Client;
use crate::settings::{Settings, SettingsError, Source};
use crate::xds::{self, GrpcListener, OpenPorts};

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
    /// A port for gRPC is in use, or its address is not local.
    #[error(
        "cannot listen for gRPC on {url}: {error}; choose another ports.grpc or ports.grpc_tls, or \
         -1 to turn it off"
    )]
    GrpcPort {
        /// The address.
        url: Url,
        /// The cause.
        error: io::Error,
    },
    /// The certificates of `ports.grpc_tls` cannot be used.
    #[error("ports.grpc_tls: {0}; correct tls.grpc, or set the port to -1")]
    GrpcTls(TlsError),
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
    memory: Arc<Memory>,
    links: Option<Links>,
    spawner: Spawner,
    grpc_ports: OpenPorts,
    data_directory: PathBuf,
}

impl Prepared {
    /// Reads the configuration, and the agent's file in the data directory. Writes nothing.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn load(sources: &[Source], data_directory: &Path) -> Result<Self, StartError> {
        let mut settings = Settings::load(sources)?;
        settings.expand_templates()?;
        settings.warn();
        settings.check_rejoin_age(data_directory, now().as_second())?;
        let mut registrations = agent::load(data_directory)?;
        settings.add_to(&mut registrations)?;
        if !settings.server {
            agent::inherit(data_directory, &mut registrations, settings.scripts_of_clients())?;
        }
        let options = Options {
            deregister_after_min: settings.check_deregister_interval_min,
            tls: settings.tls_of_checks(),
        };
        let (agent, memory) =
            (Agent::new(data_directory, &registrations, options), Memory::load(data_directory)?);
        Ok(Self {
            sources: sources.to_vec(),
            settings,
            agent,
            memory,
            links: None,
            spawner: Spawner::default(),
            grpc_ports: OpenPorts::default(),
            data_directory: data_directory.to_owned(),
        })
    }

    /// Makes the member a server of `consul agent`, which takes agents and new servers. The host
    /// must then run [`Consul::serve_links`].
    #[must_use]
    pub fn with_links(self, links: Option<Links>) -> Self {
        Self { links, ..self }
    }

    /// Has a member answer DNS and the links of agents on these threads. The default is the runtime
    /// that serves their ports.
    #[must_use]
    pub fn with_spawner(self, spawner: Spawner) -> Self {
        Self { spawner, ..self }
    }

    /// The member that has registered the node name of these settings.
    pub fn member_with_own_name(&self, registry: &Registry) -> Option<NodeId> {
        registry.checks(Some(&self.settings.node_name)).iter().find_map(|check| member_of(check))
    }

    /// Gives a Unix socket for HTTP the mode and the owner of `unix_sockets`.
    ///
    /// # Errors
    /// The user or group does not exist, or the system refuses.
    pub fn restrict_socket(&self, path: &Path) -> io::Result<()> {
        self.settings.unix_sockets.apply(path)
    }

    /// Opens `ports.grpc` and `ports.grpc_tls`.
    ///
    /// # Errors
    /// A port cannot open.
    pub async fn open_grpc_ports(&mut self) -> Result<Vec<GrpcListener>, StartError> {
        self.grpc_ports.open(&self.settings, &self.data_directory).await
    }

    /// Lets the checks together use this many file descriptors, from 4 to 1,024. The default is 64.
    /// The host must keep them free.
    #[must_use]
    pub fn with_check_descriptors(mut self, count: usize) -> Self {
        self.agent.descriptors = Descriptors::new(count);
        self
    }

    /// Starts the checks. Must be called within a tokio runtime.
    pub fn start(
        mut self,
        Host { backend, site, node: (name, address), mirror }: Host,
    ) -> Arc<Consul> {
        self.fill_in([name, address, node_id(&backend, backend.info().member_id)]);
        self.start_as(Role::Server(Box::new(Server {
            store: Store { backend },
            site,
            mirror,
            snapshots: Semaphore::new(1),
            outage: ReadMostly::new(Some(Outage {
                since: std::time::Instant::now(),
                is_first: true,
            })),
            login_keys: Default::default(),
            entries_stored_for: Mutex::default(),
            roll: Default::default(),
            sightings: Default::default(),
            renderings: Default::default(),
            routing: Default::default(),
        })))
    }

    /// Starts the checks of an agent that is no server, or of a server that has no cluster yet. Must
    /// be called within a tokio runtime.
    ///
    /// # Errors
    /// The agent cannot store its identity.
    pub fn start_without_member(mut self, links: Links) -> Result<Arc<Consul>, StartError> {
        if self.memory.get().secret.is_empty() && !self.settings.server {
            self.take_identity()?;
        }
        let (remembered, address) =
            (self.memory.get().clone(), links.network.advertised.ip().to_string());
        // A copy of the data directory on another host must not count as the same agent.
        let secret = format!("{}@{address}", remembered.secret);
        self.fill_in([address.clone(), address, remembered.id]);
        let identity = Identity { node: self.settings.node_name.clone(), secret };
        Ok(self.with_links(Some(links)).start_as(Role::Client(Box::new(Client::new(identity)))))
    }

    /// At the first start of an agent. In Consul's directory, it keeps the node's ID and the tokens.
    fn take_identity(&self) -> Result<(), StateError> {
        let inherited =
            |name| files::read(&self.data_directory.join(name)).map(Option::unwrap_or_default);
        let id = Some(inherited("node-id")?.trim().to_owned())
            .filter(|it| is_uuid(it))
            .unwrap_or_else(random_uuid);
        let persisted: BTreeMap<String, String> = json::stored(&inherited("acl-tokens.json")?);
        let tokens = TokenKind::ALL.into_iter().filter_map(|kind| {
            let token = kind
                .names()
                .iter()
                .find_map(|&name| persisted.get(name).filter(|it| !it.is_empty()))?;
            Some((kind.names()[0].to_owned(), token.clone()))
        });
        self.memory
            .change_now(|it| (it.id, it.secret, it.tokens) = (id, random_uuid(), tokens.collect()))
    }

    /// Takes the defaults of the node's name, address and ID.
    fn fill_in(&mut self, defaults: [String; 3]) {
        let Settings { node_name, advertise_addr, node_id, .. } = &mut self.settings;
        for (setting, default) in [node_name, advertise_addr, node_id].into_iter().zip(defaults) {
            if setting.is_empty() {
                *setting = default;
            }
        }
    }

    fn start_as(self, role: Role) -> Arc<Consul> {
        let Self { sources, settings, agent, memory, links, spawner, grpc_ports, .. } = self;
        let persisted = settings.acl.enable_token_persistence.then(|| memory.get().tokens.clone());
        let settings = Arc::new(settings);
        agent.set_detours(memory.get().detours.clone());
        let consul = Arc::new(Consul {
            role,
            sources,
            node_name: settings.node_name.clone(),
            current_settings: ReadMostly::new(Arc::clone(&settings)),
            settings: watch::Sender::new(settings),
            home: tokio::runtime::Handle::current(),
            spawner,
            agent: Arc::new(agent),
            memory,
            links,
            given_tokens: ReadMostly::new(persisted.unwrap_or_default()),
            visitors: Mutex::default(),
            workers: Workers::default(),
            following: Default::default(),
            dns_connections: Arc::new(Semaphore::new(dns::CONNECTIONS_MAX)),
            recursions: Semaphore::new(dns::RECURSIONS_MAX),
            grpc_ports,
            xds_streams: xds::Streams::default(),
            tallies: Default::default(),
            stopping: watch::Sender::new(false),
        });
        let weak = Arc::downgrade(&consul);
        consul.agent.start_checks(Box::new(move |path, token| {
            let consul = weak.upgrade();
            Box::pin(async move {
                consul.ok_or_else(|| Refusal::failed("the agent stops"))?.read(path, token).await
            })
        }));
        consul
    }
}

/// The name of this member's node, if it is a server in the catalog.
pub fn node_name(registry: &Registry, member: NodeId) -> Option<String> {
    let servers = registry.placements(Some(SERVER_SERVICE));
    let mut names = servers.iter().map(|server| &server.node.name);
    names
        .find(|name| registry.check(name, NODE_CHECK).and_then(|it| member_of(it)) == Some(member))
        .cloned()
}
