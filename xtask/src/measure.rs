//! Measures the real program: memory, disk, start time and catch-up time. The code is in
//! `tests/benchmarks`, because it needs an optimised build and the generated client types.

use anyhow::Result;

use crate::program::target_directory;
use crate::run::{self, output};

/// Builds and runs a command of the benchmarks, and prints the measured commit.
pub(crate) fn run(name: &str, options: &[&str]) -> Result<()> {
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
    run::run(&measure.to_string_lossy(), &[&[name], options].concat())
}
