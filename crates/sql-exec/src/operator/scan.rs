//! Reads tables and sequences.

use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use quorate_sql_plan::expr::Vars;
use quorate_sql_plan::tree::{Access, Consumer, KeyBound, KeyMatch, KeyRange, Scan};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{
    self as schema, ColumnMap, KeySpan, Pending, Reads, Row, RowPage, Sequence, Surplus, Table,
};
use quorate_sql_types::{Result, Value};

use super::large;
use super::partition_scan::{self, LeafScans, WantedKeys};
use super::{Cursor, Demand, Pull, nearest, ready, term_search};
use crate::program;
use crate::run::Run;

/// The stored table that a scan reads: its own, or a partition.
#[derive(Clone, Copy)]
pub(super) struct ScannedTable<'a> {
    pub(super) table: &'a Arc<Table>,
    pub(super) index: Option<usize>,
    pub(super) columns: &'a ColumnMap,
}

impl<'a> ScannedTable<'a> {
    pub(super) fn of(scan: &'a Scan) -> Self {
        static SAME: ColumnMap = ColumnMap::IDENTITY;
        Self { table: &scan.table, index: scan.index, columns: &SAME }
    }
}

pub(super) fn next<'a>(
    cursor: &'a mut Cursor,
    scan: &'a Scan,
    pull: Pull<'a>,
    run: &'a mut Run<'_>,
) -> Pending<'a, bool> {
    let is_point = matches!(scan.access, Access::Get | Access::LockOne(_));
    match scan.partitions {
        _ if is_point && !cursor.start() => ready(false),
        None if is_point => Box::pin(point(scan, ScannedTable::of(scan), run)),
        None => Scanning::next(cursor.state(), scan, pull, run),
        Some(_) if is_point => Box::pin(partition_scan::point(scan, pull, run)),
        Some(_) => LeafScans::next(cursor.state(), scan, pull, run),
    }
}

#[derive(Default)]
pub(super) struct Scanning {
    columns: ColumnMap,
    cursor: Option<schema::Cursor>,
    /// The cursor holds the reservation for these rows.
    pub(super) page: RowPage,
    has_last_page: bool,
}

