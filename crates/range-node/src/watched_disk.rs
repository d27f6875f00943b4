//! A disk that shows whether its operations end, whichever thread runs them, and counts the
//! written bytes and the times of syncs. It also tells the mark about new segments of the log.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

use prometheus_client::metrics::histogram::Histogram;
use quorate_disk::{Disk, DiskError, File, Lock, OpenOptions};
use quorate_net::mark::{OwnMark, segment_number};
use quorate_range_cluster::{Access, Pulse};

/// Only lanes move more at once, and they have their own limits. It can take long on a sound disk.
const WATCHED_BYTES_MAX: usize = 4 << 20;

/// Counts the operations that are under way, in two generations. New ones join the young generation,
/// so the old one can only shrink.
#[derive(Default)]
struct Operations {
    young: AtomicUsize,
    running: [AtomicUsize; 2],
}

impl Operations {
    fn pulse(&self) -> Pulse {
        let old = 1 - self.young.load(Relaxed);
        if self.running[old].load(Relaxed) > 0 {
            return Pulse::Stuck;
        }
        self.young.store(old, Relaxed);
        Pulse::Moving
    }
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct DiskWatch(Arc<[Operations; 2]>);

impl DiskWatch {
    /// Whether the operations have ended that began before the last call that found them moving.
    pub(crate) fn pulse(&self, access: Access) -> Pulse {
        self.0[access as usize].pulse()
    }

    fn run<T>(&self, access: Access, operation: impl FnOnce() -> T) -> T {
        let operations = &self.0[access as usize];
        let running = &operations.running[operations.young.load(Relaxed)];
        running.fetch_add(1, Relaxed);
        let result = operation();
        running.fetch_sub(1, Relaxed);
        result
    }

    fn run_if_small<T>(&self, access: Access, bytes: usize, operation: impl FnOnce() -> T) -> T {
        if bytes <= WATCHED_BYTES_MAX { self.run(access, operation) } else { operation() }
    }
}

/// A disk, or one of its files.
pub(crate) struct Watched<T> {
    pub(crate) inner: T,
    pub(crate) watch: DiskWatch,
    pub(crate) written_bytes: Arc<AtomicU64>,
    pub(crate) sync_seconds: Histogram,
    pub(crate) mark: Arc<OwnMark>,
}

impl<T> Watched<T> {
    fn timed(&self, sync: impl FnOnce() -> Result<(), DiskError>) -> Result<(), DiskError> {
        let began = Instant::now();
        sync().inspect(|()| self.sync_seconds.observe(began.elapsed().as_secs_f64()))
    }
}

impl<T: Disk> Disk for Watched<T> {
    fn open(&self, path: &Path, options: OpenOptions) -> Result<Box<dyn File>, DiskError> {
        let inner = self.watch.run(Access::Write, || self.inner.open(path, options))?;
        Ok(Box::new(Watched {
            inner,
            watch: self.watch.clone(),
            written_bytes: Arc::clone(&self.written_bytes),
            sync_seconds: self.sync_seconds.clone(),
            mark: Arc::clone(&self.mark),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        self.watch.run(Access::Write, || self.inner.rename(from, to))?;
        if to.file_name().and_then(|name| segment_number(name.to_str()?)).is_some() {
            self.mark.note_new_segment();
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> Result<(), DiskError> {
        self.watch.run(Access::Write, || self.inner.remove(path))
    }

    fn exists(&self, path: &Path) -> Result<bool, DiskError> {
        self.watch.run(Access::Read, || self.inner.exists(path))
    }

    fn list(&self, directory: &Path) -> Result<Vec<String>, DiskError> {
        self.watch.run(Access::Read, || self.inner.list(directory))
    }

    fn create_directory(&self, path: &Path) -> Result<(), DiskError> {
        self.watch.run(Access::Write, || self.inner.create_directory(path))
    }

    fn sync_directory(&self, path: &Path) -> Result<(), DiskError> {
        self.watch.run(Access::Write, || self.inner.sync_directory(path))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, DiskError> {
        self.inner.lock(path)
    }
}

impl File for Watched<Box<dyn File>> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, DiskError> {
        self.watch.run_if_small(Access::Read, buffer.len(), || self.inner.read_at(offset, buffer))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.written_bytes.fetch_add(bytes.len() as u64, Relaxed);
        self.watch.run_if_small(Access::Write, bytes.len(), || self.inner.write_at(offset, bytes))
    }

    fn write_durable_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.written_bytes.fetch_add(bytes.len() as u64, Relaxed);
        let write = || self.timed(|| self.inner.write_durable_at(offset, bytes));
        self.watch.run_if_small(Access::Write, bytes.len(), write)
    }

    fn sync(&self) -> Result<(), DiskError> {
        self.watch.run(Access::Write, || self.timed(|| self.inner.sync()))
    }

    fn occupied(&self) -> Result<u64, DiskError> {
        self.watch.run(Access::Read, || self.inner.occupied())
    }

    fn begin_writeback(&self) -> Result<(), DiskError> {
        self.watch.run(Access::Write, || self.inner.begin_writeback())
    }

    fn drop_cache(&self) -> Result<(), DiskError> {
        self.watch.run(Access::Write, || self.inner.drop_cache())
    }

    fn set_length(&self, bytes: u64) -> Result<(), DiskError> {
        self.watch.run(Access::Write, || self.inner.set_length(bytes))
    }

    fn length(&self) -> Result<u64, DiskError> {
        self.watch.run(Access::Read, || self.inner.length())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorate_net::mark::{Doubting, FoundMark, Opening};
    use quorate_raft_founding::mark::Files;

    use super::Pulse::{Moving, Stuck};
    use super::*;

    #[test]
    fn the_mark_learns_of_a_new_segment() {
        let root = tempfile::tempdir().unwrap();
        let (directory, log) = (root.path(), root.path().join("ranges/log"));
        fs::create_dir_all(&log).unwrap();
        let (doubting, term) = (Doubting::OnEvidence, quorate_raft::Term(1));
        let opening = Opening { directory, owner: 1, address: "", doubting, term };
        let disk = Watched {
            inner: quorate_disk::RealDisk,
            watch: DiskWatch::default(),
            written_bytes: Arc::default(),
            sync_seconds: Histogram::new([1.0]),
            mark: OwnMark::open(opening).unwrap(),
        };
        let [spare, segment] = ["00000001.spare", "00000001.segment"].map(|name| log.join(name));
        fs::write(&spare, "").unwrap();
        disk.rename(&spare, &segment).unwrap();
        disk.mark.store().unwrap();
        // A restore replaces the segment.
        fs::write(&spare, "").unwrap();
        fs::rename(&spare, &segment).unwrap();
        assert_eq!(FoundMark::read(directory).unwrap().unwrap().files, Files::Copied);
    }

    #[test]
    fn one_operation_that_hangs_shows_among_others_that_end() {
        let watch = DiskWatch::default();
        let look = || {
            watch.run(Access::Read, || ());
            watch.pulse(Access::Read)
        };
        watch.run(Access::Read, || {
            assert_eq!([(); 3].map(|()| look()), [Moving, Stuck, Stuck]);
            assert_eq!(watch.pulse(Access::Write), Moving);
        });
        assert_eq!([(); 2].map(|()| look()), [Moving; 2]);
    }

    #[test]
    fn a_disk_that_is_always_busy_is_not_stuck() {
        let watch = DiskWatch::default();
        for _ in 0..4 {
            assert_eq!(watch.run(Access::Write, || watch.pulse(Access::Write)), Moving);
        }
    }
}
