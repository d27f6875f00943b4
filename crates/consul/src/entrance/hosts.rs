//! Lets an agent change its own node in the catalog, and no other.
//!
//! The first registration needs the right to write the node. It leaves the digest of the agent's
//! secret in the node's check. From then on that secret proves who the agent is.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use quorate_consul_agent::{Enrolled, removed};
use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_catalog::definitions::{
    AgentMark, CheckDetails, NODE_CHECK, SERVER_SERVICE, ServiceDetails, agent_check,
};
use quorate_consul_catalog::formats::{json, now};
use quorate_consul_catalog::limits;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_pilot::liveness::SILENCE_MS_MAX;
use quorate_registry::{Check, Health, Node, Operation, Registry, Row, Stored, Verb};
use quorate_store_service::Consistency;

use crate::access;
use crate::consul::Consul;
use crate::messages::Identity;
use crate::roll::{Checked, Host};
use crate::settings::VERSION_LABEL;

pub(super) fn lacks_node_right(name: &str) -> Refusal {
    Refusal::forbidden(format!(
        "Permission denied: the agent's token needs `node {name:?} {{ policy = \"write\" }}`: set acl.tokens.agent"
    ))
}

/// Whether a member or a live agent other than this one holds a node.
fn is_taken(check: &Check, own_digest: Option<&str>) -> bool {
    let CheckDetails { member, agent, .. } = json::stored(&check.details);
    let is_other = |mark: AgentMark| !mark.digest.is_empty() && Some(&*mark.digest) != own_digest;
    member.is_some() || (check.health == Health::Passing && agent.is_some_and(is_other))
}

/// What the catalog has under the name and the ID of a node.
struct Present {
    node: Option<Stored<Node>>,
    enrolled: Enrolled,
    /// Another node with the ID, which a registration would rename.
    namesake: Option<(String, Option<Stored<Check>>)>,
}

impl Present {
    fn of(registry: &Registry, node: &Node) -> Self {
        let name = Some(&*node.name);
        let namesake =
            registry.node_with_id(&node.id).filter(|it| !it.name.eq_ignore_ascii_case(&node.name));
        Self {
            node: registry.node(&node.name).cloned(),
            enrolled: Enrolled {
                services: registry.services(name),
                checks: registry.checks(name),
                is_registered: true,
                silence: Duration::ZERO,
            },
            namesake: namesake
                .map(|it| (it.name.clone(), registry.check(&it.name, NODE_CHECK).cloned())),
        }
    }
}

pub(super) async fn enroll(
    consul: &Consul,
    identity: &Identity,
    node: Node,
    token: &str,
) -> Result<Enrolled, Refusal> {
    let (store, name, digest) = (consul.store(), &identity.node, identity.digest());
    let write_node = Operation::Node(Verb::Set, node.clone());
    Refusal::check_names(std::slice::from_ref(&write_node))?;
    limits::check_item(consul.item_bytes_max(), &write_node)?;
    if node.name != *name || name.is_empty() {
        return Err(Refusal::bad("an agent registers only its own node"));
    }
    let wanted = node.clone();
    let Present { node: stored, mut enrolled, namesake } =
        store.read(move |it| Present::of(it, &wanted)).await?;
    let old = enrolled.checks.iter().find(|check| check.id == NODE_CHECK).cloned();
    let new = agent_check(
        name.clone(),
        AgentMark { digest: digest.clone(), ..AgentMark::default() },
        Health::Passing,
    );
    let is_own = old.as_ref().is_some_and(|it| {
        json::stored::<CheckDetails>(&it.details).agent.is_some_and(|it| it.digest == digest)
    });
    let is_current = stored.as_ref().is_some_and(|it| it.item == node);

    // An expired token must not stop the results of checks, also after an upgrade.
    if !is_own || stored.is_none_or(|stored| without_version(&stored) != without_version(&node)) {
        let rights = access::resolve(consul, token, None, Consistency::Linearizable).await?;
        for name in namesake.iter().map(|(name, _)| name).chain([name]) {
            rights
                .require(Resource::Node, name, Level::Write)
                .map_err(|_| lacks_node_right(name))?;
        }
    }
    let conflict = |text| Err(Refusal::new(StatusCode::CONFLICT, text));
    if old.as_ref().is_some_and(|check| is_taken(check, Some(&digest))) {
        return conflict(format!(
            "a server or a running agent has the node name {name:?}: give each its own node_name. \
             An agent that has only changed its address takes over once its node has failed"
        ));
    }
    if let Some((other, _)) =
        namesake.filter(|(_, check)| check.as_ref().is_some_and(|it| is_taken(it, None)))
    {
        return conflict(format!(
            "the node {other:?} has the ID {}: give each its own node_id and data_dir",
            node.id
        ));
    }
    let mut missing = Vec::new();
    if !is_current {
        enrolled.is_registered = !store.is_full().await?;
        missing.extend(enrolled.is_registered.then_some(write_node));
    }
    if old.as_ref().is_none_or(|old| old.health != new.health || old.details != new.details) {
        // Of two agents that want the name at once, one fails here.
        missing
            .push(Operation::Check(Verb::SetAt(old.as_ref().map_or(0, |it| it.modify_index)), new));
    }
    if !missing.is_empty() {
        store.write(missing).await?.map_err(|_| removed())?;
    }
    Ok(Enrolled { silence: old.and_then(|it| silence(&it)).unwrap_or_default(), ..enrolled })
}

