//! What a check reports: each fault with its row and its remedy.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_resources::{Reservation, Share};
use quorate_sql_schema::{Catalog, Index, SystemColumn, Table};
use quorate_sql_types::{Result, Type, Value, name_types, quote_identifier, quote_literal, text};

use crate::PlainFormat;

/// The most findings of one kind for one index, constraint or column. Further ones are only counted.
const ALIKE_MAX: u64 = 1000;
/// A detail quotes at most this much of an error.
const DETAIL_BYTES_MAX: usize = 500;

/// The kinds of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// A row cannot be decoded.
    UnreadableRow,
    /// A row is stored under another key than its own.
    MisplacedRow,
    /// A value has another type than its column.
    WrongType,
    /// A column with NOT NULL has a NULL.
    ForbiddenNull,
    /// A row has a value for a column that a recovery has removed from the catalog.
    StrayValue,
    /// A large value lacks pieces.
    DamagedValue,
    /// Pieces belong to no row.
    StrayPieces,
    /// An index lacks an entry for a row, or has it with other values.
    MissingEntry,
    /// An index has an entry that no row accounts for.
    StrayEntry,
    /// An index cannot compute the key of a row.
    FailingExpression,
    /// No plan reads an index.
    UnusedIndex,
    /// Two rows have the same unique key.
    DuplicateKey,
    /// A foreign key has no parent.
    MissingParent,
    /// A row is outside the bounds of its partition.
    WrongPartition,
}

impl Problem {
    /// Its name in results. Programs can match it.
    pub fn name(self) -> &'static str {
        match self {
            Self::UnreadableRow => "unreadable row",
            Self::MisplacedRow => "misplaced row",
            Self::WrongType => "wrong type",
            Self::ForbiddenNull => "forbidden null",
            Self::StrayValue => "stray value",
            Self::DamagedValue => "damaged value",
            Self::StrayPieces => "stray pieces",
            Self::MissingEntry => "missing entry",
            Self::StrayEntry => "stray entry",
            Self::FailingExpression => "failing expression",
            Self::UnusedIndex => "unused index",
            Self::DuplicateKey => "duplicate key",
            Self::MissingParent => "missing parent",
            Self::WrongPartition => "wrong partition",
        }
    }

    /// `table` and `object` are quoted for SQL. An index has its schema.
    fn remedy(self, table: &str, object: &str, index: Option<&Index>) -> String {
        let manner = if index.is_some_and(Index::is_exclusion) { "" } else { "CONCURRENTLY " };
        let reindex = format!("REINDEX INDEX {manner}{object}");
        match self {
            Self::UnreadableRow => format!("Restore {table} from a backup."),
            Self::MisplacedRow => "Delete the row, and insert it again.".into(),
            Self::WrongType | Self::ForbiddenNull | Self::DamagedValue => format!(
                "Set the column {object} and any other wrong column in one UPDATE, or delete the row."
            ),
            Self::StrayValue => "No query shows it. To remove it, UPDATE the row: set any column to itself.".into(),
            Self::StrayPieces => {
                "They only take space. A copy of the table leaves them behind.".into()
            }
            Self::MissingEntry | Self::StrayEntry => format!(
                "Run {reindex}. If that finds a duplicate key, change or delete one of its rows first."
            ),
            Self::FailingExpression => "Repair the function, or correct or delete the row. If that \
                fails too, first drop the index, or the partitioned index to which it belongs."
                .into(),
            Self::UnusedIndex => format!("Correct the rows for which it fails, and run {reindex}."),
            Self::DuplicateKey => {
                format!("Change or delete one of the two rows. Then run {reindex}.")
            }
            Self::MissingParent => "Insert the parent, or change or delete the row.".into(),
            Self::WrongPartition => "Move the row: UPDATE it through the partitioned table, and set a \
                column of the partition key to itself. Foreign keys to this partition see a deletion."
                .into(),
        }
    }
}

/// One fault.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The table with its schema, quoted for SQL.
    pub table: String,
    /// Its kind.
    pub problem: Problem,
    /// The index, constraint or column, quoted for SQL. Otherwise the table.
    pub object: String,
    /// A condition for WHERE that selects the row, if the fault has one.
    pub row: Option<String>,
    /// What is wrong.
    pub detail: String,
    /// What to do.
    pub remedy: String,
}

