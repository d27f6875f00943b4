//! Reads tables and sequences.

use std::cmp::Ordering;
use std::ops::Bound;

use quorate_sql_plan::expr::Vars;
use quorate_sql_plan::tree::{Access, KeyBound, KeyMatch, KeyRange, Scan};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{self as schema, KeySpan, Pending, Reads, RowPage, Sequence};
use quorate_sql_types::{Result, Value};

use super::{Pull, ready, term_search};
use crate::program;
use crate::run::Run;

#[derive(Default)]
pub(super) struct Scanning {
    cursor: Option<schema::Cursor>,
    /// The cursor holds the reservation for these rows.
    page: RowPage,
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

    fn advance(&mut self, scan: &Scan, run: &mut Run<'_>) -> bool {
        run.state.is_scanned_row_exact = self.page.is_exact;
        let Some(row) = self.page.take_row() else { return false };
        match &scan.aggregate {
            None => {
                let places = run.state.row.slice(scan.vars);
                row.for_each(|(position, value)| places[position] = value);
            }
            Some(partial) => {
                partial.vars().zip(row).for_each(|(var, (_, value))| run.state.row.set(var, value));
            }
        }
        true
    }

    async fn fetch(&mut self, scan: &Scan, pull: Pull<'_>, run: &mut Run<'_>) -> Result<bool> {
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            none => none.insert(open(scan, pull, run).await?),
        };
        self.page = RowPage::default();
        self.page = run.storage.next_page(cursor).await?.unwrap_or_default();
        Ok(self.advance(scan, run))
    }
}

async fn open(scan: &Scan, pull: Pull<'_>, run: &mut Run<'_>) -> Result<schema::Cursor> {
    let mut spans = Vec::new();
    if scan.access == Access::Lookup {
        spans =
            run.state.lookups.remove(&scan.vars.last()).expect("the lookup has prepared its keys");
    } else {
        add_spans(scan, &mut spans, run).await?;
    }
    let pushed = program::compile(scan, run)?;
    run.storage.scan(schema::Scan {
        table: &scan.table,
        index: scan.index,
        spans: &spans,
        skips_first_column: scan.skips(),
        direction: scan.direction,
        columns: &scan.columns,
        with_handles: pull.node.output.contains(&scan.vars.last()),
        derives_handles: scan.derives_handles,
        offset: scan.offset,
        limit: pull.demand.at_most(),
        expected: pull.demand.likely(),
        pushed: pushed.as_ref(),
        reads: if scan.access == Access::Only { Reads::Only } else { Reads::Several },
    })
}

/// Evaluates the scan's ranges for the current outer row.
pub(super) async fn add_spans(
    scan: &Scan,
    spans: &mut Vec<KeySpan>,
    run: &mut Run<'_>,
) -> Result<()> {
    let mut memory = Reservation::default();
    for KeyRange { prefix, bounds, searches } in &scan.ranges {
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

/// Reads the one row of a primary key.
pub(super) async fn point(scan: &Scan, run: &mut Run<'_>) -> Result<bool> {
    let mut key = Vec::with_capacity(scan.ranges[0].prefix.len());
    for part in &scan.ranges[0].prefix {
        let KeyMatch::Equal(expr) = part else {
            unreachable!("a point has one value for each column")
        };
        key.push(run.value(expr).await?);
    }
    let row = match scan.access {
        _ if key.iter().any(Value::is_null) => None,
        Access::LockOne(locking) => run.storage.lock_one(&scan.table, &key, locking).await?,
        _ => run.storage.get(&scan.table, &key, &scan.columns).await?,
    };
    Ok(row.map(|row| run.state.row.load(scan.vars, row)).is_some())
}

pub(super) async fn sequence(vars: Vars, sequence: &Sequence, run: &mut Run<'_>) -> Result<bool> {
    let row = run.storage.sequence_row(sequence.oid).await?;
    run.state.row.load(vars, row);
    Ok(true)
}
