//! A replicated SQLite database. docs/embedding/stored.md explains it.

mod database;

use std::error::Error;
use std::io;

use quorate::blocking::Member;
use quorate::{Config, Stored};
use rusqlite::types::ValueRef;

use database::Database;

type Outcome = Result<String, Box<dyn Error>>;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, address, peers @ ..] = &arguments[..] else {
        return Err("usage: sqlite DIRECTORY ADDRESS PEER...".into());
    };
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(io::stderr).init();
    let member = Member::start_stored(Config::new(directory, address, peers), Database::open)?;
    for line in io::stdin().lines() {
        let line = line?;
        let outcome = match line.trim().split_once(' ') {
            Some(("add", address)) => add(&member, address),
            Some((word, _)) if word.eq_ignore_ascii_case("select") => query(&member, &line),
            _ => execute(&member, &line),
        };
        println!("{:?}", outcome.map_err(|error| error.to_string()));
    }
    member.stop();
    Ok(())
}

fn add(member: &Member<Stored<Database>>, address: &str) -> Outcome {
    member.add_voter(address)?;
    Ok("added".to_owned())
}

fn execute(member: &Member<Stored<Database>>, statement: &str) -> Outcome {
    // With a ticket, the call can retry after a change of leader without running the statement twice.
    let rows = member.propose_once(member.ticket()?, &statement.to_owned())??;
    Ok(format!("{rows} changed"))
}

/// Only the choice of the view delays commands. The query runs on this thread, beside them.
fn query(member: &Member<Stored<Database>>, statement: &str) -> Outcome {
    let view = member.read(|database| database.view())??;
    let mut statement = view.prepare(statement)?;
    let columns = statement.column_count();
    let rows = statement.query_map([], |row| {
        let values = (0..columns).map(|column| row.get_ref(column).map(show));
        Ok(values.collect::<Result<Vec<_>, _>>()?.join(" "))
    })?;
    Ok(rows.collect::<Result<Vec<_>, _>>()?.join(", "))
}

fn show(value: ValueRef<'_>) -> String {
    match value {
        ValueRef::Null => "NULL".to_owned(),
        ValueRef::Integer(number) => number.to_string(),
        ValueRef::Real(number) => number.to_string(),
        ValueRef::Text(text) => String::from_utf8_lossy(text).into_owned(),
        ValueRef::Blob(bytes) => bytes.escape_ascii().to_string(),
    }
}
