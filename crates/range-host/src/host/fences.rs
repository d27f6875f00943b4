//! Replaces the replicas that have lost rows in a [salvage](crate::salvage()).
//!
//! Such a replica must not serve or apply, because it would act on missing rows. But its log is intact, and
//! its range may need its vote. So each start *fences* it: it votes and appends, and applies, serves and
//! exports nothing. The repair of `quorate_replica` asks the peers in turn for a snapshot that has applied
//! at least as much, and needs no leader.
//!
//! # Example
//!
//! Node 2 loses a block with the keys from `c` to `f`, which belong to range 5. After the start, range 5
//! still commits with the votes of nodes 1 and 2. Node 2 fetches a snapshot from node 1. The installation
//! deletes the old rows, which ends the engine's loss. A crash before that flush only leads to the same
//! fence again.
//!
//! # Special cases
//!
//! - **It has the only log with all committed entries.** It wins the election, passes the entries on, and
//!   hands over, to each voter in turn. It ignores a request to take over.
//! - **Its log has a split.** It skips the split by a snapshot, and fetches the right half like any
//!   missing range.
//! - **It is the frozen half of a merge.** The left half is fenced too, and [waits for the merge's
//!   decision](Host::awaits_merge).
//! - **It is removed.** It needs the usual [proof](super::removals), but applies nothing first.
//! - **No replica is intact.** All keep their remaining rows. An operator's recovery fills the gaps by
//!   [loans](crate::loan), or accepts the loss.
//! - **A [recovery](super::recovery) makes it the only voter.** It keeps the intact survivors as
//!   learners, sends them its entries, and fetches their rows. Without any, it deletes its lost keys
//!   before it applies the next entry.
//!
//! # Invariants
//!
//! - Only three things let a fenced replica continue: a flushed snapshot, loans that fill every gap, or
//!   an accepted loss.
//! - A replica on a fork or in doubt neither lends nor borrows rows.

use std::collections::BTreeMap;

use quorate_raft_groups::Group as _;
use quorate_range_placement::recovery::Damage;
use quorate_range_placement::system::Recovery;
use quorate_range_placement::{MergeRole, RangeId};
use quorate_replica::repair::{Mending, RepairEvent};

use super::Host;
use crate::loan::{LoanAnswer, LoanStep};
use crate::record::Record;
use crate::request::{News, Refusal, Reply};
use crate::states::Applied;
use crate::workers::{ApplyJob, FileJob};

/// What a recovery needs to know and to tell about the fenced replicas. Entries of others mean nothing.
#[derive(Default)]
pub(super) struct Fences {
    damage: BTreeMap<RangeId, Damage>,
    /// The replicas that continue at the next review. With a recovery, they forget their lost keys.
    ending: BTreeMap<RangeId, Option<Recovery>>,
}

impl Host {
    /// Lets a fenced replica continue without its lost keys, at the next review.
    pub(super) fn accept_loss(&mut self, range: RangeId, recovery: Recovery) {
        if self.groups.wake(range).is_some_and(|group| group.is_fenced) {
            self.fences.ending.entry(range).or_insert(Some(recovery));
        }
    }

    pub(super) fn serve_loan(&mut self, range: RangeId, step: LoanStep, reply: Reply<LoanAnswer>) {
        let fenced = self.groups.get(range).filter(|group| {
            // On a fork, the same index can stand for other rows. A copy of a disk may still find one.
            let is_trusted = !group.node().is_doubtful() && !self.forks.contains_key(&range);
            let stays_fenced =
                !self.fences.ending.contains_key(&range) && group.after_installation.is_none();
            let moves_no_rows = matches!(step, LoanStep::Close | LoanStep::Foresee);
            group.is_fenced && stays_fenced && (is_trusted || moves_no_rows)
        });
        match (fenced.map(|group| group.node()), step) {
            (Some(node), LoanStep::Compare { after, through, spans })
                if [after, through].iter().all(|&id| node.entry_ids().contains(id))
                    && after.index < through.index
                    && through.index <= node.status().durable =>
            {
                let (from, through) = (after.index.next(), through.index);
                self.file_job(FileJob::Compare { range, from, through, spans, reply });
            }
            (None, _) | (_, LoanStep::Compare { .. }) => drop(reply.send(Err(Refusal::Moved))),
            (Some(_), step) => self.queue_apply(ApplyJob::Loan(range, step, reply)),
        }
    }

    pub(super) fn gaps_filled(&mut self, range: RangeId, rest: Option<Damage>) {
        if let Some(damage) = rest {
            self.fences.damage.insert(range, damage);
        } else if self.groups.wake(range).is_some_and(|group| group.is_fenced) {
            self.fences.damage.remove(&range);
            self.fences.ending.insert(range, None);
            self.review_fence(range);
        }
    }

