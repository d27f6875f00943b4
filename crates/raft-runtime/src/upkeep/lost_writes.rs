//! Remembers that a member had to discard committed entries. That happens only if the data
//! directories of a majority were rolled back.
//!
//! The member rejoins with an empty directory, so a file records the loss until an operator has seen
//! it. Its text names the directories that hold the entries.

use std::path::PathBuf;

use quorate_disk::{Disk as _, DiskError, OpenOptions, RealDisk};

use super::paths::{DataPaths, LOG_DIRECTORY};
use crate::old_data::{OldData, kept_name};

const FILE: &str = "lost-writes";

/// The record of a loss.
pub struct LostWrites {
    /// Its file, whose removal ends the reports.
    pub file: PathBuf,
    /// The directories that hold the entries.
    pub kept_in: String,
}

impl LostWrites {
    /// Reads the record, if there is one.
    pub fn find(paths: &DataPaths) -> Option<Self> {
        let file = paths.state_parent.join(FILE);
        let kept_in = String::from_utf8_lossy(&std::fs::read(&file).ok()?).trim_end().to_owned();
        Some(Self { file, kept_in })
    }

    /// Durably notes where the data is about to be moved.
    pub(super) fn note(paths: &DataPaths, old: OldData) -> Result<(), DiskError> {
        let kept = [(&paths.log_parent, LOG_DIRECTORY), (&paths.state_parent, paths.state_name)]
            .map(|(parent, name)| parent.join(kept_name(name, old).unwrap_or_default()));
        let text = format!("{} and {}\n", kept[0].display(), kept[1].display());
        let file = RealDisk.open(&paths.state_parent.join(FILE), OpenOptions::Create)?;
        file.write_durable_at(file.length()?, text.as_bytes())?;
        RealDisk.sync_directory(&paths.state_parent)
    }
}
