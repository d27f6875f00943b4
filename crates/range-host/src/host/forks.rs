//! Keeps the two histories of a data range apart.
//!
//! After an unnoticed rollback, a range can elect a leader that lacks committed entries. A replica
//! that has them must neither follow that leader, nor give way to its snapshot, nor be removed.
//!
//! For example, nodes 1 and 2 commit entry 8 in term 5, and then the disk of node 2 is rolled back.
//! Nodes 2 and 3 elect a leader, which writes its own entry 8 in term 900. Node 1 now has the only copy
//! of an acknowledged write, and plain Raft has no way to keep it.
//!
//! 1. Campaigns skip a random number of terms. So the two histories very probably share no term
//!    after they part, and the ID of an entry shows to which one it belongs.
//! 2. A replica compares its committed entries with a leader's entries. A node also shows its
//!    [history](crate::history) before a snapshot, and before a proof of a removal.
//! 3. After a difference, the replica takes nothing from that node, and serves no reads. The node
//!    removes no replica, because a lost split may have created some.
//! 4. That ends when the replica proves to be part of a majority, or the other nodes have left.
//!
//! Nothing is stored: after a start, the same messages show the fork again. But the stored commit index
//! can lag. So entries from before the start are saved to a file before a leader replaces them.
//!
//! # Caveats
//!
//! - A campaign skips up to 4,095 terms. So two leaders still share a term with a chance of 1 in
//!   4,096, or if both come from a transfer or from the first election of a range. Their logs can
//!   then mix.
//! - A history has the ends of 32 terms. A snapshot or a removal still replaces an intact replica
//!   if the majority has had more leaders than that since the fork, or has merged the range away.
//!   So does a snapshot whose history was lost on the way.
//! - A node keeps the latest 256 files of replaced entries.
//! - A replica that does not know that its last entries are committed raises no alarm. If it is
//!   removed, those entries are not saved either.

use std::collections::BTreeMap;

use quorate_raft::{EntryId, EntryIds, Envelope, LogIndex, Message as RaftMessage, Persist, Term};
use quorate_range_placement::{NodeNumber, RangeId};

use super::group::Group;
use super::{Host, node_of};
use crate::message::{HISTORY_ROUND, LogDescription, Message};
use crate::request::{News, Notice};
use crate::states::Applied;
use crate::workers::LogJob;

/// Two campaigns from the same term choose the same new one once in this many times.
const TERM_SPREAD: u32 = 4096;
/// No campaign skips terms from here on. A recovery derives 32-bit IDs from the highest term.
const SPREAD_TERM_MAX: Term = Term(1 << 31);

/// A replica has met another history.
pub(super) struct Fork {
    /// Its commit index at that time.
    commit: LogIndex,
    /// The nodes that have shown it, each with the last term in which it did so as a leader.
    nodes: BTreeMap<NodeNumber, Term>,
}

impl Fork {
    /// Whether no leader has shown it. The replicas of a majority meet such forks too, when they ask a
    /// minority for a proof.
    fn is_only_described(&self) -> bool {
        self.nodes.values().all(|&term| term == Term(0))
    }
}

impl Host {
    /// Sends the history of a replica to a node that is about to get its proof of a removal.
    pub fn show_history(&mut self, to: NodeNumber, replica: &Applied) {
        let range = replica.descriptor.id;
        if range != RangeId::SYSTEM {
            let log = Box::new(LogDescription::of_committed(replica.history.ids(replica.last)));
            self.send(to, Message::AnswerLog { range, round: HISTORY_ROUND, log });
        }
    }

    pub(super) fn compare_history(
        &mut self,
        from: NodeNumber,
        range: RangeId,
        log: LogDescription,
    ) {
        let Some(ids) = log.into_answer().map(|answer| answer.ids) else { return };
        if self.groups.get(range).is_some_and(|group| group.contradicts_history(&ids)) {
            self.note_fork(range, from, Term(0));
            self.groups.touch(range);
        }
        self.receiver.note_history(from, range, ids);
    }

