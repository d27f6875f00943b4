//! The nodes of a draft, and the share that each has of the cluster's work.
//!
//! One number cannot describe a share: a node with a thousand empty ranges has no bytes, but will get
//! all their rows. So each [`Measure`] has its own. Each zone keeps its nodes sorted, so that a range
//! compares one candidate for each zone, and not every node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Index, IndexMut};

use crate::{NodeNumber, NodeRecord, NodeReport, NodeState, Presence, Processors, Survey};

/// The position of a node in [`Nodes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot(pub(super) usize);

/// Something of which all nodes should have about the same amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measure {
    Bytes,
    /// Replicas that are too small for their bytes to matter.
    TinyReplicas,
    /// Requests a second to the ranges that the node leads.
    Load,
    Leaders,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Liveness {
    Answers,
    /// It is silent, but keeps its replicas.
    Away,
    Dead,
}

pub(super) struct Node<'a> {
    pub(super) number: NodeNumber,
    /// The position in [`Nodes::zones`].
    pub(super) zone: usize,
    pub(super) liveness: Liveness,
    pub(super) is_leaving: bool,
    /// Bytes that the running and the planned moves bring.
    pub(super) incoming_bytes: u64,
    /// Bytes that they take away.
    pub(super) outgoing_bytes: u64,
    report: Option<&'a NodeReport>,
    shares: [u64; 4],
}

pub(super) struct Zone<'a> {
    pub(super) name: &'a str,
    /// The nodes that take replicas, in ascending order of bytes.
    by_bytes: Vec<Slot>,
    /// The same nodes, in ascending order of tiny replicas.
    by_tiny_replicas: Vec<Slot>,
}

#[derive(Default)]
pub(super) struct Nodes<'a> {
    pub(super) zones: Vec<Zone<'a>>,
    nodes: Vec<Node<'a>>,
    slots: BTreeMap<NodeNumber, Slot>,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(survey: &'a Survey) -> Self {
        let mut nodes = Self::default();
        for record in &survey.roster.nodes {
            let slot = nodes.insert(record.number, &record.zone);
            let node = &mut nodes.nodes[slot.0];
            node.liveness = liveness(survey, record);
            node.is_leaving = record.state != NodeState::Active;
            node.report = survey.report(record.number);
            if node.is_serving() {
                nodes.zones[node.zone].by_bytes.push(slot);
                nodes.zones[node.zone].by_tiny_replicas.push(slot);
            }
        }
        nodes
    }

    /// A node that the roster lacks gets a slot too, as a dead one.
    pub(super) fn slot(&mut self, number: NodeNumber) -> Slot {
        self.slots.get(&number).copied().unwrap_or_else(|| self.insert(number, ""))
    }

    pub(super) fn slots(&self) -> impl ExactSizeIterator<Item = Slot> + Clone + use<> {
        (0..self.nodes.len()).map(Slot)
    }

    pub(super) fn zone_name(&self, slot: Slot) -> &'a str {
        self.zones[self[slot].zone].name
    }

    /// Whether a node is down, and will probably return.
    pub(super) fn is_any_away(&self) -> bool {
        self.nodes.iter().any(|node| node.liveness == Liveness::Away)
    }

    /// Whether a node could relieve another.
    pub(super) fn has_any_spare(&self) -> bool {
        let able = self.nodes.iter().filter(|node| node.can_lead());
        able.filter_map(Node::processors).any(Processors::has_spare)
    }

    /// Whether `taker` could also do all the work of `givers`, without having to pass it on again.
    pub(super) fn can_absorb(&self, taker: Slot, givers: &BTreeSet<Slot>) -> bool {
        let givers = givers.iter().filter(|&&giver| giver != taker);
        let givers: Option<Vec<_>> = givers.map(|&giver| self[giver].processors()).collect();
        let (Some(taker), Some(givers)) = (self[taker].processors(), givers) else { return false };
        let shares_pool = |giver: &Processors| giver.pool.is_some() && giver.pool == taker.pool;
        taker.can_take(givers.iter().map(|giver| u64::from(giver.own_percent)).sum())
            || (givers.iter().all(shares_pool) && !self.has_any_spare())
    }

    /// Restores the order within the zones, after shares have changed.
    pub(super) fn rank(&mut self) {
        let rank = |slot: &Slot, measure| (self.nodes[slot.0].share(measure), *slot);
        for zone in &mut self.zones {
            zone.by_bytes.sort_by_key(|slot| rank(slot, Measure::Bytes));
            zone.by_tiny_replicas.sort_by_key(|slot| rank(slot, Measure::TinyReplicas));
        }
    }

    fn insert(&mut self, number: NodeNumber, name: &'a str) -> Slot {
        let zone = self.zones.iter().position(|zone| zone.name == name).unwrap_or_else(|| {
            self.zones.push(Zone { name, by_bytes: Vec::new(), by_tiny_replicas: Vec::new() });
            self.zones.len() - 1
        });
        let slot = Slot(self.nodes.len());
        self.slots.insert(number, slot);
        self.nodes.push(Node {
            number,
            zone,
            liveness: Liveness::Dead,
            is_leaving: true,
            incoming_bytes: 0,
            outgoing_bytes: 0,
            report: None,
            shares: [0; 4],
        });
        slot
    }
}

