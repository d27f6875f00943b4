#![doc = include_str!("../README.md")]
//!
//! A request finds its range by a [`Descriptor`], and that range's nodes by the [`Roster`]. The
//! [`system`] range stores both. Its leader collects a [`Survey`], from which the [`planner`] derives
//! the steps towards the operator's [`Policy`]. Once a range has lost its quorum, [`recovery`] decides
//! instead. This crate only decides: `range-cluster` asks the nodes, and carries out the steps.
#![forbid(unsafe_code)]

mod bans;
mod descriptor;
mod ids;
mod level;
pub mod planner;
mod policy;
pub mod recovery;
mod roster;
mod span;
mod survey;
pub mod system;
mod timeline;
mod timestamp;
mod usage;
mod writer_number;

pub use bans::{Ban, Bans};
pub use descriptor::{Descriptor, MergeRole, Redirect, Route, TermReport, Unavailable};
pub use ids::{NodeNumber, Process, RangeId, ReplicaId};
pub use level::{FormatLevel, LevelTooLow, Release};
pub use policy::{Policy, REPLICAS_MAX, RULED_SPANS_MAX, Rule, RuledSpan, Settings};
pub use roster::{
    Applicant, NODES_MAX, NodeRecord, NodeState, Roster, RosterVersion, SYSTEM_REPLICAS,
};
pub use span::{KEY_END, Span};
pub use survey::{Action, NodeReport, Presence, RangeReport, Step, Survey};
pub use timeline::{ClockReading, LEAD_MS_MAX, RESERVED_MS, Timeline};
pub use timestamp::Timestamp;
pub use usage::{Processors, RangeUsage};
pub use writer_number::{NumberedTimestamp, WantedNumbers, WriterNumber};
