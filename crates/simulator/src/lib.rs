#![doc = include_str!("../README.md")]
//!
//! # Why simulate
//!
//! Some failures need exact timing, such as a crash between two writes. On real machines they are
//! rare, and cannot be repeated. A simulated run uses one thread and one event queue, and all its
//! random choices follow from one seed, so the same seed gives the same run, byte for byte. The
//! replica, the log and the state machine run as shipped, without test hooks.
//!
//! # Test your state machine
//!
//! There are three ways. Each needs more code than the one before, and finds more bugs:
//!
//! - [`Commands`], for a state machine in memory: its commands and an invariant. The example
//!   `simulate_your_machine` is a bank whose total must never change.
//! - [`Workload`], with your own reads, and a model that predicts the answers of clients.
//! - [`Workload::keeps_state`], for a machine with its state on the member's disk. The simulator
//!   flushes it, truncates its log, and sends and installs snapshots.
//!
//! [`Runner`] runs many seeds, and [`Report::violation`] names the broken promise.
//! [`Options::draw`] creates a cluster from a seed. To simulate a cluster like yours, change its
//! result and pass it to [`Simulation::new`].
//!
//! # Caveats
//!
//! - A seed belongs to one version of the program, because one additional random number changes all
//!   later ones.
//! - Simulated disks damage acknowledged data only with [`Focus::Repairs`], and only if the state
//!   machine has a mender.
//! - Threads, sockets and the kernel are not simulated. Test your own host separately.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod apply;
mod beside;
mod checkers;
mod clients;
mod copies;
mod counters;
mod damage;
mod ending;
mod explore;
mod fade;
mod focus;
mod forced;
mod founding;
mod host;
mod in_memory;
mod instant_log;
#[cfg(feature = "store")]
mod kv_workload;
mod log;
mod member;
mod membership;
mod nemesis;
mod network;
mod options;
#[cfg(feature = "store")]
mod pilot;
mod places;
#[cfg(feature = "store")]
mod registry_workload;
mod repair;
mod runner;
mod scenario;
mod schedule;
mod simulation;
mod slow_member;
mod start;
mod storage;
mod store;
mod trace;
mod transfer;
mod violation;
mod workload;

pub use copies::run_copies_seed;
pub use counters::{Counter, CounterKind, Counters};
pub use explore::{Bounds, BoundsError, Change, Exploration, MEMBERS_MAX, Start, explore};
pub use focus::Focus;
pub use founding::run_founding_seed;
pub use in_memory::{Answer, Answering, Asked, Commands, InMemory};
#[cfg(feature = "store")]
pub use kv_workload::{KvAnswer, KvHooks, KvMachine, KvModel, KvOperation, KvWorkload};
pub use options::{
    ClientOptions, FaultKind, FaultOptions, HostOptions, Length, NetworkOptions, Options,
    StorageOptions,
};
#[cfg(feature = "store")]
pub use pilot::run_pilot_seed;
pub use quorate_disk::Rng;
#[cfg(feature = "store")]
pub use registry_workload::{
    RegistryAnswer, RegistryHooks, RegistryModel, RegistryOperation, RegistryWorkload,
};
pub use runner::{Comparison, Runner, TAIL_LINES, run_seed_of};
pub use scenario::PilotReport;
pub use simulation::{Report, Simulation};
pub use trace::{TraceMode, checksum};
pub use violation::{Checker, Violation};
pub use workload::{
    AfterInstall, BesideAction, BesideEvent, BoxedReading, History, Home, Losses, MachineError,
    Moment, Opened, OperationId, Outcome, Reading, Record, RecordKind, Request, Workload,
};