fn without_version(node: &Node) -> Node {
    let mut node = node.clone();
    node.meta.remove(VERSION_LABEL);
    node
}

/// The time since the last heartbeat, if the node with this check has failed.
fn silence(check: &Check) -> Option<Duration> {
    let mark = json::stored::<CheckDetails>(&check.details).agent.filter(|it| it.failed_at > 0)?;
    let seconds = u64::try_from(now().as_second() - mark.failed_at).unwrap_or(0);
    Some(Duration::from_secs(seconds) + Duration::from_millis(SILENCE_MS_MAX))
}

/// The node of this agent. `None` if it is gone, or another agent has taken it over.
async fn own_host(consul: &Consul, identity: &Identity) -> Result<Option<Host>, Refusal> {
    let name = identity.node.clone();
    let checked = consul.store().read(move |it| Checked::named(it, &name)).await?;
    Ok(checked.and_then(Checked::into_host).filter(|host| host.mark.digest == identity.digest()))
}

pub(super) fn check_operations(
    consul: &Consul,
    identity: &Identity,
    operations: &[Operation],
) -> Result<(), Refusal> {
    let is_reserved = |name: &str| name.eq_ignore_ascii_case(SERVER_SERVICE);
    for operation in operations {
        let is_allowed = match operation {
            Operation::Service(Verb::Set | Verb::Delete, it) => {
                it.node == identity.node && !is_reserved(&it.id) && !is_reserved(&it.name)
            }
            Operation::Check(Verb::Set | Verb::Delete, it) => {
                it.node == identity.node && !it.id.eq_ignore_ascii_case(NODE_CHECK)
            }
            _ => false,
        };
        if !is_allowed {
            return Err(Refusal::forbidden(format!(
                "Permission denied: an agent writes only to its own node, and no service {SERVER_SERVICE:?}"
            )));
        }
        limits::check_item(consul.item_bytes_max(), operation)?;
    }
    Ok(())
}

/// Each written service needs a token that may write it: its own, or that of the agent.
pub(super) async fn authorize_services(
    consul: &Consul,
    operations: &[Operation],
    agent_token: &str,
    tokens: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let mut resolved = BTreeMap::new();
    'services: for operation in operations {
        let Operation::Service(Verb::Set, service) = operation else { continue };
        let details: ServiceDetails = json::stored(&service.details);
        for token in tokens.get(&service.id).map(String::as_str).into_iter().chain([agent_token]) {
            if !resolved.contains_key(token) {
                let rights =
                    match access::resolve(consul, token, None, Consistency::Linearizable).await {
                        Err(error) if error.status != StatusCode::FORBIDDEN => return Err(error),
                        rights => rights.unwrap_or_default(),
                    };
                resolved.insert(token, rights);
            }
            let mut names = details.destinations().chain([service.name.as_str()]);
            if names
                .all(|name| resolved[token].require(Resource::Service, name, Level::Write).is_ok())
            {
                continue 'services;
            }
        }
        return Err(Refusal::forbidden(format!(
            "Permission denied: no token may write the service {:?}: set its token, or acl.tokens.config_file_service_registration",
            service.name
        )));
    }
    Ok(())
}

/// `None` if an operation failed, or the node is no longer the agent's.
pub(super) async fn write(
    consul: &Consul,
    identity: &Identity,
    operations: Vec<Operation>,
) -> Result<Option<Vec<Vec<Row>>>, Refusal> {
    if own_host(consul, identity).await?.is_none() {
        return Ok(None);
    }
    limits::check_products(consul.store(), &operations).await?;
    Ok(consul.store().write(operations).await?.ok())
}

pub(super) async fn leave(consul: &Consul, identity: &Identity) -> Result<(), Refusal> {
    if let Some(host) = own_host(consul, identity).await? {
        consul.store().write(host.removal()).await?.map_err(|_| removed())?;
        tracing::info!(node = identity.node, "an agent has left");
    }
    Ok(())
}
