//! The feeds of ingress and terminating gateways.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::StatusCode;
use quorate_consul_catalog::acl::{Level, Resource, Rights};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_mesh::gateways::{IngressGateway, LinkedService, TerminatingGateway};
use quorate_consul_mesh::resolver::{Resolver, Subset};
use quorate_consul_mesh::{Defaults, Kind};
use quorate_consul_xds::{Ingress, Terminated, TerminatedSubset, Terminating};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::proxy::Admitted;
use super::sources::{Latest, Sources};
use super::upstreams::{Upstreams, Wanted};
use crate::following::{Known, LeafUse};
use crate::mesh::{self, escaped};

/// A configuration entry. A missing entry has its default, and the index 0.
#[derive(Default, PartialEq)]
struct Versioned<T> {
    entry: Arc<T>,
    index: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Header {
    name: String,
    modify_index: u64,
}

fn entry<T>(sources: &mut Sources, kind: Kind, name: &str) -> Latest<Versioned<T>>
where
    T: Default + DeserializeOwned + PartialEq + Send + Sync + 'static,
{
    let wanted = name.to_owned();
    sources.answer(
        format!("config/{}/{}", kind.name(), escaped(name)),
        "entry",
        move |known: &Known| {
            if known.status == StatusCode::NOT_FOUND {
                return Ok(Arc::default());
            }
            let (entry, header) = (known.decode::<T>()?, known.decode::<Header>()?);
            // One entry serves all spellings, but a token for `EDGE` must not run the gateway `edge`.
            let is_foreign = kind != Kind::ServiceResolver && header.name != wanted;
            Ok(if is_foreign {
                Arc::default()
            } else {
                Arc::new(Versioned { entry, index: header.modify_index })
            })
        },
    )
}

/// Reports a gateway without an entry, which otherwise looks healthy.
#[derive(Default)]
struct EntryWarning {
    is_logged: bool,
}

impl EntryWarning {
    fn update<T>(&mut self, kind: Kind, gateway: &str, stored: &Versioned<T>) {
        let is_missing = stored.index == 0;
        if is_missing && !self.is_logged {
            tracing::warn!(
                gateway,
                "a gateway takes no calls: write an entry of the kind {} with exactly its name",
                kind.name()
            );
        }
        self.is_logged = is_missing;
    }
}

#[derive(Default)]
pub(super) struct IngressFeeds {
    warning: EntryWarning,
    upstreams: Upstreams,
}

impl IngressFeeds {
    pub(super) fn latest(
        &mut self,
        admitted: &Admitted,
        sources: &mut Sources,
    ) -> Result<Option<Ingress>, Refusal> {
        let name = &admitted.service.service;
        let Some(stored) =
            entry::<IngressGateway>(sources, Kind::IngressGateway, name).transpose()?
        else {
            return Ok(None);
        };
        self.warning.update(Kind::IngressGateway, name, &stored);
        let (entry, mut seen, mut wanted) =
            (Arc::clone(&stored.entry), BTreeSet::new(), Vec::new());
        for listener in &entry.listeners {
            // A listener has the protocol of its services, unless the mesh carries all as TCP.
            let protocol = Some(listener.protocol());
            let new = listener.services.iter().filter(|service| seen.insert(&service.name));
            wanted.extend(new.map(|service| Wanted {
                kind: Default::default(),
                name: &service.name,
                protocol,
            }));
        }
        let upstreams = self.upstreams.latest(&wanted, admitted, sources);
        let purpose = if entry.tls.enabled {
            LeafUse::Ingress { entry_index: stored.index }
        } else {
            LeafUse::Mesh
        };
        let leaf = sources.leaf(name, purpose).transpose()?;
        Ok(leaf.map(|leaf| Ingress { leaf, entry, upstreams }))
    }
}

#[derive(Default)]
pub(super) struct TerminatingFeeds {
    warning: EntryWarning,
    entry: Arc<TerminatingGateway>,
    /// The services of the entry that the token could write at the last translation.
    permitted: BTreeSet<String>,
}

impl TerminatingFeeds {
    fn permitted_by(&self, rights: &Rights) -> BTreeSet<String> {
        let names = self.entry.services.iter().map(|link| &link.name);
        names
            .filter(|name| rights.require(Resource::Service, name, Level::Write).is_ok())
            .cloned()
            .collect()
    }

    /// Whether these rights cover other services than at the last translation.
    pub(super) fn has_other(&self, rights: &Rights) -> bool {
        self.permitted_by(rights) != self.permitted
    }

    pub(super) fn latest(
        &mut self,
        admitted: &Admitted,
        rights: &Rights,
        sources: &mut Sources,
    ) -> Result<Option<Terminating>, Refusal> {
        let gateway = &admitted.service.service;
        let Some(stored) = entry(sources, Kind::TerminatingGateway, gateway).transpose()? else {
            return Ok(None);
        };
        self.warning.update(Kind::TerminatingGateway, gateway, &stored);
        let is_new = self.entry != stored.entry;
        self.entry = Arc::clone(&stored.entry);
        let (permitted, mut role) = (self.permitted_by(rights), Terminating::default());
        for link in &self.entry.services {
            if !permitted.contains(&link.name) {
                if is_new || self.permitted.contains(&link.name) {
                    tracing::warn!(
                        gateway,
                        service = link.name,
                        "a gateway leaves out a service: its token needs service:write for it"
                    );
                }
                continue;
            }
            match terminated(link, sources) {
                Ok(Some(service)) => role.services.push(service),
                Ok(None) => role.awaited.push(link.name.clone()),
                // A server has refused the token, and the source has logged that.
                Err(_) => {}
            }
        }
        self.permitted = permitted;
        Ok(Some(role))
    }
}

/// `None` while its intentions, defaults or subsets are unknown.
fn terminated(link: &LinkedService, sources: &mut Sources) -> Result<Option<Terminated>, Refusal> {
    let (name, consul) = (&link.name, Arc::clone(&sources.subscriber.consul));
    let leaf = sources.leaf(name, LeafUse::Mesh);
    let callers = sources
        .answer(mesh::path("callers", name), "callers", move |known| consul.callers_in(known));
    let defaults =
        sources.answer(mesh::path("defaults", name), "defaults", Known::decode::<Defaults>);
    let resolver = entry::<Resolver>(sources, Kind::ServiceResolver, name);
    let whole = TerminatedSubset {
        name: String::new(),
        pool: sources.applications(name, &Subset::default()),
    };
    let leaf = leaf.transpose()?;
    let (Some(callers), Some(defaults), Some(resolver)) =
        (callers.transpose()?, defaults.transpose()?, resolver.transpose()?)
    else {
        return Ok(None);
    };
    let subsets = resolver.entry.subsets.iter().map(|(subset_name, subset)| TerminatedSubset {
        name: subset_name.clone(),
        pool: sources.applications(name, subset),
    });
    let subsets = [whole].into_iter().chain(subsets).collect();
    let default_subset = resolver.entry.default_subset.clone();
    Ok(Some(Terminated { link: link.clone(), leaf, callers, defaults, default_subset, subsets }))
}
