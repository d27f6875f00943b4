//! Translates the state of a proxy into Envoy's resources.
//!
//! `sidecar`, `ingress` and `terminating` each assemble one kind of proxy. They share `inbound` and
//! `outbound`, the two ends of a call in the mesh.

mod clusters;
mod complement;
mod exposed;
mod fallback;
pub(crate) mod files;
mod guards;
mod http;
mod inbound;
mod ingress;
mod listeners;
mod outbound;
mod routes;
mod sidecar;
mod terminating;
#[cfg(test)]
pub(crate) mod tests;
mod tls;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::fallback::fallback;
use self::guards::Closing;
pub(crate) use self::guards::is_guard;
use crate::messages::cluster::{Cluster, ClusterLoadAssignment};
use crate::messages::listener::Listener;
use crate::messages::route::RouteConfiguration;
use crate::messages::tls::Secret;
use crate::messages::{Any, Packed as _};
use crate::settings::Settings;
use crate::state::{ProxyState, Role};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) enum Kind {
    Cluster,
    Endpoints,
    Secret,
    Listener,
    Route,
}

impl Kind {
    /// In the order in which Envoy must get changes.
    pub(crate) const ALL: [Self; 5] =
        [Self::Cluster, Self::Endpoints, Self::Secret, Self::Listener, Self::Route];

    pub(crate) fn type_url(self) -> &'static str {
        match self {
            Self::Cluster => Cluster::TYPE_URL,
            Self::Endpoints => ClusterLoadAssignment::TYPE_URL,
            Self::Secret => Secret::TYPE_URL,
            Self::Listener => Listener::TYPE_URL,
            Self::Route => RouteConfiguration::TYPE_URL,
        }
    }

    /// Envoy asks for all clusters and listeners, and then for the parts that they name.
    pub(crate) fn is_requested_by_name(self) -> bool {
        matches!(self, Self::Endpoints | Self::Secret | Self::Route)
    }

    pub(crate) fn parts(self) -> &'static [Self] {
        match self {
            Self::Cluster => &[Self::Endpoints, Self::Secret],
            Self::Listener => &[Self::Secret, Self::Route],
            Self::Endpoints | Self::Secret | Self::Route => &[],
        }
    }
}

/// The encoded resources of one kind, by name.
pub(crate) type Named = BTreeMap<String, Any>;

/// What one Envoy should have. It keeps its own resources of a kind that is missing here.
/// Not `Debug`, because it contains private keys.
#[derive(Default)]
pub struct Resources {
    kinds: BTreeMap<Kind, Named>,
    /// `None` while nothing is known.
    closing: Option<Closing>,
}

impl Resources {
    /// Without settings, there are no listeners and clusters. So an invalid setting does not keep
    /// certificates, intentions and instances from a running Envoy.
    pub fn new(state: &ProxyState<'_>, settings: Option<&Settings>) -> Self {
        let mut resources = Self::refusing_all(state.roots);
        match &state.role {
            Role::Sidecar(role) => sidecar::add(&mut resources, state, role, settings),
            Role::Ingress(role) => ingress::add(&mut resources, state, role, settings),
            Role::Terminating(role) => terminating::add(&mut resources, state, role, settings),
        }
        resources
    }

    /// Makes a running Envoy refuse all new callers and requests. Contains only the roots, which
    /// are public.
    pub fn refusing_all(roots: &str) -> Self {
        Self { kinds: BTreeMap::new(), closing: Some(Closing::new(roots)) }
    }

    pub(crate) fn of(&self, kind: Kind) -> Option<&Named> {
        self.kinds.get(&kind)
    }

    /// The resource for a name that Envoy asks for.
    pub(crate) fn named(&self, kind: Kind, name: &str) -> Option<Cow<'_, Any>> {
        match self.of(kind).and_then(|all| all.get(name)) {
            Some(resource) => Some(Cow::Borrowed(resource)),
            None if files::is_secret(kind, name) && self.closing.is_some() => {
                files::secret(name, 0).map(Cow::Owned)
            }
            None => self.closing.as_ref()?.resource(kind, name).map(Cow::Owned),
        }
    }

    pub(crate) fn add(&mut self, kind: Kind, name: &str, resource: Any) {
        self.kinds.entry(kind).or_default().insert(name.to_owned(), resource);
    }

    fn add_secret(&mut self, secret: &Secret) {
        self.add(Kind::Secret, &secret.name, secret.pack());
    }

    fn add_endpoints(&mut self, endpoints: &ClusterLoadAssignment) {
        self.add(Kind::Endpoints, &endpoints.cluster_name, endpoints.pack());
    }

    fn add_routes(&mut self, routes: &RouteConfiguration) {
        self.add(Kind::Route, &routes.name, routes.pack());
    }

    /// Envoy deletes every cluster and listener that these lack.
    fn complete(&mut self, clusters: &[Cluster], listeners: &[Listener]) {
        let clusters = clusters.iter().map(|cluster| (cluster.name.clone(), cluster.pack()));
        let listeners = listeners.iter().map(|listener| (listener.name.clone(), listener.pack()));
        self.kinds
            .extend([(Kind::Cluster, clusters.collect()), (Kind::Listener, listeners.collect())]);
    }

    /// Serves the requests for removed subsets of a service by these routes.
    fn substitute(&mut self, service: &str, routes: RouteConfiguration) {
        if let Some(closing) = &mut self.closing {
            closing.substitutes.insert(service.to_owned(), routes);
        }
    }

    /// Leaves the guards of these services as Envoy has them.
    fn spare(&mut self, services: BTreeSet<String>) {
        if let Some(closing) = &mut self.closing {
            closing.spared = services;
        }
    }
}
