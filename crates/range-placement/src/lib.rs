#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod descriptor;
mod founding;
mod ids;
mod span;
pub mod system;
mod timestamp;

pub use descriptor::{Descriptor, Redirect, Route, Unavailable, Witness};
pub use founding::{Founding, NodeRecord};
pub use ids::{NodeNumber, Process, RangeId, ReplicaId};
pub use span::{KEY_END, Span};
pub use timestamp::Timestamp;
