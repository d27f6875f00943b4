//! Decides what one stream sends next, in the "state of the world" variant of xDS.
//!
//! Envoy subscribes to each kind of resource with a request. It answers every response with another
//! request, which repeats the response's nonce, and has an error if Envoy rejects the resources.
//! A kind has at most one unanswered response. So a slow Envoy skips states, and nothing queues up.
//!
//! No request should fail because of the order of updates. So a cluster arrives before the listeners
//! and routes that name it, and leaves after them. A new stream does not know the clusters of the
//! earlier stream. If one of them has left in between, its requests fail until the routes follow.
//!
//! A rejection lasts until Envoy accepts the resource. Meanwhile the resource travels alone, since
//! Envoy skips the rest of a response, and Envoy gets its fallback if it has one.

mod readings;
mod rejections;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use thiserror::Error;

use self::readings::Reading;
use self::rejections::Rejections;
use crate::messages::Any;
use crate::messages::discovery::{DiscoveryRequest, DiscoveryResponse};
use crate::resources::{Kind, Named, Resources, files, is_guard};

/// Resources of one kind that a stream may ask for by name.
const NAMES_MAX: usize = 4096;
/// The part of Envoy's reason for a rejection that is logged.
const REASON_CHARACTERS_MAX: usize = 1024;
/// The rejections that a summary names.
const SUMMARY_LINES_MAX: usize = 4;

/// A request that ends its stream.
#[derive(Debug, Error, PartialEq, Eq)]
pub(crate) enum Violation {
    #[error(
        "Quorate serves only clusters, endpoints, secrets, listeners and routes of xDS v3, not {0:.200}"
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
    /// What Envoy has received. Rejected resources count too, until [`Session::repeat_rejected`].
    sent: Option<Named>,
    /// Whether all clusters or listeners are due, even if they have not changed.
    is_repeated: bool,
    unanswered: Option<Unanswered>,
    rejections: Rejections,
    /// For the requested secrets in files, once they have been sent.
    readings: BTreeMap<String, Reading>,
}

/// The response that Envoy has not answered yet.
struct Unanswered {
    nonce: String,
    resources: Named,
}

#[derive(Default)]
pub(crate) struct Session {
    subscriptions: BTreeMap<Kind, Subscription>,
    /// The latest endpoints and secret of each cluster that Envoy has got. Envoy waits for them even
    /// if the cluster has left the resources since, and takes no other clusters meanwhile.
    cluster_parts: BTreeMap<Kind, Named>,
    responses: u64,
}

