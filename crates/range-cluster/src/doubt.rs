//! Ends the doubt of a node whose disk may be an outdated copy.
//!
//! Each replica asks its own peers, and the [census](crate::census) answers what no peer knows.
//!
//! The stored doubt also waits for a node that was admitted, but has never run. That node holds no promise,
//! but no other node can tell. Suppose that node 4 has run after the copy of node 2 was taken, and has got
//! the only replica of a range from node 2. Nodes 1 and 3 then answer just as if node 4 had never run: the
//! roster records no start, and a replica needs no entry there. So an operator decommissions such a node.
//! Meanwhile, the ranges with several voters serve. A sole voter does not lead, which prevents that removal,
//! so it needs a vouch.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use futures_util::future::join_all;
use quorate_raft_founding::mark::Epoch;
use quorate_range_host::{DoubtedReplica, Request};
use quorate_range_placement::{Descriptor, NodeNumber, RangeId};

use crate::census::{Census, Coverage, Holder};
use crate::node::Node;
use crate::orders::Order;
use crate::recovery::all_holdings;
use crate::report::Report;
use crate::shared::Shared;

/// Milliseconds between two looks at the replicas. They double while none makes progress.
const PAUSE_MS_MIN: u64 = 100;
const PAUSE_MS_MAX: u64 = 2000;
/// Milliseconds after a start in which the other nodes can connect. An operator who vouches for a stopped
/// node gives up the nodes that are down, and not the nodes that it has yet to reach.
const CONNECTING_MS: u64 = 5000;
/// A connected node that fails more censuses in a row counts as silent.
const FAILURES_MAX: u8 = 3;
/// Milliseconds after a start in which no census is whole. A copy does not know the nodes that have joined
/// since, until they call it. An attempt that began while its machine was down can take two seconds.
const LATER_NODES_MS: u64 = 3000;
/// With more unmatched replicas, the next census compares all again.
const UNMATCHED_MAX: usize = 256;
/// The bits of a boot that come from the epoch of its directory.
const EPOCH_MASK: u64 = (1 << 20) - 1;

/// What a node waits for while its disk may be an outdated copy.
#[derive(Clone, Debug, Default)]
pub struct Doubt {
    /// Its replicas that have yet to hear their peers, or to catch up.
    pub replicas: usize,
    /// The nodes that it needs, and that do not answer.
    pub silent: Vec<NodeNumber>,
    /// A range in which it differs from another node, after all its replicas have caught up.
    pub unmatched: Option<RangeId>,
    is_vouched_for: bool,
    /// Milliseconds since the node's start.
    age_ms: u64,
    /// Whether it has refused a later node since the last look, and the age at the last such look.
    has_refused: bool,
    refused_at_ms: u64,
    /// For each connected node, the censuses in a row that it has not answered.
    failures: BTreeMap<NodeNumber, u8>,
    /// The nodes that a recovery gives up. The roster may need this node's vote to exclude them.
    pub(crate) lost: BTreeSet<NodeNumber>,
}

impl Doubt {
    /// Whether nodes may run that its roster lacks.
    fn expects_later_nodes(&self) -> bool {
        let is_called = self.has_refused || self.age_ms < self.refused_at_ms + LATER_NODES_MS;
        self.age_ms < LATER_NODES_MS || is_called && !self.is_vouched_for
    }

    fn failing(&self) -> impl Iterator<Item = NodeNumber> {
        self.failures.iter().filter(|(_, count)| **count > FAILURES_MAX).map(|(&node, _)| node)
    }
}

/// The boot of a process whose directory has this epoch. A relayed frame has passed no handshake of
/// its receiver, so its boot must show which copy of the directory has sent it.
pub fn boot_in(epoch: Epoch, random: u64) -> u64 {
    if epoch == Epoch::default() { random } else { random & !EPOCH_MASK | epoch.0 & EPOCH_MASK }
}

impl Node {
    /// `None` unless its disk may be an outdated copy.
    pub fn doubt(&self) -> Option<Doubt> {
        self.shared.knowledge.read().doubt.clone()
    }

