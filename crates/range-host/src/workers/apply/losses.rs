//! Finds the owners of the keys that a [salvage](crate::salvage()) has lost.

use std::collections::BTreeSet;

use quorate_range_placement::{MergeRole, RangeId, Span};

use super::Applier;
use crate::record::{Record, stored_spans};

impl Applier {
    /// Hides the replicas that need a snapshot from readers, and returns them. Call it at the start.
    pub(crate) fn fence_damaged_replicas(&mut self) -> BTreeSet<RangeId> {
        let lost = self.writer.lost_spans();
        let damaged = Vec::from_iter(self.records().filter(|record| record.has_rows_in(&lost)));
        let mut fenced = BTreeSet::from_iter(damaged.iter().map(|record| record.id()));
        // The next entry of a left neighbour may merge the damaged rows into its own.
        for right in damaged.iter().filter(|record| record.merge == Some(MergeRole::Frozen)) {
            let left = self.records().filter(|left| left.absorbs() == Some(right.id()));
            fenced.extend(left.map(Record::id));
        }
        let owned =
            damaged.iter().flat_map(|record| stored_spans(record.id(), &record.descriptor.span));
        self.delete_lost_keys_outside(owned.collect());
        self.states.hide(&fenced);
        fenced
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
