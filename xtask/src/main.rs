//! `cargo xtask`: the repository's own checks, test suites and measurements. They run the same by
//! hand and in CI.

mod book;
mod check;
mod commands;
mod costs;
mod deny;
mod deploy;
mod dist;
mod family;
mod files;
mod gate;
mod ignored;
mod linted_build;
mod long;
mod manual;
mod measure;
mod mutants;
mod processes;
mod program;
mod reasons;
mod reference;
mod release;
mod released;
mod run;
mod seeds;
mod sql;
mod suites;
mod tidy;
mod tools;
mod tutorials;
mod versus_library;
mod web;
mod whole;
mod workspace;

use std::process::ExitCode;

/// The exit status for an invalid command line.
const MISUSE: u8 = 2;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let Some((command, options)) =
        arguments.split_first().and_then(|(name, options)| Some((commands::find(name)?, options)))
    else {
        eprint!("{}", commands::overview());
        return ExitCode::from(MISUSE);
    };
    match command.execute(options) {
        Some(Ok(())) => ExitCode::SUCCESS,
        Some(Err(error)) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
        None => {
            eprint!("Usage: cargo xtask\n{command}");
            ExitCode::from(MISUSE)
        }
    }
}
