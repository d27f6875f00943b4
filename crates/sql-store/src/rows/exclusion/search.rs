//! Finds the entries that conflict with some rows.
//!
//! The first other entry in the span of a [`Probe`] decides. For `=` and `-|-`, each entry there conflicts.
//! For `&&`, the span has the ranges that end after the row's start, ordered by their ends. So a row
//! costs one seek, however many ranges its group has.
//!
//! A later entry z could overlap the row x although the first entry y does not. But then z covers y, and
//! one of these two is new, since committed entries are disjoint. If z is new, its own first entry
//! ends within z, and so overlaps it. If y is new, the same argument applies to y, which ends later than x.
//! So **a search for all new entries finds a conflict if there is any.**
//!
//! The probes run in key order, and one page of entries serves as many of them as it reaches.

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::{self as txn, ScanOptions, Snapshot};
use quorate_sql_schema::{Index, IndexMethod, Row};
use quorate_sql_types::{Result, SqlError, Value, work};

use crate::errors::Attempt;
use crate::format::exclusion::{ExclusionKey, Probe};
use crate::format::keys;
use crate::format::row::Projection;
use crate::rows::edits::check_key;
use crate::rows::{Indexer, RowAccess};

/// A probe needs the row's own entry, and one more.
const ENTRIES_PER_PROBE: usize = 2;
const PAGE_PROBES_MAX: usize = 1024;

/// A row that may be in conflict.
pub(crate) struct Candidate {
    /// Those of the index's key.
    pub(super) values: Row,
    pub(super) key: ExclusionKey,
    /// None for a row that is not stored yet.
    pub(super) entries: Vec<Bytes>,
}

impl Candidate {
    fn new(index: &Index, values: Row, row_key: Option<&[u8]>) -> Option<Self> {
        let key = ExclusionKey::of(index, &values)?;
        let entries = row_key.into_iter().flat_map(|row_key| key.entries(row_key)).collect();
        Some(Self { values, key, entries })
    }

    pub(super) fn of_event(index: &Index, mut row: Row) -> Result<Option<Self>> {
        let Some(Value::Bytea(row_key)) = row.pop() else { return Err(SqlError::corrupt("event")) };
        Ok(Self::new(index, row, Some(&row_key)))
    }

    pub(super) fn of_proposed(indexer: &Indexer<'_>, row: &[Value]) -> Result<Option<Self>> {
        let own = indexer.values(row)?.and_then(|values| Self::new(indexer.index, values, None));
        let mut claims = own.iter().flat_map(|own| &own.key.claims);
        claims.try_for_each(|claim| check_key(indexer.index, claim))?;
        Ok(own)
    }

    /// For a caller that searches with all rows of the table, which may be in any conflicts.
    pub(crate) fn of_stored(
        indexer: &Indexer<'_>,
        row: &[Value],
        row_key: &[u8],
    ) -> Result<Option<Self>> {
        let values = indexer.values(row)?;
        let mut own = values.and_then(|values| Self::new(indexer.index, values, Some(row_key)));
        own.iter_mut().flat_map(|own| &mut own.key.probes).for_each(Probe::shorten);
        Ok(own)
    }
}

/// A stored row that conflicts with a candidate.
pub(crate) struct Violation {
    /// The candidate's place.
    pub(crate) candidate: usize,
    pub(super) entry: txn::Row,
    pub(super) row_key: Bytes,
    /// It has the index's inputs, and the primary key.
    pub(crate) row: Row,
    /// Those of the index's key.
    pub(super) values: Row,
}

pub(crate) struct ConflictSearch<'a> {
    access: &'a mut RowAccess,
    indexer: &'a Indexer<'a>,
    /// All reads show the moment of this cursor.
    moment: txn::Cursor,
    page: Page,
}

#[derive(Default)]
struct Page {
    entries: Vec<txn::Row>,
    /// No further entry before this key is in the span of a remaining probe.
    end: Bytes,
    /// The probes that it has served.
    served: usize,
}

impl<'a> ConflictSearch<'a> {
    /// At a new timestamp, with all own writes.
    pub(super) fn newest(access: &'a mut RowAccess, indexer: &'a Indexer<'a>) -> Attempt<Self> {
        let moment = access.inner.open(Vec::new(), ScanOptions::default(), Snapshot::Newest)?;
        Ok(Self::at(moment, access, indexer))
    }

    pub(crate) fn at(
        moment: txn::Cursor,
        access: &'a mut RowAccess,
        indexer: &'a Indexer<'a>,
    ) -> Self {
        Self { access, indexer, moment, page: Page::default() }
    }

    pub(super) async fn first(&mut self, candidates: &[Candidate]) -> Attempt<Option<Violation>> {
        Ok(self.find(candidates, 1).await?.pop())
    }

