//! Receives snapshots, one at a time.
//!
//! The receiver drives the transfer, so it alone limits the load on its disk. It can fetch from any
//! replica, because a range may need this node's vote before it has a leader.
//!
//! 1. Ask a peer for its record of the range, and [check](Host::accepts) it.
//! 2. Fetch the rows into a [file](crate::snapshot_file), and those of a large range into new tables of the
//!    engine. A slice should take the link about 200 ms at most, and a lost one is requested again. A
//!    learner keeps to the rate of moves, unless a voter waits for a snapshot too.
//! 3. Check the record again, and let the range's log begin after it. From here on, a start completes the
//!    installation from the file.
//! 4. Delete the old rows, give the tables to the engine or else copy the rows, and flush. Then the
//!    replica continues, and the file goes.
//!
//! # A snapshot must not skip an acknowledged split
//!
//! A snapshot from after a split deletes the rows of the right half. Suppose that A leads, that B has
//! acknowledged a split without applying it, and that C has missed it. If B and C both installed a snapshot
//! of the left half, only A would have the right half. The loss of one disk would then lose acknowledged
//! writes.
//!
//! So **a replica first applies and flushes every split that its log has**. It may not know that such an
//! entry is committed. The record therefore lists the last split of each term, from which the receiver
//! [learns that](last_entry_before).
//!
//! The receiver refuses a span that overlaps another local range, because that range will create
//! the replica by a split.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use quorate_raft::{
    EntryId, EntryIds, GroupId, HardState, LogIndex, Millis, Persist, Term, WriteId,
};
use quorate_range_engine::SortedTables;
use quorate_range_placement::{Descriptor, MergeRole, NodeNumber, RangeId, Span};
use quorate_replica::repair::RepairEvent;
use quorate_wal::shared::{GroupLog, GroupWrite};

use super::Host;
use crate::history::History;
use crate::message::{Message, Transfer};
use crate::record::Record;
use crate::request::News;
use crate::snapshot_file::SnapshotName;
use crate::workers::{ApplyJob, FileJob, LogJob};

/// Offers that may wait. Peers repeat the others.
const WANTED_MAX: usize = 16_384;
/// Milliseconds after which an unanswered request is repeated. They double each time, because on a
/// slow link the repeated answers would delay each other.
const REPEAT_MS: u64 = 500;
/// Repetitions of one request after which the transfer is given up.
const REPEATS_MAX: u32 = 4;
/// Milliseconds that a slice should take. It delays all other frames of its link meanwhile.
const SLICE_MS: u64 = 200;
/// Milliseconds between two slices, at most. The sender drops an unused view.
const PAUSE_MS_MAX: u64 = 10_000;
/// A move copies its file into the engine this many times faster than it has fetched it.
const COPY_SPEEDUP: u64 = 4;
/// Milliseconds between two slices of a move, at least. Its installation can then still pause.
const MOVE_INTERVAL_MS_MIN: u64 = 2 * COPY_SPEEDUP;
/// Bytes of a transfer's first slice, and of the smallest.
const SLICE_BYTES_MIN: usize = 16 << 10;

/// The present transfer, and the ranges that wait for theirs.
///
/// # Invariants
///
/// - A transfer has at most one slice under way, either from the sender or to the disk.
/// - A transfer that has reached [`Step::Installing`] is never given up for its sender's sake. The log
///   may already rely on its file.
/// - An accepted snapshot names this node, under a replica that it has not removed.
/// - It shares no key with another local replica, except for a frozen right half that it absorbs.
/// - It never turns a replica back before an entry that the applier has got.
pub(super) struct SnapshotReceiver {
    wanted: BTreeMap<RangeId, Wanted>,
    /// Ranges take turns, so that a refused snapshot cannot starve the others.
    range_last: RangeId,
    transfer_last: u64,
    current: Option<Receiving>,
    /// A learner requests no slice before this.
    slice_due: Millis,
    /// A voter waits for its turn, so the present transfer ignores the rate of moves.
    pub(super) is_hurried: bool,
}

#[derive(Clone, Copy)]
struct Wanted {
    from: NodeNumber,
    at_least: LogIndex,
    /// A repair needs the state although the log may have its last entry.
    is_repair: bool,
}

