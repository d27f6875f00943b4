//! A growing list of events, whose older part moves to a temporary file.

use std::collections::VecDeque;
use std::ops::Range;

use quorate_sql_schema::TemporaryFile;
use quorate_sql_types::{Result, SqlError};

use super::Event;
use crate::format::record;
use crate::services::FileSource;

/// The encoded events that stay in memory.
const MEMORY_BYTES_MAX: usize = 256 << 10;

/// Each event is its length in eight bytes, and then its record.
#[derive(Default)]
pub(super) struct Spool {
    file: Option<Box<dyn TemporaryFile>>,
    written: u64,
    /// Whole events that follow the written bytes.
    tail: Vec<u8>,
    /// After a failed write, the length of the file is unknown.
    failure: Option<SqlError>,
}

/// Some events of a [`Spool`], as ranges of its bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection(VecDeque<Range<u64>>);

impl Selection {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Spool {
    pub(super) fn end(&self) -> u64 {
        self.written + self.tail.len() as u64
    }

    /// Frees the memory of the events from here on, which no selection may have.
    pub(super) fn truncate(&mut self, end: u64) {
        self.tail.truncate(end.saturating_sub(self.written) as usize);
    }

    pub(super) fn push(
        &mut self,
        event: &Event,
        selection: &mut Selection,
        files: &FileSource,
    ) -> Result<()> {
        if self.tail.len() >= MEMORY_BYTES_MAX {
            self.failure.clone().map_or(Ok(()), Err)?;
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(files()?),
            };
            file.append(&self.tail).inspect_err(|error| self.failure = Some(error.clone()))?;
            self.written += std::mem::take(&mut self.tail).len() as u64;
        }
        let (start, bytes) = (self.end(), record::encode(event));
        self.tail.extend((bytes.len() as u64).to_le_bytes());
        self.tail.extend_from_slice(&bytes);
        match selection.0.back_mut() {
            Some(last) if last.end == start => last.end = self.end(),
            _ => selection.0.push_back(start..self.end()),
        }
        Ok(())
    }

    /// Removes the first event of a selection.
    pub(super) fn pop(&mut self, selection: &mut Selection) -> Result<Option<Event>> {
        let Some(first) = selection.0.front_mut() else { return Ok(None) };
        let mut length = [0; size_of::<u64>()];
        self.read(first, &mut length)?;
        let mut bytes = vec![0; u64::from_le_bytes(length).min(first.end - first.start) as usize];
        self.read(first, &mut bytes)?;
        if first.is_empty() {
            selection.0.pop_front();
        }
        record::decode(&bytes).map(Some)
    }

    fn read(&mut self, from: &mut Range<u64>, buffer: &mut [u8]) -> Result<()> {
        match &mut self.file {
            Some(file) if from.start < self.written => file.read_at(from.start, buffer)?,
            _ => buffer.copy_from_slice(
                &self.tail[(from.start - self.written) as usize..][..buffer.len()],
            ),
        }
        from.start += buffer.len() as u64;
        Ok(())
    }
}
