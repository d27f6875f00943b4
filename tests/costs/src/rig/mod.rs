//! Runs servers so that their counts hardly depend on the speed of the machine.
//!
//! As in a simulator, time passes only when every thread has done its work. So work takes no time,
//! and each timer fires between the same two operations in every run. But the kernel still chooses
//! the order of the threads, and other load changes that order, so the machine must be idle.

mod callgrind;
#[cfg_attr(not(target_os = "linux"), path = "unsupported.rs")]
mod kernel;

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Command;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::process::PATIENCE;
use testkit::server::{Directory, Server};
use tokio::time::timeout;

use crate::board::{self, Board};
use crate::case::Build;
use crate::options::Programs;
use crate::profile::Profile;

/// The servers' first time, since 1970. It is fixed, because the size of a timestamp depends on it.
const START: Duration = Duration::from_secs(1_800_000_000);
/// The real time between two looks at the servers.
const POLL: Duration = Duration::from_micros(300);
/// During long work, it grows to this.
const POLL_MAX: Duration = Duration::from_millis(20);
/// The looks at idle servers after which a request must be waiting for a timer.
const IDLE_POLLS_MIN: u32 = 3;
/// The most time that passes at once.
const STEP_MAX: Duration = Duration::from_millis(50);
/// The servers' time between the attempts of [`Rig::retry`], and their number.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const ATTEMPTS_MAX: usize = 600;
/// The lines of each log that a failure prints.
const LOG_LINES: usize = 20;

/// The processes of one cluster, and their clock. Dropping it kills them.
pub(crate) struct Rig<'a> {
    pub(crate) programs: &'a Programs,
    board: &'static Board,
    core: usize,
    processes: Vec<Process>,
    directory: Directory,
}

struct Process {
    id: u32,
    role: Role,
    server: Server,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// It is measured, and must keep running.
    Server,
    /// A command that prepares the servers, and then ends.
    Setup,
}

impl<'a> Rig<'a> {
    pub(crate) fn new(programs: &'a Programs) -> Result<Self> {
        let directory = Directory::create();
        let board = Board::open(&directory.path().join("board"))?;
        board.now_nanoseconds.store(START.as_nanos() as u64, SeqCst);
        Ok(Self {
            programs,
            board,
            core: kernel::current_core()?,
            processes: Vec::new(),
            directory,
        })
    }

    /// Starts a process in the rig's directory, and waits until it is idle. The arguments contain no space.
    pub(crate) fn spawn(&mut self, role: Role, program: &Path, arguments: &str) -> Result<()> {
        ensure!(program.is_file(), "there is no program {}", program.display());
        let mut command = if role == Role::Server && self.programs.build == Build::Release {
            callgrind::command(program, self.directory.path())
        } else {
            Command::new(program)
        };
        // Other variables could set flags, or change the allocator or the logging.
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("GLIBC_TUNABLES", callgrind::GLIBC_TUNABLES);
        command.env("LD_PRELOAD", self.link_preload()?);
        command.env(board::PATH_VARIABLE, self.directory.path().join("board"));
        command.args(arguments.split_whitespace()).current_dir(self.directory.path());
        kernel::confine(&mut command, self.core);

        let mut server = self.directory.server(&format!("process-{}", self.processes.len()));
        server.spawn(&mut command);
        self.processes.push(Process { id: server.running().id(), role, server });
        self.settle()
    }

    /// Returns a relative path, because `LD_PRELOAD` cannot hold one with a space.
    fn link_preload(&self) -> Result<PathBuf> {
        let link = PathBuf::from("./preload.so");
        if self.processes.is_empty() {
            std::os::unix::fs::symlink(&self.programs.preload, self.directory.path().join(&link))?;
        }
        Ok(link)
    }

    /// Awaits a request, and then all work that it has caused. Time passes only if the request needs it.
    pub(crate) async fn complete<T>(&self, request: impl Future<Output = T>) -> Result<T> {
        let mut request = pin!(request);
        let began = Instant::now();
        let mut idle_polls = 0;
        loop {
            let used = self.processor_time()?;
            if let Ok(answer) = timeout(POLL, &mut request).await {
                self.settle()?;
                return Ok(answer);
            }
            ensure!(began.elapsed() < PATIENCE, "the servers do not answer");
            idle_polls = if self.is_idle_since(used)? { idle_polls + 1 } else { 0 };
            if idle_polls >= IDLE_POLLS_MIN {
                idle_polls = 0;
                self.pass(self.until_next_timer().min(STEP_MAX))?;
            }
        }
    }

    /// Lets time pass until an attempt succeeds.
    pub(crate) async fn retry<T>(
        &self,
        what: &str,
        mut attempt: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        let began = Instant::now();
        for _ in (1..ATTEMPTS_MAX).take_while(|_| began.elapsed() < PATIENCE) {
            if let Ok(result) = attempt().await {
                return Ok(result);
            }
            self.pass(RETRY_PAUSE)?;
        }
        attempt().await.with_context(|| format!("waited in vain for {what}"))
    }

