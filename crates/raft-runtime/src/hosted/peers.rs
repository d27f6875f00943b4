//! Knows which hosts are alive. Their heartbeats stand in for those of all resting groups.
//!
//! A host is reachable while its notices arrive, and this host has a connection to it. A notice also tells
//! which disk the sender has, and whether it has started its groups again.

use std::collections::BTreeMap;

use quorate_raft::{Millis, NodeId};

use super::HostNumber;
use super::notices::Sender;

struct Peer {
    sender: Sender,
    heard_at: Millis,
}

/// The reachable hosts, by their IDs in the root group.
#[derive(Default)]
pub(super) struct Peers(BTreeMap<NodeId, Peer>);

/// What a notice has changed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Heard {
    Known,
    /// The sender is reachable now, perhaps in place of an earlier run.
    New {
        replaces: Option<HostNumber>,
    },
}

impl Peers {
    pub(super) fn number_of(&self, member: NodeId) -> Option<HostNumber> {
        self.0.get(&member).map(|peer| peer.sender.number)
    }

    pub(super) fn hear(&mut self, member: NodeId, sender: Sender, now: Millis) -> Heard {
        match self.0.insert(member, Peer { sender, heard_at: now }).map(|earlier| earlier.sender) {
            Some(earlier) if earlier == sender => Heard::Known,
            earlier => Heard::New { replaces: earlier.map(|earlier| earlier.number) },
        }
    }

    pub(super) fn forget(&mut self, member: NodeId) -> Option<HostNumber> {
        self.0.remove(&member).map(|peer| peer.sender.number)
    }

    /// This host has not listened for a while, so that silence proves nothing.
    pub(super) fn excuse_all(&mut self, now: Millis) {
        self.0.values_mut().for_each(|peer| peer.heard_at = now);
    }

    /// Forgets and returns the hosts that have been silent for this long.
    pub(super) fn take_silent(&mut self, now: Millis, ms: u64) -> Vec<HostNumber> {
        let silent = self.0.extract_if(.., |_, peer| now.since(peer.heard_at) >= ms);
        silent.map(|(_, peer)| peer.sender.number).collect()
    }
}
