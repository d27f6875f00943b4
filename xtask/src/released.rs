//! Builds the programs of a released commit from this repository's history.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::run::{command, output, root, run, run_command};
use crate::tools;

/// A release from which this build upgrades one process at a time.
#[derive(Clone, Copy)]
pub(crate) struct Release {
    pub(crate) commit: &'static str,
    /// The latest format level of the database that it supports.
    pub(crate) database_level: &'static str,
}

pub(crate) const LATEST: Release = Release { commit: "6215571", database_level: "3" };

/// An executable of a release.
struct Target {
    /// Its name in the cache, before the commit.
    name: &'static str,
    /// What selects it for cargo.
    selection: [&'static str; 4],
    /// Where cargo puts it, below the target directory.
    path: &'static str,
}

const PROGRAM: Target = Target {
    name: "quorate",
    selection: ["--package", "quorate-server", "--bin", "quorate"],
    path: "debug/quorate",
};
const COUNTER: Target = Target {
    name: "counter",
    selection: ["--package", "quorate", "--example", "counter"],
    path: "debug/examples/counter",
};

/// Whether the history contains the release. A shallow clone may lack it.
pub(crate) fn is_in_history(Release { commit, .. }: Release) -> bool {
    output("git", &["cat-file", "-e", &format!("{commit}^{{commit}}")]).is_ok()
}

/// The path of the released `quorate`.
pub(crate) fn program(release: Release) -> Result<PathBuf> {
    build(release, &PROGRAM)
}

/// The path of the library's example `counter`, as released.
pub(crate) fn counter(release: Release) -> Result<PathBuf> {
    build(release, &COUNTER)
}

/// Builds the executable in `target/released`, unless the cache has it. Returns its path in the cache.
fn build(release: Release, target: &Target) -> Result<PathBuf> {
    let (commit, folder) = (release.commit, root().join("target/released"));
    ensure!(
        is_in_history(release),
        "this clone has no commit {commit}, which upgrades begin with: run `git fetch --unshallow`"
    );
    // Another clone may be building it.
    let _lock = tools::lock_cache("released")?;
    let program = tools::cache()?.join(format!("{}-{commit}", target.name));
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
    cargo.args(target.selection).current_dir(&source);
    // These would only slow the build down. The released program had none of them.
    cargo.env("CARGO_PROFILE_DEV_DEBUG", "0").env("CARGO_INCREMENTAL", "0");
    cargo.env("CARGO_PROFILE_DEV_DEBUG_ASSERTIONS", "false");
    cargo.env("CARGO_PROFILE_DEV_OVERFLOW_CHECKS", "false");
    run_command(cargo.env("CARGO_TARGET_DIR", &build))?;
    // An interrupted copy must not pass for the program.
    let partial = program.with_extension("partial");
    let copied = std::fs::copy(build.join(target.path), &partial);
    copied.with_context(|| format!("the build of {commit} created no program"))?;
    std::fs::rename(partial, &program)?;
    Ok(program)
}
