//! Measures the real program: memory, disk, start time and catch-up time. The code is a bench
//! target of the server, because it needs optimised builds of the program and of the generated
//! client types.

use anyhow::Result;

use crate::run::{command, output, run_command};

/// Builds and runs a command of the bench target, and prints the measured commit.
pub(crate) fn run(name: &str, options: &[&str]) -> Result<()> {
    let commit = output("git", &["rev-parse", "--short", "HEAD"])?;
    let changed = output("git", &["status", "--porcelain", "--untracked-files=no"])?;
    let state = if changed.is_empty() { "" } else { ", with uncommitted changes" };
    println!("commit {}{state}", commit.trim());
    let mut bench = command("cargo", &["bench", "--quiet", "--package", "quorate-server"]);
    bench.args(["--profile", "dist"]);
    run_command(bench.args(["--bench", "measure", "--", name]).args(options))
}
