//! The handle through which the rest of the program uses a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::select;
use quorate_range_host::{RangeStatus, Request, States, Stats};
use quorate_range_mvcc::KEY_BYTES_MAX;
use quorate_range_placement::recovery::Loss;
use quorate_range_placement::system::{self, HOLDS_MAX, Hold, NodeChange, NodeRefusal};
use quorate_range_placement::{
    Applicant, NodeNumber, Policy, Process, RangeId, Roster, Route, Span, Step, Survey, Timestamp,
    Unavailable,
};
use quorate_range_txn::Transactions;

use crate::calls::Attempts;
use crate::config::Runtime;
use crate::orders::Order;
use crate::peer::PeerStatus;
use crate::peers::Traffic;
use crate::placement::Planned;
use crate::recovery::{plan_recovery, verify_survivors};
use crate::shared::Shared;
use crate::spare_capacity::RateKind;
use crate::steps::{PlacementCounts, RangeCall, StepError, Target};
use crate::survey::survey;
use crate::system::read_system;

/// Milliseconds without progress after which a node stops handing over its ranges.
const HAND_OVER_MS: u64 = 2500;
/// Ranges that it hands over at a time.
const TRANSFERS_MAX: usize = 64;
/// Milliseconds without a leader that point at a fault.
const ELECTION_MS_MAX: u64 = 4000;

/// A running node. Cheap to clone, and usable on any thread.
#[derive(Clone)]
pub struct Node {
    pub(crate) shared: Arc<Shared>,
    pub(crate) transactions: Transactions,
}

/// What a node knows without asking another.
#[derive(Clone, Debug)]
pub struct Status {
    /// All nodes, with this one.
    pub nodes: BTreeMap<NodeNumber, PeerStatus>,
    /// Its replicas, ordered by the IDs of their ranges.
    pub replicas: Vec<RangeStatus>,
    /// Of those ranges and the system range, each that lacks a reachable quorum.
    pub without_quorum: Vec<Unavailable>,
    /// Its ranges that have had no working leader for longer than an election takes. A fenced
    /// replica does not count, since its node must stay ready for the other ranges.
    pub without_leader: Vec<RangeId>,
    /// The figures of its replicas.
    pub host: Stats,
    /// What it has sent.
    pub traffic: Traffic,
    /// What it has done for the placement.
    pub placement: PlacementCounts,
}

