//! The key-value store with its disk: applies commands, and makes the jobs for the store thread.

mod open;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_kv::{
    Applied, CheckpointCursor, Command, Copied, HistoryError, Kv, KvConfig, KvError, LongRead,
    LongRequest, RangeCursor, RangeRequest, RangeResponse, Revision, WatchRead,
};

pub use self::open::{MendingStart, Trust};
use crate::checkpoint::CheckpointWriter;
use crate::config::StoreConfig;
use crate::directory::{Directory, StagedName, StateName};
use crate::error::StoreError;
use crate::items::Item;
use crate::jobs::{CheckpointStep, Done, Job, StoreDone, StoreJob};
use crate::load::UsedCheckpoint;
use crate::mender::Mender;
use crate::position::{Identity, Position};
use crate::snapshot::{SnapshotReader, SnapshotWriter};
use crate::store::{Batch, Store};

/// The key-value store with its disk. Use [`kv`](Self::kv) to read from it.
#[derive(Debug)]
pub struct StoredKv {
    kv: Kv,
    store: Arc<Store>,
    home: Home,
    name: StateName,
    checkpoint: Option<UsedCheckpoint>,
    writing: Option<Writing>,
    is_flushing: bool,
    /// Bytes of the records and leases on disk after the last confirmed flush.
    flushed_bytes: u64,
    is_flush_delayed: bool,
    mender: Option<Arc<Mender>>,
    /// The damaged states that a stand-in replaces.
    replaced: Vec<StateName>,
    replayed_after: Option<StoreError>,
}

/// The directory and the configuration of a member's states.
#[derive(Clone)]
pub struct Home {
    pub(crate) directory: Arc<Directory>,
    pub(crate) identity: Identity,
    pub(crate) config: StoreConfig,
    pub(crate) kv_config: KvConfig,
}

/// A checkpoint in the making.
#[derive(Debug)]
struct Writing {
    cursor: CheckpointCursor,
    /// `None` while the store thread has it.
    writer: Option<CheckpointWriter>,
    /// Blocks of rows that wait for the next step.
    gathered: Vec<Vec<u8>>,
    gathered_bytes: usize,
}

/// The result of [`StoredKv::open`].
#[derive(Debug)]
pub struct Opened {
    /// The store. [`StoredKv::store`] has its position and the host's rows.
    pub stored: StoredKv,
    /// Errors of checkpoints, which only made the start slower.
    pub warnings: Vec<StoreError>,
}

/// The result of a step of background work.
#[derive(Debug)]
pub struct Background {
    /// A job for the store thread.
    pub job: Option<StoreJob>,
    /// Whether there is more to do now. If not, call again after the next command or job.
    pub more: bool,
    /// Whether the work waits for a flush, which is then needed even if no command follows.
    pub flush: bool,
}

/// A received state: complete and durable, but not in use.
#[derive(Debug)]
pub struct StagedKv {
    name: StagedName,
    store: Arc<Store>,
    kv: Kv,
}

impl StoredKv {
    fn new(home: Home, name: StateName, store: Arc<Store>, kv: Kv) -> Self {
        Self {
            flushed_bytes: store.used_bytes(),
            kv,
            store,
            home,
            name,
            checkpoint: None,
            writing: None,
            is_flushing: false,
            is_flush_delayed: false,
            mender: None,
            replaced: Vec::new(),
            replayed_after: None,
        }
    }

    /// Mends damage; `None` unless the store was [opened for that](Self::open_mending).
    pub fn mender(&self) -> Option<&Arc<Mender>> {
        self.mender.as_ref()
    }

    /// The damage because of which the store began anew when it was opened.
    pub fn replayed_after(&self) -> Option<&StoreError> {
        self.replayed_after.as_ref()
    }

    /// Whether the last flush waits until the mender has rebuilt the file. A later call of
    /// [`background`](Self::background) completes it.
    pub fn is_flush_delayed(&self) -> bool {
        self.is_flush_delayed
    }

    /// The key-value store.
    pub fn kv(&self) -> &Kv {
        &self.kv
    }

    /// The revision of the checkpoint that a start would use, or `None` if it would read every
    /// record.
    pub fn checkpoint_revision(&self) -> Option<Revision> {
        self.checkpoint.map(|checkpoint| checkpoint.revision)
    }

