//! Tells a file from its copies. Renaming it, changing its owner and mounting its disk elsewhere all
//! keep its inode and its time of birth.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::time::UNIX_EPOCH;

use crate::proto::FileIdentity;

/// What a file system keeps from one mount to the next.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux names the type"))]
enum Stable {
    Nothing,
    Birth,
    BirthAndInode,
}

impl FileIdentity {
    pub(super) fn of(file: &File) -> Self {
        let (Ok(metadata), stable) = (file.metadata(), stable_parts(file)) else {
            return Self::default();
        };
        let birth = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Self {
            inode: (stable == Stable::BirthAndInode).then(|| metadata.ino()),
            birth_ns: birth
                .filter(|_| stable != Stable::Nothing)
                .map(|time| time.as_nanos() as u64),
        }
    }

    /// What either side does not know is no evidence.
    pub(super) fn differs_from(&self, other: &Self) -> bool {
        let parts = [self.inode.zip(other.inode), self.birth_ns.zip(other.birth_ns)];
        parts.into_iter().flatten().any(|(ours, theirs)| ours != theirs)
    }
}

/// FUSE, FAT, SMB and shared folders of virtual machines can invent both at each mount. So only
/// listed types count.
#[cfg(target_os = "linux")]
fn stable_parts(file: &File) -> Stable {
    use std::os::fd::AsRawFd as _;

    const EXT: u32 = 0xEF53;
    const XFS: u32 = 0x5846_5342;
    const BTRFS: u32 = 0x9123_683E;
    const ZFS: u32 = 0x2FC1_2FC1;
    const F2FS: u32 = 0xF2F5_2010;
    const TMPFS: u32 = 0x0102_1994;
    const OVERLAY: u32 = 0x794C_7630;

    let mut facts = std::mem::MaybeUninit::<libc::statfs>::uninit();
    // SAFETY: the descriptor is open as long as `file` lives, and a successful call fills `facts`.
    let kind = unsafe {
        (libc::fstatfs(file.as_raw_fd(), facts.as_mut_ptr()) == 0)
            .then(|| facts.assume_init().f_type as u32)
    };
    match kind {
        Some(EXT | XFS | BTRFS | ZFS | F2FS | TMPFS) => Stable::BirthAndInode,
        // The inode of a directory depends on the options of the mount.
        Some(OVERLAY) => Stable::Birth,
        _ => Stable::Nothing,
    }
}

#[cfg(not(target_os = "linux"))]
fn stable_parts(_: &File) -> Stable {
    Stable::Birth
}
