//! Finds the failed, unfinished and skipped tests in the output of `cargo test`.

use std::collections::BTreeSet;

use crate::run::SKIPPED;

/// Marks a line that the summary repeats, although the step has passed.
const NOTE: &str = "==> NOTE";

/// What the output of a step has said about single tests.
#[derive(Default)]
pub(super) struct Transcript {
    /// The option of cargo that selects the running test program. Suites do not print it: their
    /// tests need tools and variables, so only the whole step repeats them.
    target: Option<String>,
    /// Whether the lines are the list of names that follows `failures:`.
    is_in_list: bool,
    failed: Vec<String>,
    /// Tests that were reported as slow, and not yet as ended.
    running: BTreeSet<String>,
    /// `None` until a test program has ended.
    pub(super) passed: Option<usize>,
    /// The lines about checks that did not run.
    pub(super) skipped: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl Transcript {
    pub(super) fn read(&mut self, line: &str) {
        if let Some(test) = line.strip_prefix("    ").filter(|_| self.is_in_list) {
            self.running.remove(test);
            self.failed.push(self.command(test));
            return;
        }
        self.is_in_list = line == "failures:";
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["Doc-tests", _] => self.target = Some("--doc".to_owned()),
            ["Running", "unittests", ..] => self.target = Some("--tests".to_owned()),
            ["Running", .., program] => {
                let file = program.rsplit('/').next().unwrap_or_default();
                self.target = file.rsplit_once('-').map(|(name, _hash)| format!("--test {name}"));
            }
            ["test", "result:", _, passed, ..] => {
                self.running.clear();
                *self.passed.get_or_insert(0) += passed.parse().unwrap_or(0);
            }
            _ if line.contains(SKIPPED) => self.skipped.push(line.into()),
            _ if line.starts_with(NOTE) => self.notes.push(line.into()),
            ["test", test, "has", "been", "running", ..] => _ = self.running.insert(test.into()),
            ["test", test, "hangs:", ..] => self.failed.push(self.command(test)),
            ["test", test, "...", ..] => _ = self.running.remove(test),
            _ => {}
        }
    }

    /// One line for each test that has failed or not ended.
    pub(super) fn failures(&self) -> impl Iterator<Item = String> {
        let running = self.running.iter().map(|test| format!("still running: {test}"));
        self.failed.iter().cloned().chain(running)
    }

    fn command(&self, test: &str) -> String {
        // The name of an example begins with its file, and rustdoc splits a filter at spaces.
        let filter = test.split(' ').next().unwrap_or_default();
        match &self.target {
            Some(target) => {
                format!("cargo test --workspace {target} -- --include-ignored {filter}")
            }
            None => test.to_owned(),
        }
    }
}

#[test]
fn checks_that_did_not_run_are_noticed() {
    let mut transcript = Transcript::default();
    transcript.read("test result: ok. 0 passed; 0 failed");
    transcript.read("SKIPPED: advisories");
    assert_eq!(transcript.passed, Some(0));
    assert_eq!(transcript.skipped, ["SKIPPED: advisories"]);
}

#[test]
fn each_failed_test_gets_its_command() {
    let output =
        "     Running unittests src/lib.rs (target/debug/build/quorate-kv/1f/out/quorate_kv-1f)
test a::slow has been running for over 60 seconds
test a::slow ... ok
failures:

---- a::wrong stdout ----
    left: 1
failures:
    a::wrong

   Doc-tests quorate
failures:
    crates/quorate/src/lib.rs - Member (line 3)

     Running suite/main.rs (target/debug/build/sql/2e/out/sql-2e)
test b::endless has been running for over 60 seconds
test b::stuck hangs: it has not ended within 300 s";
    let mut transcript = Transcript::default();
    output.lines().for_each(|line| transcript.read(line));
    let expected = [
        "cargo test --workspace --tests -- --include-ignored a::wrong",
        "cargo test --workspace --doc -- --include-ignored crates/quorate/src/lib.rs",
        "cargo test --workspace --test sql -- --include-ignored b::stuck",
        "still running: b::endless",
    ];
    assert_eq!(Vec::from_iter(transcript.failures()), expected);
}
