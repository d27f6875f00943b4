//! Log replication: how a leader brings its followers' logs to match its own (paper, section 5.3).
//!
//! [`Node::replicate_to`] sends a follower the entries that it lacks:
//!
//! - recent ones from memory;
//! - older ones after the host has loaded them from the disk (`loads`), at a limited rate;
//! - instead of discarded ones, a snapshot, which the host transfers.
//!
//! A follower's `progress` says what it lacks, and in which of three states it is.

use alloc::vec::Vec;

use crate::config::Replication;
use crate::fitness::Fitness;
use crate::log::Slice;
use crate::message::{AppendResult, Message};
use crate::node::{Node, RoleState};
use crate::progress::{Progress, State};
use crate::types::{Entry, EntryId, LogIndex, NodeId};

/// What to send to a peer next.
enum Next {
    /// The peer owes an answer, its window is full, it lags, or it has everything.
    Nothing,
    /// Entries from this index on.
    Entries(LogIndex),
    /// A message without entries, to probe or to send the commit index.
    Empty,
    /// The entries that it needs are compacted.
    Snapshot,
}

impl Node {
    /// Sends a peer everything that its state allows.
    pub(crate) fn replicate_to(&mut self, peer: NodeId) {
        loop {
            match self.next_for(peer) {
                Next::Nothing => return,
                Next::Empty => return self.send_entries(peer, Vec::new()),
                Next::Snapshot => return self.begin_snapshot(peer),
                Next::Entries(from) => {
                    match self.log.slice(from, self.log.last(), self.request_bytes_max(peer)) {
                        Slice::Memory(entries) => self.send_entries(peer, entries),
                        Slice::Disk(to) => return self.load_for_peer(peer, from, to),
                    }
                }
            }
        }
    }

    /// The size of one request. A follower that catches up at a limited rate gets small portions,
    /// so that the rate holds at any moment.
    pub(crate) fn request_bytes_max(&self, peer: NodeId) -> usize {
        const PORTIONS_PER_SECOND: u64 = 100;
        let whole = self.config.append_bytes_max;
        let is_limited = self.role.progress(peer).is_some_and(|it| self.limits_rate(it));
        if !is_limited || self.quorum_needs(peer) {
            return whole;
        }
        let portion = self.config.catch_up_bytes_per_second_max / PORTIONS_PER_SECOND;
        whole.min(usize::try_from(portion).unwrap_or(usize::MAX))
    }

    fn next_for(&self, peer: NodeId) -> Next {
        let Some(progress) = self.role.progress(peer) else { return Next::Nothing };
        if progress.loading.is_some() || self.spares(peer, progress) {
            return Next::Nothing;
        }
        let probing = match &progress.state {
            State::Snapshot { .. } | State::Probe { waiting_for: Some(_) } => return Next::Nothing,
            State::Probe { waiting_for: None } => true,
            State::Replicate(_) => false,
        };
        if self.log.term(progress.next.previous()).is_none() {
            // Until this member has installed its own snapshot, its state ends before its log.
            let can_send = progress.removed_by.is_none() && !self.log.is_installing();
            return if can_send { Next::Snapshot } else { Next::Nothing };
        }
        if progress.paced_until.is_some_and(|until| self.now < until) && !self.quorum_needs(peer) {
            return Next::Nothing;
        }
        let has_more = progress.next <= self.log.last();
        let room = match &progress.state {
            State::Replicate(window) => {
                window.groups.len() < self.config.inflight_messages_max
                    && window.bytes < self.config.inflight_bytes_max
            }
            _ => true,
        };
        if has_more && room {
            Next::Entries(progress.next)
        } else if probing || progress.commit_sent < self.log.commit() {
            Next::Empty
        } else {
            Next::Nothing
        }
    }

    /// Continues with followers whose rate limit allows more entries now.
    pub(crate) fn resume_paced(&mut self) {
        for peer in self.followers() {
            if let Some(progress) = self.role.progress_mut(peer)
                && progress.paced_until.is_some_and(|until| until <= self.now)
            {
                progress.paced_until = None;
                self.replicate_to(peer);
            }
        }
    }

