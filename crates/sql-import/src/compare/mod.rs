//! Compares all rows of both sides. [`rights`] compares what roles may do.
//!
//! Neither server sorts, so their collations do not matter. The first pass adds up the hashes of a
//! table's rows in buckets. If a bucket differs, another pass finds its keys.

mod reader;
pub(crate) mod reprint;
pub(crate) mod rights;
mod tally;

use std::cell::RefCell;
use std::fmt;

use self::reader::{Reader, Sessions};
use self::reprint::UnstableColumn;
use self::tally::{Buckets, Counts, Mismatch};
use crate::quote::list;
use crate::table::Table;
use crate::{Import, Result, jobs};

/// Why a generated column can have other values in the copy, and the remedy.
pub(crate) const GENERATED_ADVICE: &str = "Quorate computes them again, in UTF-8, with the database's \
    time zone and the default formats. In PostgreSQL, fix the settings of their functions, as with \
    ALTER FUNCTION ... SET timezone, and renew the values with UPDATE ... SET column = DEFAULT. Or keep \
    the values with ALTER COLUMN ... DROP EXPRESSION. Do either, and start again.";

#[derive(Debug, Default)]
pub(crate) struct Comparison {
    /// In the source.
    pub(crate) rows: u64,
    pub(crate) differences: Vec<Difference>,
}

/// A table whose rows differ.
#[derive(Debug)]
pub(crate) struct Difference {
    /// Its OID in the source.
    pub(crate) table: u32,
    name: String,
    /// The columns that identify a row.
    key: String,
    rows: Counts,
    /// A lower bound of the keys that differ.
    keys_min: usize,
    examples: Vec<Mismatch>,
    /// The generated columns, if all other columns are equal.
    blamed: Vec<String>,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, key, rows: Counts { source, target }, .. } = self;
        write!(f, "{name} differs. Rows: {source} in PostgreSQL, {target} in Quorate")?;
        for example in &self.examples {
            write!(f, "\n  ({key}) = {example}")?;
        }
        match self.keys_min.saturating_sub(self.examples.len()) {
            0 => {}
            more => write!(f, "\n  and at least {more} more")?,
        }
        if self.blamed.is_empty() {
            return Ok(());
        }
        write!(
            f,
            "\n  Only generated columns differ: at least one of {}. {GENERATED_ADVICE}",
            list(&self.blamed)
        )
    }
}

/// Compares the source at `snapshot`, or else as it is, with the target, which must not change.
pub(crate) async fn run(
    import: &Import<'_>,
    snapshot: Option<&str>,
    tables: &[Table],
) -> Result<Comparison> {
    let unstable = reprint::unstable_columns(&mut import.source.open().await?).await?;
    let comparison = RefCell::new(Comparison::default());
    let open = async || {
        let source = import.source.open().await?;
        Ok(Sessions {
            source,
            target: import.target.open().await?,
            snapshot: snapshot.map(Into::into),
        })
    };
    let work = async |sessions: &mut Sessions, table: &Table| {
        let unstable = unstable.get(&table.oid).map_or(&[][..], Vec::as_slice);
        let found = compare_table(sessions, table, unstable).await;
        let found = found.map_err(|error| error.during(format!("compare {}", table.name)))?;
        let mut comparison = comparison.borrow_mut();
        comparison.rows += found.rows;
        comparison.differences.extend(found.differences);
        Ok(())
    };
    jobs::for_each(import, tables, open, work).await?;
    let mut comparison = comparison.into_inner();
    comparison.differences.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(comparison)
}

async fn compare_table(
    sessions: &mut Sessions,
    table: &Table,
    unstable: &[UnstableColumn],
) -> Result<Comparison> {
    let mut reader = Reader::new(table);
    let mut buckets = reader.read(sessions, Buckets::default()).await?;
    // Reprinting is slow, and most values do not need it.
    if buckets.unequal().next().is_some() && !unstable.is_empty() {
        reader.reprint(unstable);
        buckets = reader.read(sessions, Buckets::default()).await?;
    }
    let mut comparison = Comparison { rows: buckets.rows.source, differences: Vec::new() };
    if buckets.unequal().next().is_some() {
        comparison.differences.push(Difference {
            table: table.oid,
            name: table.name.clone(),
            key: reader.key(),
            rows: buckets.rows,
            keys_min: buckets.unequal().count(),
            examples: reader.read(sessions, buckets.suspects()).await?.mismatches(),
            blamed: blame_generated(sessions, table, unstable).await?,
        });
    }
    Ok(comparison)
}

/// Returns the generated columns, if the table is equal without them.
async fn blame_generated(
    sessions: &mut Sessions,
    table: &Table,
    unstable: &[UnstableColumn],
) -> Result<Vec<String>> {
    if table.generated.is_empty() {
        return Ok(Vec::new());
    }
    let written = Table { generated: Vec::new(), ..table.clone() };
    let mut reader = Reader::new(&written);
    if !unstable.is_empty() {
        reader.reprint(unstable);
    }
    let is_equal = reader.read(sessions, Buckets::default()).await?.unequal().next().is_none();
    Ok(if is_equal { table.generated.clone() } else { Vec::new() })
}
