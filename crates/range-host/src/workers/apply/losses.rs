//! Finds the owners of the keys that a [salvage](crate::salvage()) has lost.

use std::collections::{BTreeMap, BTreeSet};

use quorate_range_mvcc as mvcc;
use quorate_range_placement::recovery::Damage;
use quorate_range_placement::system::{self, Recovery};
use quorate_range_placement::{MergeRole, RangeId, Span};

use super::Applier;
use crate::error::HostError;
use crate::record::{Record, stored_spans};
use crate::states::Applied;

impl Applier {
    /// Hides the replicas that need a snapshot from readers, and returns them with their lost keys. Call
    /// it at the start.
    pub(crate) fn fence_damaged_replicas(&mut self) -> BTreeMap<RangeId, Damage> {
        let (fenced, lost) = (self.damaged_replicas(), self.writer.lost_spans());
        let damaged = self.records().filter(|record| record.has_rows_in(&lost));
        let owned = damaged.flat_map(|record| stored_spans(record.id(), &record.descriptor.span));
        self.delete_lost_keys_outside(owned.collect());
        self.states.hide(&BTreeSet::from_iter(fenced.keys().copied()), lost);
        fenced
    }

    pub(super) fn damaged_replicas(&self) -> BTreeMap<RangeId, Damage> {
        let (mut found, lost) = (BTreeMap::<_, Damage>::new(), self.writer.lost_spans());
        for record in self.records() {
            // The next entry may merge the damaged rows of its right neighbour into its own.
            let halves = [Some(record), self.frozen_half_of(record)].into_iter().flatten();
            for Record { descriptor, state, .. } in halves.filter(|half| half.has_rows_in(&lost)) {
                let damage = found.entry(record.id()).or_default();
                damage.keys.extend(mvcc::lost_keys(&descriptor.span, &lost));
                damage.outdated.extend(mvcc::keys_of_lost_intents(&descriptor.span, state, &lost));
            }
        }
        found
    }

    fn frozen_half_of(&self, left: &Record) -> Option<&Record> {
        self.record(left.absorbs()?).filter(|right| right.merge == Some(MergeRole::Frozen))
    }

    /// Such a replica must give no snapshot. The receiver would merge it with other rows than this node.
    pub(super) fn may_absorb_damage(&self, left: &Record) -> bool {
        self.frozen_half_of(left).is_some_and(|right| right.has_rows_in(&self.writer.lost_spans()))
    }

    /// Shows a replica to readers again. Unless it is whole, the recovery must be given.
    pub(super) fn unfence(
        &mut self,
        range: RangeId,
        recovery: Option<Recovery>,
    ) -> Result<Option<Applied>, HostError> {
        if self.stranded.contains(&range) {
            return Err(HostError::Mismatch(range));
        }
        recovery.map_or(Ok(()), |recovery| self.forget_lost_keys(range, recovery))?;
        let replica = self.record(range).map(Record::summary);
        self.unpublished.extend(replica.is_some().then_some(range));
        Ok(replica)
    }

    /// Empties the lost keys of a replica for a recovery. It must apply no entry before.
    fn forget_lost_keys(&mut self, range: RangeId, recovery: Recovery) -> Result<(), HostError> {
        if range == RangeId::SYSTEM {
            // Its rows depend on each other, so it begins again, like a system range without a survivor.
            let Span { start, end } = system::stored_span();
            self.writer.delete_span(&start, &end);
            return self.found_system_range(recovery);
        }
        // A frozen right neighbour keeps its loss. If the merge is cancelled, it may have intact peers.
        if let Some(Record { descriptor, state, .. }) = self.records.get_mut(&range) {
            mvcc::forget_lost_keys(&mut self.writer, &descriptor.span, state);
        }
        Ok(())
    }

    /// No snapshot may ever come for keys without a replica, so their loss ends here.
    fn delete_lost_keys_outside(&mut self, mut owned: Vec<Span>) {
        owned.sort();
        for lost in self.writer.lost_spans() {
            let lost = Span::new(lost.start, lost.end);
            let mut from = &lost.start;
            for kept in owned.iter().filter(|span| span.overlaps(&lost)) {
                self.writer.delete_span(from, &kept.start);
                from = &kept.end;
            }
            self.writer.delete_span(from, &lost.end);
        }
    }
}
