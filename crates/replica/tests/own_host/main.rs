//! Runs the example `own_host` as a reader would: three processes on loopback, killed and restarted.
//! This makes sure that the example is correct, for example that it does not acknowledge increments
//! that are not on disk.
#![expect(clippy::disallowed_methods, reason = "real processes take real time")]

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::spawn;
use std::time::Instant;

use testkit_core::{PATIENCE, free_address};

fn program() -> PathBuf {
    testkit_core::built_program("examples/own_host")
}

struct Process {
    child: Child,
    lines: Receiver<String>,
    /// The position of the leader that it last reported.
    leader: Option<usize>,
}

impl Process {
    fn type_line(&mut self, line: &str) {
        let stdin = self.child.stdin.as_mut().expect("it is piped");
        writeln!(stdin, "{line}").expect("it is read");
    }

    fn next_line(&mut self, deadline: Instant) -> String {
        let left = deadline.saturating_duration_since(Instant::now());
        let line = self.lines.recv_timeout(left).expect("it says something in time");
        if let Some(leader) = line.strip_prefix("the leader is ") {
            let digits: String = leader.chars().filter(char::is_ascii_digit).collect();
            self.leader = digits.parse::<usize>().ok().map(|number| number - 1);
        }
        line
    }

    /// Waits until the process reports a leader, other than this one.
    fn wait_for_leader(&mut self, other_than: Option<usize>) -> usize {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.leader.filter(|leader| Some(*leader) != other_than) {
                Some(leader) => return leader,
                None => _ = self.next_line(deadline),
            }
        }
    }

    fn count(&mut self) -> u64 {
        let deadline = Instant::now() + PATIENCE;
        self.type_line("count");
        loop {
            let line = self.next_line(deadline);
            if let Some(count) = line.strip_prefix("the count is ") {
                return count.parse().expect("a number");
            }
            if line.starts_with("not counted") {
                self.type_line("count");
            }
        }
    }

    /// On Unix, this is `kill -9`.
    fn kill(&mut self) {
        self.child.kill().expect("it can be killed");
        self.child.wait().expect("it can be waited for");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

/// The members, by position: their IDs minus one.
struct Group {
    directory: tempfile::TempDir,
    addresses: Vec<String>,
    processes: Vec<Process>,
    /// Increments that were acknowledged.
    certain: u64,
    /// Increments with unknown outcomes, for example after a leader change on a busy machine.
    unknown: u64,
}

impl Group {
    fn start() -> Self {
        let addresses = (0..3).map(|_| free_address()).collect();
        let directory = tempfile::tempdir().unwrap();
        let mut group =
            Self { directory, addresses, processes: Vec::new(), certain: 0, unknown: 0 };
        group.processes = (0..3).map(|place| group.spawn(place)).collect();
        group
    }

    fn spawn(&self, place: usize) -> Process {
        let mut command = Command::new(program());
        command.arg((place + 1).to_string());
        command.arg(self.directory.path().join(place.to_string())).args(&self.addresses);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().expect("it is piped"));
        let (sender, lines) = channel();
        spawn(move || stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Process { child, lines, leader: None }
    }

    /// Restarts a killed member.
    fn restart(&mut self, place: usize) {
        self.processes[place] = self.spawn(place);
    }

    /// Increments at this member until an increment is acknowledged.
    fn increment(&mut self, place: usize) {
        let deadline = Instant::now() + PATIENCE;
        let process = &mut self.processes[place];
        process.type_line("increment");
        loop {
            let line = process.next_line(deadline);
            if let Some(count) = line.strip_prefix("incremented to ") {
                self.certain += 1;
                return self.check(count.parse().expect("a number"));
            } else if line.contains("ended as") {
                self.unknown += u64::from(line.contains("Unknown"));
                process.type_line("increment");
            }
        }
    }

    fn check(&self, count: u64) {
        let range = self.certain..=self.certain + self.unknown;
        assert!(range.contains(&count), "{count} is none of {range:?}");
    }

    /// Checks that every member has counted each acknowledged increment once.
    fn check_counts(&mut self) {
        for place in 0..3 {
            let count = self.processes[place].count();
            self.check(count);
        }
    }
}

/// The example must stay short enough to read.
#[test]
fn the_example_is_short() {
    assert!(include_str!("../../examples/own_host.rs").lines().count() < 200);
}

#[test]
fn three_processes_count_together_through_kills() {
    let mut group = Group::start();
    (0..6).for_each(|step| group.increment(step % 3));
    group.check_counts();

    // A follower misses some increments and catches up.
    let leader = group.processes[0].wait_for_leader(None);
    let follower = (leader + 1) % 3;
    group.processes[follower].kill();
    (0..4).for_each(|step| group.increment((follower + 1 + step % 2) % 3));
    group.restart(follower);
    group.check_counts();

    // A request may be lost while its follower still believes in the dead leader.
    let leader = group.processes[0].wait_for_leader(None);
    group.processes[leader].kill();
    let other = (leader + 1) % 3;
    group.processes[other].wait_for_leader(Some(leader));
    group.increment(other);
    group.restart(leader);
    group.increment(leader);
    group.check_counts();

    group.processes.iter_mut().for_each(Process::kill);
    (0..3).for_each(|place| group.restart(place));
    group.check_counts();
    group.increment(0);
    group.check_counts();
}
