//! A list of rows.

use quorate_sql_resources::{Reservation, SpillReader, row_size};
use quorate_sql_schema::Row;
use quorate_sql_types::Result;

use super::file::RowFile;
use crate::run::Run;
use crate::{BATCH_ROWS_MAX, Host};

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
    in_file: SpillReader,
}

impl RowBuffer {
    /// Adds a row at the end.
    ///
    /// # Errors
    /// Those of the temporary file, and 53200 if the node's memory is exhausted.
    pub fn push(&mut self, row: Row, host: &dyn Host) -> Result<()> {
        if self.file.end() > 0 || host.should_spill(&self.memory) {
            return self.file.push(&row, host);
        }
        self.memory.grow(row_size(&row), host.share())?;
        self.rows.push(row);
        Ok(())
    }

    /// The next rows, at least one, or `None` at the end.
    pub fn read(
        &mut self,
        position: &mut BufferPosition,
        host: &dyn Host,
    ) -> Result<Option<Vec<Row>>> {
        let (mut rows, mut memory) = (Vec::new(), Reservation::default());
        while rows.len() < BATCH_ROWS_MAX
            && !memory.is_full_batch(host.share())
            && let Some(row) = self.next(position)?
        {
            // The rows of a held cursor have outlasted their commit, and must not be lost.
            memory.record(memory.bytes() + row_size(&row), host.share());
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

    /// The next row, or `None` at the end.
    pub fn next(&mut self, position: &mut BufferPosition) -> Result<Option<Row>> {
        if let Some(row) = self.rows.get(position.in_memory) {
            position.in_memory += 1;
            return Ok(Some(row.clone()));
        }
        (position.in_file.offset < self.file.end())
            .then(|| self.file.read(&mut position.in_file))
            .transpose()
    }
}