    /// Whether a fenced replica is receiving or installing a snapshot.
    pub(super) fn is_replacing_damage(&self) -> bool {
        let receiver = self.receiver.opened_range().and_then(|range| self.groups.get(range));
        receiver.is_some_and(|group| group.is_fenced)
    }

    /// The replicas that have lost rows, and have no copy yet.
    pub(super) fn damaged_replicas(&self) -> BTreeMap<RangeId, Damage> {
        let damage = |(&range, lost): (&RangeId, &Damage)| {
            let group = self.groups.get(range).filter(|group| group.is_fenced)?;
            let discarded = group.node().status().compacted.index.0;
            let is_accepted = self.fences.ending.contains_key(&range);
            let damage = Damage { discarded, is_accepted, ..lost.clone() };
            group.after_installation.is_none().then_some((range, damage))
        };
        self.fences.damage.iter().filter_map(damage).collect()
    }

    /// Call it before the replica's first event.
    pub(crate) fn fence(&mut self, range: RangeId, damage: Damage) {
        self.fences.damage.insert(range, damage);
        let group = self.groups.wake(range).expect("the replica runs");
        group.is_fenced = true;
        group.raft.lack_state();
        self.report(News::Fenced(range));
    }

    /// Fences an outdated copy that has reached a merge without the final rows of the right half.
    pub(super) fn strand(&mut self, left: Applied) {
        let group = self.groups.wake(left.descriptor.id).expect("the replica runs");
        if group.after_installation.is_none() {
            group.applied(left);
            group.is_fenced = true;
            group.raft.lack_state();
        }
    }

    /// Tells the repair whether the replica still needs a snapshot. It asks twice a second.
    pub(super) fn review_fence(&mut self, range: RangeId) {
        let group = self.groups.running(range);
        // The applier reads the unapplied entries from the disk.
        let is_log_written = group.node().status().durable >= group.node().status().last.index;
        let mending = if !group.is_fenced || group.after_installation.is_some() {
            // A snapshot has ended the fence, or is about to. That overrides an accepted loss.
            self.fences.ending.remove(&range);
            Mending::Done
        } else if !self.receiver.is_receiving(range)
            && is_log_written
            && let Some(recovery) = self.fences.ending.remove(&range)
        {
            // The applier runs its jobs in order, so it handles the lost keys before the next entry.
            group.is_fenced = false;
            self.report(if recovery.is_some() {
                News::Unfenced(range)
            } else {
                News::Filled(range)
            });
            self.queue_apply(ApplyJob::Unfence(range, recovery));
            // Until that flush, a crash brings the fence back.
            self.flush_within(1);
            Mending::Done
        } else {
            self.try_next_successor(range);
            Mending::Lost
        };
        self.repair_event(range, RepairEvent::StateWorked(mending));
    }

    /// Raft would ask the same voter each time, and a fenced one ignores that. Before the end of a merge,
    /// no snapshot heals it either, and only an intact leader can end the merge.
    fn try_next_successor(&mut self, range: RangeId) {
        let group = self.groups.get(range).expect("the replica runs");
        let Some(asked) = group.successor.filter(|_| group.leads()) else { return };
        let is_peer = |node: &_| *node != self.process.node && self.groups.is_reachable(*node);
        // Go round the voters: the lowest number after the last one asked, or else the lowest of all.
        let next =
            group.descriptor.voters().filter(is_peer).min_by_key(|&node| (node <= asked, node));
        if next.is_some() {
            self.transfer(range, next);
        }
    }

    /// Whether this snapshot must wait for the end of a merge whose right half is fenced. The merge may
    /// be committed already, and applying it needs all rows of that half at once. So the left half
    /// must skip it, by a snapshot from after the decision.
    pub(super) fn awaits_merge(&self, snapshot: &Record) -> bool {
        let is_fenced = |range| self.groups.get(range).is_some_and(|group| group.is_fenced);
        let is_fenced_right_half = |range| {
            is_fenced(range)
                && self
                    .groups
                    .get(range)
                    .is_some_and(|group| group.merge == Some(MergeRole::Frozen))
        };
        let range = snapshot.id();
        if is_fenced_right_half(range) {
            return self.groups.iter().any(
                |left| matches!(&left.merge, Some(MergeRole::Absorbing(right)) if right.id == range),
            );
        }
        is_fenced(range) && snapshot.absorbs().is_some_and(is_fenced_right_half)
    }
}
