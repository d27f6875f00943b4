//! Holds the messages of one transaction, because their positions depend on their number.

use bytes::BytesMut;
use quorate_sql_resources::{Share, SpillFile, SpillReader};
use quorate_sql_types::Result;

/// A smaller transaction needs no file.
const MEMORY_BYTES_MAX: usize = 1 << 20;

/// A queue of messages.
pub(crate) struct Spool {
    share: Share,
    file: SpillFile,
    reader: SpillReader,
}

impl Spool {
    pub(crate) fn new(share: Share) -> Self {
        let file = SpillFile::with_memory(MEMORY_BYTES_MAX);
        Self { share, file, reader: SpillReader::default() }
    }

    pub(crate) fn push(&mut self, message: &[u8]) -> Result<()> {
        self.file.push(&self.share, |out| out.extend_from_slice(message))
    }

    pub(crate) fn pop(&mut self) -> Result<Option<BytesMut>> {
        if self.reader.offset == self.file.end() {
            return Ok(None);
        }
        let message = self.file.read(&mut self.reader)?.into();
        if self.reader.offset == self.file.end() {
            // This frees the file.
            *self = Self::new(self.share.clone());
        }
        Ok(Some(message))
    }
}