struct Receiving {
    range: RangeId,
    wanted: Wanted,
    /// `None` until the sender has answered.
    opened: Option<Opened>,
    /// The sender's history, which precedes its record.
    history: Option<EntryIds>,
    /// All rows, if they were written as tables of the engine.
    tables: Option<Box<SortedTables>>,
    step: Step,
    asked_at: Millis,
    repeats: u32,
    slice_bytes: usize,
}

/// The sender's record, and its term once it had fixed that state.
#[derive(Clone)]
struct Opened {
    record: Record,
    term: Term,
}

impl Receiving {
    fn is_move_to(&self, node: NodeNumber) -> bool {
        self.opened.as_ref().is_some_and(|opened| opened.record.descriptor.learners.contains(&node))
    }

    /// Fits the next slice to the time that the last one took.
    fn pace(&mut self, now: Millis, bytes_max: usize) {
        let is_quick = self.repeats == 0 && now.since(self.asked_at) < SLICE_MS;
        let bytes = if is_quick { self.slice_bytes * 3 / 2 } else { self.slice_bytes / 2 };
        self.slice_bytes = bytes.max(SLICE_BYTES_MIN).min(bytes_max);
    }
}

/// The smallest slice that keeps up the rate of a move. Sending and installing a slice delays the
/// entries of statements, so a larger one would only raise their latency.
fn move_slice_bytes(bytes_per_second: u64, answered_in_ms: u64) -> usize {
    let interval_ms = (2 * answered_in_ms).max(MOVE_INTERVAL_MS_MIN);
    let needed = bytes_per_second.saturating_mul(interval_ms).div_ceil(1000);
    needed.max(SLICE_BYTES_MIN as u64).min(bytes_per_second) as usize
}

#[derive(PartialEq, Eq)]
enum Step {
    Opening,
    Fetching(Bytes),
    /// Before the slice with this key.
    Pausing(Bytes),
    /// With the key of the next slice; `None` after the last.
    Staging(Option<Bytes>),
    Installing,
}

impl SnapshotReceiver {
    /// Numbers begin at `boot`, so that a peer cannot confuse the transfers of two runs.
    pub(super) fn new(boot: u64) -> Self {
        Self {
            wanted: BTreeMap::new(),
            range_last: RangeId(0),
            transfer_last: boot,
            current: None,
            slice_due: Millis(0),
            is_hurried: false,
        }
    }

    pub(super) fn opened_range(&self) -> Option<RangeId> {
        Some(self.current.as_ref()?.opened.as_ref()?.record.id())
    }

    pub(super) fn is_receiving(&self, range: RangeId) -> bool {
        self.current.as_ref().is_some_and(|receiving| receiving.range == range)
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        matches!(self.current.as_ref()?.step, Step::Pausing(_)).then_some(self.slice_due)
    }

    pub(super) fn want(&mut self, range: RangeId, from: NodeNumber, at_least: LogIndex) {
        let awaits_repair = self.wanted.get(&range).is_some_and(|wanted| wanted.is_repair);
        if self.wanted.len() < WANTED_MAX && !awaits_repair {
            self.wanted.insert(range, Wanted { from, at_least, is_repair: false });
        }
    }

    pub(super) fn want_for_repair(&mut self, range: RangeId, from: NodeNumber, at_least: LogIndex) {
        self.wanted.insert(range, Wanted { from, at_least, is_repair: true });
        self.is_hurried = true;
    }

    pub(super) fn note_history(&mut self, from: NodeNumber, range: RangeId, ids: EntryIds) {
        if let Some(receiving) = &mut self.current
            && (receiving.range, receiving.wanted.from) == (range, from)
        {
            receiving.history = Some(ids);
        }
    }

    fn take_next(&mut self) -> Option<(RangeId, Wanted)> {
        let later = self.wanted.range(self.range_last..).find(|(id, _)| **id != self.range_last);
        self.range_last = *later.or(self.wanted.first_key_value())?.0;
        self.wanted.remove_entry(&self.range_last)
    }
}

impl Host {
    pub(super) fn begin_receiving(&mut self) {
        if let Some(Receiving { step: Step::Pausing(next), .. }) = &self.receiver.current
            && self.receiver.slice_due <= self.now
        {
            self.fetch_from(next.clone());
        }
        while self.receiver.current.is_none()
            && !self.pressure.disk
            && let Some((range, wanted)) = self.receiver.take_next()
        {
            // The replica may have caught up while the offer waited.
            let commit = self.groups.get(range).map(|group| group.node().status().commit);
            let is_useful = commit < Some(wanted.at_least) && self.groups.is_reachable(wanted.from);
            if is_useful || wanted.is_repair {
                self.receiver.transfer_last = self.receiver.transfer_last.wrapping_add(1);
                self.receiver.is_hurried = false;

                self.receiver.current = Some(Receiving {
                    range,
                    wanted,
                    opened: None,
                    history: None,
                    tables: None,
                    step: Step::Opening,
                    asked_at: self.now,
                    repeats: 0,
                    slice_bytes: SLICE_BYTES_MIN,
                });
                self.ask_sender();
            }
        }
    }

