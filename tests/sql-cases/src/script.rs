//! Scripts with several sessions. `RECORD=1` writes the outcomes into the files.
//!
//! ```text
//! a: UPDATE t SET n = 1  => UPDATE 1      a statement of session a, with its rows, count or error
//! b: UPDATE t SET n = 2  => waits
//! a: COMMIT
//!    b continues  => UPDATE 1
//! ! wait 500                              also heal; isolate, pause, kill, restart, lead or fill NODE
//! ! login b alice shop                    a session, its user, and its database
//! ```
//!
//! The outcomes in `scripts/shared` are PostgreSQL's. `scripts/own` has faults and differences.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

const ARROW: &str = "  => ";

/// A database that runs a script.
pub trait Server {
    /// Starts a statement.
    fn send(&mut self, session: char, statement: &str);
    /// The outcome of that statement, unless it waits.
    fn receive(&mut self, session: char) -> Option<String>;
    /// Follows a line that begins with `!`.
    fn direct(&mut self, order: &str);
}

/// Joins rows and a tag. Values are in lower case, and only the tags of changes matter.
pub fn outcome(lines: impl Iterator<Item = String>) -> String {
    let is_change =
        |line: &str| ["INSERT", "UPDATE", "DELETE"].iter().any(|verb| line.starts_with(verb));
    Vec::from_iter(lines.filter(|line| is_change(line) || !line.starts_with(char::is_uppercase)))
        .join(", ")
}

/// The scripts in `shared` or `own`.
pub fn files(folder: &str) -> Vec<PathBuf> {
    crate::files(&crate::in_repository("crates/sql-simulator/scripts").join(folder))
}

/// Returns the script with this server's outcomes.
pub fn run(server: &mut dyn Server, path: &Path) -> String {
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

/// Replaces the script, if `RECORD` is set.
pub fn record_on_request(path: &Path, found: &str) {
    if env::var("RECORD").is_ok() {
        fs::write(path, found).unwrap();
    }
}

/// Describes the first line that differs.
pub fn difference(path: &Path, found: &str) -> Option<String> {
    let script = fs::read_to_string(path).unwrap();
    let mut pairs = script.split('\n').zip(found.split('\n')).zip(1..);
    let ((expected, found), number) = pairs.find(|((expected, found), _)| expected != found)?;
    Some(format!("{}:{number}\nexpected {expected}\n   found {found}\n", path.display()))
}
