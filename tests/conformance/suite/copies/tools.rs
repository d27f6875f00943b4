//! Backups and restores of a data directory, with the tools that operators use.

use std::fs;
use std::path::Path;

use testkit::process::{program, run};
use testkit::quota::Quota;

/// Far more than a test writes.
const VOLUME_MEBIBYTES: u64 = 3000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tool {
    /// Restores into the directory, and skips its unchanged files.
    Rsync,
    /// Restores into the emptied directory.
    Tar,
    /// `cp -a` replaces the directory.
    Cp,
    /// A snapshot replaces the subvolume, and keeps all inodes and times of birth.
    Btrfs,
}

/// Makes a data directory a link to a subvolume, on a file system of its own. `None` without root or
/// Btrfs.
pub(super) async fn put_on_btrfs(data: &Path) -> Option<Quota> {
    let volume = Quota::mount(&data.with_extension("volume"), VOLUME_MEBIBYTES)?;
    shell("btrfs subvolume create $1.volume/data && ln -s $1.volume/data $1", data).await;
    Some(volume)
}

impl Tool {
    /// Replaces the backup beside the directory. Its process may be running.
    pub(super) async fn back_up(self, data: &Path) {
        let script = match self {
            // 24 and 1 mean that a file has vanished or changed meanwhile. rsync takes a file that has
            // shrunk, as a recycled segment can, for any other error, so an operator repeats it.
            Self::Rsync => {
                "copy() { rsync -a --delete $1/ $1.backup/ || [ $? = 24 ]; }; copy $1 || copy $1"
            }
            Self::Tar => "tar -cf $1.backup -C $1 . || [ $? = 1 ]",
            // cp has one status for all errors, so an operator repeats it.
            Self::Cp => {
                "for try in 1 2 3 4 5; do rm -rf $1.backup; cp -a $1 $1.backup && exit; done; exit 1"
            }
            Self::Btrfs => {
                "cd $1.volume && { [ ! -e backup ] || btrfs subvolume delete backup; } &&
                 btrfs subvolume snapshot -r data backup"
            }
        };
        shell(script, data).await;
    }

    /// The process must be down.
    pub(super) async fn restore(self, data: &Path) {
        let script = match self {
            Self::Rsync => "rsync -a --delete $1.backup/ $1/",
            Self::Tar => "find $1 -mindepth 1 -delete && tar -xf $1.backup -C $1",
            Self::Cp => "rm -r $1 && cp -a $1.backup $1",
            Self::Btrfs => {
                "cd $1.volume && btrfs subvolume delete data && btrfs subvolume snapshot backup data"
            }
        };
        shell(script, data).await;
    }
}

/// Runs a script with the data directory as `$1`.
pub(super) async fn shell(script: &str, data: &Path) {
    let mut command = program(Path::new("sh"));
    // The scripts do not quote the path, so the shell must neither split nor expand it.
    command.arg("-fc").arg(format!("IFS=; {script}")).arg("sh").arg(data);
    let ended = run(command).await;
    assert_eq!(ended.status, Some(0), "{script}: {}", ended.stderr);
}

/// Whether the log of a member or a node has begun a second segment.
pub(super) fn has_rotated(data: &Path) -> bool {
    let logs = ["log", "ranges/log"].into_iter().flat_map(|log| fs::read_dir(data.join(log)));
    let mut names = logs.flatten().flatten().flat_map(|file| file.file_name().into_string());
    names.any(|name| name.ends_with(".segment") && name != "00000001.segment")
}