impl Zone<'_> {
    /// The nodes that take replicas, the emptiest first.
    pub(super) fn receivers(&self, measure: Measure) -> &[Slot] {
        if measure == Measure::TinyReplicas { &self.by_tiny_replicas } else { &self.by_bytes }
    }
}

impl Node<'_> {
    pub(super) fn share(&self, measure: Measure) -> u64 {
        self.shares[measure as usize]
    }

    pub(super) fn gain(&mut self, measure: Measure, amount: u64) {
        self.shares[measure as usize] = self.share(measure).saturating_add(amount);
    }

    pub(super) fn lose(&mut self, measure: Measure, amount: u64) {
        self.shares[measure as usize] = self.share(measure).saturating_sub(amount);
    }

    /// Whether it answers, and will go on doing so.
    pub(super) fn is_serving(&self) -> bool {
        self.liveness == Liveness::Answers && !self.is_leaving && !self.is_draining()
    }

    pub(super) fn is_draining(&self) -> bool {
        self.report.is_some_and(|report| report.is_draining)
    }

    pub(super) fn processors(&self) -> Option<Processors> {
        self.report?.processors
    }

    pub(super) fn is_full(&self) -> bool {
        self.report.is_some_and(|report| report.is_disk_full)
    }

    pub(super) fn can_lead(&self) -> bool {
        self.is_serving() && !self.is_full() && self.report.is_some_and(|it| !it.is_catching_up)
    }

    pub(super) fn has_room(&self, bytes: u64) -> bool {
        let room = self.report.and_then(|report| report.room_bytes);
        !self.is_full() && room.is_none_or(|room| room >= self.incoming_bytes.saturating_add(bytes))
    }
}

pub(super) fn liveness(survey: &Survey, node: &NodeRecord) -> Liveness {
    let dead_after_ms = survey.policy.settings.dead_after_ms;
    match (node.state, survey.nodes.get(&node.number)) {
        (NodeState::Lost, _) => Liveness::Dead,
        (_, Some(Presence::Answers(_))) => Liveness::Answers,
        (NodeState::Decommissioning, _) => Liveness::Dead,
        (_, Some(Presence::Silent(ms))) if *ms >= dead_after_ms => Liveness::Dead,
        _ => Liveness::Away,
    }
}

impl<'a> Index<Slot> for Nodes<'a> {
    type Output = Node<'a>;

    fn index(&self, slot: Slot) -> &Node<'a> {
        &self.nodes[slot.0]
    }
}

impl IndexMut<Slot> for Nodes<'_> {
    fn index_mut(&mut self, slot: Slot) -> &mut Self::Output {
        &mut self.nodes[slot.0]
    }
}
