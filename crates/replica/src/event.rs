//! The inputs of a replica. Nothing else influences it, so a simulator can cover everything.

use std::collections::BTreeMap;

use quorate_raft::{
    ConfigurationChange, ElectionTimeout, Entry, Envelope, LoadId, LogIndex, NodeId, Proposal,
    ReadId, RequestId, WriteId,
};

/// An input of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// Time passed. Other events carry the time too.
    Tick,
    /// A peer's message arrived. It need not be valid.
    Peer(Envelope),
    /// Clients propose these commands. Each ends with one `EndProposal`. Request IDs must never be
    /// reused, not even after a restart: use a random number drawn at the start, and a counter.
    Propose(Vec<Proposal>),
    /// A client requests a linearizable read. It ends with one `ServeRead` or `FailRead`. The ID
    /// must be new since the member's start.
    Read(ReadId),
    /// This write and all earlier ones are durable.
    Persisted(WriteId),
    /// The state machine has applied everything up to this index.
    Applied(LogIndex),
    /// The entries of a `Load`, contiguous from the first one.
    EntriesLoaded {
        /// The load's ID.
        load: LoadId,
        /// Empty if the log no longer holds them.
        entries: Vec<Entry>,
    },
    /// An operator requests a membership change. It ends with one `EndProposal`.
    ChangeConfiguration {
        /// Its ID, chosen like a proposal's.
        request: RequestId,
        /// The change.
        change: ConfigurationChange,
    },
    /// An operator asks the leader to transfer leadership to this member. Other members ignore it.
    TransferLeadership(NodeId),
    /// The member will stop soon: it transfers its leadership and refuses proposals.
    HandOver,
    /// Start an election now.
    Campaign,
    /// The connection to this member broke, and messages may be lost.
    PeerUnreachable(NodeId),
    /// This member lost its disk and has returned, quarantined. Report it before any message that
    /// the member sent since, and again after each restart; never deliver an earlier message
    /// afterwards (`quorate_raft::Node::peer_reborn`).
    PeerReborn(NodeId),
    /// A `Flush` is done: the state up to this index is durable.
    Flushed(LogIndex),
    /// The state machine has something to store, for example after a compaction, even if nothing
    /// was applied. The replica requests a flush soon.
    FlushWanted,
    /// The approximate size of the snapshot being sent to this member. Up to as many bytes of new
    /// entries stay in the log meanwhile.
    SnapshotMeasured {
        /// The receiver.
        to: NodeId,
        /// The size in bytes.
        bytes: u64,
    },
    /// The receiver of a snapshot has stored more of it.
    SnapshotAdvanced(NodeId),
    /// The transfer of a snapshot ended.
    SnapshotSent {
        /// The receiver.
        to: NodeId,
        /// Whether the receiver has the snapshot.
        delivered: bool,
    },
    /// The state machine has stored everything up to this index, so the log may discard it. Only
    /// for hosts without `ReplicaConfig::flush`.
    Compact(LogIndex),
    /// The host had stopped this replica's clock for this many milliseconds, because its group was
    /// idle. Committed entries have waited for the state machine all the same.
    Rested(u64),
    /// Change the election timeout and restart the timer.
    SetElectionTimeout(ElectionTimeout),
    /// Change the members' priorities (`quorate_raft::Config::priorities`).
    SetPriorities(BTreeMap<NodeId, u64>),
    /// Change the heartbeat interval, in milliseconds.
    SetHeartbeatInterval(u64),
}