    /// The data ranges in which its replica has other committed entries than these nodes.
    pub fn forks(&self) -> BTreeMap<RangeId, BTreeSet<NodeNumber>> {
        self.shared.knowledge.read().forks.clone()
    }

    /// Whether an operator has ended its doubt since its start, so that the cluster may have lost writes.
    pub fn is_vouched_for(&self) -> bool {
        self.shared.knowledge.read().was_vouched_for
    }

    /// Reports that it has refused the call of a node that counts it as a member, and that its roster lacks.
    /// While such calls continue, a doubtful node serves only the ranges with witnesses.
    pub fn note_refusal_of_later_node(&self) {
        if let Some(doubt) = &mut self.shared.knowledge.write().doubt {
            doubt.has_refused = true;
        }
    }

    /// Stops waiting for the nodes that are down. **Writes that only they have may be lost.**
    pub fn vouch(&self) {
        let vouch = |doubt: &mut Doubt| !mem::replace(&mut doubt.is_vouched_for, true);
        let is_news = self.shared.knowledge.write().doubt.as_mut().is_some_and(vouch);
        if is_news {
            self.shared.knowledge.write().was_vouched_for = true;
            self.shared.orders.push(Order::Host(Request::Vouch));
        }
    }
}

impl Shared {
    pub(crate) async fn resolve_doubt(self: Arc<Self>) {
        let (mut pause_ms, mut remaining) = (PAUSE_MS_MIN, usize::MAX);
        let (mut open, began_ms) = (None, self.runtime.now_ms());
        loop {
            self.runtime.sleep(pause_ms).await;
            let Ok(doubted) = self.orders.request(Request::Doubts).await else { return };
            let has_progressed = doubted.len() < mem::replace(&mut remaining, doubted.len());
            self.show_doubt(doubted.len(), self.runtime.now_ms() - began_ms);
            pause_ms = if has_progressed { PAUSE_MS_MIN } else { PAUSE_MS_MAX.min(2 * pause_ms) };
            if !has_progressed {
                self.investigate_doubted(&doubted).await;
            }
            if doubted.is_empty() {
                if self.try_to_end_doubt(&mut open).await == Some(true) {
                    self.knowledge.write().doubt = None;
                    return self.orders.push(Order::Report(Report::Trusted));
                }
            } else if (doubted.iter().any(|it| it.is_held)
                || !has_progressed && self.is_census_useful())
                && let Some(census) = self.census(&doubted).await
            {
                let empty = doubted.iter().flat_map(|replica| census.empty_members(replica));
                self.orders.push(Order::Host(Request::Waive(empty.collect())));
                if self.release_held(&doubted, &census).await {
                    // The splits that they replay are held in turn.
                    pause_ms = PAUSE_MS_MIN;
                }
            }
        }
    }

    /// Returns whether it has released any replica.
    async fn release_held(self: &Arc<Self>, doubted: &[DoubtedReplica], first: &Census) -> bool {
        let held = doubted.iter().filter(|replica| replica.is_held);
        let (witnessed, mut others): (Vec<_>, _) = held.partition(|it| first.has_witnesses(it));
        let mut releases = Vec::from_iter(witnessed.iter().filter_map(|it| first.release(it)));
        others.retain(|replica| first.may_release(replica));
        // One census can miss a range that is moving.
        if !others.is_empty()
            && let Some(second) = self.census(doubted).await
        {
            others.retain(|replica| second.may_release(replica));
            releases.extend(others.iter().filter_map(|replica| second.release(replica)));
        }
        let has_released = !releases.is_empty();
        releases.into_iter().for_each(|release| self.orders.push(Order::Host(release)));
        has_released
    }

    fn show_doubt(&self, replicas: usize, age_ms: u64) {
        let mut known = self.knowledge.write();
        let members = known.roster.members().map(|node| node.number);
        let (reached, mut silent): (Vec<_>, Vec<_>) =
            members.partition(|&node| known.reaches(node));
        if let Some(doubt) = &mut known.doubt {
            // A recovery may have failed because the node has returned.
            doubt.lost.retain(|node| silent.contains(node));
            doubt.failures.retain(|node, _| reached.contains(node));
            silent.retain(|node| !doubt.lost.contains(node));
            silent.extend(doubt.failing());
            (doubt.replicas, doubt.silent, doubt.age_ms) = (replicas, silent, age_ms);
            if mem::take(&mut doubt.has_refused) {
                doubt.refused_at_ms = age_ms;
            }
        }
    }

