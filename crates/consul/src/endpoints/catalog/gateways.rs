//! Finds the gateways whose entries name a service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use quorate_consul_catalog::definitions::gateway_kind;
use quorate_consul_catalog::definitions::proxy::GatewayKind;
use quorate_consul_mesh::{Entry, Kind, stored};
use quorate_registry::{Placement, Registry, Scope};

use crate::consul::lock;
use crate::endpoints::mesh::gateway_scope;
use crate::exchange::Origin;

/// Rebuilt after each change of a gateway's entry.
#[derive(Default)]
pub(super) struct Gateways(Mutex<Directory>);

#[derive(Default)]
struct Directory {
    index: u64,
    /// The names of gateways, by their kind and by a service in lower case.
    names: BTreeMap<Kind, BTreeMap<String, BTreeSet<String>>>,
}

/// The gateways of one kind for one service.
pub(super) struct Linked {
    kind: GatewayKind,
    names: BTreeSet<String>,
}

impl Gateways {
    /// Runs within a read of the registry. `service` is in lower case.
    pub(super) fn of(&self, registry: &Registry, kind: GatewayKind, service: &str) -> Linked {
        let (mut directory, index) = (lock(&self.0), registry.index_of(&gateway_scope()));
        if directory.index != index {
            let names = [Kind::IngressGateway, Kind::TerminatingGateway]
                .map(|kind| (kind, by_service(registry, kind)));
            *directory = Directory { index, names: names.into() };
        }
        let names = directory.names.get(&kind.into()).and_then(|all| all.get(service));
        Linked { kind, names: names.cloned().unwrap_or_default() }
    }
}

fn by_service(registry: &Registry, kind: Kind) -> BTreeMap<String, BTreeSet<String>> {
    let mut names = BTreeMap::<_, BTreeSet<_>>::new();
    for document in stored::all(registry, kind) {
        let entry = Entry::of(kind, &document);
        let services: Vec<_> = match &entry {
            Entry::Ingress(gateway) => gateway.services().map(|service| &service.name).collect(),
            Entry::Terminating(gateway) => gateway.services.iter().map(|link| &link.name).collect(),
            _ => Vec::new(),
        };
        for service in services {
            names.entry(service.to_ascii_lowercase()).or_default().insert(entry.name().to_owned());
        }
    }
    names
}

impl Linked {
    pub(super) fn add_scopes(&self, registry: &Registry, origin: &mut Origin) {
        origin.add_scope(registry, gateway_scope());
        for name in &self.names {
            origin.add_scope(registry, Scope::Service(name.to_ascii_lowercase()));
        }
    }

    /// Only the entry's own spelling counts: a token for `EGRESS` must not attract the calls for `egress`.
    pub(super) fn add_placements(&self, registry: &Registry, instances: &mut Vec<Placement>) {
        for name in &self.names {
            let is_gateway = |found: &Placement| {
                found.service.name == *name && gateway_kind(&found.service) == Some(self.kind)
            };
            instances.extend(registry.placements(Some(name)).into_iter().filter(is_gateway));
        }
    }
}
