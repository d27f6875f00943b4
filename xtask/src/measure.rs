//! Measures the real program: memory, disk, start time and catch-up time. The code is in
//! `tests/benchmarks`, because it needs an optimised build and the generated client types.

use anyhow::Result;

use crate::program::target_directory;
use crate::run::{self, output};
use crate::{sql, tools};

/// Builds and runs a command of the benchmarks, and prints the measured commit.
pub(crate) fn run(name: &str, options: &[&str]) -> Result<()> {
    let arguments = [&[name], options].concat();
    if name.starts_with("versus-") && names_a_program(options) {
        return run_alone("measure", &arguments);
    }
    let commit = output("git", &["rev-parse", "--short", "HEAD"])?;
    let changed = output("git", &["status", "--porcelain", "--untracked-files=no"])?;
    let state = if changed.is_empty() { "" } else { ", with uncommitted changes" };
    println!("commit {}{state}", commit.trim());
    let mut programs = vec!["--bin", "quorate", "--bin", "measure"];
    if name == "many-groups" {
        programs.extend(["--bin", "quorate-range-tested"]);
    }
    run::run("cargo", &[&["build", "--quiet", "--profile", "dist"], &programs[..]].concat())?;
    let measure = target_directory().join("dist/measure");
    run::run(&measure.to_string_lossy(), &arguments)
}

/// Measures three nodes beside PostgreSQL.
pub(crate) fn versus_postgres(options: &[&str]) -> Result<()> {
    const NAME: &str = "quorate-sql-versus";
    tools::require(&["postgresql"])?;
    if names_a_program(options) {
        return run_alone(NAME, options);
    }
    run::cargo(&format!("build --quiet --profile dist --bin {} --bin {NAME}", sql::NODE))?;
    run::run(&target_directory().join("dist").join(NAME).to_string_lossy(), options)
}

/// Whether the options name a program that is already built.
fn names_a_program(options: &[&str]) -> bool {
    options.iter().any(|option| option.split('=').next() == Some("--program"))
}

/// Builds and runs only a measuring program. It does not need the long build of the profile `dist`.
fn run_alone(program: &str, arguments: &[&str]) -> Result<()> {
    let cargo = ["run", "--quiet", "--release", "--bin", program, "--"];
    run::run("cargo", &[&cargo, arguments].concat())
}
