//! Moves the log or the store of a member out of the way.

use std::path::Path;
use std::{fs, io};

use quorate_disk::{Disk, DiskError, Operation, RealDisk};
use quorate_raft::EntryId;
pub use quorate_raft_founding::healing::OldData;

/// The name under which a directory stays.
pub(crate) fn kept_name(name: &str, old: OldData) -> Option<String> {
    match old {
        OldData::Remove => None,
        OldData::Keep => Some(format!("{name}.discarded")),
        OldData::LastCopy(EntryId { term, index }) => Some(format!("{name}.lost-{term}-{index}")),
    }
}

/// Durably frees the name of a directory.
pub fn clear_directory(parent: &Path, name: &str, old: OldData) -> Result<(), DiskError> {
    let directory = parent.join(name);
    if let Some(kept) = kept_name(name, old).map(|kept| parent.join(kept))
        && RealDisk.exists(&directory)?
    {
        make_way(&kept)?;
        RealDisk.rename(&directory, &kept)?;
        tracing::warn!(
            directory = %kept.display(),
            "kept the old data; keep it until you have checked that the cluster lacks nothing"
        );
    }
    remove_directory(&directory)?;
    RealDisk.sync_directory(parent)
}

/// Removes a directory with its content, if it exists.
pub fn remove_directory(directory: &Path) -> Result<(), DiskError> {
    match fs::remove_dir_all(directory) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            let (operation, path) = (Operation::Remove, directory.to_owned());
            Err(DiskError::Io { operation, path, source })
        }
        _ => Ok(()),
    }
}

/// Gives a number to earlier data of this name, because it may be the last copy of a write.
fn make_way(kept: &Path) -> Result<(), DiskError> {
    let (mut free, mut number) = (kept.to_owned(), 0);
    while RealDisk.exists(&free)? {
        number += 1;
        let mut name = kept.as_os_str().to_owned();
        name.push(format!(".{number}"));
        free = name.into();
    }
    if number == 0 { Ok(()) } else { RealDisk.rename(kept, &free) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_data_never_replaces_earlier_data() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name);
        for content in ["first", "second", "third"] {
            fs::create_dir(path("log")).expect("the name is free");
            fs::write(path("log/file"), content).expect("written");
            clear_directory(directory.path(), "log", OldData::Keep).expect("moved");
        }
        let read = |name| fs::read_to_string(path(name).join("file")).expect("it was kept");
        let kept = ["log.discarded.1", "log.discarded.2", "log.discarded"].map(read);
        assert_eq!(kept, ["first", "second", "third"]);
    }
}
