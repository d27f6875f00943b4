//! Keeps a member's snapshots, each in one file.
//!
//! ```text
//!   INDEX-SERIAL.partial    being written or received
//!   INDEX-SERIAL.snapshot   written by this member, so its log had this entry
//!   INDEX-SERIAL.received   from a peer; it counts only once the log refers to it
//!
//!   for a state on disk:
//!   INDEX-SERIAL.state      a directory with the program's files, which began at this entry
//!   INDEX-SERIAL.copied     the same, if its files may be from different moments
//!   INDEX-SERIAL.discarded  such a copy that the log has replaced; an operator deletes it
//!   INDEX-SERIAL.import     the same while it is filled, or an empty stand-in
//!   INDEX-SERIAL.export     a snapshot for peers; no start uses it
//! ```
//!
//! A file gets its final name when it is durable. The serial number keeps two files of one index apart.
//!
//! The snapshot before it stays until the member begins the next, which takes no more room at the peak.
//! A backup may have listed only that file, and would otherwise have no snapshot at all.

mod abandonable;
mod blocks;
mod copied;
mod exports;
mod header;
mod in_memory;
mod kind;
mod mender;
mod on_disk;
mod start;
#[cfg(test)]
mod tests;
mod transfer;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use quorate_disk::{Disk, DiskError, OpenOptions};
use quorate_raft::{LogIndex, SnapshotMeta};
use quorate_raft_runtime::remove_directory;
use quorate_replica::SnapshotSource as _;
use quorate_replica::repair::OnDamage;
use thiserror::Error;
use tokio::sync::Notify;

use abandonable::Abandonable;
use blocks::{BlockReader, BlockWriter, Blocks};
pub(crate) use copied::{
    accept_copied_state, distrust_copied_state, distrust_states_in, has_copied_state, mark_closed,
    mark_open, was_copied_open,
};
use exports::ExportUse;
use header::HeaderError;
pub(crate) use header::{Header, put_series, take_series};
pub(crate) use in_memory::in_memory;
pub(crate) use kind::{Kind, Purpose, SharedKind, Storage};
pub(crate) use on_disk::OnDisk;
pub(crate) use start::{Loaded, Place, has_entry};

use crate::encoding::EncodingError;
use crate::machine::{Machine, Snapshot};
use crate::replicated::State;

const PARTIAL: &str = "partial";
const OWN: &str = "snapshot";
const RECEIVED: &str = "received";
const STATE: &str = "state";
const COPIED: &str = "copied";
const DISCARDED: &str = "discarded";
const IMPORT: &str = "import";
const EXPORT: &str = "export";

/// Why the replicated state cannot be changed, saved or loaded.
#[derive(Debug, Error)]
pub(crate) enum MachineError {
    #[error("the entry was written by another program, or by a later version of quorate")]
    UnknownEntry,
    #[error("this program cannot decode the command; run the version that proposed it: {0}")]
    Command(rmp_serde::decode::Error),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("{} is damaged", file.display())]
    Damaged { file: PathBuf },
    #[error("{} has no snapshot for the entries before the log", directory.display())]
    Missing { directory: PathBuf },
    #[error(
        "{} ends before the log begins. If no member has a later snapshot, continue from it with \
         quorate::Recovery",
        file.display()
    )]
    BeforeLog { file: PathBuf },
    #[error("{} has entries that the log has lost", file.display())]
    BeyondLog { file: PathBuf },
    #[error("{} has no log, although this member has run before", directory.display())]
    NoLog { directory: PathBuf },
    #[error(
        "{} was copied while its member had it open, so its files may not fit together. If no peer \
         has a state, continue from this one with quorate::Recovery::open_stored, or for a host \
         with quorate::accept_copied_states",
        directory.display()
    )]
    Copied { directory: PathBuf },
    #[error("{} belongs to another group", file.display())]
    Foreign { file: PathBuf },
    #[error("{} has format {version}, which needs a later version of quorate", file.display())]
    Newer { file: PathBuf, version: u8 },
    #[error("the state machine cannot write its snapshot: {0}")]
    Save(io::Error),
    #[error("the state machine cannot restore {}: {error}", file.display())]
    Restore { file: PathBuf, error: io::Error },
    #[error("the state on disk has failed: {0}")]
    Stored(io::Error),
    #[error("the StoredMachine breaks its contract: {0}")]
    Misuse(&'static str),
    #[error(
        "{} is of another kind of state: a StoredMachine needs start_stored, open_stored and \
         separate_stored, and cannot continue the data of a StateMachine. If the wrong \
         call has just created it, delete it",
        file.display()
    )]
    OtherKind { file: PathBuf },
    #[error("the member stops, and gives up this work")]
    Abandoned,
}

