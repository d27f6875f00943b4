//! What a node knows about the cluster and its own replicas, without asking another node.
//!
//! The core publishes the status of each replica here, and the peers publish theirs. Tasks add routes,
//! rosters and their own progress. All of it is under one lock, so a reader sees one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, RwLockWriteGuard};

use quorate_range_host::RangeStatus;
use quorate_range_placement::{
    Descriptor, FormatLevel, NodeNumber, NodeRecord, Processors, RangeId, Release, ReplicaId,
    Roster, Step, TermReport, Timeline, Timestamp, Unavailable,
};
use quorate_range_txn::{Leadership, Transactions};

use crate::config::Config;
use crate::directory::Directory;
use crate::doubt::Doubt;
use crate::peer::PeerStatus;
use crate::placement::Planned;
use crate::spare_capacity::SpareCapacity;
use crate::steps::PlacementCounts;
use crate::unnested::{ReadGuard, UnnestedLock};
use crate::watchdog::Sickness;

/// The state of the cluster as this node knows it.
pub(crate) struct Knowledge {
    pub(crate) replicas: BTreeMap<RangeId, RangeStatus>,
    /// Since when a replica has had no leader, or has led without serving.
    pub(crate) unled_since: BTreeMap<RangeId, u64>,
    /// The replicas that take part in a merge, or are suspended.
    pub(crate) unsettled: BTreeSet<RangeId>,
    /// The left ranges whose merges a task of this node is committing or cancelling.
    pub(crate) attended_merges: BTreeSet<RangeId>,
    /// The ranges whose replicas differed at this node's last comparison.
    pub(crate) divergent: BTreeSet<RangeId>,
    /// See [`Node::forks`](crate::Node::forks).
    pub(crate) forks: BTreeMap<RangeId, BTreeSet<NodeNumber>>,
    /// The silent ranges that this node has just asked about, and whether all their copies are damaged.
    pub(crate) suspects: BTreeMap<RangeId, bool>,
    pub(crate) roster: Arc<Roster>,
    pub(crate) release: Release,
    /// The highest format level that all members have offered.
    pub(crate) offered_by_all: FormatLevel,
    pub(crate) silent_since: BTreeMap<NodeNumber, u64>,
    pub(crate) room_bytes: Option<u64>,
    /// As of the last window of the load.
    pub(crate) processors: Option<Processors>,
    pub(crate) spare_capacity: SpareCapacity,
    pub(crate) is_stopping: bool,
    pub(crate) doubt: Option<Doubt>,
    /// It outlasts the doubt.
    pub(crate) was_vouched_for: bool,
    pub(crate) sickness: Option<Sickness>,
    /// The addresses that the driver does not call.
    pub(crate) withheld: Vec<String>,
    /// The steps that this node is carrying out.
    pub(crate) steps: Vec<Step>,
    pub(crate) placement: PlacementCounts,
    pub(crate) planned: Option<Arc<Planned>>,
    /// Includes this node.
    pub(crate) nodes: BTreeMap<NodeNumber, PeerStatus>,
    pub(crate) directory: Directory,
    /// Replaces the value in the node's configuration.
    pub(crate) range_bytes_max: Option<u64>,
    /// The last horizon that this node has raised.
    pub(crate) horizon: Timestamp,
    /// That of the round before, which may be the same.
    pub(crate) previous_horizon: Timestamp,
    pub(crate) timeline: Timeline,
    /// They own a reference to the whole node, so the core takes them out when it stops.
    pub(crate) transactions: Option<Transactions>,
}

impl Knowledge {
    pub(crate) fn reaches(&self, node: NodeNumber) -> bool {
        self.nodes.get(&node).is_some_and(|status| status.boot.is_some())
    }

    /// Peers need not know why this node must not lead, so level 1 can say it too.
    pub(crate) fn is_draining(&self) -> bool {
        self.is_stopping || self.sickness.is_some()
    }

