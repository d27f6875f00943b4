//! Runs the programs of other projects, which must be in `PATH`.

use std::process::{Command, Stdio};

/// A command whose arguments contain no space.
pub fn command(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().expect("a program"));
    command.args(words).stdin(Stdio::null());
    command
}

/// Runs a command that must succeed. Returns its output, followed by its standard error.
pub async fn output(command: Command) -> String {
    let shown = format!("{command:?}");
    let ended = tokio::process::Command::from(command).kill_on_drop(true).output().await;
    let ended = ended.unwrap_or_else(|error| panic!("cannot run {shown}: {error}"));
    let text = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
    assert!(ended.status.success(), "{shown} has failed:\n{text}");
    text
}

/// The first number after the last occurrence of a label.
pub fn figure(output: &str, label: &str) -> f64 {
    let rest = output.rsplit_once(label).map_or("", |(_, rest)| rest.trim_start());
    let digits = rest.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default();
    digits.parse().unwrap_or_else(|_| panic!("no figure after {label:?}:\n{output}"))
}