impl MachineError {
    /// For the error of a program that opens its state in this directory.
    pub(crate) fn of_opening(directory: &Path, error: io::Error) -> Self {
        let file = directory.to_owned();
        match error.kind() {
            io::ErrorKind::InvalidData => {
                tracing::warn!(directory = %file.display(), %error, "the state is damaged");
                Self::Damaged { file }
            }
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Stored(error),
            _ => Self::Restore { file, error },
        }
    }

    pub(crate) fn is_full_disk(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Stored(error) if matches!(error.kind(), StorageFull | QuotaExceeded))
            || matches!(self, Self::Disk(DiskError::NoSpace { .. }))
    }

    /// Whether a new snapshot would help: the file is wrong, gone, or on an unreadable sector.
    fn is_damage(&self) -> bool {
        use quorate_disk::Operation::Read;
        matches!(
            self,
            Self::Damaged { .. }
                | Self::Missing { .. }
                | Self::Disk(DiskError::NotFound { .. } | DiskError::Io { operation: Read, .. })
        )
    }
}

/// The snapshots of one member. Clones share them.
pub(crate) struct Snapshots<M: Machine>(Arc<Directory<M>>);

impl<M: Machine> Clone for Snapshots<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

struct Directory<M: Machine> {
    place: Place,
    kind: SharedKind<M>,
    /// The directory of a state on disk, and unusable directories, which a peer's state will replace too.
    states: Mutex<Vec<PathBuf>>,
    next_serial: AtomicU64,
    latest: Mutex<Latest>,
    latest_bytes: AtomicU64,
    /// The file that the last saved snapshot has replaced.
    former: Mutex<Option<PathBuf>>,
    /// Whether a snapshot should be taken although it is not due.
    is_wanted: AtomicBool,
    wanted: Notify,
    export_use: Mutex<ExportUse>,
    is_abandoned: AtomicBool,
    /// Starts the repair of a running member.
    on_damage: OnceLock<OnDamage>,
}

/// The snapshot from which a start would continue, or the export of a state on disk.
enum Latest {
    /// There is none. The log has every entry, or the state is on disk.
    None,
    File {
        path: PathBuf,
        meta: SnapshotMeta,
        /// Whether a read has failed since the start.
        is_damaged: bool,
    },
    /// It is damaged or missing. The member needs a peer's, with at least this entry.
    Lost {
        needed: LogIndex,
        is_offered: bool,
        /// The file that could not be used, if there is one.
        damaged: Option<PathBuf>,
    },
}

/// A file or a directory that is removed unless it is [kept](Snapshots::keep).
pub(crate) struct Disposable {
    disk: Arc<dyn Disk>,
    path: Option<PathBuf>,
    bytes: u64,
}

impl Disposable {
    fn new(place: &Place, path: PathBuf) -> Self {
        Self { disk: Arc::clone(&place.disk), path: Some(path), bytes: 0 }
    }
}

fn is_directory(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| [STATE, COPIED, IMPORT].iter().any(|it| extension == *it))
}

fn remove(disk: &dyn Disk, path: &Path) -> Result<(), DiskError> {
    if !is_directory(path) {
        return disk.remove(path);
    }
    // A crash must not leave a part of a state under the name of a whole one.
    let partial = path.with_extension(IMPORT);
    if partial != path {
        disk.rename(path, &partial)?;
        disk.sync_directory(path.parent().expect("it is among the snapshots"))?;
    }
    remove_directory(&partial)
}

