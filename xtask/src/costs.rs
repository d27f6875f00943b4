//! Builds and runs the ratchet on cost, which is in `tests/costs`.

use anyhow::Result;

use crate::program::{self, Profile};
use crate::{linted_build, run, tools};

/// The gate's part: all counts but instructions, on the build of the tests.
pub(crate) fn unoptimised() -> Result<()> {
    if !cfg!(target_os = "linux") {
        return run::skip("counting costs needs Linux");
    }
    build_and_run(&["--dev"])
}

pub(crate) fn run(options: &[&str]) -> Result<()> {
    // Code from clippy can allocate more than code from rustc, and the gate builds with clippy. A step
    // must not make this switch, because it would delete the programs of the other lanes.
    if options.contains(&"--dev") {
        linted_build::enable_lints()?;
    }
    build_and_run(options)
}

/// Builds what these options need, and passes them on.
fn build_and_run(options: &[&str]) -> Result<()> {
    let has = |flag| options.iter().any(|option| option.split('=').next() == Some(flag));
    let driver = program::build(Profile::Debug, "costs")?;
    run::cargo("build --quiet --example costs_preload")?;
    if has("--dev") {
        program::build(Profile::Debug, "costs-counted")?;
    } else if !has("--help") && !has("-h") {
        tools::require(&["valgrind"])?;
        if !has("--program") {
            program::build(Profile::Release, "quorate")?;
            program::build(Profile::Release, "costs-member")?;
        }
    }
    run::run(&driver.to_string_lossy(), options)
}
