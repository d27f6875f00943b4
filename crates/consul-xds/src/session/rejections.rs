//! Remembers what Envoy has rejected of one kind, until it accepts it or no longer asks for it.

use std::collections::BTreeMap;

use crate::messages::Any;
use crate::resources::{Kind, Named, fallback};

#[derive(Default)]
pub(super) struct Rejections {
    /// Envoy's reason, for clusters and listeners. Of those, it takes the valid ones by itself.
    of_all: Option<String>,
    by_name: BTreeMap<String, Rejected>,
}

struct Rejected {
    resource: Any,
    reason: String,
    /// What Envoy should have in its place, until the next attempt.
    fallback: Option<Any>,
}

impl Rejections {
    pub(super) fn note_acceptance(&mut self, response: &Named) {
        self.of_all = None;
        self.by_name.retain(|name, rejected| {
            response.get(name).is_none_or(|accepted| rejected.fallback.as_ref() == Some(accepted))
        });
    }

    /// Returns whether this is news.
    pub(super) fn note_rejection(&mut self, kind: Kind, response: &Named, reason: &str) -> bool {
        if !kind.is_requested_by_name() {
            return self.of_all.replace(reason.to_owned()).is_none_or(|earlier| earlier != reason);
        }
        let mut is_new = false;
        for (name, resource) in response {
            // Among several resources, any can be the cause.
            let fallback = (response.len() == 1).then(|| fallback(kind, name, resource)).flatten();
            match self.by_name.get_mut(name) {
                Some(earlier) if earlier.fallback.as_ref() == Some(resource) => {
                    earlier.fallback = fallback.or(earlier.fallback.take());
                }
                earlier => {
                    is_new |= earlier.is_none_or(|earlier| earlier.reason != reason);
                    let (resource, reason) = (resource.clone(), reason.to_owned());
                    self.by_name.insert(name.clone(), Rejected { resource, reason, fallback });
                }
            }
        }
        is_new
    }

    pub(super) fn keep_only(&mut self, mut is_wanted: impl FnMut(&str) -> bool) {
        self.by_name.retain(|name, _| is_wanted(name));
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    /// Whether a response with all clusters or listeners was rejected.
    pub(super) fn has_all(&self) -> bool {
        self.of_all.is_some()
    }

    /// What stands in for this version of a resource.
    pub(super) fn fallback_of(&self, name: &str, resource: &Any) -> Option<&Any> {
        self.by_name.get(name).filter(|rejected| rejected.resource == *resource)?.fallback.as_ref()
    }

    /// Begins another attempt, in which the rejected resources no longer count as sent.
    pub(super) fn retry(&mut self, sent: &mut Named) {
        for (name, rejected) in &mut self.by_name {
            rejected.fallback = None;
            sent.remove(name);
        }
    }

    /// A line for each rejection.
    pub(super) fn lines(&self, kind: Kind) -> impl Iterator<Item = String> {
        let named = self.by_name.iter();
        let named =
            named.map(move |(name, rejected)| format!("{kind:?} {name}: {}", rejected.reason));
        self.of_all.iter().map(move |reason| format!("{kind:?}: {reason}")).chain(named)
    }
}
