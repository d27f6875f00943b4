//! Ends the doubt of a node whose disk may be an outdated copy.
//!
//! Each replica asks its own peers. Three questions need a *census* of all nodes instead:
//!
//! - Has this node forgotten a replica, or its tombstone? Until no other replica names such a one, a
//!   snapshot could create it again without its votes.
//! - Does a replica wait for a member that has no data, and so never answers?
//! - Has the range of a replica without peers gained some?
//!
//! Each census also tells the host which ranges of other nodes were split off from its replicas.
//!
//! A census also waits for a node that was admitted, but has never run. That node holds no promise, but
//! no other node can tell. Suppose that node 4 has run after the copy of node 2 was taken, and has got the
//! only replica of a range from node 2. Nodes 1 and 3 then answer just as if node 4 had never run: the
//! roster records no start, and a replica needs no entry there. So an operator decommissions such a node.
//! Meanwhile, each replica with peers votes as soon as those have answered. A held replica has no leader,
//! which prevents that removal, so it needs a vouch.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use quorate_raft_founding::mark::Epoch;
use quorate_range_host::{DoubtedReplica, RangeStatus, Request};
use quorate_range_placement::recovery::Survivor;
use quorate_range_placement::{Descriptor, NodeNumber, RangeId, ReplicaId};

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
    /// Whether the silent nodes have had the time to connect.
    has_waited: bool,
    /// The nodes that a recovery gives up. The roster may need this node's vote to exclude them.
    pub(crate) lost: BTreeSet<NodeNumber>,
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

/// The replicas of one other node.
struct Holder {
    replicas: BTreeMap<RangeId, Survivor>,
    /// By their first keys.
    spans: BTreeMap<Bytes, Arc<Descriptor>>,
}

struct Census {
    holders: BTreeMap<NodeNumber, Holder>,
    /// The members that were left out on the operator's word.
    skipped: Vec<NodeNumber>,
}

impl Holder {
    fn new(replicas: Vec<Survivor>) -> Self {
        let ranges = replicas.iter().map(|replica| Arc::clone(&replica.descriptor));
        let with_keys = ranges.filter(|range| range.id != RangeId::SYSTEM);
        Self {
            spans: with_keys.map(|range| (range.span.start.clone(), range)).collect(),
            replicas: replicas
                .into_iter()
                .map(|replica| (replica.descriptor.id, replica))
                .collect(),
        }
    }

    /// Its range with the first key of this one.
    fn at_start_of(&self, range: &Descriptor) -> Option<&Arc<Descriptor>> {
        let (_, found) = self.spans.range(..=range.span.start.clone()).next_back()?;
        (range.id != RangeId::SYSTEM && found.span.contains(&range.span.start)).then_some(found)
    }

    /// Whether it has the range, or may get it from a split whose votes are in its log already.
    fn may_know(&self, range: &Descriptor) -> bool {
        self.replicas.contains_key(&range.id) || self.at_start_of(range).is_some()
    }

    /// Its later ranges that begin inside this one.
    fn split_from(&self, range: &Descriptor) -> impl Iterator<Item = &Arc<Descriptor>> {
        let after_start = self.spans.range::<Bytes, _>((Excluded(&range.span.start), Unbounded));
        let inside = after_start.take_while(|(start, _)| range.span.contains(start));
        inside.map(|(_, other)| other).filter(|other| other.generation > range.generation)
    }

    fn has_later_members(&self, doubted: &DoubtedReplica) -> bool {
        let own = self.replicas.get(&doubted.descriptor.id);
        own.is_some_and(|own| own.configuration > doubted.configuration)
    }

    fn is_ahead_of(&self, doubted: &DoubtedReplica) -> bool {
        let range = &doubted.descriptor;
        self.has_later_members(doubted)
            || self.at_start_of(range).is_some_and(|other| other.has_absorbed(range))
    }
}

