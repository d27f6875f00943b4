//! Runs sqllogictest files, each in a new database. Empty lines separate the records:
//!
//! ```text
//! statement ok                     or: statement count 2, statement error 23505
//! INSERT INTO t VALUES (1, NULL)
//!
//! query 23,25 rowsort colnames     the OIDs of the types or `user`, and two options; or: query error 42703
//! SELECT * FROM t
//! ----
//! id | name
//! 1 | NULL
//! ```
//!
//! Write only `statement` or `query`, the options and the SQL: recording adds the rest. The option
//! `messages` also compares notices, and the fields of an error. Before a record, `connection NAME`
//! chooses another session, and `onlyif quorate` marks an answer that PostgreSQL does not give.
//! `shows attempts` marks statistics or locks, which differ if the server repeats each statement.
//! `exchange.rs` describes a third kind of record, for the protocol itself.
//!
//! A line of an answer that begins with `ours: ` has a text in Quorate's own words. It is compared
//! like any other line, but recording keeps it. The rest of the record still comes from PostgreSQL.
//!
//! The lines `at most 40 rows read` and `at most 3 round trips` before a record limit its work on
//! Quorate. Its one statement then runs twice: first under EXPLAIN ANALYZE, which is rolled back.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_sql_client::{Answer, ClientError, Connection, Report, Target};

use crate::budget;

const OPTIONS: [&str; 3] = ["rowsort", "colnames", "messages"];
const DISABLED_RULES: &str = "quorate.disabled_rules";
const SHOWS_ATTEMPTS: &str = "shows attempts";
const OWN_WORDS: &str = "ours: ";

/// What to do with the server's answers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Compare them with the file.
    Check,
    /// The same with this rule of the planner switched off, and without the limits on work.
    CheckWithout(&'static str),
    /// The same on a server that repeats each statement, and without the limits on work.
    CheckRepeated,
    /// Write PostgreSQL's answers into the file.
    Record,
    /// Write Quorate's answers into the records with `onlyif quorate`, and compare the others.
    RecordOwn,
}

struct Record<'a> {
    /// Comments and conditions.
    preface: Vec<&'a str>,
    kind: &'a str,
    options: Vec<&'a str>,
    sql: String,
}

impl<'a> Record<'a> {
    /// `None` for a comment.
    fn parse(block: &'a str) -> Option<Self> {
        let is_preface = |line: &&str| {
            ["", "onlyif quorate", SHOWS_ATTEMPTS].contains(line)
                || ["#", "connection ", budget::PREFIX].iter().any(|start| line.starts_with(start))
        };
        let preface = Vec::from_iter(block.lines().take_while(is_preface));
        let mut lines = block.lines().skip(preface.len());
        let mut words = lines.next()?.split(' ');
        let kind = words.next()?;
        assert!(["statement", "query", "exchange"].contains(&kind), "not a record: {block}");
        let options = words.filter(|word| OPTIONS.contains(word)).collect();
        let sql = Vec::from_iter(lines.take_while(|line| *line != "----")).join("\n");
        Some(Self { preface, kind, options, sql })
    }

    fn render(&self, result: Result<Answer, ClientError>) -> String {
        let (outcome, reports, rows) = match result {
            Err(ClientError::Server(error)) => {
                (format!("error {}", error.field(b'C').unwrap_or_default()), vec![error], vec![])
            }
            Err(error) => panic!("{error}: {}", self.sql),
            Ok(answer) if self.kind == "query" => {
                let types =
                    Vec::from_iter(answer.columns.iter().map(|column| type_label(column.type_id)));
                let rows = self.rows(&answer);
                (types.join(","), answer.notices, rows)
            }
            Ok(answer) => match answer.tag.rsplit(' ').next().map(str::parse::<u64>) {
                Some(Ok(count)) => (format!("count {count}"), answer.notices, vec![]),
                _ => ("ok".into(), answer.notices, vec![]),
            },
        };
        let header = [&[self.kind, &outcome], &self.options[..]].concat().join(" ");
        let reports = reports.iter().filter(|_| self.options.contains(&"messages"));
        let results = Vec::from_iter(reports.flat_map(lines_of).chain(rows));
        self.assemble(&header, &results)
    }

    fn assemble(&self, header: &str, results: &[String]) -> String {
        let mut lines = [&self.preface[..], &[header.trim_end(), &self.sql]].concat();
        if !results.is_empty() {
            lines.push("----");
            lines.extend(results.iter().map(String::as_str));
        }
        lines.join("\n")
    }

    fn rows(&self, answer: &Answer) -> Vec<String> {
        let mut rows =
            Vec::from_iter(answer.rows.iter().map(|row| line(row.iter().map(Option::as_deref))));
        if self.options.contains(&"rowsort") {
            rows.sort();
        }
        if self.options.contains(&"colnames") {
            rows.insert(0, line(answer.columns.iter().map(|column| Some(column.name.as_str()))));
        }
        rows
    }
}