impl Scanning {
    pub(super) fn next<'a>(
        &'a mut self,
        scan: &'a Scan,
        pull: Pull<'a>,
        run: &'a mut Run<'_>,
    ) -> Pending<'a, bool> {
        if self.advance(scan, run) { ready(true) } else { Box::pin(self.fetch(scan, pull, run)) }
    }

    pub(super) fn advance(&mut self, scan: &Scan, run: &mut Run<'_>) -> bool {
        run.state.is_scanned_row_exact = self.page.is_exact;
        let Some(row) = self.page.take_row() else { return false };
        match &scan.aggregate {
            None => {
                let places = run.state.row.slice(scan.vars);
                row.for_each(|(position, value)| places[self.columns.in_root(position)] = value);
            }
            Some(partial) => {
                partial.vars().zip(row).for_each(|(var, (_, value))| run.state.row.set(var, value));
            }
        }
        true
    }

    async fn fetch(&mut self, scan: &Scan, pull: Pull<'_>, run: &mut Run<'_>) -> Result<bool> {
        if self.has_last_page {
            return Ok(false);
        }
        if !self.is_open() {
            let keys = wanted_keys(scan, run).await?;
            if let (Access::BeforeWrite(mode), []) = (scan.access, &scan.filter[..]) {
                let all = schema::Scan::all(&scan.table, &[]);
                let listed = schema::Scan { index: scan.index, spans: &keys.spans, ..all };
                if let Some(page) = run.storage.scan_locking(listed, mode).await? {
                    (self.page, self.has_last_page) = (page, true);
                    return Ok(self.advance(scan, run));
                }
            }
            *self = Self::open(scan, ScannedTable::of(scan), &keys.spans, keys.query(), pull, run)?;
        }
        let cursor = self.cursor.as_mut().expect("the scan is open");
        self.page = RowPage::default();
        self.page = run.storage.next_page(cursor).await?.unwrap_or_default();
        Ok(self.advance(scan, run))
    }

    pub(super) fn is_open(&self) -> bool {
        self.cursor.is_some()
    }

    pub(super) fn open(
        scan: &Scan,
        source @ ScannedTable { table, index, columns }: ScannedTable<'_>,
        spans: &[KeySpan],
        query: Option<&Value>,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<Self> {
        let pushed = program::compile(scan, columns, run)?;
        let nearest = query.map(|query| nearest::ranking(scan, source, query, pull.demand, run));
        let nearest = nearest.transpose()?;
        let precedes_write = matches!(scan.access, Access::BeforeWrite(_));
        // The lock returns the whole row, so an entry of an index needs no fetch.
        let needs_only_handles = precedes_write && scan.filter.is_empty();
        let positions = if needs_only_handles { &[] } else { &scan.columns[..] };
        let is_only = precedes_write || scan.access == Access::Only;
        let cursor = run.storage.scan(schema::Scan {
            table,
            index,
            spans,
            skips_first_column: scan.skips(),
            direction: scan.direction,
            columns: &columns.leaf_positions(positions),
            with_handles: pull.node.output.contains(&scan.vars.last()),
            derives_handles: scan.derives_handles || needs_only_handles,
            offset: scan.offset,
            limit: pull.demand.at_most(),
            expected: pull.demand.likely(),
            pushed: pushed.as_ref(),
            surplus: surplus(scan, columns, pull.demand).as_ref(),
            nearest: nearest.as_ref(),
            reads: if is_only { Reads::Only } else { Reads::Several },
        })?;
        Ok(Self { cursor: Some(cursor), columns: columns.clone(), ..Self::default() })
    }
}

fn surplus(scan: &Scan, columns: &ColumnMap, demand: Demand) -> Option<Surplus> {
    match (scan.consumer.as_ref()?, demand) {
        (Consumer::Distinct(positions), _) => {
            Some(Surplus::Duplicates(positions.iter().map(|root| columns.in_leaf(*root)).collect()))
        }
        (Consumer::Sort(keys), Demand::FirstSorted(count)) => {
            let mut keys = keys.clone();
            keys.iter_mut().for_each(|key| key.position = columns.in_leaf(key.position));
            Some(Surplus::BeyondFirst { count, keys })
        }
        (Consumer::Sort(_), _) => None,
    }
}

pub(super) async fn wanted_keys(scan: &Scan, run: &mut Run<'_>) -> Result<WantedKeys> {
    if scan.access == Access::Lookup {
        return Ok(run
            .state
            .stores
            .make()
            .lookups
            .remove(&scan.lookup_id())
            .expect("the lookup has prepared its keys"));
    }
    let mut keys = WantedKeys::default();
    keys.add(scan, run).await.map(|()| keys)
}

