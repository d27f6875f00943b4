//! Finds the replicas that were removed, or merged away, while this node did not listen.
//!
//! After a second without a leader, a replica asks other nodes for a proof of its removal. Only a
//! living replica gives one. The directory of ranges is no proof: if all later replicas are lost, a
//! recovery needs the old one.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use quorate_range_host::{DoubtedReplica, Request};
use quorate_range_placement::{Descriptor, RangeId};

use crate::orders::Order;
use crate::questions::{AskNode, Question, Reply};
use crate::shared::Shared;

/// Milliseconds between two rounds, and for each answer.
const ROUND_MS: u64 = 500;
/// Milliseconds without a leader after which a replica is a suspect.
const UNLED_MS: u64 = 1000;
/// Suspects in one round.
const SUSPECTS_MAX: usize = 128;

impl Shared {
    pub(crate) async fn remove_outdated_replicas(self: Arc<Self>) {
        let mut suspects = Vec::new();
        loop {
            self.runtime.tick(ROUND_MS).await;
            if suspects.is_empty() {
                let (known, now) = (self.knowledge.read(), self.runtime.now_ms());
                let unled = known.unled_since.iter().filter(|(_, since)| now >= *since + UNLED_MS);
                // The leftovers of a merged range may still elect each other.
                suspects.extend(unled.map(|(range, _)| range).chain(&known.unsettled));
            }
            let round = suspects.split_off(suspects.len().saturating_sub(SUSPECTS_MAX));
            join_all(round.into_iter().map(|range| self.investigate(range))).await;
        }
    }

    async fn investigate(self: &Arc<Self>, range: RangeId) -> Option<()> {
        let status = self.knowledge.read().replicas.get(&range).cloned();
        let local = status.filter(|it| it.leader.is_none() || it.is_closed())?.descriptor;
        self.remove_if_dismissed(local).await;
        Some(())
    }

    /// A leader may still talk to a replica that it has removed. If that is an outdated copy, it lacks
    /// the entries that would tell it so, and can never get them.
    pub(crate) async fn investigate_doubted(self: &Arc<Self>, doubted: &[DoubtedReplica]) {
        let stuck = doubted.iter().filter(|it| it.configuration > it.descriptor.configuration);
        let stuck = stuck.take(SUSPECTS_MAX).map(|replica| Arc::clone(&replica.descriptor));
        join_all(stuck.map(|local| self.remove_if_dismissed(local))).await;
    }

    /// Only a living replica gives a proof. If all later ones are lost, a recovery needs this copy.
    async fn remove_if_dismissed(self: &Arc<Self>, local: Arc<Descriptor>) {
        let range = local.id;
        let latest = if range == RangeId::SYSTEM {
            Some(self.knowledge.read().directory.system.clone())
        } else {
            self.refresh_route(local.span.start.clone()).await;
            self.knowledge.read().directory.find(&local.span.start).cloned()
        };
        let ranges = latest.iter().map(|route| &route.descriptor).chain([&local]);
        let replicas =
            BTreeSet::from_iter(ranges.flat_map(|it| it.nodes().map(|node| (it.id, node))));
        for (id, node) in replicas {
            if let Some(Reply::Described(proof)) =
                self.ask(node, Question::Describe(id), ROUND_MS).await
                && proof.descriptor.dismisses(&local, self.process.node)
            {
                self.orders.push(Order::Host(Request::Retire { range, proof }));
                break;
            }
        }
    }
}