impl Drop for Disposable {
    fn drop(&mut self) {
        // The next start removes what is left.
        let _ = self.path.as_ref().map(|path| remove(&*self.disk, path));
    }
}

/// A peer's snapshot that is durable and restored, but not in use yet.
pub(crate) struct Staged<M> {
    /// A state on disk stays closed until then, because a stopping member may leak this value.
    pub(crate) open: Box<dyn FnOnce() -> Result<State<M>, MachineError> + Send>,
    pub(crate) meta: SnapshotMeta,
    pub(crate) file: Disposable,
}

impl<M: Machine> Snapshots<M> {
    pub(crate) fn cluster(&self) -> u64 {
        self.0.place.cluster
    }

    pub(crate) fn kind(&self) -> &dyn Kind<M> {
        &*self.0.kind
    }

    /// The size of the latest snapshot; 0 without one.
    pub(crate) fn latest_bytes(&self) -> u64 {
        self.0.latest_bytes.load(Ordering::Relaxed)
    }

    /// Whether the state machine is an empty stand-in, which waits for a peer's snapshot.
    pub(crate) fn is_lost(&self) -> bool {
        matches!(*self.latest(), Latest::Lost { .. })
    }

    /// Waits until a snapshot is wanted. The caller must then wake the state machine.
    pub(crate) async fn wanted(&self) {
        self.0.wanted.notified().await;
    }

    pub(crate) fn take_wanted(&self) -> bool {
        self.0.is_wanted.swap(false, Ordering::Relaxed)
    }

    /// Opens the latest snapshot, if there is one. Each step verifies a block, and returns its size.
    pub(crate) fn verify_blocks(
        &self,
    ) -> Result<
        Option<impl Iterator<Item = Result<usize, MachineError>> + Send + use<M>>,
        MachineError,
    > {
        if !matches!(*self.latest(), Latest::File { .. }) {
            return Ok(None);
        }
        let mut reader = self.open()?;
        let blocks = (0..).map_while(move |number| reader.chunk(number).transpose());
        Ok(Some(blocks.map(|block| Ok(block?.len()))))
    }

    /// Makes the program's next write or read of a snapshot fail, so that a stop need not wait for a
    /// large state. The log still has all that the snapshot would have held.
    pub(crate) fn abandon(&self) {
        self.0.is_abandoned.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.0.is_abandoned.load(Ordering::Relaxed)
    }

    /// Asks for a snapshot although none is due.
    fn want(&self) {
        if self.has_export_failed() {
            return;
        }
        self.0.is_wanted.store(true, Ordering::Relaxed);
        self.0.wanted.notify_one();
    }

    /// Writes a snapshot durably, in place of the one before the latest.
    pub(crate) fn save(&self, header: &Header, snapshot: Snapshot) -> Result<(), MachineError> {
        let mut former = self.0.former.lock().unwrap_or_else(PoisonError::into_inner);
        // The next start removes what is left.
        let _ = former.take().map(|path| self.0.place.disk.remove(&path));
        let (mut blocks, mut file) = self.write(header, snapshot)?;
        self.publish(&mut blocks, &mut file, OWN)?;
        tracing::info!(index = blocks.index.0, bytes = file.bytes, "saved a snapshot");
        *former = self.keep(file, header.meta.clone()).path.take_if(|path| *path != blocks.path);
        Ok(())
    }

    /// Writes a partial file.
    fn write(
        &self,
        header: &Header,
        snapshot: Snapshot,
    ) -> Result<(Blocks, Disposable), MachineError> {
        let (blocks, file) = self.create(header.meta.last.index)?;
        let mut output = BlockWriter::new(&blocks);
        let mut guarded = Abandonable { stream: &mut output, is_abandoned: &self.0.is_abandoned };
        let written = guarded.write_all(&header.encode()).and_then(|()| snapshot.0(&mut guarded));
        // The program may have ignored the error, and the file would lack its end.
        guarded.check()?;
        output.finish()?;
        let hidden = written.map_err(MachineError::Save)?;
        if hidden.exist() && self.kind().hidden_after_restore(self, &blocks)? != hidden {
            return Err(MachineError::Save(io::Error::other(EncodingError::Inexact)));
        }
        Ok((blocks, file))
    }

