//! Starts replicas. A replica comes from a split or a snapshot, so it is never empty.
//!
//! A split is one entry, and copies no rows. The right half starts at index 1, with the same replicas. Its
//! clients wait until it has a leader, so it votes at once, before the split is flushed. That raises two
//! problems: a crash can lose a replica that has voted, and a message can arrive before its replica exists.
//!
//! # Example
//!
//! Range 5 splits at entry 40, and range 9 is the right half. Node 1 leads range 5.
//!
//! 1. Node 1 applies the split, and campaigns for range 9 at once.
//! 2. Node 2 gets the request for votes before it has applied entry 40. It keeps that *early* message.
//! 3. Node 2 applies the split. It writes the commit index 40 of range 5 to the log, then the log of
//!    range 9, and then its vote.
//! 4. Node 2 crashes before the next flush. It now has the log of range 9 without a record: that log is
//!    *dormant*.
//! 5. After the start, the commit index lets range 5 apply the split again, without a quorum. Range 9
//!    continues on its dormant log, with its vote. The other ranges have not waited for this.
//!
//! If no split follows an early message in time, the node fetches the range as a snapshot.
//!
//! # Invariants
//!
//! - The left half's commit index reaches the log before the right half's first write.
//! - A dormant log is continued, never created anew. Otherwise the replica could vote twice in one term.
//! - No split starts a replica that this node has removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_raft::{ElectionTimeout, Envelope, HardState, LogIndex, Message, Millis, Recovered};
use quorate_range_placement::{Descriptor, RangeId};
use quorate_replica::Event;
use quorate_wal::shared::GroupLog;

use super::group::Group;
use super::{Host, node_of};
use crate::record::Record;
use crate::request::Notice;

/// Unknown ranges for which a message is kept.
const EARLY_MAX: usize = 4096;
/// Milliseconds that a message waits for a split to create its range.
const EARLY_MS: u64 = 200;

/// For each unknown range, the time of its first message, and its latest message.
pub(super) type EarlyMessages = BTreeMap<RangeId, (Millis, Envelope)>;

impl Host {
    /// Starts a replica whose state is durable, on its dormant log.
    pub(crate) fn start_flushed(&mut self, record: &Record) {
        let log = self.dormant.remove(&record.id()).expect("a flushed range has a log");
        let group = Group::new(&self.config, self.process, record, log, self.now);
        self.groups.insert(group).flushed = record.applied.last.index;
        self.doubt(record.id());
        // A start has thousands of replicas, which must not all campaign at once.
        self.groups.rest(record.id());
        self.groups.queue_turn(record.id());
    }

    /// Starts the right half of the split that `left` has applied at `index`.
    pub(super) fn start_right_half(
        &mut self,
        left: Arc<Descriptor>,
        index: LogIndex,
        right: &Record,
    ) {
        assert!(
            !self.removals.contains(right.id(), right.replica_on(self.process.node)),
            "a split starts a removed replica of range {}",
            right.id()
        );
        self.stats.splits += 1;
        // The new replica may vote before the split is flushed. After a crash, this commit index
        // makes the left half apply the split again, even without a quorum.
        self.write_commit(left.id, index);
        // In that case the log exists, and has those votes.
        let log = self.dormant.remove(&right.id()).unwrap_or_else(|| {
            self.write_later(right.create_log());
            empty_log(right)
        });
        let parent = self.groups.running(left.id);
        parent.descriptor = Arc::clone(&left);
        let leader = parent.node().leader().map(node_of);
        let is_replayed = self.is_doubted(left.id);
        self.outputs.notices.push(Notice::Split { left, right: Arc::clone(&right.descriptor) });

        self.groups.insert(Group::new(&self.config, self.process, right, log, self.now));
        if is_replayed {
            self.doubt(right.id());
        }
        // The left half's leader has the locks of the right half's keys, so it should lead both.
        let group = self.groups.running(right.id());
        if leader == Some(self.process.node) {
            group.raft.event(Event::Campaign);
        } else if leader.is_some() {
            // Give that leader time to win, instead of splitting the votes.
            let patient = ElectionTimeout::Randomized(self.config.election_timeout_ms);
            group.raft.event(Event::SetElectionTimeout(patient));
        }
        if let Some((_, envelope)) = self.early.remove(&right.id()) {
            self.deliver(envelope);
        }
    }

    /// Keeps a message for an unknown range. A request for votes often overtakes the split.
    pub(super) fn keep_early(&mut self, mut envelope: Envelope) {
        // The leader repeats its entries, so keeping them would only cost memory.
        if let Message::AppendRequest { entries, .. } = &mut envelope.message {
            *entries = Vec::new();
        }
        let range = RangeId(envelope.group.0);
        let since = self.early.remove(&range).map_or(self.now, |(since, _)| since);
        if self.early.len() < EARLY_MAX && !self.removals.contains(range, envelope.to.0.into()) {
            self.early.insert(range, (since, envelope));
        }
    }

    /// Requests the ranges that no split has created in time. Any replica can send them: without
    /// this node's vote, the range may be unable to elect a leader.
    pub(super) fn find_absent(&mut self) {
        let overdue = self.early.extract_if(.., |_, (since, _)| self.now.since(*since) >= EARLY_MS);
        for (range, (_, envelope)) in overdue {
            self.receiver.is_hurried |= matches!(envelope.message, Message::PreVoteRequest { .. });
            self.receiver.want(range, node_of(envelope.from), LogIndex(0));
        }
    }
}

/// What [`Record::create_log`] writes.
pub(super) fn empty_log(record: &Record) -> GroupLog {
    let last = record.applied.last;
    let recovered = Recovered {
        hard_state: HardState { term: last.term, vote: None },
        snapshot: record.applied.clone(),
        last: last.index,
        ..Recovered::default()
    };
    GroupLog { recovered, commit: last.index, remains: None }
}
