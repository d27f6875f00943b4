//! The OIDs in a statistics object.

use super::Walk;
use crate::DependencyKind::Automatic;
use crate::StatisticsObject;

impl Walk<'_> {
    pub(super) fn statistics(&mut self, statistics: &mut StatisticsObject) {
        #[rustfmt::skip]
        let StatisticsObject {
            oid, schema, owner, table, columns, expressions, name: _, kinds: _, target: _,
        } = statistics;
        self.header(oid, schema, owner);
        self.renumber([&mut *table]);
        let read = expressions.iter().flat_map(|sql| &sql.row).map(|column| column.id);
        self.needs_columns(*table, &Vec::from_iter(read.chain(columns.iter().copied())), Automatic);
        expressions.iter_mut().for_each(|sql| self.sql(sql));
    }
}
