//! Moves the log or the store of a member out of the way.

use std::path::Path;

use quorate_disk::{Disk, DiskError, RealDisk};
use quorate_raft::EntryId;

use super::recovery::fresh_log::remove;

/// What happens to data that is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OldData {
    /// It has no entries.
    Remove,
    /// It stays as `NAME.discarded` until the next time.
    Keep,
    /// It has this committed entry, which the cluster has lost. It stays for good.
    LastCopy(EntryId),
}

impl OldData {
    /// The name under which a directory stays.
    pub(super) fn kept_name(self, name: &str) -> Option<String> {
        match self {
            Self::Remove => None,
            Self::Keep => Some(format!("{name}.discarded")),
            Self::LastCopy(entry) => Some(format!("{name}.lost-{}-{}", entry.term, entry.index)),
        }
    }

    /// Durably frees the name of a directory.
    pub(super) fn clear(self, parent: &Path, name: &str) -> Result<(), DiskError> {
        let old = parent.join(name);
        if let Some(kept) = self.kept_name(name).map(|kept| parent.join(kept))
            && RealDisk.exists(&old)?
        {
            remove(&kept)?;
            RealDisk.rename(&old, &kept)?;
            tracing::warn!(
                directory = %kept.display(),
                "kept the old data; keep it until you have checked that the cluster lacks nothing"
            );
        }
        remove(&old)?;
        RealDisk.sync_directory(parent)
    }
}
