#![doc = include_str!("../README.md")]

use std::sync::OnceLock;

/// [`VERSION`] as a literal, for `concat!`.
#[macro_export]
macro_rules! version {
    () => {
        "0.6.0-dev"
    };
}

/// The number of the release. Between releases, it is the next number with the suffix `-dev`.
pub const VERSION: &str = version!();

/// What a server says at its start. `None` in an optimised build.
pub const UNOPTIMISED_WARNING: Option<&str> = if cfg!(unoptimised) {
    Some(
        "this build is not optimised, and runs several times slower; for real use, run \
         `cargo build --release --bin quorate` and start target/release/quorate",
    )
} else {
    None
};

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Records the commit that the program was built from. Only the first call counts.
///
/// The topmost crate passes it in, because a constant here would make each commit rebuild all crates
/// above this one.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The commit that the program was built from, or "unknown".
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}