    /// Advances the clock, and waits for the work of the timers.
    pub(crate) fn pass(&self, mut time: Duration) -> Result<()> {
        while !time.is_zero() {
            let step = time.min(STEP_MAX);
            time -= step;
            self.board.now_nanoseconds.fetch_add(step.as_nanos() as u64, SeqCst);
            if self.until_next_timer().is_zero() {
                self.settle()?;
            }
        }
        Ok(())
    }

    /// Waits until all threads sleep, and no timer is due.
    fn settle(&self) -> Result<()> {
        let began = Instant::now();
        loop {
            // One timer at a time, so that the servers do not race.
            if self.is_idle_since(self.processor_time()?)? && !self.fire_a_timer() {
                return Ok(());
            }
            ensure!(began.elapsed() < PATIENCE, "the servers never stop working");
            std::thread::sleep((began.elapsed() / 4).clamp(POLL, POLL_MAX));
        }
    }

    /// Returns whether one was due.
    fn fire_a_timer(&self) -> bool {
        let past = 1..=self.board.now_nanoseconds.load(SeqCst);
        let due = self
            .board
            .timers
            .iter()
            .filter(|timer| past.contains(&timer.due_nanoseconds.load(SeqCst)));
        let Some(timer) = due.min_by_key(|timer| timer.due_nanoseconds.load(SeqCst)) else {
            return false;
        };
        let process = timer.process.load(SeqCst);
        let is_ours = self.processes.iter().any(|own| own.id.cast_signed() == process);
        if !is_ours || !kernel::interrupt(process, timer.thread.load(SeqCst)) {
            // The thread has ended with its process.
            timer.due_nanoseconds.store(0, SeqCst);
        }
        true
    }

    fn until_next_timer(&self) -> Duration {
        let times = self.board.timers.iter().map(|timer| timer.due_nanoseconds.load(SeqCst));
        let next = times.filter(|due| *due != 0).min().unwrap_or(u64::MAX);
        Duration::from_nanos(next.saturating_sub(self.board.now_nanoseconds.load(SeqCst)))
    }

    fn is_idle_since(&self, used: Duration) -> Result<bool> {
        if self.processor_time()? != used {
            return Ok(false);
        }
        for Process { id, role, server } in &self.processes {
            match kernel::activity(*id)? {
                Activity::Working => return Ok(false),
                Activity::Ended => ensure!(*role == Role::Setup, "{} has ended", server.name()),
                Activity::Asleep => {}
            }
        }
        // A thread may have woken one that we had seen already. It has then used some time.
        Ok(self.processor_time()? == used)
    }

    fn processor_time(&self) -> Result<Duration> {
        self.processes.iter().map(|process| kernel::processor_time(process.id)).sum()
    }

    /// Sets the allocations, the syncs and the profile to zero.
    pub(crate) async fn begin_sample(&self) -> Result<()> {
        self.tell_callgrind(&["instrumentation", "on", "-c", "zero"]).await?;
        self.board.allocations.store(0, SeqCst);
        self.board.syncs.store(0, SeqCst);
        Ok(())
    }

    /// Lets the servers run faster until the next sample.
    pub(crate) async fn stop_profiling(&self) -> Result<()> {
        self.tell_callgrind(&["instrumentation", "off"]).await
    }

    /// The profile of this sample, if the servers run under callgrind.
    pub(crate) async fn take_profile(&self) -> Result<Option<Profile>> {
        if self.programs.build == Build::Dev {
            return Ok(None);
        }
        self.tell_callgrind(&["dump"]).await?;
        callgrind::take_dumps(self.directory.path(), self.server_ids().count()).map(Some)
    }

    async fn tell_callgrind(&self, words: &[&str]) -> Result<()> {
        if self.programs.build == Build::Release {
            for id in self.server_ids() {
                callgrind::tell(self.directory.path(), id, words).await?;
            }
        }
        self.settle()
    }

    fn server_ids(&self) -> impl Iterator<Item = u32> {
        self.processes
            .iter()
            .filter(|process| process.role == Role::Server)
            .map(|process| process.id)
    }

    /// The allocations that the servers themselves have counted in this sample.
    pub(crate) fn allocations(&self) -> u64 {
        self.board.allocations.load(SeqCst)
    }

    /// The syncs in this sample.
    pub(crate) fn syncs(&self) -> u64 {
        self.board.syncs.load(SeqCst)
    }

    /// All messages between members of the store or the library.
    pub(crate) fn member_messages(&self) -> u64 {
        self.board.member_messages.load(SeqCst)
    }

    pub(crate) fn print_logs(&self) {
        for Process { server, .. } in &self.processes {
            let log = server.log();
            let lines = Vec::from_iter(log.lines());
            let last = &lines[lines.len().saturating_sub(LOG_LINES)..];
            eprintln!("--- the log of {}\n{}", server.name(), last.join("\n"));
        }
    }
}

/// What the threads of a process are doing.
enum Activity {
    /// One of them runs, or waits for a core or the disk.
    Working,
    Asleep,
    Ended,
}
