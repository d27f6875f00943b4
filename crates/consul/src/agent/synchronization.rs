//! Copies the agent's node, services and checks to the catalog. Changes follow at once. Every minute
//! the agent also compares with the catalog, and undoes what clients have changed there.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use quorate_node::rate_limit::RateLimit;
use quorate_registry::{Command, Health, Node, Operation, Registry, Scope, Service, Verb};
use quorate_service::members::ClusterMember;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Agent;
use super::plan::{Known, Plan, Space};
use crate::EMULATED_VERSION;
use crate::acl::tokens;
use crate::definitions::{CatalogNode, SERVER_SERVICE, ServiceDefinition};
use crate::node_health::{member_of, node_check};
use crate::refusal::Refusal;
use crate::settings::Settings;
use crate::store::Store;

const COMPARISON_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The pause before the agent tries again what the catalog has no room for.
const POSTPONEMENT: Duration = Duration::from_secs(1);

/// An agent, and what it needs to reach the catalog.
pub(crate) struct Synchronizer<'a> {
    pub(crate) agent: &'a Agent,
    pub(crate) store: &'a Store,
    pub(crate) settings: &'a Settings,
    /// The prefix for copies of all keys among etcd's; empty for no copies, `None` for no change.
    pub(crate) mirror: Option<&'a str>,
}

impl Synchronizer<'_> {
    /// Never ends.
    pub(crate) async fn run(&self) {
        tokio::join!(follow_agent(self), follow_leader(self), follow_restores(self));
    }
}

/// A snapshot may be restored through any member, and replaces the registrations of all.
async fn follow_restores(sync: &Synchronizer<'_>) {
    let Ok(mut restores) = sync.store.backend.subscribe(Scope::Restore).await else { return };
    loop {
        restores.changed().await;
        sync.agent.note_restore();
    }
}

async fn follow_leader(sync: &Synchronizer<'_>) {
    let mut roles = sync.store.backend.handle().role_changes();
    loop {
        let has_leader = roles.borrow_and_update().leader.is_some();
        {
            let mut since =
                sync.agent.leaderless_since.lock().unwrap_or_else(PoisonError::into_inner);
            *since = (!has_leader).then(|| since.unwrap_or_else(Instant::now));
        }
        if roles.changed().await.is_err() {
            return;
        }
    }
}

async fn follow_agent(sync: &Synchronizer<'_>) {
    let (mut wanted, warnings) = (sync.agent.wanted.subscribe(), RateLimit::default());
    let mut progress = Progress {
        known: None,
        comparison_at: Instant::now(),
        comparisons: 0,
        is_set_up: false,
        postponed: None,
        shortened: None,
    };
    loop {
        let counts = *wanted.borrow_and_update();
        if counts.comparisons != progress.comparisons || Instant::now() >= progress.comparison_at {
            (progress.known, progress.comparisons) = (None, counts.comparisons);
        }
        let updated = progress.update(sync).await;
        sync.agent.attempted.send_replace(Some(counts.changes));
        let postponed = progress.postponed.take();
        if let Some(error) = updated.as_ref().err().or(postponed.as_ref())
            && warnings.report().is_some()
        {
            tracing::warn!(%error, "cannot register this node's services in the catalog; retrying");
        }
        match (updated, postponed) {
            (Ok(()), None) => _ = timeout_at(progress.comparison_at, wanted.changed()).await,
            (Ok(()), Some(_)) => _ = timeout(POSTPONEMENT, wanted.changed()).await,
            (Err(_), _) => sleep(RETRY_PAUSE).await,
        }
    }
}

struct Progress {
    /// What the catalog has; `None` if that must be read.
    known: Option<Known>,
    comparison_at: Instant,
    comparisons: u64,
    /// Whether the writes that follow each start are done.
    is_set_up: bool,
    /// Why the current round has left something out.
    postponed: Option<Refusal>,
    /// The last service that was reported to have too many tags.
    shortened: Option<String>,
}