/// Evaluates ranges for the current outer row.
pub(super) async fn add_spans(
    scan: &Scan,
    ranges: &[KeyRange],
    spans: &mut Vec<KeySpan>,
    run: &mut Run<'_>,
) -> Result<()> {
    let mut memory = Reservation::default();
    for KeyRange { prefix, bounds, searches } in ranges {
        run.pace().await;
        if !searches.is_empty() {
            let terms = Box::pin(term_search::span(scan, searches, run)).await?;
            memory.grow(terms.search.memory_size(), run.host.share())?;
            spans.push(KeySpan { search: Some(terms.into()), ..KeySpan::default() });
            continue;
        }
        let Some(span) = bounded_span(bounds, run).await? else { continue };
        let first = spans.len();
        spans.push(span);
        for part in prefix {
            let value = match part {
                KeyMatch::Equal(expr) | KeyMatch::AnyOf(expr) => run.value(expr).await?,
                KeyMatch::Null => Value::Null,
                // The storage supplies the values of that column.
                KeyMatch::Skip => continue,
            };
            match (part, &value) {
                (KeyMatch::Equal(_) | KeyMatch::AnyOf(_), Value::Null) => spans.truncate(first),
                (KeyMatch::AnyOf(_), Value::Array(array)) => {
                    for span in spans.split_off(first) {
                        for element in array.elements() {
                            if !element.is_null() {
                                let prefix = [&span.prefix, std::slice::from_ref(element)].concat();
                                memory.grow(
                                    size_of::<KeySpan>() + row_size(&prefix),
                                    run.host.share(),
                                )?;
                                spans.push(KeySpan {
                                    prefix,
                                    range: span.range.clone(),
                                    search: None,
                                });
                            }
                            run.pace().await;
                        }
                    }
                }
                _ => spans[first..].iter_mut().for_each(|span| span.prefix.push(value.clone())),
            }
        }
    }
    Ok(())
}

/// A span with the tightest of the bounds, or `None` if one of them is NULL.
async fn bounded_span(bounds: &[KeyBound], run: &mut Run<'_>) -> Result<Option<KeySpan>> {
    let (mut lower, mut upper) = (Bound::Unbounded, Bound::Unbounded);
    for bound in bounds {
        let (end, inwards, expr) = match bound {
            KeyBound::Above(expr) | KeyBound::AtLeast(expr) => {
                (&mut lower, Ordering::Greater, expr)
            }
            KeyBound::Below(expr) | KeyBound::AtMost(expr) => (&mut upper, Ordering::Less, expr),
            KeyBound::NotNull => continue,
        };
        let value = run.value(expr).await?;
        let is_tighter = match &*end {
            _ if value.is_null() => return Ok(None),
            Bound::Unbounded => true,
            Bound::Included(old) => value.cmp(old) != inwards.reverse(),
            Bound::Excluded(old) => value.cmp(old) == inwards,
        };
        if is_tighter {
            let is_strict = matches!(bound, KeyBound::Above(_) | KeyBound::Below(_));
            *end = if is_strict { Bound::Excluded(value) } else { Bound::Included(value) };
        }
    }
    Ok(Some(KeySpan {
        prefix: Vec::new(),
        range: (!bounds.is_empty()).then_some((lower, upper)),
        search: None,
    }))
}

/// The values of a scan with one key. `None` if one is NULL, so that no row matches.
pub(super) async fn key_of_point(scan: &Scan, run: &mut Run<'_>) -> Result<Option<Row>> {
    let mut key = Vec::with_capacity(scan.ranges[0].prefix.len());
    for part in &scan.ranges[0].prefix {
        let KeyMatch::Equal(expr) = part else {
            unreachable!("a point has one value for each column")
        };
        key.push(run.value(expr).await?);
    }
    Ok(Some(key).filter(|key| !key.iter().any(Value::is_null)))
}

/// Reads the one row of a primary key.
pub(super) async fn point(
    scan: &Scan,
    source: ScannedTable<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    let Some(key) = key_of_point(scan, run).await? else { return Ok(false) };
    let row = match scan.access {
        Access::LockOne(locking) => run.storage.lock_one(source.table, &key, locking).await?,
        _ => {
            run.storage
                .get(source.table, &key, &source.columns.leaf_positions(&scan.columns))
                .await?
        }
    };
    let Some(row) = row else { return Ok(false) };
    run.state.row.load(scan.vars, source.columns.root_row(row));
    if large::has_unread(scan.vars, run) {
        Box::pin(large::read_for_plan(scan.vars, run)).await?;
    }
    Ok(true)
}

pub(super) async fn sequence(vars: Vars, sequence: &Sequence, run: &mut Run<'_>) -> Result<bool> {
    let row = run.storage.sequence_row(sequence.oid).await?;
    run.state.row.load(vars, row);
    Ok(true)
}
