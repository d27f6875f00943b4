//! Runs the steps of one page in one bash, and records what each step prints.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use super::page::Step;
use super::processes;
use crate::program::target_directory;

/// Variables with these prefixes could lead commands to the user's own cluster or files.
const REMOVED_VARIABLES: [&str; 5] = ["CONSUL_", "ETCD_", "ETCDCTL_", "QUORATE_", "XDG_"];
/// The first line of the script. `TRANSCRIPT` is the directory of the records. The second trap is
/// for Ctrl-C, which ends xtask before it can end the background processes.
const PRELUDE: &str = "set -eE; \
    trap '[ $BASH_SUBSHELL != 0 ] || echo $LINENO >\"$TRANSCRIPT/failed\"' ERR; \
    trap 'kill $(jobs -p) 2>/dev/null || true' EXIT";

pub(super) struct Transcript {
    /// Standard output and error of each step that began, including its background processes.
    pub(super) outputs: Vec<String>,
    pub(super) ending: Ending,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Ending {
    Completed,
    /// The shell exited before the end of the page. `line` is that of the failed command.
    Exited {
        status: i32,
        line: Option<usize>,
    },
    TimedOut(Duration),
}

pub(super) fn run(steps: &[Step<'_>], program: &Path, limit: Duration) -> Result<Transcript> {
    let temporary = tempfile::tempdir()?;
    let folder = temporary.path();
    for name in ["bin", "home", "records", "current"] {
        fs::create_dir(folder.join(name))?;
    }
    std::os::unix::fs::symlink(program, folder.join("bin/quorate"))?;
    fs::write(folder.join("page.sh"), script(steps))?;
    let status = processes::run_script(shell(folder)?, &folder.join("page.sh"), limit)?;

    let record = |name: &str| {
        let bytes = fs::read(folder.join("records").join(name)).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    };
    let ending = match status {
        None => Ending::TimedOut(limit),
        Some(_) if record("completed").is_some() => Ending::Completed,
        Some(status) => {
            let line = record("failed").and_then(|line| line.trim().parse().ok());
            Ending::Exited { status, line }
        }
    };
    let outputs = steps.iter().map_while(|step| record(&step.fence.to_string())).collect();
    Ok(Transcript { outputs, ending })
}

/// Keeps every command in the line that it has in the page, so that bash reports the page's lines.
fn script(steps: &[Step<'_>]) -> String {
    let mut lines = vec![PRELUDE.to_owned()];
    for Step { fence, commands, .. } in steps {
        lines.resize(fence - 1, String::new());
        lines.push(format!("exec >>\"$TRANSCRIPT/{fence}\" 2>&1"));
        lines.extend(commands.iter().map(|line| line.text.to_owned()));
    }
    lines.join("\n") + "\n\n: >\"$TRANSCRIPT/completed\"\n"
}

fn shell(folder: &Path) -> Result<Command> {
    let mut bash = Command::new("bash");
    for (name, _) in std::env::vars_os() {
        if REMOVED_VARIABLES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            bash.env_remove(name);
        }
    }
    let path = crate::tools::search_path();
    let path = [folder.join("bin"), target_directory().join("debug/examples")]
        .into_iter()
        .chain(std::env::split_paths(&path));
    bash.env("PATH", std::env::join_paths(path)?).env("TRANSCRIPT", folder.join("records"));
    // `quorate dev` keeps its data below the home directory.
    bash.env("HOME", folder.join("home")).current_dir(folder.join("current"));
    Ok(bash)
}
