//! The state machine that `quorate server` replicates: the database with the server's hooks.

mod accounts;
mod hooks;
mod leases;
mod registry;
#[cfg(test)]
mod tests;

pub use accounts::Accounts;
pub(crate) use accounts::{Digest, TOKEN_TTL};
pub use hooks::{ChangeCounts, ServerHooks};
pub use leases::LeaseClock;
pub use quorate_store_machine::{
    Alarm, AlarmAction, AlarmKind, Alarms, Applied, Author, Command, DatabaseConfig, FORMAT_LEVEL,
    HTTP_MESH_LEVEL, LEVEL_0_COMMAND_BYTES_MAX, MESH_LEVEL, MemberAttributes, Publication, Quota,
    QuotaStep, RangeQuery, Token, UNSTARTED_LEVEL, USERS_LEVEL, WatchQuery,
};
pub(crate) use registry::RegistryFeed;
pub use registry::Subscription;

/// The database of a server.
pub type KvMachine = quorate_store_machine::Database<ServerHooks>;