impl Census {
    /// The awaited members without data. They may have passed it on, so no node must know more.
    fn empty_members(&self, doubted: &DoubtedReplica) -> Vec<(RangeId, ReplicaId)> {
        if self.holders.values().any(|holder| holder.is_ahead_of(doubted)) {
            return Vec::new();
        }
        let range = &doubted.descriptor;
        let is_empty = |member: &&ReplicaId| match self.holders.get(&member.node) {
            Some(holder) => !holder.may_know(range),
            None => !self.skipped.contains(&member.node),
        };
        doubted.unheard.iter().filter(is_empty).map(|&member| (range.id, member)).collect()
    }

    /// Decides on a held replica. If its range was merged away, it waits for its removal.
    fn judge(&self, lone: &DoubtedReplica) -> Option<Request> {
        let range = lone.descriptor.id;
        let grown = self.holders.iter().filter(|(_, holder)| holder.has_later_members(lone));
        let latest = grown.map(|(_, holder)| &holder.replicas[&range]);
        if let Some(peer) = latest.max_by_key(|peer| peer.configuration) {
            let later = Some(peer.descriptor.replica_on(peer.node)?);
            return Some(Request::Release { range, later });
        }
        let is_latest = !self.holders.values().any(|holder| holder.is_ahead_of(lone));
        is_latest.then_some(Request::Release { range, later: None })
    }

    /// The replicas that expect one of this node which it lacks. A replica of another generation
    /// may stand for further ones, by its splits.
    fn unmatched(
        &self,
        own: NodeNumber,
        local: &BTreeMap<RangeId, RangeStatus>,
    ) -> Vec<Arc<Descriptor>> {
        let is_matched = |other: &Survivor| {
            let range = &other.descriptor;
            let held = local.get(&range.id).map(|status| &status.descriptor);
            let held = held.filter(|held| held.generation == range.generation);
            let named = range.replicas.iter().chain(other.electorates.iter().flatten());
            named
                .filter(|id| id.node == own)
                .all(|id| held.is_some_and(|held| held.replicas.contains(id)))
        };
        let all = self.holders.values().flat_map(|holder| holder.replicas.values());
        all.filter(|other| !is_matched(other)).map(|other| Arc::clone(&other.descriptor)).collect()
    }
}

impl Shared {
    pub(crate) async fn resolve_doubt(self: Arc<Self>) {
        let (mut pause_ms, mut remaining) = (PAUSE_MS_MIN, usize::MAX);
        let (mut open, began_ms) = (None, self.runtime.now_ms());
        let mut heard = None;
        loop {
            self.runtime.sleep(pause_ms).await;
            let Ok(doubted) = self.orders.request(Request::Doubts).await else { return };
            let has_progressed = doubted.len() < mem::replace(&mut remaining, doubted.len());
            self.show_doubt(doubted.len(), self.runtime.now_ms() - began_ms);
            pause_ms = if has_progressed { PAUSE_MS_MIN } else { PAUSE_MS_MAX.min(2 * pause_ms) };
            if self.ask_for_splits(&mut heard).await.is_some() {
                pause_ms = PAUSE_MS_MIN;
            }
            if !has_progressed {
                self.investigate_doubted(&doubted).await;
            }
            if doubted.is_empty() {
                if self.try_to_end_doubt(&mut open).await == Some(true) {
                    self.knowledge.write().doubt = None;
                    return self.orders.push(Order::Report(Report::Trusted));
                }
            } else if doubted
                .iter()
                .any(|replica| replica.is_held || !has_progressed && !replica.unheard.is_empty())
                && let Some(census) = self.census().await
            {
                let empty = doubted.iter().flat_map(|replica| census.empty_members(replica));
                self.orders.push(Order::Host(Request::Waive(empty.collect())));
                if self.judge_held(&doubted, &census).await == Some(true) {
                    // The splits that they replay are held in turn.
                    pause_ms = PAUSE_MS_MIN;
                }
            }
        }
    }

    /// Returns whether it has decided on any replica.
    async fn judge_held(
        self: &Arc<Self>,
        doubted: &[DoubtedReplica],
        first: &Census,
    ) -> Option<bool> {
        doubted.iter().find(|replica| replica.is_held)?;
        // One census can miss a range that is moving.
        let second = self.census().await?;
        let held = doubted.iter().filter(|replica| replica.is_held);
        let releases = Vec::from_iter(held.filter_map(|replica| match first.judge(replica)? {
            grown @ Request::Release { later: Some(_), .. } => Some(grown),
            _ => second.judge(replica),
        }));
        let has_decided = !releases.is_empty();
        releases.into_iter().for_each(|release| self.orders.push(Order::Host(release)));
        Some(has_decided)
    }

