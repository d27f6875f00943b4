//! Makes rare situations frequent.

use quorate_raft::{NodeId, Replication};
use quorate_wal::WalConfig;

use crate::options::{FaultKind, Options};

/// A rare situation that every seed should reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Focus {
    /// Leaders replicate only with heartbeats, and often send snapshots.
    Heartbeats,
    /// Leaders change often, and messages of earlier terms arrive late.
    LateMessages,
    /// A majority of the disks is lost, and one survivor is recovered by force.
    LostMajorities,
    /// The disks of several members are damaged, and repaired from peers. Members start with
    /// unreadable or foreign disks. After a lost disk, a member regains its vote. Some commands are
    /// too large.
    Repairs,
    /// In the end, each sector of one member of three is damaged in turn.
    EverySector,
    /// Peers connect to a starting member before its first step, and members never restart.
    EarlyPeers,
    /// In the end, members are restored from backups that have copied each file at another moment.
    /// Then all copies of the last write are damaged.
    Restores,
    /// Many clients share each member's queue of commands, as in the library.
    Queues,
}

impl Focus {
    /// All situations, with their names on the command line.
    pub const ALL: [(&str, Self); 8] = [
        ("heartbeats", Self::Heartbeats),
        ("late-messages", Self::LateMessages),
        ("lost-majorities", Self::LostMajorities),
        ("repairs", Self::Repairs),
        ("every-sector", Self::EverySector),
        ("early-peers", Self::EarlyPeers),
        ("restores", Self::Restores),
        ("queues", Self::Queues),
    ];

    /// Adjusts the options of a seed.
    pub fn apply(self, options: &mut Options) {
        let election_ms = options.raft.election_timeout.minimum_ms();
        match self {
            Self::Heartbeats => replicate_on_heartbeats(options),
            Self::LateMessages => {
                options.members = options.members.max(3);
                options.first_members = options.members;
                options.raft.check_quorum = false;
                options.raft.sticky_leader = false;
                options.raft.lease_reads = None;
                options.raft.reads_max = 16_384;
                options.network.slow_permille = 150;
                options.network.slow_ms_max = election_ms * 5;
                options.network.ordered = false;
                options.faults.kinds = vec![FaultKind::Partition, FaultKind::Campaign];
                options.faults.interval_ms = election_ms;
                options.faults.outage_ms_max = election_ms * 3;
                options.faults.leader_permille = 900;
            }
            Self::Queues => {
                options.queues_commands = true;
                options.clients.count = options.clients.count.max(12);
                // Without these, a queue would wait until its commands time out.
                (options.raft.forward_proposals, options.raft.entry_on_election) = (true, true);
            }
            Self::EarlyPeers => {
                options.loses_majorities = false;
                options.faults.kinds = vec![FaultKind::StallJob];
            }
            Self::Repairs => {
                (options.first_members, options.loses_majorities) = (options.members, false);
                options.faults.kinds.retain(|kind| *kind != FaultKind::ChangeMembers);
                options.raft.command_bytes_max = 2000;
                // Commits of stores and large segments would take most of the run time.
                let storage = &mut options.storage;
                storage.chunk_bytes = storage.chunk_bytes.max(4000);
                storage.flush.flush_bytes = storage.flush.flush_bytes.max(4096);
                storage.flush.flush_interval_ms = storage.flush.flush_interval_ms.max(2000);
                options.wal.segment_bytes = options.wal.segment_bytes.min(1 << 17);
            }
            Self::Restores => {
                (options.first_members, options.loses_majorities) = (options.members, false);
                let keeps_members = |kind: &FaultKind| {
                    !matches!(kind, FaultKind::ChangeMembers | FaultKind::WipeMember)
                };
                options.faults.kinds.retain(keeps_members);
                // Small segments change while a backup runs.
                options.wal.segment_bytes = WalConfig::SEGMENT_BYTES_MIN;
            }
            Self::EverySector => {
                (options.members, options.first_members, options.loses_majorities) = (3, 3, false);
                // The restarts of one follower must not cause an election.
                let raft = &mut options.raft;
                (raft.pre_vote, raft.check_quorum, raft.sticky_leader) = (true, true, true);
                raft.priorities.clear();
                options.wal.segment_bytes = WalConfig::SEGMENT_BYTES_MIN;
                let retained = &mut options.storage.flush.log_retained_bytes;
                *retained = (*retained).min(4096);
            }
            Self::LostMajorities => {
                options.members = options.members.max(3);
                options.first_members = options.members;
                options.loses_majorities = true;
                options.raft.entry_on_election = true;
                options.faults.kinds.retain(|kind| *kind != FaultKind::WipeMember);
            }
        }
        let members = options.members as u64;
        options.raft.priorities.retain(|&NodeId(id), _| id <= members);
    }
}

fn replicate_on_heartbeats(options: &mut Options) {
    let election_ms = options.raft.election_timeout.minimum_ms();
    let raft = &mut options.raft;
    raft.replication = Replication::OnHeartbeat;
    // Without these, a follower that waits for a snapshot soon starts an election.
    (raft.pre_vote, raft.check_quorum, raft.sticky_leader) = (false, false, false);
    (raft.lease_reads, raft.fast_failover_ms) = (None, 0);
    (raft.snapshot_retry_ms, raft.snapshot_timeout_ms) = (2000, 10_000);
    options.network.break_permille = 300;
    options.host.snapshot_resume_ms = election_ms;
    let flush = &mut options.storage.flush;
    (flush.flush_bytes, flush.log_retained_bytes) = (4096, 0);
    (flush.log_retained_bytes_max, flush.compaction_bytes_min) = (4096, 1);
}
