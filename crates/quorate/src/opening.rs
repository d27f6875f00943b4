//! Starts the threads of a member: binds its port, opens or creates its data, and connects to its
//! peers. Damage does not fail the start if peers could repair it.

use std::net::SocketAddr;
use std::sync::Arc;

use quorate_disk::{Disk as _, RealDisk};
use quorate_net::description::Description;
use quorate_net::identity::{ClusterId, Incarnation};
use quorate_net::random_u64;
use quorate_net::socket::Listener;
use quorate_net::tls::TlsServer;
use quorate_net::transport::{
    Inbox, Inquiry, Links, PeerIdentity, PeerListener, PeerTransport, TransportConfig,
};
use quorate_net::url::Url;
use quorate_raft::{Configuration, ElectionTimeout, NodeId, SnapshotMeta};
use quorate_replica::{FlushConfig, ReplicaConfig};
use quorate_runtime::{Options, Parts, Repairs, Running, RuntimeConfig};
use quorate_wal::{Identity, LogStart, StartedLog, Wal, WalConfig, WalError};
use tokio::sync::Notify;

use crate::config::{Config, address_of};
use crate::error::StartError;
use crate::joining::{Joining, founder};
use crate::machine::StateMachine;
use crate::metrics::Metrics;
use crate::replicated::{Replicated, Signals};
use crate::snapshots::{Initial, Loaded, MachineError, Place, Snapshots};
use crate::testing::Partitioned;
use crate::{entry, group, repair_news};

pub(crate) const LOG_DIRECTORY: &str = "log";
pub(crate) const SNAPSHOT_DIRECTORY: &str = "snapshots";

const HEARTBEATS_PER_ELECTION: u64 = 10;
/// How long a proposal waits for a leader before the call tries again.
pub(crate) const LEADER_WAIT_MS: u64 = 250;
/// How long a member with data waits for a later list of members.
const ASKING_ONCE_MS: u64 = 300;
/// How many times more log stays for a member that is known to need it.
const KEPT_FOR_LAGGING: u64 = 8;
/// Few commands cause a snapshot too, after this time.
const SNAPSHOT_INTERVAL_MS: u64 = 24 * 60 * 60 * 1000;

/// Everything from which a member starts, each time.
pub(crate) struct Opener<M> {
    pub(crate) config: Arc<Config>,
    pub(crate) listen: Url,
    pub(crate) tls: Option<TlsServer>,
    pub(crate) inquiry: Inquiry,
    pub(crate) initial: Initial<M>,
}

/// A member whose threads run.
pub(crate) struct Started<M: StateMachine> {
    pub(crate) running: Running<Replicated<M>>,
    pub(crate) snapshots: Snapshots<M>,
    pub(crate) signals: Signals,
    pub(crate) metrics: Metrics,
    /// The members, until the state machine has applied a later list.
    pub(crate) known: Configuration,
}

impl<M: StateMachine> Opener<M> {
    /// Notifies `waits` if the start has to wait for other founders.
    pub(crate) async fn start(&self, waits: &Notify) -> Result<Started<M>, StartError> {
        // Bind first: a member that fails to start must not leave data behind.
        let listeners = vec![PeerListener { listener: self.bind().await?, tls: self.tls.clone() }];
        let timeout = self.config.join_timeout;
        let joining = Joining { inquiry: &self.inquiry, listeners: &listeners, timeout, waits };
        let (owner, joined) = match self.owner()? {
            Some(owner) => (owner, None),
            None => {
                let found = joining.found_or_join().await?;
                self.create_log(found.identity, found.first).map_err(StartError::storage)?;
                (found.identity, Some(found.known))
            }
        };
        let (log, loaded) = self.open(owner)?;
        let logged = log.recovered.configuration();
        let known = match (joined, logged.members.get(&NodeId(owner.member))) {
            (Some(known), _) => known,
            (None, Some(own))
                if !Url::lead_to_same(&Description::of(own).peer_urls, &self.inquiry.own) =>
            {
                return Err(StartError::OtherMember(group::address(own)));
            }
            (None, Some(_)) => {
                self.later_list(owner, logged).await.unwrap_or_else(|| logged.clone())
            }
            // The log has not reached the entry that added this member, or it was removed.
            (None, None) => joining.join(Some(owner)).await?.known,
        };
        self.start_threads(log, loaded, known, listeners)
    }

