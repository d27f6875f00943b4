//! Holds the messages of one transaction, because their positions depend on their number.

use std::collections::VecDeque;

use bytes::{Buf as _, BufMut as _, BytesMut};
use quorate_sql_schema::TemporaryFile;
use quorate_sql_types::Result;

/// A block goes to the file once it has this size.
const BLOCK_BYTES: usize = 1 << 20;

pub(crate) type Files = Box<dyn Fn() -> Result<Box<dyn TemporaryFile>> + Send + Sync>;

/// A queue with two blocks in memory. Each message follows its length.
pub(crate) struct Spool {
    files: Files,
    front: BytesMut,
    middle: Option<Spilled>,
    back: BytesMut,
}

struct Spilled {
    file: Box<dyn TemporaryFile>,
    /// The start of the unread blocks, and their sizes.
    offset: u64,
    sizes: VecDeque<usize>,
}

impl Spool {
    pub(crate) fn new(files: Files) -> Self {
        Self { files, front: BytesMut::new(), middle: None, back: BytesMut::new() }
    }

    pub(crate) fn push(&mut self, message: &[u8]) -> Result<()> {
        self.back.put_u32(message.len() as u32);
        self.back.put_slice(message);
        if self.back.len() >= BLOCK_BYTES {
            let spilled = match &mut self.middle {
                Some(spilled) => spilled,
                none => none.insert(Spilled {
                    file: (self.files)()?,
                    offset: 0,
                    sizes: VecDeque::new(),
                }),
            };
            spilled.file.append(&self.back)?;
            spilled.sizes.push_back(self.back.len());
            self.back.clear();
        }
        Ok(())
    }

    pub(crate) fn pop(&mut self) -> Result<Option<BytesMut>> {
        if self.front.is_empty() {
            if let Some(spilled) = &mut self.middle
                && let Some(size) = spilled.sizes.pop_front()
            {
                self.front.resize(size, 0);
                spilled.file.read_at(spilled.offset, &mut self.front)?;
                spilled.offset += size as u64;
            } else {
                (self.front, self.middle) = (std::mem::take(&mut self.back), None);
            }
        }
        Ok(self.front.try_get_u32().ok().map(|length| self.front.split_to(length as usize)))
    }
}
