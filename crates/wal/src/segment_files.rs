//! A cache of open segment files. A log may have hundreds of segments, but a process has few
//! handles, so only the files read last stay open. The writer itself holds the file that it writes.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_disk::{Disk, DiskError, File, OpenOptions};
use quorate_raft::EntryId;

use crate::error::{Damage, WalError};
use crate::file_names::segment_path;
use crate::index::Location;

pub(crate) struct SegmentFiles {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    open_max: usize,
    cache: Mutex<Cache>,
}

/// Invariant: no segment is in it twice, and none from before `oldest`.
#[derive(Default)]
struct Cache {
    /// The most recently used file comes last.
    open: VecDeque<(u32, Arc<dyn File>)>,
    /// The first segment of the log.
    oldest: u32,
}

impl SegmentFiles {
    pub(crate) fn new(disk: Arc<dyn Disk>, directory: &Path, open_max: usize) -> Self {
        let directory = directory.to_path_buf();
        Self { disk, directory, open_max: open_max.max(1), cache: Mutex::default() }
    }

    pub(crate) fn path(&self, segment: u32) -> PathBuf {
        segment_path(&self.directory, segment)
    }

    /// The disk and the directory.
    pub(crate) fn place(&self) -> (&dyn Disk, &Path) {
        (&*self.disk, &self.directory)
    }

    /// The error for an entry with a wrong checksum.
    pub(crate) fn damaged(&self, entry: EntryId, location: Location) -> WalError {
        let (file, offset) = (self.path(location.segment), u64::from(location.offset));
        WalError::Corrupt { file, offset, why: Damage::Record { entry } }
    }

    /// Returns the file of a segment; [`DiskError::NotFound`] if a compaction has removed it.
    pub(crate) fn open(&self, segment: u32) -> Result<Arc<dyn File>, DiskError> {
        if let Some(file) = self.cache().touch(segment) {
            return Ok(file);
        }
        // Without the lock, so that others can read meanwhile. At worst a file is opened twice.
        let file: Arc<dyn File> =
            self.disk.open(&self.path(segment), OpenOptions::ReadOnly)?.into();
        self.keep(segment, Arc::clone(&file));
        Ok(file)
    }

    /// Adds an open file, in place of the least recently used one if the cache is full.
    pub(crate) fn keep(&self, segment: u32, file: Arc<dyn File>) {
        let mut cache = self.cache();
        // The disk cannot reuse the space of a removed file while it is open.
        if segment < cache.oldest || cache.touch(segment).is_some() {
            return;
        }
        if cache.open.len() == self.open_max {
            cache.open.pop_front();
        }
        cache.open.push_back((segment, file));
    }

    /// Closes the files of segments before `oldest`, which no longer belong to the log.
    pub(crate) fn forget_before(&self, oldest: u32) {
        let mut cache = self.cache();
        cache.oldest = cache.oldest.max(oldest);
        cache.open.retain(|&(segment, _)| segment >= oldest);
    }

    /// A panicking thread leaves a consistent cache, because each change is a single step.
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache {
    fn touch(&mut self, segment: u32) -> Option<Arc<dyn File>> {
        let at = self.open.iter().position(|&(open, _)| open == segment)?;
        let entry = self.open.remove(at)?;
        let file = Arc::clone(&entry.1);
        self.open.push_back(entry);
        Some(file)
    }
}

#[cfg(test)]
mod tests {
    use quorate_disk::MemoryDisk;

    use super::*;

    fn open_segments(files: &SegmentFiles) -> Vec<u32> {
        files.cache().open.iter().map(|&(segment, _)| segment).collect()
    }

    #[test]
    fn the_files_read_last_stay_open() {
        let disk = MemoryDisk::new(1);
        disk.create_directory(Path::new("log")).unwrap();
        for segment in 1..=4 {
            drop(disk.open(&segment_path(Path::new("log"), segment), OpenOptions::Create).unwrap());
        }
        let files = SegmentFiles::new(Arc::new(disk.clone()), Path::new("log"), 2);
        for segment in [1, 2, 1, 3] {
            files.open(segment).unwrap();
        }
        assert_eq!(open_segments(&files), [1, 3]);
        let late = files.open(1).unwrap();
        files.forget_before(3);
        assert_eq!(open_segments(&files), [3]);
        // A reader that was on its way when the segment went does not bring it back.
        files.keep(1, late);
        assert_eq!(open_segments(&files), [3]);
        disk.remove(&segment_path(Path::new("log"), 4)).unwrap();
        assert!(matches!(files.open(4), Err(DiskError::NotFound { .. })));
    }
}
