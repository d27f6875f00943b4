//! The counter of the crate `quorate`, and the directories that its releases wrote.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use flate2::read::GzDecoder;
use quorate::{Config, Recovery, Snapshot, StateMachine};

use crate::program::{Program, command};

/// The increments that each release acknowledged. The last ones are in no snapshot.
const RELEASED_COUNT: u64 = 300;
const MEMBERS: [&str; 3] = ["c1", "c2", "c3"];

/// The addresses are sockets in the working directory, so every copy has its own.
fn address(member: &str) -> String {
    format!("unix://{member}.socket")
}

fn start(home: &Path) -> [Program; 3] {
    MEMBERS.map(|member| {
        let mut counter = command("6215571-counter");
        counter.current_dir(home).arg(member).arg(address(member)).args(MEMBERS.map(address));
        Program::spawn(counter)
    })
}

struct Answer {
    count: u64,
    /// Attempts that failed before, as they can on a busy machine.
    failures: u64,
}

fn ask(member: &mut Program, line: &str) -> Answer {
    const ATTEMPTS: u64 = 20;
    for failures in 0..ATTEMPTS {
        member.type_line(line);
        let answer = member.wait_for(&["Ok(", "Err"]);
        if let Some(count) = answer.strip_prefix("Ok(") {
            return Answer { count: count.trim_end_matches(')').parse().unwrap(), failures };
        }
        eprintln!("{line}: {answer}");
    }
    panic!("`{line}` failed {ATTEMPTS} times");
}

/// Checks the count on all members, and that an increment survives `kill -9`.
fn check_counts_on(home: &Path, from: u64) {
    let mut members = start(home);
    for member in &mut members {
        assert_eq!(ask(member, "count").count, from);
    }
    let Answer { count, failures } = ask(&mut members[0], "increment");
    // An increment of unknown outcome may count as well.
    let highest = from + 1 + failures;
    assert!((from + 1..=highest).contains(&count), "{count} after {from}");
    drop(members);
    for member in &mut start(home) {
        let found = ask(member, "count").count;
        assert!((count..=highest).contains(&found), "{found} after {count}");
    }
}

#[test]
fn a_new_group_counts() {
    check_counts_on(tempfile::tempdir().unwrap().path(), 0);
}

/// The state machine of the frozen program, whose own type is private.
#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.0)
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|count| self.0 = count)
    }
}

fn check_killed_members_of(release: &str) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(release);
    let archive = File::open(folder.join("three-counters-killed.tar.gz")).unwrap();
    let home = tempfile::tempdir().unwrap();
    tar::Archive::new(GzDecoder::new(archive)).unpack(&home).unwrap();
    // A running member would hide an unreadable directory: it repairs itself from its peers.
    for member in MEMBERS {
        let config = Config::new(home.path().join(member), address(member), MEMBERS.map(address));
        let alone = Recovery::open(&config, Counter::default).expect(member);
        assert_eq!(alone.state().0, RELEASED_COUNT, "{member}");
    }
    check_counts_on(home.path(), RELEASED_COUNT);
}

#[test]
fn killed_members_of_0_3_0_go_on() {
    check_killed_members_of("46c79a4");
}

#[test]
fn killed_members_of_0_5_0_go_on() {
    check_killed_members_of("6215571");
}
