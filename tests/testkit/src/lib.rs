//! Runs the real program for tests and benchmarks: processes, clusters on loopback, and clients.
//! Its functions panic instead of returning errors.
//!
//! Every cluster consists of [`server::Server`]s. `cluster` runs members of the store on them, and
//! [`database`] runs database nodes.

pub mod bars;
#[cfg(feature = "members")]
pub mod cluster;
pub mod database;
pub mod etcd_programs;
pub mod http_client;
pub mod links;
#[cfg(feature = "members")]
pub mod origin;
pub mod pairs;
pub mod process;
pub mod processor;
pub mod proxy;
pub mod quota;
pub mod s3;
pub mod seaweed;
pub mod server;
pub mod statistics;
pub mod time_limit;
pub mod unprivileged;

pub use testkit_core::{DiskImage, built_program};

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use testkit_core::{is_test, profile_directory};

/// The program `quorate` of this build.
pub fn program_path() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| {
        if !is_test() {
            return profile_directory().join("quorate");
        }
        // Cargo builds a test only the programs of its own package, so that package has a copy.
        // The link gives it the usual name, which its help prints.
        let link = programs_directory().join("quorate");
        match std::os::unix::fs::symlink("../quorate-tested", &link) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => panic!("no link: {error}"),
            _ => link,
        }
    });
    &PATH
}

/// A directory for programs, in that of this build's profile.
fn programs_directory() -> PathBuf {
    let directory = profile_directory().join("testkit");
    std::fs::create_dir_all(&directory).expect("the build's directory is writable");
    directory
}
