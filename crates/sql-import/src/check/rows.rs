//! Rehearses the copy of some rows. Only rows meet the limits, and run index expressions.
//!
//! It tries the first 20 rows of each table, its longest row, and the longest key of each B-tree.

use bytes::Bytes;

use super::findings::{Refusal, Verdict};
use super::rehearsal::{Rehearsal, UNDO};
use super::sizes::{Extreme, Measured};
use crate::Result;
use crate::quote::{identifier, list, literal};
use crate::table::Table;

const SAMPLE_ROWS: u32 = 20;
const SAMPLE_ROW_BYTES_MAX: u32 = 256 << 10;

impl Rehearsal<'_> {
    pub(super) async fn try_rows(&mut self, measured: &Measured) -> Result<()> {
        let Measured { table, row_length, .. } = measured;
        let (mut tried, mut reported) = (Vec::new(), Vec::new());
        // The keys come first: they are the likelier reason if a row is the longest in both ways.
        for Extreme { part, bytes, condition } in measured.extremes.iter().rev() {
            if tried.contains(&condition) {
                continue;
            }
            tried.push(condition);
            let row = format!("ONLY {} WHERE {condition}", table.name);
            if let Some(refusal) = self.try_copy(table, &row).await? {
                let rows = format!("the longest {part} ({bytes} bytes, where {condition})");
                self.refuse_rows(table, &rows, &refusal);
                reported.push(refusal.sqlstate().to_owned());
            }
        }
        let sample = format!(
            "(SELECT * FROM ONLY {} LIMIT {SAMPLE_ROWS}) sample \
             WHERE {row_length} <= {SAMPLE_ROW_BYTES_MAX}",
            table.name
        );
        if let Some(refusal) = self.try_copy(table, &sample).await?
            && !reported.iter().any(|sqlstate| sqlstate == refusal.sqlstate())
        {
            self.refuse_rows(table, "one of the first rows", &refusal);
        }
        Ok(())
    }

    fn refuse_rows(&mut self, table: &Table, rows: &str, refusal: &Refusal) {
        let (problem, advice) = match refusal.sqlstate().get(..2) {
            Some("53" | "54") => (
                "These rows exceed a limit, and shorter ones may too.",
                "Shorten the values. For a long key, you can also use a hash index. For a lack of \
                 memory, raise the nodes' --memory.",
            ),
            _ => (
                "Quorate refuses these rows.",
                "Correct the rows, or the index that fails. A function in an index must \
                 qualify its names, and read no table.",
            ),
        };
        let subject = format!("{}, {rows}: {refusal}", table.label);
        self.findings.add(Verdict::Fails, problem, advice, subject);
    }

    /// Copies the rows of a FROM clause, and removes them again.
    async fn try_copy(&mut self, table: &Table, from: &str) -> Result<Option<Refusal>> {
        let columns = list(table.columns.iter().map(|column| &column.name));
        self.source.start(&format!("COPY (SELECT {columns} FROM {from}) TO STDOUT"))?;
        let mut lines = Vec::new();
        while let Some(line) = self.source.next_data().await? {
            lines.push(line);
        }
        if lines.is_empty() {
            return Ok(None);
        }
        self.target.query("SAVEPOINT attempt").await?;
        self.remove_later_objects(table).await?;
        let refusal = Refusal::of(self.write(table, lines).await)?;
        if refusal.is_some() {
            // Reads the end of the failed statement.
            self.target.next_data().await?;
        }
        self.target.query(UNDO).await?;
        Ok(refusal)
    }

    /// The import adds triggers, foreign keys and NOT VALID checks after the rows.
    async fn remove_later_objects(&mut self, Table { name, .. }: &Table) -> Result<()> {
        self.target.query(&format!("ALTER TABLE {name} DISABLE TRIGGER ALL")).await?;
        // A partition inherits the checks of its ancestors.
        let unproven = format!(
            "SELECT conrelid::regclass, conname FROM pg_constraint \
             WHERE NOT convalidated AND contype IN ('c', 'n') AND coninhcount = 0 \
               AND (conrelid = {0}::regclass OR conrelid IN (SELECT pg_partition_ancestors({0})))",
            literal(name)
        );
        for [holder, check] in self.source.rows(&unproven).await? {
            let check = identifier(&check);
            self.attempt(&format!("ALTER TABLE {holder} DROP CONSTRAINT {check}")).await?;
        }
        Ok(())
    }

    async fn write(&mut self, table: &Table, lines: Vec<Bytes>) -> Result<u64> {
        self.target.start_copy(&format!("COPY {} FROM STDIN", table.with_columns())).await?;
        for line in lines {
            self.target.send_data(line).await?;
        }
        self.target.end_copy().await
    }
}
