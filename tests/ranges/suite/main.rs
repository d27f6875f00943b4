//! Tests of real nodes. The ignored ones take minutes: `cargo xtask ranges` runs them.

#[cfg(target_os = "linux")]
mod chaos;
mod commands;
mod copies;
mod damage;
mod growth;
mod history;
mod operator;
mod situations;
#[cfg(target_os = "linux")]
mod sizes;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The node of this build, or the one in `QUORATE_PROGRAM`, such as a broken variant.
fn program() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| match std::env::var_os("QUORATE_PROGRAM") {
        Some(path) => path.into(),
        None => testkit::built_program("quorate-range-tested"),
    });
    &PATH
}
