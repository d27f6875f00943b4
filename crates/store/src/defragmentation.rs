//! Gives the space that compactions have freed back to the disk, by copying the file while the store
//! stays in use.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_disk::Space;
use thiserror::Error;

use crate::directory::StateName;
use crate::error::StoreError;
use crate::rebuild::Rebuild;
use crate::store::Store;
use crate::{StoreConfig, StoredKv};

/// Room that the log and the flushes keep during the copy.
const RESERVE_BYTES: u64 = 64 << 20;

/// Why a store was not defragmented. It is unchanged, and stays in use.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum DefragmentationError {
    /// The copy might fill the disk.
    #[error("the copy of the store needs {needed} free bytes on its disk, which has {free}")]
    NoRoom {
        /// The bytes that must be free.
        needed: u64,
        /// The bytes that are.
        free: u64,
    },
    /// A repair rebuilds the file, or a snapshot has replaced it.
    #[error("the store is being repaired or replaced: try again afterwards")]
    Busy,
    /// The disk failed, or the file is damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// A copy of a store's file in the making. Dropping it removes the unfinished copy.
pub struct Defragmentation {
    store: Arc<Store>,
    name: StateName,
    config: StoreConfig,
    rebuild: Option<Rebuild>,
}

impl Defragmentation {
    /// Prepares to defragment the current state. Touches no file.
    pub fn of(stored: &StoredKv) -> Self {
        let (store, name) = (Arc::clone(stored.store()), stored.name());
        Self { store, name, config: stored.home().config, rebuild: None }
    }

    /// Copies about a mebibyte, on any thread. Breaks once the copy has replaced the file.
    ///
    /// # Errors
    /// See [`DefragmentationError`]. The next call begins again.
    pub fn step(&mut self) -> Result<ControlFlow<()>, DefragmentationError> {
        let rebuild = self.rebuild.take();
        let (directory, name) = (&self.store.directory, self.name);
        if self.store.failure().is_some() || !directory.is_in_use(self.store.file(), name) {
            return Err(DefragmentationError::Busy);
        }
        let mut rebuild = match rebuild {
            Some(rebuild) => rebuild,
            None => self.begin()?,
        };
        let step = rebuild.step(|| directory.publish_rebuilt(name))?;
        self.rebuild = step.is_continue().then_some(rebuild);
        Ok(step)
    }

    fn begin(&self) -> Result<Rebuild, DefragmentationError> {
        if let Ok(Space { total, free }) = Space::of(&self.store.directory.root) {
            // Pages are not full, so the copy is larger than its records.
            let copy = self.store.disk_bytes().min(self.store.used_bytes().saturating_mul(2));
            let needed = copy.saturating_add(RESERVE_BYTES.min(total / 4));
            if free < needed {
                return Err(DefragmentationError::NoRoom { needed, free });
            }
        }
        Rebuild::begin(&self.store, &self.config)?.ok_or(DefragmentationError::Busy)
    }
}

impl std::fmt::Debug for Defragmentation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Defragmentation").field("file", &self.store.file()).finish_non_exhaustive()
    }
}
