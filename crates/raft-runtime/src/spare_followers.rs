//! Sends several rounds at once to the followers that the quorum does not need.
//!
//! A round costs each follower two wakes, a sync and an answer, however few commands it has. But a leader
//! of three members commits with its faster follower. So while many callers wait, the other follower gets
//! its entries only every 2 ms, and syncs them together. If the faster one stalls, those entries commit the
//! round that much later. The spare follower is then ahead, and the two change their roles.
//!
//! To Raft, this is a network that delays messages. It keeps their order.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

use quorate_net::transport::entry_bytes;
use quorate_raft::{
    Configuration, Envelope, LogIndex, Message, Node, NodeId, PeerProgress, ProgressState,
};

use super::commit_notices::is_awaited_by;

/// With fewer commands in progress, a round is too short to hide the wait for a stalled follower.
const COMMANDS_MIN: usize = 32;
/// The next round after this time takes the held entries along. Without one, they wait twice as long.
const HOLD: Duration = Duration::from_millis(2);
/// Larger writes would save nothing.
const HELD_BYTES_MAX: usize = 128 << 10;
/// A follower whose own callers have waited for the leader will probably have more soon.
const CALLERS_STAY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct SpareFollowers {
    followers: BTreeMap<NodeId, Follower>,
    steps: u64,
    /// When the first held message is due.
    due: Option<Instant>,
}

#[derive(Default)]
struct Follower {
    /// Whether this member leads, and sends it entries without waiting for answers.
    is_steady: bool,
    matched: LogIndex,
    matched_in_step: u64,
    held: Vec<Envelope>,
    held_bytes: usize,
    /// When the first message in `held` was made.
    held_since: Option<Instant>,
    has_callers_until: Option<Instant>,
}

impl SpareFollowers {
    /// The followers that are spare while this many commands are in progress. Call it in each step.
    pub(super) fn choose(&mut self, node: &Node, commands: usize) -> Vec<NodeId> {
        self.note_progress(node.progress());
        let configuration = node.configuration();
        let is_plain = !configuration.is_joint() && configuration.is_voter(node.id());
        if commands < COMMANDS_MIN || !is_plain {
            return Vec::new();
        }
        self.beyond_quorum(configuration)
    }

    fn note_progress(&mut self, peers: impl Iterator<Item = PeerProgress>) {
        self.steps += 1;
        self.followers.values_mut().for_each(|follower| follower.is_steady = false);
        for PeerProgress { id, state, matched } in peers {
            let follower = self.followers.entry(id).or_default();
            follower.is_steady = state == ProgressState::Replicate;
            if mem::replace(&mut follower.matched, matched) != matched {
                follower.matched_in_step = self.steps;
            }
        }
    }

    /// After a pause, all followers have everything. The one whose answer came first is the fastest.
    fn beyond_quorum(&self, configuration: &Configuration) -> Vec<NodeId> {
        let mut steady = Vec::from_iter(self.followers.iter().filter(|(_, it)| it.is_steady));
        steady.sort_by_key(|&(&id, follower)| {
            (!configuration.is_voter(id), Reverse(follower.matched), follower.matched_in_step)
        });
        steady.iter().skip(configuration.voters.len() / 2).map(|&(&id, _)| id).collect()
    }

    /// Returns the messages to send now, including the held messages that are due.
    pub(super) fn filter(
        &mut self,
        messages: Vec<Envelope>,
        spare: &[NodeId],
        now: Instant,
    ) -> Vec<Envelope> {
        for envelope in messages.iter().filter(|envelope| shows_callers(envelope)) {
            let follower = self.followers.entry(envelope.to).or_default();
            follower.has_callers_until = Some(now + CALLERS_STAY);
        }
        if spare.is_empty() && self.due().is_none() {
            return messages;
        }
        let mut sent = Vec::with_capacity(messages.len());
        for envelope in messages {
            let follower = self.followers.entry(envelope.to).or_default();
            let may_wait = spare.contains(&envelope.to)
                && matches!(envelope.message, Message::AppendRequest { .. })
                && follower.has_callers_until.is_none_or(|until| until <= now);
            if !may_wait {
                follower.release(&mut sent);
                sent.push(envelope);
                continue;
            }
            follower.held_bytes += entry_bytes(&envelope);
            follower.held.push(envelope);
            let since = *follower.held_since.get_or_insert(now);
            if now >= since + HOLD || follower.held_bytes >= HELD_BYTES_MAX {
                follower.release(&mut sent);
            }
        }
        for follower in
            self.followers.values_mut().filter(|it| it.due().is_some_and(|due| due <= now))
        {
            follower.release(&mut sent);
        }
        self.due = self.followers.values().filter_map(Follower::due).min();
        sent
    }

    /// When to call `filter` again.
    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Forgets the peers that are no members, unless messages wait for them.
    pub(super) fn keep(&mut self, is_member: impl Fn(&NodeId) -> bool) {
        self.followers.retain(|id, follower| is_member(id) || !follower.held.is_empty());
    }
}

impl Follower {
    fn due(&self) -> Option<Instant> {
        self.held_since.map(|since| since + 2 * HOLD)
    }

