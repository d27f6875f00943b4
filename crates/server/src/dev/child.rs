//! Runs the process of one member, and restarts it when it ends. Passes the rules of the cluster's
//! model to the process, and its reports to the model.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt as _, BufReader};
use tokio::process::{Child as Process, ChildStdin, ChildStdout, Command};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::cluster::Cluster;
use super::layout::log_name;
use super::model::{Model, Wanted};
use crate::child_process::{stop_with_parent, terminate};

/// A member logs this when it is ready.
const READY_TEXT: &str = "ready to serve client requests";
/// Texts in a member's log, and how the playground reports them.
const NOTABLE: [(&str, &str); 2] = [
    ("the data of this member is damaged", "found damage in its data"),
    ("repaired the data of this member", "repaired its data"),
];
/// Pause before a restart. It doubles with each failed start.
const RESTART_MS_MIN: u64 = 500;
const RESTART_MS_MAX: u64 = 10_000;
/// Time for a member to stop before it is killed.
const STOP_MS_MAX: u64 = 5000;
/// Length to which a member's last log line is shortened, in characters.
const LINE_CHARACTERS_MAX: usize = 400;

/// The command of one member.
pub(super) struct Child {
    program: PathBuf,
    flags: Vec<String>,
    name: String,
    log: PathBuf,
    cluster: Cluster,
    /// Its position in the cluster.
    member: usize,
}

/// A change in the state of a member, printed after the member's name.
#[derive(Debug)]
pub(super) enum News {
    Ready {
        process: u32,
    },
    NotStarted(io::Error),
    /// The playground or `quorate dev stop` stopped it.
    Held,
    Ended {
        status: ExitStatus,
        last_line: String,
        log: PathBuf,
        restart_ms: u64,
    },
}

struct Ended {
    status: ExitStatus,
    last_line: String,
    was_ready: bool,
}

impl fmt::Display for News {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready { process } => write!(f, "is ready (process {process})"),
            Self::NotStarted(error) => write!(f, "failed to start: {error}; trying again"),
            Self::Held => write!(f, "was stopped on request"),
            Self::Ended { status, last_line, log, restart_ms } => {
                write!(f, "stopped ({status}); restarting in {restart_ms} ms")?;
                // Only a member that stops with an error logs the reason last.
                if matches!(status.code(), None | Some(0)) {
                    return Ok(());
                }
                write!(f, "; last line of {}: {last_line}", log.display())
            }
        }
    }
}

impl Child {
    pub(super) fn new(
        program: &Path,
        directory: &Path,
        cluster: Cluster,
        member: usize,
        flags: Vec<String>,
    ) -> Self {
        let name = cluster.read(|model| model.members[member].name.clone());
        let log = directory.join(log_name(&name));
        Self { program: program.to_owned(), flags, name, log, cluster, member }
    }

    /// Runs the process and restarts it whenever it ends, until `stop` is true. Then stops it.
    pub(super) async fn keep_running(
        self,
        mut stop: watch::Receiver<bool>,
        news: mpsc::Sender<(String, News)>,
    ) {
        let mut restart_ms = RESTART_MS_MIN;
        // At the first start there is no earlier log.
        let _ = fs::rename(&self.log, self.log.with_extension("log.1"));
        loop {
            tokio::select! {
                () = self.cluster.until(|model| self.wanted(model) != Wanted::Stopped) => {}
                () = stopped(&mut stop) => return,
            }
            let ran = self.run_once(&mut stop, &news).await;
            let is_held = self.note_end();
            let event = match ran {
                Ok(None) => return,
                Ok(Some(_)) if is_held => {
                    let _ = news.send((self.name.clone(), News::Held)).await;
                    continue;
                }
                Ok(Some(ended)) => {
                    if ended.was_ready {
                        restart_ms = RESTART_MS_MIN;
                    }
                    let Ended { status, last_line, .. } = ended;
                    News::Ended { status, last_line, log: self.log.clone(), restart_ms }
                }
                Err(error) => News::NotStarted(error),
            };
            self.cluster.change(|model| model.note(format!("{} {event}", self.name)));
            // This fails only while the supervisor stops.
            let _ = news.send((self.name.clone(), event)).await;
            tokio::select! {
                () = tokio::time::sleep(Duration::from_millis(restart_ms)) => {}
                () = stopped(&mut stop) => return,
            }
            restart_ms = (restart_ms * 2).min(RESTART_MS_MAX);
        }
    }

    fn wanted(&self, model: &Model) -> Wanted {
        model.members[self.member].wanted
    }

    /// Returns whether the member stays down.
    fn note_end(&self) -> bool {
        self.cluster.change(|model| {
            let leader = model.leader().and_then(|leader| model.members[leader].live());
            let own = model.members[self.member].report.as_ref();
            let is_removed = own.zip(leader).is_some_and(|(own, leader)| !leader.has_seat(own.id));
            let member = &mut model.members[self.member];
            (member.has_process, member.is_ready, member.is_reporting) = (false, false, false);
            if is_removed && model.staging.is_some() {
                member.wanted = Wanted::Stopped;
            } else if member.wanted == Wanted::Paused {
                member.wanted = Wanted::Running;
            }
        });
        self.cluster.read(|model| self.wanted(model) == Wanted::Stopped)
    }

