//! Holds the messages of one transaction, because their positions depend on their number.

use std::collections::VecDeque;

use bytes::BytesMut;
use quorate_sql_resources::{Share, SpillFile, SpillReader};
use quorate_sql_types::Result;

/// A smaller transaction needs no file.
const MEMORY_BYTES_MAX: usize = 1 << 20;
/// A longer message is stored and sent in parts of this size.
pub(crate) const PART_BYTES: usize = 256 << 10;

/// A queue of messages.
pub(crate) struct Spool {
    share: Share,
    file: SpillFile,
    reader: SpillReader,
    /// The offset of the message that is being written, and its bytes so far.
    open: Extent,
    /// The messages with several parts, oldest first.
    long_messages: VecDeque<Extent>,
}

#[derive(Clone, Copy, Default)]
struct Extent {
    offset: u64,
    bytes: usize,
}

/// A message, or a part of one.
pub(crate) struct Part {
    pub(crate) content: BytesMut,
    /// For the first part of a long message, the bytes in its further parts. Otherwise 0.
    pub(crate) bytes_after: usize,
}

impl Spool {
    pub(crate) fn new(share: Share) -> Self {
        let file = SpillFile::with_memory(MEMORY_BYTES_MAX);
        let (reader, open, long_messages) = Default::default();
        Self { share, file, reader, open, long_messages }
    }

    /// Adds a message, or the end of the open one.
    pub(crate) fn push(&mut self, end: &[u8]) -> Result<()> {
        self.append(end)?;
        if self.open.bytes > PART_BYTES {
            self.long_messages.push_back(self.open);
        }
        self.open = Extent { offset: self.file.end(), bytes: 0 };
        Ok(())
    }

    /// Adds to the open message. Its first call must bring more than one part, unless it is the last.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.open.bytes += bytes.len();
        let mut parts = bytes.chunks(PART_BYTES);
        parts.try_for_each(|part| self.file.push(&self.share, |out| out.extend_from_slice(part)))
    }

    /// The length of the open message so far.
    pub(crate) fn open_bytes(&self) -> usize {
        self.open.bytes
    }

    pub(crate) fn pop(&mut self) -> Result<Option<Part>> {
        let offset = self.reader.offset;
        if offset == self.file.end() {
            return Ok(None);
        }
        let content = BytesMut::from(self.file.read(&mut self.reader)?);
        let long = self.long_messages.pop_front_if(|message| message.offset == offset);
        let bytes_after = long.map_or(0, |message| message.bytes - content.len());
        if self.reader.offset == self.file.end() {
            // This frees the file.
            *self = Self::new(self.share.clone());
        }
        Ok(Some(Part { content, bytes_after }))
    }
}
