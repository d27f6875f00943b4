//! Starts and stops the program that `lock` or `watch` runs.
//!
//! The child stays in our process group, so that it can use the terminal. A shell passes no signal
//! on, so stopping the child includes a search for its descendants.

use std::collections::BTreeSet;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use libc::pid_t;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::line::variable;
use super::{Flag, Line};

/// The time between SIGTERM and SIGKILL, as in Consul.
const GRACE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) const SHELL: Flag =
    Flag::switch("shell", "join the words of the command, and run them in $SHELL").default("true");

/// The command for these words, as the flag [`SHELL`] asks.
pub(crate) fn command(line: &Line, words: &[String]) -> Command {
    let mut command;
    if let [program, arguments @ ..] = words
        && !line.is_on("shell")
    {
        command = Command::new(program);
        command.args(arguments);
    } else {
        command = Command::new(variable("SHELL").as_deref().unwrap_or("/bin/sh"));
        command.arg("-c").arg(words.join(" "));
    }
    // If this process is killed, the child must not keep running without the lock.
    #[cfg(target_os = "linux")]
    // SAFETY: prctl only makes a system call, which is allowed between fork and exec.
    unsafe {
        command.pre_exec(|| {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            Ok(())
        });
    }
    command
}

/// Lets [`stop`] also find the descendants whose parent has already ended. That is usual after a
/// signal to the whole process group, which ends a shell at once.
pub(crate) fn mark(command: &mut Command) {
    command.env(mark_variable(), "");
}

/// The ID is in the name, so that a nested command adds its mark and keeps ours.
fn mark_variable() -> String {
    format!("CONSUL_STARTED_BY_{}", std::process::id())
}

/// Turns any end but success into an error with Go's wording.
pub(crate) fn require_success(status: ExitStatus) -> io::Result<()> {
    match status.code() {
        Some(0) => Ok(()),
        Some(code) => Err(io::Error::other(format!("exit status {code}"))),
        None => Err(io::Error::other(status.to_string())),
    }
}

/// Ends the child and its descendants, and waits for that.
pub(crate) async fn stop(child: &mut Child) {
    stop_within(child, GRACE).await;
}

/// Asks the child and its descendants to end, and kills those that outlast the grace period.
pub async fn stop_within(child: &mut Child, grace: Duration) {
    let mut family = Family { child, running: BTreeSet::new() };
    family.refresh();
    family.signal(libc::SIGTERM);
    let ended = async {
        while !family.running.is_empty() {
            sleep(POLL_INTERVAL).await;
            family.refresh();
        }
    };
    let _ = timeout(grace, ended).await;
    let killed = async {
        family.refresh();
        while !family.running.is_empty() {
            family.signal(libc::SIGKILL);
            sleep(POLL_INTERVAL).await;
            family.refresh();
        }
    };
    // A process of another user, or in a stuck system call, cannot be ended.
    if timeout(GRACE, killed).await.is_err() {
        super::output::warn(format_args!("Failed to kill the processes {:?}", family.running));
    }
}

/// A child and its descendants. A known descendant stays known when its parent ends.
struct Family<'a> {
    child: &'a mut Child,
    running: BTreeSet<pid_t>,
}

impl Family<'_> {
    /// Forgets the processes that have ended, and adds the marked ones and all children.
    fn refresh(&mut self) {
        let processes = running_processes();
        self.running.retain(|id| processes.iter().any(|process| process.id == *id));
        if let Ok(None) = self.child.try_wait() {
            self.running.extend(self.child.id().and_then(|id| pid_t::try_from(id).ok()));
        }
        let marked = processes.iter().filter(|process| process.is_marked());
        self.running.extend(marked.map(|process| process.id));
        let mut parents = Vec::from_iter(self.running.iter().copied());
        while let Some(parent) = parents.pop() {
            let children = processes.iter().filter(|process| process.parent == parent);
            parents.extend(children.map(|child| child.id).filter(|&id| self.running.insert(id)));
        }
    }

    fn signal(&self, signal: libc::c_int) {
        for &id in &self.running {
            // SAFETY: kill has no memory effects.
            unsafe { libc::kill(id, signal) };
        }
    }
}

struct Process {
    id: pid_t,
    parent: pid_t,
    group: pid_t,
}

impl Process {
    /// A daemon has left our group, and is meant to stay.
    fn is_marked(&self) -> bool {
        // SAFETY: getpgrp has no memory effects.
        let own_group = unsafe { libc::getpgrp() };
        if self.group != own_group || self.id.cast_unsigned() == std::process::id() {
            return false;
        }
        let mark = mark_variable() + "=";
        let environment = std::fs::read(format!("/proc/{}/environ", self.id)).unwrap_or_default();
        environment.split(|byte| *byte == 0).any(|entry| entry == mark.as_bytes())
    }
}

/// Without zombies. Empty on a system without Linux's `/proc`.
fn running_processes() -> Vec<Process> {
    // The `/proc` of another PID namespace gives our numbers to other processes.
    let own_id = std::process::id().to_string();
    if !std::fs::read_link("/proc/self").is_ok_and(|target| target.as_os_str() == &*own_id) {
        return Vec::new();
    }
    let read = |entry: std::fs::DirEntry| {
        let id = entry.file_name().to_str()?.parse().ok()?;
        let status = std::fs::read(entry.path().join("stat")).ok()?;
        // State, parent and group follow the name, which is in parentheses and can contain any byte.
        let status = String::from_utf8_lossy(&status);
        let mut fields = status.rsplit_once(')')?.1.split_whitespace();
        fields.next().filter(|state| *state != "Z")?;
        Some(Process {
            id,
            parent: fields.next()?.parse().ok()?,
            group: fields.next()?.parse().ok()?,
        })
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(read).collect()
}
