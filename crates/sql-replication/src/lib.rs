#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod command;
mod feedback;
mod options;
mod pgoutput;
mod position;
mod selection;
mod sender;
mod spool;
mod value_format;

pub use command::{Command, SnapshotUse};
pub use options::{OutputOptions, PLUGIN, check_plugin};
pub use position::restart_position;
pub use selection::{RequestedPublication, Selection};
pub use sender::{Output, Sender, SenderSettings};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
