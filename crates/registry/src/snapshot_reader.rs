//! Reads an encoded snapshot row by row. Its bytes come from a client, and may be a thousand times
//! as many as the client has sent, so they are never in memory together.

use std::io::{self, Read};
use std::mem;

use serde::de::DeserializeOwned;

use crate::command::{Command, DecodeError, VERSION};
use crate::restore::{PART_BYTES_MAX, Snapshot, is_restorable};
use crate::rows::Row;

/// The fewest bytes that are read at a time.
const READ_BYTES_MIN: usize = 64 << 10;

impl Snapshot {
    /// Reads what [`encode`](Self::encode) wrote, and passes the commands that restore it to `emit`,
    /// in order. `id` must be unique. Accepts any bytes, and holds only one command in memory.
    ///
    /// # Errors
    /// `source` or `emit` fails; a row has more than `row_bytes_max` bytes; or a [`DecodeError`]
    /// inside the [`io::Error`]. The commands that were emitted by then restore nothing.
    pub fn read_commands(
        source: impl Read,
        id: &str,
        row_bytes_max: usize,
        mut emit: impl FnMut(Command) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut reader = Reader { source, buffer: Vec::new(), start: 0, row_bytes_max };
        match reader.take()?.0 {
            VERSION => {}
            0 => return Err(malformed()),
            found => return Err(io::Error::other(DecodeError::Newer { found, known: VERSION })),
        }
        let (count, _): (u64, _) = reader.take()?;
        let (mut part, mut part_bytes) = (Vec::<(String, Row)>::new(), 0);
        for _ in 0..count {
            let ((name, row), bytes): ((String, Row), _) = reader.take()?;
            // Names ascend, so every row adds to the result.
            if !is_restorable(&name) || part.last().is_some_and(|(before, _)| *before >= name) {
                return Err(malformed());
            }
            if !part.is_empty() && part_bytes + bytes > PART_BYTES_MAX {
                emit(Command::Stage { restore: id.to_owned(), rows: mem::take(&mut part) })?;
                part_bytes = 0;
            }
            part.push((name, row));
            part_bytes += bytes;
        }
        if !reader.is_at_end()? {
            return Err(malformed());
        }
        if !part.is_empty() {
            emit(Command::Stage { restore: id.to_owned(), rows: part })?;
        }
        emit(Command::Restore { restore: id.to_owned(), rows: count })
    }
}

fn malformed() -> io::Error {
    io::Error::other(DecodeError::Malformed)
}

struct Reader<R> {
    source: R,
    /// The bytes from `start` on are not decoded yet.
    buffer: Vec<u8>,
    start: usize,
    row_bytes_max: usize,
}

impl<R: Read> Reader<R> {
    /// Decodes the next value. Also returns its bytes.
    fn take<T: DeserializeOwned>(&mut self) -> io::Result<(T, usize)> {
        loop {
            let waiting = &self.buffer[self.start..];
            let window = &waiting[..waiting.len().min(self.row_bytes_max)];
            match postcard::take_from_bytes(window) {
                Ok((value, rest)) => {
                    let bytes = window.len() - rest.len();
                    self.start += bytes;
                    return Ok((value, bytes));
                }
                Err(postcard::DeserializerError::Decode(postcard::DecodeError::Pop(_))) => {}
                Err(_) => return Err(malformed()),
            }
            if window.len() == self.row_bytes_max {
                let limit = self.row_bytes_max;
                return Err(io::Error::other(format!("an item exceeds {limit} bytes")));
            }
            if self.read_more()? == 0 {
                return Err(malformed());
            }
        }
    }

    fn is_at_end(&mut self) -> io::Result<bool> {
        Ok(self.start == self.buffer.len() && self.read_more()? == 0)
    }

    /// Doubles the waiting bytes at least, so that a long row is decoded only a few times.
    fn read_more(&mut self) -> io::Result<usize> {
        self.buffer.drain(..mem::take(&mut self.start));
        let wanted = self.buffer.len().max(READ_BYTES_MIN);
        self.source.by_ref().take(wanted as u64).read_to_end(&mut self.buffer)
    }
}
