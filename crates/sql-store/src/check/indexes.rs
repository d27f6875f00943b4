//! Compares one index with the rows, in both directions.

use bytes::Bytes;
use quorate_range_txn::{self as txn, KEY_BYTES_MAX};
use quorate_sql_schema::{Index, IndexMethod, Row, Table};
use quorate_sql_types::inverted::TermClass;
use quorate_sql_types::{Result, Value, work};

use super::rows::{CheckedRow, RowCheck};
use super::{CheckedTable, Findings, PAGE, Problem};
use crate::errors::Attempt;
use crate::format::row::{Handle, Header, Projection};
use crate::format::{exclusion, keys};
use crate::rows::exclusion::{Candidate, ConflictSearch};
use crate::rows::{Indexer, RowAccess, is_about_row};

pub(super) struct IndexCheck {
    place: usize,
    /// With its schema, and quoted.
    name: String,
    /// The entries that rows have accounted for.
    matched: u64,
    stage: Stage,
}

enum Stage {
    ReadingRows,
    Counting {
        cursor: txn::Cursor,
        count: u64,
        /// The last entry of a deferrable index, whose duplicates are neighbours.
        last: Option<DecodedEntry>,
    },
    NamingStrays(txn::Cursor),
}

struct DecodedEntry {
    stored: txn::Row,
    values: Row,
}

/// What the row of an entry says about it.
enum Owner {
    /// The row needs this entry.
    Confirms(Row),
    /// The row is damaged, which has been reported.
    Damaged,
    /// No row needs it. These are the values by which the entry names a row.
    Denies(Option<Row>),
}

/// An entry that a row must have.
struct Wanted<'a> {
    key: Bytes,
    row: &'a CheckedRow,
}

/// One index at the moment of the check.
struct Comparison<'a> {
    checked: &'a CheckedTable,
    rows: &'a RowCheck,
    indexer: Indexer<'a>,
}

impl IndexCheck {
    pub(super) fn new(place: usize, name: String) -> Self {
        Self { place, name, matched: 0, stage: Stage::ReadingRows }
    }

