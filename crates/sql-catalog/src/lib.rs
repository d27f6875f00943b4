#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod definitions;
mod fixed;
mod functions;
mod guarded_functions;
mod hash_partition;
mod inquiries;
mod names;
mod objects;
mod pg;
mod privileges;
mod settings;
mod sink;
mod sources;
mod standard;
mod viewer;

pub use fixed::virtual_tables;
pub use settings::PostgresSetting;
pub use sink::{Cell, Sink};
pub use viewer::{Objects, SqlText, UserAccess, Viewer};
