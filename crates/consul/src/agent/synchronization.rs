//! Copies the agent's node, services and checks to the catalog. Changes follow at once. Every minute
//! the agent also compares with the catalog, and undoes what clients have changed there.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use quorate_api::etcd::ClusterMember;
use quorate_node::rate_limit::RateLimit;
use quorate_registry::{Check, Command, Health, Node, Operation, Registry, Scope, Service, Verb};
use tokio::time::{Instant, sleep, timeout_at};

use crate::EMULATED_VERSION;
use crate::acl::tokens;
use crate::catalog::{CatalogNode, NODE_CHECK, SERVER_SERVICE, ServiceDefinition};
use crate::cluster::{member_of, node_check};
use crate::consul::Consul;
use crate::http::{BODY_BYTES_MAX, Refusal};

const COMPARISON_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Operations in one transaction.
const BATCH_MAX: usize = 64;

/// The services and checks of this node, by their IDs in lower case.
#[derive(Default)]
struct Items {
    services: BTreeMap<String, Service>,
    checks: BTreeMap<String, Check>,
}

impl Items {
    fn new(
        services: impl IntoIterator<Item = Service>,
        checks: impl IntoIterator<Item = Check>,
    ) -> Self {
        let mut items = Self {
            services: services.into_iter().map(|it| (it.id.to_ascii_lowercase(), it)).collect(),
            checks: checks.into_iter().map(|it| (it.id.to_ascii_lowercase(), it)).collect(),
        };
        // These belong to the node.
        items.services.remove(SERVER_SERVICE);
        items.checks.remove(&NODE_CHECK.to_ascii_lowercase());
        items
    }

    /// The operations that turn these items into the wanted ones. A check follows its service.
    fn changes_to(&self, wanted: &Self) -> Vec<Operation> {
        let services = differences(&self.services, &wanted.services)
            .map(|(verb, it)| Operation::Service(verb, it));
        let checks =
            differences(&self.checks, &wanted.checks).map(|(verb, it)| Operation::Check(verb, it));
        let (removals, writes): (Vec<_>, Vec<_>) = services.chain(checks).partition(|it| {
            matches!(it, Operation::Service(Verb::Delete, _) | Operation::Check(Verb::Delete, _))
        });
        // A check that has moved to another service must leave the old one before that is deleted.
        [writes, removals].concat()
    }
}

fn differences<'a, T: Clone + PartialEq>(
    known: &'a BTreeMap<String, T>,
    wanted: &'a BTreeMap<String, T>,
) -> impl Iterator<Item = (Verb, T)> + 'a {
    let changed = wanted.iter().filter(|(id, item)| known.get(*id) != Some(item));
    let removed = known.iter().filter(|(id, _)| !wanted.contains_key(*id));
    changed
        .map(|(_, item)| (Verb::Set, item.clone()))
        .chain(removed.map(|(_, item)| (Verb::Delete, item.clone())))
}

/// Never ends.
pub(crate) async fn synchronize(consul: &Arc<Consul>) {
    tokio::join!(follow_agent(consul), follow_leader(consul), follow_restores(consul));
}

/// A snapshot may be restored through any member, and replaces the registrations of all.
async fn follow_restores(consul: &Consul) {
    let Ok(mut restores) = consul.backend.subscribe(Scope::Restore).await else { return };
    loop {
        restores.changed().await;
        consul.agent.note_restore();
    }
}

async fn follow_leader(consul: &Consul) {
    let mut roles = consul.backend.handle().role_changes();
    loop {
        let has_leader = roles.borrow_and_update().leader.is_some();
        {
            let mut since =
                consul.agent.leaderless_since.lock().unwrap_or_else(PoisonError::into_inner);
            *since = (!has_leader).then(|| since.unwrap_or_else(Instant::now));
        }
        if roles.changed().await.is_err() {
            return;
        }
    }
}