fn no_space() -> Refusal {
    Refusal::failed("the database is full, so only results of checks and removals reach it")
}

impl Progress {
    async fn update(&mut self, sync: &Synchronizer<'_>) -> Result<(), Refusal> {
        let space = if sync.store.is_full().await? { Space::Full } else { Space::Free };
        if !self.is_set_up {
            match tokens::set_up(sync.store, sync.settings).await.and(set_mirror(sync).await) {
                Ok(()) => self.is_set_up = true,
                Err(error) if space == Space::Full => self.postponed = Some(error),
                Err(error) => return Err(error),
            }
        }
        let (known, is_registered) = match self.known.take() {
            Some(known) => (known, true),
            None => {
                self.comparison_at = Instant::now() + COMPARISON_INTERVAL;
                compare(sync, space).await?
            }
        };
        let (wanted, node) = (sync.agent.contents(), sync.settings.node_name.clone());
        let planned = spawn_blocking(move || (Plan::new(&known, &wanted, &node, space), known));
        let (plan, mut known) = planned.await.map_err(Refusal::failed)?;
        if plan.is_partial || !is_registered {
            self.postponed = Some(no_space());
        }
        if let Some(service) = plan.shortened.as_ref().filter(|_| plan.shortened != self.shortened)
        {
            tracing::warn!(
                service,
                "the catalog gets only the first tags of this service, because each of its checks \
                 stores them: register it with fewer tags or checks"
            );
        }
        self.shortened.clone_from(&plan.shortened);
        self.send(sync, &mut known, plan).await?;
        self.known = is_registered.then_some(known);
        Ok(())
    }

    /// Runs a plan. An operation that is too large costs only itself, and the checks that need it.
    async fn send(
        &mut self,
        sync: &Synchronizer<'_>,
        known: &mut Known,
        plan: Plan,
    ) -> Result<(), Refusal> {
        let mut transactions = VecDeque::from_iter(plan.into_transactions());
        while let Some(mut operations) = transactions.pop_front() {
            let mut added = Vec::new();
            operations.retain(|operation| match operation {
                Operation::Service(_, service) => {
                    added.push(service.id.clone());
                    true
                }
                Operation::Check(Verb::Set, check) => {
                    known.has_owner(&check.service_id) || added.contains(&check.service_id)
                }
                _ => true,
            });
            if operations.is_empty() {
                continue;
            }
            match sync.store.write(operations.clone()).await {
                Ok(Ok(results)) => known.note(&operations, results),
                Ok(Err(_)) => return Err(removed()),
                Err(error) if error.status != StatusCode::PAYLOAD_TOO_LARGE => return Err(error),
                Err(error) if operations.len() == 1 => self.postponed = Some(error),
                Err(_) => {
                    transactions.push_front(operations.split_off(operations.len() / 2));
                    transactions.push_front(operations);
                }
            }
        }
        Ok(())
    }
}

fn removed() -> Refusal {
    Refusal::failed(
        "the catalog lacks the node or a service: a client removed it, or the database is full",
    )
}

async fn write(sync: &Synchronizer<'_>, operations: Vec<Operation>) -> Result<(), Refusal> {
    sync.store.write(operations).await?.map(drop).map_err(|_| removed())
}

async fn set_mirror(sync: &Synchronizer<'_>) -> Result<(), Refusal> {
    let Some(prefix) = sync.mirror.map(str::to_owned) else { return Ok(()) };
    // A full database would refuse the command.
    if sync.store.read(|it| it.mirror().unwrap_or_default().to_owned()).await? == prefix {
        return Ok(());
    }
    if sync.store.backend.write(Command::Mirror(prefix.clone())).await?.is_err() {
        tracing::error!(
            prefix,
            "--consul-kv-prefix has no effect, because etcd keys with this prefix exist: \
             delete them and restart, or choose another prefix"
        );
    }
    Ok(())
}

