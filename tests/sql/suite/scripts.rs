//! Runs the shared scripts of `sql-simulator` on PostgreSQL, with one `psql` for each session.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use sql_cases::script::{Server, difference, files, outcome, record_on_request, run};
use sql_tests::cluster::url;
use sql_tests::postgres::Postgres;

const PATIENCE: Duration = Duration::from_millis(400);
/// With this timeout, the transaction that closes a cycle is its victim.
const OPTIONS: &str = "-c search_path=scripts -c deadlock_timeout=50ms";

struct Sessions {
    url: String,
    open: BTreeMap<char, Psql>,
}

struct Psql {
    child: Child,
    output: BufReader<UnixStream>,
    lines: Vec<String>,
}

impl Psql {
    fn start(url: &str) -> Self {
        // Unlike a pipe, a socket has a timeout.
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_read_timeout(Some(PATIENCE)).unwrap();
        let child = Command::new("psql")
            .args(["-XAt", "-vSHOW_ALL_RESULTS=off", url])
            .env("PGOPTIONS", OPTIONS)
            .stdin(Stdio::piped())
            .stdout(OwnedFd::from(theirs))
            .stderr(Stdio::null())
            .spawn()
            .expect("psql starts");
        Self { child, output: BufReader::new(ours), lines: Vec::new() }
    }
}

impl Drop for Psql {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Escapes the semicolons outside strings, so that psql sends all statements together.
fn as_one_request(statements: &str) -> String {
    let parts = statements.split('\'').enumerate();
    let escaped = parts.map(|(place, part)| part.replace(';', ["\\;", ";"][place % 2]));
    Vec::from_iter(escaped).join("'")
}

impl Server for Sessions {
    fn send(&mut self, session: char, statement: &str) {
        let psql = self.open.entry(session).or_insert_with(|| Psql::start(&self.url));
        let input = psql.child.stdin.as_mut().unwrap();
        writeln!(input, "{};\n\\echo @ :SQLSTATE", as_one_request(statement)).unwrap();
    }

    fn receive(&mut self, session: char) -> Option<String> {
        let Psql { output, lines, .. } = self.open.get_mut(&session)?;
        loop {
            let line = output.lines().next().expect("psql runs").ok()?;
            match line.strip_prefix("@ ") {
                Some(code) => {
                    let rows = outcome(lines.drain(..));
                    return Some(if code == "00000" { rows } else { format!("error {code}") });
                }
                None => lines.push(line),
            }
        }
    }

    fn direct(&mut self, order: &str) {
        panic!("a shared script has the order {order}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-recordings"]
async fn postgresql_confirms_the_shared_scripts() {
    let postgres = Postgres::start(0, "--fsync=off").await;
    for path in files("shared") {
        let mut server = Sessions { url: url(postgres.port), open: BTreeMap::new() };
        server.send('a', "DROP SCHEMA IF EXISTS scripts CASCADE; CREATE SCHEMA scripts GRANT USAGE ON SCHEMA scripts TO PUBLIC");
        assert_eq!((0..10).find_map(|_| server.receive('a')), Some(String::new()));
        let found = run(&mut server, &path);
        record_on_request(&path, &found);
        assert_eq!(difference(&path, &found), None);
    }
}
