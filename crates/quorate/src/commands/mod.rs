//! The way of a command from its caller into an entry, and of its response back.
//!
//! ```text
//!   callers --admit--> Intake: open batches --take--> the replica's queue --> log --> apply
//!      ^                 ^ line, without room                                           |
//!      `------------ Pending <------------------ Answers, one for each batch <----------'
//! ```
//!
//! A command costs a copy into the open batch, a place among its answers, and the wake of its task.
//! Everything else happens once for each batch.

mod answers;
mod intake;
mod window;

pub use answers::Pending;
pub(crate) use intake::{Intake, IntakeOwner};
