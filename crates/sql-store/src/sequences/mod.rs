//! Sequences and OIDs, which come from counters outside transactions.

mod calls;
pub(crate) mod counter;
mod owner;
mod position;

pub(crate) use calls::{OwnCounters, first_undrawn_oid, raise_oid_counter};
pub(crate) use counter::{Counters, Draw};
pub(crate) use owner::Offer;
pub use position::Position;