impl Session {
    /// Returns a rejection unless it repeats an earlier one.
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
        let answered = subscription.unanswered.take_if(|it| it.nonce == request.response_nonce);
        let error = request.error_detail.map(|error| reason(&error.message));
        let rejection = answered.and_then(|it| subscription.settle(kind, &it.resources, error));
        subscription.rejections.keep_only(|name| subscription.names.contains(name));
        subscription.readings.retain(|name, _| subscription.names.contains(name));
        Ok(rejection)
    }

    /// What Envoy rejects at present, and why.
    pub(crate) fn summary_of_rejections(&self) -> Option<String> {
        let lines = self.subscriptions.iter().flat_map(|(&kind, it)| it.rejections.lines(kind));
        Some(Vec::from_iter(lines.take(SUMMARY_LINES_MAX)).join("\n")).filter(|all| !all.is_empty())
    }

    /// Makes the rejected resources due again, except for a kind whose answer is still to come.
    pub(crate) fn repeat_rejected(&mut self) {
        for subscription in self.subscriptions.values_mut().filter(|it| it.unanswered.is_none()) {
            subscription.is_repeated = subscription.rejections.has_all();
            subscription.rejections.retry(subscription.sent.as_mut().unwrap_or(&mut Named::new()));
        }
    }

    pub(crate) fn has_files(&self) -> bool {
        self.subscriptions.get(&Kind::Secret).is_some_and(|secrets| !secrets.readings.is_empty())
    }

    /// Makes Envoy read the files of all secrets again.
    pub(crate) fn renew_files(&mut self) {
        let Some(secrets) = self.subscriptions.get_mut(&Kind::Secret) else { return };
        secrets.readings.values_mut().for_each(Reading::renew);
        if let Some(sent) = &mut secrets.sent {
            sent.retain(|name, _| !secrets.readings.contains_key(name));
        }
    }

    /// The next response, if any is due. Call it until it returns `None`.
    pub(crate) fn respond(&mut self, resources: &Resources) -> Option<DiscoveryResponse> {
        self.forget_removed(resources);
        Kind::ALL.into_iter().find_map(|kind| self.respond_with(kind, resources))
    }

    /// A draining listener still asks for its parts, but their rejection no longer matters.
    fn forget_removed(&mut self, resources: &Resources) {
        for (&kind, Subscription { rejections, sent, .. }) in &mut self.subscriptions {
            rejections.keep_only(|name| {
                let exists = resources.named(kind, name).is_some()
                    || self.cluster_parts.get(&kind).is_some_and(|all| all.contains_key(name));
                if !exists && let Some(sent) = sent {
                    // If it returns, Envoy must judge it again.
                    sent.remove(name);
                }
                exists
            });
        }
    }

    fn respond_with(&mut self, kind: Kind, resources: &Resources) -> Option<DiscoveryResponse> {
        if self.awaits(kind) {
            return None;
        }
        let due = self.due(kind, resources)?;
        let subscription = self.subscriptions.get_mut(&kind)?;
        if kind.is_requested_by_name() {
            subscription.sent.get_or_insert_default().extend(due.clone());
        } else {
            (subscription.sent, subscription.is_repeated) = (Some(due.clone()), false);
        }
        self.responses += 1;
        let nonce = self.responses.to_string();
        subscription.unanswered = Some(Unanswered { nonce: nonce.clone(), resources: due.clone() });
        let resources_sent = subscription.spelled(kind, due);
        // Envoy uses a changed cluster or listener only once it has received its parts again.
        for part in kind.parts() {
            self.subscriptions.entry(*part).and_modify(|subscription| subscription.sent = None);
        }
        self.note_cluster_parts(resources);
        Some(DiscoveryResponse {
            version_info: nonce.clone(),
            resources: resources_sent,
            type_url: kind.type_url().to_owned(),
            nonce,
        })
    }

    /// A part has the name of its cluster.
    fn note_cluster_parts(&mut self, resources: &Resources) {
        let Some(Subscription { sent: Some(clusters), .. }) =
            self.subscriptions.get(&Kind::Cluster)
        else {
            return;
        };
        for &kind in Kind::Cluster.parts() {
            let known = self.cluster_parts.entry(kind).or_default();
            known.retain(|name, _| clusters.contains_key(name));
            let current = resources.of(kind).into_iter().flatten();
            let own = current.filter(|(name, _)| clusters.contains_key(*name));
            known.extend(own.map(|(name, part)| (name.clone(), part.clone())));
        }
    }

    /// The requested resources that differ. Envoy keeps what such a response lacks.
    fn changed(&self, kind: Kind, resources: &Resources) -> impl Iterator<Item = (String, Any)> {
        let subscription = self.subscriptions.get(&kind);
        let sent = subscription.and_then(|subscription| subscription.sent.as_ref());
        subscription.into_iter().flat_map(|subscription| &subscription.names).filter_map(
            move |name| {
                let earlier = || self.cluster_parts.get(&kind)?.get(name).map(Cow::Borrowed);
                let resource = resources.named(kind, name).or_else(earlier)?;
                let fallback = subscription?.rejections.fallback_of(name, &resource);
                let resource = fallback.map_or(resource, Cow::Borrowed);
                let is_sent = sent.and_then(|sent| sent.get(name)) == Some(&*resource);
                (!is_sent).then(|| (name.clone(), resource.into_owned()))
            },
        )
    }

    /// The content of the next response of a kind.
    fn due(&self, kind: Kind, resources: &Resources) -> Option<Named> {
        let subscription = self.subscriptions.get(&kind)?;
        // Envoy answers once new clusters are ready for calls.
        let has_clusters = !self.awaits(Kind::Cluster);
        match kind {
            Kind::Cluster => {
                let mut clusters = Named::new();
                if self.may_name_old_clusters(resources) {
                    clusters.extend(subscription.sent.clone().unwrap_or_default());
                }
                for (name, cluster) in resources.of(kind)? {
                    clusters.insert(
                        name.clone(),
                        self.held_back(name, cluster).unwrap_or(cluster).clone(),
                    );
                }
                subscription.unless_sent(&clusters)
            }
            Kind::Listener => {
                subscription.unless_sent(resources.of(kind).filter(|_| has_clusters)?)
            }
            // Secrets wait for no other kind, because they carry intentions.
            Kind::Endpoints | Kind::Secret => {
                let (mut alone, together): (Named, Named) = self
                    .changed(kind, resources)
                    .partition(|(name, _)| subscription.is_risky(kind, name));
                if together.is_empty() { Some([alone.pop_first()?].into()) } else { Some(together) }
            }
            // So do some routes. Each travels alone, because Envoy skips the rest of a response
            // after an invalid route.
            Kind::Route => {
                let changed = || self.changed(kind, resources);
                let guard = changed().find(|(name, _)| is_guard(kind, name));
                guard
                    .or_else(|| changed().next().filter(|_| has_clusters))
                    .map(|route| [route].into())
            }
        }
    }

    /// The version of a cluster that Envoy has, if it could not read the files for a new version.
    /// A change of the files or of `SNI` is never held back, since it may withdraw trust.
    fn held_back(&self, name: &str, cluster: &Any) -> Option<&Any> {
        let sent = self.subscriptions.get(&Kind::Cluster)?.sent.as_ref()?.get(name)?;
        let rejections = &self.subscriptions.get(&Kind::Secret)?.rejections;
        let link = (sent != cluster).then(|| files::Link::of(sent))??;
        let is_unreadable = link.secrets.iter().any(|secret| rejections.has(secret));
        (is_unreadable && files::Link::of(cluster)? == link).then_some(sent)
    }

    fn may_name_old_clusters(&self, resources: &Resources) -> bool {
        let is_behind = |kind| self.awaits(kind) || self.due(kind, resources).is_some();
        is_behind(Kind::Listener) || is_behind(Kind::Route)
    }

    fn awaits(&self, kind: Kind) -> bool {
        self.subscriptions.get(&kind).is_some_and(|subscription| subscription.unanswered.is_some())
    }
}

