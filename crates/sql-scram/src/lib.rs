#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod binding;
mod exchange;
mod password;
mod verifier;

pub use binding::certificate_hash;
pub use exchange::{BOUND_MECHANISM, Binding, Challenge, Claim, MECHANISM, Malformed, Proof};
pub use password::{preparations, prepare};
pub use verifier::{ITERATIONS, ITERATIONS_MAX, Verifier};
