//! Feeds the applier, and flushes its buffer.
//!
//! All ranges apply their entries to one write buffer, without a sync. After a crash, each range applies
//! again what follows its stored record. That works only if records and rows match, and if the log still
//! has all that the engine relies on. So a flush has three steps, each on its own lane:
//!
//! 1. The applier *seals* its buffer, with the records of all ranges that have changed.
//! 2. The log completes all earlier writes, and raises its [count of flushes](crate::flush_count).
//! 3. The engine stores the buffer, all at once.
//!
//! For example, a split is applied, and the write that creates the right half's log still waits. Without
//! step 2, a crash could leave the record of that half without a log.
//!
//! # When to flush
//!
//! Small flushes cause much compaction, so a node flushes only when:
//!
//! - the buffer is full, or the log must free a segment with unflushed entries;
//! - writes have paused for 2 s, or the oldest unflushed write is a minute old;
//! - a split, merge, removal or snapshot needs it, or the disk is nearly full;
//! - it finds an unflushed entry damaged in the log.
//!
//! Waiting is safe, because the log keeps every unflushed entry. A start after a crash applies at most
//! about a minute's worth again.

use std::collections::VecDeque;

use quorate_raft::Millis;
use quorate_raft_groups::Group as _;
use quorate_range_placement::RangeId;

use super::Host;
use crate::request::{Notice, Reply};
use crate::workers::{ApplyDone, ApplyJob, Copying, Job, Lifecycle, LogJob, Stored, Work};

/// Jobs that the applier has at a time. A small entry can write a whole slice, for example when it
/// resolves intents, so their bytes alone would not limit the buffer.
const APPLYING_JOBS_MAX: usize = 256;
/// Intervals after which the buffer is flushed although writes continue. Small flushes cause much
/// compaction, and store rows that the next seconds overwrite.
const BUSY_FLUSH_INTERVALS: u64 = 30;

/// The jobs on their way to the applier, and the state of its buffer.
///
/// # Invariants
///
/// - At most one flush or count is under way, from its seal to its result.
/// - A request for a flush is answered only by a flush that was sealed after it.
/// - `applying_bytes` counts the entries of `applying_jobs`, so it is zero without them.
/// - The flushed index of a replica never falls.
#[derive(Default)]
pub(super) struct Pipeline {
    /// Limited by `backlog_bytes_max`.
    queue: VecDeque<ApplyJob>,
    /// Until when the queue waits for further entries. `None` once it has an urgent job.
    pub(super) gathering_until: Option<Millis>,
    applying_jobs: usize,
    applying_bytes: usize,
    buffered_bytes: usize,
    /// When to seal the buffer; `None` while it has nothing new.
    flush_due: Option<Millis>,
    /// When to seal it earlier, unless another write comes first.
    pause_due: Option<Millis>,
    /// When to raise the count of flushes; `None` without a write since the last count.
    count_due: Option<Millis>,
    /// Whether a flush or a count is under way.
    pub(super) is_flushing: bool,
    /// When an installation copies its next slice; `None` unless it waits for that.
    pub(super) copy_due: Option<Millis>,
    /// Whether an installation continues after the next flush.
    copies_after_flush: bool,
    /// Requests for the next flush, and for the present one.
    pub(super) awaiting_seal: Vec<Reply<()>>,
    awaiting_flush: Vec<Reply<()>>,
}

impl Host {
    pub(super) fn queue_apply(&mut self, job: ApplyJob) {
        self.stats.backlog_bytes += entry_bytes(&job);
        match job {
            // All transactions wait for its timestamps, and it adds little to the buffer.
            ApplyJob::Entries { range: RangeId::SYSTEM, .. } => self.begin_apply(job),
            _ => {
                if !self.can_wait(&job) {
                    self.pipeline.gathering_until = None;
                }
                self.pipeline.queue.push_back(job);
            }
        }
    }

    /// No commit waits for a follower's applier, and waking it costs more than a small entry does.
    fn can_wait(&self, job: &ApplyJob) -> bool {
        let ApplyJob::Entries { range, .. } = job else { return false };
        self.groups.get(*range).is_some_and(|group| !group.leads())
            && self.stats.backlog_bytes < self.config.slice_bytes / 2
    }

