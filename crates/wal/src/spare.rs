//! Prepares segments before they are needed. Each is allocated in full, because a growing file
//! costs a journal commit for every write. And each is filled with zeros, even a recycled file, so
//! that recovery recognises sectors that were never written.
//!
//! ```text
//!   new file --> filled with zeros --> ready --> a segment --> freed by a compaction --> removed
//!                        ^                                               |
//!                        +--------- at most `spare_segments_max` --------+
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, DiskError, File, OpenOptions};

use crate::config::WalConfig;
use crate::file_names::spare_path;

/// A file that can become a segment.
pub(crate) struct SpareFile {
    number: u32,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
    /// The file's length.
    pub(crate) bytes: u32,
    /// Bytes that were filled with zeros so far.
    zeroed: u32,
    synced: bool,
}

/// When the zeros become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durability {
    /// With each step, so that a batch never waits longer than one step takes.
    EachStep,
    /// All together, because a batch waits for all of them.
    AtTheEnd,
}

/// The spare files of a log.
pub(crate) struct Spares {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    segment_bytes: u32,
    prepare_bytes: usize,
    /// The next segment.
    preparing: Option<SpareFile>,
    /// Files that are not yet filled with zeros.
    used: Vec<u32>,
}

impl Spares {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        directory: &Path,
        config: &WalConfig,
        used: Vec<u32>,
    ) -> Self {
        Self {
            disk,
            directory: directory.to_path_buf(),
            segment_bytes: config.segment_bytes_rounded(),
            prepare_bytes: config.prepare_bytes.max(1),
            preparing: None,
            used,
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.used.len() + usize::from(self.preparing.is_some())
    }

    /// Whether a spare has this number. A spare keeps the number of the segment for which it was
    /// made, even if that got another file. A freed segment must not overwrite it.
    pub(crate) fn has(&self, number: u32) -> bool {
        self.preparing.as_ref().is_some_and(|spare| spare.number == number)
            || self.used.contains(&number)
    }

    /// Adds the file of a freed segment, which must durably have a spare's name.
    pub(crate) fn recycle(&mut self, spare: u32) {
        self.used.push(spare);
    }

    /// Does one step for the next spare. Returns whether it is ready. `fresh` is the number for a
    /// new file if there is none to reuse.
    pub(crate) fn prepare(&mut self, fresh: u32) -> Result<bool, DiskError> {
        let mut spare = self.begin(fresh)?;
        match spare.step(self.prepare_bytes, Durability::EachStep) {
            Ok(ready) => {
                self.preparing = Some(spare);
                Ok(ready)
            }
            Err(error) => {
                // Unlike a segment, it may be written again after an error, from the beginning.
                self.used.push(spare.number);
                Err(error)
            }
        }
    }

    /// Returns a spare that is ready and has at least `bytes_min` bytes.
    pub(crate) fn take(&mut self, fresh: u32, bytes_min: u32) -> Result<SpareFile, DiskError> {
        let mut spare = self.begin(fresh)?;
        if spare.bytes < bytes_min {
            spare.set_length(bytes_min)?;
        }
        while !spare.step(self.prepare_bytes, Durability::AtTheEnd)? {}
        Ok(spare)
    }

    /// Returns the spare that is being prepared, or begins another.
    fn begin(&mut self, fresh: u32) -> Result<SpareFile, DiskError> {
        if let Some(spare) = self.preparing.take() {
            return Ok(spare);
        }
        let number = self.used.pop().unwrap_or(fresh);
        let path = spare_path(&self.directory, number);
        let file: Arc<dyn File> = self.disk.open(&path, OpenOptions::Create)?.into();
        let mut spare = SpareFile { number, path, file, bytes: 0, zeroed: 0, synced: false };
        spare.set_length(self.segment_bytes)?;
        Ok(spare)
    }
}

impl SpareFile {
    fn set_length(&mut self, bytes: u32) -> Result<(), DiskError> {
        self.file.set_length(u64::from(bytes))?;
        self.bytes = bytes;
        self.synced = false;
        Ok(())
    }

    /// Writes some zeros, or syncs the file after the last of them. Returns whether it is ready.
    fn step(&mut self, prepare_bytes: usize, durability: Durability) -> Result<bool, DiskError> {
        let left = (self.bytes - self.zeroed) as usize;
        if left > 0 {
            let count = left.min(prepare_bytes);
            let (at, zeros) = (u64::from(self.zeroed), vec![0; count]);
            match durability {
                Durability::EachStep => self.file.write_durable_at(at, &zeros)?,
                Durability::AtTheEnd => self.file.write_at(at, &zeros)?,
            }
            self.zeroed += u32::try_from(count).expect("a spare's length has 32 bits");
        } else if !self.synced {
            // Linux caches large writes in large folios, and then walks a whole folio for each
            // small batch. Batches fill whole blocks, so nothing has to be read again.
            self.file.drop_cache()?;
            self.synced = true;
        }
        Ok(self.synced)
    }
}
