//! Walks up and down a tree of partitions.

use std::sync::Arc;

use quorate_sql_types::{Oid, Result, SqlError, SqlState, work};

use super::Partitions;
use crate::{Catalog, Table};

impl Catalog {
    /// The direct partitions of a table, by their bounds. Empty for any other OID.
    pub fn partitions(&self, parent: Oid) -> &Partitions {
        static NONE: Partitions = Partitions::NONE;
        self.partitions.get(&parent).map_or(&NONE, |partitions| partitions)
    }

    /// Its parent, that table's parent, and so on.
    pub fn ancestors<'a>(
        &'a self,
        table: &Table,
    ) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
        let parent = table.parent().and_then(|parent| self.table(parent));
        std::iter::successors(parent, |table| self.table(table.parent()?))
    }

    /// Its direct partitions, even while they are being detached.
    pub fn children(&self, parent: Oid) -> Vec<Oid> {
        let partitions = self.partitions(parent);
        let mut children = partitions.in_order();
        children.extend(partitions.detaching);
        children
    }

    /// The table and all [children](Self::children) below it, level by level.
    pub fn partition_tree(&self, root: Oid) -> Vec<Oid> {
        level_by_level(root, |table| self.children(table))
    }

    /// The same without the partitions that are being detached, whose rows the table no longer has.
    pub fn attached_tree(&self, root: Oid) -> Vec<Oid> {
        level_by_level(root, |table| self.partitions(table).in_order())
    }

    /// The tables that hold the rows of a table, in the order of their bounds.
    pub fn leaves(&self, root: Oid) -> Vec<&Arc<Table>> {
        let (mut leaves, mut pending) = (Vec::new(), vec![root]);
        while let Some(oid) = pending.pop() {
            leaves.extend(self.table(oid).filter(|table| !table.is_partitioned()));
            pending.extend(self.partitions(oid).in_order().into_iter().rev());
        }
        leaves
    }

    /// Follows an index, constraint or trigger of a table upwards: its own OID, the OID of the
    /// parent's part that it implements, and so on.
    pub fn lineage<'a>(&'a self, table: &'a Table, part: Oid) -> impl Iterator<Item = Oid> {
        let steps = std::iter::successors(Some((table, part)), |(table, part)| {
            let parent = &**self.table(table.parent()?)?;
            Some((parent, source_of(table, *part, parent)?))
        });
        steps.map(|(_, part)| part)
    }

    fn forget_layouts(&mut self, changed: &Table) {
        if changed.partition.is_some() || changed.is_partitioned() {
            self.layouts = Arc::default();
        }
    }

    /// DDL changes a tree table by table, and can call a routine in between, as for a default.
    ///
    /// # Errors
    /// 55006 while some partition differs from its parent.
    pub fn check_settled(&self, root: &Table) -> Result<()> {
        if !root.is_partitioned() || self.version().private == 0 {
            return Ok(());
        }
        let tree = self.partition_tree(root.oid);
        let mut below = tree[1..].iter().filter_map(|oid| self.table(*oid));
        if below.all(|table| self.ancestors(table).take(1).all(|parent| follows(table, parent))) {
            return Ok(());
        }
        let message =
            format!("cannot use \"{}\" while this session alters its partitions", root.name);
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message).only_in_quorate())
    }

    pub(crate) fn add_partition(&mut self, table: &Table) {
        self.forget_layouts(table);
        let Some(partition) = &table.partition else { return };
        let siblings = Arc::make_mut(self.partitions.entry(partition.parent).or_default());
        if partition.is_detaching {
            siblings.detaching = Some(table.oid);
        } else {
            siblings.add(table.oid, partition);
        }
    }

    pub(crate) fn remove_partition(&mut self, table: &Table) {
        self.forget_layouts(table);
        let Some(parent) = table.parent() else { return };
        let siblings = Arc::make_mut(self.partitions.entry(parent).or_default());
        siblings.remove(table.oid);
        if siblings.is_empty() {
            self.partitions.remove(&parent);
        }
    }
}

fn level_by_level(root: Oid, children: impl Fn(Oid) -> Vec<Oid>) -> Vec<Oid> {
    let (mut tree, mut visited) = (vec![root], 0);
    while let Some(&table) = tree.get(visited) {
        tree.extend(children(table));
        visited += 1;
    }
    tree
}

fn follows(table: &Table, parent: &Table) -> bool {
    work::spend(table.columns.len());
    let mut pairs = table
        .columns
        .iter()
        .zip(table.positions_in(parent))
        .map(|(own, position)| (own, &parent.columns[position]));
    let mut indexes =
        parent.indexes.iter().filter(|index| index.is_ready() && parent.is_complete(index));
    table.columns.len() == parent.columns.len()
        && pairs.all(|(own, from)| own.ty == from.ty && own.collation == from.collation)
        && indexes.all(|index| table.heir_of(index.oid).is_some())
}

/// The constraint of a key or a trigger follows the tie of that index or trigger.
fn source_of(table: &Table, part: Oid, parent: &Table) -> Option<Oid> {
    if let Some(tie) = table.inheritance_of(part) {
        return Some(tie.from);
    }
    if let Some(index) = table.indexes.iter().find(|index| index.constraint == Some(part)) {
        let from = table.inheritance_of(index.oid)?.from;
        return parent.indexes.iter().find(|index| index.oid == from)?.constraint;
    }
    let constraint_of = |trigger: &crate::Trigger| trigger.constraint.as_ref().map(|own| own.oid);
    let trigger = table.triggers.iter().find(|trigger| constraint_of(trigger) == Some(part))?;
    let from = table.inheritance_of(trigger.oid)?.from;
    constraint_of(parent.triggers.iter().find(|trigger| trigger.oid == from)?)
}
