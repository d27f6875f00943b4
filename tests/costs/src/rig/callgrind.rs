//! Runs servers under valgrind's callgrind, which counts their instructions and calls.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::profile::Profile;

/// Keeps glibc from copying with `rep movsb`, in which each byte would count as an instruction.
pub(super) const GLIBC_TUNABLES: &str =
    "glibc.cpu.x86_rep_movsb_threshold=1073741824:glibc.cpu.x86_rep_stosb_threshold=1073741824";
/// A dump is named `profile-PROCESS.NUMBER`.
const DUMP_PREFIX: &str = "profile-";

/// The program under callgrind, which counts nothing before the first sample.
pub(super) fn command(program: &Path, directory: &Path) -> Command {
    let mut command = Command::new("valgrind");
    command.args(["--tool=callgrind", "--instr-atstart=no"]);
    command.args(["--compress-strings=no", "--compress-pos=no"]);
    command.arg(format!("--callgrind-out-file={}/{DUMP_PREFIX}%p", directory.display()));
    command.arg(pipes_option(directory)).arg(program);
    command
}

/// Sends monitor commands, which `-c` separates.
pub(super) async fn tell(directory: &Path, process: u32, words: &[&str]) -> Result<()> {
    let mut command = Command::new("vgdb");
    // The names of the pipes include variables such as USER, which the servers lack.
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command.arg(pipes_option(directory)).arg(format!("--pid={process}")).args(words);
    let ended = testkit::process::run(command).await;
    ensure!(ended.status == Some(0), "vgdb failed: {}", ended.stderr);
    Ok(())
}

/// Reads and removes one dump of each server.
pub(super) fn take_dumps(directory: &Path, servers: usize) -> Result<Profile> {
    let mut profile = Profile::default();
    let mut dumps = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_name().to_string_lossy().starts_with(DUMP_PREFIX)
            && path.extension().is_some()
        {
            profile.add(&fs::read_to_string(&path)?)?;
            fs::remove_file(path)?;
            dumps += 1;
        }
    }
    ensure!(dumps == servers, "callgrind wrote {dumps} profiles for {servers} servers");
    Ok(profile)
}

fn pipes_option(directory: &Path) -> String {
    format!("--vgdb-prefix={}/vgdb", directory.display())
}
