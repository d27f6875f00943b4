//! The state that all requests of one agent share.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use quorate_consul_agent::{Agent, Subject};
use quorate_consul_catalog::limits::ITEM_BYTES_MAX;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::store::Store;
use quorate_consul_catalog::work::Workers;
use quorate_consul_login::KeyCache;
use quorate_net::threads::{ReadMostly, Spawner};
use quorate_store_service::Site;
use tokio::runtime;
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;

use crate::endpoints::catalog::rendered::Renderings;
use crate::endpoints::mesh::routing::RoutingCache;
use crate::following::Following;
use crate::links::Links;
use crate::memory::Memory;
use crate::remote::client::Client;
use crate::roll::Roll;
use crate::settings::{Settings, Source};
use crate::tallies::Tallies;
use crate::whereabouts::Sightings;
use crate::xds::{OpenPorts, Streams};

/// Consul's API on one member, or on an agent that is no member.
pub struct Consul {
    pub(crate) role: Role,
    pub(crate) sources: Vec<Source>,
    pub(crate) settings: watch::Sender<Arc<Settings>>,
    /// A copy of `settings`, which every request reads.
    pub(crate) current_settings: ReadMostly<Arc<Settings>>,
    /// Runs the duties, and all work on `agent`.
    pub(crate) home: runtime::Handle,
    /// For DNS and for the links of agents.
    pub(crate) spawner: Spawner,
    pub(crate) node_name: String,
    pub(crate) agent: Arc<Agent>,
    pub(crate) memory: Arc<Memory>,
    /// `None` under `quorate server`, which takes no agents.
    pub(crate) links: Option<Links>,
    /// The tokens from `/v1/agent/token`, by kind. They replace those of the settings.
    pub(crate) given_tokens: ReadMostly<BTreeMap<String, String>>,
    /// The open connections of each client.
    pub(crate) visitors: Mutex<BTreeMap<IpAddr, usize>>,
    pub(crate) workers: Workers,
    pub(crate) following: Following,
    pub(crate) dns_connections: Arc<Semaphore>,
    pub(crate) recursions: Semaphore,
    pub(crate) grpc_ports: OpenPorts,
    pub(crate) xds_streams: Streams,
    pub(crate) tallies: Tallies,
    pub(crate) stopping: watch::Sender<bool>,
}

pub(crate) enum Role {
    Server(Box<Server>),
    /// Also a server that has no cluster yet.
    Client(Box<Client>),
}

/// What only a member has.
pub(crate) struct Server {
    pub(crate) store: Store,
    pub(crate) site: Site,
    pub(crate) mirror: Option<String>,
    /// A snapshot is held in memory, so only one is saved or restored at a time.
    pub(crate) snapshots: Semaphore,
    /// `None` while it has a leader.
    pub(crate) outage: ReadMostly<Option<Outage>>,
    pub(crate) login_keys: KeyCache,
    /// The last settings whose `config_entries` were stored.
    pub(crate) entries_stored_for: Mutex<Weak<Settings>>,
    pub(crate) roll: Roll,
    pub(crate) sightings: Sightings,
    pub(crate) renderings: Renderings,
    pub(crate) routing: RoutingCache,
}

/// A time without a leader.
#[derive(Clone, Copy)]
pub(crate) struct Outage {
    pub(crate) since: Instant,
    /// Whether it began with the server's start, so that the data can have any age.
    pub(crate) is_first: bool,
}

impl Server {
    pub(crate) fn leaderless_for(&self) -> Option<Duration> {
        self.outage.read().map(|outage| outage.since.elapsed())
    }

    /// For how long no leader has kept the data current. `None` while a leader does.
    pub(crate) fn data_age(&self) -> Option<Duration> {
        /// The longest time that Go's clients can represent.
        const UNKNOWN: Duration = Duration::from_nanos(i64::MAX as u64);
        let outage = *self.outage.read();
        let outage = outage.filter(|_| !self.store.knows_leader())?;
        Some(if outage.is_first { UNKNOWN } else { outage.since.elapsed() })
    }
}

/// No holder of these locks leaves a change half done.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The uses of the agent's own tokens.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenKind {
    /// For requests without a token, and in place of any other kind except `Recovery`.
    Default,
    /// To register the node.
    Agent,
    /// Gives access to this agent without any server.
    Recovery,
    Dns,
    /// To register the services of the configuration.
    Registration,
}

impl TokenKind {
    pub(crate) const ALL: [Self; 5] =
        [Self::Default, Self::Agent, Self::Recovery, Self::Dns, Self::Registration];

