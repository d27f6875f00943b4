//! The reads of `/v1/catalog`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_registry::{Indexed, Instance, Node, Registry, Scope};
use serde_json::{Value, json};

use super::definitions::ServiceDetails;
use super::render;
use crate::acl::Resource;
use crate::formats::json::stored;
use crate::http::{Answer, Call, Origin, Refusal};

/// Whether a node has the labels of `?node-meta=key:value`.
pub(super) fn has_meta(call: &Call, node: &Node) -> bool {
    call.values("node-meta").all(|pair| {
        let (key, value) = pair.split_once(':').unwrap_or((pair, ""));
        node.meta.get(key).is_some_and(|given| given == value)
    })
}

/// The rendered values that pass `?filter`.
pub(super) fn filtered(
    call: &Call,
    sample: &Value,
    values: impl Iterator<Item = Value>,
) -> Result<Vec<Value>, Refusal> {
    let filter = call.filter(sample)?;
    Ok(values.filter(|value| filter.accepts(value)).collect())
}

/// The instances that the client may read, and selects by tags and labels. Both `/v1/catalog` and
/// `/v1/health` list them in this order: Traefik pairs the two lists by position.
async fn select(
    call: &Call,
    scope: Scope,
    read: impl FnOnce(&Registry) -> Vec<Instance> + Send + 'static,
) -> Result<(Vec<Instance>, Origin), Refusal> {
    let (mut instances, origin) = call.read(scope, read).await?;
    instances.retain(|Instance { node, service, .. }| {
        let has_tag = |tag| service.tags.iter().any(|given| given.eq_ignore_ascii_case(tag));
        call.values("tag").all(has_tag)
            && has_meta(call, node)
            && call.rights.reads(Resource::Node, &node.name)
            && call.rights.reads_service(service)
            // No instance is imported from a peer.
            && call.value("peer").is_empty()
    });
    Ok((instances, origin))
}

pub(super) async fn select_instances(call: &Call) -> Result<(Vec<Instance>, Origin), Refusal> {
    let name = call.required("service name")?;
    select(call, Scope::Service(name.clone()), move |it| it.instances(Some(&name))).await
}

/// The instances that are registered as proxies of a service.
pub(super) async fn select_proxies(call: &Call) -> Result<(Vec<Instance>, Origin), Refusal> {
    let name = call.required("service name")?;
    let (mut instances, origin) = select(call, Scope::Catalog, |it| it.instances(None)).await?;
    instances.retain(|Instance { service, .. }| {
        let details: ServiceDetails = stored(&service.details);
        let served = details.destination().or(details.is_native_proxy().then_some(&service.name));
        served.is_some_and(|served| served.eq_ignore_ascii_case(&name))
    });
    instances.sort_by(|a, b| (&a.node.name, &a.service.id).cmp(&(&b.node.name, &b.service.id)));
    Ok((instances, origin))
}

pub(crate) async fn datacenters(call: &Call) -> Answer {
    Ok(call.json(&[&call.consul.settings.datacenter]))
}

pub(crate) async fn nodes(call: &Call) -> Answer {
    let (mut nodes, origin) = call.read(Scope::Nodes, Registry::nodes).await?;
    nodes.retain(|node| has_meta(call, node) && call.rights.reads(Resource::Node, &node.name));
    let render = |node: &Indexed<Node>| render::node(node, &call.consul.settings.datacenter);
    call.found(
        &filtered(call, &render(&Indexed::default()), nodes.iter().map(|node| render(node)))?,
        origin,
    )
}

pub(crate) async fn node(call: &Call) -> Answer {
    let by_id = |service: Value| (service["ID"].as_str().unwrap_or_default().to_owned(), service);
    node_with(call, |services| services.into_iter().map(by_id).collect()).await
}

pub(crate) async fn node_services(call: &Call) -> Answer {
    node_with(call, Value::Array).await
}

async fn node_with(call: &Call, arrange: impl FnOnce(Vec<Value>) -> Value) -> Answer {
    let name = call.required("node name")?;
    let read = move |registry: &Registry| {
        let node = registry.node(&name).or_else(|| registry.node_with_id(&name))?;
        Some((node.clone(), registry.services(Some(&node.name))))
    };
    let (found, origin) = call.read(Scope::Catalog, read).await?;
    let Some((node, mut services)) =
        found.filter(|(node, _)| call.rights.reads(Resource::Node, &node.name))
    else {
        return call.found(&Value::Null, origin);
    };
    services.retain(|service| call.rights.reads_service(service));
    let services = filtered(
        call,
        &render::service(&Indexed::default()),
        services.iter().map(|it| render::service(it)),
    )?;
    let node = render::node(&node, &call.consul.settings.datacenter);
    call.found(&json!({ "Node": node, "Services": arrange(services) }), origin)
}

pub(crate) async fn services(call: &Call) -> Answer {
    let mut tags = BTreeMap::<String, BTreeSet<String>>::new();
    let mut add = |service: &quorate_registry::Service| {
        tags.entry(service.name.clone()).or_default().extend(service.tags.clone());
    };
    let origin = if call.has("node-meta") || call.has("filter") {
        let render = |instance: &Instance| {
            render::service_on_node(instance, &call.consul.settings.datacenter)
        };
        let filter = call.filter(&render(&render::sample()))?;
        let (instances, origin) = select(call, Scope::Catalog, |it| it.instances(None)).await?;
        instances.iter().filter(|it| filter.accepts(&render(it))).for_each(|it| add(&it.service));
        origin
    } else {
        // Results of checks do not wake this query.
        let (services, origin) = call.read(Scope::Services, |it| it.services(None)).await?;
        services.iter().filter(|it| call.rights.reads_service(it)).for_each(|it| add(it));
        origin
    };
    call.found(&tags, origin)
}

pub(crate) async fn service(call: &Call) -> Answer {
    list(call, select_instances(call).await?)
}

pub(crate) async fn proxies(call: &Call) -> Answer {
    list(call, select_proxies(call).await?)
}

fn list(call: &Call, (instances, origin): (Vec<Instance>, Origin)) -> Answer {
    let render =
        |instance: &Instance| render::service_on_node(instance, &call.consul.settings.datacenter);
    call.found(&filtered(call, &render(&render::sample()), instances.iter().map(render))?, origin)
}
