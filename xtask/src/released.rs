//! Builds the program of a released commit from this repository's history.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::run::{command, output, root, run, run_command};
use crate::tools;

/// A release from which every later build can upgrade.
#[derive(Clone, Copy)]
pub(crate) struct Release {
    pub(crate) commit: &'static str,
    /// The latest format level of the store that it supports.
    pub(crate) format_level: &'static str,
    /// The same for the database, if the release has one.
    pub(crate) database_level: Option<&'static str>,
}

const FIRST: Release = Release { commit: "a857804", format_level: "0", database_level: None };
const SECOND: Release = Release { commit: "9dd7da5", format_level: "3", database_level: None };
const THIRD: Release = Release { commit: "46c79a4", format_level: "4", database_level: Some("1") };
pub(crate) const LATEST: Release =
    Release { commit: "8c0af90", format_level: "5", database_level: Some("2") };
pub(crate) const ALL: [Release; 4] = [FIRST, SECOND, THIRD, LATEST];

/// Whether the history contains the release. A shallow clone may lack it.
pub(crate) fn is_in_history(Release { commit, .. }: Release) -> bool {
    output("git", &["cat-file", "-e", &format!("{commit}^{{commit}}")]).is_ok()
}

/// Builds the released `quorate` in `target/released`, unless the cache has it. Returns the path
/// of the program.
pub(crate) fn program(release: Release) -> Result<PathBuf> {
    let (commit, folder) = (release.commit, root().join("target/released"));
    ensure!(
        is_in_history(release),
        "this clone has no commit {commit}, which upgrades begin with: run `git fetch --unshallow`"
    );
    // Another clone may be building it.
    let _lock = tools::lock_cache("released")?;
    let program = tools::cache()?.join(format!("quorate-{commit}"));
    if program.exists() {
        return Ok(program);
    }
    // All releases use one work tree, and so share the builds of their dependencies.
    let source = folder.join("source");
    if !source.join("Cargo.toml").exists() {
        let path = source.to_str().context("the path of the repository is not UTF-8")?;
        // By force, since git may still know a worktree of this path that was deleted with
        // `target`.
        run("git", &["worktree", "add", "--quiet", "--force", "--detach", path, commit])?;
    }
    run_command(command("git", &["checkout", "--quiet", "--force", commit]).current_dir(&source))?;
    let build = folder.join("build");
    let mut cargo = command("cargo", &["build", "--quiet", "--locked"]);
    cargo.args(["--package", "quorate-server", "--bin", "quorate"]).current_dir(&source);
    // These would only slow the build down. The released program had none of them.
    cargo.env("CARGO_PROFILE_DEV_DEBUG", "0").env("CARGO_INCREMENTAL", "0");
    cargo.env("CARGO_PROFILE_DEV_DEBUG_ASSERTIONS", "false");
    cargo.env("CARGO_PROFILE_DEV_OVERFLOW_CHECKS", "false");
    run_command(cargo.env("CARGO_TARGET_DIR", &build))?;
    // An interrupted copy must not pass for the program.
    let partial = program.with_extension("partial");
    let copied = std::fs::copy(build.join("debug/quorate"), &partial);
    copied.with_context(|| format!("the build of {commit} created no program"))?;
    std::fs::rename(partial, &program)?;
    Ok(program)
}
