//! Installs the programs of other projects that suites need, and finds them again.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};

use crate::run::command;

/// The directories of the tools that this process has required.
static DIRECTORIES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Makes these tools of `.ci/install` available to every later command.
pub(crate) fn require(tools: &[&str]) -> Result<()> {
    for tool in tools {
        let installed = install(tool)?;
        DIRECTORIES.lock().unwrap_or_else(PoisonError::into_inner).extend(installed);
    }
    Ok(())
}

/// Installs a tool, but leaves it out of `PATH`. Returns the directories of its programs.
pub(crate) fn install(tool: &str) -> Result<Vec<PathBuf>> {
    let _lock = lock_cache("tools")?;
    let mut install = command("bash", &[".ci/install"]);
    let ended = install.arg(cache()?).arg(tool).stderr(Stdio::inherit()).output()?;
    ensure!(ended.status.success(), "cannot install {tool}");
    Ok(String::from_utf8(ended.stdout)?.lines().map(PathBuf::from).collect())
}

/// `PATH`, with the required tools in front.
pub(crate) fn search_path() -> OsString {
    let mut path = OsString::new();
    for directory in DIRECTORIES.lock().unwrap_or_else(PoisonError::into_inner).iter() {
        path.push(directory);
        path.push(":");
    }
    path.push(std::env::var_os("PATH").unwrap_or_default());
    path
}

/// The directory for tools and released programs. All clones share it, and it is safe to delete.
pub(crate) fn cache() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let directory = match variable("QUORATE_CACHE") {
        Some(directory) => std::path::absolute(directory)?,
        // PostgreSQL refuses to run as root, and another user cannot read root's home.
        None if is_root() => PathBuf::from("/var/cache/quorate-tests"),
        None => variable("XDG_CACHE_HOME")
            .map(PathBuf::from)
            .or_else(|| Some(std::env::home_dir()?.join(".cache")))
            .context("there is no home directory: set QUORATE_CACHE")?
            .join("quorate-tests"),
    };
    fs::create_dir_all(&directory)
        .with_context(|| format!("cannot create {}: set QUORATE_CACHE", directory.display()))?;
    Ok(directory)
}

pub(crate) fn is_root() -> bool {
    // SAFETY: geteuid has no preconditions.
    unsafe { libc::geteuid() == 0 }
}

/// Keeps other processes out of a part of the cache until the result is dropped.
pub(crate) fn lock_cache(part: &str) -> Result<File> {
    let lock = File::create(cache()?.join(format!("{part}.lock")))?;
    lock.lock()?;
    Ok(lock)
}
