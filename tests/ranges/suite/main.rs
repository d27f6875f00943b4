//! Tests of real nodes. The ignored ones take minutes: `cargo xtask ranges` runs them.

#[cfg(target_os = "linux")]
mod chaos;
mod history;
mod situations;
#[cfg(target_os = "linux")]
mod sizes;

use std::path::Path;

fn program() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_quorate-range-tested"))
}
