//! What a member knows of the peers that connect to it: which it admits, and with which directory.
//!
//! Say that B has voted with the directory b1, and then loses it. If B returns with b2 and takes that
//! for its first directory, it could vote again, so it is refused. If b2 knows of the loss, it replaces
//! b1, and has no vote until it has caught up. From then on b1 is refused, in case that disk returns.

use std::collections::BTreeMap;

use quorate_raft::{Configuration, NodeId};
use tokio::task::AbortHandle;

use super::config::PeerIdentity;
use super::handshake::{Hello, Purpose, Refusal};
use super::restores::is_restored;
use crate::description::Description;
use crate::identity::Incarnation;
use crate::url::Url;

#[derive(Default)]
pub(super) struct Senders {
    /// The members to admit.
    pub(super) admitted: Configuration,
    /// The latest configuration, for members that request it.
    pub(super) latest: Configuration,
    /// The version of the configuration in the log.
    pub(super) logged: u64,
    /// The incarnation with which each peer connected last, since this process started.
    pub(super) incarnations: BTreeMap<NodeId, Incarnation>,
    /// The process with which each peer connected last.
    processes: BTreeMap<NodeId, u64>,
    /// The connections of each peer. A new one replaces the old one for the same purpose, which the
    /// peer has given up.
    pub(super) connected: BTreeMap<(NodeId, Purpose), AbortHandle>,
    /// The last refusal of each sender.
    pub(super) reported: BTreeMap<NodeId, Refusal>,
}

impl Senders {
    /// The incarnation that a sender must have, if known: the recorded one, unless the sender has
    /// connected since as a member that lost its data.
    pub(super) fn expected(&self, sender: NodeId) -> Option<Incarnation> {
        let seen = self.incarnations.get(&sender).copied();
        let recorded = self.admitted.members.get(&sender).map(|member| member.incarnation);
        let recorded = recorded.filter(|&recorded| recorded != 0).map(Incarnation);
        let is_news = |seen: &Incarnation| {
            seen.is_quarantined(sender, &self.admitted)
                && !recorded.is_some_and(|it| seen.is_replaced_by(it))
        };
        seen.filter(is_news).or(recorded).or(seen)
    }

    /// Refuses another directory than the expected one, unless it knows that it replaces that.
    pub(super) fn check_incarnation(&self, hello: &Hello) -> Result<(), Refusal> {
        let incarnation = hello.incarnation;
        if let Some(expected) = self.expected(hello.sender)
            && expected != incarnation
            && (!incarnation.is_reborn() || incarnation.is_replaced_by(expected))
        {
            return Err(Refusal::OtherIncarnation { theirs: expected.0 });
        }
        Ok(())
    }

    /// The sender's URLs, if this cluster was restored and the sender may belong to the old one: it
    /// has a history, and an unknown directory that could be admitted.
    pub(super) fn urls_to_check(&self, hello: &Hello) -> Option<Vec<Url>> {
        let is_new = self.expected(hello.sender).is_none_or(|expected| {
            hello.incarnation.is_reborn() && !expected.is_same_directory(hello.incarnation)
        });
        let is_doubtful = is_restored(self.latest.version) && hello.configuration != 0 && is_new;
        let member = self.admitted.members.get(&hello.sender).filter(|_| is_doubtful)?;
        Some(Description::of(member).peer_urls)
    }

    /// The process of this peer that is admitted.
    pub(super) fn process(&self, peer: NodeId) -> Option<u64> {
        self.processes.get(&peer).copied()
    }

    /// The same, if it is connected.
    pub(super) fn connected_process(&self, peer: NodeId) -> Option<u64> {
        let task = self.connected.get(&(peer, Purpose::Messages))?;
        self.process(peer).filter(|_| !task.is_finished())
    }

    /// Hears only this process of the peer from now on.
    pub(super) fn admit_process(&mut self, peer: NodeId, process: Option<u64>) {
        if self.processes.remove(&peer) != process {
            self.disconnect(peer);
        }
        self.processes.extend(process.map(|process| (peer, process)));
    }

    /// Ends the connections of this peer.
    pub(super) fn disconnect(&mut self, peer: NodeId) {
        for purpose in [Purpose::Messages, Purpose::LargeMessages, Purpose::Appends] {
            if let Some(connected) = self.connected.remove(&(peer, purpose)) {
                connected.abort();
            }
        }
    }

    /// Whether only a minority of the voters is quarantined if this sender is, too.
    pub(super) fn can_quarantine(&self, own: PeerIdentity, sender: NodeId) -> bool {
        let voters = self.admitted.voters.union(&self.admitted.outgoing);
        let others: Vec<_> = voters.copied().filter(|&voter| voter != own.member).collect();
        let is_lost =
            |&&id: &&NodeId| id != sender && self.expected(id).is_some_and(Incarnation::is_reborn);
        let lost = others.iter().filter(is_lost).count()
            + usize::from(own.incarnation.is_quarantined(own.member, &self.admitted));
        !self.admitted.is_voter(sender) || lost < others.len() / 2
    }
}
