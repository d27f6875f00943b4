//! The program under test as a child process that cannot outlive its test.

use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

pub use testkit_core::{FixedPorts, PATIENCE, free_address, free_port};
use tokio::time::{Instant, sleep, timeout};

use crate::time_limit::limit_this_test;

/// The first pause between two checks of a condition.
const POLL_MIN: Duration = Duration::from_millis(5);
/// Pauses grow to this length, so that waiting tests leave the processor to the others.
const POLL_MAX: Duration = Duration::from_millis(50);

/// A running `quorate`, killed when dropped.
pub struct Process(Child);

/// The program without arguments. Sets the time limit of the test.
pub fn quorate() -> Command {
    program(crate::program_path())
}

/// Another build of the program.
pub fn program(path: &Path) -> Command {
    limit_this_test();
    let mut command = Command::new(path);
    command.stdin(Stdio::null());
    command
}

impl Process {
    /// Starts it.
    pub fn start(command: &mut Command) -> Self {
        Self(command.spawn().expect("the program was built with this test"))
    }

    /// Asks it to stop.
    pub fn terminate(&self) {
        self.signal(libc::SIGTERM);
    }

    /// Pauses it until it is resumed.
    pub fn pause(&self) {
        self.signal(libc::SIGSTOP);
        // On a busy machine, its threads can still answer for a moment after the signal.
        let events = libc::WSTOPPED | libc::WEXITED | libc::WNOWAIT;
        // SAFETY: the call writes only the given structure, for which zeros are valid.
        unsafe { libc::waitid(libc::P_PID, self.0.id(), &mut std::mem::zeroed(), events) };
    }

    /// Resumes it.
    pub fn resume(&self) {
        self.signal(libc::SIGCONT);
    }

    fn signal(&self, signal: libc::c_int) {
        let id = libc::pid_t::try_from(self.0.id()).expect("process ids are small");
        // SAFETY: kill has no memory effects; the process has not been waited for, so the number
        // is still its own.
        unsafe { libc::kill(id, signal) };
    }

    /// Its process ID.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// A size in `proc_pid_status(5)`, such as `VmRSS`.
    pub fn memory_bytes(&self, field: &str) -> usize {
        memory_bytes(self.id(), field).expect("it runs on Linux")
    }

    /// Waits until it has ended, and returns its exit status; `None` if a signal ended it.
    pub async fn ended(&mut self) -> Option<i32> {
        let mut status = None;
        until("the process to end", async || {
            status = self.0.try_wait().expect("it is our child");
            status.is_some()
        })
        .await;
        status.and_then(|status| status.code())
    }

    /// Whether it is still running.
    pub fn is_running(&mut self) -> bool {
        self.0.try_wait().expect("a child can be asked about").is_none()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already, which is fine.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A size in `proc_pid_status(5)`, such as `VmRSS`; `None` if the process has ended.
pub fn memory_bytes(process: u32, field: &str) -> Option<usize> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let size = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    let kibibytes: usize = size.trim().trim_end_matches(" kB").parse().expect("a number");
    Some(1024 * kibibytes)
}

/// The exit status and the output of a program.
pub struct Ended {
    /// `None` if a signal ended it.
    pub status: Option<i32>,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

/// Asserts the exit status, and a text in either output.
#[track_caller]
pub fn assert_ended(ended: &Ended, status: i32, expected: &str) {
    let output = format!("{}{}", ended.stdout, ended.stderr);
    assert!(
        ended.status == Some(status) && output.contains(expected),
        "{:?}: {output}",
        ended.status
    );
}

/// Runs a program until it ends.
pub async fn run(command: Command) -> Ended {
    run_with_input(command, b"").await
}

/// Runs a program that must succeed.
pub async fn succeed(command: Command) -> Ended {
    let shown = format!("{command:?}");
    let ended = run(command).await;
    assert_eq!(ended.status, Some(0), "{shown}: {}", ended.stderr);
    ended
}

/// Runs a program with this standard input until it ends.
pub async fn run_with_input(command: Command, input: &[u8]) -> Ended {
    use tokio::io::AsyncWriteExt;
    let shown = format!("{command:?}");
    let mut command = tokio::process::Command::from(command);
    command.kill_on_drop(true).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program was built with this test");
    let mut stdin = child.stdin.take().expect("it is piped");
    // A program that does not read its input may have ended already.
    let _ = stdin.write_all(input).await;
    drop(stdin);
    let ended = timeout(PATIENCE, child.wait_with_output()).await;
    let Output { status, stdout, stderr } =
        ended.unwrap_or_else(|_| panic!("it does not end: {shown}")).expect("it is our child");
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ended { status: status.code(), stdout: text(stdout), stderr: text(stderr) }
}

/// Waits until the condition holds.
pub async fn until(what: &str, holds: impl AsyncFnMut() -> bool) {
    until_within(PATIENCE, what, holds).await;
}

/// Waits for a condition that may take longer than [`PATIENCE`].
pub async fn until_within(limit: Duration, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waited = timeout(limit, async {
        let began = Instant::now();
        while !holds().await {
            sleep((began.elapsed() / 10).clamp(POLL_MIN, POLL_MAX)).await;
        }
    });
    assert!(waited.await.is_ok(), "waited in vain for {what}");
}

/// Reports that this machine cannot run the test. The gate's summary repeats the line.
pub fn skipped(reason: &str) {
    let line = format!("SKIPPED {}: {reason}\n", std::thread::current().name().unwrap_or_default());
    // libtest would hide the output of `eprintln`, since the test passes.
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is open");
}
