//! One replica: its Raft state, and what the host tracks beside it.
//!
//! An entry passes four marks, in this order: it is *committed*, *handed out* to the applier, *applied* to
//! the write buffer, and *flushed*. The applier works on another thread, so the descriptor here can lag
//! behind the applier's record.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_raft::{LogIndex, Millis, Node, NodeId, Term};
use quorate_raft_groups::Group as _;
use quorate_range_placement::{Descriptor, MergeRole, NodeNumber, Process};
use quorate_replica::{Event, HostConfig, Replica};
use quorate_wal::shared::GroupLog;

use super::barriers::{BarrierNumber, Barriers};
use super::membership::Handover;
use super::node_of;
use super::repairs::Damage;
use crate::batch::{Batch, Gathered, Proposers};
use crate::command::Outcome;
use crate::config::Config;
use crate::record::Record;
use crate::request::{Notice, RangeStatus, Refusal, Reply};
use crate::snapshot_file::SnapshotName;
use crate::states::Applied;
use crate::workers::ApplyJob;

pub(super) type Action = quorate_replica::Action<Proposers, BarrierNumber, SnapshotName>;

pub(super) struct Group {
    pub(super) raft: quorate_replica::Host<Proposers, BarrierNumber, SnapshotName>,
    /// Proposals that Raft gets when the replica's actions are taken next.
    pub(super) batch: Batch,
    /// As of the last entry that is known to be applied, like the next two.
    pub(super) descriptor: Arc<Descriptor>,
    pub(super) merge: Option<MergeRole>,
    pub(super) is_suspended: bool,
    /// The last entry whose effects are durable in the engine; 0 until the range itself is.
    pub(super) flushed: LogIndex,
    /// The commit index that was last given to the log.
    pub(super) commit_written: LogIndex,
    /// The commit index when the replica's actions were last taken.
    pub(super) commit_seen: LogIndex,
    /// The last entry from before the start that no leader has replaced.
    pub(super) inherited: LogIndex,
    /// This leader has proposed a split or a step of a merge up to here, and has not applied it.
    pub(super) reshaping_until: Option<LogIndex>,
    pub(super) handover: Option<Handover>,
    /// The node that this leader has asked to take over.
    pub(super) successor: Option<NodeNumber>,
    /// While a snapshot is installed, the entries that follow it. Raft itself holds them back only if
    /// its log restarts from the snapshot, and a repair may keep the log.
    pub(super) after_installation: Option<Vec<ApplyJob>>,
    pub(super) barriers: Barriers,
    pub(super) damage: Option<Damage>,
    /// Whether it has lost rows, and applies nothing until a snapshot has replaced them.
    pub(super) is_fenced: bool,
    /// Whether it may be an outdated copy. It may lead then, but does not serve.
    pub(super) is_doubted: bool,
    /// An outdated copy also asks members that its descriptor lacks.
    pub(super) asked_in_doubt: BTreeSet<NodeId>,
    /// The status that the node's tasks know.
    reported: Option<RangeStatus>,
}

impl Group {
    pub(super) fn new(
        config: &Config,
        process: Process,
        record: &Record,
        log: GroupLog,
        now: Millis,
    ) -> Self {
        let GroupLog { mut recovered, commit, remains } = log;
        recovered.applied = record.applied.last.index;
        let inherited = recovered.last;
        let id = record.replica_on(process.node);
        let config = config.replica(record.id(), NodeId(id.into()), process.boot);
        let mut replica = Replica::new(config, recovered, now);
        replica.resume_commit(commit);
        // A node that loses its disk gets a new number, so Raft needs no incarnations.
        let config = HostConfig {
            boot: process.boot,
            incarnation: 0,
            committed: record.applied.configuration.clone(),
            promoted: |_| None,
            is_reborn: |_| false,
        };
        let mut raft = quorate_replica::Host::new(replica, config);
        remains.into_iter().for_each(|remains| raft.owe(remains));
        Self {
            raft,
            batch: Batch::default(),
            descriptor: Arc::clone(&record.descriptor),
            merge: record.merge.clone(),
            is_suspended: record.is_suspended,
            flushed: LogIndex(0),
            commit_written: commit,
            commit_seen: commit,
            inherited,
            reshaping_until: None,
            handover: None,
            successor: None,
            after_installation: None,
            barriers: Barriers::default(),
            damage: None,
            is_fenced: false,
            is_doubted: false,
            asked_in_doubt: BTreeSet::new(),
            reported: None,
        }
    }

    pub(super) fn node(&self) -> &Node {
        self.raft.replica().node()
    }

    pub(super) fn replica_on(&self, node: NodeNumber) -> Option<NodeId> {
        self.descriptor.replica_on(node).map(|replica| NodeId(replica.into()))
    }

    pub(super) fn applied(&mut self, applied: Applied) {
        assert_eq!(applied.descriptor.id, self.descriptor.id, "a replica keeps its range");
        self.descriptor = applied.descriptor;
        self.merge = applied.merge;
        self.is_suspended = applied.is_suspended;
        self.raft.event(Event::Applied(applied.last.index));
    }

    pub(super) fn votes(&self) -> bool {
        self.node().configuration().is_voter(self.node().id())
    }

    /// Whether it leads this term, and so has applied everything from earlier terms.
    pub(super) fn serves(&self, term: Term) -> bool {
        if self.is_doubted {
            return false;
        }
        let node = self.node();
        self.leads() && node.term() == term && node.term_at(node.applied_index()) == Some(term)
    }

    /// Passes the waiting proposals to Raft, as one entry.
    pub(super) fn submit_batch(&mut self, refusals: &mut Vec<(Reply<Outcome>, Refusal)>) {
        if let Some(Gathered { data, proposers }) = self.batch.take()
            && let Err(proposers) = self.raft.propose(data, proposers)
        {
            refusals.extend(proposers.refusals(Refusal::Busy));
        }
    }

    /// Reports the end of its leadership, because the replica is removed.
    pub(super) fn report_end(self, notices: &mut Vec<Notice>) {
        let range = self.descriptor.id;
        let successor = self.successor;
        let served = self.reported.filter(|status| status.serves);
        notices.extend(served.map(|status| Notice::Deposed {
            range,
            term: status.term,
            successor,
        }));
    }

    /// Reports what has changed since the last call.
    pub(super) fn report_status(&mut self, notices: &mut Vec<Notice>) {
        let term = self.node().term();
        let status = RangeStatus {
            descriptor: Arc::clone(&self.descriptor),
            term: term.0,
            leader: self.node().leader().map(node_of),
            serves: self.serves(term),
            is_steady: self.serves(term) && self.is_steady(),
            merge: self.merge.clone(),
            is_suspended: self.is_suspended,
            is_fenced: self.is_fenced,
            is_doubtful: self.node().is_doubtful(),
            needs_recovery: self.raft.repair_status().needs_recovery,
        };
        if self.reported.as_ref() == Some(&status) {
            return;
        }
        notices.push(Notice::Changed(status.clone()));
        if let Some(before) = self.reported.replace(status)
            && before.serves
            && !self.serves(Term(before.term))
        {
            self.barriers.fail_all();
            let range = self.descriptor.id;
            let successor = self.successor.take();
            notices.push(Notice::Deposed { range, term: before.term, successor });
        }
    }
}
