//! The part of the walk that covers partitions.

use super::{Walk, renumbered_value};
use crate::DependencyKind::{Automatic, PartitionOf};
use crate::{Address, Inherited, ListBound, Part, Partition, PartitionBound, PartitionKey};
use crate::{KeyAlias, RangeBound, RangeLimit};

impl Walk<'_> {
    /// A table cannot lose its key, so the whole table needs all that the key needs.
    pub(super) fn partition_key(&mut self, key: &mut PartitionKey) {
        let PartitionKey { columns, incomplete_indexes, strategy: _, reads: _ } = key;
        self.at.part = Part::Whole;
        self.key_columns(columns);
        self.renumber(incomplete_indexes);
    }

    pub(super) fn partition(&mut self, partition: &mut Partition) {
        let Partition { parent, bound, inherited, key_aliases, key_collations: _, is_detaching: _ } =
            partition;
        self.at.part = Part::Whole;
        self.needs_object(parent, Automatic);
        match bound {
            PartitionBound::Default | PartitionBound::Hash(_) => {}
            PartitionBound::List(ListBound { values }) => {
                values.iter_mut().for_each(|value| *value = renumbered_value(value, self.new_oid));
            }
            PartitionBound::Range(RangeBound { from, to }) => {
                for limit in from.iter_mut().chain(to) {
                    if let RangeLimit::Value(value) = limit {
                        *value = renumbered_value(value, self.new_oid);
                    }
                }
            }
        }
        for KeyAlias { key, oid, name: _ } in key_aliases {
            self.renumber([key, oid]);
        }
        for tie in inherited {
            let Inherited { own, from, is_local: _ } = tie;
            if let Part::Index(own) | Part::Constraint(own) | Part::Trigger(own) = own {
                self.renumber([own, from]);
            }
            self.at.part = tie.own;
            self.needs(Address { object: *parent, part: tie.source() }, PartitionOf);
        }
    }
}
