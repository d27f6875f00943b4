//! Decides what one stream sends next, in the "state of the world" variant of xDS.
//!
//! Envoy subscribes to each kind of resource with a request. It answers every response with another
//! request, which repeats the response's nonce, and has an error if Envoy rejects the resources.
//! A kind has at most one unanswered response. So a slow Envoy skips states, and nothing queues up.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use thiserror::Error;

use crate::messages::discovery::{DiscoveryRequest, DiscoveryResponse};
use crate::resources::{Kind, Named, Resources};

/// Resources of one kind that a stream may ask for by name.
const NAMES_MAX: usize = 4096;
/// The part of Envoy's reason for a rejection that is logged.
const REASON_CHARACTERS_MAX: usize = 1024;

/// A request that ends its stream.
#[derive(Debug, Error, PartialEq, Eq)]
pub(crate) enum Violation {
    #[error(
        "Quorate serves only clusters, endpoints, secrets and listeners of xDS v3, not {0:.200}"
    )]
    UnknownKind(String),
    #[error("a request may name at most {NAMES_MAX} resources")]
    TooManyNames,
}

/// Envoy has refused a response, and keeps its earlier resources.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) kind: Kind,
    pub(crate) reason: String,
}

#[derive(Default)]
struct Subscription {
    names: BTreeSet<String>,
    /// What Envoy has received. Rejected resources count too, until [`Session::repeat`].
    sent: Option<Named>,
    /// The nonce of the response that Envoy has not answered yet.
    unanswered: Option<String>,
}

#[derive(Default)]
pub(crate) struct Session {
    subscriptions: BTreeMap<Kind, Subscription>,
    responses: u64,
}

impl Session {
    pub(crate) fn receive(
        &mut self,
        request: DiscoveryRequest,
    ) -> Result<Option<Rejection>, Violation> {
        let Some(kind) = Kind::ALL.into_iter().find(|kind| kind.type_url() == request.type_url)
        else {
            return Err(Violation::UnknownKind(request.type_url));
        };
        if request.resource_names.len() > NAMES_MAX {
            return Err(Violation::TooManyNames);
        }
        let subscription = self.subscriptions.entry(kind).or_default();
        subscription.names = request.resource_names.into_iter().collect();
        if let Some(sent) = subscription.sent.as_mut().filter(|_| kind.is_requested_by_name()) {
            // Envoy forgets a resource that it no longer names.
            sent.retain(|name, _| subscription.names.contains(name));
        }
        // A request with another nonce has crossed our response, or continues an earlier stream.
        if subscription.unanswered.take_if(|nonce| *nonce == request.response_nonce).is_none() {
            return Ok(None);
        }
        Ok(request.error_detail.map(|error| Rejection {
            kind,
            reason: error.message.chars().take(REASON_CHARACTERS_MAX).collect(),
        }))
    }

    /// Makes the resources of a kind due, even if they have not changed.
    pub(crate) fn repeat(&mut self, kind: Kind) {
        self.subscriptions.entry(kind).and_modify(|subscription| subscription.sent = None);
    }

    /// The next response, if any is due. Call it until it returns `None`.
    pub(crate) fn respond(&mut self, resources: &Resources) -> Option<DiscoveryResponse> {
        Kind::ALL.into_iter().find_map(|kind| self.respond_with(kind, resources.of(kind)?))
    }

    fn respond_with(&mut self, kind: Kind, current: &Named) -> Option<DiscoveryResponse> {
        // A listener must not accept connections for a cluster that Envoy does not have yet. Secrets
        // wait for no other kind, because they carry the intentions.
        if self.awaits(kind) || (kind == Kind::Listener && self.awaits(Kind::Cluster)) {
            return None;
        }
        let subscription = self.subscriptions.get_mut(&kind)?;
        let due = if kind.is_requested_by_name() {
            subscription.take_changed(current)?
        } else {
            subscription.take_all(current)?
        };
        self.responses += 1;
        let nonce = self.responses.to_string();
        subscription.unanswered = Some(nonce.clone());
        // Envoy uses a changed cluster or listener only once it has received its parts again.
        for part in kind.parts() {
            self.repeat(*part);
        }
        Some(DiscoveryResponse {
            version_info: nonce.clone(),
            resources: due.into_values().collect(),
            type_url: kind.type_url().to_owned(),
            nonce,
        })
    }

    fn awaits(&self, kind: Kind) -> bool {
        self.subscriptions.get(&kind).is_some_and(|subscription| subscription.unanswered.is_some())
    }
}

impl Subscription {
    /// All resources, if any differs. Envoy deletes what such a response lacks.
    fn take_all(&mut self, current: &Named) -> Option<Named> {
        (self.sent.as_ref() != Some(current)).then(|| self.sent.insert(current.clone()).clone())
    }

    /// The requested resources that differ. Envoy keeps what such a response lacks.
    fn take_changed(&mut self, current: &Named) -> Option<Named> {
        let sent = self.sent.get_or_insert_default();
        let changed: Named = current
            .iter()
            .filter(|&(name, resource)| {
                self.names.contains(name) && sent.get(name) != Some(resource)
            })
            .map(|(name, resource)| (name.clone(), resource.clone()))
            .collect();
        sent.extend(changed.clone());
        (!changed.is_empty()).then_some(changed)
    }
}
