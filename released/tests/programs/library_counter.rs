//! The counter of the crate `quorate`, and the directories that its released build wrote.

use std::fs::File;
use std::path::Path;

use flate2::read::GzDecoder;

use crate::program::{Program, command};

const ARCHIVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/46c79a4/three-counters-killed.tar.gz");
/// The increments that the released build acknowledged. The last ones are in no snapshot.
const RELEASED_COUNT: u64 = 300;
const MEMBERS: [&str; 3] = ["c1", "c2", "c3"];

/// The addresses are sockets in the working directory, so every copy has its own.
fn start(home: &Path) -> [Program; 3] {
    let address = |member| format!("unix://{member}.socket");
    MEMBERS.map(|member| {
        let mut counter = command("46c79a4-counter");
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

#[test]
fn three_members_that_were_killed_go_on() {
    let home = tempfile::tempdir().unwrap();
    tar::Archive::new(GzDecoder::new(File::open(ARCHIVE).unwrap())).unpack(&home).unwrap();
    check_counts_on(home.path(), RELEASED_COUNT);
}