    /// `open` has the ranges whose keys have not matched yet; `None` stands for all. In a busy cluster,
    /// there may be no moment at which all match.
    async fn try_to_end_doubt(
        self: &Arc<Self>,
        open: &mut Option<Vec<Arc<Descriptor>>>,
    ) -> Option<bool> {
        self.is_census_useful().then_some(())?;
        let mut unmatched = Vec::new();
        // Nodes answer at different moments, so one census can miss a range that is moving.
        for _ in 0..2 {
            let census = self.census(&[]).await.filter(|it| it.coverage == Coverage::Whole)?;
            let local = self.knowledge.read().replicas.clone();
            unmatched.extend(census.unmatched(self.process.node, &local));
        }
        if let Some(open) = open {
            unmatched.retain(|range| {
                open.iter()
                    .any(|earlier| earlier.id == range.id || earlier.span.overlaps(&range.span))
            });
        }
        self.knowledge.write().doubt.as_mut()?.unmatched = unmatched.first().map(|range| range.id);
        if !unmatched.is_empty() {
            *open = (unmatched.len() <= UNMATCHED_MAX).then_some(unmatched);
            return None;
        }
        // A crash must not bring back a replica that was removed while it was doubted.
        self.orders.request(Request::Flush).await.ok()?;
        self.orders.request(Request::EndDoubt).await.ok()
    }

    /// Whether a census can be whole, or can clear a failing node. If not, only a held replica is worth the
    /// work of the other nodes.
    fn is_census_useful(&self) -> bool {
        self.knowledge.read().doubt.as_ref().is_some_and(|doubt| {
            doubt.is_vouched_for || doubt.silent.is_empty() || doubt.failing().next().is_some()
        })
    }

    /// Asks all nodes that it reaches, and tells the host of their splits.
    async fn census(self: &Arc<Self>, doubted: &[DoubtedReplica]) -> Option<Census> {
        let Doubt { is_vouched_for, age_ms, lost, .. } = self.knowledge.read().doubt.clone()?;
        let roster = self.knowledge.roster();
        let others = roster.members().map(|node| node.number);
        let (nodes, mut silent): (Vec<_>, Vec<_>) = others
            .filter(|node| *node != self.process.node && !lost.contains(node))
            .partition(|&node| self.knowledge.read().reaches(node));
        let answers = join_all(nodes.iter().map(|&node| all_holdings(self, node))).await;
        let mut has_asked_all = !self.knowledge.read().doubt.as_ref()?.expects_later_nodes();
        for (&node, answer) in nodes.iter().zip(&answers) {
            let mut known = self.knowledge.write();
            let failures = known.doubt.as_mut()?.failures.entry(node).or_default();
            *failures = if answer.is_ok() { 0 } else { failures.saturating_add(1) };
            match answer {
                // The roster of a copy may lack nodes.
                Ok(holdings) => has_asked_all &= holdings.roster.version <= roster.version,
                Err(_) if *failures > FAILURES_MAX => silent.push(node),
                Err(_) => has_asked_all = false,
            }
        }
        let holders = nodes.into_iter().zip(answers).filter_map(|(node, answer)| {
            Some((node, Holder::new(answer.ok()?.inventory.replicas)))
        });
        let local = Vec::from_iter(self.states.all().iter().map(|it| Arc::clone(&it.descriptor)));
        let mut census = Census { holders: holders.collect(), silent, coverage: Coverage::Partial };
        census.coverage = match census.silent[..] {
            _ if !has_asked_all => Coverage::Partial,
            [] => Coverage::Whole,
            _ if age_ms < CONNECTING_MS => Coverage::Partial,
            _ if is_vouched_for => Coverage::Whole,
            [node] if census.is_unused(node, &local) => Coverage::WithoutUnusedNode,
            _ => Coverage::Partial,
        };
        self.orders.push(Order::Host(Request::LearnSplits(census.splits(&local, doubted))));
        Some(census)
    }
}
