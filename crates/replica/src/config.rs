//! The settings of a replica, with their units.

use quorate_raft::Config;
use quorate_raft::unstarted::Unstarted;

/// Settings of a [`Replica`](crate::Replica).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaConfig {
    /// The core's configuration.
    pub raft: Config,
    /// A random number drawn at each start. It distinguishes this run's reads from earlier ones.
    pub boot: u64,
    /// Milliseconds after which an unanswered read request is sent to the leader again. A late
    /// answer to the earlier request still counts.
    pub read_retry_ms: u64,
    /// Milliseconds after which an unconfirmed read fails.
    pub read_timeout_ms: u64,
    /// Maximum number of pending reads.
    pub reads_max: usize,
    /// Milliseconds that proposals wait for a leader before they are dropped.
    pub leader_wait_ms: u64,
    /// Maximum number of proposals that wait for a leader.
    pub held_proposals_max: usize,
    /// When to store the state and truncate the log. `None` if the state machine stores nothing:
    /// then the log keeps everything.
    pub flush: Option<FlushConfig>,
    /// How far applying may fall behind the log.
    pub lag: LagConfig,
    /// The rules for learners that have never started. With any but the default, the host must report
    /// each peer with [`Host::peer_connected`](crate::Host::peer_connected), or no learner gets a vote.
    pub unstarted: Unstarted,
}

/// When to store the state machine's state, how much log to keep, and how far applying may run
/// ahead. See the modules [`flush`](crate::flush) and [`retention`](crate::retention).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlushConfig {
    /// Bytes of applied entries after which the state is flushed.
    pub flush_bytes: u64,
    /// Milliseconds after the first unflushed entry until the state is flushed.
    pub flush_interval_ms: u64,
    /// Bytes of unflushed entries at which no more entries are handed out.
    pub backlog_bytes_max: u64,
    /// Bytes of recent entries that always stay in the log, for slightly lagging followers.
    pub log_retained_bytes: u64,
    /// Bytes of recent entries that stay for a follower that lags further. While a follower
    /// receives a larger snapshot and catches up, the snapshot's size counts instead.
    pub log_retained_bytes_max: u64,
    /// Minimum bytes of entries to remove at once, since each removal costs a write.
    pub compaction_bytes_min: u64,
    /// Maximum number of committed entries that are not applied. Above it, this member refuses
    /// proposals as overload; a leader refuses forwarded ones too.
    pub unapplied_entries_max: u64,
    /// The same limit in bytes.
    pub unapplied_bytes_max: u64,
}

/// Flushes every 16 MiB or two seconds, with a backlog of up to 128 MiB and a log of 64 to 512 MiB.
/// Reports overload at 5000 unapplied entries, like etcd, or at 128 MiB.
impl Default for FlushConfig {
    fn default() -> Self {
        Self {
            flush_bytes: 16 << 20,
            flush_interval_ms: 2000,
            backlog_bytes_max: 128 << 20,
            log_retained_bytes: 64 << 20,
            log_retained_bytes_max: 512 << 20,
            compaction_bytes_min: 8 << 20,
            unapplied_entries_max: 5000,
            unapplied_bytes_max: 128 << 20,
        }
    }
}

/// How far applying may fall behind the log. See the module [`lag`](crate::lag).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LagConfig {
    /// Milliseconds for which a committed entry may wait to be applied, before the member should not lead.
    pub wait_ms_max: u64,
    /// Bytes of committed entries that may wait to be applied, before the leader spares the member.
    pub lagging_bytes: u64,
    /// Bytes of such entries at which it takes no more, even if the quorum needs it.
    pub backlog_bytes_max: u64,
    /// Whether a follower beyond `wait_ms_max` takes no entries, even if the quorum needs it.
    pub late_follower_is_full: bool,
    /// Milliseconds of lag after which a leader hands over; `None` if the host decides that.
    pub hand_over_after_ms: Option<u64>,
}

impl LagConfig {
    /// A host must admit less work than its state machine does in this time, or load moves the leader.
    pub const DEFAULT_WAIT_MS_MAX: u64 = 500;

    /// For a member that is never held back.
    pub const UNLIMITED: Self = Self {
        wait_ms_max: u64::MAX,
        lagging_bytes: u64::MAX,
        backlog_bytes_max: u64::MAX,
        late_follower_is_full: false,
        hand_over_after_ms: None,
    };

    /// Limits in proportion to the log that is kept anyway. A member that the quorum comes to need has
    /// room for all that its leader keeps for it.
    pub fn for_log(flush: &FlushConfig) -> Self {
        /// A healthy member has a few of the largest commands in its backlog.
        const LAGGING_BYTES_MIN: u64 = 4 << 20;
        /// Entries are under way when it begins to lag, and the leader truncates its log late.
        const OVERSHOOT_FACTOR: u64 = 3;
        let lagging_bytes = flush.log_retained_bytes.max(LAGGING_BYTES_MIN);
        let own_bytes = lagging_bytes.saturating_mul(OVERSHOOT_FACTOR);
        Self {
            wait_ms_max: Self::DEFAULT_WAIT_MS_MAX,
            lagging_bytes,
            backlog_bytes_max: own_bytes.saturating_add(flush.log_retained_bytes_max),
            late_follower_is_full: false,
            hand_over_after_ms: Some(3000),
        }
    }
}

/// A member is unfit after half a second and spared after 64 MiB. A leader hands over after three seconds.
impl Default for LagConfig {
    fn default() -> Self {
        Self::for_log(&FlushConfig::default())
    }
}

impl ReplicaConfig {
    /// Proposals wait for a leader as long as for an outcome. Like etcd, repeats reads every 500
    /// ms.
    pub fn new(raft: Config, boot: u64) -> Self {
        const READ_RETRY_MS: u64 = 500;
        let leader_wait_ms = if raft.forward_proposals { raft.proposal_timeout_ms } else { 0 };
        Self {
            boot,
            read_retry_ms: READ_RETRY_MS,
            read_timeout_ms: raft.read_timeout_ms,
            reads_max: raft.reads_max,
            leader_wait_ms,
            held_proposals_max: raft.proposals_max,
            flush: None,
            lag: LagConfig::default(),
            unstarted: Unstarted::default(),
            raft,
        }
    }
}
