//! Finds the owners of the keys that a [salvage](crate::salvage()) has lost.

use std::collections::{BTreeMap, BTreeSet};

use quorate_range_mvcc as mvcc;
use quorate_range_placement::system::{self, Recovery};
use quorate_range_placement::{MergeRole, RangeId, Span};

use super::Applier;
use crate::error::HostError;
use crate::record::{Record, stored_spans};

impl Applier {
    /// Hides the replicas that need a snapshot from readers, and returns them with their lost keys. Call
    /// it at the start.
    pub(crate) fn fence_damaged_replicas(&mut self) -> BTreeMap<RangeId, Vec<Span>> {
        let lost = self.writer.lost_spans();
        let damaged = Vec::from_iter(self.records().filter(|record| record.has_rows_in(&lost)));
        let lost_keys = |record: &Record| mvcc::lost_keys(&record.descriptor.span, &lost);
        let mut fenced =
            BTreeMap::from_iter(damaged.iter().map(|record| (record.id(), lost_keys(record))));
        // The next entry of a left neighbour may merge the damaged rows into its own.
        for right in damaged.iter().filter(|record| record.merge == Some(MergeRole::Frozen)) {
            for left in self.records().filter(|left| left.absorbs() == Some(right.id())) {
                fenced.entry(left.id()).or_default().extend(lost_keys(right));
            }
        }
        let owned =
            damaged.iter().flat_map(|record| stored_spans(record.id(), &record.descriptor.span));
        self.delete_lost_keys_outside(owned.collect());
        self.states.hide(&BTreeSet::from_iter(fenced.keys().copied()), lost);
        fenced
    }

    /// Empties the lost keys of a replica for a recovery. It must apply no entry before.
    pub(super) fn forget_lost_keys(
        &mut self,
        range: RangeId,
        recovery: Recovery,
    ) -> Result<(), HostError> {
        if range == RangeId::SYSTEM {
            // Its rows depend on each other, so it begins again, like a system range without a survivor.
            let Span { start, end } = system::stored_span();
            self.writer.delete_span(&start, &end);
            return self.found_system_range(recovery);
        }
        let frozen = self.record(range).and_then(Record::absorbs).filter(|&right| {
            self.record(right).is_some_and(|right| right.merge == Some(MergeRole::Frozen))
        });
        for owner in [Some(range), frozen].into_iter().flatten() {
            if let Some(Record { descriptor, state, .. }) = self.records.get_mut(&owner) {
                mvcc::forget_lost_keys(&mut self.writer, &descriptor.span, state);
            }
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
