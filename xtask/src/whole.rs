//! Cargo's own checks, on the whole workspace.

use anyhow::Result;

use crate::{run, tools};

/// The README's test command.
pub(crate) fn tests() -> Result<()> {
    // Two tests skip a part without these.
    let installed = tools::require(&["curl", "openssl"]);
    run::all([installed, run::cargo("test --workspace --no-fail-fast")])
}

/// Runs the examples of all crates' documentation.
pub(crate) fn examples() -> Result<()> {
    run::cargo("test --workspace --doc --no-fail-fast")
}

/// Lints the code behind features that no ordinary build has.
pub(crate) fn clippy() -> Result<()> {
    tools::require(&["clippy"])?;
    run::cargo("clippy --workspace --all-targets --all-features --keep-going -- -D warnings")
}

pub(crate) fn rustdoc() -> Result<()> {
    let mut cargo = run::cargo_command(
        "doc --workspace --no-deps --quiet --lib --example simulate_your_machine --bin measure \
         --bin quorate-simulate --bin xtask",
    );
    run::run_command(cargo.env("RUSTDOCFLAGS", "-D warnings"))
}
