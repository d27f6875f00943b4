#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! ```text
//!   ca.pem, ca.key              signs NAME.pem, of members and of clients
//!   peer-ca.pem, peer-ca.key    signs NAME-peer.pem, so that no client can pose as a member
//!   NAME.p12                    NAME.pem and NAME.key of a client, for a browser
//!   NAME.pem.1, NAME.pem.2      what NAME.pem was before each renewal
//! ```
//!
//! Keys are ECDSA on P-256, which all browsers and clients of etcd support. A renewal keeps the key.
//! So only one file changes, and a running member never reads a certificate with the wrong key.
//!
//! # Caveats
//!
//! - Keys are not encrypted, except in the file for a browser. Only their owner can read them.
//! - There are no revocation lists, and no intermediate authorities.

pub mod consul;
mod directory;
mod error;
mod files;
mod keys;
mod names;
mod pkcs12;
mod signing;
mod summary;

pub use directory::{BrowserFile, Directory};
pub use error::CertificateError;
pub use names::{Host, Name};
pub use summary::{Purpose, Summary};

type Result<T, E = CertificateError> = std::result::Result<T, E>;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
