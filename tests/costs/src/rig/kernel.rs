//! Watches and controls the servers' threads on Linux.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::Activity;

/// Enough for the ID, name and state with which `proc_pid_stat(5)` begins.
const STAT_BYTES: usize = 32;

/// A core that this process may use.
pub(super) fn current_core() -> Result<usize> {
    // SAFETY: the call has no conditions.
    usize::try_from(unsafe { libc::sched_getcpu() }).context("cannot find the current core")
}

/// Keeps the process on one core, so that it starts the same threads on every machine. A woken thread
/// waits for its turn there, which prevents most races. The process ends with this one.
pub(super) fn confine(command: &mut Command, core: usize) {
    let request = move || {
        // SAFETY: zeros are valid for both structures, and the calls only read them.
        let is_done = unsafe {
            let mut cores = std::mem::zeroed();
            libc::CPU_SET(core, &mut cores);
            libc::sched_setaffinity(0, size_of_val(&cores), &cores) == 0
                && libc::sched_setscheduler(0, libc::SCHED_BATCH, &std::mem::zeroed()) == 0
                && libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) == 0
        };
        if is_done { Ok(()) } else { Err(io::Error::last_os_error()) }
    };
    // SAFETY: the closure allocates nothing and takes no lock.
    unsafe { command.pre_exec(request) };
}

/// Makes a waiting thread look at the clock. Returns whether the thread exists.
pub(super) fn interrupt(process: i32, thread: i32) -> bool {
    // SAFETY: the call has no memory effects.
    unsafe { libc::syscall(libc::SYS_tgkill, process, thread, libc::SIGURG) == 0 }
}

pub(super) fn processor_time(process: u32) -> Result<Duration> {
    let mut clock = 0;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the calls write only these two variables.
    let is_read = unsafe {
        libc::clock_getcpuclockid(process.cast_signed(), &mut clock) == 0
            && libc::clock_gettime(clock, &mut time) == 0
    };
    ensure!(is_read, "cannot read the processor time of process {process}");
    Ok(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

pub(super) fn activity(process: u32) -> Result<Activity> {
    for (position, thread) in fs::read_dir(format!("/proc/{process}/task"))?.enumerate() {
        let mut stat = [0; STAT_BYTES];
        let read =
            File::open(thread?.path().join("stat")).and_then(|mut file| file.read_exact(&mut stat));
        let end_of_name = read.ok().and_then(|()| stat.iter().rposition(|byte| *byte == b')'));
        match end_of_name.and_then(|index| stat.get(index + 2)) {
            Some(b'S') => {}
            // The main thread comes first.
            Some(b'Z') if position == 0 => return Ok(Activity::Ended),
            // A thread that has just vanished was working too.
            _ => return Ok(Activity::Working),
        }
    }
    Ok(Activity::Asleep)
}
