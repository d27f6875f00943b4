//! Runs other programs, and prints their command lines and durations.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::{OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::processes;

/// The time limit of each command. Only `cargo xtask ci` sets one, because suites that are run by
/// hand may take hours.
static LIMIT: OnceLock<Duration> = OnceLock::new();

/// Limits the duration of every later command.
pub(crate) fn limit_commands(limit: Duration) {
    LIMIT.get_or_init(|| limit);
}

/// The root of the repository.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().map(Path::to_path_buf).unwrap_or_default()
}

/// Prepares a program to run at the root of the repository.
pub(crate) fn command(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(root());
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
/// It cannot start, fails, or exceeds the time limit.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<()> {
    run_command(&mut command(program, arguments))
}

/// Runs a prepared command. Fails like [`run`].
pub(crate) fn run_command(command: &mut Command) -> Result<()> {
    let arguments: Vec<_> = command.get_args().map(|a| a.to_string_lossy().into_owned()).collect();
    let name = format!("{} {}", command.get_program().to_string_lossy(), arguments.join(" "));
    println!("==> {name}");
    let began = Instant::now();
    let child = command.spawn().with_context(|| format!("cannot run `{name}`"))?;
    let status = wait(child, LIMIT.get().copied()).with_context(|| format!("`{name}` failed"))?;
    ensure!(status.success(), "`{name}` failed: {status}");
    println!("    {:.1} s", began.elapsed().as_secs_f64());
    Ok(())
}

fn wait(mut child: Child, limit: Option<Duration>) -> Result<ExitStatus> {
    let Some(limit) = limit else { return Ok(child.wait()?) };
    let process = child.id();
    let (sender, ended) = mpsc::channel();
    thread::spawn(move || sender.send(child.wait()));
    match ended.recv_timeout(limit) {
        Ok(status) => Ok(status?),
        Err(_) => {
            processes::kill_all(process);
            bail!("it took longer than {} s and was killed", limit.as_secs());
        }
    }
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

/// Whether a program is installed.
pub(crate) fn exists(program: &str, version_argument: &str) -> bool {
    command(program, &[version_argument]).output().is_ok_and(|output| output.status.success())
}

#[test]
fn a_command_that_takes_too_long_is_killed_with_what_it_started() {
    let mut script = command("sh", &["-c", "sleep 1000 & wait"]);
    let mut output = script.stdout(std::process::Stdio::piped()).spawn().unwrap();
    let mut pipe = output.stdout.take().unwrap();
    let error = wait(output, Some(Duration::from_millis(300))).unwrap_err();
    assert!(error.to_string().contains("longer than"), "{error}");
    // The pipe ends when no started process is left that could write to it.
    std::io::copy(&mut pipe, &mut std::io::sink()).unwrap();
}
