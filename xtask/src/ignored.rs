//! The tests that `cargo test` leaves out. The reason in `#[ignore]` says who runs each: it is either
//! `slow`, for the slow tests of the family, or it ends with a command of `cargo xtask`.

use anyhow::{Context, Result};

use crate::family::Family;
use crate::run::{self, output, root};
use crate::workspace::{self, families_of};

pub(crate) const SLOW: &str = "slow";

pub(crate) struct Ignored {
    pub(crate) path: String,
    pub(crate) function: String,
    pub(crate) reason: String,
}

/// Runs the slow tests of a family, from the build of `cargo test`.
pub(crate) fn run_slow(family: Family) -> Result<()> {
    let mut tests = all()?;
    let packages = workspace::packages()?;
    tests
        .retain(|test| test.reason == SLOW && families_of(&packages, &test.path).contains(&family));
    // One test runs this example, which `--tests` does not build.
    run::cargo("build --quiet --workspace --example simulate_your_machine")?;
    let mut cargo = run::cargo_command("test --workspace --tests --no-fail-fast -- --ignored");
    // Without a filter, all ignored tests would run.
    assert!(!tests.is_empty(), "each family has slow tests");
    cargo.env("QUORATE_LIMIT_IGNORED", "1");
    run::run_command(cargo.args(tests.iter().map(|test| &test.function)))
}

pub(crate) fn all() -> Result<Vec<Ignored>> {
    let search = ["grep", "--untracked", "-lF", "#[ignore", "--", "*.rs"];
    let mut tests = Vec::new();
    for path in output("git", &search)?.lines() {
        let source = std::fs::read_to_string(root().join(path))?;
        let mut lines = source.lines().map(str::trim);
        while let Some(attribute) = lines.find(|line| line.starts_with("#[ignore")) {
            let (function, _) = lines
                .find_map(|line| line.split_once("fn ")?.1.split_once('('))
                .with_context(|| format!("{path}: no function follows {attribute}"))?;
            let reason = attribute.split('"').nth(1).unwrap_or_default();
            let [path, function, reason] = [path, function, reason].map(str::to_owned);
            tests.push(Ignored { path, function, reason });
        }
    }
    Ok(tests)
}
