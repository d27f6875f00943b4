#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! ```text
//!   member --> history (every five seconds) --> reporter <--> the reporters of the peers
//!                                                  |
//!              sampler (once a second, while a page is open) --> stream (one for each page) --> page
//!                                                                                                |
//!   member <----------------- etcd's JSON API: keys, users, members, backups --------------------'
//! ```
//!
//! The page logs in, reads keys and changes the cluster through the JSON API, so the permissions of
//! every other client apply. The only action of this crate moves the leader, because the JSON API
//! does that on the leader alone. The sources of the pages are in `web`.
//!
//! # Caveats
//!
//! - Each member keeps only its own history, in memory. A member that is down has none to show.
//! - A peer without a console reports only its role and log position.
//! - Client certificates admit a browser, but do not name its user.
#![warn(missing_docs)]

mod access;
mod cluster;
mod files;
mod frame;
mod history;
mod leaders;
mod registry;
mod report;
mod routes;
mod sampler;
mod services;
mod stream;
mod traffic;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::Router;
use quorate_raft::Role;
use quorate_store_service::metrics::Host;
use quorate_store_service::{Backend, Site};

pub use files::{consul_pages, playground_files};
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
    /// The member's metrics. Without them, findings about its disks and certificates are missing.
    pub site: Option<Site>,
}

impl Console {
    /// A console that shows no damage.
    pub fn new(host: Arc<dyn Host>) -> Self {
        let damage = Arc::new(Vec::new);
        Self { host, memory_budget_bytes: 0, has_json_api: true, damage, site: None }
    }

    /// The pages under `/console`, and a redirect from `/`. Must be called within a tokio runtime;
    /// its tasks end with that.
    pub fn pages(self, backend: Backend) -> Router {
        let has_json_api = self.has_json_api;
        let reporter = report::Reporter::start(backend.clone(), &self);
        let frames = sampler::start(backend, Arc::clone(&reporter), self);
        files::console_files().merge(routes::routes(reporter, frames, has_json_api))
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
