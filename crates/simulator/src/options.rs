//! Draws the options of a run from its seed. Each seed has only some kinds of faults, because
//! frequent faults would otherwise hide the rare ones (swarm testing, Groce et al., 2012).

use quorate_raft::{Config, ElectionTimeout, LeaseReads, NodeId, Replication};
use quorate_replica::FlushConfig;
use quorate_wal::WalConfig;

use crate::Rng;

/// The minimum length of a run. It ends when both minimums are reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Length {
    /// Simulated milliseconds with faults.
    pub duration_ms_min: u64,
    /// Client operations.
    pub operations_min: usize,
}

/// A minute and 500 operations.
impl Default for Length {
    fn default() -> Self {
        Self { duration_ms_min: 60_000, operations_min: 500 }
    }
}

/// All options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The seed, which determines every random choice.
    pub seed: u64,
    /// The minimum length.
    pub length: Length,
    /// The number of simulated members.
    pub members: usize,
    /// The number of members that form the cluster at the start, all of them voters.
    pub first_members: usize,
    /// Whether a majority of the disks is lost now and then.
    pub loses_majorities: bool,
    /// Whether commands go through the host's queue, which keeps their order and retries them.
    pub queues_commands: bool,
    /// The configuration of each Raft core, except for its ID and seed.
    pub raft: Config,
    /// The limits of the log.
    pub wal: WalConfig,
    /// Network faults and delays.
    pub network: NetworkOptions,
    /// Delays and batch sizes of hosts.
    pub host: HostOptions,
    /// Faults of members and links.
    pub faults: FaultOptions,
    /// The behaviour of clients.
    pub clients: ClientOptions,
    /// The limits of a state machine that keeps its state on disk.
    pub storage: StorageOptions,
}

/// The limits of a state machine that keeps its state on disk. Runs reach most of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageOptions {
    /// When the state is flushed and the log truncated.
    pub flush: FlushConfig,
    /// Bytes of recent records in memory.
    pub ring_bytes_max: usize,
    /// Bytes of values in memory beside their keys.
    pub cached_bytes_max: usize,
    /// Bytes of file pages in memory.
    pub page_cache_bytes: usize,
    /// Bytes of new records before the next checkpoint.
    pub checkpoint_bytes_min: u64,
    /// Records that may wait for removal from disk.
    pub forgotten_records_max: usize,
    /// Bytes in a snapshot chunk.
    pub chunk_bytes: usize,
    /// Bytes of new records before the next checkpoint, as a percentage of the last checkpoint.
    pub checkpoint_percent: u64,
    /// Records or keys that one slice of any work processes.
    pub slice_records: usize,
}

/// Network faults and delays. Rates are per thousand messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkOptions {
    /// Lost messages.
    pub drop_permille: u64,
    /// Messages delivered twice.
    pub duplicate_permille: u64,
    /// Messages with which an old one is delivered again.
    pub replay_permille: u64,
    /// The maximum delay of most messages, in milliseconds.
    pub delay_ms_max: u64,
    /// Messages with a long delay.
    pub slow_permille: u64,
    /// The maximum of a long delay, in milliseconds.
    pub slow_ms_max: u64,
    /// Parts of snapshots at which the connection breaks.
    pub break_permille: u64,
    /// Whether links keep the order of messages, as TCP does, except for slow and repeated ones.
    pub ordered: bool,
}

/// Delays of a host in milliseconds, and its batch sizes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostOptions {
    /// From the first event in the inbox until the host processes all of them.
    pub batch_ms_max: u64,
    /// One log write with its sync.
    pub write_ms_max: u64,
    /// Writes that share a sync.
    pub write_batch_max: usize,
    /// Waiting writes at which the host rejects events that would add more.
    pub writes_waiting_max: usize,
    /// Applying one batch of entries.
    pub apply_ms_max: u64,
    /// Entries in a batch.
    pub apply_batch_max: usize,
    /// One load from the log.
    pub load_ms_max: u64,
    /// One store job, or writing one snapshot chunk.
    pub store_ms_max: u64,
    /// How long a receiver waits for another connection after a snapshot's connection broke.
    pub snapshot_resume_ms: u64,
    /// Between two slices of background work.
    pub background_ms_max: u64,
    /// Between two slices of a read.
    pub read_slice_ms_max: u64,
    /// The maximum error of a clock's speed, per thousand.
    pub drift_permille_max: u64,
}

