//! The writes of `/v1/catalog`, for nodes without an agent.

use std::collections::BTreeMap;

use quorate_registry::{Check, Failure, Node, Operation, Registry, Service, Verb};
use serde::Deserialize;

use super::definitions::{CatalogCheck, CatalogNode, ServiceDefinition};
use crate::acl::{Level, Resource};
use crate::http::{Answer, Call, Refusal};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Registration {
    datacenter: String,
    id: String,
    node: String,
    address: String,
    tagged_addresses: BTreeMap<String, String>,
    node_meta: BTreeMap<String, String>,
    skip_node_update: bool,
    service: Option<ServiceDefinition>,
    check: Option<CatalogCheck>,
    checks: Vec<CatalogCheck>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Removal {
    datacenter: String,
    node: String,
    service_id: String,
    check_id: String,
}

fn check_datacenter(call: &Call, datacenter: &str) -> Result<(), Refusal> {
    let is_own = ["", &call.consul.settings.datacenter].contains(&datacenter);
    if is_own { Ok(()) } else { Err(Refusal::failed("No path to datacenter")) }
}

pub(crate) async fn register(call: &Call) -> Answer {
    let Registration {
        datacenter,
        id,
        node: name,
        address,
        tagged_addresses,
        node_meta: meta,
        skip_node_update,
        service,
        check,
        checks,
    } = call.decode().await?;
    check_datacenter(call, &datacenter)?;
    let node =
        CatalogNode { id, node: name.clone(), address, tagged_addresses, meta, modify_index: 0 };
    node.check()?;
    if node.address.is_empty() && !skip_node_update {
        return Err(Refusal::failed("Must provide address if SkipNodeUpdate is not set"));
    }
    let verb = if skip_node_update { Verb::Ensure } else { Verb::Set };
    let mut operations = vec![Operation::Node(verb, node.into_node())];
    if let Some(mut service) = service {
        service.check_for_catalog()?;
        operations.push(Operation::Service(Verb::Set, service.to_service(&name)));
    }
    for mut check in checks.into_iter().chain(check) {
        if !check.node.is_empty() && check.node != name {
            return Err(Refusal::failed(format!(
                "check node {:?} does not match node {name:?}",
                check.node
            )));
        }
        check.node.clone_from(&name);
        check.fill_in_type();
        operations.push(Operation::Check(Verb::Set, check.into_check()?));
    }
    authorize(call, &operations).await?;
    call.consul.write(operations).await?.map_err(|failures| {
        assert_eq!(failures[0].1, Failure::MissingService, "the first operation writes the node");
        Refusal::failed(format!(
            "failed inserting check: Missing service registration on node {name:?}"
        ))
    })?;
    Ok(call.json(&true))
}

pub(crate) async fn deregister(call: &Call) -> Answer {
    let Removal { datacenter, node, service_id, check_id } = call.decode().await?;
    check_datacenter(call, &datacenter)?;
    if node.is_empty() {
        return Err(Refusal::failed("Must provide node"));
    }
    let operations = vec![if !service_id.is_empty() {
        Operation::Service(Verb::Delete, Service { node, id: service_id, ..Service::default() })
    } else if !check_id.is_empty() {
        Operation::Check(Verb::Delete, Check { node, id: check_id, ..Check::default() })
    } else {
        Operation::Node(Verb::Delete, Node { name: node, ..Node::default() })
    }];
    authorize(call, &operations).await?;
    Ok(call.json(&call.consul.write(operations).await?.is_ok()))
}

/// Checks that the client may write the items of these operations, and the items that they replace.
pub(crate) async fn authorize(call: &Call, operations: &[Operation]) -> Result<(), Refusal> {
    let changes_catalog = |it: &&Operation| {
        !it.is_read()
            && matches!(it, Operation::Node(..) | Operation::Service(..) | Operation::Check(..))
    };
    let operations = Vec::from_iter(operations.iter().filter(changes_catalog).cloned());
    if !call.rights.is_enforced() || operations.is_empty() {
        return Ok(());
    }
    let all = move |registry: &Registry| {
        Vec::from_iter(operations.iter().flat_map(|it| owners(registry, it, &operations)))
    };
    let owners = call.consul.read(all).await?;
    owners
        .iter()
        .try_for_each(|(resource, name)| call.rights.require(*resource, name, Level::Write))
}

/// The nodes and services that an operation changes.
fn owners(
    registry: &Registry,
    operation: &Operation,
    all: &[Operation],
) -> Vec<(Resource, String)> {
    let of_node = |name: &str| (Resource::Node, name.to_owned());
    let of_service = |service: &Service| (Resource::Service, service.name.clone());
    let of_check = |check: &Check| {
        let new = all.iter().find_map(|it| match it {
            Operation::Service(_, service) if service.id == check.service_id => Some(service),
            _ => None,
        });
        let service = new.or_else(|| Some(&registry.service(&check.node, &check.service_id)?.item));
        service.map_or_else(|| of_node(&check.node), of_service)
    };
    let is_delete = |verb| matches!(verb, Verb::Delete | Verb::DeleteAt(_));
    let (new, old) = match operation {
        Operation::Node(verb, node) => {
            let is_kept = registry.node(&node.name).is_some_and(|it| {
                *verb == Verb::Ensure || (*verb == Verb::Set && it.item == *node)
            });
            let renamed = registry.node_with_id(&node.id).map(|it| of_node(&it.name));
            if is_kept { (None, None) } else { (Some(of_node(&node.name)), renamed) }
        }
        Operation::Service(verb, service) => {
            let old = registry.service(&service.node, &service.id).map(|it| of_service(it));
            ((!is_delete(*verb)).then(|| of_service(service)), old)
        }
        Operation::Check(verb, check) => {
            let old = registry.check(&check.node, &check.id).map(|it| of_check(it));
            ((!is_delete(*verb)).then(|| of_check(check)), old)
        }
        _ => (None, None),
    };
    new.into_iter().chain(old).collect()
}