/// Registers the node if necessary, and returns its items in the catalog. Also returns whether the
/// node itself is up to date, which needs space.
async fn compare(sync: &Synchronizer<'_>, space: Space) -> Result<(Known, bool), Refusal> {
    let members = sync.store.backend.members().await?;
    let (node, server) = (own_node(sync.settings), own_service(sync, &members));
    let name = node.name.clone();
    let read = move |it: &Registry| {
        (it.node(&name).cloned(), it.services(Some(&name)), it.checks(Some(&name)))
    };
    let (stored, services, checks) = sync.store.read(read).await?;
    let member = sync.store.backend.info().member_id;
    let owner = checks.iter().find_map(|check| member_of(check));
    if let Some(other) = members.iter().find(|it| Some(it.id) == owner && it.id != member) {
        return Err(Refusal::failed(format!(
            "member {} has the node name {:?} too: give each its own node_name",
            other.name, node.name
        )));
    }
    let mut missing = Vec::new();
    if stored.is_none_or(|stored| stored.item != node) {
        missing.push(Operation::Node(Verb::Set, node.clone()));
    }
    if !services.iter().any(|stored| stored.item == server) {
        missing.push(Operation::Service(Verb::Set, server));
    }
    let is_registered = space == Space::Free || missing.is_empty();
    if !is_registered {
        missing.clear();
    }
    // From here on, the leader keeps this check.
    if owner != Some(member) {
        missing.push(Operation::Check(Verb::Set, node_check(node.name, member, Health::Passing)));
    }
    if !missing.is_empty() {
        write(sync, missing).await?;
    }
    for check in &checks {
        sync.agent.running().get(&check.id).inspect(|running| running.resume(check));
    }
    let known = Known::new(services, checks);
    adopt_tags(sync.agent, &known).await;
    Ok((known, is_registered))
}

/// With `EnableTagOverride`, the tags in the catalog win.
async fn adopt_tags(agent: &Agent, known: &Known) {
    let _only_writer = agent.changing.lock().await;
    agent.registrations.send_if_modified(|registrations| {
        let adopted = Vec::from_iter(known.services.values().filter(|stored| {
            registrations
                .services
                .get(&stored.id)
                .is_some_and(|own| own.enable_tag_override && own.tags != stored.tags)
        }));
        for stored in &adopted {
            let own = Arc::make_mut(registrations)
                .services
                .get_mut(&stored.id)
                .expect("it was just found");
            Arc::make_mut(own).tags.clone_from(&stored.tags);
        }
        !adopted.is_empty()
    });
}

pub(crate) fn own_node(settings: &Settings) -> Node {
    let address = settings.advertise_addr.clone();
    let family = address
        .parse::<IpAddr>()
        .ok()
        .map(|ip| if ip.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] });
    let tags = ["lan", "wan"].into_iter().chain(family.into_iter().flatten());
    let mut meta = settings.node_meta.clone();
    meta.insert("consul-network-segment".to_owned(), String::new());
    CatalogNode {
        id: settings.node_id.clone(),
        node: settings.node_name.clone(),
        tagged_addresses: tags.map(|tag| (tag.to_owned(), address.clone())).collect(),
        address,
        meta,
        modify_index: 0,
    }
    .into_node()
}

fn own_service(sync: &Synchronizer<'_>, members: &[ClusterMember]) -> Service {
    let own = members.iter().find(|member| member.id == sync.store.backend.info().member_id);
    let mut service = ServiceDefinition::default();
    (service.id, service.name) = (SERVER_SERVICE.to_owned(), SERVER_SERVICE.to_owned());
    service.port = own.and_then(|own| own.peer_urls.first()).map_or(0, |url| url.port());
    service.meta = BTreeMap::from([("version".to_owned(), EMULATED_VERSION.to_owned())]);
    service.to_service(&sync.settings.node_name)
}
