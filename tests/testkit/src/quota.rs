//! A directory under a quota that `statvfs` does not show.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Far more than any quota. The image is sparse.
const DISK_BYTES: u64 = 4 << 30;

/// A Btrfs file system in a file, mounted until this is dropped.
pub struct Quota(PathBuf);

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

impl Quota {
    /// Returns `None` without root, Btrfs or its programs.
    pub fn mount(path: &Path, mebibytes: u64) -> Option<Self> {
        let image = path.with_extension("image");
        fs::create_dir_all(path).expect("a directory");
        File::create(&image).and_then(|file| file.set_len(DISK_BYTES)).expect("an image");
        let is_mounted = succeeds(Command::new("mkfs.btrfs").arg(&image))
            && succeeds(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(path));
        let quota = is_mounted.then(|| Self(path.to_owned()))?;
        quota.btrfs(&["quota", "enable"]);
        quota.limit(mebibytes);
        Some(quota)
    }

    /// Changes the quota.
    pub fn limit(&self, mebibytes: u64) {
        self.btrfs(&["qgroup", "limit", &format!("{mebibytes}M")]);
    }

    fn btrfs(&self, arguments: &[&str]) {
        assert!(succeeds(Command::new("btrfs").args(arguments).arg(&self.0)), "{arguments:?}");
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        // Lazy, because the server ends a moment later.
        succeeds(Command::new("umount").arg("-l").arg(&self.0));
    }
}
