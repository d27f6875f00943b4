//! Builds and tests the pages of the console and the playground. Needs Node, and for tests Chromium.

use anyhow::Result;

use crate::program::{self, Profile};
use crate::run::{command, root, run_command};
use crate::tools;

/// Writes the files that `crates/console` embeds.
pub(crate) fn build() -> Result<()> {
    install()?;
    npm(&["run", "build"], "debug")
}

/// Checks types, lints, and that the embedded files match their sources.
pub(crate) fn lints() -> Result<()> {
    install()?;
    npm(&["run", "check"], "debug")
}

/// Runs [`lints`], and then the browser tests.
pub(crate) fn test() -> Result<()> {
    lints()?;
    tools::require(&["chromium"])?;
    program::build(Profile::Debug, "quorate")?;
    program::build(Profile::Debug, "quorate-simulate")?;
    npm(&["test"], "debug")
}

/// Takes the pictures in `docs/images`.
pub(crate) fn screenshots() -> Result<()> {
    install()?;
    tools::require(&["chromium"])?;
    if std::env::var_os(PROGRAMS).is_none() {
        program::build(Profile::Release, "quorate")?;
    }
    npm(&["run", "screenshots"], "release")
}

/// Names the directory of the programs, instead of that of the build.
const PROGRAMS: &str = "QUORATE_PROGRAMS";

fn install() -> Result<()> {
    tools::require(&["node"])?;
    npm(&["ci", "--ignore-scripts", "--no-audit", "--no-fund"], "debug")
}

fn npm(arguments: &[&str], profile: &str) -> Result<()> {
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    let programs =
        std::env::var_os(PROGRAMS).map_or(root().join(target).join(profile), |it| root().join(it));
    let mut npm = command("npm", arguments);
    run_command(npm.current_dir(root().join("crates/console/web")).env(PROGRAMS, programs))
}
