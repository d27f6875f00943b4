//! Replaces the replicas that have lost rows in a [salvage](crate::salvage()).
//!
//! Such a replica is *fenced*. It votes and appends entries, so its range keeps its quorum. It applies,
//! serves and exports nothing, and its rows stay until it has received a whole snapshot. The repair of
//! `quorate_replica` asks the peers for one in turn, and needs no leader.
//!
//! A fenced replica may still win an election, because it may have the only log with all committed
//! entries. It then passes those on, and hands the leadership over.
//!
//! If no copy is intact, the fence stays until an operator's recovery accepts the loss.

use std::collections::BTreeMap;

use quorate_range_placement::recovery::Damage;
use quorate_range_placement::system::Recovery;
use quorate_range_placement::{MergeRole, RangeId, Span};
use quorate_replica::repair::{Mending, RepairEvent};

use super::Host;
use crate::record::Record;
use crate::request::News;
use crate::states::Applied;
use crate::workers::ApplyJob;

/// What a recovery needs to know and to tell about the fenced replicas. Entries of others mean nothing.
#[derive(Default)]
pub(super) struct Fences {
    lost_keys: BTreeMap<RangeId, Vec<Span>>,
    /// The replicas that shall continue without their lost keys.
    accepted: BTreeMap<RangeId, Recovery>,
}

impl Host {
    /// Lets a fenced replica continue without its lost keys, at the next review.
    pub(super) fn accept_loss(&mut self, range: RangeId, recovery: Recovery) {
        if self.groups.wake(range).is_some_and(|group| group.is_fenced) {
            self.fences.accepted.insert(range, recovery);
        }
    }

    /// The replicas that have lost rows, and have no copy yet.
    pub(super) fn damaged_replicas(&self) -> BTreeMap<RangeId, Damage> {
        let damage = |(&range, keys): (&RangeId, &Vec<Span>)| {
            let group = self.groups.get(range).filter(|group| group.is_fenced)?;
            let discarded = group.node().status().compacted.index.0;
            group
                .after_installation
                .is_none()
                .then(|| (range, Damage { keys: keys.clone(), discarded }))
        };
        self.fences.lost_keys.iter().filter_map(damage).collect()
    }

    /// Call it before the replica's first event.
    pub(crate) fn fence(&mut self, range: RangeId, lost_keys: Vec<Span>) {
        self.fences.lost_keys.insert(range, lost_keys);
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
        let mending = if !group.is_fenced || group.after_installation.is_some() {
            self.fences.accepted.remove(&range);
            Mending::Done
        } else if !self.intake.is_receiving(range)
            && let Some(recovery) = self.fences.accepted.remove(&range)
        {
            group.is_fenced = false;
            self.queue_apply(ApplyJob::Unfence(range, recovery));
            // Until that flush, a crash brings the fence back.
            self.flush_within(1);
            self.report(News::Unfenced(range));
            Mending::Done
        } else {
            Mending::Lost
        };
        self.repair_event(range, RepairEvent::StateWorked(mending));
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
