//! The work that waits for the disk, which a host does on its store thread.

use std::fmt;
use std::sync::Arc;

use quorate_kv::{Kv, Revision};

use crate::checkpoint::CheckpointWriter;
use crate::directory::StateName;
use crate::error::StoreError;
use crate::store::{Batch, Store};

/// Work for the disk. Run jobs one at a time, in the order in which they were returned.
#[must_use = "the store waits until the job is done"]
pub struct StoreJob {
    pub(crate) name: StateName,
    pub(crate) store: Arc<Store>,
    pub(crate) job: Job,
}

/// The result of a job, for [`StoredKv::done`](crate::StoredKv::done).
#[derive(Debug)]
#[must_use = "the store waits for it"]
pub struct StoreDone {
    pub(crate) name: StateName,
    pub(crate) done: Done,
}

pub(crate) enum Job {
    Flush(Box<Batch>),
    /// Begins a checkpoint of this revision.
    BeginCheckpoint(Revision),
    Checkpoint(CheckpointWriter, CheckpointStep),
    /// Removes the files of a replaced state and of these others, after it frees the memory.
    Retire(Box<Kv>, Vec<StateName>),
}

pub(crate) enum CheckpointStep {
    /// Writes blocks of rows.
    Rows(Vec<Vec<u8>>),
    End {
        revision: Revision,
        ended: Revision,
    },
}

#[derive(Debug)]
pub(crate) enum Done {
    Flushed {
        index: u64,
        record_bytes: u64,
    },
    /// The flush has met damage, and waits for the rebuild.
    Delayed,
    Slice(CheckpointWriter),
    Checkpoint {
        revision: Revision,
        file_bytes: u64,
    },
    Retired,
}

impl StoreJob {
    /// Does the job. Its changes are durable when this returns.
    ///
    /// # Errors
    /// Errors of the disk, and [`StoreError::Stopped`] after an earlier failure. The member must
    /// then stop.
    pub fn run(self) -> Result<StoreDone, StoreError> {
        let Self { name, store, job } = self;
        let directory = Arc::clone(&store.directory);
        let done = match job {
            Job::Flush(batch) => store.flush(*batch)?,
            Job::BeginCheckpoint(revision) => {
                let (path, identity) = (directory.checkpoint_new(name), store.identity());
                let disk = &*directory.disk;
                Done::Slice(CheckpointWriter::create(disk, &path, identity, revision)?)
            }
            Job::Checkpoint(mut writer, CheckpointStep::Rows(blocks)) => {
                blocks.iter().try_for_each(|block| writer.block(block))?;
                Done::Slice(writer)
            }
            Job::Checkpoint(writer, CheckpointStep::End { revision, ended }) => {
                let file_bytes = writer.finish(ended)?;
                let path = directory.checkpoint(name, revision);
                directory.rename(&directory.checkpoint_new(name), &path)?;
                directory.remove_checkpoints(name, Some(revision))?;
                Done::Checkpoint { revision, file_bytes }
            }
            Job::Retire(kv, others) => {
                drop((store, kv));
                others.into_iter().chain([name]).try_for_each(|it| directory.remove_state(it))?;
                Done::Retired
            }
        };
        Ok(StoreDone { name, done })
    }
}

impl fmt::Debug for StoreJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match &self.job {
            Job::Flush(_) => "flush",
            Job::BeginCheckpoint(_) | Job::Checkpoint(..) => "checkpoint",
            Job::Retire(..) => "retire",
        };
        f.debug_tuple("StoreJob").field(&what).finish()
    }
}
