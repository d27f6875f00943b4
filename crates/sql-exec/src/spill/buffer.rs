//! A list of rows.

use quorate_sql_schema::Row;
use quorate_sql_types::Result;

use super::file::{Reader, RowFile};
use crate::memory::{Reservation, row_size};
use crate::run::Run;
use crate::{BATCH_BYTES_MAX, BATCH_ROWS_MAX, Host};

/// Keeps its first rows in memory, and the rest in a file. It can be read while it grows.
#[derive(Default)]
pub struct RowBuffer {
    rows: Vec<Row>,
    memory: Reservation,
    file: RowFile,
}

/// A reader's place in a [`RowBuffer`]. The default is the start.
#[derive(Clone, Debug, Default)]
pub struct BufferPosition {
    in_memory: usize,
    in_file: Reader,
}

impl RowBuffer {
    /// Adds a row at the end.
    ///
    /// # Errors
    /// Those of the temporary file, and 53200 if the node's memory is exhausted.
    pub fn push(&mut self, row: Row, host: &mut dyn Host) -> Result<()> {
        if self.file.end() > 0 || self.memory.should_spill(host) {
            return self.file.push(&row, host);
        }
        self.memory.grow(row_size(&row), host)?;
        self.rows.push(row);
        Ok(())
    }

    /// The next rows, at least one, or `None` at the end.
    pub fn read(&mut self, position: &mut BufferPosition) -> Result<Option<Vec<Row>>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < BATCH_ROWS_MAX
            && bytes < BATCH_BYTES_MAX
            && let Some(row) = self.next(position)?
        {
            bytes += row_size(&row);
            rows.push(row);
        }
        Ok(Some(rows).filter(|rows| !rows.is_empty()))
    }

    /// Like `push`, and counts the spilled bytes.
    pub(crate) fn add(&mut self, row: Row, run: &mut Run<'_>) -> Result<()> {
        let before = self.file.end();
        self.push(row, run.host)?;
        run.state.spilled_bytes += self.file.end() - before;
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn next(&mut self, position: &mut BufferPosition) -> Result<Option<Row>> {
        if let Some(row) = self.rows.get(position.in_memory) {
            position.in_memory += 1;
            return Ok(Some(row.clone()));
        }
        (position.in_file.offset < self.file.end())
            .then(|| self.file.read(&mut position.in_file))
            .transpose()
    }
}
