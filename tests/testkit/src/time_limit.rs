//! A time limit for every test that starts a process. `cargo test` would wait for ever for a test
//! that hangs. This module ends the whole program instead, and names the test.

use std::io::{self, Write as _};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use testkit_core::PATIENCE;

/// Leaves a slow test the time to fail in a wait of its own, which says more and spares the others.
const LIMIT: Duration = PATIENCE.saturating_mul(3);
/// Exit status of a test program whose tests failed.
const FAILED: i32 = 101;

thread_local! {
    /// Dropped when the test ends, because libtest runs each test on its own thread.
    static RUNNING: Option<Sender<()>> = begin();
}

/// Sets the limit for the test on this thread, if it has none yet.
pub fn limit_this_test() {
    RUNNING.with(|_| {});
}

fn begin() -> Option<Sender<()>> {
    // Ignored tests may take hours, except the slow ones of `.ci/run --full`, which sets this.
    let is_ignored = std::env::args().any(|argument| argument.ends_with("ignored"));
    if is_ignored && std::env::var_os("QUORATE_LIMIT_IGNORED").is_none() {
        return None;
    }
    // The thread of a test has its name. Other threads may run several tests, or none.
    let test = thread::current().name().filter(|name| name.contains("::"))?.to_owned();
    let (running, end) = channel();
    thread::spawn(move || {
        if end.recv_timeout(LIMIT) == Err(RecvTimeoutError::Timeout) {
            end_all(&test);
        }
    });
    Some(running)
}

/// Ends this program and its child processes.
fn end_all(test: &str) -> ! {
    // libtest would keep the output of `eprintln` until the test ends. A closed standard error is
    // ignored.
    let _ =
        writeln!(io::stderr(), "test {test} hangs: it has not ended within {} s", LIMIT.as_secs());
    for process in children() {
        // SAFETY: kill has no memory effects.
        unsafe { libc::kill(process, libc::SIGKILL) };
    }
    std::process::exit(FAILED);
}

/// The child processes of this one. Empty except on Linux.
fn children() -> Vec<libc::pid_t> {
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let lists =
        threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok());
    lists
        .flat_map(|list| list.split_whitespace().flat_map(str::parse).collect::<Vec<_>>())
        .collect()
}
