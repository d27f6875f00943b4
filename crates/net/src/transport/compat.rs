//! Released functions that the main path does not use.

use std::sync::{Arc, Mutex};

use quorate_raft::NodeId;

use super::addresses::Addresses;
use super::config::{Links, PeerIdentity, TransportConfig};
use super::dial::Dialer;
use super::snapshot::{PeerState, StateError};
use crate::url::Url;

impl PeerState {
    /// Asks the peer at one of these addresses for an offer.
    ///
    /// # Errors
    /// The peer is down, refuses this member, is too busy, or runs a version
    /// without repairs.
    #[deprecated(note = "use `Transport::ask_state`")]
    #[doc(hidden)]
    pub async fn ask(
        config: &TransportConfig,
        links: &Links,
        identity: PeerIdentity,
        (peer, addresses): (NodeId, &[Url]),
    ) -> Result<Self, StateError> {
        let addresses = Arc::new(Mutex::new(Addresses::new(addresses.to_vec())));
        let (config, links) = (config.clone(), links.clone());
        let dialer = Dialer {
            config,
            links,
            identity,
            peer,
            addresses,
            standing: Arc::default(),
            history: None,
        };
        Self::ask_with(dialer).await
    }
}
