//! The connections between members, from [`quorate_net::transport`], and what the key-value store
//! says on them: messages about leases, and questions for checksums and the console.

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
pub use quorate_kv::{LeaseAnswer, LeaseMessage, LeaseRefusal, LeaseRequest};
pub use quorate_net::transport::{
    Admission, Caller, Delivery, Inbox, Links, PeerIdentity, PeerListener, PeerStatus,
    PeerTransport, RESTORED_VERSION, Roster, RosterError, SnapshotOffer, Transport,
    TransportConfig, answer_during, wait_for_caller,
};
