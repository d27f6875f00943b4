//! Tests of real nodes. The ignored ones take minutes: `cargo xtask ranges` runs them.

#[cfg(target_os = "linux")]
mod chaos;
mod commands;
mod damage;
mod growth;
mod history;
mod operator;
mod situations;
#[cfg(target_os = "linux")]
mod sizes;

use std::path::Path;
use std::sync::LazyLock;

/// The node of this build, or the one in `QUORATE_PROGRAM`, such as a broken variant.
fn program() -> &'static Path {
    static PATH: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("QUORATE_PROGRAM").ok());
    Path::new(PATH.as_deref().unwrap_or(env!("CARGO_BIN_EXE_quorate-range-tested")))
}
