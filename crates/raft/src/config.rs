//! The limits and policies of the core, with their units. Defaults are etcd's where etcd has them.

use alloc::collections::BTreeMap;

use crate::lease::LeaseReads;
use crate::types::{GroupId, NodeId};

/// The configuration of a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The ID of this member.
    pub id: NodeId,
    /// The ID of its group.
    pub group: GroupId,
    /// Seeds the random election timeouts. The same seed and inputs give the same outputs.
    pub seed: u64,
    /// How long a follower waits for its leader before it campaigns.
    pub election_timeout: ElectionTimeout,
    /// Milliseconds between heartbeats.
    pub heartbeat_interval_ms: u64,
    /// Ask whether an election could be won before raising the term (dissertation, section 9.6).
    pub pre_vote: bool,
    /// A leader steps down if for an election timeout it hears no majority (section 6.2), or its
    /// own disk does not finish a write.
    pub check_quorum: bool,
    /// Voters ignore candidates while they hear a leader (section 4.2.3).
    pub sticky_leader: bool,
    /// A new leader appends an entry without a command, which commits the entries of earlier terms
    /// (paper, section 8). The first leader of a group appends its configuration. Reads wait for
    /// this entry, and membership changes require it.
    pub entry_on_election: bool,
    /// Fast failover: milliseconds within which a follower asks for pre-votes after its start, after
    /// the connection to its leader broke, after its leader stepped down, or after it refused a
    /// candidate with an older log. It repeats them, also after a split vote, until an election
    /// timeout has passed. This also replaces the random part of the timeout after which a follower
    /// gives up a silent leader. 0 turns it off.
    /// If the leader still works, its followers refuse and nothing changes. Requires `pre_vote`;
    /// conflicts with `lease_reads`.
    pub fast_failover_ms: u64,
    /// Lets a leader confirm reads under a lease, without asking a quorum. Safe only if clocks
    /// differ by no more than the bound in [`LeaseReads`]. Requires `pre_vote`, `check_quorum` and
    /// `sticky_leader`; conflicts with `fast_failover_ms`.
    pub lease_reads: Option<LeaseReads>,
    /// Which members should lead: members with a higher priority campaign first, and take over
    /// leadership once they have caught up. The default is 0. Must be the same on all members, or
    /// leadership may move back and forth. See [`priority`](crate::priority).
    pub priorities: BTreeMap<NodeId, u64>,
    /// Milliseconds before a leader hands over to a member with a higher priority.
    pub priority_patience_ms: u64,
    /// This member lost its disk and returned with its old ID. It takes no part in elections. See
    /// [`quarantine`](crate::quarantine).
    pub quarantined: bool,
    /// When entries are sent.
    pub replication: Replication,
    /// Followers forward proposals to their leader.
    pub forward_proposals: bool,
    /// Pending proposals end as unknown when their member stops leading, not when the log decides
    /// them.
    pub end_proposals_with_leadership: bool,
    /// Milliseconds after which a pending proposal ends as unknown.
    pub proposal_timeout_ms: u64,
    /// Milliseconds after which an unconfirmed read fails.
    pub read_timeout_ms: u64,
    /// Maximum size of a command, in bytes.
    pub command_bytes_max: usize,
    /// Maximum number of pending proposals of this member.
    pub proposals_max: usize,
    /// Maximum number of pending reads.
    pub reads_max: usize,
    /// Bytes of uncommitted entries at which a leader refuses proposals as overload.
    pub uncommitted_bytes_max: usize,
    /// Bytes of entries in one AppendRequest, or of commands in one Forward; a larger one goes
    /// alone.
    pub append_bytes_max: usize,
    /// AppendRequests under way to one peer.
    pub inflight_messages_max: usize,
    /// Bytes of entries under way to one peer.
    pub inflight_bytes_max: usize,
    /// Bytes of entries handed out and not yet applied. A single larger entry is still handed out.
    pub apply_bytes_max: usize,
    /// Bytes of durable, applied entries that stay in memory.
    pub memory_bytes_max: usize,
    /// Bytes of entries per second sent to a follower that is so far behind that its entries must
    /// be loaded, until it is up to date. This leaves CPU, disk and network to clients; `u64::MAX`
    /// means no limit. If the group writes faster than this, the follower never catches up. The
    /// limit does not hold while the [quorum needs](crate::Node::quorum_needs) the follower.
    pub catch_up_bytes_per_second_max: u64,
    /// Bytes of entries in memory above which durable entries are dropped before they are applied.
    /// They are loaded again when needed.
    pub memory_unapplied_bytes_max: usize,
    /// Maximum number of members, including learners and members being removed.
    pub members_max: usize,
    /// How many entries a learner may lack when it is promoted (dissertation, section 4.2.1): about
    /// as many as the group commits in a moment, since until it has them the group can lose one
    /// disk less. At most a tenth of the log, plus a few.
    pub promotion_entries_max: u64,
    /// A leader leaves a joint configuration as soon as it is committed. Otherwise that takes a
    /// [`ConfigurationChange`](crate::ConfigurationChange) without steps.
    pub leave_joint_by_itself: bool,
    /// Milliseconds without news of a snapshot after which its receiver is probed.
    pub snapshot_timeout_ms: u64,
    /// Milliseconds after a failed snapshot before the follower is probed.
    pub snapshot_retry_ms: u64,
}