    fn receiving(&mut self) -> &mut Receiving {
        self.receiver.current.as_mut().expect("a transfer runs")
    }

    fn ask_sender(&mut self) {
        self.receiving().asked_at = self.now;
        let receiving = self.receiving();
        let request = match &receiving.step {
            Step::Fetching(from) => {
                Transfer::Fetch { from: from.clone(), bytes: receiving.slice_bytes }
            }
            _ => Transfer::Open(receiving.range),
        };
        self.tell_sender(request);
    }

    fn tell_sender(&mut self, step: Transfer) {
        let to = self.receiving().wanted.from;
        self.send(to, Message::Transfer(self.receiver.transfer_last, step));
    }

    fn fetch_from(&mut self, key: Bytes) {
        let receiving = self.receiving();
        receiving.step = Step::Fetching(key);
        receiving.repeats = 0;
        self.ask_sender();
    }

    pub(super) fn watch_receiving(&mut self) {
        let Some(receiving) = &mut self.receiver.current else { return };
        if receiving.opened.is_some() && !receiving.is_move_to(self.process.node) {
            self.lagged_at = self.now;
        }
        let waits_for_sender = matches!(receiving.step, Step::Opening | Step::Fetching(_));
        let is_gone = !self.groups.is_reachable(receiving.wanted.from);
        let is_late = self.now.since(receiving.asked_at) >= REPEAT_MS << receiving.repeats;
        if waits_for_sender && (is_gone || is_late) {
            receiving.repeats += 1;
            if is_gone || receiving.repeats > REPEATS_MAX {
                return self.give_up_receiving();
            }
            self.ask_sender();
        }
    }

    pub(super) fn receive_snapshot(&mut self, transfer: u64, answer: Transfer) {
        let is_current = transfer == self.receiver.transfer_last;
        let Some(receiving) = self.receiver.current.as_mut().filter(|_| is_current) else { return };
        match (answer, &receiving.step) {
            (Transfer::Opened { mut record, term }, Step::Opening) => {
                let sender = receiving.wanted.from;
                let history = receiving.history.take_if(|ids| ids.last() == record.applied.last);
                record.history = history.as_ref().map(History::of).unwrap_or_default();
                let local = self.groups.get(record.id());
                let is_fork = match local.zip(history) {
                    Some((own, theirs)) => own.contradicts_history(&theirs),
                    None => self.is_forked_from(record.id(), sender),
                };
                if is_fork || !self.accepts(&record) {
                    return self.give_up_receiving();
                }
                self.receiving().opened = Some(Opened { record: (*record).clone(), term });
                self.file_job(FileJob::BeginSnapshot(record));
                self.fetch_from(Bytes::new());
            }
            (Transfer::Rows { last, from, rows }, Step::Fetching(asked)) if from == asked => {
                // A late request has given the sender another view, whose rows do not fit the record.
                if receiving.opened.as_ref().is_none_or(|opened| opened.record.applied.last != last)
                {
                    return self.give_up_receiving();
                }
                // Size the next slice, and set its time, before this one goes to the disk.
                let is_move = receiving.is_move_to(self.process.node) && !self.receiver.is_hurried;
                let asked_at = receiving.asked_at;
                let for_move =
                    move_slice_bytes(self.move_bytes_per_second, self.now.since(asked_at));
                let bytes_max = if is_move { for_move } else { usize::MAX };
                receiving.pace(self.now, self.config.slice_bytes.min(bytes_max));
                receiving.step = Step::Staging(rows.last().map(|(key, _)| Span::of_key(key).end));
                let bytes = rows.iter().map(|(key, value)| key.len() + value.len()).sum();
                self.stats.snapshot_bytes += bytes as u64;
                self.receiver.slice_due =
                    asked_at.after(if is_move { self.move_ms(bytes).min(PAUSE_MS_MAX) } else { 0 });
                self.file_job(FileJob::StageRows(rows));
            }
            (Transfer::Refused, Step::Opening | Step::Fetching(_)) => self.give_up_receiving(),
            _ => {}
        }
    }

