//! Carries out a forced recovery, which `quorate_range_placement::recovery` plans.
//!
//! A range that has lost its majority can commit nothing, not even a smaller configuration. So the host
//! hands the chosen survivor an append that no leader has sent. Raft stores it like any other, and a crash
//! needs no special case.
//!
//! # Example
//!
//! Range 7 has lost nodes 2 and 3. The log of node 1 ends at entry 50, and only entry 48 is known as
//! committed. The forged append adds `Suspend` at 51, and a configuration with node 1 alone at 52. Node 1
//! elects itself, and applies all four entries, which may split or merge the range. It serves nothing until
//! `Resume` has settled which keys are its own.
//!
//! # Invariants
//!
//! - The forced term and configuration are above all that the replica has. A repeated request does nothing.
//! - A replica that may be an outdated copy is never forced.
//! - A new, empty range shares no key with a local replica, or with rows that are still being deleted.

use quorate_raft::{
    Configuration, Entry, EntryId, Envelope, GroupId, LogIndex, Member, Message, NodeId, Payload,
    RequestId, Term,
};
use quorate_raft_groups::electorates;
use quorate_range_mvcc::RangeState;
use quorate_range_placement::recovery::{Inventory, LogState, Survivor};
use quorate_range_placement::system::{self, Recovery};
use quorate_range_placement::{Descriptor, NodeNumber, RangeId};
use quorate_replica::Event;
use quorate_wal::shared::GroupWrite;

use super::Host;
use super::creation::empty_log;
use crate::command::{Command, Proposal};
use crate::record::Record;
use crate::workers::ApplyJob;

/// No replica has this ID.
const OPERATOR: NodeId = NodeId(0);

impl Host {
    pub(super) fn inventory(&self) -> Inventory {
        let replicas = self.groups.iter().map(|group| {
            let status = group.node().status();
            let electorates = electorates(group.node())
                .map(|voters| voters.iter().map(|id| id.0.into()).collect());
            let repair = group.raft.repair_status();
            let log = match repair.owed {
                _ if self.awaits_silent_nodes(group) => LogState::Blocked,
                _ if group.node().is_doubtful() => LogState::Repairing,
                // It may yet find that its range has lost a split.
                None if group.is_doubted => LogState::Repairing,
                None => LogState::Whole,
                Some(_) if repair.needs_recovery => LogState::Blocked,
                Some(_) if repair.waits_for.is_empty() => LogState::Repairing,
                Some(_) => LogState::Blocked,
            };
            Survivor {
                node: self.process.node,
                descriptor: group.descriptor.clone(),
                merge: group.merge.clone(),
                is_suspended: group.is_suspended,
                applied: status.applied.0,
                last_term: status.last.term.0,
                last_index: status.last.index.0,
                configuration: group.node().configuration().version,
                electorates: electorates.collect(),
                log,
            }
        });
        let removed = self.removals.replicas.clone();
        let damaged = self.damaged_replicas();
        let is_repairing = self.is_replacing_damage();
        Inventory { replicas: replicas.collect(), removed, damaged, is_repairing }
    }

    /// The operator acts as the leader of a new term, and appends two entries. The first takes effect
    /// before the replica serves. The second makes it the only voter.
    pub(super) fn force(
        &mut self,
        range: RangeId,
        version: u64,
        recovery: Recovery,
        learners: &[NodeNumber],
    ) {
        let Some(group) = self.groups.wake(range) else { return };
        if group.node().configuration().version >= version || group.node().is_doubtful() {
            return;
        }
        // Without an intact learner to fetch rows from, a fenced replica must accept its loss.
        let accepted = learners.is_empty().then(|| recovery.clone());
        let own = group.node().id();
        let previous = group.node().status().last;
        let term = group.node().term().next().max(Term(version));
        let command = match range {
            RangeId::SYSTEM => Command::System(system::Command::BeginRecovery(recovery)),
            _ => Command::Suspend,
        };
        let mut configuration = Configuration { version, ..Configuration::of_voters([own]) };
        for replica in learners.iter().filter_map(|&node| group.descriptor.replica_on(node)) {
            configuration.learners.insert(NodeId(replica.into()));
            configuration.members.insert(NodeId(replica.into()), Member::default());
        }
        let payloads = [
            Payload::Command {
                request: RequestId { member: OPERATOR, boot: 0, sequence: version },
                data: Proposal::new(&group.descriptor, term.0, command).data,
            },
            Payload::Configuration { request: None, configuration: configuration.into() },
        ];
        let ids = (previous.index.0 + 1..).map(|index| EntryId { term, index: LogIndex(index) });
        let entries = ids.zip(payloads).map(|(id, payload)| Entry { id, payload }).collect();
        let message =
            Message::AppendRequest { sequence: 0, previous, entries, commit: LogIndex(0) };
        let envelope = Envelope { group: GroupId(range.0), from: OPERATOR, to: own, term, message };
        group.raft.event(Event::Peer(envelope));
        group.raft.event(Event::Campaign);
        if let Some(recovery) = accepted {
            self.accept_loss(range, recovery);
        }
    }

    /// Does nothing while anything else on this node may use those keys.
    pub(super) fn create(&mut self, descriptor: Descriptor, recovery: Recovery) {
        let mut local = self.groups.iter().map(|group| &group.descriptor);
        let is_taken =
            local.any(|other| other.id == descriptor.id || other.span.overlaps(&descriptor.span));
        drop(local);
        if is_taken
            || self.creating.is_some()
            || self.receiver.opened_range().is_some()
            || !self.is_cleared_for(&descriptor)
        {
            return;
        }
        let mut record = Record::new(descriptor, RangeState::default());
        if record.id() == RangeId::SYSTEM {
            // Nodes remember the elections of the lost range, and would take a repeated term for a fork.
            record.applied.last.term = Term(record.descriptor.configuration);
        }
        // An interrupted attempt may have left a log.
        self.write_later(GroupWrite::Drop { group: GroupId(record.id().0) });
        self.write_later(record.create_log());
        self.dormant.insert(record.id(), empty_log(&record));
        self.queue_apply(ApplyJob::Create(Box::new(record.clone()), recovery));
        self.creating = Some(record);
    }
}