    /// As [`Kv::begin_range`]: begins a read in slices. Records that are not in memory can be read
    /// on another thread.
    ///
    /// # Errors
    /// As there.
    pub fn begin_range(&mut self, request: &RangeRequest) -> Result<RangeCursor, KvError> {
        self.kv.begin_range(request)
    }

    /// As [`Kv::begin_range_uncounted`].
    ///
    /// # Errors
    /// As there.
    pub fn begin_range_uncounted(
        &mut self,
        request: &RangeRequest,
    ) -> Result<RangeCursor, KvError> {
        self.kv.begin_range_uncounted(request)
    }

    /// As [`Kv::begin_long_read`].
    pub fn begin_long_read(&mut self, request: &LongRequest) -> LongRead {
        self.kv.begin_long_read(request)
    }

    /// As [`Kv::warm`]: caches values that were read from the disk.
    pub fn warm(&mut self, request: &RangeRequest, response: &RangeResponse) {
        self.kv.warm(request, response);
    }

    /// As [`Kv::limit_cache`].
    pub fn limit_cache(&mut self, bytes_max: usize) -> bool {
        self.kv.limit_cache(bytes_max)
    }

    /// As [`WatchRead::step`]: continues a read for watchers. Records that are not in memory can be
    /// read on another thread.
    pub fn step_watch(&mut self, read: &mut WatchRead) {
        read.step(&mut self.kv);
    }

    /// The records on disk, for reads on another thread, and for the reason of a [`HistoryError`].
    pub fn store(&self) -> &Arc<Store> {
        &self.store
    }

    pub(crate) fn name(&self) -> StateName {
        self.name
    }

    /// Sends and receives snapshots.
    pub fn home(&self) -> &Home {
        &self.home
    }

    /// Applies the command of the entry with this term and index.
    ///
    /// # Errors
    /// An old record that the command needs could not be read. [`Store::failure`] has the reason.
    /// The member must stop.
    pub fn apply(
        &mut self,
        term: u64,
        index: u64,
        command: &Command,
    ) -> Result<Applied, HistoryError> {
        self.kv.apply_in(term, index, command)
    }

    /// As [`apply`](Self::apply), but moves the values of puts out of the command.
    ///
    /// # Errors
    /// As there.
    pub fn apply_taking(
        &mut self,
        term: u64,
        index: u64,
        command: &mut Command,
    ) -> Result<Applied, HistoryError> {
        self.kv.apply_taking(term, index, command)
    }

    /// As [`Kv::apply_copy`].
    ///
    /// # Errors
    /// As there.
    pub fn apply_copy(&mut self, index: u64, copied: Copied) -> Result<(), KvError> {
        self.kv.apply_copy(index, copied)
    }

    /// Bytes of all records that compaction has not removed, and of all leases, on disk or still to
    /// be flushed. Reads no file. The file on disk is larger, but reuses the space of removed
    /// records.
    pub fn used_bytes(&self) -> u64 {
        self.flushed_bytes.saturating_add(self.kv.unflushed_bytes() as u64)
    }

    /// Whether a flush is under way.
    pub fn is_flushing(&self) -> bool {
        self.is_flushing
    }

    /// Returns a job that makes all changes since the last flush durable, together with their
    /// position in the log and rows of the host. Each row replaces the row with its number, or
    /// removes it if it is empty. The host should have few and small rows, because each flush reads
    /// all of them.
    ///
    /// # Panics
    /// If a flush is under way, the position is before the last one, or a row has number 0.
    pub fn take_flush(&mut self, position: Position, system: Vec<(u64, Vec<u8>)>) -> StoreJob {
        self.take_flush_with(position, system, Vec::new())
    }

    /// As [`take_flush`](Self::take_flush), and also writes these items. The host may have any number
    /// of items. They use the row with the number `u64::MAX`.
    ///
    /// # Panics
    /// As there.
    pub fn take_flush_with(
        &mut self,
        position: Position,
        system: Vec<(u64, Vec<u8>)>,
        items: Vec<Item>,
    ) -> StoreJob {
        assert!(!self.is_flushing, "one flush at a time");
        self.is_flushing = true;
        let begun = self.writing.as_ref().map(|writing| writing.cursor.revision());
        let used = self.checkpoint_revision();
        let marks: BTreeSet<Revision> = begun.into_iter().chain(used).collect();
        let flush = self.kv.take_flush();
        let batch = Batch { position, flush, system, items, marks };
        self.job(Job::Flush(Box::new(batch)))
    }

