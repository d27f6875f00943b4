//! Tests for your own code. A [`Cluster`] runs real members in one process. With the feature
//! `simulator`, a `Simulation` runs your state machine under thousands of faults in simulated time.

mod cluster;
mod partition;
#[cfg(feature = "simulator")]
mod simulation;

pub use cluster::Cluster;
pub(crate) use partition::{Partition, Partitioned};
#[cfg(feature = "simulator")]
pub use quorate_simulator::Rng;
#[cfg(feature = "simulator")]
pub use simulation::{Simulation, SimulationError};
