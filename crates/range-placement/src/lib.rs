#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod descriptor;
mod ids;
mod span;
mod timestamp;

pub use descriptor::{Descriptor, Redirect, Route, Unavailable, Witness};
pub use ids::{NodeNumber, Process, RangeId, ReplicaId};
pub use span::{KEY_END, Span};
pub use timestamp::Timestamp;