    fn comparison<'a>(
        &self,
        checked: &'a CheckedTable,
        rows: &'a RowCheck,
        access: &RowAccess,
    ) -> Result<Comparison<'a>> {
        let CheckedTable { catalog, table, .. } = checked;
        let indexer = access.shared.programs.indexer(catalog, table, &table.indexes[self.place])?;
        Ok(Comparison { checked, rows, indexer })
    }

    /// Looks up the entries that these rows must have.
    pub(super) async fn find_entries(
        &mut self,
        batch: &[CheckedRow],
        checked: &CheckedTable,
        rows: &RowCheck,
        findings: &mut Findings,
        access: &mut RowAccess,
    ) -> Attempt {
        let comparison = &self.comparison(checked, rows, access)?;
        let mut wanted = Vec::new();
        for row in batch.iter().filter(|row| row.has(comparison.indexer.inputs())) {
            match comparison.indexer.storable_entries(&row.values, &row.key) {
                Ok(entries) => {
                    wanted.extend(entries.keys.into_iter().map(|key| Wanted { key, row }));
                }
                Err(error) if is_about_row(&error) => {
                    let values = Some(&row.values[..]);
                    findings.add(Problem::FailingExpression, &self.name, values, &error.message)?;
                }
                Err(error) => return Err(error.into()),
            }
            if wanted.len() >= PAGE.rows {
                self.look_up(std::mem::take(&mut wanted), comparison, findings, access).await?;
            }
        }
        self.look_up(wanted, comparison, findings, access).await?;
        if comparison.indexer.index.is_exclusion() {
            Box::pin(comparison.find_conflicts(batch, &self.name, findings, access)).await?;
        }
        Ok(())
    }

    async fn look_up(
        &mut self,
        wanted: Vec<Wanted<'_>>,
        comparison: &Comparison<'_>,
        findings: &mut Findings,
        access: &mut RowAccess,
    ) -> Attempt {
        for wanted in wanted.chunks(PAGE.rows) {
            let keys = Vec::from_iter(wanted.iter().map(|entry| entry.key.clone()));
            let found = access.inner.get_from(&comparison.checked.vantage, &keys).await?;
            for (Wanted { row, .. }, entry) in wanted.iter().zip(found) {
                let (problem, detail) = match entry {
                    Some(entry) if comparison.describes(&entry, row) => {
                        self.matched += 1;
                        continue;
                    }
                    Some(entry) => match comparison.owner_of(&entry, access).await? {
                        Owner::Confirms(other) => duplicate_of(&other, findings),
                        _ => (Problem::MissingEntry, "Its entry has other values.".into()),
                    },
                    None => (Problem::MissingEntry, "A search in the index misses the row.".into()),
                };
                findings.add(problem, &self.name, Some(&row.values), &detail)?;
            }
        }
        Ok(())
    }

    /// Follows all rows. Returns the length of the page, or `None` at the end.
    pub(super) async fn check_page(
        &mut self,
        checked: &CheckedTable,
        rows: &RowCheck,
        findings: &mut Findings,
        access: &mut RowAccess,
    ) -> Attempt<Option<usize>> {
        let comparison = self.comparison(checked, rows, access)?;
        let all_entries = || keys::rows_in(comparison.indexer.index.storage);
        match &mut self.stage {
            Stage::ReadingRows => {
                let cursor = checked.open(all_entries(), access)?;
                self.stage = Stage::Counting { cursor, count: 0, last: None };
            }
            Stage::Counting { cursor, count, last } => {
                if let Some(page) = access.inner.next_page(cursor).await? {
                    *count += page.len() as u64;
                    let index = comparison.indexer.index;
                    if index.deferral.is_deferrable() && !index.is_exclusion() {
                        comparison
                            .find_duplicates(&page, last, &self.name, findings, access)
                            .await?;
                    }
                    return Ok(Some(page.len()));
                } else if *count == self.matched {
                    return Ok(None);
                }
                self.stage = Stage::NamingStrays(checked.open(all_entries(), access)?);
            }
            Stage::NamingStrays(cursor) => {
                let Some(page) = access.inner.next_page(cursor).await? else {
                    return Ok(None);
                };
                for entry in &page {
                    if let Owner::Denies(row) = comparison.owner_of(entry, access).await? {
                        let detail =
                            "The index has an entry for a row that is gone, or has another key.";
                        findings.add(Problem::StrayEntry, &self.name, row.as_deref(), detail)?;
                    }
                }
                return Ok(Some(page.len()));
            }
        }
        Ok(Some(0))
    }
}

fn duplicate_of(other: &[Value], findings: &Findings) -> (Problem, String) {
    let other = findings.condition(other).unwrap_or_default();
    (Problem::DuplicateKey, format!("The row with {other} has the same key."))
}