/// A kind of fault that occurs now and then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FaultKind {
    /// A partition of the network, for a while.
    Partition,
    /// One link fails for a moment.
    Flap,
    /// With lease reads: the leader loses its connections one by one, or during a transfer.
    Fade,
    /// The power fails: unsynced writes are lost or torn.
    PowerFailure,
    /// The process is killed. The operating system keeps its writes.
    Kill,
    /// The process dies between two effects.
    CrashBetweenEffects,
    /// The process is frozen for a while.
    Pause,
    /// The next log write takes 1 to 60 seconds.
    StallWrite,
    /// The next log write or its sync fails.
    FailWrite,
    /// The next store job takes 1 to 60 seconds.
    StallJob,
    /// A write or sync of the next store job fails.
    FailJob,
    /// The disk is full for a while.
    FillDisk,
    /// An operator changes the timers.
    SetTimers,
    /// An operator transfers leadership.
    Transfer,
    /// An operator requests an election.
    Campaign,
    /// A member stops gracefully.
    HandOver,
    /// A member loses its disk and returns quarantined. Only a minority is at a time.
    WipeMember,
    /// An operator requests a change of the members. Never together with lost disks, because a
    /// member that lost its disk could become the only voter.
    ChangeMembers,
}

/// Faults of members and links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultOptions {
    /// The kinds in this seed. Repeated kinds are more frequent.
    pub kinds: Vec<FaultKind>,
    /// The average time between two faults, in milliseconds.
    pub interval_ms: u64,
    /// The maximum duration of a partition, a pause or a stop, in milliseconds.
    pub outage_ms_max: u64,
    /// How often faults select the leader, per thousand.
    pub leader_permille: u64,
    /// The maximum number of members in one change.
    pub change_steps_max: usize,
}

/// The behaviour of clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// The number of clients. Each has one operation at a time.
    pub count: usize,
    /// The maximum time between an answer and the next operation, in milliseconds.
    pub think_ms_max: u64,
    /// The time after which a client gives up an operation, in milliseconds.
    pub timeout_ms: u64,
}

/// The faults that any seed may have. The others need particular options.
const ALL_FAULTS: [FaultKind; 16] = [
    FaultKind::Partition,
    FaultKind::Flap,
    FaultKind::PowerFailure,
    FaultKind::Kill,
    FaultKind::CrashBetweenEffects,
    FaultKind::Pause,
    FaultKind::StallWrite,
    FaultKind::FailWrite,
    FaultKind::Transfer,
    FaultKind::Campaign,
    FaultKind::HandOver,
    FaultKind::StallJob,
    FaultKind::FailJob,
    FaultKind::FillDisk,
    FaultKind::SetTimers,
    FaultKind::WipeMember,
];

impl Options {
    /// Draws the options of a seed.
    pub fn draw(seed: u64, length: Length) -> Self {
        let mut rng = Rng::new(seed);
        let members = rng.pick(&[3, 3, 3, 3, 3, 5, 5, 5, 4, 2, 1]);
        let raft = draw_raft(&mut rng);
        let election_ms = raft.election_timeout.minimum_ms();
        let mut options = Self {
            seed,
            length,
            members,
            first_members: members,
            loses_majorities: seed % 20 == 16,
            queues_commands: false,
            network: draw_network(&mut rng, election_ms),
            host: draw_host(&mut rng, election_ms),
            faults: draw_faults(&mut rng, election_ms),
            clients: ClientOptions {
                count: rng.position(6) + 3,
                think_ms_max: rng.pick(&[100, 200, 400]),
                timeout_ms: rng.pick(&[1000, 5000, 20_000]),
            },
            wal: WalConfig {
                segment_bytes: rng.pick(&[1 << 16, 1 << 18, 1 << 20]),
                batch_bytes_max: rng.pick(&[1, 4096, 8 << 20]),
                prepare_bytes: 1 << 16,
                ..WalConfig::default()
            },
            storage: draw_storage(&mut rng),
            raft,
        };
        // These depend on the seed's number and draw separately, to leave other seeds unchanged.
        if seed % 5 == 1 {
            options.let_members_change();
        }
        if seed % 20 == 11 {
            options.change_members_in_haste();
        }
        if seed % 5 == 2 {
            options.raft.fast_failover_ms =
                Rng::new(!seed).pick(&[1, election_ms / 20, election_ms]);
        }
        if seed % 10 == 3 {
            options.lease_reads();
        }
        if seed % 10 == 9 {
            options.prefer_members();
        }
        options
    }

