//! Finds the range of a key, and its leader.
//!
//! A node learns routes from its own replicas, from redirects, and from the directory in the system
//! range. Any of them may be outdated. That costs a redirect, because each range checks its requests.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_placement::{
    Descriptor, NodeNumber, RangeId, Redirect, Route, Unavailable, system,
};

use crate::calls::Attempts;
use crate::shared::Shared;
use crate::system::{PATIENCE_MS, SystemAnswer, SystemCall};

/// Routes in the cache.
const ROUTES_MAX: usize = 100_000;
/// Milliseconds between two updates of the system range's directory.
const PUBLISH_MS: u64 = 100;
/// Descriptors in one update.
const PUBLISHED_MAX: usize = 128;

pub(crate) struct Directory {
    pub(crate) system: Route,
    /// By the first key, which a range keeps for life.
    routes: BTreeMap<Bytes, Route>,
    /// Descriptors of local replicas that the system range may lack.
    unpublished: BTreeMap<RangeId, Arc<Descriptor>>,
}

impl Directory {
    pub(crate) fn new(system: Descriptor) -> Self {
        let system = Route { leader: system.replicas[0].node, descriptor: system.into() };
        Self { system, routes: BTreeMap::new(), unpublished: BTreeMap::new() }
    }

    pub(crate) fn find(&self, key: &[u8]) -> Option<&Route> {
        let (_, route) =
            self.routes.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        route.descriptor.span.contains(key).then_some(route)
    }

    /// Keeps the descriptor unless a later one is known, and returns the route of its range.
    /// `guess` is the leader of a range that was unknown.
    pub(crate) fn enter(&mut self, descriptor: &Arc<Descriptor>, guess: NodeNumber) -> &mut Route {
        if self.routes.len() > ROUTES_MAX {
            self.routes.pop_first();
        }
        let route = match descriptor.id {
            RangeId::SYSTEM => &mut self.system,
            _ => (self.routes.entry(descriptor.span.start.clone()))
                .or_insert_with(|| Route { descriptor: Arc::clone(descriptor), leader: guess }),
        };
        if descriptor.supersedes(&route.descriptor) {
            route.descriptor = Arc::clone(descriptor);
        }
        route
    }

    pub(crate) fn publish_soon(&mut self, descriptor: &Arc<Descriptor>) {
        if descriptor.id != RangeId::SYSTEM {
            self.unpublished.insert(descriptor.id, Arc::clone(descriptor));
        }
    }
}

impl Shared {
    pub(crate) async fn locate(self: &Arc<Self>, key: Bytes) -> Result<Route, Unavailable> {
        let mut attempts = Attempts::within(self, PATIENCE_MS);
        // Right after a split, the directory may lack the new range.
        loop {
            if let Some(route) = self.known().directory.find(&key) {
                return Ok(route.clone());
            }
            if !attempts.pause(self).await {
                attempts.extend(self, self.system_unavailable())?;
            }
            let answer = self.try_system(&attempts, SystemCall::LookUp(key.clone())).await;
            if let Some(SystemAnswer::Ranges(ranges)) = answer {
                let mut known = self.learn();
                for range in &ranges {
                    known.directory.enter(range, range.nodes().next().unwrap_or(self.process.node));
                }
            }
        }
    }

    /// Corrects a route that has failed.
    pub(crate) fn reroute(&self, failed: &Route, redirect: &Redirect) {
        let mut known = self.learn();
        let own_hint = known.replicas.get(&failed.descriptor.id).and_then(|replica| replica.leader);
        // Without a hint, the replicas take turns.
        let nodes = failed.descriptor.nodes();
        let in_turn = nodes.clone().filter(|&node| node > failed.leader).chain(nodes);
        let mut candidates = redirect.leader.into_iter().chain(own_hint).chain(in_turn);
        let next = candidates.find(|&node| known.reaches(node)).unwrap_or(failed.leader);
        for descriptor in &redirect.descriptors {
            known.directory.enter(descriptor, next);
        }
        let route = known.directory.enter(&failed.descriptor, next);
        // Otherwise another caller has corrected it meanwhile.
        if route.leader == failed.leader {
            route.leader = next;
        }
    }

    pub(crate) fn redirect(&self, range: RangeId) -> Redirect {
        let known = self.known();
        let Some(replica) = known.replicas.get(&range) else { return Redirect::default() };
        let right =
            known.directory.find(&replica.descriptor.span.end).filter(|_| range != RangeId::SYSTEM);
        let descriptors =
            [&replica.descriptor].into_iter().chain(right.map(|route| &route.descriptor));
        Redirect { descriptors: descriptors.cloned().collect(), leader: replica.leader }
    }

    /// Keeps the directory current. Every new leader publishes its range, because the last one may
    /// have failed right after a split.
    pub(crate) async fn publish_descriptors(self: Arc<Self>) {
        loop {
            self.runtime.sleep(PUBLISH_MS).await;
            let batch = Vec::from_iter(
                self.known().directory.unpublished.values().take(PUBLISHED_MAX).cloned(),
            );
            if !batch.is_empty()
                && self.change_system(system::Command::Publish(batch.clone())).await.is_ok()
            {
                self.learn()
                    .directory
                    .unpublished
                    .retain(|_, descriptor| !batch.contains(descriptor));
            }
        }
    }
}
