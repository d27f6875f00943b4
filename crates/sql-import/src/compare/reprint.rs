//! Gives equal values equal texts where no setting can: the target reads and prints them.
//!
//! `jsonb`, `tsvector` and `hstore` order their parts by the bytes of the database's encoding, and the
//! parentheses of `jsonpath` depend on the version. `regclass` and its relatives depend on the
//! search path. Each output of `xml` drops one more line break at its start.

use std::collections::BTreeMap;

use crate::quote::{identifier, list, literal};
use crate::side::Session;
use crate::{ImportError, Result, Server};

const BATCH_ROWS: usize = 500;
const BATCH_BYTES: usize = 256 << 10;

/// Includes the arrays, domains and composite types that contain such a type.
const UNSTABLE_COLUMNS: &str = "WITH RECURSIVE parts (whole, part) AS ( \
      SELECT oid, typelem FROM pg_type UNION ALL SELECT oid, typbasetype FROM pg_type \
      UNION ALL SELECT t.oid, atttypid FROM pg_type t JOIN pg_attribute ON attrelid = typrelid), \
    unstable (id) AS ( \
      SELECT oid FROM pg_type WHERE oid < 16384 AND typname ~ '^(reg|jsonpath$|xml$)' \
        OR typname IN ('jsonb', 'tsvector', 'hstore') AND getdatabaseencoding() <> 'UTF8' \
      UNION SELECT whole FROM parts JOIN unstable ON part = id) \
    SELECT attrelid, attname, format_type(atttypid, atttypmod) \
    FROM pg_attribute JOIN unstable ON atttypid = id";

/// A column whose text can differ although its value is equal.
pub(crate) struct UnstableColumn {
    /// Quoted.
    pub(crate) name: String,
    type_name: String,
}

/// Lists them by the OID of their table.
pub(crate) async fn unstable_columns(
    source: &mut Session,
) -> Result<BTreeMap<u32, Vec<UnstableColumn>>> {
    let mut tables = BTreeMap::<u32, Vec<_>>::new();
    for [table, name, type_name] in source.rows(UNSTABLE_COLUMNS).await? {
        let column = UnstableColumn { name: identifier(&name), type_name };
        tables.entry(source.parse(&table)?).or_default().push(column);
    }
    Ok(tables)
}

pub(super) struct Reprinter {
    /// The type of each unstable field, by its place in a row.
    types: BTreeMap<usize, String>,
}

impl Reprinter {
    pub(super) fn new(fields: &[String], columns: &[UnstableColumn]) -> Self {
        let types = columns.iter().filter_map(|column| {
            let place = fields.iter().position(|field| *field == column.name)?;
            Some((place, column.type_name.clone()))
        });
        Self { types: types.collect() }
    }

    /// Passes on each row of the source's running COPY, as the target would print it.
    pub(super) async fn stream(
        &self,
        source: &mut Session,
        target: &mut Session,
        take: impl Fn(&[u8]),
    ) -> Result<()> {
        let (mut batch, mut bytes) = (Vec::<Vec<String>>::new(), 0);
        loop {
            let line = source.next_data().await?;
            if let Some(line) = &line {
                bytes += line.len();
                let text = String::from_utf8_lossy(line);
                batch.push(text.trim_end_matches('\n').split('\t').map(String::from).collect());
            }
            if line.is_none() || batch.len() >= BATCH_ROWS || bytes >= BATCH_BYTES {
                self.reprint(target, &mut batch).await?;
                batch.drain(..).for_each(|fields| take(fields.join("\t").as_bytes()));
                bytes = 0;
            }
            if line.is_none() {
                return Ok(());
            }
        }
    }

    async fn reprint(&self, target: &mut Session, batch: &mut [Vec<String>]) -> Result<()> {
        for (place, type_name) in &self.types {
            let fields = batch.iter_mut().filter_map(|row| row.get_mut(*place));
            let fields = Vec::from_iter(fields.filter(|field| *field != r"\N"));
            if fields.is_empty() {
                continue;
            }
            let values = fields.iter().enumerate();
            let values = list(values.map(|(row, field)| format!("({row}, {})", constant(field))));
            let copy = format!(
                "COPY (SELECT field::{type_name} FROM (VALUES {values}) v (place, field) \
                 ORDER BY place) TO STDOUT"
            );
            let printed = target.column(&copy).await?;
            if printed.len() != fields.len() {
                return Err(ImportError::Unreadable(Server::Target));
            }
            fields.into_iter().zip(printed).for_each(|(field, text)| *field = text);
        }
        Ok(())
    }
}

/// Turns a field of COPY into a string constant, which has the same escapes except `\v`.
fn constant(field: &str) -> String {
    let parts = Vec::from_iter(field.split(r"\\").map(|part| part.replace(r"\v", r"\013")));
    format!("E{}", literal(&parts.join(r"\\")))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_field_of_copy_becomes_a_constant() {
        assert_eq!(super::constant(r"it's\t\\v\\\v"), r"E'it''s\t\\v\\\013'");
    }
}
