//! The messages between members. Each request that can be answered late has a number that its
//! answer repeats, so that stale answers are recognised.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::configuration_change::ConfigurationChange;
use crate::outcome::DropReason;
use crate::types::{
    Entry, EntryId, GroupId, LogIndex, NodeId, Payload, ReadId, RequestId, SnapshotMeta, Term,
};

/// A message with its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Envelope {
    /// The group.
    pub group: GroupId,
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's actual term. A pre-candidate sends its current term, not the next one.
    pub term: Term,
    /// The content.
    pub message: Message,
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Message {
    /// Asks whether the receiver would vote for the sender in `campaign_term`. Changes nothing
    /// there, so an isolated member cannot raise the others' terms (dissertation, section 9.6).
    PreVoteRequest {
        /// The sender's term plus one.
        campaign_term: Term,
        /// The sender's last entry; 0@0 if its log is empty.
        last: EntryId,
    },
    /// Answers a PreVoteRequest.
    PreVoteResponse {
        /// Copied from the request, so that answers to earlier rounds are ignored.
        campaign_term: Term,
        /// Whether the receiver would vote for the sender.
        granted: bool,
    },
    /// RequestVote (paper, figure 2), for the envelope's term.
    VoteRequest {
        /// The candidate's last entry; 0@0 if its log is empty.
        last: EntryId,
        /// The leader asked for this election (dissertation, section 3.10), so voters do not ignore
        /// it.
        transfer: bool,
    },
    /// Answers a VoteRequest.
    VoteResponse {
        /// Whether the vote is granted. It is durable by then.
        granted: bool,
    },
    /// AppendEntries (paper, figure 2).
    AppendRequest {
        /// Numbers this leader's requests to this peer. While the leader probes, a rejection counts
        /// only if it repeats the number of the probe.
        sequence: u64,
        /// The entry before `entries`; 0@0 at the beginning of the log.
        previous: EntryId,
        /// Contiguous entries after `previous`. Empty to probe, or to send a new commit index.
        entries: Vec<Entry>,
        /// The leader's commit index. The receiver commits at most up to the request's last entry.
        commit: LogIndex,
    },
    /// Answers an AppendRequest, or [reports the sender's fitness](crate::fitness#the-report).
    AppendResponse {
        /// Copied from the request.
        sequence: u64,
        /// Whether the follower has the entry `previous`.
        result: AppendResult,
    },
    /// Shows that the leader is alive, and checks that the receiver still follows it.
    Heartbeat {
        /// Rises with each round in the leader's term. Only this number confirms reads, so an old
        /// answer never confirms a new read.
        sequence: u64,
        /// The leader's commit index, limited to what the receiver is known to have.
        commit: LogIndex,
    },
    /// Answers a Heartbeat.
    HeartbeatResponse {
        /// Copied from the heartbeat; 0 if that was of an earlier term, since only the term matters
        /// then.
        sequence: u64,
    },
    /// The receiver needs entries that the leader has compacted. Hosts transfer the state itself,
    /// and deliver this message when all of it has arrived.
    InstallSnapshot {
        /// The snapshot.
        snapshot: SnapshotMeta,
    },
    /// The snapshot is durable at the receiver, or was not needed.
    SnapshotResponse {
        /// The snapshot's last entry.
        snapshot: EntryId,
        /// How far the receiver's log is known to match the leader's.
        matched: LogIndex,
    },
    /// A follower asks which index it must have applied to serve a read.
    ReadRequest {
        /// The follower's ID for the read.
        read: ReadId,
    },
    /// Answers a ReadRequest.
    ReadResponse {
        /// Copied from the request.
        read: ReadId,
        /// The index to apply first; `None` if the receiver does not lead.
        index: Option<LogIndex>,
    },
    /// A follower forwards proposals. They are never sent again: the follower learns their outcome
    /// from the log, from a ForwardRefused, or not at all.
    Forward {
        /// The proposals.
        proposals: Vec<Proposal>,
    },
    /// A follower forwards a membership change. It is never sent again either.
    ForwardChange {
        /// The change's ID.
        request: RequestId,
        /// The change.
        change: ConfigurationChange,
    },
    /// These forwarded requests will not be appended.
    ForwardRefused {
        /// Their IDs.
        requests: Vec<RequestId>,
        /// The reason.
        reason: DropReason,
    },
    /// The leader asks the receiver to campaign at once (dissertation, section 3.10).
    TimeoutNow,
}

/// Above every real term, index and version: each grows by one at a time.
const NUMBER_MAX: u64 = 1 << 62;

impl Envelope {
    /// Whether terms, indexes and versions are so small that calculations cannot overflow.
    pub(crate) fn is_within_bounds(&self) -> bool {
        let id = |id: &EntryId| id.term.0 < NUMBER_MAX && id.index.0 < NUMBER_MAX;
        let payload = |payload: &Payload| match payload {
            Payload::Configuration { configuration, .. } => configuration.version < NUMBER_MAX,
            Payload::Empty | Payload::Command { .. } => true,
        };
        let message = match &self.message {
            Message::PreVoteRequest { campaign_term, last } => {
                campaign_term.0 <= NUMBER_MAX && id(last)
            }
            Message::VoteRequest { last, .. } => id(last),
            Message::AppendRequest { previous, entries, .. } => {
                id(previous) && entries.iter().all(|entry| id(&entry.id) && payload(&entry.payload))
            }
            Message::InstallSnapshot { snapshot } => {
                id(&snapshot.last) && snapshot.configuration.version < NUMBER_MAX
            }
            // Values in answers are only compared.
            _ => true,
        };
        self.term.0 < NUMBER_MAX && message
    }
}

/// A command to replicate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Proposal {
    /// Its ID.
    pub request: RequestId,
    /// The command's bytes.
    pub data: Arc<[u8]>,
}

/// A follower's answer to an AppendRequest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AppendResult {
    /// The logs match up to `matched`, durably.
    Accepted {
        /// The last index that the request covered.
        matched: LogIndex,
    },
    /// The follower lacks the entry `previous`.
    Rejected {
        /// Copied from the request.
        previous: EntryId,
        /// The last of the follower's entries that could match. Affects only what is sent next.
        hint: EntryId,
    },
}