    async fn bind(&self) -> Result<Listener, StartError> {
        let url = &self.listen;
        let failed = |error| StartError::Listen { address: address_of(url), error };
        if url.bind_address().is_some() || url.socket_path().is_some() {
            return Listener::bind(url).await.map_err(failed);
        }
        let mut resolved =
            tokio::net::lookup_host((url.host(), url.port())).await.map_err(failed)?;
        let local = |address: SocketAddr| Url::new(address.ip().to_string(), address.port());
        Listener::bind(&resolved.next().map_or_else(|| url.clone(), local)).await.map_err(failed)
    }

    /// The identity in the log. `None` if the member has no data.
    pub(crate) fn owner(&self) -> Result<Option<Identity>, StartError> {
        let directory = self.config.directory.join(LOG_DIRECTORY);
        let has_snapshots = RealDisk.exists(&self.config.directory.join(SNAPSHOT_DIRECTORY));
        match Wal::owner(&RealDisk, &directory).map_err(StartError::storage)? {
            None if has_snapshots.map_err(StartError::storage)? => {
                Err(StartError::storage(MachineError::NoLog { directory }))
            }
            owner => Ok(owner),
        }
    }

    fn create_log(&self, identity: Identity, first: Configuration) -> Result<(), WalError> {
        let directory = self.config.directory.join(LOG_DIRECTORY);
        RealDisk.create_directory(&directory)?;
        let snapshot = SnapshotMeta { configuration: first, ..SnapshotMeta::default() };
        Wal::create(Arc::new(RealDisk), &directory, identity, &snapshot, self.wal_config())
            .map(drop)
    }

    fn wal_config(&self) -> WalConfig {
        let default = WalConfig::default();
        let wanted = self.config.snapshot_after_bytes;
        WalConfig { segment_bytes: wanted.clamp(1 << 20, default.segment_bytes), ..default }
    }

    /// Opens the log and the snapshot together, because each decides how much of the other counts.
    fn open(&self, owner: Identity) -> Result<(StartedLog, Loaded<M>), StartError> {
        let (disk, root) = (Arc::new(RealDisk), &self.config.directory);
        let (Identity { cluster, member, .. }, directory) = (owner, root.join(LOG_DIRECTORY));
        // A killed process may not have synced the names of the directories.
        disk.sync_directory(root).map_err(StartError::storage)?;
        let log = LogStart::read(disk.clone(), &directory, cluster, member, self.wal_config());
        let log = log.map_err(StartError::storage)?;
        let place = Place { disk, directory: root.join(SNAPSHOT_DIRECTORY), cluster };
        let loaded = place.load(Arc::clone(&self.initial), log.recovered(), log.lost_through());
        let mut loaded = loaded.map_err(|error| match error {
            MachineError::Restore { file, error } => StartError::Restore { file, error },
            other => StartError::storage(other),
        })?;
        let state = loaded.meta.as_ref();
        let lists = state.map(|it| &it.configuration).into_iter();
        if lists.chain([log.recovered().configuration()]).all(|list| list.members.len() == 1) {
            // No peer can help.
            if log.is_damaged() && log.lacks_committed(state) {
                return Err(StartError::storage(log.into_problem().expect("it is damaged")));
            }
            if let Some(damage) = loaded.damage.take_if(|_| loaded.snapshots.is_lost()) {
                return Err(StartError::storage(damage));
            }
        }
        loaded.damage.iter().for_each(|damage| repair_news::found(damage));
        log.problem()
            .filter(|_| log.is_damaged())
            .into_iter()
            .for_each(|it| repair_news::found(it));
        // Without its first configuration, a founder would know no peers.
        let founders = founder(&self.inquiry)
            .filter(|it| (it.identity.cluster, it.identity.member) == (cluster, member))
            .filter(|_| log.is_damaged() && log.recovered().snapshot == SnapshotMeta::default())
            .map(|it| SnapshotMeta { configuration: it.first, ..SnapshotMeta::default() });
        let mut log = log.finish(state.or(founders.as_ref())).map_err(StartError::storage)?;
        log.recovered.applied = state.unwrap_or(&log.recovered.snapshot).last.index;
        Ok((log, loaded))
    }