    pub(super) fn rows_staged(&mut self, tables: Option<Box<SortedTables>>) {
        assert!(matches!(self.receiving().step, Step::Staging(_)), "no slice was being staged");
        if let Step::Staging(Some(next)) = &self.receiving().step {
            self.receiving().step = Step::Pausing(next.clone());
            return;
        }
        // All rows are durable. The local replicas may have changed since the first check.
        let Opened { record, term } =
            self.receiving().opened.clone().expect("rows follow their record");
        if !self.accepts(&record) {
            return self.give_up_receiving();
        }
        self.receiving().step = Step::Installing;
        self.receiving().tables = tables;
        let range = record.id();
        if let Some(group) = self.groups.wake(range) {
            return group.raft.adopt(term, record.applied.clone(), SnapshotName::of(&record));
        }
        // A dormant log keeps its vote, and the entries after the snapshot.
        let write = self.dormant.get(&range).map_or_else(
            || record.create_log(),
            |log| {
                let is_later = term > log.recovered.hard_state.term;
                let persist = Persist {
                    write: WriteId(0),
                    hard_state: is_later.then_some(HardState { term, vote: None }),
                    snapshot: Some(record.applied.clone()),
                    entries: Vec::new(),
                };
                GroupWrite::Persist { group: GroupId(range.0), persist }
            },
        );
        self.log_job(LogJob::Reset(range, write));
    }

    /// Whether this state may replace the local replica, or create it.
    fn accepts(&mut self, record: &Record) -> bool {
        let Receiving { range, wanted, .. } = *self.receiving();
        let descriptor = &record.descriptor;
        let last = record.applied.last;
        let own = descriptor.replica_on(self.process.node).filter(|_| descriptor.id == range);
        let names_us = own.is_some_and(|own| !self.removals.contains(range, own));
        if !names_us || last.index < wanted.at_least || !self.has_room_for(descriptor) {
            return false;
        }
        if self.awaits_merge(record) {
            return false;
        }
        let Some(group) = self.groups.touch(range) else {
            // No replica runs. A dormant log must not begin after the snapshot, or entries would be missing.
            let base = self.dormant.get(&range).map(|log| log.recovered.snapshot.last.index);
            return base <= Some(last.index);
        };
        let handed_out = group.node().handed_out();
        // In an idle range, the state that a fenced replica has lost is still the latest.
        let oldest_useful = if group.is_fenced { handed_out } else { handed_out.next() };
        if last.index < oldest_useful || !(wanted.is_repair || group.node().needs_snapshot(last)) {
            return false;
        }
        // Every split that the log has must be flushed first, unless damage keeps the replica from
        // applying it. The refusal starts that work, and a later attempt finds it done.
        let mut needed = LogIndex(1);
        if let Some(entry) = last_entry_before(&record.splits, &group.node().entry_ids()) {
            group.raft.learn_commit(entry);
            let is_blocked = group.is_fenced || (wanted.is_repair && group.damage.is_some());
            needed = if is_blocked { entry.index.min(handed_out) } else { entry.index };
        }
        if group.is_fenced {
            // A stranded replica has not applied all that it has handed out.
            needed = needed.min(group.node().status().applied);
        }
        let is_flushed = group.flushed >= needed;
        if !is_flushed {
            self.flush_soon();
        }
        is_flushed
    }

    /// Another local range with these keys will create the replica by its split, or is outdated. So is
    /// another replica of the same range. An outdated one notices that only while it is awake.
    fn has_room_for(&mut self, new: &Descriptor) -> bool {
        let absorbed = match self.groups.get(new.id).and_then(|group| group.merge.as_ref()) {
            Some(MergeRole::Absorbing(right)) => Some(right.id),
            _ => None,
        };
        // Only an outdated copy has a right half that has missed its freezing.
        let absorbed = absorbed.filter(|&right| {
            self.groups.get(right).is_some_and(|group| group.merge == Some(MergeRole::Frozen))
        });
        let is_in_the_way = |local: &Descriptor| match local.id == new.id {
            true => local.replica_on(self.process.node) != new.replica_on(self.process.node),
            false => local.span.overlaps(&new.span) && Some(local.id) != absorbed,
        };
        let blockers = self.groups.iter().filter(|group| is_in_the_way(&group.descriptor));
        let blockers = Vec::from_iter(blockers.map(|group| group.descriptor.id));
        blockers.iter().for_each(|&blocker| self.groups.queue_turn(blocker));
        blockers.is_empty() && self.creating.is_none() && self.is_cleared_for(new)
    }