    /// Sends `entries`, which start at the peer's next index; or none, as a probe.
    pub(crate) fn send_entries(&mut self, peer: NodeId, entries: Vec<Entry>) {
        let Some(progress) = self.role.progress_mut(peer) else { return };
        let before = progress.next.previous();
        let Some(term) = self.log.term(before) else { return };
        if matches!(progress.state, State::Snapshot { .. }) {
            return;
        }
        let (commit, now) = (self.log.commit(), self.now);
        let bytes = entries.iter().map(Entry::size_bytes).sum();
        let last = entries.last().map_or(before, |entry| entry.id.index);
        let sequence = progress.sent(last, bytes, commit, now);
        let is_up_to_date = last == self.log.last();
        progress.pace(bytes, self.config.catch_up_bytes_per_second_max, now, is_up_to_date);
        let previous = EntryId { term, index: before };
        self.send(peer, Message::AppendRequest { sequence, previous, entries, commit });
    }

    /// The heartbeat of [`Replication::OnHeartbeat`]: all entries from each peer's next index on,
    /// even if earlier requests are unanswered. Peers that wait for a snapshot or a load get an
    /// empty one.
    pub(crate) fn broadcast_append_as_heartbeat(&mut self) {
        for peer in self.followers() {
            let Some(progress) = self.role.progress_mut(peer) else { continue };
            let before = progress.sequence;
            if let State::Probe { waiting_for } = &mut progress.state {
                *waiting_for = None;
            }
            self.replicate_to(peer);
            if self.role.progress(peer).is_some_and(|progress| progress.sequence == before) {
                self.send_sign_of_life(peer);
            }
        }
    }

    /// Sends an empty request after our snapshot's last entry, which we certainly have.
    fn send_sign_of_life(&mut self, peer: NodeId) {
        let (previous, commit) = (self.log.snapshot().last, self.log.commit());
        let Some(progress) = self.role.progress_mut(peer) else { return };
        progress.sequence += 1;
        let sequence = progress.sequence;
        self.send(peer, Message::AppendRequest { sequence, previous, entries: Vec::new(), commit });
    }

    // ---- Answers

    fn hear_follower(&mut self, from: NodeId) -> bool {
        let progress = self.role.progress_mut(from);
        progress.map(|progress| progress.heard_at = self.now).is_some()
    }

    /// Handles the answer to a request, or to a snapshot, which the follower accepts alike.
    pub(crate) fn handle_append_response(
        &mut self,
        from: NodeId,
        sequence: u64,
        result: AppendResult,
    ) {
        if !self.hear_follower(from) {
            return;
        }
        match result {
            // A follower cannot match more than we have: this answers no request of ours.
            AppendResult::Accepted { matched } if matched > self.log.last() => {}
            AppendResult::Accepted { matched } => self.accepted_by(from, matched),
            AppendResult::Rejected { previous, hint } => {
                match Fitness::of_report(sequence, previous) {
                    Some(fitness) => self.handle_fitness_report(from, fitness),
                    None => self.rejected_by(from, sequence, previous, hint),
                }
            }
        }
    }

    fn accepted_by(&mut self, from: NodeId, matched: LogIndex) {
        let is_pipelined = self.config.replication == Replication::Immediate;
        let Some(progress) = self.role.progress_mut(from) else { return };
        let has_grown = progress.accepted(matched);
        match &progress.state {
            State::Replicate(_) => {}
            State::Snapshot { .. } if progress.matched < self.log.snapshot().last.index => {}
            _ if is_pipelined => progress.become_replicate(),
            State::Snapshot { .. } => progress.become_probe(progress.matched.next()),
            State::Probe { .. } => {}
        }
        if has_grown {
            self.advance_commit();
        }
    }

    /// The follower lacks the entry before those sent. The rejection counts only if it answers the
    /// current probe or a request in the window, and it moves only `next`.
    fn rejected_by(&mut self, from: NodeId, sequence: u64, previous: EntryId, hint: EntryId) {
        let ours = self.log.match_hint(hint).index;
        let Some(progress) = self.role.progress_mut(from) else { return };
        let counts = match &progress.state {
            State::Probe { .. } if self.config.replication == Replication::OnHeartbeat => {
                progress.next.previous() == previous.index
            }
            State::Probe { waiting_for } => *waiting_for == Some(sequence),
            State::Replicate(_) => true,
            State::Snapshot { .. } => false,
        };
        // A follower that lacks an entry it had acknowledged sent this answer earlier, or has lost
        // its disk. `peer_reborn` reports a lost disk; until then `next` stays.
        if counts && previous.index > progress.matched {
            let next = ours.next().min(previous.index);
            progress.become_probe(next);
        }
    }

