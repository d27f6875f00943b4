#![doc = include_str!("../README.md")]
//!
//! # The driver's contract
//!
//! ```text
//!   SQL, workloads --> Node --> tasks: coordinators, locks, timestamps, splits
//!                                 |  calls                       |  orders
//!   frames <-------------------> Exchange: peers <------------> Core: the host of all replicas
//!                                                   messages     |  jobs
//!                                                              workers: log, apply, flush, files
//! ```
//!
//! - Pass the events of all connections to [`Exchange::receive`], in order, and do what it returns.
//! - Call [`Core::step`] with all inputs that wait: after an input, after [`Runtime::wake`], and at
//!   the deadline that the last step returned. Any thread may do that, but only one at a time.
//! - Call [`Exchange::send`] after each step, after [`Runtime::wake_sender`], and at the deadline that
//!   it returned. A node that does not read its connections must not send either.
//! - [Deliver](Deliveries::deliver) the calls and answers of each step, after its messages are sent.
//! - Send each frame to its node. Frames may be lost, late or repeated, but not altered, and the
//!   receiver must know their true sender. Every loss fails the calls that are under way.
//! - Store each new [roster](Outputs::roster), and connect to its members. Exchange rosters when a
//!   connection opens, because a node ignores the frames of nodes that it does not know.
//! - Connect to one process of each node, and report its [epoch](LinkEvent::Admitted) before its frames.
//! - If the data may be a copy, say so in its [`Origin`] at each start until [`Report::Trusted`].
//! - Stop for good if the roster excludes this node. Open the node again if it shows a new recovery.
//! - Watch [`Node::level_to_store`]. Lock older programs out durably, then call [`Node::level_stored`].
//! - Look at the operations of the disk several times a second, and report their [`Pulse`].
//! - Run the workers as `quorate_range_host` describes.
//! - To stop the node, drop its core, its workers and its tasks.
#![forbid(unsafe_code)]

mod bans;
mod calls;
mod census;
mod checks;
mod clock;
mod collection;
mod config;
mod core;
mod deliveries;
mod detour;
mod directory;
mod doubt;
mod environment;
mod exchange;
pub mod founding;
mod frame;
mod health;
mod inspection;
mod knowledge;
mod levels;
mod load;
mod loans;
mod merges;
mod node;
mod orders;
mod own_calls;
mod peer;
mod peers;
mod placement;
mod questions;
mod recovery;
mod removals;
mod report;
mod roster;
mod rounds;
#[cfg(test)]
mod samples;
mod shared;
mod spare_capacity;
mod splits;
mod steps;
mod survey;
mod system;
mod timeline;
mod timestamp_queue;
mod timestamps;
mod unnested;
mod unresolved;
mod usage;
mod watchdog;
mod writer_numbers;

pub use quorate_range_host::{
    Done, HostError, Idle, Job, Lane, News, Origin, Setup, SystemNews, Trust, Worker, found,
};
pub use quorate_range_placement::LevelTooLow;

pub use self::clock::{Agreement, CLOCKS_APART_MS_MAX};
pub use self::config::{Config, CopiedWhile, Runtime};
pub use self::core::{Core, Input, Outputs, Space, Started, start};
pub use self::deliveries::Deliveries;
pub use self::doubt::{Doubt, boot_in};
pub use self::exchange::{Exchange, LinkEvent, Messages, Sequel};
pub use self::frame::{Arrival, FRAME_BYTES_MAX, FrameError, PROTOCOL_VERSION, describe_frame};
pub use self::node::{AdminError, Node, Status};
pub use self::peer::PeerStatus;
pub use self::peers::Traffic;
pub use self::placement::Planned;
pub use self::report::Report;
pub use self::spare_capacity::RateKind;
pub use self::steps::{PlacementCounts, StepError};
pub use self::watchdog::{Access, Part, Pulse, Sickness};

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
