//! Runs or records sqllogictest files on a running server. Replaces its database `logic`.

use std::path::Path;
use std::process::ExitCode;

use sql_cases::logic::{self, Mode};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let (mode, url, paths) = match &arguments[..] {
        [verb, url, paths @ ..] if verb == "check" => (Mode::Check, url, paths),
        [verb, url, paths @ ..] if verb == "record" => (Mode::Record, url, paths),
        [verb, url, paths @ ..] if verb == "record-own" => (Mode::RecordOwn, url, paths),
        _ => {
            eprintln!("usage: quorate-sql-logic check|record|record-own URL PATH...");
            return ExitCode::from(2);
        }
    };
    let (server, mut count) = (url.parse().expect("a URL"), 0);
    for path in paths.iter().flat_map(|path| sql_cases::files(Path::new(path))) {
        for difference in logic::run(&server, &path, mode).await {
            println!("{difference}\n");
            count += 1;
        }
    }
    println!("{count} differences");
    ExitCode::from(u8::from(count > 0))
}
