//! Finds or builds the program `quorate` for the commands that run it.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::run::{self, root};
use crate::workspace;

/// A profile of Cargo. `docs/internals/builds.md` explains them.
#[derive(Clone, Copy)]
pub(crate) enum Profile {
    /// As `cargo test` builds it.
    Debug,
    /// Optimised.
    Release,
    /// Optimised, with every assertion and checks of overflow.
    Checked,
}

impl Profile {
    /// Its name in `Cargo.toml`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Debug => "dev",
            Self::Release => "release",
            Self::Checked => "checked",
        }
    }
}

/// Where the program comes from.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Program<'a> {
    /// From the sources in this repository.
    Built,
    /// From the option `--program`.
    Given(&'a str),
}

impl<'a> Program<'a> {
    /// Returns `None` if there are other options than `--program PATH`.
    pub(crate) fn from_options(options: &[&'a str]) -> Option<Self> {
        match *options {
            [] => Some(Self::Built),
            ["--program", path] => Some(Self::Given(path)),
            _ => None,
        }
    }

    /// The absolute path of the program to test.
    pub(crate) fn for_tests(self) -> Result<PathBuf> {
        self.or_built(|| build(Profile::Debug, "quorate"))
    }

    /// The absolute path of the program to release.
    pub(crate) fn for_release(self) -> Result<PathBuf> {
        self.or_built(|| {
            run::cargo("build --locked --profile dist --bin quorate")?;
            Ok(target_directory().join("dist/quorate"))
        })
    }

    /// The absolute path of the given program, or else of the program that `build` returns.
    pub(crate) fn or_built(self, build: impl FnOnce() -> Result<PathBuf>) -> Result<PathBuf> {
        let path = match self {
            Self::Given(path) => std::path::absolute(path)?,
            Self::Built => build()?,
        };
        ensure!(path.is_file(), "there is no program {}", path.display());
        Ok(path)
    }
}

/// Builds a program of the workspace, and returns its path.
pub(crate) fn build(profile: Profile, name: &str) -> Result<PathBuf> {
    run::cargo(&format!("build --quiet --profile {} --bin {name}", profile.name()))?;
    let folder = match profile {
        Profile::Debug => "debug",
        Profile::Release | Profile::Checked => profile.name(),
    };
    Ok(target_directory().join(folder).join(name))
}

/// Prepares `cargo test` for one package, on the same build of its dependencies as all other commands.
pub(crate) fn test_command(profile: Profile, package: &str) -> Command {
    let packages = workspace::select([package]);
    run::cargo_command(&format!("test --quiet --profile {} {packages}", profile.name()))
}

/// The directory in which cargo builds.
pub(crate) fn target_directory() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Prepares the program to run in the same way on every machine: under its usual name, which its
/// help prints, and without environment variables, which would set flags.
pub(crate) fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.arg0("quorate").env_clear().stdin(Stdio::null());
    command
}

/// Runs the program, and returns its standard output.
pub(crate) fn output(program: &Path, arguments: &[&str]) -> Result<String> {
    let name = format!("{} {}", program.display(), arguments.join(" "));
    let output = command(program).args(arguments).output();
    let output = output.with_context(|| format!("cannot run `{name}`"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{name}` failed: {}\n{}", output.status, errors.trim());
    Ok(String::from_utf8(output.stdout)?)
}
