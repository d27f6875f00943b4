//! Takes the work for a foreign key to the leaves of a partitioned table.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_plan::partition_for;
use quorate_sql_schema::{IndexColumn, Row, Storage, Table, TableLock};
use quorate_sql_store::ParentKeys;
use quorate_sql_types::{Oid, Result, SqlError, Value};

use crate::Enforcer;
use crate::link::Link;

/// A locked table that holds rows, with the places of the sought rows that it can have.
pub(crate) struct Share {
    pub(crate) table: Arc<Table>,
    pub(crate) places: Arc<[usize]>,
}

impl Enforcer<'_> {
    /// Divides sought rows among the leaves of a table. They have values only at the positions for which
    /// `is_known` holds, so a table with another key passes them to all its partitions.
    pub(crate) async fn divide(
        &mut self,
        root: &Arc<Table>,
        rows: &[Row],
        is_known: &(dyn Fn(usize, &IndexColumn) -> bool + Sync),
    ) -> Result<Vec<Share>> {
        let all = Arc::from_iter(0..rows.len());
        let Some(layout) = self.transaction.catalog().partition_layout(root) else {
            return Ok(vec![Share { table: Arc::clone(root), places: all }]);
        };
        let (mut shares, mut pending) = (Vec::new(), vec![(root.oid, all)]);
        while let Some((oid, places)) = pending.pop() {
            let Some(branch) = layout.branches.get(&oid) else {
                let table = self.transaction.open_partition(oid, TableLock::RowShare).await?;
                shares.push(Share { table, places });
                continue;
            };
            let parts = layout.model.indexes[branch.key].columns.iter();
            let positions = parts.map(|part| part.position().filter(|own| is_known(*own, part)));
            let Some(positions) = positions.collect::<Option<Vec<_>>>() else {
                let members = branch.partitions.in_order().into_iter().rev();
                pending.extend(members.map(|member| (member, Arc::clone(&places))));
                continue;
            };
            let mut groups = BTreeMap::<Oid, Vec<usize>>::new();
            for &place in places.iter() {
                let key = Row::from_iter(positions.iter().map(|own| rows[place][*own].clone()));
                if let Some(member) = partition_for(&branch.table, &branch.partitions, &key)? {
                    groups.entry(member).or_default().push(place);
                }
            }
            pending.extend(groups.into_iter().rev().map(|(member, own)| (member, own.into())));
        }
        Ok(shares)
    }

    /// Divides keys of the referenced index, which has the columns of all partition keys.
    pub(crate) async fn divide_parents(&mut self, link: &Link, keys: &[Row]) -> Result<Vec<Share>> {
        let rows = Vec::from_iter(keys.iter().map(|key| {
            let mut row = vec![Value::Null; link.parent.columns.len()];
            link.index().positions().zip(key).for_each(|(own, value)| row[own] = value.clone());
            row
        }));
        let is_known = |position, _: &IndexColumn| link.index().has_key_column(position);
        let mut shares = self.divide(&link.parent, &rows, &is_known).await?;
        // An old snapshot can still read a partition that is leaving, but must not reference it.
        shares.retain(|share| !self.transaction.only_keeps(&share.table, link.parent.oid));
        Ok(shares)
    }

    /// The place of the referenced index in the parent, or in one of its leaves.
    pub(crate) fn referenced_index(&self, link: &Link, table: &Table) -> Result<usize> {
        let place = self.transaction.catalog().inherited_index(table, link.key.index);
        place.ok_or_else(|| SqlError::internal("a partition lacks a referenced key"))
    }

    /// Locks the parents with these keys of the referenced index. Returns whether each exists.
    pub(crate) async fn hold_parents(&mut self, link: &Link, keys: &[Row]) -> Result<Vec<bool>> {
        if !link.parent.is_partitioned() {
            return self.transaction.hold_parents(&link.parent, link.index(), keys).await;
        }
        let mut found = vec![false; keys.len()];
        let shares = Box::pin(self.divide_parents(link, keys)).await?;
        let mut parents = Vec::with_capacity(shares.len());
        for Share { table, places } in &shares {
            let keys = places.iter().map(|place| keys[*place].clone()).collect();
            let index = self.referenced_index(link, table)?;
            parents.push(ParentKeys { table: table.clone(), index, keys });
        }
        if parents.len() > 1 {
            self.transaction.lock_parents_ahead(&parents).await?;
        }
        for (Share { places, .. }, ParentKeys { table, index, keys }) in shares.iter().zip(parents)
        {
            let held = self.transaction.hold_parents(&table, &table.indexes[index], &keys).await?;
            places.iter().zip(held).for_each(|(place, exists)| found[*place] |= exists);
        }
        Ok(found)
    }
}