    fn release(&mut self, sent: &mut Vec<Envelope>) {
        sent.append(&mut self.held);
        (self.held_bytes, self.held_since) = (0, None);
    }
}

/// Whether a command or a read of the receiver waits for this message.
fn shows_callers(envelope: &Envelope) -> bool {
    match &envelope.message {
        Message::AppendRequest { entries, .. } => {
            entries.iter().any(|entry| is_awaited_by(envelope.to, entry))
        }
        Message::ReadResponse { .. } => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Entry, EntryId, GroupId, Payload, ReadId, RequestId, Term};

    use super::*;

    const LEADER: NodeId = NodeId(1);
    const SPARE: NodeId = NodeId(2);

    fn envelope(message: Message) -> Envelope {
        Envelope { group: GroupId(0), from: LEADER, to: SPARE, term: Term(1), message }
    }

    fn write(index: u64, member: NodeId, bytes: usize) -> Envelope {
        let request = RequestId { member, boot: 1, sequence: index };
        let payload = Payload::Command { request, data: vec![0; bytes].into() };
        let entries = vec![Entry { id: EntryId::new(1, index), payload }];
        let (previous, commit) = (EntryId::new(1, index - 1), LogIndex(index - 1));
        envelope(Message::AppendRequest { sequence: index, previous, entries, commit })
    }

    fn round(index: u64) -> Envelope {
        write(index, LEADER, 1)
    }

    #[test]
    fn held_rounds_leave_with_a_later_one_or_by_their_timer() {
        let (mut followers, now) = (SpareFollowers::default(), Instant::now());
        assert_eq!(followers.filter(vec![round(1), round(2)], &[SPARE], now), []);
        assert_eq!(followers.filter(vec![round(3)], &[SPARE], now + HOLD), [1, 2, 3].map(round));
        assert_eq!(followers.filter(vec![round(4)], &[SPARE], now + HOLD), []);
        assert_eq!(followers.due(), Some(now + 3 * HOLD));
        assert_eq!(followers.filter(Vec::new(), &[], now + 3 * HOLD), [round(4)]);
        assert_eq!(followers.due(), None);
    }

    #[test]
    fn a_follower_that_is_needed_or_has_callers_gets_everything_at_once() {
        let read = envelope(Message::ReadResponse { read: ReadId(1), index: Some(LogIndex(1)) });
        for (later, spare) in [
            (vec![round(2)], &[][..]),
            (vec![write(2, SPARE, 1), round(3)], &[SPARE]),
            (vec![read, round(2)], &[SPARE]),
            (vec![write(2, LEADER, HELD_BYTES_MAX)], &[SPARE]),
            (vec![envelope(Message::TimeoutNow)], &[SPARE]),
        ] {
            let (mut followers, now) = (SpareFollowers::default(), Instant::now());
            assert_eq!(followers.filter(vec![round(1)], &[SPARE], now), []);
            let all = [&[round(1)], &later[..]].concat();
            assert_eq!(followers.filter(later, spare, now), all);
        }
    }

    #[test]
    fn the_callers_of_a_follower_count_from_before_it_is_spare() {
        let (mut followers, now) = (SpareFollowers::default(), Instant::now());
        assert_eq!(followers.filter(vec![write(1, SPARE, 1)], &[], now).len(), 1);
        assert_eq!(followers.filter(vec![round(2)], &[SPARE], now), [round(2)]);
        assert_eq!(followers.filter(vec![round(3)], &[SPARE], now + CALLERS_STAY), []);
    }

    fn progress(matched: &[Option<u64>]) -> impl Iterator<Item = PeerProgress> {
        (2..).zip(matched).map(|(id, matched)| PeerProgress {
            id: NodeId(id),
            state: matched.map_or(ProgressState::Probe, |_| ProgressState::Replicate),
            matched: LogIndex(matched.unwrap_or(9)),
        })
    }

    /// Each step has the followers' last entries, or `None` for a follower that is probed.
    fn spare_after(voters: u64, steps: &[&[Option<u64>]]) -> Vec<u64> {
        let mut followers = SpareFollowers::default();
        steps.iter().for_each(|matched| followers.note_progress(progress(matched)));
        let configuration = Configuration::of_voters((1..=voters).map(NodeId));
        followers.beyond_quorum(&configuration).iter().map(|id| id.0).collect()
    }

    #[test]
    fn the_most_advanced_voters_that_complete_a_quorum_are_never_spare() {
        assert_eq!(spare_after(3, &[&[Some(4), Some(5)]]), [2]);
        assert_eq!(spare_after(3, &[&[None, Some(5)]]), [0; 0]);
        assert_eq!(spare_after(2, &[&[Some(4), Some(5)]]), [3]);
        assert_eq!(spare_after(4, &[&[Some(6), Some(4), Some(5)]]), [3]);
        assert_eq!(spare_after(5, &[&[Some(6), Some(4), Some(5), Some(7)]]), [4, 3]);
    }

    #[test]
    fn of_two_followers_that_have_everything_the_slower_is_spare() {
        assert_eq!(spare_after(3, &[&[Some(4), Some(5)], &[Some(5), Some(5)]]), [2]);
        assert_eq!(spare_after(3, &[&[Some(5), Some(4)], &[Some(5), Some(5)]]), [3]);
    }
}