    /// Whether this message comes from a leader of another history. Its heartbeats must not pass
    /// either, or a leader that can commit nothing would keep the majority from electing another.
    pub(super) fn is_from_fork(&mut self, envelope: &Envelope) -> bool {
        let range = RangeId(envelope.group.0);
        let from = node_of(envelope.from);
        let refused = self.forks.get(&range).and_then(|fork| fork.nodes.get(&from));
        if refused.is_some_and(|&term| envelope.term <= term) {
            return true;
        }
        let RaftMessage::AppendRequest { previous, entries, .. } = &envelope.message else {
            return false;
        };
        // Only the leader of a term has written entries in it, so this request continues its own log.
        let continues =
            |group: &Group| previous.term == envelope.term && previous.index >= group.commit_seen;
        let group = self.groups.get(range).filter(|group| !continues(group));
        // A leader of an earlier term may lack committed entries.
        let group = group.filter(|group| envelope.term >= group.node().term());
        let is_fork = range != RangeId::SYSTEM
            && group.is_some_and(|group| {
                group.contradicts(entries.iter().map(|entry| entry.id).chain([*previous]))
            });
        if is_fork {
            self.note_fork(range, from, envelope.term);
        }
        is_fork
    }

    pub(super) fn is_forked_from(&self, range: RangeId, node: NodeNumber) -> bool {
        self.forks.get(&range).is_some_and(|fork| fork.nodes.contains_key(&node))
    }

    fn note_fork(&mut self, range: RangeId, node: NodeNumber, term: Term) {
        if !self.is_forked_from(range, node) {
            self.outputs.notices.push(Notice::Forked { range, node });
            self.report(News::Forked { range, node });
        }
        let commit = self.groups.running(range).node().status().commit;
        let fork = self.forks.entry(range).or_insert(Fork { commit, nodes: BTreeMap::new() });
        let refused = fork.nodes.entry(node).or_default();
        *refused = term.max(*refused);
        fork.commit = commit;
    }

    /// Ends the forks with nodes that an operator has given up.
    pub fn forget_forks(&mut self, has_left: impl Fn(NodeNumber) -> bool) {
        self.forks.values_mut().for_each(|fork| fork.nodes.retain(|&node, _| !has_left(node)));
        for range in Vec::from_iter(self.forks.keys().copied()) {
            self.review_fork(range);
        }
    }

    /// Call it after each step of a replica, and after its removal.
    pub(super) fn review_fork(&mut self, range: RangeId) {
        let Some(fork) = self.forks.get(&range) else { return };
        let has_majority = |group: &Group| {
            let node = group.node();
            let commit = node.status().commit;
            // An entry of an earlier term proves nothing: after a start, a replica may still learn
            // that entries of its own history are committed.
            let is_current = node.term_at(commit) == Some(node.term());
            let is_led = fork.is_only_described() && node.role().leader.is_some();
            is_current && (commit > fork.commit || is_led)
        };
        if fork.nodes.is_empty() || self.groups.get(range).is_none_or(has_majority) {
            self.forks.remove(&range);
            self.outputs.notices.push(Notice::Rejoined(range));
        }
    }

    /// Call it before the write is queued.
    pub(super) fn keep_replaced(&mut self, range: RangeId, persist: &Persist) {
        let group = self.groups.running(range);
        let commit = group.commit_written.max(group.flushed);
        let first = match (&persist.snapshot, persist.entries.first()) {
            (Some(_), _) => commit.next(),
            (None, Some(entry)) => entry.id.index,
            (None, None) => return,
        };
        if first <= group.inherited {
            let entries = first..=std::mem::replace(&mut group.inherited, first.previous());
            self.log_job(LogJob::KeepReplaced { range, entries, commit });
        }
    }
}

impl Group {
    /// Call it before a campaign can begin. The first election of a new range stays in term 2, which
    /// keeps the entries and messages of most ranges short.
    pub(super) fn spread_terms(&mut self) {
        let is_spread = self.descriptor.id != RangeId::SYSTEM
            && (Term(2)..SPREAD_TERM_MAX).contains(&self.node().term());
        self.raft.spread_terms(if is_spread { TERM_SPREAD } else { 0 });
    }

    /// The ends of the terms suffice, because terms never fall along a log.
    pub(super) fn contradicts_history(&self, theirs: &EntryIds) -> bool {
        let firsts = theirs.runs().iter().copied();
        let lasts = firsts.clone().filter_map(|first| theirs.last_before(first.term));
        self.contradicts(firsts.chain(lasts).chain([theirs.last()]))
    }

    /// Whether one of these entries cannot be in the same log as this replica's committed ones.
    fn contradicts(&self, mut theirs: impl Iterator<Item = EntryId>) -> bool {
        let node = self.node();
        let status = node.status();
        let committed_term = node.term_at(status.commit).expect("the log has its commit index");
        theirs.any(|entry| match node.term_at(entry.index) {
            // An entry after the committed ones cannot have an earlier term than they have.
            _ if entry.index > status.commit => entry.term < committed_term,
            Some(term) => entry.term != term,
            // This log has discarded that index, so its term there was at most that of the base.
            None => entry.term > status.compacted.term,
        })
    }
}