/// Collects the findings for one table.
pub struct Findings {
    catalog: Arc<Catalog>,
    table: Arc<Table>,
    list: Vec<Finding>,
    counts: BTreeMap<(Problem, String), u64>,
    share: Share,
    memory: Reservation,
}

impl Findings {
    pub(super) fn new(catalog: &Arc<Catalog>, table: &Arc<Table>, share: &Share) -> Self {
        let catalog = Arc::clone(catalog);
        let table = Arc::clone(table);
        let share = share.clone();
        let (list, counts, memory) = Default::default();
        Self { catalog, table, list, counts, share, memory }
    }

    /// The name of the table or of one of its indexes, with their schema.
    pub fn qualified(&self, name: &str) -> String {
        let schema = self.catalog.schema(self.table.schema).map_or("", |schema| &schema.name);
        format!("{}.{}", quote_identifier(schema), quote_identifier(name))
    }

    /// Adds a fault of a row, which has at least its primary key and its handle.
    ///
    /// # Errors
    /// 53200.
    pub fn add(
        &mut self,
        problem: Problem,
        object: &str,
        row: Option<&[Value]>,
        detail: &str,
    ) -> Result<()> {
        let count = self.counts.entry((problem, object.to_owned())).or_default();
        *count += 1;
        if *count > ALIKE_MAX {
            return Ok(());
        }
        // The key of such a row does not lead to it.
        let row = row.and_then(|row| match problem {
            Problem::MisplacedRow => self.condition_on_ctid(row),
            _ => self.condition(row),
        });
        let finding = self.finding(problem, object, row, detail);
        let texts = [&finding.table, &finding.object, &finding.detail, &finding.remedy];
        let bytes: usize = texts.into_iter().chain(&finding.row).map(String::len).sum();
        self.memory.grow(size_of::<Finding>() + bytes, &self.share)?;
        self.list.push(finding);
        Ok(())
    }

    /// A condition for WHERE that selects this row.
    pub(super) fn condition(&self, row: &[Value]) -> Option<String> {
        let table = &self.table;
        let format = PlainFormat::new(&self.catalog);
        let test = |position: usize| {
            let column = &table.columns[position];
            let value = &row[position];
            let is_usable = !value.is_null() && value.has_type(column.ty, &*self.catalog);
            let text = is_usable.then(|| text::to_string(value, column.ty, &format).ok())??;
            let name = quote_identifier(&column.name);
            let literal = quote_literal(&text);
            // A literal beside a row is an anonymous record, which has no text form to read.
            (!column.ty.leaf().is_row()).then(|| format!("{name} = {literal}"))
        };
        let tests = table.primary_key().and_then(|key| key.positions().map(test).collect());
        tests.map(|tests: Vec<_>| tests.join(" AND ")).or_else(|| self.condition_on_ctid(row))
    }

    fn condition_on_ctid(&self, row: &[Value]) -> Option<String> {
        let ctid = SystemColumn::Ctid.value(row.get(self.table.columns.len())?).ok()?;
        let text = text::to_string(&ctid, Type::TID, &PlainFormat::new(&self.catalog)).ok()?;
        Some(format!("ctid = {}", quote_literal(&text)))
    }

    fn finding(
        &self,
        problem: Problem,
        object: &str,
        row: Option<String>,
        detail: &str,
    ) -> Finding {
        let table = self.qualified(&self.table.name);
        let detail = name_types(detail, &PlainFormat::new(&self.catalog));
        let detail = detail[..detail.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned();
        let index = self.table.indexes.iter().find(|index| self.qualified(&index.name) == object);
        let mut remedy = problem.remedy(&table, object, index);
        if self.table.materialized.is_some() {
            remedy = format!(
                "Correct the tables of its query, and run REFRESH MATERIALIZED VIEW {table}."
            );
        }
        Finding { table, problem, object: object.to_owned(), row, detail, remedy }
    }

    /// The findings, and one more for each kind that had too many.
    pub fn finish(mut self) -> Vec<Finding> {
        for ((problem, object), count) in std::mem::take(&mut self.counts) {
            if count > ALIKE_MAX {
                let detail = format!(
                    "{} further findings of this kind are not listed. Check again after the repair.",
                    count - ALIKE_MAX
                );
                self.list.push(self.finding(problem, &object, None, &detail));
            }
        }
        self.list
    }
}