    /// Does a small step of background work, for a compaction and a checkpoint. It takes about as
    /// long as a command.
    ///
    /// # Errors
    /// As [`apply`](Self::apply).
    pub fn background(&mut self) -> Result<Background, HistoryError> {
        if self.is_flush_delayed
            && let Some(done) = self.store.take_delayed_flush()
        {
            let _ = self.done(StoreDone { name: self.name, done });
        }
        let walked = if self.kv.compaction_is_done() { Ok(false) } else { self.kv.compact_step() };
        // The walk continues once the mender has a copy of the records.
        let walking =
            walked.or_else(|error| self.store.is_being_mended().then_some(false).ok_or(error))?;
        if self.writing.is_none() && self.checkpoint_is_due() {
            let job = Some(self.begin_checkpoint());
            return Ok(Background { job, more: true, flush: false });
        }
        let mut background = self.checkpoint_step();
        // Records that a compaction freed take up space until the next flush. The compaction may
        // have to wait for it, too.
        let freed = !walking && self.kv.has_forgotten();
        background.flush |= freed && !self.kv.is_flushing();
        background.more |= walking || background.job.is_some();
        Ok(background)
    }

    /// Processes the result of a job. After a flush, returns the index of the log up to which the
    /// store is now durable.
    pub fn done(&mut self, done: StoreDone) -> Option<u64> {
        let StoreDone { name, done } = done;
        if name != self.name {
            // The job belonged to a state that a snapshot has replaced.
            return None;
        }
        match done {
            Done::Flushed { index, record_bytes } => {
                self.kv.flushed();
                (self.is_flushing, self.is_flush_delayed) = (false, false);
                self.flushed_bytes = self.store.used_bytes();
                if let Some(checkpoint) = &mut self.checkpoint {
                    checkpoint.record_bytes_since += record_bytes;
                }
                Some(index)
            }
            Done::Delayed => {
                self.is_flush_delayed = true;
                None
            }
            Done::Slice(writer) => {
                let writing = self.writing.as_mut().expect("a step belongs to a checkpoint");
                writing.writer = Some(writer);
                None
            }
            Done::Checkpoint { revision, file_bytes } => {
                self.writing = None;
                self.kv.checkpoint_stored(revision);
                let record_bytes_since = self.store.record_bytes_after(revision);
                self.checkpoint = Some(UsedCheckpoint { revision, file_bytes, record_bytes_since });
                None
            }
            Done::Retired => None,
        }
    }

    /// As [`Home::snapshot`] for this store.
    ///
    /// # Errors
    /// As there.
    pub fn snapshot(&self) -> Result<SnapshotReader, StoreError> {
        self.home.snapshot(&self.store)
    }

    fn checkpoint_is_due(&self) -> bool {
        let since = match &self.checkpoint {
            // A rebuild has removed its mark.
            Some(checkpoint) if !self.store.has_mark(checkpoint.revision) => return true,
            Some(checkpoint) => checkpoint.record_bytes_since,
            None => self.store.record_bytes(),
        };
        let config = &self.home.config;
        let last = self.checkpoint.map_or(0, |checkpoint| checkpoint.file_bytes);
        let part = last.saturating_mul(config.checkpoint_percent) / 100;
        since >= part.max(config.checkpoint_bytes_min)
    }

    fn begin_checkpoint(&mut self) -> StoreJob {
        let cursor = self.kv.begin_checkpoint();
        let job = Job::BeginCheckpoint(cursor.revision());
        let gathered = Vec::new();
        self.writing = Some(Writing { cursor, writer: None, gathered, gathered_bytes: 0 });
        self.job(job)
    }

