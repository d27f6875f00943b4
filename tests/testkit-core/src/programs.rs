//! Finds the programs that Cargo has built together with the running one.

use std::path::PathBuf;

/// Where Cargo puts a test, below the directory of its profile: `build/PACKAGE/HASH/out/TEST`.
const TEST_DEPTH: usize = 5;

/// Whether the running program is a test.
pub fn is_test() -> bool {
    let own = std::env::current_exe().expect("this program has a path");
    own.ancestors().nth(TEST_DEPTH - 1).is_some_and(|folder| folder.ends_with("build"))
        && own.parent().is_some_and(|folder| folder.ends_with("out"))
}

/// The directory of this build's profile, such as `target/debug`.
pub fn profile_directory() -> PathBuf {
    let own = std::env::current_exe().expect("this program has a path");
    let depth = if is_test() { TEST_DEPTH } else { 1 };
    own.ancestors().nth(depth).expect("a program is in a directory").to_owned()
}

/// A program of the calling test's own package, or `examples/NAME` for one of its examples.
///
/// # Panics
/// If it was not built. `cargo test` builds the examples only if it selects no target.
pub fn built_program(name: &str) -> PathBuf {
    let program = profile_directory().join(name);
    assert!(
        program.exists(),
        "there is no {name}: run `cargo build --workspace --bins --examples`"
    );
    program
}
