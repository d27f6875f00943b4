//! The data directory: its lock, the two copies of the [`NodeFile`], and the replicas.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate_disk::{Disk, DiskError, Lock, OpenOptions};
use quorate_range_cluster::Setup;
use quorate_range_placement::{FormatLevel, NodeNumber};

use crate::error::NodeError;
use crate::node_file::{NodeFile, Stage};

/// Several times the largest roster.
const FILE_BYTES_MAX: usize = 1 << 20;
const NODE: &str = "node";
const NODE_COPY: &str = "node.copy";
const NODE_NEW: &str = "node.new";
const LOCK: &str = "node.lock";
/// The directory of the replicas. A member has its own `log` one level higher.
pub(crate) const RANGES: &str = "ranges";
/// Names in the directory of a member, or of etcd.
const OF_MEMBER: [&str; 4] = ["log", "store", "member", "consul-node"];
const START_EMPTY: &str = "move the directory aside, and start the node with --join and an empty \
    one. Keep the old directory until `quorate sql doctor` finds no problems";

#[derive(Debug, thiserror::Error)]
pub(crate) enum DirectoryError {
    #[error("--data-dir: {0}")]
    Disk(#[from] DiskError),
    #[error("another process uses {0}: stop it, or choose another --data-dir")]
    InUse(PathBuf),
    #[error("{0} holds the data of a member for etcd or Consul: choose another --data-dir")]
    OfMember(PathBuf),
    #[error(
        "{0} and its copy are missing or outdated, but the directory holds data. Put them back, or \
         {START_EMPTY}"
    )]
    Lost(PathBuf),
    #[error("{0} was emptied while the node ran: check that its disk is mounted")]
    Vanished(PathBuf),
    #[error("{0} is damaged, and has no intact copy. Check the disk, {START_EMPTY}")]
    Damaged(PathBuf),
    #[error(
        "{path} has format {found}, but this program knows only {}: upgrade it",
        FormatLevel::LATEST
    )]
    Newer { path: PathBuf, found: u8 },
}

/// A locked data directory.
pub(crate) struct Directory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    updating: Mutex<()>,
    _lock: Box<dyn Lock>,
}

impl Directory {
    /// Creates the directory if it is missing.
    pub(crate) fn lock(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, DirectoryError> {
        let path = path.to_owned();
        disk.create_directory(&path)?;
        let names = disk.list(&path)?;
        let has = |name| names.iter().any(|found| found == name);
        if !has(NODE) && !has(NODE_COPY) && OF_MEMBER.into_iter().any(has) {
            return Err(DirectoryError::OfMember(path));
        }
        match disk.lock(&path.join(LOCK)) {
            Err(DiskError::Locked { .. }) => Err(DirectoryError::InUse(path)),
            lock => Ok(Self { disk, path, updating: Mutex::default(), _lock: lock? }),
        }
    }

    /// Returns `None` for a new node. Restores one copy from the other.
    pub(crate) fn read(&self) -> Result<Option<NodeFile>, DirectoryError> {
        // A killed process may have left a rename that is visible, but not durable.
        self.disk.sync_directory(&self.path)?;
        let file = match (self.read_one(NODE), self.read_one(NODE_COPY)) {
            (Err(error @ DirectoryError::Newer { .. }), _) => return Err(error),
            (Ok(first), Ok(second)) if first == second => first,
            (Ok(Some(file)), _) => Some(self.restore(NODE_COPY, file)),
            (_, Ok(Some(file))) => Some(self.restore(NODE, file)),
            (first, second) => first.and(second)?,
        };
        let has_cluster = file.as_ref().is_some_and(|file| file.seat().is_some());
        if !has_cluster && self.disk.exists(&self.path.join(RANGES))? {
            return Err(DirectoryError::Lost(self.path.join(NODE)));
        }
        Ok(file)
    }

    fn read_one(&self, name: &str) -> Result<Option<NodeFile>, DirectoryError> {
        let bytes = self.read_bytes(name)?;
        bytes.map(|bytes| NodeFile::decode(&bytes, &self.path.join(name))).transpose()
    }

    /// Reads a small file, if it exists.
    pub(crate) fn read_bytes(&self, name: &str) -> Result<Option<Vec<u8>>, DirectoryError> {
        let path = self.path.join(name);
        let file = match self.disk.open(&path, OpenOptions::ReadOnly) {
            Err(DiskError::NotFound { .. }) => return Ok(None),
            file => file?,
        };
        let mut bytes = vec![0; FILE_BYTES_MAX];
        let length = file.read_at(0, &mut bytes)?;
        bytes.truncate(length);
        Ok(Some(bytes))
    }

    /// One copy is enough to start, for example on a full disk.
    fn restore(&self, name: &str, content: NodeFile) -> NodeFile {
        match self.write_bytes(name, &content.encode()) {
            Ok(()) => tracing::warn!("restored {} from its copy", self.path.join(name).display()),
            Err(error) => tracing::warn!("cannot restore the file {name}: {error}"),
        }
        content
    }

    /// Replaces the file atomically and durably. The copy comes first, so it is never behind: an
    /// outdated stage would erase replicas that have served.
    pub(crate) fn write(&self, content: &NodeFile) -> Result<(), DirectoryError> {
        self.write_bytes(NODE_COPY, &content.encode())?;
        self.write_bytes(NODE, &content.encode())
    }

    /// Replaces a small file atomically and durably.
    pub(crate) fn write_bytes(&self, name: &str, content: &[u8]) -> Result<(), DirectoryError> {
        let new = self.path.join(NODE_NEW);
        let file = self.disk.open(&new, OpenOptions::Create)?;
        file.set_length(0)?;
        file.write_at(0, content)?;
        file.sync()?;
        self.disk.rename(&new, &self.path.join(name))?;
        Ok(self.disk.sync_directory(&self.path)?)
    }

    /// Changes the existing file, and returns it.
    pub(crate) fn update(
        &self,
        change: impl FnOnce(&mut NodeFile),
    ) -> Result<NodeFile, DirectoryError> {
        let _updating = self.updating.lock().expect("a panic ends the process");
        let before = self.read()?.ok_or_else(|| DirectoryError::Vanished(self.path.clone()))?;
        let mut file = before.clone();
        change(&mut file);
        if file != before {
            self.write(&file)?;
        }
        Ok(file)
    }

    /// Where the damaged replicas of a former node stay.
    pub(crate) fn aside(&self, number: NodeNumber) -> PathBuf {
        self.path.join(format!("damaged-{number}"))
    }

    /// Writes the first replicas, unless `file` says that they may have served.
    pub(crate) fn furnish(&self, file: &NodeFile, setup: &Setup) -> Result<(), NodeError> {
        let Stage::Entered(seat) = &file.stage else { return Ok(()) };
        if let Some(predecessor) = file.predecessors.last() {
            self.put_aside(predecessor.number).map_err(DirectoryError::from)?;
        }
        quorate_range_cluster::found(setup)?;
        self.update(|file| file.stage = Stage::Serving(seat.clone()))?;
        Ok(())
    }

    fn put_aside(&self, number: NodeNumber) -> Result<(), DiskError> {
        let (ranges, aside) = (self.path.join(RANGES), self.aside(number));
        // If both exist, a crash has interrupted the successor's first start.
        if self.disk.exists(&ranges)? && !self.disk.exists(&aside)? {
            self.disk.rename(&ranges, &aside)?;
            tracing::warn!(
                "the damaged data stays in {} until all ranges have replaced node {number}",
                aside.display()
            );
        }
        self.disk.sync_directory(&self.path)
    }
}

#[cfg(test)]
mod tests;
