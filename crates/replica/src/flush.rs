//! Decides when the state machine stores its state, and how far applying may run ahead of that.
//!
//! # What must be durable first
//!
//! ```text
//!   compacted   <=   flushed   <=   flushing   <=   durable in the log
//!      |                |               |                  |
//!   the log        the store has    the flush          this member's
//!   starts here    all up to here   under way          own disk
//! ```
//!
//! - *The log before the store.* A flush covers only entries that are durable in this member's log.
//!   Entries are applied earlier, once a majority has them. But if the store had an entry after a
//!   crash that the log lacks, the member could not tell whether the group continued with it.
//! - *The store before the log is truncated.* The log keeps everything that a start would need (see
//!   [`retention`](crate::retention)).
//! - *A received snapshot before the log refers to it, and that record before the state is used.*
//!   The record in the log is the commit point.
//!
//! Writes never wait for a flush. But unflushed entries take memory, and lengthen a start after a
//! crash. At [`FlushConfig::backlog_bytes_max`] nothing more is handed out until a flush has ended.
//! Commands then wait before the state machine, and above [`FlushConfig::unapplied_bytes_max`] new
//! ones are refused as overload, so that clients slow down before the member runs out of memory.
//!
//! A flush stores the state after the last entry handed out. So when one is due, entries that are
//! not durable here are held back until the disk has caught up, which takes one write. They are always
//! held back from a machine that [writes as it applies](crate::StateMachine::writes_as_it_applies).

use quorate_raft::{HandOut, LogIndex, Millis, Node, Ready, Recovered, SnapshotMeta};

use crate::config::FlushConfig;
use crate::retention::Retention;

/// How much of the state machine's state is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreStatus {
    /// The last entry whose effects are durable.
    pub flushed: LogIndex,
    /// The last entry of the flush under way.
    pub flushing: Option<LogIndex>,
    /// Bytes of entries that were handed out but not flushed.
    pub backlog_bytes: u64,
    /// The backlog is full, so nothing more is handed out.
    pub is_paused: bool,
    /// Too many committed entries are not applied, so proposals are refused.
    pub is_overloaded: bool,
    /// The approximate size of the log.
    pub log_bytes: u64,
}

/// Invariants:
/// - `flushed` never falls, and is below the flush under way unless a snapshot was installed since.
#[derive(Debug)]
pub(crate) struct FlushPolicy {
    config: FlushConfig,
    pub(crate) retention: Retention,
    flushed: LogIndex,
    /// The last entry of the flush under way, and its size in bytes.
    flushing: Option<(LogIndex, u64)>,
    /// Bytes handed out since the last flush began.
    waiting_bytes: u64,
    /// When the first of them was handed out.
    waiting_since: Option<Millis>,
    /// The state machine wants a flush even if nothing was applied.
    pub(crate) is_wanted: bool,
    /// A crash can leave the state at any applied entry.
    pub(crate) is_written_by_apply: bool,
}

impl FlushPolicy {
    pub(crate) fn new(config: FlushConfig, recovered: &Recovered) -> Self {
        let Recovered { snapshot, last, applied, sizes, .. } = recovered;
        Self {
            config,
            retention: Retention::new(config, snapshot.last.index, *last, sizes),
            flushed: *applied,
            flushing: None,
            waiting_bytes: 0,
            waiting_since: None,
            is_wanted: false,
            is_written_by_apply: false,
        }
    }

    pub(crate) fn status(&self, node: &Node) -> StoreStatus {
        StoreStatus {
            flushed: self.flushed,
            flushing: self.flushing.map(|(index, _)| index),
            backlog_bytes: self.backlog_bytes(),
            is_paused: self.is_backlog_full(),
            is_overloaded: self.is_overloaded(node),
            log_bytes: self.retention.sizes.bytes(),
        }
    }

    fn backlog_bytes(&self) -> u64 {
        self.waiting_bytes + self.flushing.map_or(0, |(_, bytes)| bytes)
    }

    fn is_backlog_full(&self) -> bool {
        self.backlog_bytes() >= self.config.backlog_bytes_max
    }

    fn is_overloaded(&self, node: &Node) -> bool {
        let bytes = self.retention.sizes.unapplied_bytes(node);
        let entries = node.commit_index().0 - node.applied_index().0;
        entries > self.config.unapplied_entries_max || bytes > self.config.unapplied_bytes_max
    }

    /// Tells the core which entries to hand out, and whether to accept proposals.
    pub(crate) fn steer(&self, now: Millis, node: &mut Node) {
        node.set_hand_out(if self.is_backlog_full() {
            HandOut::Nothing
        } else if self.is_written_by_apply || self.is_due(now) {
            HandOut::Durable
        } else {
            HandOut::Committed
        });
        node.set_overloaded(self.is_overloaded(node));
    }

    /// Records the core's output.
    pub(crate) fn observe(&mut self, ready: &Ready, now: Millis) {
        self.retention.sizes.observe(ready);
        if !ready.committed.is_empty() {
            self.waiting_since.get_or_insert(now);
        }
        self.waiting_bytes +=
            ready.committed.iter().map(|entry| entry.size_bytes() as u64).sum::<u64>();
        if let Some(snapshot) = &ready.install {
            // The snapshot is durable, and contains everything handed out before.
            self.flushed = self.flushed.max(snapshot.last.index);
            self.waiting_bytes = 0;
            self.waiting_since = None;
        }
        if ready.role.is_some() {
            // A change of role ends all transfers, and the host does not report their ends.
            self.retention.sending.clear();
        }
        for &to in &ready.snapshots {
            self.retention.snapshot_begun(to, self.flushed);
        }
    }

    /// Whether to flush as soon as possible.
    fn is_due(&self, now: Millis) -> bool {
        let overdue = self.deadline().is_some_and(|deadline| deadline <= now);
        let enough = self.waiting_bytes >= self.config.flush_bytes || self.is_backlog_full();
        let applied = self.waiting_since.is_some() && (overdue || enough);
        self.flushing.is_none() && (applied || self.is_wanted)
    }

    fn deadline(&self) -> Option<Millis> {
        self.waiting_since.map(|since| since.after(self.config.flush_interval_ms))
    }

    /// When time alone makes a flush due. A flush that is already due waits for something else.
    pub(crate) fn next_deadline(&self, now: Millis) -> Option<Millis> {
        let deadline = self.deadline().filter(|_| self.flushing.is_none());
        deadline.filter(|&deadline| deadline > now)
    }

    /// Starts a flush of everything handed out, if one is due and all of it is durable in the log.
    pub(crate) fn take_flush(&mut self, now: Millis, node: &Node) -> Option<SnapshotMeta> {
        let index = node.handed_out();
        if !self.is_due(now) || index > node.status().durable {
            return None;
        }
        let meta = node.snapshot_at(index)?;
        assert!(index >= self.flushed, "the store never goes back");
        self.flushing = Some((index, std::mem::take(&mut self.waiting_bytes)));
        self.waiting_since = None;
        self.is_wanted = false;
        Some(meta)
    }

    /// Records the end of a flush, and lets the core discard what the log no longer needs.
    pub(crate) fn flushed(&mut self, index: LogIndex, node: &mut Node) {
        if self.flushing.take_if(|(last, _)| *last == index).is_none() || index <= self.flushed {
            return;
        }
        self.flushed = index;
        let compacted = node.status().compacted.index;
        if let Some(index) = self.retention.compaction(compacted, index, node.progress()) {
            node.compact(index);
        }
    }
}
