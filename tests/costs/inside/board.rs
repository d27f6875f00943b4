//! The memory that the driver shares with all measured processes: their clock, timers and counters.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::atomic::{AtomicI32, AtomicU64};

/// The environment variable with the path of the board's file.
pub(crate) const PATH_VARIABLE: &str = "COSTS_BOARD";
/// The threads of all processes that can wait with a timeout at once.
const TIMERS_MAX: usize = 256;

#[repr(C)]
pub(crate) struct Board {
    /// The time on every clock. Only the driver advances it.
    pub(crate) now_nanoseconds: AtomicU64,
    /// Only `costs-counted` counts these.
    pub(crate) allocations: AtomicU64,
    /// Messages between members of the store or the library, which have no metric for them.
    pub(crate) member_messages: AtomicU64,
    /// Calls that would have waited until a file is durable.
    pub(crate) syncs: AtomicU64,
    pub(crate) timers: [Timer; TIMERS_MAX],
}

/// A thread that waits with a timeout. The driver sends it `SIGURG` when it is due.
#[repr(C)]
pub(crate) struct Timer {
    /// 0 if the timer is free.
    pub(crate) thread: AtomicI32,
    pub(crate) process: AtomicI32,
    /// 0 unless the other fields are valid.
    pub(crate) due_nanoseconds: AtomicU64,
}

impl Board {
    /// Maps the file for the rest of this process's life. The first caller creates it.
    pub(crate) fn open(path: &Path) -> io::Result<&'static Self> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        let size = size_of::<Self>();
        file.set_len(size as u64)?;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: a new mapping overlaps no other memory.
        let address = unsafe {
            libc::mmap(std::ptr::null_mut(), size, access, libc::MAP_SHARED, file.as_raw_fd(), 0)
        };
        if address == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the mapping is aligned and never removed, and any bytes are valid atomics.
        Ok(unsafe { &*address.cast() })
    }
}