async fn follow_agent(consul: &Arc<Consul>) {
    let (mut wanted, warnings) = (consul.agent.wanted.subscribe(), RateLimit::default());
    let mut progress =
        Progress { known: None, comparison_at: Instant::now(), comparisons: 0, is_set_up: false };
    loop {
        let counts = *wanted.borrow_and_update();
        if counts.comparisons != progress.comparisons || Instant::now() >= progress.comparison_at {
            (progress.known, progress.comparisons) = (None, counts.comparisons);
        }
        let updated = progress.update(consul).await;
        consul.agent.attempted.send_replace(Some(counts.changes));
        match updated {
            Ok(()) => _ = timeout_at(progress.comparison_at, wanted.changed()).await,
            Err(error) => {
                if warnings.report().is_some() {
                    tracing::warn!(%error, "cannot register this node's services in the catalog; retrying");
                }
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

struct Progress {
    /// What the catalog has; `None` if that must be read.
    known: Option<Items>,
    comparison_at: Instant,
    comparisons: u64,
    /// Whether the writes that follow each start are done.
    is_set_up: bool,
}

impl Progress {
    async fn update(&mut self, consul: &Arc<Consul>) -> Result<(), Refusal> {
        if !self.is_set_up {
            tokens::set_up(consul).await?;
            set_mirror(consul).await?;
            self.is_set_up = true;
        }
        let known = match self.known.take() {
            Some(known) => known,
            None => {
                self.comparison_at = Instant::now() + COMPARISON_INTERVAL;
                compare(consul).await?
            }
        };
        let (services, checks) = consul.agent.items(consul.node_name());
        let wanted = Items::new(services, checks);
        for batch in batches(known.changes_to(&wanted)) {
            write(consul, batch).await?;
        }
        self.known = Some(wanted);
        Ok(())
    }
}

/// Splits operations into transactions that fit into a request.
fn batches(operations: Vec<Operation>) -> Vec<Vec<Operation>> {
    let (mut batches, mut bytes) = (Vec::<Vec<Operation>>::new(), 0);
    for operation in operations {
        let size = Command::Transaction(vec![operation.clone()]).encode().len();
        bytes += size;
        match batches.last_mut() {
            Some(batch) if batch.len() < BATCH_MAX && bytes <= BODY_BYTES_MAX => {
                batch.push(operation);
            }
            _ => {
                batches.push(vec![operation]);
                bytes = size;
            }
        }
    }
    batches
}

async fn write(consul: &Consul, operations: Vec<Operation>) -> Result<(), Refusal> {
    consul
        .write(operations)
        .await?
        .map(drop)
        .map_err(|_| Refusal::failed("a client has removed the node or a service"))
}

async fn set_mirror(consul: &Consul) -> Result<(), Refusal> {
    let Some(prefix) = consul.mirror.clone() else { return Ok(()) };
    // A full database would refuse the command, and so keep the results of checks out of the catalog.
    if consul.read(|it| it.mirror().unwrap_or_default().to_owned()).await? == prefix {
        return Ok(());
    }
    if consul.backend.write(Command::Mirror(prefix.clone())).await?.is_err() {
        tracing::error!(
            prefix,
            "--consul-kv-prefix has no effect, because etcd keys with this prefix exist: \
             delete them and restart, or choose another prefix"
        );
    }
    Ok(())
}

/// Registers the node if necessary, and returns its items in the catalog.
async fn compare(consul: &Arc<Consul>) -> Result<Items, Refusal> {
    let members = consul.backend.members().await?;
    let (node, server) = (own_node(consul), own_service(consul, &members));
    let name = node.name.clone();
    let read = move |it: &Registry| {
        (it.node(&name).cloned(), it.services(Some(&name)), it.checks(Some(&name)))
    };
    let (stored, services, checks) = consul.read(read).await?;
    let member = consul.backend.info().member_id;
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
    // From here on, the leader keeps this check.
    if owner != Some(member) {
        missing.push(Operation::Check(Verb::Set, node_check(node.name, member, Health::Passing)));
    }
    if !missing.is_empty() {
        write(consul, missing).await?;
    }
    for check in &checks {
        consul.agent.running().get(&check.id).inspect(|running| running.resume(check));
    }
    let known = Items::new(
        services.iter().map(|it| it.item.clone()),
        checks.iter().map(|it| it.item.clone()),
    );
    adopt_tags(consul, &known).await;
    tokens::remove_expired(consul).await?;
    Ok(known)
}

/// With `EnableTagOverride`, the tags in the catalog win.
async fn adopt_tags(consul: &Consul, known: &Items) {
    let _only_writer = consul.agent.changing.lock().await;
    consul.agent.registrations.send_if_modified(|registrations| {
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

pub(super) fn own_node(consul: &Consul) -> Node {
    let settings = &consul.settings;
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

fn own_service(consul: &Consul, members: &[ClusterMember]) -> Service {
    let own = members.iter().find(|member| member.id == consul.backend.info().member_id);
    let mut service = ServiceDefinition::default();
    (service.id, service.name) = (SERVER_SERVICE.to_owned(), SERVER_SERVICE.to_owned());
    service.port = own.and_then(|own| own.peer_urls.first()).map_or(0, |url| url.port());
    service.meta = BTreeMap::from([("version".to_owned(), EMULATED_VERSION.to_owned())]);
    service.to_service(consul.node_name())
}
