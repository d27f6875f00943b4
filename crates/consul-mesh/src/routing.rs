//! All entries that say where calls go, and the rules that hold between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_consul_catalog::refusal::Refusal;
use quorate_registry::{Document, Registry, Stored};

use crate::Protocol;
use crate::chain::{Break, Chain};
use crate::defaults::{GLOBAL, ServiceDefaults};
use crate::entry::{Entry, Kind};
use crate::fields::{located, refuse_if};
use crate::gateways::IngressGateway;
use crate::resolver::Resolver;
use crate::router::Router;
use crate::splitter::Splitter;
use crate::stored;

/// The kinds whose entries other entries can break, each before the kinds that it can lead to.
const DEPENDENT_KINDS: [Kind; 4] =
    [Kind::IngressGateway, Kind::ServiceRouter, Kind::ServiceSplitter, Kind::ServiceResolver];

/// Every entry except the intentions. A clone shares the entries.
#[derive(Clone, Default)]
pub struct Routing(BTreeMap<Kind, BTreeMap<String, Arc<Entry>>>);

impl Routing {
    /// The input of [`Routing::decode`]. Cheap enough for a read of the registry.
    pub fn documents(registry: &Registry) -> Vec<(Kind, Stored<Document>)> {
        let kinds = Kind::ALL.into_iter().filter(|&kind| kind != Kind::ServiceIntentions);
        let of_kind =
            |kind| stored::all(registry, kind).into_iter().map(move |found| (kind, found));
        kinds.flat_map(of_kind).collect()
    }

    pub fn decode(documents: &[(Kind, Stored<Document>)]) -> Self {
        let mut routing = Self::default();
        for (kind, document) in documents {
            routing.insert(Entry::of(*kind, document));
        }
        routing
    }

    fn insert(&mut self, entry: Entry) {
        let name = entry.name().to_ascii_lowercase();
        self.0.entry(entry.kind()).or_default().insert(name, Arc::new(entry));
    }

    fn remove(&mut self, kind: Kind, name: &str) {
        self.0.entry(kind).or_default().remove(&name.to_ascii_lowercase());
    }

    fn get(&self, kind: Kind, name: &str) -> Option<&Entry> {
        self.0.get(&kind)?.get(&name.to_ascii_lowercase()).map(Arc::as_ref)
    }

    fn all(&self, kind: Kind) -> impl Iterator<Item = &Entry> {
        self.0.get(&kind).into_iter().flat_map(BTreeMap::values).map(Arc::as_ref)
    }

    pub(crate) fn resolver(&self, service: &str) -> Option<&Resolver> {
        let Entry::Resolver(found) = self.get(Kind::ServiceResolver, service)? else { return None };
        Some(found)
    }

    pub(crate) fn splitter(&self, service: &str) -> Option<&Splitter> {
        let Entry::Splitter(found) = self.get(Kind::ServiceSplitter, service)? else { return None };
        Some(found)
    }

    pub(crate) fn router(&self, service: &str) -> Option<&Router> {
        let Entry::Router(found) = self.get(Kind::ServiceRouter, service)? else { return None };
        Some(found)
    }

    pub(crate) fn defaults(&self, service: &str) -> Option<&ServiceDefaults> {
        let entry = self.get(Kind::ServiceDefaults, service)?;
        if let Entry::ServiceDefaults(found) = entry { Some(found) } else { None }
    }

    fn global_protocol(&self) -> Option<Protocol> {
        let entry = self.get(Kind::ProxyDefaults, GLOBAL)?;
        if let Entry::ProxyDefaults(global) = entry { global.protocol() } else { None }
    }

    /// What the defaults declare for a service.
    pub(crate) fn protocol(&self, service: &str) -> Protocol {
        let own = self.defaults(service).and_then(ServiceDefaults::protocol);
        own.or_else(|| self.global_protocol()).unwrap_or_default()
    }

