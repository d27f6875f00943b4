//! What an operator decides about a copy. A command leaves a file that the process looks for. That
//! needs no quorum and no login, and works for every kind of process, running or not.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use quorate_raft_founding::mark::{Epoch, Files, Mark};
use thiserror::Error;

use super::OwnMark;
use super::file::{FoundMark, MarkError};

/// An operator's decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// A doubtful member stops waiting for the members that are down. Or a copy that has met its
    /// original may start again, and replace it.
    Vouch,
    /// The cluster is no clone, so the earlier backups are its own.
    Confirm,
}

/// Why a decision was not stored.
#[derive(Debug, Error)]
pub enum DecisionError {
    #[error(
        "{} has no file `mark`: name the directory that contains `log`, after this release has run on it",
        .0.display()
    )]
    NoMark(PathBuf),
    #[error("no process has run on this copy yet: start it first, since it may need no decision")]
    NotStarted,
    #[error("nothing to do: this directory does not wait for that decision")]
    NotNeeded,
    #[error(transparent)]
    File(#[from] MarkError),
}

impl OwnMark {
    /// Whether the member is doubtful, and no operator has vouched for it. May look for a file.
    pub fn needs_all_peers(&self) -> bool {
        self.read(|mark| mark.is_doubtful)
            && !Decision::Vouch.path(&self.directory, self.epoch).exists()
    }
}

impl Decision {
    /// Stores it for the member whose log is in this directory.
    ///
    /// # Errors
    /// The member does not wait for it, or the disk fails.
    pub fn make(self, directory: &Path) -> Result<(), DecisionError> {
        let found = FoundMark::read(directory)?;
        let found = found.ok_or_else(|| DecisionError::NoMark(directory.to_owned()))?;
        if found.files == Files::Copied && !found.mark.is_duplicate {
            return Err(DecisionError::NotStarted);
        }
        if !self.is_awaited_by(&found.mark) {
            return Err(DecisionError::NotNeeded);
        }
        let path = self.path(directory, found.mark.epoch);
        let create = || -> io::Result<()> {
            File::create(&path)?;
            File::open(directory)?.sync_all()
        };
        Ok(create().map_err(|error| MarkError { path, error })?)
    }

    /// Whether it would change anything.
    pub fn is_awaited_by(self, mark: &Mark) -> bool {
        match self {
            Self::Vouch => mark.is_doubtful || mark.is_duplicate,
            Self::Confirm => mark.is_unconfirmed,
        }
    }

    /// Whether the file exists. Removes it once the stored mark has no use for it.
    pub(super) fn look(self, directory: &Path, stored: &Mark) -> bool {
        let path = self.path(directory, stored.epoch);
        if !self.is_awaited_by(stored) {
            let _ = fs::remove_file(&path);
        }
        path.exists()
    }

    /// The name has the epoch, so a further copy of the directory does not inherit the decision.
    fn path(self, directory: &Path, Epoch(epoch): Epoch) -> PathBuf {
        directory.join(match self {
            Self::Vouch => format!("vouched-{epoch:x}"),
            Self::Confirm => format!("confirmed-{epoch:x}"),
        })
    }
}
