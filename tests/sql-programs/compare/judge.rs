//! Compares two answers, and counts the verdicts.

use std::collections::BTreeMap;
use std::process::ExitCode;

use quorate_sql_client::Connection;

use crate::calls::INEXACT;
use crate::server::{Outcome, Rows, Server, Statement, Success};

const ROWS_SHOWN: usize = 4;
const CHECKED: &str = "the same rows";
const UNCHECKED: &str = "not checked, because the first form fails";
/// A shorter run can have mostly failing forms by chance.
const UNCHECKED_MIN: u64 = 20;

/// The messages of the gaps and limits that the manual lists and that the generator can reach.
const DOCUMENTED: &[&str] = &[
    "this numbered escape in a regular expression is not supported",
    "the offset of a time must be below 16 hours",
    "could not identify a comparison function for type json",
    "the byte is not a character",
    "hashing passwords with DES is not supported",
    "the calculation needs more than 5000 digits",
];

/// A statement with Quorate's answer.
pub(crate) struct Answered {
    pub statement: Statement,
    pub outcome: Outcome,
}

pub(crate) struct Judge {
    postgres: Server,
    quorate: Server,
    pub seed: u64,
    /// By the kind of statement, and the verdict.
    counts: BTreeMap<(&'static str, &'static str), u64>,
    unexplained: u64,
}

impl Judge {
    pub(crate) fn new(postgres: Server, quorate: Server) -> Self {
        Self { postgres, quorate, seed: 0, counts: BTreeMap::new(), unexplained: 0 }
    }

    /// Compares a statement that does not count as generated.
    pub(crate) async fn prepare(&mut self, sql: String) -> bool {
        self.compare("set-up and checks", &Statement::unordered(sql)).await
    }

    /// For statements that PostgreSQL must not get.
    pub(crate) fn quorate(&mut self) -> &mut Connection {
        &mut self.quorate.0
    }

    /// Returns whether both servers succeeded, with equal answers.
    pub(crate) async fn compare(&mut self, kind: &'static str, statement: &Statement) -> bool {
        matches!(self.run_on_both(kind, statement).await, [Ok(expected), Ok(found)] if expected == found)
    }

    /// Compares a statement, and keeps Quorate's answer for a check.
    pub(crate) async fn answer(&mut self, kind: &'static str, statement: Statement) -> Answered {
        let [_, outcome] = self.run_on_both(kind, &statement).await;
        Answered { statement, outcome }
    }

    /// Checks that Quorate gives the same rows again, for another form of a query that succeeded.
    pub(crate) async fn check(&mut self, kind: &'static str, first: &Answered, other: &Statement) {
        let Ok(answer) = &first.outcome else { return self.count(kind, Some(UNCHECKED)) };
        let mut expected = Success { rows: answer.rows.clone(), ..Success::default() };
        if other.rows == Rows::Unordered {
            expected.rows.sort();
        }
        let found =
            self.quorate.run(other).await.map(|it| Success { rows: it.rows, ..Success::default() });
        let verdict = found.as_ref().is_ok_and(|it| *it == expected).then_some(CHECKED);
        if verdict.is_none() {
            let expected = Ok(expected);
            println!("-- seed {}, {kind}\n{};\n{};", self.seed, first.statement.sql, other.sql);
            println!(
                "-- first:  {}\n-- second: {}\n",
                show(&expected, &found),
                show(&found, &expected)
            );
        }
        self.count(kind, verdict);
    }

    /// PostgreSQL's outcome, and Quorate's.
    async fn run_on_both(&mut self, kind: &'static str, statement: &Statement) -> [Outcome; 2] {
        let (expected, found) =
            tokio::join!(self.postgres.run(statement), self.quorate.run(statement));
        let mut verdict = verdict(&statement.sql, &expected, &found);
        if let (None, Ok(a), Ok(b)) = (verdict, &expected, &found)
            && (&a.rows, &a.tag) == (&b.rows, &b.tag)
        {
            let unplanned = Statement { sql: statement.sql.clone(), rows: Rows::Described };
            let agrees =
                self.postgres.run(&unplanned).await.is_ok_and(|it| it.columns == b.columns);
            verdict = agrees
                .then_some("equal, but for a type modifier that PostgreSQL's planner changes");
        }
        if verdict.is_none() {
            println!("-- seed {}\n{};", self.seed, statement.sql);
            println!(
                "-- PostgreSQL: {}\n-- Quorate:    {}\n",
                show(&expected, &found),
                show(&found, &expected)
            );
        }
        self.count(kind, verdict);
        [expected, found]
    }

    /// Counts a verdict. `None` is an unexplained difference.
    pub(crate) fn count(&mut self, kind: &'static str, verdict: Option<&'static str>) {
        self.unexplained += u64::from(verdict.is_none());
        *self.counts.entry((kind, verdict.unwrap_or("UNEXPLAINED"))).or_default() += 1;
    }

