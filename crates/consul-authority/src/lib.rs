#![doc = include_str!("../README.md")]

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
