//! Runs the example `sqlite`: its state machine under crashes, and its processes with kills and lost disks.

#[path = "../../examples/sqlite/database.rs"]
mod database;

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use quorate::testing::{Cluster, Crashes, Rng};

use crate::{eventually, free_addresses, snapshots};
use database::Database;

#[test]
fn the_database_survives_crashes() {
    let draw = |rng: &mut Rng| match rng.between(0, 3) {
        0 => "CREATE TABLE t (k INTEGER PRIMARY KEY, v)".to_owned(),
        1 => format!("UPDATE t SET v = v + 1 WHERE k > {}", rng.between(0, 20)),
        _ => format!("INSERT INTO t VALUES ({}, 0)", rng.between(0, 20)),
    };
    let contents = |database: &Database| {
        let all = "SELECT group_concat(k || '=' || v) FROM t";
        database.view().unwrap().query_row(all, [], |row| row.get::<_, Option<String>>(0)).ok()
    };
    Crashes::new(Database::open, draw, contents).run(1..=2).unwrap();
}

#[test]
fn statements_that_could_split_or_stop_the_group_are_refused() {
    let cluster = Cluster::start_stored(1, Database::open);
    let run = |statement: &str| cluster.member(0).propose(&statement.to_owned()).unwrap();
    assert_eq!(run("CREATE TABLE t (k INTEGER PRIMARY KEY, v UNIQUE)"), Ok(0));
    assert_eq!(run("INSERT INTO t VALUES (1, upper('a'))"), Ok(1));
    for statement in [
        "INSERT INTO t VALUES (1, 2)",
        "INSERT INTO t VALUES ('text', 2)",
        "INSERT INTO t VALUES (2, random())",
        "INSERT INTO t VALUES (2, CURRENT_TIMESTAMP)",
        "INSERT INTO t SELECT 2, file FROM pragma_database_list",
        "INSERT OR ROLLBACK INTO t VALUES (1, 2)",
        "CREATE TABLE u (at DEFAULT CURRENT_TIME)",
        "CREATE TABLE temp.u (k)",
        "DELETE FROM RAFT_RECORDS",
        "INSERT INTO t SELECT count(*) + 9, 2 FROM DBSTAT",
        "INSERT INTO t VALUES (9223372036854775807, 2), (NULL, 3)",
        "INSERT INTO t VALUES (2, 2) RETURNING k",
        "CREATE TABLE u (k INTEGER PRIMARY KEY AUTOINCREMENT)",
        "COMMIT",
        "PRAGMA journal_mode = OFF",
        "ATTACH ':memory:' AS other",
        "DELETE FROM t; DELETE FROM t",
        "nonsense",
    ] {
        assert!(run(statement).is_err(), "{statement}");
    }
    assert_eq!(run("DELETE FROM t"), Ok(1));
    assert_eq!(run("DROP TABLE t"), Ok(0));
}

struct Process(Child, BufReader<ChildStdout>);

impl Process {
    fn start(directory: &Path, address: &str, peers: &[String]) -> Self {
        let mut command = Command::new(testkit_core::built_program("examples/sqlite"));
        command.arg(directory).arg(address).args(peers);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self(child, output)
    }

    fn send(&mut self, line: &str) {
        writeln!(self.0.stdin.as_ref().unwrap(), "{line}").unwrap();
    }

    fn ask(&mut self, line: &str) -> Result<String, String> {
        self.send(line);
        let mut answer = String::new();
        assert_ne!(self.1.read_line(&mut answer).unwrap(), 0, "the process has ended");
        let value = answer.strip_prefix("Ok(\"").and_then(|rest| rest.strip_suffix("\")\n"));
        value.map(str::to_owned).ok_or_else(|| answer.clone())
    }

    /// For statements that can be repeated. A large state takes minutes.
    fn insist(&mut self, line: &str) -> String {
        let deadline = Instant::now() + Duration::from_secs(600);
        loop {
            match self.ask(line) {
                Ok(answer) => return answer,
                Err(error) => assert!(Instant::now() < deadline, "{line}: {error}"),
            }
        }
    }