    pub(crate) fn is_healthy(&self, node: NodeNumber) -> bool {
        self.nodes.get(&node).is_some_and(PeerStatus::is_healthy)
    }

    pub(crate) fn replica_changed(&mut self, status: RangeStatus, own: NodeNumber, now: u64) {
        let range = status.descriptor.id;
        if let Some(route) = self.directory.enter(&status.descriptor, own) {
            route.leader = status.leader.unwrap_or(route.leader);
        }
        if status.serves {
            self.directory.publish_soon(&status.descriptor);
        }
        if status.serves || status.leader.is_some_and(|leader| leader != own) {
            self.unled_since.remove(&range);
        } else {
            self.unled_since.entry(range).or_insert(now);
        }
        if status.merge.is_some() || status.is_suspended {
            self.unsettled.insert(range);
        } else {
            self.unsettled.remove(&range);
        }
        self.replicas.insert(range, status);
    }

    pub(crate) fn replica_removed(&mut self, range: RangeId) {
        self.replicas.remove(&range);
        self.unled_since.remove(&range);
        self.unsettled.remove(&range);
        self.divergent.remove(&range);
    }

    /// The members that are silent while the driver does not call them.
    pub(crate) fn uncalled(&self) -> impl Iterator<Item = &NodeRecord> {
        let withheld = self.roster.members().filter(|node| self.withheld.contains(&node.address));
        withheld.filter(|node| !self.reaches(node.number))
    }

    pub(crate) fn unavailable(&self, range: &Descriptor) -> Unavailable {
        let missing = range.voters().filter(|&node| !self.reaches(node)).collect();
        let own_sickness = match self.sickness {
            Some(Sickness::Withdrawn(part)) => Some(part.symptom()),
            _ => None,
        };
        let (nodes, is_damaged) =
            (range.voters().collect(), self.suspects.get(&range.id) == Some(&true));
        let is_withheld = self.uncalled().any(|node| range.voters().any(|it| it == node.number));
        Unavailable { range: range.id, nodes, missing, own_sickness, is_damaged, is_withheld }
    }
}

/// [`Knowledge`] behind its lock. No method sends or waits for anything.
pub(crate) struct SharedKnowledge {
    own_node: NodeNumber,
    configured_range_bytes_max: u64,
    knowledge: UnnestedLock<Knowledge>,
}

impl SharedKnowledge {
    pub(crate) fn new(own_node: NodeNumber, roster: &Roster, config: &Config) -> Self {
        let knowledge = Knowledge {
            replicas: BTreeMap::new(),
            unled_since: BTreeMap::new(),
            unsettled: BTreeSet::new(),
            attended_merges: BTreeSet::new(),
            divergent: BTreeSet::new(),
            forks: BTreeMap::new(),
            suspects: BTreeMap::new(),
            roster: roster.clone().into(),
            release: config.release.clone(),
            offered_by_all: FormatLevel::ONE,
            silent_since: BTreeMap::new(),
            room_bytes: None,
            processors: None,
            spare_capacity: SpareCapacity::default(),
            is_stopping: false,
            doubt: None,
            was_vouched_for: false,
            sickness: None,
            withheld: Vec::new(),
            steps: Vec::new(),
            placement: PlacementCounts::default(),
            planned: None,
            nodes: BTreeMap::new(),
            directory: Directory::new(Arc::clone(&roster.system)),
            range_bytes_max: None,
            horizon: Timestamp::ZERO,
            previous_horizon: Timestamp::ZERO,
            timeline: Timeline::default(),
            transactions: None,
        };
        Self {
            own_node,
            configured_range_bytes_max: config.range_bytes_max,
            knowledge: UnnestedLock::new(knowledge),
        }
    }

    pub(crate) fn own_node(&self) -> NodeNumber {
        self.own_node
    }

