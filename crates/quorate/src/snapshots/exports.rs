//! The file in which a state on disk goes to peers. It exists only while a peer needs it.
//!
//! 1. A transfer finds no file, and asks for one. It tries again a few seconds later.
//! 2. The next flush also writes the export.
//! 3. The peer will need the log after the export, and only a flush truncates the log. So flushes wait until
//!    a transfer has opened the export, and then until the log has grown by its size. From then on, the
//!    leader keeps the log for its receiver.
//! 4. The next flush removes the export. So does a time without readers.
//!
//! A failed export stops no member. Otherwise one peer without a state could stop all members that have
//! little room.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};
use std::{fs, mem};

use quorate_disk::Space;
use quorate_raft::LogIndex;

use super::{Disposable, EXPORT, Header, Latest, MachineError, Snapshots};
use crate::machine::{Machine, Snapshot};

/// An export leaves this much room for the log and the state.
const SPARE_BYTES_MIN: u64 = 64 << 20;

/// What has happened to the export.
#[derive(Default)]
pub(super) struct ExportUse {
    /// Its last entry, until a transfer has read it.
    unread: Option<LogIndex>,
    /// It was written or read since the last look.
    is_recent: bool,
    /// An attempt has failed since the last look.
    has_failed: bool,
}

impl<M: Machine> Snapshots<M> {
    /// `state` is the directory of the exported state.
    pub(super) fn export(&self, header: &Header, export: io::Result<Snapshot>, state: &Path) {
        let write = || {
            // An export is about as large as its state.
            let export = export.and_then(|export| {
                check_room(state, directory_bytes(state))?;
                let directory = state.to_owned();
                Ok(Snapshot(Box::new(move |output| {
                    export.0(&mut Sparing { output, directory, unchecked_bytes: 0 })
                })))
            });
            let (mut blocks, mut file) = self.write(header, export.map_err(MachineError::Save)?)?;
            self.publish(&mut blocks, &mut file, EXPORT).map(|()| file)
        };
        match write() {
            Ok(file) => {
                let (index, bytes) = (header.meta.last.index.0, file.bytes);
                tracing::info!(index, bytes, "exported the state for a peer");
                *self.export_use() =
                    ExportUse { unread: Some(LogIndex(index)), is_recent: true, has_failed: false };
                drop(self.keep(file, header.meta.clone()));
            }
            Err(MachineError::Abandoned) => {}
            Err(error) => {
                tracing::error!(%error, "cannot export the state for a peer; trying again later");
                self.export_use().has_failed = true;
            }
        }
        // The peer has kept asking meanwhile.
        self.take_wanted();
    }

    pub(super) fn has_export_failed(&self) -> bool {
        self.export_use().has_failed
    }

    pub(crate) fn export_awaits_reader(&self) -> bool {
        self.kind().is_on_disk() && self.export_use().unread.is_some()
    }

    /// The reader may have an earlier export.
    pub(super) fn note_reader(&self, index: LogIndex) {
        let mut used = self.export_use();
        used.is_recent = true;
        if used.unread.take_if(|unread| *unread == index).is_some() {
            // A flush may have waited for this.
            self.0.wanted.notify_one();
        }
    }

    /// A transfer that has opened it continues.
    pub(crate) fn remove_export(&self) {
        let mut latest = self.latest();
        if self.kind().is_on_disk()
            && let Latest::File { path, .. } = &*latest
        {
            let removed = Disposable::new(&self.0.place, path.clone());
            *latest = Latest::None;
            self.export_use().unread = None;
            self.0.latest_bytes.store(0, Ordering::Relaxed);
            self.0.wanted.notify_one();
            drop((latest, removed));
        }
    }

    /// Removes the export if no peer has read it since the last call. After a failure, allows the next.
    pub(crate) fn look_at_export(&self) {
        let mut used = self.export_use();
        used.has_failed = false;
        if !mem::take(&mut used.is_recent) {
            drop(used);
            self.remove_export();
        }
    }

    fn export_use(&self) -> MutexGuard<'_, ExportUse> {
        self.0.export_use.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Fails before the disk is full, where the log would fail too.
struct Sparing<'a> {
    output: &'a mut dyn Write,
    directory: PathBuf,
    unchecked_bytes: u64,
}

impl Write for Sparing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unchecked_bytes >= SPARE_BYTES_MIN / 4 {
            check_room(&self.directory, 0)?;
            self.unchecked_bytes = 0;
        }
        self.output.write(bytes).inspect(|&count| self.unchecked_bytes += count as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

fn check_room(directory: &Path, bytes: u64) -> io::Result<()> {
    let needed = bytes.saturating_add(SPARE_BYTES_MIN);
    match Space::of(directory) {
        Ok(space) if space.free < needed => Err(io::Error::new(
            io::ErrorKind::StorageFull,
            format!("it needs {needed} free bytes, and the disk has {}", space.free),
        )),
        _ => Ok(()),
    }
}

/// The state's files can come and go meanwhile, so errors count as no bytes.
fn directory_bytes(directory: &Path) -> u64 {
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => directory_bytes(&entry.path()),
        found => found.map_or(0, |found| found.len()),
    };
    fs::read_dir(directory).into_iter().flatten().flatten().map(bytes).sum()
}
