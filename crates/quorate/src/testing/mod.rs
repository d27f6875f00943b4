//! Tests for your own code. A [`Cluster`] runs real members in one process, and [`Hosts`] runs hosts. With the feature
//! `simulator`, a `Simulation` runs your state machine under thousands of faults in simulated time,
//! and `Crashes` checks what a state on disk has after a crash.

mod cluster;
#[cfg(feature = "simulator")]
mod crashes;
mod hosts;
mod partition;
#[cfg(feature = "simulator")]
mod simulation;
mod site;

use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

pub use cluster::Cluster;
#[cfg(feature = "simulator")]
pub use crashes::Crashes;
pub use hosts::Hosts;
pub(crate) use partition::{Partition, Partitioned};
#[cfg(feature = "simulator")]
pub use quorate_simulator::Rng;
#[cfg(feature = "simulator")]
pub use simulation::{Simulation, SimulationError};

/// A private temporary directory. Dropping it removes it.
struct Scratch(PathBuf);

impl Scratch {
    fn new() -> Self {
        let path = std::env::temp_dir().join(format!("quorate-{:x}", quorate_net::random_u64()));
        std::fs::DirBuilder::new().mode(0o700).create(&path).expect("a temporary directory");
        Self(path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
