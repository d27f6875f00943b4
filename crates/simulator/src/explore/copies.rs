//! Rolls disks back, to check `quorate_raft::doubt`.
//!
//! A doubtful member does nothing but ask, so a question and its answer are one step. That step also
//! drops the original's messages to the peer, as the handshake of a real host does.

use quorate_raft::{Configuration, EntryId, Node, NodeId, Term};

use super::disk::Disk;

/// A member's past with copies.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Copies {
    /// An earlier state of its disk, from which it may start once.
    pub(crate) image: Option<Disk>,
    /// Set until it remembers its promises. It survives a crash.
    pub(crate) is_doubtful: bool,
}

/// What a member tells a doubtful peer.
#[derive(Debug, Hash)]
pub(crate) struct Answer {
    pub(crate) from: NodeId,
    pub(crate) term: Term,
    pub(crate) last: EntryId,
    pub(crate) members: Configuration,
    may_have_original: bool,
}

impl Answer {
    pub(crate) fn of(node: &Node) -> Self {
        Self {
            from: node.id(),
            term: node.term(),
            last: node.status().last,
            members: node.possible_members(),
            may_have_original: node.may_have_original(),
        }
    }

    pub(crate) fn give_to(&self, node: &mut Node) {
        let take = if self.may_have_original { Node::reach_member } else { Node::hear_member };
        take(node, self.from, self.term, self.last, &self.members);
    }
}
