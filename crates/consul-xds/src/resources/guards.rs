//! The resources that decide who gets in: lists of callers, and the routes of inbound listeners.
//!
//! A listener that was removed keeps its connections while it drains, and an Envoy keeps all its
//! listeners when its token is refused. So each guard that Envoy still asks for, and that the proxy
//! no longer has, is replaced by a guard that admits no caller.

use std::collections::{BTreeMap, BTreeSet};

use super::{Kind, routes, tls};
use crate::messages::route::RouteConfiguration;
use crate::messages::{Any, Packed as _};

/// The secret of a sidecar's TCP listener.
pub(super) const CALLERS: &str = "callers";
/// The secret of all HTTP listeners. Their routes decide each request.
pub(super) const ANY_CALLER: &str = "callers/*";
/// The routes of a sidecar's HTTP listener.
pub(super) const INBOUND: &str = "inbound";
const EXPOSED: &str = "exposed";

/// The name of a guard of a terminating gateway. No service in the mesh has a `/` in its name.
pub(super) fn of_service(guard: &str, service: &str, subset: &str) -> String {
    format!("{guard}/{service}/{subset}")
}

pub(super) fn of_exposed_port(port: u16) -> String {
    format!("{EXPOSED}/{port}")
}

pub(crate) fn is_guard(kind: Kind, name: &str) -> bool {
    let first = name.split_once('/').map_or(name, |(first, _)| first);
    matches!((kind, first), (Kind::Secret, CALLERS) | (Kind::Route, INBOUND | EXPOSED))
}

pub(super) struct Closing {
    roots: String,
    /// The services whose intentions are not known yet, as after a restart of the agent.
    pub(super) spared: BTreeSet<String>,
    /// By service: the routes for a subset that was removed, whose callers are still switching.
    pub(super) substitutes: BTreeMap<String, RouteConfiguration>,
}

impl Closing {
    pub(super) fn new(roots: &str) -> Self {
        Self { roots: roots.to_owned(), spared: BTreeSet::new(), substitutes: BTreeMap::new() }
    }

    pub(super) fn resource(&self, kind: Kind, name: &str) -> Option<Any> {
        let service = name.split('/').nth(1);
        let is_spared = service.is_some_and(|service| self.spared.contains(service));
        let substitute = service.and_then(|service| self.substitutes.get(service));
        (is_guard(kind, name) && !is_spared).then(|| match (kind, substitute) {
            (Kind::Secret, _) => tls::no_callers(&self.roots, name).pack(),
            (_, Some(routes)) => {
                RouteConfiguration { name: name.to_owned(), ..routes.clone() }.pack()
            }
            // An inbound listener denies every request for which its routes have no rule.
            _ => routes::for_any_host(name, Vec::new()).pack(),
        })
    }
}
