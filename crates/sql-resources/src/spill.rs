//! A list of records that moves to a temporary file as it grows. Sorts, stored results, pending
//! checks, feeds and replication streams all use it.
//!
//! Each record is its length in four bytes, and then its content. The file never outlives the
//! process, so the format needs no version.

use quorate_sql_types::{Result, SqlError, SqlState, work};

use crate::account::CountedFile;
use crate::{Reservation, Share};

const WRITE_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = size_of::<u32>();

/// Records in the order of their arrival. It can be read while it grows.
#[derive(Default)]
pub struct SpillFile {
    /// Created by the first write.
    file: Option<CountedFile>,
    written: u64,
    /// Whole records that follow the written bytes.
    pending: Vec<u8>,
    memory: Reservation,
    /// Up to this size it needs no file, if the node has the memory.
    memory_bytes_max: usize,
    /// After a failed write, the length of the file is unknown.
    failure: Option<SqlError>,
}

/// A place in one [`SpillFile`], with the bytes around it. The default is the start.
#[derive(Clone, Debug, Default)]
pub struct SpillReader {
    /// The start of the next record.
    pub offset: u64,
    window: Vec<u8>,
    window_start: u64,
}

impl SpillReader {
    /// The memory of a reader, unless a record is larger.
    pub const BYTES: usize = 8 << 10;

    /// A reader at a former [`SpillFile::end`].
    pub fn at(offset: u64) -> Self {
        Self { offset, ..Self::default() }
    }
}

impl SpillFile {
    /// For a holder without other memory, which usually stays below this size.
    pub fn with_memory(memory_bytes_max: usize) -> Self {
        Self { memory_bytes_max, ..Self::default() }
    }

