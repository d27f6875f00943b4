#![doc = include_str!("../README.md")]

mod commands;
pub mod frame;

pub use commands::{overview, run};

/// Self-contained parts, public for their tests. Unit tests would compile this crate a second time.
pub mod parts {
    pub use crate::frame::child::stop_within;
    pub use crate::frame::flag::{Arguments, FlagError, Setting};
}
