//! Snapshots from member to member. A state of gigabytes takes minutes, and for those minutes
//! heartbeats and appends must go on as if there were none: so it has a connection of its own, is
//! read and written on threads of its own a few chunks ahead, and is sent no faster than the
//! configured rate.
//!
//! ```text
//!   sender                                       receiver
//!      -- Hello (for a snapshot) ------------------>
//!      <- Answer -----------------------------------
//!      -- offer: transfer, announcement, estimate ->
//!      <- resume at chunk n | unwanted | busy ------     unwanted and busy end it
//!      -- chunk n, chunk n + 1, ... --------------->
//!      -- end: how many there were ---------------->
//!      <- done: delivered or not -------------------
//! ```
//!
//! Everything after the handshake is in the same frames as messages are, so every chunk has a
//! checksum. A connection may break anywhere: the sender opens another, offers the same transfer,
//! and hears from which chunk to go on. The receiver forgets a transfer that no connection has
//! continued for a while.
//!
//! The message that tells the receiver's core of the snapshot travels in the offer and is handed
//! over by the `IncomingSnapshot`, never before all of the state is there.

mod background;
mod receiver;
mod repair;
mod sender;
pub(super) mod state;
#[cfg(test)]
mod tests;
mod wire;

pub(super) use receiver::SnapshotReceiver;
pub(super) use repair::send_state;
pub use repair::{PeerState, StateError};
pub(super) use sender::SnapshotSender;