    /// The offset of the next record.
    pub fn end(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    /// Adds the record that `write` appends to a buffer.
    ///
    /// # Errors
    /// 53000, 53100 and 53200 beyond the session's share, and those of the file.
    pub fn push(&mut self, share: &Share, write: impl FnOnce(&mut Vec<u8>)) -> Result<()> {
        let start = self.pending.len();
        self.pending.extend([0; HEADER_BYTES]);
        write(&mut self.pending);
        let (header, content) = self.pending[start..].split_at_mut(HEADER_BYTES);
        let Ok(length) = u32::try_from(content.len()) else {
            self.pending.truncate(start);
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a row is too large"));
        };
        header.copy_from_slice(&length.to_le_bytes());
        work::read(length as usize);

        let bytes_max = if self.file.is_none() { self.memory_bytes_max } else { 0 };
        if self.pending.len() >= bytes_max.max(WRITE_BYTES) || self.memory.should_shrink(share) {
            self.write_pending(share)?;
        }
        self.memory.resize(self.pending.capacity(), share)
    }

    fn write_pending(&mut self, share: &Share) -> Result<()> {
        self.failure.clone().map_or(Ok(()), Err)?;
        // The buffer keeps its size after a write, so a nearly empty one can seem large.
        if self.pending.len() < WRITE_BYTES / 2 {
            return Ok(());
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(share.create_file()?),
        };
        file.make_room(self.pending.len())?;
        file.append(&self.pending).inspect_err(|error| self.failure = Some(error.clone()))?;
        self.written = self.end();
        self.pending.clear();
        self.pending.shrink_to(2 * WRITE_BYTES);
        Ok(())
    }

    /// Forgets the records from a former end on, as far as they are still in memory. No reader may
    /// need them.
    pub fn truncate(&mut self, end: u64) {
        self.pending.truncate(end.saturating_sub(self.written) as usize);
    }

    /// The next record, which must exist.
    ///
    /// # Errors
    /// Those of the file.
    pub fn read<'a>(&'a mut self, reader: &'a mut SpillReader) -> Result<&'a [u8]> {
        let header = self.take(reader, HEADER_BYTES)?.try_into().expect("the length was requested");
        let length = u32::from_le_bytes(header) as usize;
        work::read(length);
        self.take(reader, length)
    }

    fn take<'a>(&'a mut self, reader: &'a mut SpillReader, length: usize) -> Result<&'a [u8]> {
        let start = reader.offset;
        reader.offset += length as u64;
        let bytes = match &mut self.file {
            Some(file) if start < self.written => {
                let window_end = reader.window_start + reader.window.len() as u64;
                if start < reader.window_start || reader.offset > window_end {
                    let wanted = length.max(SpillReader::BYTES);
                    let window_bytes = (self.written - start).min(wanted as u64) as usize;
                    // Until the read has succeeded, the window is empty.
                    let mut window = std::mem::take(&mut reader.window);
                    window.resize(window_bytes, 0);
                    window.shrink_to(wanted);
                    file.read_at(start, &mut window)?;
                    (reader.window, reader.window_start) = (window, start);
                }
                &reader.window[(start - reader.window_start) as usize..]
            }
            _ => &self.pending[(start - self.written) as usize..],
        };
        bytes.get(..length).ok_or_else(|| SqlError::corrupt("record of a temporary file"))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{Account, Budget, FilesInMemory, TemporaryFile, TemporaryStorage};

    const BUDGET: Budget =
        Budget { sessions_max: 2, share_bytes: 1 << 20, common_bytes: 8 << 20, files_max: 8 };

    fn record(number: usize) -> Vec<u8> {
        vec![number as u8; number * 997 % 20_000]
    }

    fn filled(bytes: usize, share: &Share) -> Result<SpillFile> {
        let mut file = SpillFile::default();
        file.push(share, |out| out.resize(bytes, 0)).map(|()| file)
    }

    #[test]
    fn a_reader_follows_the_writer_from_memory_into_the_file() {
        let account = Account::new(BUDGET, Arc::new(FilesInMemory));
        let (mut file, share) = (SpillFile::with_memory(200_000), account.open_share());
        let (mut eager, mut late) = (SpillReader::default(), SpillReader::default());
        for number in 0..100 {
            file.push(&share, |out| out.extend(record(number))).unwrap();
            assert_eq!(file.read(&mut eager).unwrap(), record(number));
            assert_eq!(account.files_created(), u64::from(file.end() >= 200_000));
        }
        (0..100).for_each(|number| assert_eq!(file.read(&mut late).unwrap(), record(number)));
        drop(file);
        assert_eq!(account.bytes(), 0);
    }

    #[test]
    fn one_session_cannot_take_the_files_of_another() {
        let account = Account::new(BUDGET, Arc::new(FilesInMemory));
        let take_all = |share: Share| {
            let files = std::iter::repeat_with(|| filled(WRITE_BYTES, &share));
            let files = Vec::from_iter(files.map_while(Result::ok));
            let refusal = filled(WRITE_BYTES, &share).err().unwrap();
            assert_eq!(refusal.code, SqlState::INSUFFICIENT_RESOURCES);
            files
        };
        let (first, second) = (take_all(account.open_share()), take_all(account.open_share()));
        assert_eq!([first.len(), second.len()], [5, 3]);
        drop((first, second));
        assert_eq!(take_all(account.open_share()).len(), 5);
    }

    #[test]
    fn one_session_cannot_take_the_last_space_of_the_disk() {
        struct NearlyFull;

        impl TemporaryStorage for NearlyFull {
            fn create_file(&self) -> Result<Box<dyn TemporaryFile>> {
                FilesInMemory.create_file()
            }

            fn spare_bytes(&self) -> u64 {
                100_000
            }
        }

        let account = Account::new(BUDGET, Arc::new(NearlyFull));
        let share = account.open_share();
        let _first = filled(300_000, &share).unwrap();
        assert_eq!(filled(200_000, &share).err().unwrap().code, SqlState::DISK_FULL);
        assert!(filled(200_000, &account.open_share()).is_ok());
    }
}