    pub(crate) fn http_services(&self) -> BTreeSet<String> {
        let all = self.all(Kind::ProxyDefaults).chain(self.all(Kind::ServiceDefaults));
        all.flat_map(Entry::http_services).map(str::to_owned).collect()
    }

    /// An entry that has no meaning unless proxies carry HTTP.
    pub fn needing_http(&self) -> Option<&Entry> {
        DEPENDENT_KINDS.into_iter().flat_map(|kind| self.all(kind)).find(|entry| entry.needs_http())
    }

    /// Refuses to replace or delete an entry if that would break the entry itself, or another.
    ///
    /// An entry can be broken already, if a restore has met the entries of the settings. That must
    /// not stop the changes that repair it.
    pub fn check_change(&self, kind: Kind, name: &str, new: Option<&Entry>) -> Result<(), Refusal> {
        let mut after = self.clone();
        after.remove(kind, name);
        if let Some(new) = new {
            after.insert(new.clone());
            after.check(new).map_err(|broken| broken.refusal)?;
        }
        for entry in DEPENDENT_KINDS.into_iter().flat_map(|kind| after.all(kind)) {
            if let Err(Break { refusal, .. }) = after.check(entry)
                && self.check(entry).is_ok()
            {
                return Err(refusal);
            }
        }
        Ok(())
    }

    /// For entries from settings or a snapshot: keeps each that fits the stored entries and the
    /// other new entries. Returns a line for each dropped entry.
    pub fn retain_fitting(&self, new: &mut Vec<Entry>) -> Vec<String> {
        let (mut all, mut losses) = (self.clone(), Vec::new());
        new.iter().for_each(|entry| all.insert(entry.clone()));
        // A broken entry also breaks all that lead to it, so the innermost kind goes first.
        while let Some((checked, Break { refusal, culprit })) =
            DEPENDENT_KINDS.into_iter().rev().find_map(|kind| {
                let mut of_kind = new.iter().enumerate().filter(|(_, entry)| entry.kind() == kind);
                of_kind.find_map(|(place, entry)| Some((place, all.check(entry).err()?)))
            })
        {
            let guilty = culprit.and_then(|(kind, name)| {
                new.iter().position(|it| it.kind() == kind && it.name().eq_ignore_ascii_case(&name))
            });
            let entry = new.remove(guilty.unwrap_or(checked));
            all.remove(entry.kind(), entry.name());
            losses.push(format!("{} {:?} [{refusal}]", entry.kind().name(), entry.name()));
        }
        losses
    }

    fn check(&self, entry: &Entry) -> Result<(), Break> {
        match entry {
            Entry::Ingress(gateway) => self.check_listeners(gateway),
            // A splitter can hide the resolver from all callers except those with TCP.
            Entry::Resolver(_) => {
                [Some(Protocol::Tcp), None].into_iter().try_for_each(|protocol| {
                    Chain::compile_or_blame(self, entry.name(), protocol).map(drop)
                })
            }
            Entry::Router(_) | Entry::Splitter(_) => {
                Chain::compile_or_blame(self, entry.name(), None).map(drop)
            }
            _ => Ok(()),
        }
    }

    fn check_listeners(&self, gateway: &IngressGateway) -> Result<(), Break> {
        for listener in &gateway.listeners {
            for service in &listener.services {
                let (name, wanted) = (&service.name, listener.protocol());
                let protocol = Chain::compile_or_blame(self, name, None)?.protocol;
                refuse_if(
                    protocol != wanted,
                    format_args!(
                        "service {name:?} has protocol \"{protocol}\", which does not match defined \
                         listener protocol \"{wanted}\""
                    ),
                )
                .map_err(|refusal| {
                    let (port, gateway) = (listener.port, &gateway.name);
                    located(refusal, format_args!("the listener on port {port} of ingress-gateway {gateway:?}"))
                })?;
            }
        }
        Ok(())
    }
}
