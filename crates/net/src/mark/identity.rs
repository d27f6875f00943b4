//! Asks the file system for the identities of files. `quorate_raft_founding::mark::Inventory` judges
//! them.
//!
//! Neither the number of a device nor `f_fsid` is a part of an identity. A cloud volume can get another
//! number each time it is attached, and on some file systems `f_fsid` follows that number.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_raft_founding::mark::{FileIdentity, LogFiles};

/// The log of a member, and that of a database node.
const LOG_DIRECTORIES: [&str; 2] = ["log", "ranges/log"];
/// Since 1970. No log is from before 2001.
const BIRTH_MIN: Duration = Duration::from_secs(1_000_000_000);

/// What a file system keeps from one mount to the next.
#[derive(Clone, Copy, Default)]
struct Stable {
    has_birth: bool,
    has_inode: bool,
    subvolume: Option<u64>,
}

impl Stable {
    fn identify(self, metadata: &Metadata) -> FileIdentity {
        FileIdentity {
            inode: self.has_inode.then(|| metadata.ino()),
            birth_ns: metadata.created().ok().filter(|_| self.has_birth).and_then(birth_ns),
            subvolume: self.subvolume,
        }
    }
}

/// `None` for a time at which no log was made. Before Linux 6.17, a power cut makes Btrfs forget the
/// birth of each file that was just synced, such as the last segment. It then reports 1970, or nonsense.
pub(super) fn birth_ns(time: SystemTime) -> Option<u64> {
    let birth = time.duration_since(UNIX_EPOCH).ok().filter(|birth| *birth >= BIRTH_MIN)?;
    u64::try_from(birth.as_nanos()).ok()
}

pub(super) fn of_file(file: &File) -> FileIdentity {
    file.metadata().map(|metadata| stable_parts(file).identify(&metadata)).unwrap_or_default()
}

/// The files of the log in this data directory; none if it has no log.
pub(super) fn of_log(directory: &Path) -> io::Result<LogFiles> {
    Ok(list_log(directory)?.map(|(_, files)| files).unwrap_or_default())
}

/// What a mark may record of that log.
pub(super) fn record_log(directory: &Path) -> io::Result<LogFiles> {
    let Some((log, files)) = list_log(directory)? else { return Ok(LogFiles::default()) };
    // The log's writer may have renamed a segment a moment ago, and not yet synced that name.
    log.sync_all()?;
    Ok(files.into_record())
}

fn list_log(directory: &Path) -> io::Result<Option<(File, LogFiles)>> {
    let mut paths = LOG_DIRECTORIES.iter().map(|name| directory.join(name));
    let Some(path) = paths.find(|path| path.is_dir()) else { return Ok(None) };
    let log = File::open(&path)?;
    let stable = stable_parts(&log);
    let mut files = LogFiles { directory: stable.identify(&log.metadata()?), ..Default::default() };
    for entry in fs::read_dir(&path)? {
        let entry = entry?;
        let Some(number) = entry.file_name().to_str().and_then(segment_number) else { continue };
        // It is not opened, because a restore may have left it to another user.
        match entry.metadata() {
            Ok(metadata) => _ = files.segments.insert(number, stable.identify(&metadata)),
            // A compaction has just removed it.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Some((log, files)))
}

/// The number in the name of a segment of either kind of log, such as `0000002a.segment`.
pub fn segment_number(name: &str) -> Option<u32> {
    u32::from_str_radix(name.strip_suffix(".segment")?, 16).ok()
}

/// FUSE, FAT, SMB and shared folders of virtual machines can invent inodes and times of birth at each
/// mount. So only listed types count.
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
    let both = Stable { has_birth: true, has_inode: true, subvolume: None };
    match kind {
        Some(EXT | XFS | ZFS | F2FS | TMPFS) => both,
        Some(BTRFS) => Stable { subvolume: subvolume(file), ..both },
        // The inode of a directory depends on the options of the mount.
        Some(OVERLAY) => Stable { has_inode: false, ..both },
        _ => Stable::default(),
    }
}

/// The ID of the subvolume that has this file on Btrfs. Any user may ask for it.
#[cfg(target_os = "linux")]
fn subvolume(file: &File) -> Option<u64> {
    use std::os::fd::AsRawFd as _;

    /// The argument of `BTRFS_IOC_INO_LOOKUP`. The call replaces a subvolume of 0 by that of the file.
    #[repr(C)]
    struct Lookup {
        subvolume: u64,
        inode: u64,
        path: [u8; 4080],
    }
    /// The top directory of every subvolume.
    const TOP_INODE: u64 = 256;

    let mut lookup = Lookup { subvolume: 0, inode: TOP_INODE, path: [0; _] };
    let request = libc::_IOWR::<Lookup>(0x94, 18);
    // SAFETY: the descriptor is open as long as `file` lives, and the request has the size of `lookup`.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), request, &raw mut lookup) };
    (result == 0).then_some(lookup.subvolume)
}

#[cfg(not(target_os = "linux"))]
fn stable_parts(_: &File) -> Stable {
    Stable { has_birth: true, ..Stable::default() }
}