    /// Ends after this many violations.
    pub(crate) async fn find(
        &mut self,
        candidates: &[Candidate],
        count_max: usize,
    ) -> Attempt<Vec<Violation>> {
        let mut probes = Vec::new();
        for (place, candidate) in candidates.iter().enumerate() {
            probes.extend(candidate.key.probes.iter().map(|probe| (probe, place)));
        }
        work::spend(4 * probes.len());
        // Of rows with equal keys, the later one is in the wrong.
        probes.sort_by_key(|(probe, place)| {
            std::cmp::Reverse((&probe.span.start, usize::MAX - place))
        });
        self.page = Page { served: PAGE_PROBES_MAX, ..Page::default() };
        let mut violations = Vec::new();
        while violations.len() < count_max
            && let Some((probe, place)) = probes.pop()
        {
            let candidate = &candidates[place];
            let mut rest = probe.span.clone();
            while let Some(entry) = self.next_entry(&mut rest, &probes).await? {
                if candidate.entries.contains(&entry.key) {
                    continue;
                }
                if !probe.finds(&entry.key) {
                    break;
                }
                if let Some(violation) = self.examine(candidates, place, entry).await? {
                    violations.push(violation);
                    break;
                }
            }
            self.page.served += 1;
        }
        Ok(violations)
    }

    /// Takes the first entry of a span. `later` has the remaining probes, descending.
    async fn next_entry(
        &mut self,
        rest: &mut Span,
        later: &[(&Probe, usize)],
    ) -> Attempt<Option<txn::Row>> {
        while !rest.is_empty() {
            let Page { entries, end, .. } = &self.page;
            if let Some(entry) = entries.get(entries.partition_point(|own| own.key < rest.start)) {
                rest.start = Span::of_key(&entry.key).end;
                return Ok((entry.key < rest.end).then(|| entry.clone()));
            }
            rest.start = rest.start.clone().max(end.clone());
            if !rest.is_empty() {
                self.read_page(rest, later).await?;
            }
        }
        Ok(None)
    }

    async fn read_page(&mut self, rest: &Span, later: &[(&Probe, usize)]) -> Attempt {
        // The next probe can begin before this place. It keeps the entries from its start on.
        let needed = later.last().map_or(&rest.start, |(probe, _)| &probe.span.start);
        self.page.entries.retain(|entry| entry.key >= *needed);
        // Where probes are far apart, a long page would serve only its first one.
        let count = (4 * self.page.served).clamp(1, PAGE_PROBES_MAX).min(1 + later.len());
        let mut spans = vec![rest.clone()];
        for (probe, _) in later.iter().rev().take(count - 1) {
            match spans.last_mut() {
                Some(last) if probe.span.start <= last.end => {
                    last.end = last.end.clone().max(probe.span.end.clone());
                }
                _ => spans.push(probe.span.clone()),
            }
        }
        let (limit, end) = (count * ENTRIES_PER_PROBE, spans[spans.len() - 1].end.clone());
        let entries = self.read(spans, limit).await?;
        self.page.end = entries.get(limit - 1).map_or(end, |last| Span::of_key(&last.key).end);
        self.page.entries.extend(entries);
        self.page.served = 0;
        Ok(())
    }

    /// `None` if the entry's row is not in conflict after all: two keys can have one hash.
    async fn examine(
        &mut self,
        candidates: &[Candidate],
        place: usize,
        entry: txn::Row,
    ) -> Attempt<Option<Violation>> {
        let (Indexer { table, index, .. }, candidate) = (self.indexer, &candidates[place]);
        let columns = candidate.key.row_in(index, &entry.key);
        let span = keys::row_span(table, columns.ok_or_else(|| SqlError::corrupt("index entry"))?);
        // An entry without its row is damage, which `sql check` reports. It violates nothing.
        let Some(stored) = self.read(vec![span], 1).await?.pop() else { return Ok(None) };
        let mut row = Row::new();
        let projection = Projection::of_rows(table, self.indexer.inputs());
        self.access.read_locked(&projection, &stored, &mut row).await?;
        let is_same = |values: &Row| {
            index.method != IndexMethod::Hash
                || index.columns[0].equates(&values[0], &candidate.values[0])
        };
        let values = self.indexer.values(&row)?.filter(is_same);
        let row_key = stored.key;
        Ok(values.map(|values| Violation { candidate: place, entry, row_key, row, values }))
    }

    async fn read(&mut self, spans: Vec<Span>, limit: usize) -> Attempt<Vec<txn::Row>> {
        let options = ScanOptions { limit: Some(limit), ..ScanOptions::default() };
        let mut cursor = self.access.inner.open(spans, options, Snapshot::Newest)?;
        cursor.align_with(&self.moment);
        let mut rows = Vec::new();
        while let Some(page) = self.access.inner.next_page(&mut cursor).await? {
            rows.extend(page);
        }
        self.moment.align_with(&cursor);
        self.access.effort.rows_read += rows.len() as u64;
        Ok(rows)
    }
}
