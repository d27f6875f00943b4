//! Scripts with several sessions. `RECORD=1` writes the outcomes into the files.
//!
//! ```text
//! a: UPDATE t SET n = 1  => UPDATE 1      a statement of session a, with its rows, count or error
//! b: UPDATE t SET n = 2  => waits
//! a: COMMIT
//!    b continues  => UPDATE 1
//! ! wait 500                              also heal; isolate, kill, restart, lead or fill NODE
//! ! login b alice shop                    a session, its user, and its database
//! ```
//!
//! The outcomes in `scripts/shared` are PostgreSQL's. `scripts/own` has faults and differences.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

use super::scene::play;

const ARROW: &str = "  => ";

pub(super) trait Server {
    /// Starts a statement.
    fn send(&mut self, session: char, statement: &str);
    /// The outcome of that statement, unless it waits.
    fn receive(&mut self, session: char) -> Option<String>;
    /// Follows a line that begins with `!`.
    fn direct(&mut self, order: &str);
}

/// Joins rows and a tag. Values are in lower case, and only the tags of changes matter.
pub(super) fn outcome(lines: impl Iterator<Item = String>) -> String {
    let is_change =
        |line: &str| ["INSERT", "UPDATE", "DELETE"].iter().any(|it| line.starts_with(it));
    Vec::from_iter(lines.filter(|it| is_change(it) || !it.starts_with(char::is_uppercase)))
        .join(", ")
}

pub(super) fn files(folder: &str) -> BTreeSet<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts").join(folder);
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// Returns the script with this server's outcomes.
pub(super) fn run(server: &mut dyn Server, path: &Path) -> String {
    let (mut output, mut waiting) = (String::new(), BTreeSet::new());
    let mut print = |line: &str, outcome: &str| {
        output.extend([line, if outcome.is_empty() { "" } else { ARROW }, outcome, "\n"]);
    };
    for line in fs::read_to_string(path).unwrap().lines().filter(|line| !line.starts_with(' ')) {
        let line = line.split(ARROW).next().unwrap();
        let earlier = waiting.clone();
        match line.chars().next() {
            None | Some('#') => {
                print(line, "");
                continue;
            }
            Some('!') => {
                server.direct(&line[2..]);
                print(line, "");
            }
            Some(session) if waiting.contains(&session) => print(line, "the session still waits"),
            Some(session) => {
                server.send(session, &line[3..]);
                let outcome = server.receive(session);
                waiting.extend(outcome.is_none().then_some(session));
                print(line, outcome.as_deref().unwrap_or("waits"));
            }
        }
        for session in earlier {
            if let Some(outcome) = server.receive(session) {
                waiting.remove(&session);
                print(&format!("   {session} continues"), &outcome);
            }
        }
    }
    output
}

pub(super) fn record_on_request(path: &Path, found: &str) {
    if env::var("RECORD").is_ok() {
        fs::write(path, found).unwrap();
    }
}

/// Describes the first line that differs.
pub(super) fn difference(path: &Path, found: &str) -> Option<String> {
    let script = fs::read_to_string(path).unwrap();
    let mut pairs = script.split('\n').zip(found.split('\n')).zip(1..);
    let ((expected, found), number) = pairs.find(|((expected, found), _)| expected != found)?;
    Some(format!("{}:{number}\nexpected {expected}\n   found {found}\n", path.display()))
}

fn simulate(folder: &str, record: fn(&Path, &str)) {
    let mut differences = String::new();
    for path in files(folder) {
        println!("{}", path.display());
        play(
            |_| {},
            |scene| {
                let found = run(scene, &path);
                record(&path, &found);
                differences.extend(difference(&path, &found));
            },
        );
    }
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn shared_scripts_end_as_on_postgresql() {
    simulate("shared", |_, _| {});
}

#[test]
fn own_scripts_end_as_recorded() {
    simulate("own", record_on_request);
}
