//! Nodes, services and checks in answers. Clients see the difference between `null` and an empty
//! list or map, so each field follows Consul.

use quorate_consul_catalog::definitions::{CheckDetails, NodeDetails, ServiceDetails, health_name};
use quorate_consul_catalog::formats::json::stored;
use quorate_consul_catalog::formats::lazy::List;
use quorate_consul_catalog::work::Work;
use quorate_registry::{Check, Indexed, Node, Placement, Service};
use serde::Serialize;
use serde_json::{Value, json};

fn is_empty(value: &Value) -> bool {
    *value == "" || *value == json!({}) || *value == json!([])
}

fn or_null(value: impl Serialize) -> Value {
    Some(json!(value)).filter(|value| !is_empty(value)).unwrap_or_default()
}

/// Removes these fields if they are empty.
fn without_empty(mut value: Value, names: &[&str]) -> Value {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, field| !(names.contains(&name.as_str()) && is_empty(field)));
    }
    value
}

fn proxy(details: &ServiceDetails) -> Value {
    let mut proxy = json!({ "MeshGateway": {}, "Expose": {} });
    details.proxy.iter().for_each(|(name, value)| proxy[name] = value.clone());
    proxy
}

pub(crate) fn node(node: &Indexed<Node>, datacenter: &str) -> Value {
    json!({
        "ID": node.id,
        "Node": node.name,
        "Address": node.address,
        "Datacenter": datacenter,
        "TaggedAddresses": or_null(stored::<NodeDetails>(&node.details).tagged_addresses),
        "Meta": or_null(&node.meta),
        "CreateIndex": node.create_index,
        "ModifyIndex": node.modify_index,
    })
}

/// A service as the agent shows it.
pub(crate) fn local_service(service: &Service, datacenter: &str) -> Value {
    let mut value = service_fields(service);
    value["Datacenter"] = datacenter.into();
    value
}

fn service_fields(service: &Service) -> Value {
    let details: ServiceDetails = stored(&service.details);
    let value = json!({
        "Kind": details.kind,
        "ID": service.id,
        "Service": service.name,
        "Tags": service.tags,
        "Address": service.address,
        "TaggedAddresses": details.tagged_addresses,
        "Meta": details.meta,
        "Port": service.port,
        "Weights": details.weights,
        "EnableTagOverride": details.enable_tag_override,
        "Proxy": if details.kind.is_empty() { json!({}) } else { proxy(&details) },
        "Connect": details.connect,
        "Locality": details.locality,
        "SocketPath": details.socket_path,
        "Ports": details.ports,
    });
    without_empty(
        value,
        &["Kind", "TaggedAddresses", "Proxy", "Connect", "Locality", "SocketPath", "Ports"],
    )
}

pub(crate) fn service(service: &Indexed<Service>) -> Value {
    let mut value = service_fields(service);
    value["Meta"] = or_null(value["Meta"].take());
    for (name, default) in [("Proxy", proxy(&ServiceDetails::default())), ("Connect", json!({}))] {
        if value[name].is_null() {
            value[name] = default;
        }
    }
    value["CreateIndex"] = service.create_index.into();
    value["ModifyIndex"] = service.modify_index.into();
    value
}

/// A node and one of its services in one object.
pub(crate) fn service_on_node(instance: &Placement, datacenter: &str) -> Value {
    let Placement { node: host, service, .. } = instance;
    let (mut host, details) = (node(host, datacenter), stored::<ServiceDetails>(&service.details));
    let value = json!({
        "ID": host["ID"].take(),
        "Node": host["Node"].take(),
        "Address": host["Address"].take(),
        "Datacenter": datacenter,
        "TaggedAddresses": host["TaggedAddresses"].take(),
        "NodeMeta": host["Meta"].take(),
        "ServiceKind": details.kind,
        "ServiceID": service.id,
        "ServiceName": service.name,
        "ServiceTags": service.tags,
        "ServiceAddress": service.address,
        "ServiceTaggedAddresses": details.tagged_addresses,
        "ServiceWeights": details.weights,
        "ServiceMeta": details.meta,
        "ServicePort": service.port,
        "ServiceEnableTagOverride": details.enable_tag_override,
        "ServiceProxy": proxy(&details),
        "ServiceConnect": details.connect,
        "ServiceLocality": details.locality,
        "ServiceSocketPath": details.socket_path,
        "ServicePorts": details.ports,
        "CreateIndex": service.create_index,
        "ModifyIndex": service.modify_index,
    });
    without_empty(
        value,
        &["ServiceTaggedAddresses", "ServiceLocality", "ServiceSocketPath", "ServicePorts"],
    )
}

pub(crate) fn check(check: &Indexed<Check>) -> Value {
    let details: CheckDetails = stored(&check.details);
    json!({
        "Node": check.node,
        "CheckID": check.id,
        "Name": details.name,
        "Status": health_name(check.health),
        "Notes": details.notes,
        "Output": check.output,
        "ServiceID": check.service_id,
        "ServiceName": check.service_name,
        "ServiceTags": check.tags(),
        "Type": details.kind,
        "Definition": details.definition,
        "CreateIndex": check.create_index,
        "ModifyIndex": check.modify_index,
    })
}

/// An instance with its node. `checks` stands for the list of its checks.
pub(super) fn instance(instance: &Placement, datacenter: &str, checks: Value) -> Value {
    let (node, service) = (node(&instance.node, datacenter), service(&instance.service));
    Value::from_iter([("Node", node), ("Service", service), ("Checks", checks)])
}

/// Has the fields that a filter of instances may name.
pub(crate) fn instance_sample() -> Value {
    instance(&Placement::default(), "", json!([check(&Indexed::default())]))
}

/// An instance in an answer. It can have too many checks to render them all at once.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WithChecks<C> {
    checks: C,
    node: Value,
    service: Value,
}

pub(crate) fn with_checks(work: &Work, instance: &Placement, datacenter: &str) -> impl Serialize {
    let checks = List::of(work.over(instance.checks()).map(|it| check(it)));
    WithChecks {
        checks,
        node: node(&instance.node, datacenter),
        service: service(&instance.service),
    }
}
