//! A voter that lost its disk and returns with its old ID.
//!
//! Raft relies on what voters remember: their term, their vote, and the entries that they
//! acknowledged. A voter that forgot could elect a second leader in a term, or a leader that lacks
//! committed entries. But it can still receive data and serve reads, as long as no quorum relies on
//! its memory. Until it is reinstated or replaced it is *quarantined*, under two rules. They assume
//! that only a minority of voters is quarantined at a time.
//!
//! # 1. It takes no part in elections
//!
//! It neither campaigns nor votes, and ignores a leader's request to campaign
//! ([`Config::quarantined`](crate::Config::quarantined)). So all its votes date from before the
//! loss, and elections are decided by voters that remember their acknowledgements and votes.
//!
//! # 2. Its answers count once every other voter has answered after the loss
//!
//! An acknowledgement promises two things: that the follower has an entry, and that it has not helped
//! to elect the leader of a later term. A member that lost its disk can only promise the first:
//!
//! ```text
//!   n1 leads term 1. n2 campaigns in term 2, n3 votes for it, and n2 wins. n1 does not know yet.
//!   n3 loses its disk, and with it term 2. n1 sends it an entry of term 1, which n3 acknowledges.
//!   If that counted, n1 and n3 would commit an entry that n2, the leader of term 2, never had.
//! ```
//!
//! For the same reason such a member must not confirm n1's reads. But the danger ends. Suppose that n3
//! lost its disk, and since then every other voter has answered a heartbeat of the leader of term T.
//! Then no leader of a later term was elected with n3's earlier vote:
//!
//! - A candidate of a later term had that term on its disk before it asked n3 for its vote. It has
//!   answered in term T since, so in between it lost its own disk too. (It is not the leader of T,
//!   whose term would be the later one.)
//! - The leader of T was informed of that loss before the candidate's answer, and since then every
//!   voter has answered again. If the candidate had won, at least one of its votes came from a
//!   voter that never lost its disk, since only a minority did. It would have answered in the later
//!   term, not in T.
//!
//! So every relevant leader of a later term was elected by voters that remember. Each such majority
//! shares a voter that remembers both with each majority that acknowledged an entry of term T, even if
//! quarantined members belong to the latter. The usual proof then applies (paper, section 5.4.3), and
//! so it does for reads. If some voter does not answer, the quarantined member still receives
//! everything, but counts as if it were down.
//!
//! With [`Replication::OnHeartbeat`](crate::Replication::OnHeartbeat), heartbeat messages are sent only
//! for reads, so a quarantined member may never count there.
//!
//! # Reinstatement
//!
//! Once its answers count ([`Node::may_reinstate`]), the leader of T appends an entry that names the
//! member's new disk. With that entry in its log, the member keeps every promise of its old disk:
//!
//! - Its log is more up to date than every entry that it acknowledged, since no later leader existed.
//! - It cannot vote twice up to term T: every candidate of T has a log that ends before T.
//! - Its forgotten votes of later terms went to candidates that lost their disks without winning.
//!
//! So it votes and campaigns again ([`Node::reinstate`]), even if the entry is never committed.
//!
//! # The host's duties
//!
//! A host detects the loss, because each disk of a member has its own incarnation number.
//!
//! - Call [`Node::peer_reborn`] for a quarantined peer before delivering any message that the peer sent
//!   after its loss, and again after each restart of the receiver.
//! - After that call, deliver no message that the peer sent before its loss.
//! - Deliver no message to a quarantined member that was sent to it before its loss.
//!
//! # The commit index
//!
//! A leader that does not know of the loss yet still believes that the follower has its old log. Its
//! heartbeats may report entries as committed that the new log lacks or holds differently. So a
//! quarantined member learns the commit index only from AppendRequests and snapshots, which name the
//! entries that they commit. Such a request may be lost, so the leader repeats it, usually without
//! entries, with every heartbeat.

use crate::leader::Leader;
use crate::message::Message;
use crate::node::{Node, RoleState};
use crate::types::NodeId;

impl Node {
    /// Reports that this peer lost its disk and has returned with its old ID, quarantined. The
    /// [module](self) describes when a host must call this. The leader forgets what the peer had;
    /// committed entries stay committed.
    pub fn peer_reborn(&mut self, peer: NodeId) {
        if peer == self.config.id || self.fault.is_some() {
            return;
        }
        self.reborn.insert(peer);
        let (last, now) = (self.log.last(), self.now);
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.reborn_before = leader.heartbeat_sequence;
        leader.transfer.take_if(|transfer| transfer.to == peer);
        if let Some(progress) = leader.progress.get_mut(&peer) {
            progress.forget(last, now);
        }
    }

    /// Whether this member takes no part in elections because it lost its disk.
    pub fn is_quarantined(&self) -> bool {
        self.config.quarantined
    }

    /// Whether this member leads, and may now append the entry that reinstates a member. The loss
    /// must have been reported with [`peer_reborn`](Self::peer_reborn).
    pub fn may_reinstate(&self, member: NodeId) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        member == self.config.id
            || (self.has_heard_all_since_rebirth(leader) && self.has_caught_up(member))
    }

    /// Ends the quarantine of this member or of a peer. The log or its snapshot must contain the
    /// entry that reinstates that member's current disk; see the [module](self).
    pub fn reinstate(&mut self, member: NodeId) {
        self.reborn.remove(&member);
        self.config.quarantined &= member != self.config.id;
    }

    /// Whether a quarantined member must ignore this message.
    pub(crate) fn abstains_from(&self, message: &Message) -> bool {
        let of_election = matches!(
            message,
            Message::PreVoteRequest { .. } | Message::VoteRequest { .. } | Message::TimeoutNow
        );
        self.config.quarantined && of_election
    }

    /// Whether this peer's answers count towards a quorum.
    pub(crate) fn counts(&self, leader: &Leader, peer: NodeId) -> bool {
        !self.reborn.contains(&peer) || self.has_heard_all_since_rebirth(leader)
    }

    fn has_heard_all_since_rebirth(&self, leader: &Leader) -> bool {
        let configuration = self.log.configuration();
        let mut voters = configuration.voters.union(&configuration.outgoing);
        voters.all(|voter| {
            let progress = leader.progress.get(voter);
            *voter == self.config.id
                || progress.is_some_and(|p| p.heartbeat_answered > leader.reborn_before)
        })
    }

    /// Another voter's answer may make those of a quarantined member count.
    pub(crate) fn count_reborn(&mut self) {
        if !self.reborn.is_empty() {
            self.advance_commit();
        }
    }
}
