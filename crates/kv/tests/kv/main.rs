//! The store's tests, one binary.

use std::sync::Arc;

use quorate_kv::{Kv, KvConfig, MemoryHistory};

/// Users, roles and permissions.
mod auth;
/// Reads from the history, and the budget of the cache.
mod cache;
/// The rules and the format of checkpoints.
mod checkpoint;
/// Crashes and restarts at any moment, with and without checkpoints.
mod crash;
/// The digest.
mod digest;
/// The format of commands.
mod encoding;
/// The deadlines of leases.
mod lease_deadlines;
/// The decisions about leases, step by step.
mod lease_decisions;
/// Limits that do not depend on the configuration.
mod limits;
/// Reads in slices, and the weighing of transactions.
mod long_reads;
/// Random operations on the store and on a model.
mod model;
/// Users and roles from a backup.
mod restoration;
/// Users and roles in the golden scripts.
mod script_users;
/// Golden scripts of the store.
mod scripts;
/// Random commands for the other tests.
mod strategies;
/// Watchers against a model, with random pulls.
mod watch_model;
/// Golden scripts of watches.
mod watch_scripts;

/// A store that is never flushed.
fn new_kv() -> Kv {
    Kv::new(KvConfig::default(), Arc::new(MemoryHistory::default()))
}
