//! Linearizable reads without a log entry (dissertation, section 6.4). The leader notes its commit
//! index, proves by a round of heartbeats that it still leads, and then lets the read be served
//! once that index is applied. Rounds have the leader's own numbers, not IDs from clients: with
//! those, a late answer to one attempt has confirmed the next one on a deposed leader (etcd
//! #20418).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::leader::Leader;
use crate::message::Message;
use crate::node::{Node, RoleState};
use crate::outcome::{ReadFailure, ReadOutcome};
use crate::quorum::reached_by_quorum;
use crate::types::{LogIndex, NodeId, ReadId};

/// The origin of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Reader {
    /// A client of this member.
    Local(ReadId),
    /// A client of this follower.
    Peer(NodeId, ReadId),
}

/// Reads that a leader has not confirmed yet.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct LeaderReads {
    /// Waiting for the next round.
    pub(crate) gathering: Vec<Reader>,
    /// Waiting for answers to their heartbeat, oldest first.
    pub(crate) rounds: VecDeque<Round>,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Round {
    pub(crate) sequence: u64,
    index: LogIndex,
    pub(crate) readers: Vec<Reader>,
}

impl LeaderReads {
    pub(crate) fn count(&self) -> usize {
        self.gathering.len() + self.rounds.iter().map(|round| round.readers.len()).sum::<usize>()
    }

    /// Assigns the gathered reads to heartbeat `sequence`. They may be served at `index`.
    pub(crate) fn begin_round(&mut self, sequence: u64, index: LogIndex) {
        let readers = core::mem::take(&mut self.gathering);
        self.rounds.push_back(Round { sequence, index, readers });
    }

    /// Takes the reads of this heartbeat and all earlier ones, which a quorum has answered.
    pub(crate) fn confirm(&mut self, sequence: u64) -> Vec<(Reader, LogIndex)> {
        let mut confirmed = Vec::new();
        while let Some(round) = self.rounds.pop_front_if(|round| round.sequence <= sequence) {
            confirmed.extend(round.readers.into_iter().map(|reader| (reader, round.index)));
        }
        confirmed
    }

    pub(crate) fn abandon(self) -> impl Iterator<Item = Reader> {
        let rounds = self.rounds.into_iter().flat_map(|round| round.readers);
        self.gathering.into_iter().chain(rounds)
    }
}

impl Node {
    /// Requests a linearizable read. Reports exactly one outcome, in a later
    /// [`Ready`](crate::Ready).
    ///
    /// # Panics
    /// If a read with this ID is pending. An ID must not be reused, not even after a restart.
    pub fn read(&mut self, read: ReadId) {
        let failure = match self.leader() {
            _ if self.reads.count() >= self.config.reads_max => ReadFailure::Overload,
            None => ReadFailure::NoLeader,
            Some(leader) => {
                self.reads.insert(read, (), self.now.after(self.config.read_timeout_ms));
                match &mut self.role {
                    RoleState::Leader(leader) => leader.reads.gathering.push(Reader::Local(read)),
                    _ => self.send(leader, Message::ReadRequest { read }),
                }
                return;
            }
        };
        self.end_reads([read], ReadOutcome::Failed(failure));
    }

    /// Whether this read was requested and has not ended.
    pub fn is_read_pending(&self, read: ReadId) -> bool {
        self.reads.contains(read)
    }

    /// Sends the request of a pending read to the leader again, since it or its answer may be lost.
    /// The answer to any copy confirms the read, because all were sent after it began. Does nothing
    /// on a leader, which repeats its heartbeats by itself.
    pub fn repeat_read(&mut self, read: ReadId) {
        let leader = self.leader().filter(|&leader| leader != self.config.id);
        if let Some(leader) = leader.filter(|_| self.is_read_pending(read)) {
            self.send(leader, Message::ReadRequest { read });
        }
    }

    pub(crate) fn handle_read_request(&mut self, from: NodeId, read: ReadId) {
        match &mut self.role {
            RoleState::Leader(leader) if leader.reads.count() < self.config.reads_max => {
                leader.reads.gathering.push(Reader::Peer(from, read));
            }
            _ => self.send(from, Message::ReadResponse { read, index: None }),
        }
    }

    pub(crate) fn handle_read_response(&mut self, read: ReadId, index: Option<LogIndex>) {
        if self.reads.remove(read).is_some() {
            let failed = ReadOutcome::Failed(ReadFailure::LeaderChanged);
            self.end_reads([read], index.map_or(failed, ReadOutcome::Confirmed));
        }
    }

    pub(crate) fn begin_read_round(&mut self) {
        // Until then, our commit index may be behind what an earlier leader served (etcd #7331).
        let committed = self.has_committed_in_own_term();
        let RoleState::Leader(leader) = &self.role else { return };
        if !committed || leader.reads.gathering.is_empty() {
            return;
        }
        let (commit, leased) = (self.log.commit(), self.holds_lease());
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leased {
            for reader in core::mem::take(&mut leader.reads.gathering) {
                self.answer_read(reader, Some(commit));
            }
        } else {
            leader.reads.begin_round(leader.heartbeat_sequence + 1, commit);
            self.broadcast_heartbeat();
        }
    }

    /// Repeats a round of heartbeats that may have been lost. With `OnHeartbeat`, no other heartbeat
    /// would confirm its reads.
    pub(crate) fn repeat_read_round(&mut self) {
        if let RoleState::Leader(leader) = &self.role
            && !leader.reads.rounds.is_empty()
        {
            self.broadcast_heartbeat();
        }
    }

    pub(crate) fn confirm_reads(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let reached = self.heartbeat_reached(leader);
        let RoleState::Leader(leader) = &mut self.role else { return };
        for (reader, index) in leader.reads.confirm(reached) {
            self.answer_read(reader, Some(index));
        }
    }

    /// The latest round of heartbeats that a quorum has answered.
    pub(crate) fn heartbeat_reached(&self, leader: &Leader) -> u64 {
        let own = leader.heartbeat_sequence;
        let answered = self.reported(leader, own, |progress| progress.heartbeat_answered);
        reached_by_quorum(self.log.configuration(), answered).unwrap_or(0)
    }

    /// Answers a read: `index` must be applied first; `None` if this member no longer leads.
    pub(crate) fn answer_read(&mut self, reader: Reader, index: Option<LogIndex>) {
        match reader {
            Reader::Local(read) => self.handle_read_response(read, index),
            Reader::Peer(peer, read) => self.send(peer, Message::ReadResponse { read, index }),
        }
    }
}
