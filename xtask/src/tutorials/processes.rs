//! Runs a script, and then ends every process that it has started.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::processes::kill_all;

/// A shell that runs the script, prints its status, and stays as the ancestor of its processes.
/// They all inherit the shell's output as descriptor 9, so that pipe closes when the last one ends.
const SUPERVISOR: &str = "bash \"$0\" 9>&1 </dev/null >/dev/null; echo $?; read -r";
const KILL_LIMIT: Duration = Duration::from_secs(20);

/// Returns the script's exit status, or `None` if it exceeded the limit.
pub(super) fn run_script(mut bash: Command, script: &Path, limit: Duration) -> Result<Option<i32>> {
    bash.args(["-c", SUPERVISOR]).arg(script).stdin(Stdio::piped()).stdout(Stdio::piped());
    #[cfg(target_os = "linux")]
    adopt_orphans(&mut bash);
    let mut supervisor = bash.spawn().context("cannot run bash")?;
    let pipe = BufReader::new(supervisor.stdout.take().context("bash has no output")?);
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || pipe.lines().map_while(Result::ok).try_for_each(|it| sender.send(it)));

    let status = lines.recv_timeout(limit);
    kill_all(supervisor.id());
    supervisor.wait()?;
    // The next page needs the ports of these processes.
    let have_ended = lines.recv_timeout(KILL_LIMIT) != Err(RecvTimeoutError::Timeout);
    ensure!(have_ended, "a background process could not be ended");
    match status {
        Err(RecvTimeoutError::Timeout) => Ok(None),
        status => Ok(Some(status.context("bash was killed")?.parse()?)),
    }
}

/// Makes the command the parent of its orphaned descendants. A process group would not do:
/// programs can leave it, and Ctrl-C would not reach it.
#[cfg(target_os = "linux")]
fn adopt_orphans(command: &mut Command) {
    use std::os::unix::process::CommandExt;

    const ON: libc::c_ulong = 1;
    // SAFETY: the closure makes one system call, which takes numbers, and does not allocate.
    unsafe {
        command.pre_exec(|| match libc::prctl(libc::PR_SET_CHILD_SUBREAPER, ON) {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        });
    }
}