    /// The end of the wait, if the queue has entries that wait for further ones.
    pub(super) fn gathers_until(&self) -> Option<Millis> {
        let Pipeline { gathering_until, queue, .. } = &self.pipeline;
        gathering_until.filter(|&until| self.now < until && !queue.is_empty())
    }

    pub(crate) fn flush_within(&mut self, intervals: u64) {
        let due = self.now.after(self.config.flush_interval_ms.saturating_mul(intervals));
        self.pipeline.flush_due = Some(self.pipeline.flush_due.map_or(due, |set| set.min(due)));
    }

    /// Plans the flush of what was applied to this range, or to a removed replica.
    fn plan_flush(&mut self, range: Option<RangeId>) {
        match range {
            // It reserves timestamps all the time, also on an idle node.
            Some(RangeId::SYSTEM) => self.flush_within(BUSY_FLUSH_INTERVALS),
            Some(_) if !self.pressure.disk => {
                let due = self.now.after(self.config.flush_interval_ms);
                self.pipeline.pause_due = Some(due);
                self.pipeline.count_due.get_or_insert(due);
                self.flush_within(BUSY_FLUSH_INTERVALS);
            }
            // Only a flush frees the space of deleted rows.
            _ => self.flush_within(1),
        }
    }

    /// Flushes what was applied so far, without waiting for more.
    pub(super) fn flush_soon(&mut self) {
        self.pipeline.flush_due = self.pipeline.flush_due.map(|_| self.now);
    }

    /// An installation gets only half of the buffer. A full one would stop the writes of all ranges.
    fn continue_installation(&mut self) {
        if self.pipeline.copy_due.is_none_or(|due| self.now < due) {
            return;
        }
        if self.pipeline.buffered_bytes < self.config.flush_bytes / 2 {
            self.pipeline.copy_due = None;
            self.queue_apply(ApplyJob::CopySlice);
        } else {
            self.pipeline.flush_due = Some(self.now);
        }
    }

    pub(super) fn feed_applier(&mut self) {
        self.continue_installation();
        // A seal overtakes the queue. With a full buffer, the queue could not move before it.
        let Pipeline { buffered_bytes, flush_due, pause_due, count_due, is_flushing, .. } =
            self.pipeline;
        let is_full = buffered_bytes >= self.config.flush_bytes;
        let is_due = flush_due.into_iter().chain(pause_due).any(|due| due <= self.now);
        if !is_flushing && (is_full || is_due || !self.pipeline.awaiting_seal.is_empty()) {
            assert!(self.pipeline.awaiting_flush.is_empty(), "the last flush has left requests");
            self.pipeline.awaiting_flush.append(&mut self.pipeline.awaiting_seal);
            self.pipeline.is_flushing = true;
            self.begin_apply(ApplyJob::Seal);
        } else if !is_flushing && count_due.is_some_and(|due| due <= self.now) {
            self.pipeline.is_flushing = true;
            self.begin_apply(ApplyJob::Count);
        }
        if self.pipeline.queue.is_empty() || self.gathers_until().is_some() {
            return;
        }
        // The applier gets only a little at a time, so that it cannot overfill the buffer by much.
        while !is_full
            && self.pipeline.applying_jobs < APPLYING_JOBS_MAX
            && self.pipeline.applying_bytes
                < self.config.apply_threads.max(2) * self.config.slice_bytes
            && let Some(job) = self.pipeline.queue.pop_front()
        {
            self.begin_apply(job);
        }
        // Once the queue is empty, the entries of followers gather again.
        let until = Millis((self.now.0 + 1).next_multiple_of(self.config.gather_ms));
        self.pipeline.gathering_until = self.pipeline.queue.is_empty().then_some(until);
    }

    /// Whether committed entries wait for room in the write buffer.
    pub fn waits_for_flush(&self) -> bool {
        self.pipeline.buffered_bytes >= self.config.flush_bytes && !self.pipeline.queue.is_empty()
    }

    pub(super) fn begin_apply(&mut self, job: ApplyJob) {
        self.pipeline.applying_jobs += 1;
        self.pipeline.applying_bytes += entry_bytes(&job);
        self.outputs.jobs.push(Job(Work::Apply(job)));
    }

