//! Waits for the processes of a supervisor that was killed. They stop by themselves, but keep their
//! ports and directories for a moment.

use std::fs::{File, TryLockError};
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::time::{Duration, Instant};

use super::DevError;
use super::state::io_error;
use crate::cli::complain;

const LOCK_FILE: &str = "processes.lock";
/// A SQL node drains its sessions, and hands over its ranges.
const PATIENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(50);

/// Returns a locked file that all children inherit, so that its lock ends with the last of them.
pub(super) fn outwait(directory: &Path) -> Result<File, DevError> {
    let path = directory.join(LOCK_FILE);
    let file = File::create(&path).map_err(|error| io_error(&path, error))?;
    let is_held = || matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    if is_held() {
        complain("dev", "waiting for the processes of the previous start to end");
        let began = Instant::now();
        while is_held() {
            if began.elapsed() >= PATIENCE {
                return Err(DevError::Leftovers(directory.to_owned()));
            }
            std::thread::sleep(PAUSE);
        }
    }
    // SAFETY: the descriptor is open, and the call only clears its flag FD_CLOEXEC.
    if unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETFD, 0) } != 0 {
        return Err(io_error(&path, io::Error::last_os_error()));
    }
    Ok(file)
}
