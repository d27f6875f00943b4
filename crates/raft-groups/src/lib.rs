#![doc = include_str!("../README.md")]
//!
//! # The host's contract
//!
//! A *host* is a process with one replica each of many groups. It works in batches:
//!
//! 1. Call [`Groups::begin`]. For each input, [`touch`](Groups::touch) or [`wake`](Groups::wake) its
//!    replica, and pass the input to it.
//! 2. Ten times a second, call [`Groups::review_turns`] and [`Groups::queue_long_rests`].
//! 3. Call [`Groups::run_timers`], and step each replica that [`Groups::next_touched`] returns. After its
//!    step, call [`Groups::set_timer`], queue its messages, and call [`Groups::rest_if_idle`].
//! 4. Begin the next batch at [`Groups::next_deadline`] at the latest.
//!
//! Hosts also watch each other, and report what they find with [`Groups::peer_reachable`] and
//! [`Groups::peer_unreachable`].
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod group;
mod groups;
mod rest;
mod truncation;
mod turns;

pub use group::{Group, electorates};
pub use groups::Groups;
pub use rest::{Progress, Rest};
pub use truncation::{Pin, Room, Truncation, Unpinned};