    fn let_members_change(&mut self) {
        let mut rng = Rng::new(!self.seed);
        self.first_members = 1 + rng.position(self.members);
        self.faults.kinds.retain(|kind| *kind != FaultKind::WipeMember);
        for _ in 0..=rng.position(4) {
            self.faults.kinds.push(FaultKind::ChangeMembers);
        }
        self.raft.entry_on_election = true;
        self.raft.promotion_entries_max = rng.pick(&[0, 10, 5000]);
    }

    /// Changes one member after another, under leaders that soon lose their connections.
    fn change_members_in_haste(&mut self) {
        let mut rng = Rng::new(!self.seed);
        self.members = rng.pick(&[4, 5]);
        self.first_members = self.members - rng.position(2);
        let election_ms = self.raft.election_timeout.minimum_ms();
        let faults = &mut self.faults;
        faults.kinds = vec![FaultKind::Partition; 3];
        faults.kinds.extend([FaultKind::Flap, FaultKind::Campaign, FaultKind::Transfer]);
        faults.kinds.extend([FaultKind::ChangeMembers; 12]);
        faults.interval_ms = rng.pick(&[election_ms / 10, election_ms / 3, election_ms]);
        faults.outage_ms_max = election_ms * rng.pick(&[3, 12]);
        faults.leader_permille = rng.pick(&[500, 900]);
        faults.change_steps_max = 1;
        self.raft.promotion_entries_max = 5000;
    }

    /// Leaders serve reads under a lease, and clocks differ by the configured maximum.
    fn lease_reads(&mut self) {
        const MILLION: u64 = 1_000_000;
        let drift_permille = self.host.drift_permille_max;
        let (fastest, slowest) = (1000 + drift_permille, 1000 - drift_permille);
        let raft = &mut self.raft;
        (raft.pre_vote, raft.check_quorum, raft.sticky_leader) = (true, true, true);
        raft.lease_reads = Some(LeaseReads {
            clock_drift_parts_per_million: (fastest * MILLION).div_ceil(slowest) - MILLION,
            ..LeaseReads::new(raft.election_timeout.minimum_ms())
        });
        if Rng::new(!self.seed).chance(300) {
            self.let_members_change();
        }
        // Half of all faults, or all if there are no others.
        let others = self.faults.kinds.len().max(1);
        self.faults.kinds.extend(vec![FaultKind::Fade; others]);
    }

    /// Gives members different priorities as leaders.
    fn prefer_members(&mut self) {
        let mut rng = Rng::new(!self.seed);
        let members = (1..=self.members as u64).map(NodeId);
        self.raft.priorities = members.map(|id| (id, rng.below(3))).collect();
        let election_ms = self.raft.election_timeout.minimum_ms();
        self.raft.priority_patience_ms = election_ms * rng.pick(&[1, 5, 20]);
    }

    /// Returns the same cluster without faults, for a first test.
    pub fn without_faults(mut self) -> Self {
        self.faults.kinds.clear();
        self.loses_majorities = false;
        self.network = NetworkOptions::calm();
        self.host.drift_permille_max = 0;
        self.host.store_ms_max = 0;
        self.storage.flush = FlushConfig::default();
        self
    }
}

impl NetworkOptions {
    /// A network without faults and with short delays.
    pub fn calm() -> Self {
        Self { delay_ms_max: 2, ordered: true, ..Self::default() }
    }
}

/// Draws a rate, which is 0 in half of the seeds.
fn rate(rng: &mut Rng, permille_max: u64) -> u64 {
    if rng.chance(500) { 0 } else { rng.between(1, permille_max) }
}

/// Draws limits: in some seeds so small that the run reaches them, in others the defaults.
fn draw_raft(rng: &mut Rng) -> Config {
    let election_ms = rng.pick(&[100, 300, 1000]);
    let mut config = Config::new(NodeId(0), 0);
    config.election_timeout = ElectionTimeout::Randomized(election_ms);
    config.heartbeat_interval_ms = (election_ms / rng.between(3, 10)).max(1);
    config.proposal_timeout_ms = rng.pick(&[1000, 7000]);
    config.read_timeout_ms = rng.pick(&[1000, 7000]);
    config.append_bytes_max = rng.pick(&[1, 500, 4096, 1 << 20]);
    config.inflight_messages_max = rng.pick(&[1, 2, 8, 256]);
    config.inflight_bytes_max = rng.pick(&[1, 4096, 16 << 20]);
    config.apply_bytes_max = rng.pick(&[2048, 1 << 14, 8 << 20]);
    config.memory_bytes_max = rng.pick(&[0, 1024, 1 << 16, 32 << 20]);
    config.uncommitted_bytes_max = rng.pick(&[1024, 1 << 16, 64 << 20]);
    config.proposals_max = rng.pick(&[3, 16_384]);
    config.reads_max = rng.pick(&[1, 3, 16_384]);
    config.snapshot_retry_ms = rng.pick(&[200, 2000]);
    config.snapshot_timeout_ms = rng.pick(&[1000, 10_000]);
    config.end_proposals_with_leadership = rng.chance(200);
    config.forward_proposals = !rng.chance(100);
    if rng.chance(100) {
        config.replication = Replication::OnHeartbeat;
    }
    // The three safeguards belong together, but Raft must be safe without any of them.
    if rng.chance(250) {
        config.pre_vote = rng.chance(500);
        config.check_quorum = rng.chance(500);
        config.sticky_leader = config.check_quorum && rng.chance(500);
    }
    if rng.chance(50) {
        config.entry_on_election = false;
    }
    config
}