    pub(crate) fn report(&self) -> ExitCode {
        for ((kind, verdict), count) in &self.counts {
            println!("{count:>8} {kind}: {verdict}");
        }
        println!("{:>8} unexplained differences", self.unexplained);
        // A fault in the grammar, which both servers refuse, would otherwise turn a check off.
        let is_idle = self.counts.iter().any(|((kind, verdict), count)| {
            let checked = self.counts.get(&(kind, CHECKED)).copied().unwrap_or(0);
            *verdict == UNCHECKED && *count > checked.max(UNCHECKED_MIN)
        });
        if is_idle {
            println!("most statements of a check have failed, so it shows little");
        }
        ExitCode::from(u8::from(self.unexplained > 0 || is_idle))
    }
}

/// Names the agreement or the permitted difference.
fn verdict(sql: &str, expected: &Outcome, found: &Outcome) -> Option<&'static str> {
    let is_violation =
        |code: &str| matches!(code, "21000" | "23001" | "23502" | "23503" | "23505" | "23514");
    let has_many_rows = sql.starts_with("UPDATE")
        || (sql.starts_with("SAVEPOINT") && !sql.contains("WHERE id =") && !sql.contains("VALUES"))
        || (sql.starts_with("INSERT") && sql.contains("),\n("));
    let mut words = sql.split([' ', '(']).filter(|word| !word.is_empty());
    let is_inexact = words.nth(1).is_some_and(|function| INEXACT.contains(&function));
    let has = |parts: [&str; 2]| parts.iter().all(|part| sql.contains(part));
    Some(match (expected, found) {
        (Ok(a), Ok(b)) if a == b && a.rows.is_empty() => "equal, without rows",
        (Ok(a), Ok(b)) if a == b => "equal rows",
        (Ok(a), Ok(b)) if is_inexact && distance(a, b).is_some_and(|floats| floats <= 3) => {
            "the last two bits of a float, which depend on the C library"
        }
        (Ok(_), Ok(_))
            if has(["\"right\"(", "'-2147483648'"]) || has(["178000000 years", "DDD"]) =>
        {
            "a count overflows 32 bits within PostgreSQL"
        }
        (Ok(a), Ok(_)) if sql.contains("abbrev(") && a.rows.concat().contains(':') => {
            "the zero groups of an abbreviated IPv6 network"
        }
        (Ok(_), Ok(_)) if has(["last_value(", "AND 1 PRECEDING EXCLUDE TIES"]) => {
            "PostgreSQL's last_value misses a frame that ends among excluded ties"
        }
        (Err(a), Err(b)) if a.code == b.code => "equal SQLSTATE",
        (Err(a), Err(b)) if has_many_rows && is_violation(&a.code) && is_violation(&b.code) => {
            "both fail, on different constraints of a change of several rows"
        }
        (Err(a), Ok(_)) if a.message.starts_with("FULL JOIN is only supported") => {
            "PostgreSQL cannot plan the FULL JOIN"
        }
        (Err(a), _)
            if a.message.starts_with("arguments to GROUPING")
                && sql.contains("e.c1 = GROUPING(") =>
        {
            "PostgreSQL refuses GROUPING of an expression within a subquery"
        }
        (a, Err(b))
            if a.as_ref().map_or_else(|it| is_violation(&it.code), |it| it.tag == "INSERT 0 0")
                && b.message.starts_with("ON CONFLICT cannot use a deferrable") =>
        {
            "PostgreSQL refuses a deferrable arbiter only when a row reaches it"
        }
        (_, Err(b)) if is_malformed_zone(&b.message) => {
            "PostgreSQL reads any text around a digit as a time zone"
        }
        (_, Err(b)) if b.code == "0A000" && b.message.starts_with("function time") => {
            "refused: timestamptz(value, precision) and its kin"
        }
        (_, Err(b)) => DOCUMENTED.iter().find(|message| b.message.starts_with(**message))?,
        _ => return None,
    })
}

fn is_malformed_zone(message: &str) -> bool {
    let name = message
        .strip_prefix("time zone \"")
        .and_then(|rest| rest.strip_suffix("\" not recognized"));
    let from_offset = name.unwrap_or("").trim_start_matches(|c: char| !c.is_ascii_digit());
    from_offset.contains(|c: char| !c.is_ascii_digit() && c != ':')
}

/// How many floats apart two single results are.
fn distance(a: &Success, b: &Success) -> Option<u64> {
    let bits = |it: &Success| it.rows.concat().trim_matches('\'').parse().ok().map(f64::to_bits);
    Some(bits(a)?.abs_diff(bits(b)?))
}

/// The part of an answer that differs from the other.
fn show(outcome: &Outcome, other: &Outcome) -> String {
    match (outcome, other.as_ref().ok()) {
        (Err(failure), _) => format!("{} {}", failure.code, failure.message),
        (Ok(own), Some(other)) if own.columns != other.columns => own.columns.join(", "),
        (Ok(own), other) => {
            let equal = other.map_or(0, |other| {
                own.rows.iter().zip(&other.rows).take_while(|(a, b)| a == b).count()
            });
            let rows = &own.rows[equal..own.rows.len().min(equal + ROWS_SHOWN)];
            format!("{}, from row {}: {:.400}", own.tag, equal + 1, rows.join("; "))
        }
    }
}