    /// Keeps the file or directory of an installed state. Returns what it has replaced.
    pub(crate) fn keep_installed(
        &self,
        mut file: Disposable,
        meta: SnapshotMeta,
    ) -> Vec<Disposable> {
        if !self.kind().is_on_disk() {
            return vec![self.keep(file, meta)];
        }
        if let lost @ Latest::Lost { .. } = &mut *self.latest() {
            *lost = Latest::None;
        }
        let replaced = std::mem::replace(&mut *self.states(), Vec::from_iter(file.path.take()));
        replaced.into_iter().map(|path| Disposable::new(&self.0.place, path)).collect()
    }

    /// Makes a file the latest, unless a later one was installed meanwhile. Returns the other one.
    pub(crate) fn keep(&self, mut file: Disposable, meta: SnapshotMeta) -> Disposable {
        let mut latest = self.latest();
        if matches!(&*latest, Latest::File { meta: kept, .. } if kept.last.index > meta.last.index)
        {
            return file;
        }
        self.0.latest_bytes.store(file.bytes, Ordering::Relaxed);
        let path = file.path.take().expect("a file is kept once");
        if let Latest::File { path: old, .. } =
            std::mem::replace(&mut *latest, Latest::File { path, meta, is_damaged: false })
        {
            file.path = Some(old);
        }
        file
    }

    fn latest(&self) -> MutexGuard<'_, Latest> {
        self.0.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn states(&self) -> MutexGuard<'_, Vec<PathBuf>> {
        self.0.states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn new_path(&self, index: LogIndex, extension: &str) -> PathBuf {
        let serial = self.0.next_serial.fetch_add(1, Ordering::Relaxed);
        self.0.place.directory.join(format!("{}-{serial}.{extension}", index.0))
    }

    fn create(&self, index: LogIndex) -> Result<(Blocks, Disposable), MachineError> {
        let path = self.new_path(index, PARTIAL);
        let file = self.0.place.disk.open(&path, OpenOptions::CreateNew)?;
        let disposable = Disposable::new(&self.0.place, path.clone());
        Ok((Blocks { file, path, index }, disposable))
    }

    /// Makes a complete file durable under its final name.
    fn publish(
        &self,
        blocks: &mut Blocks,
        file: &mut Disposable,
        extension: &str,
    ) -> Result<(), MachineError> {
        let Place { disk, directory, .. } = &self.0.place;
        blocks.file.sync()?;
        let path = blocks.path.with_extension(extension);
        disk.rename(&blocks.path, &path)?;
        (file.path, file.bytes) = (Some(path.clone()), blocks.file.length()?);
        blocks.path = path;
        Ok(disk.sync_directory(directory)?)
    }

    /// Reads the header, which must belong to this group and to the file's name.
    fn read_header(
        &self,
        blocks: &Blocks,
        input: &mut BlockReader<'_>,
    ) -> Result<Header, MachineError> {
        let (header, file) = (Header::read(input), blocks.path.clone());
        input.failure.take().map_or(Ok(()), Err)?;
        match header {
            Ok(header) if header.cluster != self.cluster() => Err(MachineError::Foreign { file }),
            Ok(header) if header.meta.last.index == blocks.index => Ok(header),
            Err(HeaderError::Version(version)) => Err(MachineError::Newer { file, version }),
            _ => Err(blocks.damaged()),
        }
    }

    /// Returns the header of a peer's file, which must be the announced one, and the bytes after it.
    fn open_received<'a>(
        &self,
        blocks: &'a Blocks,
        announced: &SnapshotMeta,
    ) -> Result<(Header, BlockReader<'a>), MachineError> {
        let mut input = BlockReader::new(blocks);
        let header = self.read_header(blocks, &mut input)?;
        if header.meta == *announced { Ok((header, input)) } else { Err(blocks.damaged()) }
    }
}
