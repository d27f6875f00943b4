//! Runs a scan on the leaves of a partitioned table: in turn, or merged by their order.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use quorate_sql_plan::tree::{Access, PartitionScan, Scan};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{
    self as schema, Index, KeySpan, Leaf, PartitionLayout, Pending, Row, Table, TableLock,
    compare_values,
};
use quorate_sql_types::{Result, SqlError, SqlState, Value};

use super::order::key_values;
use super::scan::{self, ScannedTable, Scanning};
use super::{Pull, ready};
use crate::run::Run;

/// The keys that a scan will read, for one outer row or for a batch.
#[derive(Clone, Default)]
pub(crate) struct WantedKeys {
    /// Those for a plain table, or for each of `leaves`.
    pub(super) spans: Vec<KeySpan>,
    leaves: BTreeSet<usize>,
    /// Keys that only one leaf can have.
    by_leaf: BTreeMap<usize, Vec<KeySpan>>,
    /// The vector of a search for the nearest rows.
    query: Option<Box<Value>>,
}

impl WantedKeys {
    /// Adds the keys for the current outer row.
    pub(super) async fn add(&mut self, scan: &Scan, run: &mut Run<'_>) -> Result<()> {
        if let Some(nearest) = &scan.nearest {
            self.query = Some(Box::pin(run.value(&nearest.query)).await?.into());
        }
        let mut spans = &mut self.spans;
        if scan.partitions.is_some() {
            match Box::pin(prune(scan, run)).await?[..] {
                [] => return Ok(()),
                [only] => spans = self.by_leaf.entry(only).or_default(),
                ref several => self.leaves.extend(several),
            }
        }
        scan::add_spans(scan, &scan.ranges, spans, run).await
    }

    pub(super) fn query(&self) -> Option<&Value> {
        self.query.as_deref()
    }

    fn take_for(&mut self, leaf: usize) -> Vec<KeySpan> {
        let mut spans = self.by_leaf.remove(&leaf).unwrap_or_default();
        if self.leaves.contains(&leaf) {
            spans.extend_from_slice(&self.spans);
        }
        spans
    }
}

async fn prune(scan: &Scan, run: &mut Run<'_>) -> Result<Vec<usize>> {
    let partitions = partitions_of(scan);
    let mut spans = vec![Vec::new(); partitions.filters.len()];
    for (filter, spans) in partitions.filters.iter().zip(&mut spans) {
        scan::add_spans(scan, &filter.ranges, spans, run).await?;
    }
    let mut leaves = partitions.leaves_within(&spans);
    run.state.steps += leaves.len();
    if leaves.is_empty() {
        Box::pin(confirm_absence(&partitions.layout, run)).await?;
    }
    leaves.retain(|place| partitions.has_leaf(*place));
    Ok(leaves)
}

/// A node that is cut off may have missed a new partition, and only a range would refuse that node. So a
/// statement that finds no leaf reads the parent's empty storage.
pub(super) async fn confirm_absence(layout: &PartitionLayout, run: &mut Run<'_>) -> Result<()> {
    if !std::mem::replace(&mut run.state.has_confirmed_absence, true) {
        let mut cursor = run.storage.scan(schema::Scan::all(&layout.root().table, &[]))?;
        run.storage.next_page(&mut cursor).await?;
    }
    Ok(())
}

/// Locks a leaf, and returns its present descriptor. DDL on a leaf does not wait for its parent's users.
pub(super) async fn open_leaf(
    leaf: &Leaf,
    mode: TableLock,
    run: &mut Run<'_>,
) -> Result<Arc<Table>> {
    let table = run.storage.open_partition(leaf.table.oid, mode).await?;
    // The plan finds `tableoid` by the storage.
    if table.storage != leaf.table.storage && run.plan.reads_system_columns {
        return Err(outdated_plan(&table));
    }
    run.state.leaves_are_replaced |= table.storage != leaf.table.storage;
    Ok(table)
}

fn outdated_plan(leaf: &Table) -> SqlError {
    let message = "could not serialize access due to concurrent DDL";
    SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
        .with_detail(format!("Partition \"{}\" has changed since the statement began.", leaf.name))
}

/// A locked leaf that the scan has not finished.
struct LeafScan {
    place: usize,
    table: Arc<Table>,
    index: Option<usize>,
    scanning: Scanning,
    /// In a merge: the keys of its current row, and then the scan's variables.
    head: Row,
}

impl LeafScan {
    async fn new(
        scan: &Scan,
        partitions: &PartitionScan,
        place: usize,
        run: &mut Run<'_>,
    ) -> Result<Self> {
        let leaf = &partitions.layout.leaves[place];
        let mode = match scan.access {
            Access::LockOne(locking) => locking.table_lock(),
            _ => TableLock::AccessShare,
        };
        let mut table = open_leaf(leaf, mode, run).await?;
        let find = |oid| table.indexes.iter().position(|own| own.oid == oid && own.is_readable);
        let index = match scan.index.map(|place| leaf.indexes.get(place)) {
            None => None,
            // The primary key decides the order and the columns of every index.
            Some(Some(_))
                if scan.table.primary_key().is_some() && find(leaf.indexes[0]).is_none() =>
            {
                return Err(outdated_plan(&table));
            }
            Some(Some(oid)) => Some(find(*oid).ok_or_else(|| outdated_plan(&table))?),
            Some(None) => {
                Arc::make_mut(&mut table).indexes.push(Index::on_ctid());
                Some(table.indexes.len() - 1)
            }
        };
        Ok(Self { place, table, index, scanning: Scanning::default(), head: Row::new() })
    }

