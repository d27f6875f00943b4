#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! ```text
//!   member --> sampler (once a second, while a page is open) --> stream (one for each page) --> page
//!      ^                                                                                          |
//!      `------------------------- etcd's JSON API: keys and logins -------------------------------'
//! ```
//!
//! This crate only reads. The page logs in, reads keys and writes them through the JSON API, so the
//! permissions of every other client apply. The sources of the pages are in `web`.
//!
//! # Caveats
//!
//! - A member knows only the role and log position of its peers. All other figures are its own.
//! - Client certificates admit a browser, but do not name its user.

mod compat;
mod files;
mod frame;
mod leaders;
mod sampler;
mod services;
mod stream;
mod traffic;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::Router;
use quorate_raft::Role;
use quorate_service::Backend;
use quorate_service::metrics::Host;

#[expect(deprecated, reason = "released names")]
pub use compat::{Options, console_pages};
pub use files::playground_files;
pub use frame::Damage;
pub use stream::json_lines;

/// The console of one member, with what only the program around the member knows.
#[derive(Clone)]
#[non_exhaustive]
pub struct Console {
    /// Its version, disks and quota.
    pub host: Arc<dyn Host>,
    /// `--memory-budget` in bytes; 0 by default.
    pub memory_budget_bytes: usize,
    /// Whether the member serves the JSON API, which keys and logins need. It does by default.
    pub has_json_api: bool,
    /// Returns the damage that the program has found and repaired since its start.
    pub damage: Arc<dyn Fn() -> Vec<Damage> + Send + Sync>,
}

impl Console {
    /// A console that shows no damage.
    pub fn new(host: Arc<dyn Host>) -> Self {
        Self { host, memory_budget_bytes: 0, has_json_api: true, damage: Arc::new(Vec::new) }
    }

    /// The pages under `/console`. Must be called within a tokio runtime; its tasks end with that.
    pub fn pages(self, backend: Backend) -> Router {
        let has_json_api = self.has_json_api;
        let frames = sampler::start(backend.clone(), self);
        files::console_files().merge(stream::routes(backend, frames, has_json_api))
    }
}

/// The name of a role, as the pages expect it.
pub fn role_name(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}

/// Milliseconds since 1970, as the pages expect times.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
