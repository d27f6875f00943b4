//! Sends frames through a third node while the link between two nodes is broken.
//!
//! Raft copes with one broken link, but calls do not: both its ends would be cut off from the
//! ranges that the other leads. Frames also keep taking the direct way, which shows when it works
//! again. The receiver recognises the second copy by its position.

use quorate_range_placement::NodeNumber;

use crate::peer::HEARTBEAT_MS;

/// The way to one peer.
#[derive(Default)]
pub(crate) struct Detour {
    heard_directly_at: u64,
    /// Whether no frame of the peer has arrived directly for a while.
    pub(crate) is_wanted: bool,
    /// Whether its frames have arrived through a relay since then.
    pub(crate) is_in_use: bool,
    via: Option<NodeNumber>,
    search_due: u64,
}

impl Detour {
    /// A frame of the peer arrived, directly or through this node.
    pub(crate) fn heard(&mut self, now: u64, via: Option<NodeNumber>) {
        match via {
            Some(_) => self.via = via,
            None => (self.heard_directly_at, self.is_wanted) = (now, false),
        }
        self.is_in_use = self.is_wanted;
    }

    /// `listening_since` is the end of this node's last stall.
    pub(crate) fn watch(&mut self, now: u64, listening_since: u64, patience_ms: u64) {
        self.is_wanted |=
            now.saturating_sub(self.heard_directly_at.max(listening_since)) >= patience_ms;
    }

    /// The relay for a peer that answers. It stays the same, so that frames keep their order.
    pub(crate) fn keep(&mut self, relays: &[NodeNumber]) -> Option<NodeNumber> {
        self.via = self.via.filter(|via| relays.contains(via)).or(relays.first().copied());
        self.via
    }

    /// The relay for a silent peer. It is probably down, so only a few frames try, each another way.
    pub(crate) fn search(&mut self, now: u64, relays: &[NodeNumber]) -> Option<NodeNumber> {
        if now < self.search_due {
            return None;
        }
        self.search_due = now + HEARTBEAT_MS;
        self.via = relays.iter().find(|&&relay| Some(relay) > self.via).or(relays.first()).copied();
        self.via
    }
}
