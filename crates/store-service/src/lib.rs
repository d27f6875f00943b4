#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! ```text
//!   etcd's API                      Consul's API, console
//!     |    |                               |
//!     |    `----> Callers <------------ Backend
//!     v              |                     |
//!   admission --->  Gate  <----------------'
//!                    |
//!                 Handle<KvMachine>: the member's threads
//! ```
//!
//! A [`Gate`] proposes and reads. [`Callers`] finds the user of a request, and [`admission`] bounds its
//! cost before it is proposed. All three fail with a [`ServiceError`], which each front end puts into
//! its own words. A [`Backend`] wraps them for front ends that use the registry instead of keys.
//!
//! # Caveats
//!
//! - Users, leases and the checks of membership changes follow etcd's rules, and the metrics have
//!   etcd's names, whichever front end uses them.

pub mod activity;
pub mod admission;
pub mod auth;
mod backend;
mod callers;
pub mod doctor;
mod error;
pub mod format_level;
mod gate;
mod info;
pub mod lease;
pub mod lost_writes;
pub mod machine;
pub mod members;
pub mod metrics;
mod probe;
pub mod problems;
mod proposal;
pub mod recent_requests;
mod slow;
pub mod stages;
pub mod store_request;
#[cfg(any(test, feature = "test-member"))]
pub mod test_member;

pub use backend::{Backend, BackendError};
pub use callers::{Callers, CertificateName, TokenInUse};
pub use error::{Limit, ServiceError};
pub use gate::{Consistency, Gate};
pub use info::{ApiLimits, ClusterInfo, EMULATED_VERSION, WatchLimits};
pub use probe::{Probe, Site};
pub use proposal::Proposable;
pub use quorate_store_group::transport::Questions;
pub use slow::SlowLimits;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
