//! Whether proxies carry the HTTP protocols as HTTP.
//!
//! Release 0.4.0 accepted these protocols, and carried them as TCP. A mesh that has run in that way
//! keeps doing so until an operator decides, because HTTP changes what its applications receive.
//! Until then, a request may name HTTP only for the services that already do: see [`check_listed`].

use std::collections::BTreeSet;

use quorate_consul_catalog::authorship::{AUTHORITY, AUTHORITY_STATE};
use quorate_consul_catalog::definitions::ServiceDetails;
use quorate_consul_catalog::definitions::proxy::Proxy;
use quorate_consul_catalog::formats::json;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::store::document;
use quorate_registry::{Operation, Registry, Service, Stored, Verb};
use serde::{Deserialize, Serialize};

use crate::COLLECTION;
use crate::Protocol;
use crate::routing::Routing;

/// Its name has its version.
pub(crate) const DOCUMENT: &str = "settings/http-1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpMode {
    /// An operator has chosen it, or the mesh has begun with it.
    Enabled,
    /// An operator has chosen it.
    Disabled,
    /// The mesh has no authority yet, so no proxy has run.
    Unused,
    /// The mesh has begun below the format level of HTTP.
    Inherited,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Choice {
    enabled: bool,
}

impl HttpMode {
    pub fn of(registry: &Registry) -> Self {
        match registry.document(COLLECTION, DOCUMENT) {
            Some(stored) if json::stored::<Choice>(&stored.body).enabled => Self::Enabled,
            Some(_) => Self::Disabled,
            // Its collection says nothing: a restore leaves a list of former keys there.
            None if registry.document(AUTHORITY, AUTHORITY_STATE).is_none() => Self::Unused,
            None => Self::Inherited,
        }
    }

    pub fn carries_http(self) -> bool {
        matches!(self, Self::Enabled | Self::Unused)
    }

    /// Stores it as a choice. With [`Verb::Ensure`], an earlier choice stays.
    pub fn operation(self, verb: Verb) -> Operation {
        document(verb, COLLECTION, DOCUMENT.to_owned(), &Choice { enabled: self.carries_http() })
    }
}

/// The services for which an entry or a registration names an HTTP protocol. `*` stands for
/// `proxy-defaults`.
pub fn http_services<'a>(
    routing: &Routing,
    registered: impl IntoIterator<Item = &'a Stored<Service>>,
) -> BTreeSet<String> {
    let mut names = routing.http_services();
    names.extend(registered.into_iter().flat_map(|service| named_by(service)));
    names
}

/// The services for which the registration of a proxy names an HTTP protocol.
pub fn named_by(service: &Service) -> Vec<String> {
    // Spares most services the decoding.
    if !service.details.split('"').any(Protocol::is_key) {
        return Vec::new();
    }
    let details: ServiceDetails = json::stored(&service.details);
    let (Some(own), Some(proxy)) = (details.destinations().next(), Proxy::stored(&details.proxy))
    else {
        return Vec::new();
    };
    let upstreams = proxy.upstreams.iter();
    let all = upstreams.map(|upstream| (&*upstream.destination_name, &upstream.config));
    let all = all.chain([(own, &proxy.config)]);
    let http = all.filter(|(_, config)| Protocol::of_config(config).is_some_and(Protocol::is_http));
    http.map(|(name, _)| name.to_owned()).collect()
}

/// For a mesh that carries TCP: refuses HTTP for a service that is not among its [`http_services`].
/// The author would rely on checks of each request, and on the header that names the caller.
pub fn check_listed(
    declared: &[impl AsRef<str>],
    listed: &BTreeSet<String>,
) -> Result<(), Refusal> {
    let listed = BTreeSet::from_iter(listed.iter().map(|name| name.to_ascii_lowercase()));
    let mut declared = declared.iter().map(AsRef::as_ref);
    match declared.find(|name| !listed.contains(&name.to_ascii_lowercase())) {
        Some(name) => Err(Refusal::failed(format!(
            "Cannot declare an HTTP protocol for {name:?}, because the mesh would carry it as TCP: \
             run `consul connect http -enable`, or remove the protocol"
        ))),
        None => Ok(()),
    }
}
