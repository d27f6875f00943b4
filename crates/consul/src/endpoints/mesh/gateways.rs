//! `/v1/catalog/gateway-services`: the services in the entry of a gateway.

use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_mesh::{Entry, Kind, stored};
use quorate_registry::Registry;
use serde_json::{Value, json};

use super::gateway_scope;
use crate::exchange::{Answer, Call};

pub(crate) async fn services(call: &Call) -> Answer {
    let name = call.required("gateway name")?;
    call.rights.require(Resource::Service, &name, Level::Read)?;
    let read = move |registry: &Registry| {
        [Kind::IngressGateway, Kind::TerminatingGateway]
            .map(|kind| (kind, stored::find(registry, kind, &name).cloned()))
    };
    let (documents, origin) = call.read(gateway_scope(), read).await?;
    let mut rows = Vec::new();
    for (kind, document) in documents {
        let Some(document) = document else { continue };
        let entry = Entry::of(kind, &document);
        let is_readable = |name: &str| call.rights.reads(Resource::Service, name);
        for (service, mut row) in links(&entry) {
            if is_readable(entry.name()) && is_readable(service) {
                row["Gateway"] = json!({ "Name": entry.name() });
                row["Service"] = json!({ "Name": service });
                row["GatewayKind"] = kind.name().into();
                row["CreateIndex"] = document.create_index.into();
                row["ModifyIndex"] = document.modify_index.into();
                rows.push(row);
            }
        }
    }
    rows.sort_by_cached_key(|row| (row["Service"]["Name"].to_string(), row["Port"].as_u64()));
    call.found(&rows, origin)
}

/// Each service with its own fields.
fn links(entry: &Entry) -> Vec<(&str, Value)> {
    let without_name = |mut row: Value| {
        row.as_object_mut().map(|fields| fields.remove("Name"));
        row
    };
    let mut links = Vec::new();
    match entry {
        Entry::Ingress(gateway) => {
            for listener in &gateway.listeners {
                for service in &listener.services {
                    let mut row = without_name(json!(service));
                    (row["Port"], row["Protocol"]) =
                        (listener.port.into(), json!(listener.protocol()));
                    links.push((&*service.name, row));
                }
            }
        }
        Entry::Terminating(gateway) => {
            links.extend(
                gateway.services.iter().map(|link| (&*link.name, without_name(json!(link)))),
            );
        }
        _ => {}
    }
    links
}
