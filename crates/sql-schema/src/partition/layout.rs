//! A tree of partitions in the terms of its root, so that a statement need not look at each partition.
//!
//! Leaves with equal indexes form a *family*, which the planner treats as one table.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use quorate_sql_types::{Oid, Value, work};

use super::Partitions;
use crate::row_header::storage_in_handle;
use crate::{Catalog, ColumnId, Index, IndexKind, KeySource, Row, StorageId, Table, ValidFrom};

/// Each family is planned by itself. Further leaves share one, with only the indexes of the root.
const FAMILIES_MAX: usize = 32;

/// At most one for each partitioned table. Catalogs share it until a table in any tree changes.
pub(crate) type Layouts = Arc<Mutex<BTreeMap<Oid, Arc<PartitionLayout>>>>;

/// Everything below one partitioned table.
#[derive(Default)]
pub struct PartitionLayout {
    /// The root with its complete indexes. The other indexes of the families follow as plain ones,
    /// and each distinct partition key as an unreadable one.
    pub model: Arc<Table>,
    /// The places of those keys.
    pub keys: Vec<usize>,
    /// The root, and the partitioned tables below it.
    pub branches: BTreeMap<Oid, Branch>,
    /// In the order of their bounds.
    pub leaves: Vec<Leaf>,
    /// Each leaf belongs to one.
    pub families: Vec<Family>,
    /// Snapshots from this timestamp on can read the indexes of all leaves.
    pub indexed_from: u64,
    pub has_triggers: bool,
    /// Whether a key, a check or a generated column calls a routine.
    pub calls_routines: bool,
    by_oid: BTreeMap<Oid, usize>,
    by_storage: BTreeMap<StorageId, usize>,
}

/// A partitioned table within a layout.
pub struct Branch {
    pub table: Arc<Table>,
    /// The place of its key among the model's indexes.
    pub key: usize,
    /// Its direct partitions.
    pub partitions: Arc<Partitions>,
}

/// A partition that holds rows.
pub struct Leaf {
    /// It can be outdated until the statement has locked the leaf.
    pub table: Arc<Table>,
    /// How its rows differ from those of the root.
    pub columns: ColumnMap,
    /// The place of its family.
    pub family: usize,
    /// Its own index for each of the family's.
    pub indexes: Vec<Oid>,
    /// The direct partition of the root that it is, or lies below.
    pub top: Oid,
}

/// Leaves with equal indexes.
pub struct Family {
    /// The root with those indexes. A key among them may be unique only within each leaf.
    pub table: Arc<Table>,
    /// The place of each among the model's indexes.
    pub places: Vec<usize>,
    /// The number of its leaves.
    pub size: usize,
}

/// Relates the positions of a partition's columns to those of an ancestor. The default is the identity.
/// A handle after the columns keeps its position.
#[derive(Clone, Debug, Default)]
pub struct ColumnMap(Option<Arc<Permutation>>);

#[derive(Debug)]
struct Permutation {
    in_root: Vec<usize>,
    in_leaf: Vec<usize>,
}

impl ColumnMap {
    /// For a table that is read directly.
    pub const IDENTITY: Self = Self(None);

    /// Columns match by their names.
    pub fn new(leaf: &Table, root: &Table) -> Self {
        let in_root = leaf.positions_in(root);
        let differs = !in_root.is_sorted();
        Self(differs.then(|| Permutation { in_root, in_leaf: root.positions_in(leaf) }.into()))
    }

    /// Where the ancestor has this column of the partition.
    #[inline]
    pub fn in_root(&self, position: usize) -> usize {
        self.0.as_ref().and_then(|map| map.in_root.get(position).copied()).unwrap_or(position)
    }

    /// Where the partition has this column of the ancestor.
    pub fn in_leaf(&self, position: usize) -> usize {
        self.0.as_ref().and_then(|map| map.in_leaf.get(position).copied()).unwrap_or(position)
    }

    /// The same for several columns.
    pub fn leaf_positions<'a>(&self, positions: &'a [usize]) -> Cow<'a, [usize]> {
        if self.0.is_none() {
            return positions.into();
        }
        positions.iter().map(|position| self.in_leaf(*position)).collect()
    }

    /// Converts a row of the partition.
    pub fn root_row(&self, row: Row) -> Row {
        self.arrange(row, Self::in_leaf)
    }

    /// Converts a row of the ancestor.
    pub fn leaf_row(&self, row: Row) -> Row {
        self.arrange(row, Self::in_root)
    }

    #[inline]
    fn arrange(&self, mut row: Row, source: fn(&Self, usize) -> usize) -> Row {
        if self.0.is_none() {
            return row;
        }
        (0..row.len()).map(|position| std::mem::take(&mut row[source(self, position)])).collect()
    }
}

