//! Checks the files of `deploy/` with the programs that read them.

use anyhow::Result;

use crate::program::Program;
use crate::run::{cargo_command, run_command};
use crate::{released, tools};

pub(crate) fn run() -> Result<()> {
    tools::require(&["age", "curl", "ip", "kubernetes", "openssl", "prometheus", "systemd"])?;
    let mut cargo = cargo_command(
        "test --quiet --workspace --test sql -- --ignored --nocapture --test-threads=1 \
         deploy:: kubernetes::",
    );
    cargo.env("QUORATE_NEW", Program::Built.for_tests()?);
    run_command(cargo.env("QUORATE_RELEASED", released::program(released::LATEST)?))
}
