//! Runs programs that refuse to run as root, such as PostgreSQL.

use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

/// Every Unix has this unprivileged ID.
const OVERFLOW_ID: u32 = 65534;

/// A temporary directory of this user, or of an unprivileged user if this is root.
pub struct Home {
    directory: TempDir,
    is_root: bool,
}

impl Home {
    /// Creates the directory.
    pub fn create() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let is_root = directory.path().metadata().expect("it exists").uid() == 0;
        if is_root {
            chown(&directory, Some(OVERFLOW_ID), None).expect("root may do that");
        }
        Self { directory, is_root }
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Makes a command run in the directory, as its owner.
    pub fn adopt(&self, mut command: Command) -> Command {
        command.current_dir(self.path()).env("HOME", self.path());
        if self.is_root {
            command.uid(OVERFLOW_ID).gid(OVERFLOW_ID);
        }
        command
    }
}