impl Comparison<'_> {
    /// The columns in an entry. An inverted index and a vector index store none.
    fn decode(&self, entry: &txn::Row) -> Option<(Header, Row)> {
        let (Indexer { table, index, .. }, mut values) = (&self.indexer, Row::new());
        work::read(entry.value.len());
        let header = Projection::of_entries(table, index).read(&entry.value, &mut values).ok()?;
        Some((header, values))
    }

    /// Whether an entry names this row, and repeats its values.
    fn describes(&self, entry: &txn::Row, row: &CheckedRow) -> bool {
        let Indexer { table, index, .. } = self.indexer;
        if matches!(index.method, IndexMethod::Gin | IndexMethod::Vector) {
            return Header::of(&entry.value).is_ok_and(|header| header.id == row.id);
        }
        self.decode(entry).is_some_and(|(header, values)| {
            let mut covered = (0..table.columns.len()).filter(|own| table.covers(index, *own));
            header.id == row.id
                && covered.all(|position| values[position].is_identical(&row.values[position]))
        })
    }

    async fn owner_of(&self, entry: &txn::Row, access: &mut RowAccess) -> Attempt<Owner> {
        let Indexer { table, index, .. } = self.indexer;
        let Some((header, mut named)) = self.decode(entry) else { return Ok(Owner::Denies(None)) };
        let key = match index.method {
            IndexMethod::Gin => row_key_after_term(table, index, &entry.key),
            IndexMethod::Vector => {
                keys::row_and_code(&entry.key).map(|(row, _)| keys::row_span(table, row).start)
            }
            IndexMethod::Btree | IndexMethod::Hash => Some(keys::row(table, header.id, &named)),
        };
        let Some(key) = key.filter(|key| key.len() <= KEY_BYTES_MAX) else {
            return Ok(Owner::Denies(None));
        };
        let stored =
            access.inner.get_from(&self.checked.vantage, std::slice::from_ref(&key)).await?;
        let Some(stored) = stored.into_iter().flatten().next() else {
            named.push(Handle { header, key, read_at: Default::default() }.to_value());
            return Ok(Owner::Denies(Some(named)));
        };
        let row = self.rows.read(&stored, self.checked, access).await?;
        let Some(row) = row.filter(|row| row.has(self.indexer.inputs())) else {
            return Ok(Owner::Damaged);
        };
        Ok(match self.indexer.storable_entries(&row.values, &row.key) {
            Ok(entries) if entries.keys.contains(&entry.key) && self.describes(entry, &row) => {
                Owner::Confirms(row.values)
            }
            Ok(_) => Owner::Denies(Some(row.values)),
            Err(error) if is_about_row(&error) => Owner::Damaged,
            Err(error) => return Err(error.into()),
        })
    }

    /// Finds the rows that violate an exclusion constraint.
    async fn find_conflicts(
        &self,
        batch: &[CheckedRow],
        name: &str,
        findings: &mut Findings,
        access: &mut RowAccess,
    ) -> Attempt {
        let (mut rows, mut candidates) = (Vec::new(), Vec::new());
        for row in batch.iter().filter(|row| row.has(self.indexer.inputs())) {
            // A failing expression has been reported.
            if let Ok(Some(own)) = Candidate::of_stored(&self.indexer, &row.values, &row.key) {
                rows.push(row);
                candidates.push(own);
            }
        }
        let moment = self.checked.open(keys::rows_in(self.indexer.index.storage), access)?;
        let mut search = ConflictSearch::at(moment, access, &self.indexer);
        for violation in search.find(&candidates, usize::MAX).await? {
            let detail = match findings.condition(&violation.row) {
                Some(other) if self.indexer.table.primary_key().is_some() => {
                    format!("It conflicts with the row with {other}.")
                }
                _ => "It conflicts with another row.".to_owned(),
            };
            let row = &rows[violation.candidate].values;
            findings.add(Problem::DuplicateKey, name, Some(row), &detail)?;
        }
        Ok(())
    }

    /// Each entry of a deferrable index names its row, so two of them can have the same key.
    async fn find_duplicates(
        &self,
        page: &[txn::Row],
        last: &mut Option<DecodedEntry>,
        name: &str,
        findings: &mut Findings,
        access: &mut RowAccess,
    ) -> Attempt {
        let index = self.indexer.index;
        for entry in page {
            let Some((_, values)) = self.decode(entry) else { continue };
            let key = || Row::from_iter(keys::values(index, &values).cloned());
            if let Some(last) =
                last.as_ref().filter(|last| index.has_same_key(&last.values, &values))
                && keys::is_unique(index, &key())
                && let Owner::Confirms(other) = self.owner_of(&last.stored, access).await?
                && let Owner::Confirms(row) = self.owner_of(entry, access).await?
            {
                let (problem, detail) = duplicate_of(&other, findings);
                findings.add(problem, name, Some(&row), &detail)?;
            }
            *last = Some(DecodedEntry { stored: entry.clone(), values });
        }
        Ok(())
    }
}

fn row_key_after_term(table: &Table, index: &Index, entry: &[u8]) -> Option<Bytes> {
    let (part, rest) = keys::split(entry)?.1.split_first()?;
    if *part == exclusion::PART {
        return Some(keys::row_span(table, exclusion::row_after_claim(entry)?).start);
    }
    let columns = match index.columns.get(usize::from(*part))?.term_class(table) {
        // The terms of these classes are hashes.
        TermClass::Jsonb | TermClass::JsonbPath | TermClass::Array | TermClass::Pairs => {
            rest.get(size_of::<u64>()..)?
        }
        _ => keys::row_after_term(entry)?,
    };
    Some(keys::row_span(table, columns).start)
}
