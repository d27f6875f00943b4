//! Replaces the replicas that have lost rows in a [salvage](crate::salvage()).
//!
//! Such a replica is *fenced*. It votes and appends entries, so its range keeps its quorum. It applies,
//! serves and exports nothing, and its rows stay until it has received a whole snapshot. The repair of
//! `quorate_replica` asks the peers for one in turn, and needs no leader.
//!
//! A fenced replica may still win an election, because it may have the only log with all committed
//! entries. It then passes those on, and hands the leadership over.

use quorate_range_placement::{MergeRole, RangeId};
use quorate_replica::repair::{Mending, RepairEvent};

use super::Host;
use crate::record::Record;
use crate::request::News;
use crate::states::Applied;
use crate::workers::ApplyJob;

impl Host {
    /// Call it before the replica's first event.
    pub(crate) fn fence(&mut self, range: RangeId) {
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
        let is_sole_voter = group.node().configuration().is_sole_voter(group.node().id());
        let mending = if !group.is_fenced || group.after_installation.is_some() {
            Mending::Done
        } else if is_sole_voter && !self.intake.is_receiving(range) {
            // After a forced recovery no copy will come. The engine still refuses the lost keys.
            group.is_fenced = false;
            self.queue_apply(ApplyJob::Unfence(range));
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