    /// All members in the log may have been replaced while this one was down.
    async fn later_list(&self, owner: Identity, logged: &Configuration) -> Option<Configuration> {
        let answers = self.inquiry.ask(Some(ClusterId(owner.cluster)), ASKING_ONCE_MS).await;
        let list = answers.latest().ok()??.configuration;
        (list.version > logged.version && list.members.contains_key(&NodeId(owner.member)))
            .then_some(list)
    }

    fn start_threads(
        &self,
        StartedLog { log, recovered, remains, .. }: StartedLog,
        Loaded { snapshots, state, meta, .. }: Loaded<M>,
        known: Configuration,
        listeners: Vec<PeerListener>,
    ) -> Result<Started<M>, StartError> {
        let (config, Identity { cluster, member, incarnation }) = (&self.config, log.identity());
        let (member, incarnation) = (NodeId(member), Incarnation(incarnation));
        let metrics = Metrics::new(member);
        let mut replica = replica_config(config, member);
        replica.raft.quarantined = incarnation.is_quarantined(member, recovered.configuration());
        let machine = Replicated::new(state, snapshots.clone(), config.snapshot_after_bytes);
        let signals = machine.signals.clone();
        let committed = meta.unwrap_or_else(|| recovered.snapshot.clone()).configuration;
        signals.configuration.send_replace(committed.clone());
        let mut repairs = Repairs::new(log.reader());
        (repairs.remains, repairs.tell) = (remains, repair_news::teller(metrics.runtime.clone()));
        let mut options = Options::default();
        options.repairs = Some(repairs);
        let parts = Parts {
            replica,
            recovered,
            machine,
            reader: log.reader(),
            writer: log,
            committed,
            incarnation,
            // Its timers would need the callers to run on tokio.
            config: RuntimeConfig { request_timeout_ms: None, ..RuntimeConfig::default() },
            metrics: metrics.runtime.clone(),
        };
        let running = quorate_runtime::start(parts, options, |handle| {
            let inbox: Arc<dyn Inbox> = Arc::new(handle.clone());
            let limits = TransportConfig {
                snapshot_bytes_per_second_max: config.catch_up_bytes_per_second,
                ..TransportConfig::default()
            };
            let links = Links { metrics: metrics.peers.clone(), ..self.inquiry.links.clone() };
            let identity = PeerIdentity { cluster, member, incarnation };
            let _entered = handle.consensus_runtime().enter();
            let peers = PeerTransport::start(&limits, &links, identity, &known, listeners, &inbox);
            Arc::new(Partitioned { peers, own: member, partition: config.partition.clone() })
        });
        let running = running.map_err(StartError::System)?;
        running.handle().set_reinstating(true);
        Ok(Started { running, snapshots, signals, metrics, known })
    }
}

fn replica_config(config: &Config, member: NodeId) -> ReplicaConfig {
    let election_ms = config.election_timeout.as_millis() as u64;
    let request_ms = config.request_timeout.as_millis() as u64;
    let heartbeat_interval_ms = election_ms / HEARTBEATS_PER_ELECTION;
    let raft = quorate_raft::Config {
        election_timeout: ElectionTimeout::Randomized(election_ms),
        heartbeat_interval_ms,
        fast_failover_ms: heartbeat_interval_ms.div_ceil(2),
        proposal_timeout_ms: request_ms.max(1),
        read_timeout_ms: request_ms.max(1),
        catch_up_bytes_per_second_max: config.catch_up_bytes_per_second,
        command_bytes_max: config.command_bytes_max + entry::OVERHEAD_BYTES,
        ..quorate_raft::Config::new(member, random_u64())
    };
    // The state machine asks for snapshots itself, and applied entries take no memory until then.
    let (unlimited, retained) = (u64::MAX / 4, config.snapshot_after_bytes.min(1 << 50));
    let flush = FlushConfig {
        flush_bytes: unlimited,
        flush_interval_ms: SNAPSHOT_INTERVAL_MS,
        backlog_bytes_max: unlimited,
        log_retained_bytes: retained,
        log_retained_bytes_max: retained * KEPT_FOR_LAGGING,
        compaction_bytes_min: 1,
        ..FlushConfig::default()
    };
    ReplicaConfig {
        leader_wait_ms: LEADER_WAIT_MS,
        flush: Some(flush),
        ..ReplicaConfig::new(raft, random_u64())
    }
}
