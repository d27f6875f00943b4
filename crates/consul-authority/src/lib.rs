#![doc = include_str!("../README.md")]
//!
//! # Rotation
//!
//! Proxies learn of roots and leaves in any order. After two rotations, from A over B to C:
//!
//! ```text
//! roots to trust   A, B, C
//! a new chain      leaf signed by C,  C signed by B,  B signed by A
//! ```
//!
//! A proxy that knows only A accepts the new chain, and a proxy with the new roots accepts a leaf
//! of A. A root and its link leave once its last leaf has expired, with twice the permitted clock
//! skew to spare. rustls follows six links. Operators may use five, which leaves one for the
//! renewal of an expiring root.
//!
//! `tests/rotation.rs` runs seeded histories of rotations, changed lifetimes and skewed clocks. The
//! verifiers of rustls and Go must accept valid leaves under any roots that a proxy can still have.

mod answers;
mod authority;
mod configuration;
mod error;
mod former_keys;
mod identity;
mod keys;
mod leaves;
mod root;
#[cfg(test)]
mod tests;

pub use answers::{Leaf, RootInfo, Roots};
pub use authority::{Authority, Handover};
pub use configuration::{Configuration, Lifetimes};
pub use error::AuthorityError;
pub use former_keys::FormerKeys;
pub use identity::{IdentityError, ServiceId};
pub use keys::{KeyKind, PrivateKey};
pub use leaves::{Bearer, LeafKey, Signed};

/// A duration, or a time since 1970. Certificates have no finer unit.
pub type Seconds = i64;

/// How far the clocks of any two hosts may differ. Certificates begin this long before they are made.
const CLOCK_SKEW_MAX: Seconds = 5 * 60;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
