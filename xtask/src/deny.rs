//! Checks the dependencies against `deny.toml`, with the program cargo-deny.

use std::process::Stdio;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::run::{self, command};
use crate::{processes, tools};

/// The database that cargo-deny fetches by default.
const ADVISORIES: &str = "https://github.com/RustSec/advisory-db";
/// Some firewalls drop packets instead of refusing the connection.
const PROBE_LIMIT: Duration = Duration::from_secs(20);

pub(crate) fn run() -> Result<()> {
    run::all([rules(), advisories()])
}

/// Checks licences, duplicates and sources.
pub(crate) fn rules() -> Result<()> {
    tools::require(&["cargo-deny"])?;
    run::run("cargo-deny", &["--locked", "check", "licenses", "bans", "sources"])
}

/// Checks for known vulnerabilities, if their database is reachable.
pub(crate) fn advisories() -> Result<()> {
    tools::require(&["cargo-deny"])?;
    // `cargo deny fetch` would not do as a probe: it also fails for a database that it cannot
    // parse, and that must not pass for a missing network.
    match probe(ADVISORIES) {
        Ok(()) => run::run("cargo-deny", &["--locked", "check", "advisories"]),
        Err(error) => run::skip(&format!("advisories: cannot reach {ADVISORIES}: {error:#}")),
    }
}

/// Fails if git cannot read the repository.
fn probe(repository: &str) -> Result<()> {
    let mut git = command("git", &["ls-remote", repository, "HEAD"]);
    git.env("GIT_TERMINAL_PROMPT", "0").stdout(Stdio::null()).stderr(Stdio::piped());
    let git = git.spawn().context("cannot run git")?;
    let process = git.id();
    let (sender, ended) = mpsc::channel();
    thread::spawn(move || sender.send(git.wait_with_output()));
    let Ok(output) = ended.recv_timeout(PROBE_LIMIT) else {
        processes::kill_all(process);
        bail!("no answer within {} s", PROBE_LIMIT.as_secs());
    };
    let output = output?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", errors.lines().next().unwrap_or("git failed"));
    Ok(())
}
