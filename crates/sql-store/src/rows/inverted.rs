//! Finds candidate rows in an inverted index.
//!
//! The entries of a term follow the order of the rows. Each round reads a page of each term, and
//! keeps the rows of the page that reaches furthest, unless another page excludes them. So the rarest
//! term sets the pace, and the long lists of common terms are never read to their ends.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::{ScanOptions, Snapshot};
use quorate_sql_schema::{Index, KeySpan, Table};
use quorate_sql_types::Value;

use super::lock::ascending;
use crate::SqlTransaction;
use crate::errors::Attempt;
use crate::format::keys;

/// A search with more alternatives reads the table instead.
const ALTERNATIVES_MAX: usize = 1024;
/// The terms of an alternative that a search uses. The caller tests each row anyway.
const TERMS_MAX: usize = 16;
/// The entries in the pages of all alternatives together.
const PAGE_ENTRIES: usize = 1024;
/// Fetching this many rows costs about as much as a request for another page.
const FEW_ROWS: usize = 16;

pub(super) struct TermSearch {
    alternatives: Vec<Alternative>,
    page_entries: usize,
}

/// The rows that have all of some terms.
struct Alternative {
    /// The beginnings of their entries.
    terms: Vec<Vec<u8>>,
    /// The keys of candidates, ascending.
    found: VecDeque<Bytes>,
    /// The rows that no round has covered yet.
    rest: Span,
}

/// The rows with one term.
struct TermPage {
    rows: Vec<Bytes>,
    /// The page says nothing about the rows from here on.
    end: Bytes,
}

impl TermSearch {
    /// `None` if the index does not help.
    pub(super) fn new(table: &Table, index: &Index, spans: &[KeySpan]) -> Option<Self> {
        let alternative = |span: &KeySpan| {
            let mut numbers = span.prefix.iter().filter_map(Value::as_int);
            let part = u8::try_from(numbers.next()?).ok()?;
            let terms = Vec::from_iter(
                numbers
                    .take(TERMS_MAX)
                    .map(|term| keys::of_term(index, part, term.cast_unsigned())),
            );
            (!terms.is_empty()).then(|| Alternative {
                terms,
                found: VecDeque::new(),
                rest: keys::all_rows(table),
            })
        };
        if spans.len() > ALTERNATIVES_MAX {
            return None;
        }
        let page_entries = FEW_ROWS + PAGE_ENTRIES / spans.len().max(1);
        Some(Self {
            alternatives: spans.iter().map(alternative).collect::<Option<_>>()?,
            page_entries,
        })
    }
}

impl SqlTransaction {
    /// The keys of the next candidates, ascending. They may be none before the end.
    pub(super) async fn search_terms(
        &mut self,
        table: &Table,
        search: &mut TermSearch,
    ) -> Attempt<Option<Vec<Bytes>>> {
        let TermSearch { alternatives, page_entries } = search;
        alternatives.retain(|it| !it.found.is_empty() || !it.rest.is_empty());
        for alternative in alternatives.iter_mut() {
            if alternative.found.is_empty() {
                self.read_round(table, alternative, *page_entries).await?;
            }
        }
        // All alternatives have covered the rows before this border, so none of those comes again.
        let Some(border) = alternatives.iter().map(|it| it.rest.start.clone()).min() else {
            return Ok(None);
        };
        let ready = alternatives
            .iter_mut()
            .flat_map(|it| it.found.drain(..it.found.partition_point(|key| *key < border)));
        Ok(Some(ascending(ready)))
    }

    async fn read_round(
        &mut self,
        table: &Table,
        alternative: &mut Alternative,
        limit: usize,
    ) -> Attempt {
        let Alternative { terms, found, rest } = alternative;
        let mut pages = Vec::new();
        for term in terms.iter() {
            let page = self.read_term(table, term, rest, limit).await?;
            let is_rare = page.rows.len() < FEW_ROWS;
            pages.push(page);
            if is_rare {
                break;
            }
        }
        let furthest = pages.iter().max_by_key(|page| &page.end).expect("there is a term");
        let is_possible = |row: &&Bytes| {
            pages.iter().all(|page| **row >= page.end || page.rows.binary_search(row).is_ok())
        };
        found.extend(furthest.rows.iter().filter(is_possible).cloned());
        rest.start = furthest.end.clone();
        Ok(())
    }

    async fn read_term(
        &mut self,
        table: &Table,
        term: &[u8],
        among: &Span,
        limit: usize,
    ) -> Attempt<TermPage> {
        let [start, end] = [&among.start, &among.end].map(|row| keys::with_row(term.to_vec(), row));
        let options = ScanOptions { limit: Some(limit), ..ScanOptions::default() };
        let mut cursor =
            self.inner.open(vec![Span { start, end }], options, Snapshot::Statement)?;
        let mut rows = Vec::new();
        while let Some(entries) = self.inner.next_page(&mut cursor).await? {
            rows.extend(entries.iter().map(|entry| keys::row_of_term(table, &entry.key)));
        }
        self.rows_read += rows.len() as u64;
        let end = rows.get(limit - 1).map_or(among.end.clone(), |last| Span::of_key(last).end);
        Ok(TermPage { rows, end })
    }
}
