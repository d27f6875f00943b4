//! The engine's files, and the order of syncs that makes a commit atomic.
//!
//! There is one manifest, and a rename replaces it. So no earlier state exists that a start could
//! fall back to. A manifest names only files whose syncs all succeeded, and no file changes after
//! that. So the system's cache cannot differ from the disk, and a start need not drop it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use quorate_disk::{Disk, DiskError, File, OpenOptions};

use crate::cache::Cache;
use crate::error::{Damage, EngineError};
use crate::manifest::{Format, Manifest};

const MANIFEST: &str = "manifest";
const NEW_MANIFEST: &str = "manifest.new";
const TABLE_SUFFIX: &str = ".table";

/// The bytes of the tables that an engine has completed since it was opened.
#[derive(Clone, Copy, Debug, Default)]
pub struct Written {
    /// By flushes.
    pub flushed_bytes: u64,
    /// By compactions.
    pub compacted_bytes: u64,
}

pub(crate) struct Directory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    pub(crate) cache: Cache,
    pub(crate) written: Mutex<Written>,
    next_table: AtomicU64,
    table_bytes: AtomicU64,
    is_upgraded: AtomicBool,
}

impl Directory {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: &Path, cache_bytes: usize) -> Self {
        let cache = Cache::new(cache_bytes);
        Self {
            disk,
            path: path.into(),
            cache,
            written: Mutex::default(),
            next_table: 0.into(),
            table_bytes: 0.into(),
            is_upgraded: false.into(),
        }
    }

    /// The format of new files. It never falls.
    pub(crate) fn format(&self) -> Format {
        if self.is_upgraded.load(Relaxed) { Format::Two } else { Format::One }
    }

    pub(crate) fn upgrade_format(&self) {
        self.is_upgraded.store(true, Relaxed);
    }

    /// Reads the manifest.
    pub(crate) fn recover(&self) -> Result<Manifest, EngineError> {
        let path = self.path.join(MANIFEST);
        let file = self.open_required(&path)?;
        let mut bytes = vec![0; file.length()? as usize];
        let read = file.read_at(0, &mut bytes)?;
        let manifest = Manifest::decode(&bytes[..read], &path)?;
        // A killed process may have renamed the manifest without a sync. A power failure must not
        // bring back the old one after this process has acted on the new one.
        self.disk.sync_directory(&self.path)?;
        self.next_table.store(manifest.next_table, Relaxed);
        self.is_upgraded.store(manifest.format == Format::Two, Relaxed);
        Ok(manifest)
    }

    /// Replaces the manifest durably. The content of its tables must be durable already.
    pub(crate) fn commit(&self, manifest: &Manifest) -> Result<(), EngineError> {
        let new = self.path.join(NEW_MANIFEST);
        if self.disk.exists(&new)? {
            self.disk.remove(&new)?;
        }
        self.disk.open(&new, OpenOptions::CreateNew)?.write_durable_at(0, &manifest.encode())?;
        // Without this sync, a crash could keep the rename and lose the names of new tables.
        self.disk.sync_directory(&self.path)?;
        self.disk.rename(&new, &self.path.join(MANIFEST))?;
        Ok(self.disk.sync_directory(&self.path)?)
    }

    /// Removes the tables that the manifest does not name.
    pub(crate) fn remove_leftovers(&self, manifest: &Manifest) -> Result<(), EngineError> {
        let used = manifest.runs.iter().flatten().map(|table| table.number);
        let live: BTreeSet<_> = used.chain(manifest.losses.iter().map(|loss| loss.table)).collect();
        for name in self.disk.list(&self.path)? {
            let number = name.strip_suffix(TABLE_SUFFIX).and_then(|digits| digits.parse().ok());
            if number.is_some_and(|number| !live.contains(&number)) {
                self.disk.remove(&self.path.join(name))?;
            }
        }
        Ok(())
    }

    /// Opens a file whose absence is damage.
    pub(crate) fn open_required(&self, path: &Path) -> Result<Box<dyn File>, EngineError> {
        self.disk.open(path, OpenOptions::ReadOnly).map_err(|error| match error {
            DiskError::NotFound { .. } => Damage::Missing.in_file(path),
            error => error.into(),
        })
    }

    pub(crate) fn table_path(&self, number: u64) -> PathBuf {
        self.path.join(format!("{number:010}{TABLE_SUFFIX}"))
    }

    pub(crate) fn next_table_number(&self) -> u64 {
        self.next_table.load(Relaxed)
    }

    pub(crate) fn take_table_number(&self) -> u64 {
        self.next_table.fetch_add(1, Relaxed)
    }

    pub(crate) fn create_table(&self, number: u64) -> Result<Box<dyn File>, DiskError> {
        self.disk.open(&self.table_path(number), OpenOptions::CreateNew)
    }

    pub(crate) fn remove_table(&self, number: u64) -> Result<(), DiskError> {
        match self.disk.remove(&self.table_path(number)) {
            // No reader needs the file of a loss, so the operator may have taken it away.
            Err(DiskError::NotFound { .. }) => Ok(()),
            removed => removed,
        }
    }

    /// The bytes of all open tables. A removed file keeps its space until it is closed.
    pub(crate) fn table_bytes(&self) -> u64 {
        self.table_bytes.load(Relaxed)
    }

    pub(crate) fn table_opened(&self, bytes: u64) {
        self.table_bytes.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn table_closed(&self, bytes: u64) {
        self.table_bytes.fetch_sub(bytes, Relaxed);
    }
}