    pub(crate) fn handle_heartbeat_response(&mut self, from: NodeId, sequence: u64) {
        if !self.hear_follower(from) {
            return;
        }
        let Some(progress) = self.role.progress_mut(from) else { return };
        if sequence > progress.joined_after {
            progress.heartbeat_answered = progress.heartbeat_answered.max(sequence);
        }
        // Later requests may still arrive, however many heartbeats the reads cause.
        let is_overdue = self.now.since(progress.sent_at) >= self.config.heartbeat_interval_ms;
        if is_overdue {
            self.find_lost_requests(from);
        }
        self.expire_fitness_report(from);
        self.confirm_reads();
        self.count_reborn();
    }

    /// Repeats the probe or asks with an empty request, because earlier requests may be lost.
    fn find_lost_requests(&mut self, peer: NodeId) {
        let Some(progress) = self.role.progress_mut(peer) else { return };
        match &mut progress.state {
            State::Probe { waiting_for: Some(sequence) }
                if progress.sent_bytes > self.config.append_bytes_max =>
            {
                let sequence = *sequence;
                self.repeat_large_probe(peer, sequence);
            }
            // Repeating it is harmless.
            State::Probe { waiting_for } => *waiting_for = None,
            State::Replicate(window) => {
                let waits = progress.matched < self.log.last() && !window.is_empty();
                // A quarantined member learns the commit index from requests alone.
                let is_loading = progress.loading.is_some();
                if !is_loading && (waits || self.reborn.contains(&peer)) {
                    self.send_entries(peer, Vec::new());
                }
            }
            State::Snapshot { .. } => {}
        }
    }

    /// Repeats a probe with a large entry, but without the entry. That may just take long to arrive,
    /// and heartbeats overtake it. The number stays, so that either answer counts.
    fn repeat_large_probe(&mut self, peer: NodeId, sequence: u64) {
        let (commit, now) = (self.log.commit(), self.now);
        let Some(progress) = self.role.progress_mut(peer) else { return };
        let index = progress.next.previous();
        let Some(term) = self.log.term(index) else {
            // Compacted since: the follower needs a snapshot.
            progress.state = State::Probe { waiting_for: None };
            return;
        };
        (progress.commit_sent, progress.sent_at) = (commit, now);
        let (previous, entries) = (EntryId { term, index }, Vec::new());
        self.send(peer, Message::AppendRequest { sequence, previous, entries, commit });
    }

    /// Reports that the connection to this member broke, so messages may be lost. If it led, this
    /// may start an election ([`Config::fast_failover_ms`](crate::Config::fast_failover_ms)).
    pub fn peer_unreachable(&mut self, peer: NodeId) {
        if self.config.fast_failover_ms > 0 && self.leader() == Some(peer) {
            self.doubt_leader();
        }
        if let Some(progress) = self.role.progress_mut(peer)
            && matches!(progress.state, State::Replicate(_))
        {
            progress.become_probe(progress.matched.next());
        }
    }

    // ---- Snapshots

    fn begin_snapshot(&mut self, peer: NodeId) {
        let until = self.now.after(self.config.snapshot_timeout_ms);
        if let Some(progress) = self.role.progress_mut(peer) {
            progress.become_snapshot(until);
            self.ready.snapshots.push(peer);
        }
    }

    /// Reports that the receiver of a snapshot has stored more of it, which restarts its timeout.
    pub fn snapshot_advanced(&mut self, to: NodeId) {
        if let Some(Progress { state: State::Snapshot { until }, .. }) = self.role.progress_mut(to)
        {
            *until = self.now.after(self.config.snapshot_timeout_ms);
        }
    }

    /// Reports the end of sending a snapshot. Either way the follower is probed, since only its own
    /// answer counts: at once if the snapshot was delivered, otherwise after
    /// [`Config::snapshot_retry_ms`](crate::Config::snapshot_retry_ms).
    pub fn snapshot_sent(&mut self, to: NodeId, delivered: bool) {
        let Some(progress) = self.role.progress_mut(to) else { return };
        if let State::Snapshot { until } = &mut progress.state {
            if delivered {
                progress.become_probe(self.log.snapshot().last.index.next());
            } else {
                *until = self.now.after(self.config.snapshot_retry_ms);
            }
        }
    }

    /// Probes followers whose snapshot failed or timed out, right after the compacted entries: if
    /// only the answer was lost, the follower has the snapshot and would reject any other probe.
    pub(crate) fn give_up_overdue_snapshots(&mut self) {
        let (now, compacted) = (self.now, self.log.snapshot().last.index);
        let RoleState::Leader(leader) = &mut self.role else { return };
        for progress in leader.progress.values_mut() {
            if let State::Snapshot { until } = progress.state
                && until <= now
            {
                progress.become_probe(progress.next.max(compacted.next()));
            }
        }
    }
}