    /// Continues the checkpoint in the making: adds a slice if there is room, and returns the
    /// gathered blocks as a job once the last step is done.
    fn checkpoint_step(&mut self) -> Background {
        let idle = Background { job: None, more: false, flush: false };
        let Some(writing) = &mut self.writing else { return idle };
        let mut more = false;
        if writing.cursor.ended_at().is_none()
            && writing.gathered_bytes < self.home.config.checkpoint_waiting_bytes_max
        {
            let mut block = Vec::new();
            let keys_max = self.home.config.checkpoint_slice_keys;
            more = self.kv.checkpoint_slice(&mut writing.cursor, keys_max, &mut block);
            writing.gathered_bytes += block.len();
            writing.gathered.extend((!block.is_empty()).then_some(block));
        }
        if writing.writer.is_none() {
            return Background { more, ..idle };
        }
        let step = match writing.cursor.ended_at() {
            _ if !writing.gathered.is_empty() => {
                writing.gathered_bytes = 0;
                CheckpointStep::Rows(std::mem::take(&mut writing.gathered))
            }
            Some(ended) if self.kv.checkpoint_is_covered(&writing.cursor) => {
                CheckpointStep::End { revision: writing.cursor.revision(), ended }
            }
            Some(_) => return Background { flush: !self.kv.is_flushing(), ..idle },
            None => return Background { more, ..idle },
        };
        let job = writing.writer.take().map(|writer| self.job(Job::Checkpoint(writer, step)));
        Background { job, more, flush: false }
    }

    fn job(&self, job: Job) -> StoreJob {
        StoreJob { name: self.name, store: Arc::clone(&self.store), job }
    }
}

impl Home {
    /// The owner of these states.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// A snapshot of the durable content of a store, for another member. Can be called on any
    /// thread.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn snapshot(&self, store: &Arc<Store>) -> Result<SnapshotReader, StoreError> {
        if store.file() == self.directory.root {
            return Err(StoreError::Unloaded { directory: self.directory.root.clone() });
        }
        SnapshotReader::new(store, self.config.snapshot_chunk_bytes)
    }

    /// Begins to receive a snapshot. Can be called on any thread, for one snapshot at a time.
    ///
    /// # Errors
    /// [`StoreError::SnapshotUnderWay`], and errors of the disk.
    pub fn receive(&self) -> Result<SnapshotWriter, StoreError> {
        SnapshotWriter::new(self.clone())
    }
}

impl StagedKv {
    pub(crate) fn new(name: StagedName, store: Arc<Store>, kv: Kv) -> Self {
        Self { name, store, kv }
    }

    /// The position in the log that the state reaches.
    pub fn position(&self) -> Position {
        self.store.position()
    }

    /// The records on disk, and the host's rows.
    pub fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// Replaces the state of `stored`, in memory only. Call it once the snapshot is durable in the
    /// log: a start would then choose this state too.
    ///
    /// Returns a job that frees the memory of the old state and removes its files. Run it after all
    /// earlier jobs, whose results are ignored. If it is not run, the next start removes the files.
    /// Reads in slices that began in the old state must not continue in the new one, but can finish
    /// with what they have.
    pub fn install(self, stored: &mut StoredKv) -> StoreJob {
        let Self { name: staged, store, kv } = self;
        let name = staged.name;
        // Current before it is no longer staged, so that its name is never free.
        staged.directory.set_current(name);
        drop(staged);
        stored.checkpoint = None;
        stored.writing = None;
        stored.flushed_bytes = store.used_bytes();
        (stored.is_flushing, stored.is_flush_delayed) = (false, false);
        stored.mender.iter().for_each(|mender| mender.installed(name, &store));
        let mut others = std::mem::take(&mut stored.replaced);
        others.retain(|other| *other != name);
        let old_name = std::mem::replace(&mut stored.name, name);
        let old_store = std::mem::replace(&mut stored.store, store);
        let old_kv = std::mem::replace(&mut stored.kv, kv);
        StoreJob { name: old_name, store: old_store, job: Job::Retire(Box::new(old_kv), others) }
    }

    /// Removes a state that will not be installed. Its snapshot must not be in the log. If the
    /// state is only dropped, the next start decides about its file.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn discard(self) -> Result<(), StoreError> {
        drop((self.store, self.kv));
        self.name.directory.remove_state(self.name.name)
    }
}

impl std::fmt::Debug for Home {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Home").field("root", &self.directory.root).finish_non_exhaustive()
    }
}
