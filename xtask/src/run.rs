//! Runs other programs, and prints their command lines and durations.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::tools;

/// Marks a line of output that says why a check did not run. Tests print it too: see `testkit::process`.
pub(crate) const SKIPPED: &str = "SKIPPED";

/// Reports that this machine cannot run a check. The gate counts its step as skipped, not as passed.
pub(crate) fn skip(reason: &str) -> Result<()> {
    println!("{SKIPPED}: {reason}");
    Ok(())
}

/// The root of the repository.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().map(Path::to_path_buf).unwrap_or_default()
}

/// Prepares a program to run at the root of the repository.
pub(crate) fn command(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(root()).env("PATH", tools::search_path());
    // `cargo xtask` sets these for this program. Build scripts that watch them would run again, and
    // their crates would be built twice.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|it| name.to_string_lossy().starts_with(it))
        {
            command.env_remove(name);
        }
    }
    command
}

/// Runs a program at the root of the repository.
///
/// # Errors
/// It cannot start, or fails.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<()> {
    run_command(&mut command(program, arguments))
}

/// Runs a prepared command. Fails like [`run`].
pub(crate) fn run_command(command: &mut Command) -> Result<()> {
    let arguments: Vec<_> = command.get_args().map(|a| a.to_string_lossy().into_owned()).collect();
    let name = format!("{} {}", command.get_program().to_string_lossy(), arguments.join(" "));
    println!("==> {name}");
    let began = Instant::now();
    let status = command.status().with_context(|| format!("cannot run `{name}`"))?;
    ensure!(status.success(), "`{name}` failed: {status}");
    println!("    {:.1} s", began.elapsed().as_secs_f64());
    Ok(())
}

/// Prepares cargo with arguments that contain no space.
pub(crate) fn cargo_command(arguments: &str) -> Command {
    command("cargo", &Vec::from_iter(arguments.split_whitespace()))
}

/// Runs [`cargo_command`]. Fails like [`run`].
pub(crate) fn cargo(arguments: &str) -> Result<()> {
    run_command(&mut cargo_command(arguments))
}

/// Joins the results of independent commands, so that one failure does not hide the others.
pub(crate) fn all(results: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let errors = results.into_iter().filter_map(Result::err);
    let errors = Vec::from_iter(errors.map(|error| format!("{error:#}")));
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

/// Runs a program at the root of the repository, and returns its standard output.
///
/// # Errors
/// It cannot start, or fails.
pub(crate) fn output(program: &str, arguments: &[&str]) -> Result<String> {
    let output =
        command(program, arguments).output().with_context(|| format!("cannot run `{program}`"))?;
    ensure!(
        output.status.success(),
        "`{program} {}` failed: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Quotes a word for a shell.
pub(crate) fn quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Whether a program is installed.
pub(crate) fn exists(program: &str, version_argument: &str) -> bool {
    command(program, &[version_argument]).output().is_ok_and(|output| output.status.success())
}
