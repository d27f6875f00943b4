//! The part of `testkit` that has no dependencies, so that the tests of any crate can use it.

mod disk_image;
mod ports;
mod programs;

use std::time::Duration;

pub use disk_image::DiskImage;
pub use ports::{FixedPorts, free_address, free_port};
pub use programs::{built_program, is_test, profile_directory};

/// The limit for everything that must eventually happen. Only a failing test waits this long, so
/// it is far more than a debug build needs on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(240);