    /// A number from `/proc`.
    fn figure(&self, file: &str, name: &str) -> u64 {
        let text = std::fs::read_to_string(format!("/proc/{}/{file}", self.0.id())).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        line.trim().trim_end_matches(" kB").parse().unwrap()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Three founders and a later member. Each counted statement inserts a number of its own.
struct Group {
    root: tempfile::TempDir,
    addresses: [String; 4],
    processes: Vec<Option<Process>>,
    last_number: u64,
    acknowledged: u64,
}

impl Group {
    fn new() -> Self {
        let (root, addresses) = (tempfile::tempdir().unwrap(), free_addresses());
        let processes = Vec::from_iter((0..4).map(|_| None));
        let mut group = Self { root, addresses, processes, last_number: 0, acknowledged: 0 };
        (0..3).for_each(|index| group.start(index));
        group.at(0).insist("CREATE TABLE IF NOT EXISTS numbers (n, is_awaited)");
        group.at(0).insist("CREATE TABLE IF NOT EXISTS pages (k INTEGER PRIMARY KEY, v)");
        group
    }

    fn directory(&self, index: usize) -> PathBuf {
        self.root.path().join(index.to_string())
    }

    fn start(&mut self, index: usize) {
        let peers = &self.addresses[..3];
        self.processes[index] =
            Some(Process::start(&self.directory(index), &self.addresses[index], peers));
    }

    fn at(&mut self, index: usize) -> &mut Process {
        self.processes[index].as_mut().unwrap()
    }

    fn count(&mut self, index: usize, times: usize) {
        for _ in 0..times {
            self.last_number += 1;
            let insert = format!("INSERT INTO numbers VALUES ({}, 1)", self.last_number);
            self.acknowledged += u64::from(self.at(index).ask(&insert).is_ok());
        }
    }

    /// Kills a member amid statements of its own.
    fn kill(&mut self, index: usize) {
        for _ in 0..20 {
            self.last_number += 1;
            let insert = format!("INSERT INTO numbers VALUES ({}, 0)", self.last_number);
            self.at(index).send(&insert);
        }
        self.count((index + 1) % 3, 3);
        self.processes[index] = None;
    }

    /// Returns the number and the bytes of the rows in `pages`.
    fn expect_agreement(&mut self) -> String {
        let summary = "SELECT count(*) - count(DISTINCT n), sum(is_awaited), sum(n), \
                       (SELECT count(*) || '/' || sum(length(v)) FROM pages) FROM numbers";
        // This statement follows all earlier statements that can still be applied.
        self.at(0).insist("DELETE FROM pages WHERE k < 0");
        let running = self.processes.iter_mut().flatten();
        let answers = Vec::from_iter(running.map(|process| process.insist(summary)));
        assert!(answers.iter().all(|it| *it == answers[0]), "{answers:?}");
        let [repeated, awaited, _, pages] = Vec::from_iter(answers[0].split(' '))[..] else {
            panic!("{answers:?}");
        };
        assert!(
            repeated == "0" && awaited.parse::<u64>().unwrap() >= self.acknowledged,
            "{answers:?}"
        );
        pages.to_owned()
    }
}

#[test]
fn no_statement_is_lost_or_run_twice_after_kills() {
    let mut group = Group::new();
    for index in 0..3 {
        group.count(index, 10);
        group.kill(index);
        group.count((index + 1) % 3, 10);
        group.start(index);
        group.expect_agreement();
    }
}

#[test]
#[ignore = "writes 30 GB: cargo xtask large-state"]
fn two_gigabytes_on_disk_come_through_faults_in_little_memory() {
    const ROWS: u64 = 2048;
    const MEMORY_KIB_MAX: u64 = 256 << 10;
    const RESTART_BYTES_MAX: u64 = 64 << 20;
    let mut group = Group::new();
    // The padding makes the members truncate their logs, so that only an export can fill an empty one.
    let padding = " ".repeat(48 << 10);
    for key in 0..ROWS {
        group.at(0).insist(&format!(
            "INSERT OR IGNORE INTO pages{padding}VALUES ({key}, zeroblob(1048576))"
        ));
    }
    let pages = format!("{ROWS}/{}", ROWS << 20);
    let check = |group: &mut Group, what: &str| {
        group.count(0, 10);
        assert_eq!(group.expect_agreement(), pages);
        let peaks = Vec::from_iter(
            group.processes.iter().flatten().map(|it| it.figure("status", "VmHWM:")),
        );
        println!("{what}: at most {peaks:?} KiB of memory");
        assert!(peaks.iter().all(|peak| *peak <= MEMORY_KIB_MAX));
    };
    check(&mut group, "filled");
    for index in 0..3 {
        group.kill(index);
        group.start(index);
        check(&mut group, "killed");
        let written = group.at(index).figure("io", "wchar:");
        println!("the restart has written {written} bytes");
        assert!(written <= RESTART_BYTES_MAX);
    }
    group.at(1).insist("DELETE FROM pages WHERE k < 0 /* the damaged entry */");
    group.kill(1);
    crate::stored::damage_log(&group.directory(1), b"the damaged entry");
    group.start(1);
    check(&mut group, "damaged log");
    group.kill(2);
    std::fs::remove_dir_all(group.directory(2)).unwrap();
    group.start(2);
    check(&mut group, "lost disk");
    let add = format!("add {}", group.addresses[3]);
    eventually(|| group.at(0).ask(&add));
    group.start(3);
    check(&mut group, "new member");
    for index in [2, 3] {
        let is_imported = |name: &String| name.ends_with(".state") && !name.starts_with("0-");
        assert!(snapshots(&group.directory(index)).iter().any(is_imported));
    }
}
