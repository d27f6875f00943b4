//! Claims on the wire: one in each handshake, and a further one whenever the mark changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use quorate_net::mark::{OwnMark, decode_claim, encode_claim};
use quorate_raft_founding::mark::{Claim, Epoch};
use serde::{Deserialize, Serialize};

use crate::address::Address;
use crate::founding::Profile;
use crate::shared::Shared;

/// The first byte of a frame with a claim. The core's frames begin with their version instead.
const CLAIM_FRAME: u8 = 0xff;
/// Addresses that one handshake passes on.
pub(crate) const MOVED_MAX: usize = 64;

/// Follows both messages of a handshake.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Postscript {
    claim: Vec<u8>,
    /// New addresses of other nodes, which the roster lacks.
    pub(crate) moved: Vec<Address>,
    /// Only in an answer.
    pub(crate) rejection: Option<Rejection>,
}

/// Why two processes of one cluster exchange nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("the two nodes have different histories (docs/runbooks/sql-copies.md)")]
    Fork,
    #[error("the process runs on a copy of a directory whose original still runs")]
    Duplicate,
    /// With the epoch of that copy.
    #[error("a later copy of the directory has run")]
    Outdated(u64),
    #[error("one node knows a later copy of the other's directory, and may belong to a clone")]
    OtherCopy,
    #[error("one of the two nodes cannot admit the other yet")]
    Later,
}

impl Postscript {
    pub(crate) fn claim(&self) -> Option<Claim> {
        decode_claim(&self.claim)
    }
}

impl Shared {
    /// The profile, with the claim for the node of this incarnation.
    pub(crate) fn profile_for(&self, peer: u64) -> Profile {
        let mut profile = self.profile();
        let state = self.state();
        profile.postscript.moved = state.moved.values().take(MOVED_MAX).cloned().collect();
        if state.copies.owner == profile.incarnation {
            profile.postscript.claim = encode_claim(&state.copies.mark.claim(peer));
        }
        profile
    }
}

/// The claims on a link.
pub(crate) struct Claims {
    mark: Arc<OwnMark>,
    /// The peer's incarnation, and the epoch of its directory.
    peer: u64,
    pub(crate) epoch: Epoch,
    /// The changes of the mark that the peer knows.
    shown: AtomicU64,
}

impl Claims {
    /// `None` if the peer has made no claim in its handshake.
    pub(crate) fn with(mark: Arc<OwnMark>, other: &Profile) -> Option<Self> {
        let epoch = other.postscript.claim()?.epoch;
        // The mark may have changed during the handshake, so the first frame is a claim.
        Some(Self { mark, peer: other.incarnation, epoch, shown: AtomicU64::new(u64::MAX) })
    }

    /// Whether a later handshake has admitted another copy of the peer's directory.
    pub(crate) fn is_replaced(&self) -> bool {
        self.mark.read(|mark| mark.epoch_of(self.peer)) != self.epoch
    }

    /// The frame that must precede any further one.
    pub(crate) fn take_due(&self) -> Option<Vec<u8>> {
        let changes = self.mark.changes();
        (self.shown.swap(changes, Relaxed) != changes)
            .then(|| [vec![CLAIM_FRAME], encode_claim(&self.mark.claim(self.peer))].concat())
    }

    /// Whether the link may stay after this frame; `None` if the frame is for the core.
    pub(crate) fn judge(&self, frame: &[u8]) -> Option<bool> {
        let claim = decode_claim(frame.strip_prefix(&[CLAIM_FRAME])?);
        Some(claim.is_some_and(|claim| {
            claim.epoch == self.epoch && self.mark.judge(|own| own.renew(self.peer, &claim)).is_ok()
        }))
    }
}

#[cfg(test)]
impl Claims {
    /// Those of the two ends of a link between new nodes.
    pub(crate) fn pair(directory: &std::path::Path) -> [Self; 2] {
        let marks = [1, 2].map(|owner| {
            let directory = &directory.join(owner.to_string());
            std::fs::create_dir(directory).unwrap();
            let opening = quorate_net::mark::Opening {
                directory,
                owner,
                address: "",
                doubting: quorate_raft_founding::mark::Doubting::OnEvidence,
                term: quorate_raft::Term(0),
            };
            OwnMark::open(opening).unwrap()
        });
        [(0, 1), (1, 0)].map(|(own, other): (usize, usize)| Self {
            mark: Arc::clone(&marks[own]),
            peer: other as u64 + 1,
            epoch: marks[other].claim(own as u64 + 1).epoch,
            shown: AtomicU64::new(u64::MAX),
        })
    }
}