/// How long a follower waits before it campaigns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ElectionTimeout {
    /// Between this many milliseconds and twice as many, drawn each time (paper, section 5.2).
    /// [`Config::fast_failover_ms`] narrows the range while a follower has a leader.
    Randomized(u64),
    /// Exactly this many milliseconds, for tests that choose the winner.
    Exact(u64),
}

/// When a leader sends entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Replication {
    /// As soon as they are appended, pipelined within a window. Heartbeats are separate messages.
    Immediate,
    /// Only with heartbeats: each is an AppendRequest with all entries from the peer's next index
    /// on, which moves only with an answer.
    OnHeartbeat,
}

impl ElectionTimeout {
    /// The shortest timeout, in milliseconds.
    pub fn minimum_ms(self) -> u64 {
        match self {
            Self::Randomized(ms) | Self::Exact(ms) => ms,
        }
    }
}

impl Config {
    /// The configuration for production: every safeguard on, with etcd's timers.
    pub fn new(id: NodeId, seed: u64) -> Self {
        Self {
            id,
            group: GroupId(0),
            seed,
            election_timeout: ElectionTimeout::Randomized(1000),
            heartbeat_interval_ms: 100,
            pre_vote: true,
            check_quorum: true,
            sticky_leader: true,
            entry_on_election: true,
            fast_failover_ms: 0,
            lease_reads: None,
            priorities: BTreeMap::new(),
            priority_patience_ms: 10_000,
            quarantined: false,
            replication: Replication::Immediate,
            forward_proposals: true,
            end_proposals_with_leadership: false,
            proposal_timeout_ms: 7000,
            read_timeout_ms: 7000,
            command_bytes_max: 2 << 20,
            proposals_max: 16_384,
            reads_max: 16_384,
            uncommitted_bytes_max: 64 << 20,
            append_bytes_max: 1 << 20,
            inflight_messages_max: 256,
            inflight_bytes_max: 16 << 20,
            apply_bytes_max: 8 << 20,
            memory_bytes_max: 32 << 20,
            catch_up_bytes_per_second_max: u64::MAX,
            memory_unapplied_bytes_max: 96 << 20,
            members_max: 64,
            promotion_entries_max: 5000,
            leave_joint_by_itself: true,
            snapshot_timeout_ms: 60_000,
            snapshot_retry_ms: 2000,
        }
    }

    /// Raft as in figure 2 of the paper and in the RaftNode API: without pre-vote, check-quorum,
    /// sticky leaders or an entry on election, with exact timeouts, and with entries sent only on
    /// heartbeats.
    pub fn plain(id: NodeId, heartbeat_interval_ms: u64, election_timeout_ms: u64) -> Self {
        Self {
            election_timeout: ElectionTimeout::Exact(election_timeout_ms),
            heartbeat_interval_ms,
            pre_vote: false,
            check_quorum: false,
            sticky_leader: false,
            entry_on_election: false,
            replication: Replication::OnHeartbeat,
            forward_proposals: false,
            end_proposals_with_leadership: true,
            proposal_timeout_ms: u64::MAX,
            ..Self::new(id, 0)
        }
    }
}
