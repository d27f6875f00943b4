//! Runs the shared scripts on PostgreSQL, with one `psql` for each session. It needs `psql` in the
//! path and a server in `POSTGRES_URL`, and replaces that server's schema `scripts`.

use std::collections::BTreeMap;
use std::env;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use sql_cases::script::{Server, difference, files, outcome, record_on_request, run};

const PATIENCE: Duration = Duration::from_millis(400);
/// With this timeout, the transaction that closes a cycle is its victim.
const OPTIONS: &str = "-c search_path=scripts -c deadlock_timeout=50ms";

#[derive(Default)]
struct Postgres(BTreeMap<char, Psql>);

struct Psql {
    child: Child,
    output: BufReader<UnixStream>,
    lines: Vec<String>,
}

impl Psql {
    fn start() -> Self {
        // Unlike a pipe, a socket has a timeout.
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_read_timeout(Some(PATIENCE)).unwrap();
        let child = Command::new("psql")
            .args([
                "-XAt",
                "-vSHOW_ALL_RESULTS=off",
                &env::var("POSTGRES_URL").expect("POSTGRES_URL"),
            ])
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

impl Server for Postgres {
    fn send(&mut self, session: char, statement: &str) {
        let input = self.0.entry(session).or_insert_with(Psql::start).child.stdin.as_mut().unwrap();
        writeln!(input, "{};\n\\echo @ :SQLSTATE", statement.replace(';', "\\;")).unwrap();
    }

    fn receive(&mut self, session: char) -> Option<String> {
        let Psql { output, lines, .. } = self.0.get_mut(&session)?;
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

#[test]
#[ignore = "needs a PostgreSQL server"]
fn postgresql_confirms_the_shared_scripts() {
    for path in files("shared") {
        let mut server = Postgres::default();
        server.send('a', "DROP SCHEMA IF EXISTS scripts CASCADE; CREATE SCHEMA scripts");
        assert_eq!((0..10).find_map(|_| server.receive('a')), Some(String::new()));
        let found = run(&mut server, &path);
        record_on_request(&path, &found);
        assert_eq!(difference(&path, &found), None);
    }
}
