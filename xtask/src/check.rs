//! The quick checks for the time while one works: they start no member, and need only Rust.

use anyhow::Result;

use crate::mutants::{self, Finder};
use crate::{run, tidy};

/// The integration tests that start no process.
const TESTS: [&str; 14] = [
    "exec",
    "files",
    "functions",
    "interaction",
    "kv",
    "placement",
    "plan",
    "replica",
    "simulator",
    "state_machine",
    "store",
    "transactions",
    "types",
    "wal",
];

/// Runs [`lints`], and then the unit tests and [`TESTS`].
pub(crate) fn run() -> Result<()> {
    lints()?;
    let tests = TESTS.iter().flat_map(|name| ["--test", name]);
    let cargo = ["test", "--quiet", "--workspace", "--lib", "--bins"];
    run::run("cargo", &Vec::from_iter(cargo.into_iter().chain(tests)))
}

/// Checks formatting, the repository's own rules and clippy's lints; the quickest first.
pub(crate) fn lints() -> Result<()> {
    run::run("cargo", &["fmt", "--all", "--check"])?;
    tidy::run()?;
    Finder::ALL.into_iter().try_for_each(mutants::check)?;
    run::run("cargo", &["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"])
}