    /// Its names in `/v1/agent/token`. The first is the current one.
    pub(crate) fn names(self) -> &'static [&'static str] {
        match self {
            Self::Default => &["default", "acl_token"],
            Self::Agent => &["agent", "acl_agent_token"],
            Self::Recovery => &["agent_recovery", "agent_master", "acl_agent_master_token"],
            Self::Dns => &["dns"],
            Self::Registration => &["config_file_service_registration"],
        }
    }
}

impl Consul {
    /// Reads the configuration again, and applies what can change while the agent runs. Logs the
    /// result.
    pub async fn reload(self: &Arc<Self>) {
        match self.reload_files().await {
            Ok(()) => tracing::info!("reloaded services and checks"),
            Err(error) => {
                tracing::error!(%error, "cannot reload services and checks; they stay as they are");
            }
        }
    }

    pub(crate) async fn reload_files(self: &Arc<Self>) -> Result<(), Refusal> {
        let (sources, running) = (self.sources.clone(), self.settings());
        let load = move || {
            let mut settings = Settings::load(&sources)?;
            settings.keep_from(&running);
            settings.expand_templates().map(|()| Arc::new(settings))
        };
        let settings =
            spawn_blocking(load).await.map_err(Refusal::failed)?.map_err(Refusal::failed)?;
        self.admit_http(&settings.services, &self.token(TokenKind::Registration)).await?;
        let new = Arc::clone(&settings);
        self.agent
            .change(Subject::Everything, move |all| new.add_to(all).map_err(Refusal::failed))
            .await?;
        *self.current_settings.write() = Arc::clone(&settings);
        self.settings.send_replace(settings);
        self.agent.compare_soon();
        self.wait_for_catalog().await;
        Ok(())
    }

    /// Follows the settings, which a reload replaces.
    pub fn settings_changes(&self) -> watch::Receiver<Arc<Settings>> {
        self.settings.subscribe()
    }

    /// Answers all blocking queries now, so that their clients can move to another member.
    pub fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Waits for [`Consul::stop`], or until a client has made an agent without a member leave.
    pub async fn stopped(&self) {
        let _ = self.stopping.subscribe().wait_for(|&stops| stops).await;
    }

    pub(crate) fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.current_settings.read())
    }

    pub(crate) fn node_name(&self) -> &str {
        &self.node_name
    }

    /// `None` on a member.
    pub(crate) fn client(&self) -> Option<&Client> {
        match &self.role {
            Role::Server(_) => None,
            Role::Client(client) => Some(client),
        }
    }

    pub(crate) fn is_server(&self) -> bool {
        self.client().is_none()
    }

    pub(crate) fn server(&self) -> &Server {
        let Role::Server(server) = &self.role else {
            unreachable!("an agent relays what needs a member")
        };
        server
    }

    pub(crate) fn store(&self) -> &Store {
        &self.server().store
    }

    pub(crate) fn links(&self) -> &Links {
        self.links.as_ref().expect("only `consul agent` uses links")
    }

    /// The limit for a stored node, service, check or session.
    pub(crate) fn item_bytes_max(&self) -> usize {
        match &self.role {
            Role::Server(server) => {
                ITEM_BYTES_MAX.min(server.store.backend.info().limits.request_bytes_max)
            }
            Role::Client(_) => ITEM_BYTES_MAX,
        }
    }

    /// Whether a request has a chance to reach a leader now.
    pub(crate) fn is_led(&self) -> bool {
        self.client().map_or_else(|| self.store().knows_leader(), Client::is_led)
    }

    /// Lets a client find its change in the catalog, unless no leader could write it.
    pub(crate) async fn wait_for_catalog(&self) {
        if self.is_led() {
            self.agent.wait_for_catalog().await;
        }
    }

    /// Empty if there is none.
    pub(crate) fn token(&self, kind: TokenKind) -> String {
        let (settings, given) = (self.current_settings.read(), self.given_tokens.read());
        let tokens = &settings.acl.tokens;
        let of = |kind: TokenKind| {
            given.get(kind.names()[0]).unwrap_or(match kind {
                TokenKind::Default => &tokens.default,
                TokenKind::Agent => &tokens.agent,
                TokenKind::Recovery => &tokens.agent_recovery,
                TokenKind::Dns => &tokens.dns,
                TokenKind::Registration => &tokens.config_file_service_registration,
            })
        };
        if of(kind).is_empty() && kind != TokenKind::Recovery {
            of(TokenKind::Default)
        } else {
            of(kind)
        }
        .clone()
    }
}
