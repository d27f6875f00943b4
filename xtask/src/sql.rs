//! The suites and measurements of SQL that need other projects' programs.

use anyhow::Result;

use crate::measure;
use crate::program::target_directory;
use crate::run::{self, command, run_command};
use crate::suites::Profile;

/// Runs psql and pgbench. A debug build gets the smallest scale, and one kill.
pub(crate) fn tools(profile: Profile) -> Result<()> {
    let (scale, rounds) = if matches!(profile, Profile::Debug) { ("1", "1") } else { ("10", "6") };
    ignored_tests(profile, "tools::", &[("QUORATE_SCALE", scale), ("QUORATE_ROUNDS", rounds)])
}

/// Runs a small program with each of five drivers.
pub(crate) fn drivers() -> Result<()> {
    ignored_tests(Profile::Debug, "drivers::", &[])
}

/// Replicates to PostgreSQL and to Debezium.
pub(crate) fn replication() -> Result<()> {
    ignored_tests(Profile::Debug, "replication::", &[])
}

/// Moves a database from PostgreSQL and back.
pub(crate) fn dumps() -> Result<()> {
    ignored_tests(Profile::Debug, "dumps::", &[])
}

/// Measures three nodes beside PostgreSQL.
pub(crate) fn versus(options: &[&str]) -> Result<()> {
    const NAME: &str = "quorate-sql-versus";
    if measure::names_a_program(options) {
        measure::run_alone(NAME, options)
    } else {
        program(NAME, "dist", options)
    }
}

/// Builds the node and a program of `tests/sql` with this profile, and runs the program.
pub(crate) fn program(name: &str, profile: &str, options: &[&str]) -> Result<()> {
    let build = format!(
        "build --quiet --profile {profile} -p sql-tests --bin quorate-sql-tested --bin {name}"
    );
    run::run("cargo", &Vec::from_iter(build.split(' ')))?;
    run::run(&target_directory().join(profile).join(name).to_string_lossy(), options)
}

fn ignored_tests(profile: Profile, module: &str, variables: &[(&str, &str)]) -> Result<()> {
    let mut cargo = command("cargo", &["test", "--quiet"]);
    match profile {
        // The same packages as in `cargo test` get the same features, and are not built again.
        Profile::Debug => cargo.arg("--workspace"),
        Profile::Release => cargo.args(["--release", "--package", "sql-tests"]),
    };
    cargo.args(["--test", "sql", "--", "--ignored", "--nocapture", module]);
    run_command(cargo.envs(variables.iter().copied()))
}
