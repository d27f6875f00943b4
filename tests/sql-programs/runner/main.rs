//! Checks or records logic files over the wire.

use std::path::Path;
use std::process::ExitCode;

use sql_cases::logic::{self, Mode};
use sql_tests::cluster::url;
use sql_tests::postgres::Postgres;

const USAGE: &str = "\
usage: quorate-sql-logic record [URL] PATH...     write PostgreSQL's answers into the files
       quorate-sql-logic record-own URL PATH...   write Quorate's answers after `onlyif quorate`
       quorate-sql-logic check URL PATH...        compare a server's answers with the files

Each command replaces the server's database `logic`. Without a URL, `record` starts its own
PostgreSQL 18 from the programs in $PATH.";

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    let mode = match arguments.next().as_deref() {
        Some("check") => Mode::Check,
        Some("record") => Mode::Record,
        Some("record-own") => Mode::RecordOwn,
        _ => return refuse(USAGE),
    };
    let given_url = arguments.next_if(|argument| argument.contains("://"));
    let paths = Vec::from_iter(arguments.flat_map(|path| sql_cases::files(Path::new(&path))));
    if paths.is_empty() || (given_url.is_none() && mode != Mode::Record) {
        return refuse(USAGE);
    }
    if let Some(missing) = paths.iter().find(|path| !path.is_file()) {
        return refuse(&format!("{}: no such file", missing.display()));
    }
    let postgres;
    let server = match given_url {
        Some(given) => given,
        None => {
            postgres = Postgres::start(0, "--fsync=off").await;
            url(postgres.port)
        }
    };
    let (server, mut count) = (server.parse().expect("a URL"), 0);
    for path in &paths {
        for difference in logic::run(&server, path, mode).await {
            println!("{difference}\n");
            count += 1;
        }
    }
    match mode {
        Mode::Record => println!("{} files recorded", paths.len()),
        Mode::Check | Mode::CheckRepeated | Mode::CheckWithout(_) | Mode::RecordOwn => {
            println!("{count} differences");
        }
    }
    ExitCode::from(u8::from(count > 0))
}

fn refuse(message: &str) -> ExitCode {
    eprintln!("{message}");
    ExitCode::from(2)
}