fn draw_storage(rng: &mut Rng) -> StorageOptions {
    let flush = FlushConfig {
        // Flushes take most of the run time, so few seeds have very many.
        flush_bytes: rng.pick(&[1, 4096, 4096, 1 << 14, 1 << 14, 1 << 14, 1 << 15, 16 << 20]),
        flush_interval_ms: rng.pick(&[500, 2000, 5000]),
        backlog_bytes_max: rng.pick(&[4096, 1 << 15, 128 << 20]),
        log_retained_bytes: rng.pick(&[0, 0, 2048, 1 << 14, 64 << 20]),
        // With less, a follower could never catch up while it receives a snapshot.
        log_retained_bytes_max: rng.pick(&[4096, 1 << 15, 512 << 20]),
        compaction_bytes_min: rng.pick(&[1, 1, 4096]),
        unapplied_entries_max: rng.pick(&[20, 5000]),
        unapplied_bytes_max: rng.pick(&[1 << 14, 128 << 20]),
    };
    StorageOptions {
        flush,
        ring_bytes_max: rng.pick(&[0, 2048, 1 << 20]),
        cached_bytes_max: rng.pick(&[0, 2048, 1 << 20]),
        page_cache_bytes: rng.pick(&[0, 1 << 14, 1 << 20]),
        checkpoint_bytes_min: rng.pick(&[512, 4096, 1 << 15]),
        checkpoint_percent: rng.pick(&[0, 50, 100]),
        forgotten_records_max: rng.pick(&[20, 100_000]),
        chunk_bytes: rng.pick(&[1, 1000, 1 << 18]),
        slice_records: rng.pick(&[1, 3, 256]),
    }
}

fn draw_network(rng: &mut Rng, election_ms: u64) -> NetworkOptions {
    NetworkOptions {
        drop_permille: rate(rng, 300),
        duplicate_permille: rate(rng, 100),
        replay_permille: rate(rng, 20),
        delay_ms_max: rng.pick(&[1, 5, election_ms / 5]),
        slow_permille: rate(rng, 20),
        slow_ms_max: election_ms * 10,
        break_permille: rate(rng, 300),
        ordered: rng.chance(400),
    }
}

fn draw_host(rng: &mut Rng, election_ms: u64) -> HostOptions {
    HostOptions {
        batch_ms_max: rng.pick(&[0, 0, 1, 5]),
        write_ms_max: rng.pick(&[0, 2, 10, election_ms / 4]),
        write_batch_max: rng.pick(&[1, 4, 1000]),
        writes_waiting_max: rng.pick(&[3, 100, 1000]),
        apply_ms_max: rng.pick(&[0, 1, 20]),
        apply_batch_max: rng.pick(&[3, 1000]),
        load_ms_max: rng.pick(&[0, 2, 2, 20, 20, election_ms * 2]),
        store_ms_max: rng.pick(&[0, 5, 50, 500, 3000]),
        background_ms_max: rng.pick(&[0, 5, 100]),
        read_slice_ms_max: rng.pick(&[0, 20, 500]),
        snapshot_resume_ms: 60_000,
        drift_permille_max: rng.pick(&[0, 0, 100]),
    }
}

fn draw_faults(rng: &mut Rng, election_ms: u64) -> FaultOptions {
    let share = rng.pick(&[0, 200, 500, 1000]);
    let kinds = ALL_FAULTS.into_iter().filter(|_| rng.chance(share)).collect();
    FaultOptions {
        kinds,
        interval_ms: rng.pick(&[election_ms, election_ms * 3, election_ms * 10]),
        outage_ms_max: rng.pick(&[election_ms / 2, election_ms * 3, election_ms * 12]),
        leader_permille: rng.pick(&[0, 500, 900]),
        change_steps_max: 3,
    }
}
