//! Runs the example `counter` as a reader would: processes on loopback, killed and restarted.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use crate::{eventually, free_addresses, levels, snapshots, until};

/// Acknowledged increments between two faults.
const STEP: usize = 40;

fn program() -> PathBuf {
    testkit_core::built_program("examples/counter")
}

struct Terminal(ChildStdin, BufReader<ChildStdout>);

impl Terminal {
    /// Returns what is in `Ok(...)`, or the whole line. That is empty if the process has ended.
    fn ask(&mut self, line: &str) -> Result<String, String> {
        let mut answer = String::new();
        let _ = writeln!(self.0, "{line}").and_then(|()| self.1.read_line(&mut answer));
        let value = answer.strip_prefix("Ok(").and_then(|rest| rest.strip_suffix(")\n"));
        value.map(str::to_owned).ok_or_else(|| answer.clone())
    }
}

#[derive(Default)]
struct Ledger {
    /// The counts that increments have returned.
    acknowledged: Vec<u64>,
    /// Increments without an answer.
    unknown: u64,
}

struct Process {
    child: Child,
    terminal: Arc<Mutex<Terminal>>,
    typist: Option<JoinHandle<()>>,
}

impl Process {
    fn start(directory: &Path, address: &str, peers: &[String]) -> Self {
        Self::start_program(&program(), directory, address, peers)
    }

    fn start_program(program: &Path, directory: &Path, address: &str, peers: &[String]) -> Self {
        let mut command = Command::new(program);
        command
            .arg(directory)
            .arg(address)
            .args(peers)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let (input, output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        Self {
            child,
            terminal: Arc::new(Mutex::new(Terminal(input, BufReader::new(output)))),
            typist: None,
        }
    }

    /// Increments until the process ends.
    fn under_load(mut self, ledger: &Arc<Mutex<Ledger>>) -> Self {
        let (terminal, ledger) = (Arc::clone(&self.terminal), Arc::clone(ledger));
        self.typist = Some(std::thread::spawn(move || {
            loop {
                let answer = terminal.lock().unwrap().ask("increment");
                let mut ledger = ledger.lock().unwrap();
                match &answer {
                    Ok(count) => ledger.acknowledged.push(count.parse().unwrap()),
                    Err(line) if line.contains("Unavailable") => {}
                    Err(_) => ledger.unknown += 1,
                }
                if answer.is_err_and(|line| line.is_empty()) {
                    return;
                }
            }
        }));
        self
    }

    fn ask(&self, line: &str) -> String {
        eventually(|| self.terminal.lock().unwrap().ask(line))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
        self.typist.take().map(JoinHandle::join);
    }
}

#[test]
fn no_increment_is_lost_or_counted_twice() {
    let (root, addresses) = (tempfile::tempdir().unwrap(), free_addresses::<4>());
    let directory = |index: usize| root.path().join(index.to_string());
    let start =
        |index: usize| Process::start(&directory(index), &addresses[index], &addresses[..3]);
    let ledger = Arc::<Mutex<Ledger>>::default();
    let progress = || until_progress(&ledger);
    let mut processes = Vec::from_iter((0..3).map(|index| Some(start(index).under_load(&ledger))));
    progress();
    // Each member in turn, and then the first again, without its disk.
    for round in 0..4 {
        let index = round % 3;
        processes[index] = None;
        progress();
        if round == 3 {
            std::fs::remove_dir_all(directory(index)).unwrap();
        }
        let process = start(index);
        process.ask("count");
        processes[index] = Some(process.under_load(&ledger));
    }
    // Enough for every member to truncate its log.
    (0..3).for_each(|_| progress());
    // Without load, the new member takes no snapshot of its own in place of the received one.
    let paused = ledger.lock().unwrap();
    processes[0].as_ref().unwrap().ask(&format!("add {}", addresses[3]));
    let joiner = start(3);
    joiner.ask("count");
    assert!(snapshots(&directory(3)).iter().any(|name| name.ends_with(".received")));
    drop(paused);
    processes.push(Some(joiner.under_load(&ledger)));
    progress();

    processes.clear();
    assert_counts(&Vec::from_iter((0..4).map(start)), &ledger);
}

fn until_progress(ledger: &Mutex<Ledger>) {
    let acknowledged = || ledger.lock().unwrap().acknowledged.len();
    let goal = acknowledged() + STEP;
    until("increments continue", || acknowledged() >= goal);
}

/// Checks that processes without load have counted each acknowledged increment once.
fn assert_counts(processes: &[Process], ledger: &Mutex<Ledger>) {
    // An increment of an earlier term may still be committed, but not after this one.
    let last: u64 = processes[0].ask("increment").parse().unwrap();
    let Ledger { acknowledged, unknown } = &*ledger.lock().unwrap();
    let distinct = BTreeSet::from_iter(acknowledged);
    assert_eq!(distinct.len(), acknowledged.len(), "a lost increment repeats a count");
    assert!(distinct.last() < Some(&&last));
    let counted = last - 1 - acknowledged.len() as u64;
    assert!(counted <= *unknown, "{counted} more increments, but only {unknown} without an answer");
    processes.iter().for_each(|process| assert_eq!(process.ask("count"), last.to_string()));
}

#[test]
#[ignore = "needs the counter of the latest release: cargo xtask upgrade"]
fn no_increment_is_lost_in_a_rolling_upgrade() {
    let released = std::env::var_os("QUORATE_RELEASED_COUNTER").map(PathBuf::from);
    let (released, built) = (released.expect("run `cargo xtask upgrade`"), program());
    let (root, addresses) = (tempfile::tempdir().unwrap(), free_addresses::<3>());
    let start = |program: &Path, index: usize| {
        let directory = root.path().join(index.to_string());
        Process::start_program(program, &directory, &addresses[index], &addresses)
    };
    let ledger = Arc::<Mutex<Ledger>>::default();
    let mut processes = [0, 1, 2].map(|index| Some(start(&released, index).under_load(&ledger)));
    until_progress(&ledger);
    let first_levels = || levels(&root.path().join("0"));
    // While the second member is down, the quorum has one process of each release.
    for (index, slot) in processes.iter_mut().enumerate() {
        *slot = None;
        until_progress(&ledger);
        assert!(
            first_levels().iter().all(|level| *level == 1),
            "the level waits for the last member"
        );
        let upgraded = start(&built, index);
        upgraded.ask("count");
        *slot = Some(upgraded.under_load(&ledger));
        until_progress(&ledger);
    }
    until("the level has risen", || first_levels().contains(&2));
    drop(processes);
    assert_counts(&[0, 1, 2].map(|index| start(&built, index)), &ledger);
}

#[test]
#[ignore = "slow"]
fn founders_outlast_a_lost_disk_in_any_order() {
    let (root, addresses) = (tempfile::tempdir().unwrap(), free_addresses::<3>());
    let directory = |index: usize| root.path().join(index.to_string());
    let start = |index: usize| {
        let process = Process::start(&directory(index), &addresses[index], &addresses);
        // It reads its input only after its member has started, or has begun to wait.
        assert!(process.terminal.lock().unwrap().ask("help").is_err_and(|line| !line.is_empty()));
        process
    };
    let mut processes = [0, 1, 2].map(start);
    for order in [[0, 1, 2], [1, 0, 2], [1, 2, 0]] {
        let count = processes[0].ask("increment");
        processes.iter().for_each(|process| assert_eq!(process.ask("count"), count));
        drop(processes);
        std::fs::remove_dir_all(directory(0)).unwrap();
        processes = order.map(start);
        processes.iter().for_each(|process| assert_eq!(process.ask("count"), count));
    }
}