    /// Continues the installation of a range without a replica, whose log now begins after it.
    pub(super) fn install_absent(&mut self, range: RangeId, log: GroupLog) {
        let name = SnapshotName { range, index: log.recovered.snapshot.last.index };
        self.dormant.insert(range, log);
        self.begin_installation(name);
    }

    pub(super) fn begin_installation(&mut self, name: SnapshotName) {
        let own = self.process.node;
        let receiving = self.receiving();
        assert!(receiving.step == Step::Installing, "a snapshot is installed before it is whole");
        let record = &receiving.opened.as_ref().expect("rows follow their record").record;
        debug_assert_eq!(name, SnapshotName::of(record), "the log begins after another snapshot");
        let replica = record.replica_on(own);
        let tables = receiving.tables.take();
        self.queue_apply(ApplyJob::Install { name, replica, tables });
    }

    /// Whether it fetches or installs one.
    pub fn is_receiving_snapshot(&self) -> bool {
        self.receiver.current.is_some()
    }

    /// The pause after each slice of an installation.
    pub(super) fn copy_pause_ms(&self) -> u64 {
        let SnapshotReceiver { current, is_hurried, .. } = &self.receiver;
        let moving = current
            .as_ref()
            .filter(|receiving| receiving.is_move_to(self.process.node) && !is_hurried);
        moving.map_or(0, |receiving| {
            self.move_ms(receiving.slice_bytes).min(PAUSE_MS_MAX) / COPY_SPEEDUP
        })
    }

    /// The tombstone of this range is flushed, so no start needs its snapshot any more.
    pub(super) fn abandon_installation(&mut self, range: RangeId) {
        let step = self.receiver.current.as_ref().map(|receiving| &receiving.step);
        if self.receiver.is_receiving(range) && step == Some(&Step::Installing) {
            self.end_receiving();
        }
    }

    /// Ends the installation, if it has waited for this flush.
    pub(super) fn finish_installation(&mut self, range: RangeId, index: LogIndex) {
        let Some(receiving) = self.receiver.current.as_mut() else { return };
        let is_flushed = |opened: &mut Opened| {
            receiving.step == Step::Installing
                && SnapshotName::of(&opened.record) == SnapshotName { range, index }
        };
        let Some(Opened { record, .. }) = receiving.opened.take_if(is_flushed) else { return };
        let from = receiving.wanted.from;
        let mut news = News::Installed { range, from };
        match self.groups.touch(range) {
            Some(group) => {
                if mem::take(&mut group.is_fenced) {
                    news = News::Healed { range, from };
                }
                group.applied(record.summary());
                for job in group.after_installation.take().unwrap_or_default() {
                    self.queue_apply(job);
                }
            }
            None => self.start_flushed(&record),
        }
        self.stats.snapshots += 1;
        if self.groups.running(range).votes() {
            self.lagged_at = self.now;
        }
        self.report(news);
        self.end_receiving();
    }

    fn give_up_receiving(&mut self) {
        assert!(self.receiving().step != Step::Installing, "the log may rely on this snapshot");
        let Receiving { range, wanted, .. } = *self.receiving();
        if wanted.is_repair {
            self.repair_event(range, RepairEvent::FetchFailed);
        }
        self.end_receiving();
    }

    pub(super) fn end_receiving(&mut self) {
        self.tell_sender(Transfer::Close);
        if self.receiver.current.take().is_some_and(|receiving| receiving.step != Step::Opening) {
            self.file_job(FileJob::RemoveSnapshot);
            // Only the flusher removes the tables of an unfinished transfer.
            self.flush_within(1);
        }
    }
}

/// The last entry of `log` that is, or in the same term precedes, one of these committed entries.
/// It is committed too, because one leader wrote both (paper, section 5.3).
pub(super) fn last_entry_before(committed: &[EntryId], log: &EntryIds) -> Option<EntryId> {
    committed.iter().rev().find_map(|entry| {
        let run = log.runs().iter().position(|first| first.term == entry.term)?;
        let end = log.runs().get(run + 1).map_or(log.last().index, |next| next.index.previous());
        Some(EntryId { term: entry.term, index: entry.index.min(end) })
    })
}