    fn show_doubt(&self, replicas: usize, age_ms: u64) {
        let mut known = self.knowledge.write();
        let members = known.roster.members().map(|node| node.number);
        let mut silent = Vec::from_iter(members.filter(|&node| !known.reaches(node)));
        if let Some(doubt) = &mut known.doubt {
            // A recovery may have failed because the node has returned.
            doubt.lost.retain(|node| silent.contains(node));
            silent.retain(|node| !doubt.lost.contains(node));
            (doubt.replicas, doubt.silent) = (replicas, silent);
            doubt.has_waited = age_ms >= CONNECTING_MS;
        }
    }

    /// `open` has the ranges whose keys have not matched yet; `None` stands for all. In a busy cluster,
    /// there may be no moment at which all match.
    async fn try_to_end_doubt(
        self: &Arc<Self>,
        open: &mut Option<Vec<Arc<Descriptor>>>,
    ) -> Option<bool> {
        let mut unmatched = Vec::new();
        // Nodes answer at different moments, so one census can miss a range that is moving.
        for _ in 0..2 {
            let census = self.census().await?;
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

    /// No replica serves before the first report of splits. So once the other nodes have had the time
    /// to connect, it leaves out the nodes that do not answer, and asks each when it returns. `heard` is
    /// `None` before that report. Returns `Some` after a report.
    async fn ask_for_splits(
        self: &Arc<Self>,
        heard: &mut Option<BTreeSet<NodeNumber>>,
    ) -> Option<()> {
        if heard.is_none() && !self.knowledge.read().doubt.as_ref()?.has_waited {
            *heard = Some(self.census().await?.holders.into_keys().collect());
            return Some(());
        }
        let is_first = heard.is_none();
        let heard = heard.get_or_insert_default();
        let mut nodes = Vec::from_iter(self.knowledge.roster().members().map(|node| node.number));
        nodes.retain(|&node| {
            node != self.process.node
                && !heard.contains(&node)
                && self.knowledge.read().reaches(node)
        });
        let answers = join_all(nodes.iter().map(|&node| all_holdings(self, node))).await;
        let mut holders = Vec::new();
        for (node, answer) in nodes.into_iter().zip(answers) {
            if let Ok(holdings) = answer {
                heard.insert(node);
                holders.push(Holder::new(holdings.inventory.replicas));
            }
        }
        (is_first || !holders.is_empty()).then(|| self.report_splits(&holders))
    }

    fn report_splits(&self, holders: &[Holder]) {
        let local = self.states.all();
        let splits = holders.iter().flat_map(|holder| {
            local.iter().flat_map(move |applied| holder.split_from(&applied.descriptor))
        });
        self.orders.push(Order::Host(Request::LearnSplits(splits.cloned().collect())));
    }

    /// `None` if a needed node does not answer.
    async fn census(self: &Arc<Self>) -> Option<Census> {
        let doubt = self.knowledge.read().doubt.clone()?;
        let Doubt { silent, is_vouched_for, has_waited, lost, .. } = doubt;
        let may_skip = is_vouched_for && has_waited;
        if !silent.is_empty() && !may_skip {
            return None;
        }
        let roster = self.knowledge.roster();
        let mut nodes = Vec::from_iter(roster.members().map(|node| node.number));
        nodes.retain(|node| {
            *node != self.process.node && !silent.contains(node) && !lost.contains(node)
        });
        let all = try_join_all(nodes.iter().map(|&node| all_holdings(self, node))).await.ok()?;
        // The roster of a copy may lack nodes.
        all.iter().all(|holdings| holdings.roster.version <= roster.version).then_some(())?;
        let holders = Vec::from_iter(all.into_iter().map(|it| Holder::new(it.inventory.replicas)));
        self.report_splits(&holders);
        Some(Census { holders: nodes.into_iter().zip(holders).collect(), skipped: silent })
    }
}
