//! A temporary file of rows. Each is its length in four bytes, then its values.
//!
//! The file never outlives its statement, so the format needs no version.

use quorate_sql_schema::Row;
use quorate_sql_types::{Result, SqlError, Value, codec};

use crate::memory::Reservation;
use crate::{Host, TemporaryFile};

const WRITE_BYTES: usize = 32 << 10;
pub(super) const READ_BYTES: usize = 8 << 10;
const HEADER_BYTES: usize = size_of::<u32>();

#[derive(Default)]
pub(super) struct RowFile {
    /// Created by the first write.
    file: Option<Box<dyn TemporaryFile>>,
    written: u64,
    /// Whole rows that follow the written bytes.
    pending: Vec<u8>,
    memory: Reservation,
}

/// A place in a [`RowFile`], with the bytes around it.
#[derive(Clone, Debug, Default)]
pub(super) struct Reader {
    /// The start of the next row.
    pub(super) offset: u64,
    window: Vec<u8>,
    window_start: u64,
}

impl RowFile {
    pub(super) fn end(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    pub(super) fn push(&mut self, row: &[Value], host: &mut dyn Host) -> Result<()> {
        let start = self.pending.len();
        self.pending.extend([0; HEADER_BYTES]);
        row.iter().for_each(|value| codec::encode(value, &mut self.pending));
        let (header, values) = self.pending[start..].split_at_mut(HEADER_BYTES);
        quorate_sql_plan::expr::check_row_size(values.len())?;
        header.copy_from_slice(&(values.len() as u32).to_le_bytes());
        if self.pending.len() >= WRITE_BYTES {
            let file = match &mut self.file {
                Some(file) => file,
                none => {
                    self.memory.grow(WRITE_BYTES, host)?;
                    none.insert(host.temporary_file()?)
                }
            };
            file.append(&self.pending)?;
            self.written = self.end();
            self.pending.clear();
            self.pending.shrink_to(2 * WRITE_BYTES);
        }
        Ok(())
    }

    /// The next row, which must exist.
    pub(super) fn read(&mut self, reader: &mut Reader) -> Result<Row> {
        decode(self.read_encoded(reader)?)
    }

    pub(super) fn read_encoded<'a>(&'a mut self, reader: &'a mut Reader) -> Result<&'a [u8]> {
        let header = self.take(reader, HEADER_BYTES)?.try_into().expect("the length was requested");
        self.take(reader, u32::from_le_bytes(header) as usize)
    }

    fn take<'a>(&'a mut self, reader: &'a mut Reader, length: usize) -> Result<&'a [u8]> {
        let start = reader.offset;
        reader.offset += length as u64;
        let bytes = match &mut self.file {
            Some(file) if start < self.written => {
                if start < reader.window_start
                    || reader.offset > reader.window_start + reader.window.len() as u64
                {
                    reader.window.resize(
                        (self.written - start).min(length.max(READ_BYTES) as u64) as usize,
                        0,
                    );
                    reader.window_start = start;
                    file.read_at(start, &mut reader.window)?;
                }
                &reader.window[(start - reader.window_start) as usize..]
            }
            _ => &self.pending[(start - self.written) as usize..],
        };
        bytes.get(..length).ok_or_else(|| SqlError::corrupt("row of a temporary file"))
    }
}

pub(super) fn decode(mut bytes: &[u8]) -> Result<Row> {
    std::iter::from_fn(|| (!bytes.is_empty()).then(|| codec::decode(&mut bytes))).collect()
}