impl PartitionLayout {
    /// The place of a leaf.
    pub fn place_of(&self, table: Oid) -> Option<usize> {
        self.by_oid.get(&table).copied()
    }

    /// The place of the leaf that has the row with this handle.
    pub fn place_of_row(&self, handle: &Value) -> Option<usize> {
        self.by_storage.get(&storage_in_handle(handle)?).copied()
    }

    /// The value of `tableoid` for a handle, which may be NULL.
    pub fn table_of_row(&self, handle: &Value) -> Value {
        self.place_of_row(handle)
            .map_or(Value::Null, |place| Value::Oid(self.leaves[place].table.oid))
    }

    pub fn root(&self) -> &Branch {
        &self.branches[&self.model.oid]
    }
}

/// A statement sees only one layout of each table.
impl PartialEq for PartitionLayout {
    fn eq(&self, other: &Self) -> bool {
        self.model.oid == other.model.oid
    }
}

impl fmt::Debug for PartitionLayout {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} partitions of {}", self.leaves.len(), self.model.name)
    }
}

impl Table {
    /// A nameless index that computes the key of this partitioned table. It has the table's storage, by
    /// which a node finds its compiled form.
    pub fn partition_key_as_index(&self) -> Index {
        let key = self.partition_key.as_ref().expect("the table is partitioned");
        let (columns, reads) = (key.columns.clone(), key.reads.clone());
        Index { columns, reads, storage: self.storage, ..Index::default() }
    }
}

impl Catalog {
    /// `None` unless the table is partitioned. Only the first call after DDL takes time.
    pub fn partition_layout(&self, table: &Table) -> Option<Arc<PartitionLayout>> {
        let root = table.partition_key.as_ref().and_then(|_| self.table(table.oid))?;
        let known = work::lock(&self.layouts).get(&root.oid).cloned();
        known.or_else(|| {
            let layout = Arc::new(Builder::new(self, root).build());
            work::lock(&self.layouts).insert(root.oid, Arc::clone(&layout));
            Some(layout)
        })
    }

    /// Like [`Self::partitions`], for a plan that outlives this catalog.
    pub fn shared_partitions(&self, parent: Oid) -> Arc<Partitions> {
        self.partitions.get(&parent).cloned().unwrap_or_default()
    }

    /// The place of the index by which a partition implements an index of an ancestor.
    pub fn inherited_index(&self, table: &Table, of_ancestor: Oid) -> Option<usize> {
        let mut indexes = table.indexes.iter();
        indexes.position(|index| self.lineage(table, index.oid).any(|oid| oid == of_ancestor))
    }

    /// Whether a table is a partition of another, at any depth.
    pub fn lies_below(&self, table: &Table, ancestor: Oid) -> bool {
        self.ancestors(table).any(|above| above.oid == ancestor)
    }
}

struct Builder<'a> {
    catalog: &'a Catalog,
    root: &'a Arc<Table>,
    layout: PartitionLayout,
    /// The indexes of the model, still with their kinds.
    indexes: Vec<Index>,
    /// Their places, by their signatures.
    places: BTreeMap<String, usize>,
}

impl<'a> Builder<'a> {
    fn new(catalog: &'a Catalog, root: &'a Arc<Table>) -> Self {
        let (layout, indexes, places) = Default::default();
        Self { catalog, root, layout, indexes, places }
    }

    fn build(mut self) -> PartitionLayout {
        let root = self.root;
        for index in root.indexes.iter().filter(|index| root.is_complete(index)) {
            self.intern(root, index.clone());
        }
        let own_count = self.indexes.len();
        self.add_branch(root);
        for top in self.catalog.children(root.oid) {
            let mut pending = vec![top];
            while let Some(table) = pending.pop().and_then(|oid| self.catalog.table(oid)) {
                if table.is_partitioned() {
                    self.add_branch(table);
                    pending.extend(self.catalog.children(table.oid).into_iter().rev());
                } else {
                    self.add_leaf(table, top, own_count);
                }
            }
        }
        self.indexes[own_count..].iter_mut().for_each(|index| index.kind = IndexKind::Plain);
        self.layout.model = Table { indexes: self.indexes, ..Table::clone(root) }.into();
        self.layout
    }