    fn source<'a>(&'a self, partitions: &'a PartitionScan) -> ScannedTable<'a> {
        let columns = &partitions.layout.leaves[self.place].columns;
        ScannedTable { table: &self.table, index: self.index, columns }
    }
}

/// Reads one primary key in the only leaf that can have it.
pub(super) async fn point(scan: &Scan, pull: Pull<'_>, run: &mut Run<'_>) -> Result<bool> {
    let partitions = partitions_of(scan);
    let Some(place) = prune(scan, run).await?.pop() else { return Ok(false) };
    let leaf = LeafScan::new(scan, partitions, place, run).await?;
    count_leaf(pull, run);
    scan::point(scan, leaf.source(partitions), run).await
}

fn partitions_of(scan: &Scan) -> &PartitionScan {
    scan.partitions.as_ref().expect("the table is partitioned")
}

fn count_leaf(pull: Pull<'_>, run: &mut Run<'_>) {
    if let Some(measured) = run.state.measured.get_mut(pull.node.id) {
        measured.partitions_read += 1;
    }
}

#[derive(Default)]
pub(super) struct LeafScans {
    /// `None` before the first row.
    keys: Option<WantedKeys>,
    /// The last one yields the next row. In a merge, they are sorted by their heads.
    leaves: Vec<LeafScan>,
    merges: bool,
    memory: Reservation,
}

impl LeafScans {
    pub(super) fn next<'a>(
        &'a mut self,
        scan: &'a Scan,
        pull: Pull<'a>,
        run: &'a mut Run<'_>,
    ) -> Pending<'a, bool> {
        let current = self.leaves.last_mut().filter(|_| !self.merges);
        if current.is_some_and(|leaf| leaf.scanning.advance(scan, run)) {
            return ready(true);
        }
        Box::pin(self.fetch(scan, pull, run))
    }

    async fn fetch(&mut self, scan: &Scan, pull: Pull<'_>, run: &mut Run<'_>) -> Result<bool> {
        let is_first = self.keys.is_none();
        if is_first {
            Box::pin(self.start(scan, run)).await?;
        }
        if self.merges {
            // At first all leaves need a head, and later only the leaf that has given up its own.
            let first = if is_first { 0 } else { self.leaves.len() - 1 };
            for leaf in self.leaves.split_off(first) {
                self.enqueue(leaf, scan, pull, run).await?;
            }
            let Some(leaf) = self.leaves.last_mut() else { return Ok(false) };
            self.memory.resize(self.memory.bytes() - row_size(&leaf.head), run.host.share())?;
            let values = take(&mut leaf.head).into_iter().skip(partitions_of(scan).order.len());
            run.state.row.load(scan.vars, values);
            return Ok(true);
        }
        while let Some(mut leaf) = self.leaves.pop() {
            if self.read(&mut leaf, scan, pull, run).await? {
                self.leaves.push(leaf);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Locks all leaves before it reads any, so that the snapshot usually follows each wait for DDL.
    async fn start(&mut self, scan: &Scan, run: &mut Run<'_>) -> Result<()> {
        let (partitions, keys) = (partitions_of(scan), scan::wanted_keys(scan, run).await?);
        let places = BTreeSet::from_iter(keys.leaves.iter().chain(keys.by_leaf.keys()).copied());
        self.keys = Some(keys);
        self.memory.grow(places.len() * size_of::<LeafScan>(), run.host.share())?;
        for place in places {
            self.leaves.push(LeafScan::new(scan, partitions, place, run).await?);
            run.pace().await;
        }
        let layout = &*partitions.layout;
        let is_in_sequence = |pair: &[LeafScan]| {
            let [earlier, later] = [0, 1].map(|side| layout.leaves[pair[side].place].top);
            partitions.follows_bounds()
                && earlier != later
                && Some(later) != layout.root().partitions.default
        };
        self.merges = !partitions.order.is_empty() && !self.leaves.windows(2).all(is_in_sequence);
        if !partitions.order.first().is_some_and(|key| key.order.descending) {
            self.leaves.reverse();
        }
        Ok(())
    }

    /// Sets the variables of one leaf's next row.
    async fn read(
        &mut self,
        leaf: &mut LeafScan,
        scan: &Scan,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        if !leaf.scanning.is_open() {
            let keys = self.keys.get_or_insert_default();
            let (spans, source) = (keys.take_for(leaf.place), leaf.source(partitions_of(scan)));
            leaf.scanning = Scanning::open(scan, source, &spans, keys.query(), pull, run)?;
            count_leaf(pull, run);
            run.pace().await;
        }
        leaf.scanning.next(scan, pull, run).await
    }

    /// Gives a leaf its next head, and its place in the merge.
    async fn enqueue(
        &mut self,
        mut leaf: LeafScan,
        scan: &Scan,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<()> {
        if !self.read(&mut leaf, scan, pull, run).await? {
            return Ok(());
        }
        let PartitionScan { order, order_values, .. } = partitions_of(scan);
        run.define(order_values).await?;
        leaf.head = key_values(order, &run.state.row)?;
        leaf.head.extend_from_slice(run.state.row.slice(scan.vars));
        self.memory.grow(row_size(&leaf.head), run.host.share())?;
        let follows = |other: &LeafScan| {
            let pairs = order.iter().zip(other.head.iter().zip(&leaf.head));
            let mut orders =
                pairs.map(|(key, (left, right))| compare_values(key.order, left, right));
            orders.find(|order| order.is_ne()).unwrap_or(other.place.cmp(&leaf.place)).is_gt()
        };
        self.leaves.insert(self.leaves.partition_point(follows), leaf);
        Ok(())
    }
}