/// A request about ranges failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// A range does not answer. The request may still take effect.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// No range can hold this key.
    #[error("a key has at most {KEY_BYTES_MAX} bytes, and does not begin with the byte 255")]
    InvalidKey,
    /// The versions to hold may be gone.
    #[error("versions before the timestamp {0} are no longer kept")]
    TooOld(Timestamp),
    /// There are too many holds.
    #[error("the cluster already has {HOLDS_MAX} holds on old versions")]
    TooManyHolds,
    /// The table of nodes cannot change in this way.
    #[error(transparent)]
    Refused(#[from] NodeRefusal),
    /// A node cannot be given up.
    #[error("node {node} may have the only copy of some writes: {}", .ranges[0])]
    Needed {
        node: NodeNumber,
        /// The ranges that do not work without it; at least one.
        ranges: Vec<Unavailable>,
    },
    /// A recovery names a node that runs.
    #[error("node {0} {reason}", reason = Self::NOT_LOST)]
    NotLost(NodeNumber),
    /// A recovery needs this node's answer.
    #[error("node {0} does not answer: start it, or name it as lost too")]
    Silent(NodeNumber),
    /// A recovery cannot choose a copy.
    #[error(transparent)]
    Conflict(#[from] quorate_range_placement::recovery::Conflict),
    /// A recovery has stopped with this many ranges left.
    #[error("{0} ranges have not recovered: check the logs of the nodes, and repeat the recovery")]
    Unrecovered(usize),
}

impl AdminError {
    /// Ends the message of [`Self::NotLost`], which reaches a command only as text.
    pub const NOT_LOST: &str = "still answers, so it is not lost";
}

impl Node {
    /// This run of the node.
    pub fn process(&self) -> Process {
        self.shared.process
    }

    /// Begins transactions that this node coordinates.
    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// The applied state of its replicas, which may be stale.
    pub fn states(&self) -> &States {
        &self.shared.states
    }

    /// Its clocks and its executor.
    pub fn runtime(&self) -> &Arc<dyn Runtime> {
        &self.shared.runtime
    }

    /// The current run of a node, while that answers.
    pub fn peer(&self, node: NodeNumber) -> Option<Process> {
        Some(Process { node, boot: self.shared.knowledge.read().nodes.get(&node)?.boot? })
    }

    /// The rate at which background work may run now. The work must ask again for each step.
    pub fn background_rate(&self, configured: u64, kind: RateKind) -> u64 {
        self.shared.knowledge.write().spare_capacity.rate(configured, kind)
    }

    /// Sets what the policy's rate of moves means on this node. At first, it is a limit.
    pub fn set_move_rate_kind(&self, kind: RateKind) {
        self.shared.knowledge.write().spare_capacity.moves = kind;
    }

    /// Bytes above which it splits the ranges that it leads.
    pub fn range_bytes_max(&self) -> u64 {
        self.shared.knowledge.range_bytes_max()
    }

    /// Changes that size. `None` restores the configured one.
    pub fn set_range_bytes_max(&self, bytes: Option<u64>) {
        self.shared.knowledge.write().range_bytes_max = bytes;
    }

    /// The last horizon that it has raised, while it leads the system range.
    pub fn raised_horizon(&self) -> Option<Timestamp> {
        self.shared
            .knowledge
            .leadership(RangeId::SYSTEM)
            .map(|_| self.shared.knowledge.read().horizon)
    }

    /// The horizon of its round before the last. The nodes have had time to collect up to there.
    pub fn previous_horizon(&self) -> Timestamp {
        self.shared.knowledge.read().previous_horizon
    }

    /// Reports the addresses that the driver does not call, so that errors do not blame their nodes.
    pub fn withhold(&self, addresses: Vec<String>) {
        self.shared.knowledge.write().withheld = addresses;
    }

    /// The silent members at those addresses.
    pub fn uncalled(&self) -> Vec<NodeNumber> {
        self.shared.knowledge.read().uncalled().map(|node| node.number).collect()
    }

    /// Its view of the cluster.
    pub fn status(&self) -> Status {
        let host = self.shared.figures.host();
        let traffic = self.shared.peers().traffic;
        let known = self.shared.knowledge.read();
        let ranges = known.replicas.range(RangeId::FIRST..).map(|(_, status)| &status.descriptor);
        let ranges = [&known.directory.system.descriptor].into_iter().chain(ranges);
        let without_quorum = ranges
            .map(|range| known.unavailable(range))
            .filter(|range| !range.has_quorum())
            .collect();
        let replicas = known.replicas.values().cloned().collect();
        let now = self.shared.runtime.now_ms();
        let unled = known.unled_since.iter().filter(|(_, since)| now >= *since + ELECTION_MS_MAX);
        let is_intact = |range: &_| known.replicas.get(range).is_none_or(|it| !it.is_fenced);
        let without_leader = unled.map(|(&range, _)| range).filter(is_intact).collect();
        Status {
            nodes: known.nodes.clone(),
            replicas,
            without_quorum,
            without_leader,
            host,
            traffic,
            placement: known.placement,
        }
    }

    /// A new timestamp, above all that any node received before this call.
    ///
    /// # Errors
    /// If the system range does not answer in time.
    pub async fn timestamp(&self) -> Result<Timestamp, Unavailable> {
        self.shared.timestamp().await
    }

    /// The nodes, as far as this one knows.
    pub fn roster(&self) -> Arc<Roster> {
        self.shared.knowledge.roster()
    }

    /// Asks every node about all its replicas. Needs no quorum, and waits 2 s for a node that hangs.
    pub async fn survey(&self) -> Survey {
        survey(&self.shared.knowledge, &*self.shared.runtime, &self.shared).await
    }

    /// The planner's last round, while this node leads the system range.
    pub fn last_plan(&self) -> Option<Arc<Planned>> {
        self.shared.knowledge.read().planned.clone()
    }

    /// Adds a node, or changes its address and zone. A silent node at the same address is then lost.
    ///
    /// # Errors
    /// If that node answers or is still needed, or if the system range does not answer.
    pub async fn admit(&self, applicant: Applicant) -> Result<Arc<Roster>, AdminError> {
        self.shared.admit(applicant).await.map(|()| self.shared.knowledge.roster())
    }

    /// Begins to move all replicas off a node. The roster drops the node once it has none.
    ///
    /// # Errors
    /// If the node is unknown or the last one, or if the system range does not answer.
    pub async fn decommission(&self, node: NodeNumber) -> Result<(), AdminError> {
        self.shared.change_nodes(NodeChange::Decommission(node)).await
    }

    /// Cancels that.
    ///
    /// # Errors
    /// If the node is unknown or has left, or if the system range does not answer.
    pub async fn recommission(&self, node: NodeNumber) -> Result<(), AdminError> {
        self.shared.change_nodes(NodeChange::Recommission(node)).await
    }

    /// Replaces the policy, unless the stored one has at least this version.
    ///
    /// # Errors
    /// If the system range does not answer.
    pub async fn set_policy(&self, policy: Policy) -> Result<(), AdminError> {
        self.shared.change_system(system::Command::SetPolicy(policy.into())).await?;
        Ok(())
    }

    /// The stored policy, while this node leads the system range.
    pub fn led_policy(&self) -> Option<Arc<Policy>> {
        self.shared.knowledge.leadership(RangeId::SYSTEM)?;
        read_system(&self.shared.orders, &self.shared.states, system::policy).map(Arc::new)
    }

    /// Carries out a step as the planner would.
    ///
    /// # Errors
    /// If the step is given up. The planner cleans up after it.
    pub async fn execute(&self, step: Step) -> Result<(), StepError> {
        self.shared.execute(step).await
    }

    /// Compares the replicas of this key's range now, and removes a minority that differs.
    ///
    /// # Errors
    /// If they differ, or if one does not answer.
    pub async fn check(&self, key: Bytes) -> Result<(), StepError> {
        self.shared
            .complete(&Target::Key(key), &RangeCall::Check, self.shared.copy_patience_ms())
            .await
    }

    /// Lets the other nodes read their copies of the ranges that a recovery would force. Returns how many
    /// are still unread, so repeat it until that is 0. A node that meets damage is silent for a moment.
    /// If all copies of a range are damaged, they then fill each other's gaps as far as they can, and
    /// each range that has changed by that counts too.
    ///
    /// # Errors
    /// Unless exactly these nodes are silent.
    pub async fn verify_survivors(&self, lost: &[NodeNumber]) -> Result<usize, AdminError> {
        verify_survivors(&self.shared.knowledge, &self.shared, lost).await
    }

    /// What [`recover`](Self::recover) may lose. Changes nothing.
    ///
    /// # Errors
    /// Unless exactly these nodes are silent.
    pub async fn plan_recovery(&self, lost: &[NodeNumber]) -> Result<Vec<Loss>, AdminError> {
        plan_recovery(&self.shared.knowledge, &self.shared, lost).await
    }

    /// Excludes these nodes for good, and lets all ranges work without them. **Acknowledged writes
    /// may be lost, and transactions torn.** Needs no quorum.
    ///
    /// # Errors
    /// Unless exactly these nodes are silent, or after 30 s without progress. Repeat it then.
    pub async fn recover(&self, lost: &[NodeNumber]) -> Result<Vec<Loss>, AdminError> {
        self.shared.recover(lost).await
    }

    /// The range of a key, as far as this node knows.
    ///
    /// # Errors
    /// If the key is invalid, or if it must ask the system range and gets no answer.
    pub async fn locate(&self, key: Bytes) -> Result<Route, AdminError> {
        Ok(self.shared.locate(checked(key)?).await?)
    }

    /// Makes this key the first of a range. Does nothing if it is already.
    ///
    /// # Errors
    /// If the key is invalid, or if its range or the system range does not answer within 4 s.
    pub async fn split(&self, key: Bytes) -> Result<(), AdminError> {
        Ok(self.shared.split_at(checked(key)?).await?)
    }

    /// Keeps old versions beyond the usual history. Repeat it to renew or to end the hold.
    ///
    /// # Errors
    /// If the horizon has passed the hold, there are too many, or the system range does not answer.
    pub async fn hold(&self, hold: Hold) -> Result<(), AdminError> {
        match self.shared.change_system(system::Command::Hold(hold)).await? {
            system::Outcome::TooOld(horizon) => Err(AdminError::TooOld(horizon)),
            system::Outcome::TooManyHolds => Err(AdminError::TooManyHolds),
            _ => Ok(()),
        }
    }

    /// Starts to pass the leadership of a range, with its locks, to another of its nodes. Does
    /// nothing unless this node leads it.
    pub fn transfer(&self, range: RangeId, to: NodeNumber) {
        self.shared.orders.push(Order::Host(Request::Transfer { range, to: Some(to) }));
    }

    /// Prepares a planned stop: passes all leadership to other nodes, and flushes. Gives up each
    /// step after 2.5 s without progress.
    pub async fn hand_over(&self) {
        self.shared.knowledge.write().is_stopping = true;
        self.transfer_all().await;
        select(self.shared.orders.request(Request::Flush), self.shared.runtime.sleep(HAND_OVER_MS))
            .await;
    }

    async fn transfer_all(&self) {
        let mut attempts = Attempts::within(&*self.shared.runtime, HAND_OVER_MS);
        let mut fewest = usize::MAX;
        loop {
            let ranges = self.ranges_to_hand_over();
            if ranges.len() < fewest {
                (fewest, attempts) =
                    (ranges.len(), Attempts::within(&*self.shared.runtime, HAND_OVER_MS));
            }
            for &range in ranges.iter().take(TRANSFERS_MAX) {
                self.shared.orders.push(Order::Host(Request::Transfer { range, to: None }));
            }
            if ranges.is_empty() || !attempts.pause(&*self.shared.runtime).await {
                return;
            }
        }
    }

    /// Includes ranges in an election, which may need this node's vote and its locks.
    fn ranges_to_hand_over(&self) -> Vec<RangeId> {
        let (known, own) = (self.shared.knowledge.read(), self.process().node);
        let remaining = known.replicas.values().filter(|status| {
            let has_successor =
                status.descriptor.voters().any(|node| node != own && known.is_healthy(node));
            has_successor && status.leader.is_none_or(|leader| leader == own)
        });
        remaining.map(|status| status.descriptor.id).collect()
    }
}

fn checked(key: Bytes) -> Result<Bytes, AdminError> {
    let is_valid = key.len() <= KEY_BYTES_MAX && Span::all().contains(&key);
    is_valid.then_some(key).ok_or(AdminError::InvalidKey)
}
