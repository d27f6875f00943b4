//! The quick checks for the time while one works: they start no server, and need only Rust.

use anyhow::{Context, Result};
use serde_json::Value;

use crate::family::Family;
use crate::mutants::{self, Finder};
use crate::run::{self, root};
use crate::{gate, tidy, tools};

/// The integration tests below `crates` that start servers.
const WITH_SERVERS: [&str; 2] = ["library", "own_host"];

/// Runs [`lints`] and then the tests, for one family or for all.
pub(crate) fn run(family: Option<Family>) -> Result<()> {
    lints(family)?;
    let packages = selection(family)?;
    let tests = Vec::from_iter(crates(family)?.into_iter().flat_map(|found| found.tests));
    let starts_servers = |test: &String| WITH_SERVERS.contains(&test.as_str());
    let mut cargo = run::cargo_command(&format!("test --quiet --no-fail-fast {packages}"));
    if tests.iter().any(starts_servers) {
        let others = tests.iter().filter(|test| !starts_servers(test));
        cargo.args(["--lib", "--bins"]).args(others.flat_map(|test| ["--test", test]));
    } else {
        // Unlike `--lib`, this builds no test program for a library with `test = false`.
        cargo.arg("--tests");
    }
    run::run_command(&mut cargo)
}

pub(crate) fn lints(family: Option<Family>) -> Result<()> {
    run::all([style(), clippy(family)])
}

/// Checks formatting and the repository's own rules.
pub(crate) fn style() -> Result<()> {
    tools::require(&["rustfmt"])?;
    std::thread::scope(|scope| {
        let formatting = scope.spawn(|| run::cargo("fmt --all --check"));
        let patches = run::all(Finder::ALL.map(mutants::check));
        let rules = run::all([patches, tidy::run(), gate::check_reasons()]);
        run::all([rules, formatting.join().expect("running cargo does not panic")])
    })
}

pub(crate) fn clippy(family: Option<Family>) -> Result<()> {
    tools::require(&["clippy"])?;
    let packages = selection(family)?;
    run::cargo(&format!(
        "clippy {packages} --all-targets --all-features --keep-going -- -D warnings"
    ))
}

/// Cargo's options for the packages of a family.
fn selection(family: Option<Family>) -> Result<String> {
    if family.is_none() {
        return Ok("--workspace".to_owned());
    }
    let options = crates(family)?.into_iter().map(|found| format!("-p {}", found.name));
    Ok(Vec::from_iter(options).join(" "))
}

struct Crate {
    name: String,
    /// The names of its integration tests.
    tests: Vec<String>,
}

/// The packages below `crates`.
fn crates(family: Option<Family>) -> Result<Vec<Crate>> {
    let metadata = run::output("cargo", &["metadata", "--no-deps", "--format-version=1"])?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut crates = Vec::new();
    for package in metadata["packages"].as_array().context("cargo lists no packages")? {
        let manifest = std::path::PathBuf::from(text(&package["manifest_path"]));
        let manifest = manifest.strip_prefix(root())?.to_string_lossy();
        if manifest.starts_with("crates/") && (family.is_none() || Family::of(&manifest) == family)
        {
            let targets = package["targets"].as_array().into_iter().flatten();
            let tests = targets.filter(|target| target["kind"][0] == "test");
            let tests = tests.map(|target| text(&target["name"])).collect();
            crates.push(Crate { name: text(&package["name"]), tests });
        }
    }
    Ok(crates)
}