    fn add_branch(&mut self, table: &Arc<Table>) {
        let key = table.partition_key.as_ref().expect("the table is partitioned");
        self.layout.calls_routines |= key.stored_sql().any(|sql| !sql.routines.is_empty());
        let (columns, reads) = (key.columns.clone(), key.reads.clone());
        let key = self.intern(table, Index { columns, reads, ..Index::default() });
        if !self.layout.keys.contains(&key) {
            self.layout.keys.push(key);
        }
        let partitions = self.catalog.shared_partitions(table.oid);
        self.layout.branches.insert(table.oid, Branch { table: table.clone(), key, partitions });
    }

    fn add_leaf(&mut self, table: &Arc<Table>, top: Oid, own_count: usize) {
        let known_count = self.indexes.len();
        let usable = table.indexes.iter().filter(|index| {
            // These expressions would have other values on the root.
            let names_leaf = index.follows_whole_row(table)
                || index.stored_sql().any(|sql| sql.text.to_lowercase().contains("tableoid"));
            index.is_readable && !names_leaf
        });
        let mut members =
            Vec::from_iter(usable.map(|index| (self.intern(table, index.clone()), index.oid)));
        members.sort_by_key(|(place, _)| (!self.indexes[*place].is_primary(), *place));
        members.dedup_by_key(|(place, _)| *place);
        let find = |families: &[Family], members: &[(usize, Oid)]| {
            let places = || members.iter().map(|(place, _)| place);
            families.iter().position(|family| family.places.iter().eq(places()))
        };
        let families = &mut self.layout.families;
        if families.len() >= FAMILIES_MAX && find(families, &members).is_none() {
            members.retain(|(place, _)| *place < own_count);
            self.indexes.truncate(known_count);
            self.places.retain(|_, place| *place < known_count);
        }
        let family = find(families, &members).unwrap_or(families.len());
        let (places, indexes): (Vec<_>, Vec<_>) = members.into_iter().unzip();
        if family == families.len() {
            let indexes = places.iter().map(|place| self.indexes[*place].clone()).collect();
            let table = Table { indexes, ..Table::clone(self.root) }.into();
            families.push(Family { table, places, size: 0 });
        }
        families[family].size += 1;

        let layout = &mut self.layout;
        for index in &table.indexes {
            layout.indexed_from = layout.indexed_from.max(match index.valid_from {
                ValidFrom::Always => 0,
                ValidFrom::Commit => u64::MAX,
                ValidFrom::Timestamp(at) => at,
            });
        }
        layout.has_triggers |= !table.triggers.is_empty();
        layout.calls_routines |= table.stored_sql().any(|sql| !sql.routines.is_empty());
        layout.by_oid.insert(table.oid, layout.leaves.len());
        layout.by_storage.insert(table.storage, layout.leaves.len());
        let columns = ColumnMap::new(table, self.root);
        layout.leaves.push(Leaf { table: table.clone(), columns, family, indexes, top });
    }

    /// Moves an index of a table to the root's columns, and returns its place in the model.
    fn intern(&mut self, table: &Table, mut index: Index) -> usize {
        work::spend(64);
        let columns = ColumnMap::new(table, self.root);
        let root_id = |id: ColumnId| self.root.columns[columns.in_root(table.position_of(id))].id;
        let mut texts = Vec::from_iter(&mut index.predicate);
        for part in &mut index.columns {
            match &mut part.source {
                KeySource::Column(position) => *position = columns.in_root(*position),
                KeySource::Expression(expression) => texts.push(&mut expression.sql),
            }
        }
        for sql in texts {
            sql.row.iter_mut().for_each(|column| column.id = root_id(column.id));
            sql.row.sort_by_key(|column| column.id);
        }
        index.included.iter_mut().for_each(|position| *position = columns.in_root(*position));
        index.reads.iter_mut().for_each(|id| *id = root_id(*id));

        // All that decides how a plan can use the index.
        let Index { kind, deferral, method, columns, included, predicate, is_readable, .. } =
            &index;
        let signature =
            format!("{:?}", (kind, deferral, method, columns, included, predicate, is_readable));
        let place = *self.places.entry(signature).or_insert(self.indexes.len());
        if place == self.indexes.len() {
            self.indexes.push(index);
        }
        place
    }
}
