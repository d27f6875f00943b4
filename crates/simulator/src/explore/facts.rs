//! Computes the facts about a member that the invariants need, once for each of its states.

use quorate_raft::{Configuration, Entry, NodeId, ProgressState, Role};

use super::clients::{Reads, Requests, requests_in};
use super::disk::count;
use super::member::{Member, place, small};
use super::options::MEMBERS_MAX;
use crate::checkers::fingerprint;

/// A set of members, with bit n for the member at place n.
pub(crate) type Members = u8;

/// A hash of an entry and all entries before it.
pub(crate) type Prefix = u64;

/// The facts about one state of a member.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    pub(crate) place: usize,
    pub(crate) term: u8,
    /// The earliest term to which it can still return.
    pub(crate) term_min: u8,
    pub(crate) role: Role,
    pub(crate) knows_leader: bool,
    /// The last entry of the snapshot that its log starts from.
    pub(crate) compacted: usize,
    pub(crate) applied: usize,
    pub(crate) commit: usize,
    /// Term and prefix of each entry of its log.
    pub(crate) log: Vec<(u8, Prefix)>,
    /// The number of entries, from the first, that are also on its disk.
    pub(crate) durable: usize,
    pub(crate) voters: Members,
    pub(crate) outgoing: Members,
    /// On a leader, by place: the last entry that a follower has acknowledged.
    pub(crate) matched: [usize; MEMBERS_MAX],
    /// On a leader: the followers to which a snapshot is under way.
    pub(crate) receivers: Members,
    /// The requests in its snapshot and its log.
    pub(crate) requests: Requests,
    pub(crate) committed_requests: Requests,
    /// The reads that wait at it.
    pub(crate) reads: Reads,
    pub(crate) writes: bool,
    pub(crate) installs: bool,
    pub(crate) crashes_left: u8,
    /// Whether its disk may lack entries that it has acknowledged.
    pub(crate) is_doubtful: bool,
}

fn prefixes(entries: &[Entry]) -> Vec<(u8, Prefix)> {
    let mut prefix: Prefix = 0;
    let chained = entries.iter().map(|entry| {
        prefix = fingerprint(&(prefix, entry));
        (small(entry.id.term), prefix)
    });
    chained.collect()
}

fn members<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> Members {
    ids.into_iter().fold(0, |set, id| set | 1 << place(*id))
}

impl Facts {
    pub(crate) fn of(member: &Member) -> Self {
        let status = member.node.status();
        let log = prefixes(&member.log);
        let disk = prefixes(&member.disk.entries);
        let durable = log.iter().zip(&disk).take_while(|(ours, durable)| ours == durable).count();
        let Configuration { voters, outgoing, .. } = member.node.configuration();
        let durable_term = member.disk.hard_state.term;
        let term_min = if member.crashes_left == 0 { status.role.term } else { durable_term };
        let image = member.copies.image.as_ref();
        let term_min = image.map_or(term_min, |image| image.hard_state.term);
        let (mut matched, mut receivers) = ([0; MEMBERS_MAX], 0);
        for peer in member.node.progress() {
            matched[place(peer.id)] = count(peer.matched);
            receivers |= Members::from(peer.state == ProgressState::Snapshot) << place(peer.id);
        }
        Self {
            place: place(status.id),
            term: small(status.role.term),
            term_min: small(term_min),
            role: status.role.role,
            knows_leader: status.role.leader.is_some(),
            compacted: count(status.compacted.index),
            applied: count(member.machine.applied),
            commit: count(status.commit),
            log,
            durable,
            voters: members(voters),
            outgoing: members(outgoing),
            matched,
            receivers,
            requests: requests_in(&member.log),
            committed_requests: requests_in(member.log.iter().take(count(status.commit))),
            reads: member.clients.reads,
            writes: !member.writes.is_empty(),
            installs: !member.machine.installs.is_empty(),
            crashes_left: member.crashes_left,
            is_doubtful: member.copies.is_doubtful,
        }
    }

    /// The prefix of its log with `count` entries.
    pub(crate) fn prefix(&self, count: usize) -> Option<Prefix> {
        Some(self.log.get(count.checked_sub(1)?)?.1)
    }

    /// Whether these members are a quorum of its configuration.
    pub(crate) fn is_quorum(&self, set: Members) -> bool {
        let majority = |of: Members| of == 0 || 2 * (of & set).count_ones() > of.count_ones();
        self.voters != 0 && majority(self.voters) && majority(self.outgoing)
    }
}
