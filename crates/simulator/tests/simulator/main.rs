//! Runs the simulator on a few seeds. `quorate-simulate` runs thousands.

/// Seeds that once broke a promise.
mod regression_seeds;

/// Copied and rolled-back disks.
mod copies;
/// Reads, snapshots and forwards in every order of events.
mod exploration;
/// First starts.
mod founding;
/// Leases.
mod leasing;
/// A state machine other than the key-value store.
mod own_state_machine;

/// A state machine with its state on disk.
mod state_on_disk;

/// Ordinary seeds, and the repetition of a seed.
mod seeds;

/// State machines that implement only commands and an invariant.
mod commands;
/// Clients that retry, with and without sessions.
mod sessions;

/// Clients that watch.
mod watching;

/// The program itself.
mod command_line;

/// Users, alarms and quotas.
mod users;

/// Clusters under `consul agent`.
mod pilot;
