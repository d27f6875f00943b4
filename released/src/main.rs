//! All released programs in one. The name under which it starts selects the program, such as
//! `6215571-counter`. An argument could not do that, because each program reads all arguments.

use std::path::PathBuf;
use std::process::ExitCode;

struct Program {
    name: &'static str,
    main: fn() -> ExitCode,
}

include!(concat!(env!("OUT_DIR"), "/programs.rs"));

fn main() -> ExitCode {
    let started_as = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    if let Some(program) = PROGRAMS.iter().find(|program| started_as.ends_with(program.name)) {
        return (program.main)();
    }
    eprintln!("start this program through a link with one of these names:");
    for program in PROGRAMS {
        eprintln!("  {}", program.name);
    }
    ExitCode::FAILURE
}
