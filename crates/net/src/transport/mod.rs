//! The connections between members, each opened by the sender. A member sends its messages to a peer
//! on two of them: those with entries and proposals, which can be large, and all others. So a
//! heartbeat never waits behind a large request. Messages may be lost or overtake each other, and the
//! layers above expect that, so a slow peer costs messages but never memory or time. Snapshots use
//! connections of their own (`snapshot`).
//!
//! Only the answers to appends travel the other way, on the connection of their requests. They then carry
//! TCP's acknowledgements, which would otherwise double the packets of a round.
//!
//! ```text
//!   sender  -- Hello ------> receiver      cluster, member, incarnation, version, purpose
//!           <- greetings ->                the founding that each belongs to (`history`)
//!           <- Answer ------               accepted, or refused with the reason
//!           -- frame frame ->              length, checksum, protobuf
//! ```
//!
//! A damaged, oversized or malformed frame ends the connection, and so does any other protocol. A peer
//! of a release before 0.5.0 is refused in both directions (`handshake`).
//!
//! A member that lost its data may have voted and forgotten it:
//!
//! - If it knows of the loss, which its incarnation shows, it is admitted. The core learns of the
//!   loss before any later message of the member arrives, and receives no earlier one after that.
//! - If it does not, it is refused. The configuration records the incarnation of every member;
//!   until it does, the peers remember the first one that connected.
//!
//! The members are those of the configuration in force. A new member that does not know them
//! requests the list (`roster`). A member that missed changes receives it (`known`). A restored
//! cluster keeps the members of its predecessor out (`restores`). A member that has moved is also
//! sought where it says that it is (`addresses`). Of several copies of a member's directory, only one is
//! admitted (`claims`).
//!
//! A state machine talks to its peers in bytes that this crate does not interpret. A [`Notice`] is
//! short, travels between the heartbeats, and may be lost. A [`Request`] has a connection of its own. Further
//! Raft groups can share all these connections (`hosted`).
//!
//! If a peer's URL is `https`, all of this runs over TLS. The certificate only permits a Hello, and
//! the Hello identifies the peer. With [`verifying_identity`](crate::tls::TlsServer::verifying_identity),
//! the certificate must also be valid for one of that peer's URLs. With
//! [`checking_hosts`](crate::tls::TlsServer::checking_hosts), it may fit the caller's address instead.

mod addresses;
mod claims;
mod codec;
mod config;
mod copies;
mod dial;
mod exchange;
mod frame;
mod greeter;
mod handshake;
mod history;
mod hosted;
mod inbound;
mod inbox;
mod inquiry;
mod known;
mod link;
mod newcomer;
mod notice;
mod off_runtime;
mod outbound;
mod outbox;
mod peer_status;
mod peer_transport;
mod peers;
mod probe;
mod queue;
mod request;
mod restores;
mod roster;
mod rosters;
mod senders;
mod snapshot;
#[cfg(test)]
mod tests;

pub use codec::{CodecError, for_each_part};
pub use config::{Links, PeerIdentity, PeerListener, TransportConfig};
pub use copies::CopiesRequest;
pub use history::{HistoryFormatError, HistoryHost, StoredHistory};
pub use hosted::{HostedInbox, HostedPeer};
pub use inbox::Inbox;
pub use inquiry::{ASKING_ROUND_MS_MAX, Answers, Inquiry};
pub use newcomer::{Caller, answer_during, is_outgrown, wait_for_caller};
pub use notice::{Notice, NoticeKind};
pub use outbox::{AskedState, Transport};
pub use peer_status::PeerStatus;
pub use peer_transport::PeerTransport;
pub use probe::identify;
pub use queue::entry_bytes;
pub use request::{Answering, Request, RequestKind};
pub use restores::RESTORED_VERSION;
pub use roster::{Roster, RosterError, ask_roster};
pub use rosters::Tie;
pub use snapshot::state::{
    Admission, Delivery, IncomingSnapshot, OutgoingSnapshot, SnapshotFailed, SnapshotOffer, Urgency,
};
pub use snapshot::{PeerState, StateError};