    pub(super) fn applied(&mut self, done: Vec<ApplyDone>, buffered_bytes: usize) {
        self.pipeline.buffered_bytes = buffered_bytes;
        for done in done {
            match done {
                ApplyDone::Lifecycle(event) => {
                    self.follow_lifecycle(event);
                    continue;
                }
                ApplyDone::Applied { replica, bytes } => {
                    self.stats.backlog_bytes -= bytes;
                    self.pipeline.applying_bytes -= bytes;
                    self.plan_flush(replica.as_ref().map(|applied| applied.descriptor.id));
                    if let Some(applied) = replica {
                        self.groups
                            .touch(applied.descriptor.id)
                            .expect("the replica runs")
                            .applied(applied);
                    }
                }
                ApplyDone::Copied(Copying::More) => {
                    self.pipeline.copy_due = Some(self.now.after(self.copy_pause_ms()));
                }
                ApplyDone::Copied(Copying::AfterFlush) => {
                    self.pipeline.copies_after_flush = true;
                    self.pipeline.flush_due = Some(self.now);
                }
                ApplyDone::Copied(Copying::Complete) => self.pipeline.flush_due = Some(self.now),
                ApplyDone::Erased { range, rest } => {
                    self.flush_within(1);
                    self.erased(range, rest);
                }
                ApplyDone::Exported { to, transfer, export } => self.exported(to, transfer, export),
                ApplyDone::Counted(count) => {
                    self.pipeline.count_due = None;
                    self.log_job(LogJob::Count(count));
                }
                ApplyDone::Sealed(flush) => {
                    assert!(self.pipeline.is_flushing, "the applier seals only on request");
                    self.pipeline.count_due = None;
                    self.pipeline.pause_due = None;
                    self.pipeline.flush_due = None;
                    self.log_job(LogJob::Fence(flush));
                }
            }
            self.pipeline.applying_jobs -= 1;
        }
        let Pipeline { applying_jobs, applying_bytes, .. } = self.pipeline;
        assert!(applying_jobs > 0 || applying_bytes == 0, "an idle applier has entries");
        assert!(applying_bytes <= self.stats.backlog_bytes, "the backlog misses entries");
    }

    fn follow_lifecycle(&mut self, event: Lifecycle) {
        match event {
            Lifecycle::Split { left, right } => {
                // Until then, a crash would leave the right half dormant.
                self.flush_within(1);
                self.start_right_half(left.descriptor, left.last.index, &right);
            }
            Lifecycle::Stranded(left) => self.strand(left),
            Lifecycle::Filled(range, damage) => self.gaps_filled(range, damage),
            Lifecycle::Removed(tombstone) => self.removed(&tombstone),
            Lifecycle::Checked(checkpoint) => {
                self.outputs.notices.push(Notice::Checked(checkpoint));
            }
        }
    }

    pub(super) fn flushed(&mut self, stored: Vec<Stored>) {
        assert!(self.pipeline.is_flushing, "a flush ends that has not begun");
        self.pipeline.is_flushing = false;
        for reply in self.pipeline.awaiting_flush.drain(..) {
            let _ = reply.send(Ok(()));
        }
        self.stats.flushes += 1;
        if std::mem::take(&mut self.pipeline.copies_after_flush) {
            self.pipeline.copy_due = Some(self.now);
        }
        for stored in stored {
            match stored {
                Stored::Removed(tombstone) => self.tombstone_flushed(&tombstone),
                // The replica was removed during the flush.
                Stored::Applied(range, _) if self.removals.reserved.contains_key(&range) => {}
                Stored::Applied(range, index) => {
                    // A range from a recovery or a snapshot may have waited for this flush to start.
                    if let Some(record) = self.creating.take_if(|record| record.id() == range) {
                        self.start_flushed(&record);
                    }
                    self.finish_installation(range, index);
                    let flushed = &mut self.groups.running(range).flushed;
                    debug_assert!(*flushed <= index, "a flush turns range {range} back");
                    *flushed = index;
                }
            }
        }
        self.begin_truncation();
    }
}

fn entry_bytes(job: &ApplyJob) -> usize {
    match job {
        ApplyJob::Entries { bytes, .. } => *bytes,
        _ => 0,
    }
}
