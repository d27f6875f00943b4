//! Rows as the records of a temporary file.

use quorate_sql_resources::{SpillFile, SpillReader};
use quorate_sql_schema::Row;
use quorate_sql_types::{Result, Value, codec};

use crate::Host;

#[derive(Default)]
pub(super) struct RowFile(SpillFile);

impl RowFile {
    pub(super) fn end(&self) -> u64 {
        self.0.end()
    }

    pub(super) fn push(&mut self, row: &[Value], host: &dyn Host) -> Result<()> {
        self.0.push(host.share(), |out| row.iter().for_each(|value| codec::encode(value, out)))
    }

    /// The next row, which must exist.
    pub(super) fn read(&mut self, reader: &mut SpillReader) -> Result<Row> {
        decode(self.read_encoded(reader)?)
    }

    pub(super) fn read_encoded<'a>(&'a mut self, reader: &'a mut SpillReader) -> Result<&'a [u8]> {
        self.0.read(reader)
    }
}

pub(super) fn decode(mut bytes: &[u8]) -> Result<Row> {
    std::iter::from_fn(|| (!bytes.is_empty()).then(|| codec::decode(&mut bytes))).collect()
}
