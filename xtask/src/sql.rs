//! The suites and measurements of SQL that need other projects' programs.

use anyhow::{Context as _, Result};

use crate::program::{self, Profile};
use crate::run::{self, cargo_command, run_command};
use crate::{released, tools};

/// `quorate sql` alone.
pub(crate) const NODE: &str = "quorate-sql-tested";

/// Runs psql and pgbench. A debug build gets the smallest scale, and one kill.
pub(crate) fn tools(profile: Profile) -> Result<()> {
    tools::require(&["openssl"])?;
    let (scale, rounds) = if matches!(profile, Profile::Debug) { ("1", "1") } else { ("10", "6") };
    ignored_tests(profile, "tools::", &[("QUORATE_SCALE", scale), ("QUORATE_ROUNDS", rounds)])
}

/// Runs a small program with each of five drivers, and then drivers beside migrations.
pub(crate) fn drivers() -> Result<()> {
    tools::require(&["go", "java", "node", "python"])?;
    ignored_tests(Profile::Debug, "drivers::", &[])?;
    ignored_tests(Profile::Debug, "migrations::", &[])
}

/// Replicates to PostgreSQL and to Debezium.
pub(crate) fn replication() -> Result<()> {
    tools::require(&["java"])?;
    ignored_tests(Profile::Debug, "replication::", &[])
}

/// Moves a database from PostgreSQL and back, and restores a single table with pg_dump.
pub(crate) fn dumps() -> Result<()> {
    ignored_tests(Profile::Debug, "dumps:: shell::beside_psql::", &[])
}

/// Makes an encrypted backup while SeaweedFS is down for two minutes.
pub(crate) fn outage_of_s3() -> Result<()> {
    tools::require(&["age", "curl", "seaweedfs"])?;
    ignored_tests(Profile::Debug, "outage_of_seaweedfs", &[])
}

/// Runs the tests of `quorate sql import` whose names start with this.
pub(crate) fn import(prefix: &str) -> Result<()> {
    ignored_tests(Profile::Debug, &format!("import::{prefix} --skip import::older::"), &[])
}

/// Imports from older versions of PostgreSQL.
pub(crate) fn import_from_older() -> Result<()> {
    for tool in ["postgresql-14", "postgresql-16"] {
        let programs = tools::install(tool)?.pop().with_context(|| format!("{tool} is missing"))?;
        let variables = [("QUORATE_POSTGRES_PROGRAMS", &*programs.to_string_lossy())];
        ignored_tests(Profile::Debug, "import::older::", &variables)?;
    }
    Ok(())
}

/// Upgrades nodes of the last release one by one, and takes them back.
pub(crate) fn upgrade() -> Result<()> {
    let level = released::LATEST.database_level;
    let program = released::program(released::LATEST)?;
    ignored_tests(
        Profile::Debug,
        "upgrade:: --test-threads=1",
        &[("QUORATE_RELEASED", &program.to_string_lossy()), ("QUORATE_RELEASED_LEVEL", level)],
    )
}

/// Checks that PostgreSQL gives the answers that the shared scripts have recorded.
pub(crate) fn recordings() -> Result<()> {
    ignored_tests(Profile::Debug, "scripts:: rules::", &[])
}

/// Runs the tests of growth, zones, feeds and backups. They measure, so one runs at a time.
pub(crate) fn scale() -> Result<()> {
    ignored_tests(Profile::Release, "scale:: --test-threads=1", &[])
}

/// Writes PostgreSQL's answers into these logic files.
pub(crate) fn record(paths: &[&str]) -> Result<()> {
    tools::require(&["postgresql"])?;
    let recorder = program::build(Profile::Debug, "quorate-sql-logic")?;
    run::run(&recorder.to_string_lossy(), &[&["record"], paths].concat())
}

/// Compares the answers to generated statements with PostgreSQL's.
pub(crate) fn compare(profile: Profile, options: &[&str]) -> Result<()> {
    tools::require(&["postgresql"])?;
    program::build(profile, NODE)?;
    run::run(&program::build(profile, "quorate-sql-compare")?.to_string_lossy(), options)
}

/// Only the nodes have this profile. The tests reuse the build of `cargo test`.
fn ignored_tests(profile: Profile, filters: &str, variables: &[(&str, &str)]) -> Result<()> {
    tools::require(&["postgresql"])?;
    let test = format!("test --quiet --workspace --test sql -- --ignored --nocapture {filters}");
    let mut cargo = cargo_command(&test);
    if std::env::var_os("QUORATE_PROGRAM").is_none() {
        cargo.env("QUORATE_PROGRAM", program::build(profile, NODE)?);
    }
    run_command(cargo.envs(variables.iter().copied()))
}