    /// Runs the process until it ends. Returns `None` if the supervisor stops.
    async fn run_once(
        &self,
        stop: &mut watch::Receiver<bool>,
        news: &mpsc::Sender<(String, News)>,
    ) -> io::Result<Option<Ended>> {
        let (mut process, log) = self.start()?;
        let (pid, input, output) = (process.id(), process.stdin.take(), process.stdout.take());
        self.cluster.change(|model| model.members[self.member].has_process = true);
        let mut watched = Box::pin(self.watch(process, log, news));
        // Signals go on until the process has been waited for, and no longer: its ID is free then.
        let mut steered = Box::pin(async {
            tokio::join!(self.send_signals(pid), self.send_rules(input), self.read_updates(output))
        });
        tokio::select! {
            ended = &mut watched => ended.map(Some),
            _ = &mut steered => unreachable!("the signals never end"),
            () = stopped(stop) => {
                // Keep copying its log until it ends. If that takes too long, dropping it kills it.
                terminate(pid);
                signal(pid, libc::SIGCONT);
                let _ = timeout(Duration::from_millis(STOP_MS_MAX), watched).await;
                Ok(None)
            }
        }
    }

    /// Never ends.
    async fn send_signals(&self, pid: Option<u32>) {
        let mut done = Wanted::Running;
        loop {
            self.cluster.until(|model| self.wanted(model) != done).await;
            done = self.cluster.read(|model| self.wanted(model));
            let number = match done {
                Wanted::Running => libc::SIGCONT,
                Wanted::Paused => libc::SIGSTOP,
                Wanted::Stopped => libc::SIGKILL,
            };
            signal(pid, number);
        }
    }

    async fn send_rules(&self, input: Option<ChildStdin>) -> Option<()> {
        let mut input = input?;
        loop {
            let rules = self.cluster.read(|model| model.rules(self.member));
            let line = serde_json::to_string(&rules).ok()? + "\n";
            input.write_all(line.as_bytes()).await.ok()?;
            self.cluster.until(|model| model.rules(self.member) != rules).await;
        }
    }

    async fn read_updates(&self, output: Option<ChildStdout>) -> Option<()> {
        let mut lines = BufReader::new(output?).split(b'\n');
        loop {
            // A kill can cut off the last line.
            if let Ok(update) = serde_json::from_slice(&lines.next_segment().await.ok()??) {
                self.cluster.change(|model| model.receive(self.member, update));
            }
        }
    }

    fn start(&self) -> io::Result<(Process, File)> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let mut command = Command::new(&self.program);
        command
            .args(["dev", "server", "--"])
            .args(&self.flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            // Ctrl-C at the terminal is for the supervisor, which then stops the members.
            .process_group(0);
        // These variables could contradict the member's flags, or hide the line that it logs when
        // it is ready.
        for (variable, _) in std::env::vars_os() {
            if variable == "RUST_LOG" || variable.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(variable);
            }
        }
        stop_with_parent(&mut command);
        Ok((command.spawn()?, log))
    }

    /// Copies the log of the process to its file until the process ends.
    async fn watch(
        &self,
        mut process: Process,
        mut log: File,
        news: &mpsc::Sender<(String, News)>,
    ) -> io::Result<Ended> {
        let id = process.id().unwrap_or_default();
        let mut last_line = String::new();
        let mut was_ready = false;
        if let Some(stderr) = process.stderr.take() {
            let mut lines = BufReader::new(stderr).split(b'\n');
            while let Ok(Some(mut line)) = lines.next_segment().await {
                line.push(b'\n');
                // The cluster must keep running if the disk is full.
                let _ = log.write_all(&line);
                let text = String::from_utf8_lossy(&line);
                if !was_ready && text.contains(READY_TEXT) {
                    was_ready = true;
                    self.cluster.change(|model| model.members[self.member].is_ready = true);
                    let _ = news.send((self.name.clone(), News::Ready { process: id })).await;
                }
                if let Some((_, note)) = NOTABLE.iter().find(|(logged, _)| text.contains(logged)) {
                    self.cluster.change(|model| model.note(format!("{} {note}", self.name)));
                }
                last_line = text.trim_end().chars().take(LINE_CHARACTERS_MAX).collect();
            }
        }
        let status = process.wait().await?;
        Ok(Ended { status, last_line, was_ready })
    }
}

pub(super) fn signal(pid: Option<u32>, signal: libc::c_int) {
    if let Some(pid) = pid.and_then(|pid| libc::pid_t::try_from(pid).ok()) {
        // SAFETY: kill has no memory effects.
        unsafe { libc::kill(pid, signal) };
    }
}

/// Waits until the supervisor stops.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|&stop| stop).await;
}