    /// A temporary guard lasts to the end of its statement, which must not take the lock again.
    #[track_caller]
    pub(crate) fn read(&self) -> ReadGuard<'_, Knowledge> {
        self.knowledge.read()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Knowledge> {
        self.knowledge.write()
    }

    pub(crate) fn transactions(&self) -> Option<Transactions> {
        self.read().transactions.clone()
    }

    /// Whether the terms of its voters could prove this leadership.
    pub(crate) fn may_ask_for_terms(&self, leadership: &Leadership) -> bool {
        let known = self.read();
        let status = known.replicas.get(&leadership.descriptor.id);
        known.roster.level >= FormatLevel::THREE
            && status.is_some_and(|status| status.is_steady && status.term == leadership.term)
    }

    /// The term that this node leads, if the term report proves it. The core publishes a status before it
    /// sends a vote or an entry, so any thread can decide this.
    pub(crate) fn confirmed_term(
        &self,
        range: RangeId,
        term_report: Option<TermReport>,
    ) -> Option<u64> {
        let known = self.read();
        let status = known.replicas.get(&range)?;
        status.is_confirmed(self.own_node, term_report?).then_some(status.term)
    }

    /// Whether these replicas prove the leadership, if they were in its term.
    pub(crate) fn would_confirm(&self, leadership: &Leadership, voters: &[ReplicaId]) -> bool {
        let known = self.read();
        let status = known.replicas.get(&leadership.descriptor.id);
        status.is_some_and(|status| status.is_confirmed_by(self.own_node, leadership.term, voters))
    }

    pub(crate) fn leadership(&self, range: RangeId) -> Option<Leadership> {
        self.read()
            .replicas
            .get(&range)
            .filter(|status| !status.is_closed())
            .and_then(leadership_of)
    }

    /// Also of a range that is closed to transactions.
    pub(crate) fn raft_leadership(&self, range: RangeId) -> Option<Leadership> {
        self.read().replicas.get(&range).and_then(leadership_of)
    }

    /// Without the system range.
    pub(crate) fn led_ranges(&self) -> Vec<Leadership> {
        self.read()
            .replicas
            .range(RangeId::FIRST..)
            .filter_map(|(_, status)| leadership_of(status).filter(|_| !status.is_closed()))
            .collect()
    }

    pub(crate) fn term_report(&self, range: RangeId) -> Option<TermReport> {
        let known = self.read();
        let status = known.replicas.get(&range).filter(|status| !status.is_doubtful)?;
        Some(TermReport {
            range,
            replica: status.descriptor.replica_on(self.own_node)?,
            term: status.term,
        })
    }

    pub(crate) fn roster(&self) -> Arc<Roster> {
        Arc::clone(&self.read().roster)
    }

    /// Keeps what is later. The core follows with its next heartbeat.
    pub(crate) fn learn_roster(&self, other: &Roster) {
        let mut known = self.write();
        if let Some(later) = known.roster.updated_by(other) {
            known.directory.enter(&later.system, self.own_node);
            known.roster = later.into();
        }
    }

    /// The system range's rows do not say where it is. In a separated copy, they name the original.
    pub(crate) fn learn_stored_roster(&self, stored: &Roster) {
        let system = Arc::clone(&self.read().directory.system.descriptor);
        self.learn_roster(&Roster { system, cluster: self.roster().cluster, ..stored.clone() });
    }

    pub(crate) fn system_unavailable(&self) -> Unavailable {
        let known = self.read();
        known.unavailable(&known.directory.system.descriptor)
    }

    pub(crate) fn required_level(&self) -> FormatLevel {
        self.read().release.required
    }

    pub(crate) fn range_bytes_max(&self) -> u64 {
        self.read().range_bytes_max.unwrap_or(self.configured_range_bytes_max)
    }
}

fn leadership_of(status: &RangeStatus) -> Option<Leadership> {
    status
        .serves
        .then(|| Leadership { descriptor: Arc::clone(&status.descriptor), term: status.term })
}
