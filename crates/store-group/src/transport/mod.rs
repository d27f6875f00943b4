//! What the key-value store says to its peers: messages about leases, and questions for checksums and
//! the console. [`quorate_net::transport`] has the connections.

mod checksums;
mod console;
mod lease;
mod questions;
#[cfg(test)]
mod tests;

pub use checksums::{
    ChecksumQuestion, ChecksumRequest, ChecksumRequests, Checksums, StateDigestRequest,
};
pub use console::ConsoleRequest;
pub use questions::Questions;
pub use quorate_net::transport::Transport;
