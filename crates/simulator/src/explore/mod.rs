//! Visits every state that a small group can reach within bounds. The explorer runs the real
//! core, not a model of it.
//!
//! The simulator draws long runs of large groups, and sees few of the possible orders of events.
//! Some bugs of consensus algorithms stayed hidden for years although they need only three or four
//! members, two or three terms and one crash, in one particular order. The explorer tries all
//! orders.
//!
//! `graph` has the possible steps, `network` the messages, and `history` the invariants of the
//! group. `member` is a single member, with its `disk`, its state `machine` and its `clients`.
//! `crates/simulator/design/exploration.md` describes the results.
//!
//! # Caveats
//!
//! Time passes only when the explorer chooses a timeout. Lease reads, repairs and lost disks are
//! left to the simulator.

mod clients;
mod copies;
mod describe;
mod disk;
mod facts;
mod graph;
mod history;
mod index;
mod machine;
mod member;
mod network;
mod options;
mod search;
mod store;
mod symmetry;

pub use options::{Bounds, BoundsError, Change, MEMBERS_MAX, Start};
pub use search::{Exploration, explore};
