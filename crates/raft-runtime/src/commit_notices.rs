//! Saves the messages that only announce a commit, while writes follow each other closely.
//!
//! Such a *notice* wakes a follower, and its answer wakes the leader, just when the leader answers its
//! client. The next entries would carry the same index. So the leader holds a notice for a moment if
//! entries followed the previous notice soon, and no request at that follower waits for it.
//!
//! To Raft, this is a network that delays or loses a message. It keeps the order of messages.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_raft::{Entry, Envelope, LogIndex, Message, NodeId, Payload};

/// How long a notice waits for the next entries. The timer may add a millisecond. Watchers at a
/// follower get the last write of a series that much later.
const HOLD_DEFAULT: Duration = Duration::from_millis(1);

/// Holds at most one notice for each follower.
pub(super) struct CommitNotices {
    hold_max: Duration,
    followers: BTreeMap<NodeId, Follower>,
    /// When the first held notice is due.
    due: Option<Instant>,
}

#[derive(Default)]
struct Follower {
    /// The highest commit index that was sent to it.
    told: LogIndex,
    /// It needs to learn of this commit index at once.
    awaited: LogIndex,
    /// How long the first notice since the last entries may wait.
    hold_ends: Option<Instant>,
    /// Whether holding the notice before the last entries saved it, or would have.
    is_in_series: bool,
    held: Option<Envelope>,
}

impl Default for CommitNotices {
    fn default() -> Self {
        Self::holding(HOLD_DEFAULT)
    }
}

impl CommitNotices {
    pub(super) fn holding(hold_max: Duration) -> Self {
        Self { hold_max, followers: BTreeMap::new(), due: None }
    }

    /// Returns the messages to send now, including the held notices that are due.
    pub(super) fn filter(&mut self, messages: Vec<Envelope>, now: Instant) -> Vec<Envelope> {
        let is_of_log = |it: &Envelope| {
            matches!(it.message, Message::AppendRequest { .. } | Message::ReadResponse { .. })
        };
        if self.due.is_none() && !messages.iter().any(is_of_log) {
            return messages;
        }
        let mut sent = Vec::with_capacity(messages.len());
        for envelope in messages {
            self.followers.entry(envelope.to).or_default().pass(
                envelope,
                now,
                self.hold_max,
                &mut sent,
            );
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

    /// Forgets the peers that are no members, unless a notice waits for them.
    pub(super) fn keep(&mut self, is_member: impl Fn(&NodeId) -> bool) {
        self.followers.retain(|id, follower| is_member(id) || follower.held.is_some());
    }
}

impl Follower {
    fn due(&self) -> Option<Instant> {
        self.held.as_ref().and(self.hold_ends)
    }

    fn pass(
        &mut self,
        envelope: Envelope,
        now: Instant,
        hold_max: Duration,
        sent: &mut Vec<Envelope>,
    ) {
        match &envelope.message {
            Message::AppendRequest { entries, commit, .. } if !entries.is_empty() => {
                let awaited = entries.iter().rfind(|entry| is_awaited_by(envelope.to, entry));
                self.awaited = awaited.map_or(self.awaited, |it| it.id.index.max(self.awaited));
                let is_saved = self.held.take().is_some();
                if let Some(end) = self.hold_ends.take() {
                    self.is_in_series = is_saved || now <= end;
                }
                self.told = self.told.max(*commit);
            }
            Message::AppendRequest { commit, .. } if *commit > self.told => {
                self.hold_ends.get_or_insert_with(|| now + hold_max);
                self.held = Some(envelope);
                if !self.is_in_series || self.told < self.awaited {
                    self.release(sent);
                }
                return;
            }
            Message::ReadResponse { index: Some(index), .. } => {
                self.awaited = self.awaited.max(*index);
            }
            _ => {}
        }
        self.release(sent);
        sent.push(envelope);
    }

    fn release(&mut self, sent: &mut Vec<Envelope>) {
        if let Some(Envelope { message: Message::AppendRequest { commit, .. }, .. }) = &self.held {
            self.told = *commit;
        }
        sent.extend(self.held.take());
    }
}

/// A member answers its own commands. New leaders and configurations concern all members.
pub(super) fn is_awaited_by(member: NodeId, entry: &Entry) -> bool {
    match &entry.payload {
        Payload::Command { request, .. } => request.member == member,
        Payload::Empty | Payload::Configuration { .. } => true,
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{EntryId, GroupId, ReadId, RequestId, Term};

    use super::*;

    const LEADER: NodeId = NodeId(1);
    const FOLLOWER: NodeId = NodeId(2);

    fn envelope(message: Message) -> Envelope {
        Envelope { group: GroupId(0), from: LEADER, to: FOLLOWER, term: Term(1), message }
    }

    fn append(commit: u64, entries: Vec<Entry>) -> Envelope {
        let (previous, commit) = (EntryId::new(1, commit), LogIndex(commit));
        envelope(Message::AppendRequest { sequence: 0, previous, entries, commit })
    }

    fn notice(commit: u64) -> Envelope {
        append(commit, Vec::new())
    }

    fn write(index: u64, member: NodeId) -> Envelope {
        let request = RequestId { member, boot: 1, sequence: index };
        let payload = Payload::Command { request, data: [].into() };
        append(index - 1, vec![Entry { id: EntryId::new(1, index), payload }])
    }

    /// Two writes have followed each other at once. The second is not committed yet.
    fn in_series(now: Instant) -> CommitNotices {
        let mut notices = CommitNotices::default();
        let first = vec![write(1, LEADER), notice(1), write(2, LEADER)];
        assert_eq!(notices.filter(first.clone(), now), first);
        notices
    }

    #[test]
    fn only_the_last_notice_of_a_series_is_sent_and_a_single_write_is_not_delayed() {
        let now = Instant::now();
        let mut notices = in_series(now);
        assert_eq!(notices.filter(vec![notice(2)], now), []);
        assert_eq!(notices.filter(vec![write(3, LEADER), notice(3)], now), [write(3, LEADER)]);
        assert_eq!(notices.due(), Some(now + HOLD_DEFAULT));
        assert_eq!(notices.filter(Vec::new(), now + HOLD_DEFAULT), [notice(3)]);
        assert_eq!(notices.due(), None);
        let single = vec![write(4, LEADER), notice(4)];
        assert_eq!(notices.filter(single.clone(), now + 2 * HOLD_DEFAULT), single);
    }

    #[test]
    fn writes_and_reads_at_the_follower_and_probes_are_not_delayed() {
        let read = ReadId(1);
        let confirmed = envelope(Message::ReadResponse { read, index: Some(LogIndex(2)) });
        for messages in [
            vec![write(3, FOLLOWER), notice(3)],
            vec![confirmed.clone(), notice(2)],
            vec![notice(2), confirmed],
            vec![notice(2), envelope(Message::TimeoutNow)],
            vec![notice(1)],
        ] {
            let now = Instant::now();
            assert_eq!(in_series(now).filter(messages.clone(), now), messages);
        }
    }
}
