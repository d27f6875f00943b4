//! Decides how much of the log to keep after its entries are in the store.
//!
//! Without truncation the log would fill the disk. Without a reserve, every slow follower would need a
//! snapshot. So recent entries stay, measured in bytes: a minimum for slightly lagging followers and
//! for the next leader, and more while a follower needs it, up to a limit. A member that is gone for
//! good therefore costs no disk space beyond the limit, and gets a snapshot when it returns.
//!
//! A follower that receives a snapshot also needs the entries written meanwhile, or it would need
//! another snapshot, and so on. Until it has caught up, the limit is at least the snapshot's size. This
//! is enough if the group writes more slowly than snapshots are transferred.
//!
//! ```text
//!   |<----------------- log_retained_bytes_max ------------------>|
//!   |                              |<---- log_retained_bytes ---->|
//!   +------------------------------+------------------------------+
//!   |   kept while a follower      |        always kept           |
//!   |   needs it                   |                              |
//!   +------------------------------+------------------------------+
//!                                                               last
//! ```

use std::collections::{BTreeMap, VecDeque};

use quorate_raft::{Entry, LogIndex, Node, NodeId, PeerProgress, ProgressState, Ready};

use crate::config::FlushConfig;

/// Distance between two marks of [`LogSizes`]: small enough for the smallest limit, large enough
/// that the marks take little memory.
pub(crate) fn mark_bytes(smallest_limit_bytes: u64) -> u64 {
    const MARKS_PER_BOUND: u64 = 64;
    const MARK_BYTES_MAX: u64 = 1 << 20;
    (smallest_limit_bytes / MARKS_PER_BOUND).clamp(1, MARK_BYTES_MAX)
}

#[derive(Debug)]
pub(crate) struct Retention {
    config: FlushConfig,
    pub(crate) sizes: LogSizes,
    /// Snapshots being sent, or delivered to followers that have not caught up since.
    pub(crate) sending: BTreeMap<NodeId, Sending>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sending {
    /// At or before the snapshot's last entry. The follower needs the entries after it next.
    from: LogIndex,
    /// Its size; 0 until known.
    bytes: u64,
    delivered: bool,
}

impl Retention {
    /// For a log after `first` up to `last`. `marks` lists some entries with the total size up to
    /// each.
    pub(crate) fn new(
        config: FlushConfig,
        first: LogIndex,
        last: LogIndex,
        marks: &[(LogIndex, u64)],
    ) -> Self {
        let sizes = LogSizes::recovered(mark_bytes(config.log_retained_bytes), first, last, marks);
        Self { config, sizes, sending: BTreeMap::new() }
    }

    /// Records a requested snapshot, of at least everything flushed. A running transfer continues.
    pub(crate) fn snapshot_begun(&mut self, to: NodeId, flushed: LogIndex) {
        let begun = Sending { from: flushed, bytes: 0, delivered: false };
        let sending = self.sending.entry(to).or_insert(begun);
        if sending.delivered {
            *sending = begun;
        }
    }

    pub(crate) fn snapshot_measured(&mut self, to: NodeId, bytes: u64) {
        if let Some(sending) = self.sending.get_mut(&to) {
            sending.bytes = bytes;
        }
    }

    /// After a failure, only the follower's progress counts. After a success, the entries since the
    /// snapshot stay until the follower has caught up.
    pub(crate) fn snapshot_ended(&mut self, to: NodeId, delivered: bool) {
        match self.sending.get_mut(&to) {
            Some(sending) if delivered => sending.delivered = true,
            _ => {
                self.sending.remove(&to);
            }
        }
    }

    /// The index up to which to truncate the log, if that is worth a write. The log begins after
    /// `compacted`, and the store has everything up to `flushed`.
    pub(crate) fn compaction(
        &mut self,
        compacted: LogIndex,
        flushed: LogIndex,
        progress: impl Iterator<Item = PeerProgress>,
    ) -> Option<LogIndex> {
        let FlushConfig { log_retained_bytes, log_retained_bytes_max, .. } = self.config;
        let at_most = self.sizes.index_before(log_retained_bytes);
        let wanted: BTreeMap<NodeId, LogIndex> =
            progress.map(|peer| (peer.id, self.wanted_after(peer, flushed))).collect();
        // Removed members need nothing. A delivered snapshot counts until its receiver has caught up.
        self.sending.retain(|to, sending| {
            wanted.get(to).is_some_and(|&wanted| !sending.delivered || wanted < at_most)
        });
        let sent_bytes = self.sending.values().map(|sending| sending.bytes).max().unwrap_or(0);
        let at_least = self.sizes.index_before(log_retained_bytes_max.max(sent_bytes));
        let wanted = wanted.into_values().min().unwrap_or(flushed);
        let index = wanted.max(at_least).min(at_most).min(flushed);
        let freed = self.sizes.bytes_between(compacted, index);
        (index > compacted && freed >= self.config.compaction_bytes_min.max(1)).then_some(index)
    }

