//! Child processes that must not outlive this one.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;

use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::process::Command;

/// The terminal that controls this process. It can be opened only if there is one.
const TERMINAL: &str = "/dev/tty";

/// Makes the system send SIGTERM to the process when this one ends, even if it is killed. Only
/// Linux can do this.
#[cfg(target_os = "linux")]
pub(crate) fn stop_with_parent(command: &mut Command) {
    let parent = std::process::id();
    let request = move || {
        // SAFETY: both calls are async-signal-safe and touch no memory of ours, as required between
        // fork and exec.
        let (result, parent_now) =
            unsafe { (libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGTERM), libc::getppid()) };
        if result != 0 {
            return Err(io::Error::last_os_error());
        }
        // The parent may have died between the fork and the request.
        if u32::try_from(parent_now) != Ok(parent) {
            return Err(io::ErrorKind::NotFound.into());
        }
        Ok(())
    };
    // SAFETY: the closure allocates nothing and takes no lock.
    unsafe { command.pre_exec(request) };
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn stop_with_parent(_command: &mut Command) {}

/// How to reach a command together with the processes that it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// The process group that the command leads.
    Group,
    /// The command and its descendants, whose list only Linux provides.
    Descendants,
}

/// A command and the processes that it starts.
pub(crate) struct Family {
    reach: Reach,
    /// All of them inherit the other end of this pipe, so it closes when the last one ends.
    pipe: pipe::Receiver,
}

impl Family {
    /// Prepares a command. It gets a process group of its own, except in a terminal: there, it must
    /// stay in this process's group to read input, and to be interrupted and suspended by keys.
    pub(crate) fn of(command: &mut Command) -> io::Result<Self> {
        let is_in_terminal = File::open(TERMINAL).is_ok();
        Self::with(if is_in_terminal { Reach::Descendants } else { Reach::Group }, command)
    }

    fn with(reach: Reach, command: &mut Command) -> io::Result<Self> {
        if reach == Reach::Group {
            command.process_group(0);
        }
        let (ours, theirs) = io::pipe()?;
        let inherit = move || {
            // SAFETY: the call is async-signal-safe, and the closure owns the file.
            match unsafe { libc::fcntl(theirs.as_raw_fd(), libc::F_SETFD, 0) } {
                -1 => Err(io::Error::last_os_error()),
                _ => Ok(()),
            }
        };
        // SAFETY: the closure allocates nothing and takes no lock.
        unsafe { command.pre_exec(inherit) };
        Ok(Self { reach, pipe: pipe::Receiver::from_owned_fd(ours.into())? })
    }

    /// Waits until all processes have ended. The `Command` must have been dropped.
    pub(crate) async fn ended(&mut self) {
        let mut ignored = [0];
        while matches!(self.pipe.read(&mut ignored).await, Ok(1..)) {}
    }

    /// Sends SIGTERM to the command and the processes that it has started. `pid` is `None` if the
    /// command has already been waited for.
    pub(crate) fn terminate(&self, pid: Option<u32>) {
        let Some(pid) = pid.and_then(|pid| libc::pid_t::try_from(pid).ok()) else { return };
        match self.reach {
            Reach::Group => send_sigterm(-pid),
            Reach::Descendants => {
                // All are listed first: the children of a process that has ended cannot be found.
                let mut family = vec![pid];
                let mut listed = 0;
                while let Some(&process) = family.get(listed) {
                    family.extend(children(process));
                    listed += 1;
                }
                family.into_iter().for_each(send_sigterm);
            }
        }
    }
}

/// The child processes of a process. Empty if the system does not list them.
fn children(process: libc::pid_t) -> Vec<libc::pid_t> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    lists
        .flat_map(|list| list.split_whitespace().flat_map(str::parse).collect::<Vec<_>>())
        .collect()
}

/// Sends SIGTERM to a child. `pid` is `None` if the child has already been waited for.
pub(crate) fn terminate(pid: Option<u32>) {
    if let Some(pid) = pid.and_then(|pid| libc::pid_t::try_from(pid).ok()) {
        send_sigterm(pid);
    }
}

/// Sends SIGTERM to a process or, if the number is negative, to a process group.
fn send_sigterm(target: libc::pid_t) {
    // SAFETY: kill has no memory effects. The system does not reuse the ID of a process that has
    // not been waited for, nor that of its group.
    unsafe { libc::kill(target, libc::SIGTERM) };
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use testkit_core::PATIENCE;
    use tokio::io::{AsyncBufReadExt as _, BufReader};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_shell_ends_with_its_children() {
        for reach in [Reach::Group, Reach::Descendants] {
            let mut command = Command::new("sh");
            // The sleep outlasts the limit of the test.
            command.args(["-c", "sleep 1000 & echo begun; wait"]).stdout(Stdio::piped());
            let mut family = Family::with(reach, &mut command).expect("a pipe");
            let mut shell = command.spawn().expect("a shell");
            drop(command);
            let mut lines = BufReader::new(shell.stdout.take().expect("it is piped")).lines();
            assert_eq!(lines.next_line().await.expect("text").as_deref(), Some("begun"));
            family.terminate(shell.id());
            timeout(PATIENCE, family.ended()).await.expect("both end");
            assert_eq!(lines.next_line().await.expect("text"), None, "{reach:?}");
            shell.wait().await.expect("it is our child");
        }
    }
}
