//! Checks that tests wait for events, because any sleep is too short on a busy machine.
//!
//! A sleep is right where time itself matters. The line above it then names one of the [`PURPOSES`],
//! and gives the reason: `// Sleep (fault): the node stays down.` Pure crates never sleep.

use super::text::pure_crates;
use super::{Finding, Source};

/// To pace a load, to let a fault last, and to outlast a timer whose end no event shows.
const PURPOSES: [&str; 3] = ["pace", "fault", "timer"];
/// These measure for fixed periods.
const BENCHMARKS: [&str; 4] =
    ["tests/benchmarks/", "tests/costs/", "tests/sql-programs/versus/", "tests/sql/suite/scale/"];
/// The home of `until`, which polls for all tests.
const POLLING: &str = "tests/testkit/src/process.rs";

pub(crate) fn check(sources: &[Source], findings: &mut Vec<Finding>) {
    for Source { path, text } in sources {
        let is_pure = pure_crates(path);
        if !is_pure && !is_checked_test(path) {
            continue;
        }
        let mut previous = "";
        for (line, number) in text.lines().map(str::trim_start).zip(1..) {
            if sleeps(line) && (is_pure || !states_purpose(previous)) {
                let what = if is_pure {
                    "a pure crate must not sleep: take the time from its host".to_owned()
                } else {
                    let comment = format!("// Sleep ({}): reason", PURPOSES.join("|"));
                    format!("a sleep may be too short: wait for the event, or add `{comment}`")
                };
                findings.push(Finding { place: format!("{path}:{number}"), what });
            }
            previous = line;
        }
    }
}

fn is_checked_test(path: &str) -> bool {
    path.ends_with(".rs")
        && path.split('/').any(|folder| folder == "tests")
        && path != POLLING
        && !BENCHMARKS.iter().any(|folder| path.starts_with(folder))
}

/// Methods do not count, because they belong to simulated clocks.
fn sleeps(line: &str) -> bool {
    let mut calls =
        ["sleep(", "sleep_until("].into_iter().flat_map(|name| line.match_indices(name));
    calls.any(|(start, _)| {
        let before = &line[..start];
        !before.ends_with(|last: char| last.is_alphanumeric() || "._".contains(last))
            && !before.ends_with("fn ")
    })
}

fn states_purpose(line: &str) -> bool {
    let comment = line.strip_prefix("// Sleep (").and_then(|rest| rest.split_once("): "));
    comment.is_some_and(|(purpose, _)| PURPOSES.contains(&purpose))
}

#[test]
fn each_sleep_in_a_test_needs_a_purpose() {
    for (path, text, expected) in [
        ("tests/sql/a.rs", "tokio::time::sleep(time)", 1),
        ("tests/sql/a.rs", "sleep(time)\nsleep_until(end)", 2),
        ("tests/sql/a.rs", "// Sleep (fault): down.\nsleep(time)\nsleep(time)", 1),
        ("tests/sql/a.rs", "// Sleep (hope): it starts.\nsleep(time)", 1),
        ("tests/sql/a.rs", "fn sleep() { clock.sleep(1); pg_sleep(1) }", 0),
        ("tests/benchmarks/a.rs", "sleep(time)", 0),
        ("crates/server/tests/a.rs", "std::thread::sleep(time)", 1),
        ("crates/server/src/a.rs", "std::thread::sleep(time)", 0),
        ("crates/raft/src/a.rs", "// Sleep (pace): slow.\nstd::thread::sleep(time)", 1),
    ] {
        let mut findings = Vec::new();
        check(&[Source { path: path.into(), text: text.into() }], &mut findings);
        assert_eq!(findings.len(), expected, "{path}: {text}");
    }
}