    /// The follower needs the entries after this one.
    fn wanted_after(&self, peer: PeerProgress, flushed: LogIndex) -> LogIndex {
        match peer.state {
            ProgressState::Probe | ProgressState::Replicate => peer.matched,
            // Its next snapshot will contain what is flushed by then.
            ProgressState::Snapshot => {
                self.sending.get(&peer.id).map_or(flushed, |sending| sending.from)
            }
        }
    }
}

/// The sizes of ranges of the log, accurate to `mark_bytes`, without a number for each entry.
///
/// Invariants:
/// - `marks` rise strictly in index and bytes. All are at or before `last`, and all but the first
///   are after `first`.
#[derive(Debug)]
pub(crate) struct LogSizes {
    pub(crate) mark_bytes: u64,
    /// Some entries, each with the total bytes up to it, counted from somewhere at or before
    /// `first`.
    marks: VecDeque<(LogIndex, u64)>,
    /// The entry before the log.
    first: LogIndex,
    last: LogIndex,
    bytes: u64,
}

impl LogSizes {
    pub(crate) fn recovered(
        mark_bytes: u64,
        first: LogIndex,
        last: LogIndex,
        marks: &[(LogIndex, u64)],
    ) -> Self {
        let mut sizes = Self { mark_bytes, marks: VecDeque::new(), first, last: first, bytes: 0 };
        for &(index, bytes) in marks {
            if index > sizes.last && index <= last && bytes >= sizes.bytes {
                sizes.advance(index, bytes - sizes.bytes);
            }
        }
        sizes.last = last;
        sizes
    }

    /// The size of the whole log.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes - self.bytes_to(self.first)
    }

    /// Records what the core's output does to the log.
    pub(crate) fn observe(&mut self, ready: &Ready) {
        if let Some(persist) = &ready.persist {
            if let Some(snapshot) = &persist.snapshot {
                self.restart(snapshot.last.index);
            }
            self.append(&persist.entries);
        }
        if let Some(snapshot) = &ready.compact {
            self.compact(snapshot.last.index);
        }
    }

    /// Records a write, which replaces the log from its first entry on.
    pub(crate) fn append(&mut self, entries: &[Entry]) {
        if let Some(first) = entries.first().map(|entry| entry.id.index)
            && first <= self.last
        {
            self.truncate_from(first);
        }
        for entry in entries {
            self.advance(entry.id.index, entry.size_bytes() as u64);
        }
    }

    /// Records that the log restarts after this entry.
    pub(crate) fn restart(&mut self, first: LogIndex) {
        *self = Self::recovered(self.mark_bytes, first, first, &[]);
    }

    /// Records that the log was discarded up to this entry.
    pub(crate) fn compact(&mut self, index: LogIndex) {
        // Keep the last mark at or below it, to count from.
        let covered = self.marks.partition_point(|&(at, _)| at <= index);
        self.marks.drain(..covered.saturating_sub(1));
        self.first = self.first.max(index);
    }

    /// The newest known entry that at least `bytes` follow; `first` if there is none.
    fn index_before(&self, bytes: u64) -> LogIndex {
        let enough = self.marks.partition_point(|&(_, before)| before + bytes <= self.bytes);
        let newest = self.marks.range(..enough).next_back().map(|&(index, _)| index);
        newest.unwrap_or(self.first).max(self.first)
    }

    /// The size of the committed entries that are not applied.
    pub(crate) fn unapplied_bytes(&self, node: &Node) -> u64 {
        let (applied, commit) = (node.applied_index(), node.commit_index());
        if applied < commit { self.bytes_between(applied, commit) } else { 0 }
    }

    /// The size of the entries after `from` up to `to`.
    pub(crate) fn bytes_between(&self, from: LogIndex, to: LogIndex) -> u64 {
        self.bytes_to(to).saturating_sub(self.bytes_to(from))
    }

    fn bytes_to(&self, index: LogIndex) -> u64 {
        if index >= self.last {
            return self.bytes;
        }
        let covered = self.marks.partition_point(|&(at, _)| at <= index);
        self.marks.range(..covered).next_back().map_or(0, |&(_, bytes)| bytes)
    }

    fn advance(&mut self, index: LogIndex, bytes: u64) {
        self.last = index;
        self.bytes += bytes;
        let marked = self.marks.back().map_or(0, |&(_, bytes)| bytes);
        if self.bytes - marked >= self.mark_bytes {
            self.marks.push_back((index, self.bytes));
        }
    }

    fn truncate_from(&mut self, index: LogIndex) {
        while self.marks.back().is_some_and(|&(at, _)| at >= index) {
            self.marks.pop_back();
        }
        // The entries between the mark and the cut are not counted: less than one mark's distance.
        self.bytes = self.marks.back().map_or(0, |&(_, bytes)| bytes);
        self.last = index.previous();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_for_a_member_that_was_removed_keeps_nothing() {
        let config = FlushConfig {
            log_retained_bytes: 10,
            log_retained_bytes_max: 100,
            compaction_bytes_min: 1,
            ..FlushConfig::default()
        };
        // A hundred entries of ten bytes each.
        let marks: Vec<_> = (1..=100).map(|index| (LogIndex(index), index * 10)).collect();
        let last = LogIndex(100);
        let mut retention = Retention::new(config, LogIndex(0), last, &marks);
        let peer = |id, matched| {
            let (id, matched) = (NodeId(id), LogIndex(matched));
            PeerProgress { id, matched, state: ProgressState::Probe }
        };
        let lagging = peer(2, 0);
        retention.snapshot_begun(NodeId(3), LogIndex(0));
        retention.snapshot_measured(NodeId(3), 1000);
        let peers = [lagging, peer(3, 0)].into_iter();
        assert_eq!(retention.compaction(LogIndex(0), last, peers), None);
        let cut = retention.compaction(LogIndex(0), last, [lagging].into_iter());
        assert_eq!(cut, Some(LogIndex(90)), "the other member that lags gets a hundred bytes");
    }
}