/// Message, detail, position and names.
fn lines_of(report: &Report) -> impl Iterator<Item = String> {
    b"MDPstcn".iter().filter_map(|&letter| {
        Some(format!("{}: {}", char::from(letter), line([Some(report.field(letter)?)])))
    })
}

fn line<'a>(fields: impl IntoIterator<Item = Option<&'a str>>) -> String {
    let fields = Vec::from_iter(fields.into_iter().map(|field| match field {
        None => "NULL".into(),
        Some(text) if ["", "NULL"].contains(&text) || text.ends_with(' ') => format!("{text:?}"),
        Some(text) if text.contains(char::is_control) => format!("{text:?}"),
        Some(text) => text.to_owned(),
    }));
    if fields.is_empty() { "()".into() } else { fields.join(" | ") }
}

/// Names the current record if the client or a simulated node panics.
struct PanicNote<'a> {
    place: &'a str,
    block: &'a str,
}

impl Drop for PanicNote<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}: the panic interrupted\n{}", self.place, self.block);
        }
    }
}

/// The folder with all logic files.
pub fn folder() -> PathBuf {
    crate::in_repository("tests/sql/logic")
}

/// Runs a file, and describes each answer that differs.
pub async fn run(server: &Target, path: &Path, mode: Mode) -> Vec<String> {
    let script = fs::read_to_string(path).expect("the file is text");
    let mut administrator = Connection::open(server).await.expect("the server runs");
    for statement in ["DROP DATABASE IF EXISTS logic", "CREATE DATABASE logic"] {
        administrator.query(statement).await.expect(statement);
    }
    let mut target = server.clone();
    target.parameters.insert("database".into(), "logic".into());
    if let Mode::CheckWithout(rule) = mode {
        target.parameters.insert(DISABLED_RULES.into(), rule.into());
    }
    let (mut sessions, mut differences) = (BTreeMap::new(), Vec::new());
    let (mut blocks, mut next_line) = (Vec::new(), 1);
    for block in script.trim_end().split("\n\n") {
        let place = format!("{}:{next_line}", path.display());
        next_line += block.lines().count() + 1;
        let _note = PanicNote { place: &place, block };
        let written = blocks.push_mut(block.to_owned());
        let Some(record) = Record::parse(block) else { continue };
        let is_own = record.preface.contains(&"onlyif quorate");
        if is_own && mode == Mode::Record {
            continue;
        }
        let name = record.preface.iter().find_map(|line| line.strip_prefix("connection "));
        let session = match sessions.get_mut(&name) {
            Some(session) => session,
            None => {
                sessions.entry(name).or_insert(Connection::open(&target).await.expect("it runs"))
            }
        };
        if !matches!(mode, Mode::CheckWithout(_) | Mode::CheckRepeated)
            && let Some(excess) = budget::check(session, &record.preface, &record.sql).await
        {
            differences.push(format!("{place}: {}\n{excess}", record.sql));
        }
        let mut error = String::new();
        let found = if record.kind == "exchange" {
            record.assemble(record.kind, &crate::exchange::run(session, &record.sql).await)
        } else {
            let result = session.query(&record.sql).await;
            record.render(result.inspect_err(|cause| error = cause.to_string()))
        };
        let found = mark_own_words(block, &found, mode);
        let shows_mode = match mode {
            Mode::CheckWithout(_) => found.contains(DISABLED_RULES),
            _ => mode == Mode::CheckRepeated && record.preface.contains(&SHOWS_ATTEMPTS),
        };
        if mode == Mode::Record || (is_own && mode == Mode::RecordOwn) {
            *written = found;
        } else if found != block && !shows_mode {
            differences.push(format!("{place}: expected\n{block}\n==== found\n{found}\n{error}"));
        }
    }
    if matches!(mode, Mode::Record | Mode::RecordOwn) {
        fs::write(path, blocks.join("\n\n") + "\n").expect("the file is writable");
    }
    differences
}

/// Marks the lines of `found` that are marked in `block`. PostgreSQL words those lines differently,
/// so a recording keeps them as they are.
fn mark_own_words(block: &str, found: &str, mode: Mode) -> String {
    let mut written = block.split('\n');
    let lines = found.split('\n').map(|line| {
        match written.next().filter(|written| written.starts_with(OWN_WORDS)) {
            Some(ours) if mode == Mode::Record => ours.to_owned(),
            Some(_) => format!("{OWN_WORDS}{line}"),
            None => line.to_owned(),
        }
    });
    Vec::from_iter(lines).join("\n")
}

/// The OID of a user's or an extension's type differs from server to server.
fn type_label(oid: u32) -> String {
    if oid < 15_000 { oid.to_string() } else { "user".into() }
}