impl Subscription {
    /// Notes Envoy's answer to a response.
    fn settle(&mut self, kind: Kind, response: &Named, error: Option<String>) -> Option<Rejection> {
        for name in response.keys() {
            let Some(reading) = self.readings.get_mut(name) else { continue };
            if error.is_some() { reading.renew() } else { reading.note_acceptance() }
        }
        let Some(reason) = error else {
            self.rejections.note_acceptance(response);
            return None;
        };
        if kind.is_requested_by_name()
            && response.len() > 1
            && let Some(sent) = &mut self.sent
        {
            // Envoy may have skipped valid ones, such as intentions.
            sent.retain(|name, _| !response.contains_key(name));
        }
        self.rejections
            .note_rejection(kind, response, &reason)
            .then_some(Rejection { kind, reason })
    }

    /// Whether Envoy may well reject this resource.
    fn is_risky(&self, kind: Kind, name: &str) -> bool {
        self.rejections.has(name) || files::is_secret(kind, name)
    }

    /// The resources of a response, with the paths that make Envoy read its files if that is due.
    fn spelled(&mut self, kind: Kind, due: Named) -> Vec<Any> {
        let spelled = due.into_iter().map(|(name, resource)| {
            if !files::is_secret(kind, &name) {
                return resource;
            }
            self.readings.entry(name.clone()).or_default().next(&name).unwrap_or(resource)
        });
        spelled.collect()
    }

    /// All resources, if any differs. Envoy deletes what such a response lacks.
    fn unless_sent(&self, current: &Named) -> Option<Named> {
        (self.is_repeated || self.sent.as_ref() != Some(current)).then(|| current.clone())
    }
}

fn reason(message: &str) -> String {
    files::with_plain_paths(message.chars().take(REASON_CHARACTERS_MAX).collect())
}
