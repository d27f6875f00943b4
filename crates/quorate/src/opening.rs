//! Starts the threads of a member: binds its port, opens or creates its data, and connects to its
//! peers. Damage does not fail the start if peers could repair it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_disk::RealDisk;
use quorate_net::random_u64;
use quorate_net::socket::{Hosts, Listener};
use quorate_net::tls::TlsServer;
use quorate_net::transport::{Inquiry, Links, PeerListener, Roster};
use quorate_net::url::Url;
use quorate_raft::{Configuration, ElectionTimeout, NodeId};
use quorate_raft_runtime::upkeep::start::{self, Ready};
use quorate_raft_runtime::upkeep::{
    FoundState, Launch, OpenedLog, RepairLog, Scrubber, finish_log, read_log,
};
use quorate_raft_runtime::{Options, Running, RuntimeConfig};
use quorate_replica::{FlushConfig, LagConfig, ReplicaConfig, StateMachine as _};
use quorate_wal::Identity;
use tokio::sync::Notify;

use crate::commands::IntakeOwner;
use crate::config::{Config, address_of};
use crate::error::StartError;
use crate::joining::{Joining, founder};
use crate::machine::Machine;
use crate::metrics::Metrics;
use crate::replicated::{Replicated, Signals};
use crate::snapshots::{
    Loaded, MachineError, Place, SharedKind, Snapshots, distrust_copied_state, mark_open,
};
use crate::testing::Partitioned;
use crate::{entry, group, level};

pub(crate) const HEARTBEATS_PER_ELECTION: u64 = 10;
/// How long a proposal waits for a leader before the call tries again.
pub(crate) const LEADER_WAIT_MS: u64 = 250;
/// Under load, a follower applies the commands of this time together.
const APPLY_PAUSE_MS: u64 = 5;
/// Together, how long a start waits for an address that is in use.
const BIND_RETRIES_MAX: usize = 20;
const BIND_PAUSE: Duration = Duration::from_millis(50);
/// How many times more log stays for a member that is known to need it.
pub(crate) const KEPT_FOR_LAGGING: u64 = 8;
/// Few commands cause a snapshot too, after this time.
const SNAPSHOT_INTERVAL_MS: u64 = 24 * 60 * 60 * 1000;

/// Everything from which a member starts, each time.
pub(crate) struct Opener<M: Machine> {
    pub(crate) config: Arc<Config>,
    pub(crate) listen: Url,
    pub(crate) tls: Option<TlsServer>,
    pub(crate) inquiry: Inquiry,
    pub(crate) kind: SharedKind<M>,
    pub(crate) intake: IntakeOwner<M::Response>,
}

/// A member whose threads run.
pub(crate) struct Started<M: Machine> {
    pub(crate) running: Running<Replicated<M>>,
    pub(crate) snapshots: Snapshots<M>,
    pub(crate) signals: Signals,
    pub(crate) metrics: Metrics,
    pub(crate) scrubber: Scrubber,
    /// The members, until the state machine has applied a later list.
    pub(crate) known: Configuration,
}

impl<M: Machine> Opener<M> {
    /// Notifies `waits` if the start has to wait for other founders.
    pub(crate) async fn start(&self, waits: &Notify) -> Result<Started<M>, StartError> {
        // Bind first: a member that fails to start must not leave data behind.
        let listeners = vec![PeerListener { listener: self.bind().await?, tls: self.tls.clone() }];
        let Ready { data: (log, Loaded { snapshots, state, meta, .. }), members: known } =
            Joining { opener: self, waits, recorded_address: None }.run(&listeners).await?;
        let (config, own) = (&self.config, NodeId(log.log.identity().member));
        let metrics = Metrics::new(own);
        let mut machine = Replicated::new(state, snapshots.clone(), config.snapshot_after_bytes);
        let signals = machine.signals.clone();
        let committed = meta.unwrap_or_else(|| log.recovered.snapshot.clone()).configuration;
        machine.configured(&committed);
        let on_damage = Arc::new(|_: &str| {});
        let news =
            RepairLog { metrics: metrics.runtime.clone(), wording: config.wording(), on_damage };
        let scrubber = Scrubber::new(config.paths(), log.log.reader(), news.clone());
        let launch = Launch {
            paths: &config.paths(),
            log,
            machine,
            committed,
            members: &known,
            names: known.members.iter().map(|(&id, member)| (id, group::address(member))).collect(),
            listeners,
            links: &Links { metrics: metrics.peers.clone(), ..self.inquiry.links.clone() },
            address: &self.marked_address(&known),
            doubting: config.doubting,
            mends_entries: true,
            news: &news,
            replica: replica_config(config, own),
            config: RuntimeConfig {
                // Its timers would need the callers to run on tokio.
                request_timeout_ms: None,
                apply_pause_ms: APPLY_PAUSE_MS,
                ..RuntimeConfig::default()
            },
            options: Options {
                gatherer: Some(self.intake.gatherer(signals.level.subscribe())),
                ..Options::default()
            },
        };
        let partition = config.partition.clone();
        let running = launch.run(|peers, _| Arc::new(Partitioned { peers, own, partition })).await;
        let running = running.map_err(StartError::of_launch)?;
        if self.kind.is_on_disk()
            && let Err(error) = mark_open(&config.paths().state())
        {
            running.stop();
            return Err(StartError::storage(MachineError::Disk(error)));
        }
        running.handle().set_reinstating(true);
        running.handle().hold_commit_notices();
        if !config.holds_level {
            tokio::spawn(level::raise(running.handle().clone(), signals.level.subscribe()));
        }
        Ok(Started { running, snapshots, signals, metrics, scrubber, known })
    }

    /// The address for the mark. Another spelling of the recorded address is no move.
    fn marked_address(&self, members: &Configuration) -> String {
        let roster = Roster { configuration: members.clone(), ..Roster::default() };
        let record = roster.find(&self.inquiry.own);
        record.map_or_else(|| address_of(&self.inquiry.own[0]), |(_, it)| group::address(it))
    }

    async fn bind(&self) -> Result<Listener, StartError> {
        let url = &self.listen;
        let failed = |error| StartError::Listen { address: address_of(url), error };
        let mut local = url.clone();
        // Only the program may understand the names of its own connections.
        let may_be_skipped = self.config.sockets.is_some() && self.config.allows_any_address();
        if url.bind_address().is_none() && url.socket_path().is_none() && !may_be_skipped {
            let mut resolved =
                tokio::net::lookup_host((url.host(), url.port())).await.map_err(failed)?;
            let found = resolved.next().ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
            self.config.check_protection(url, found.ip())?;
            local = Url::new(found.ip().to_string(), found.port());
        }
        let hosts = if self.config.allows_any_address() { Hosts::All } else { Hosts::Loopback };
        let bind = async || match &self.config.sockets {
            Some(sockets) => sockets.inlet.listen(hosts),
            None => Listener::bind(&local).await,
        };
        bind_with_retries(bind).await.map_err(failed)
    }

    /// Opens the log and the snapshot.
    pub(crate) fn open(&self) -> Result<(OpenedLog, Loaded<M>), StartError> {
        let paths = self.config.paths();
        distrust_copied_state(&paths).map_err(StartError::storage)?;
        let log = read_log(&paths, self.config.wal_config()).map_err(StartError::storage)?;
        let cluster = log.identity().cluster;
        let place = Place { disk: Arc::new(RealDisk), directory: paths.state(), cluster };
        let (is_stopping, kind) = (self.intake.0.is_stopping(), Arc::clone(&self.kind));
        let loaded = place.load_until(is_stopping, kind, log.recovered(), log.lost_through());
        let mut loaded = loaded.map_err(StartError::of_state)?;
        let found = FoundState {
            meta: loaded.meta.as_ref(),
            lost_by: loaded.damage.take_if(|_| loaded.snapshots.is_lost()),
            replayed_after: loaded.damage.as_ref().map(ToString::to_string),
        };
        let founders = |owner: Identity| {
            let start::Place { identity, members, .. } = founder(&self.inquiry)?;
            (identity.cluster == owner.cluster && identity.member == owner.member)
                .then_some(members)
        };
        Ok((finish_log(log, found, founders).map_err(StartError::of_data)?, loaded))
    }
}

/// After a restart, a child that the program is spawning can hold the old socket until its `exec`.
async fn bind_with_retries(bind: impl AsyncFn() -> io::Result<Listener>) -> io::Result<Listener> {
    for _ in 0..BIND_RETRIES_MAX {
        match bind().await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                tokio::time::sleep(BIND_PAUSE).await;
            }
            bound => return bound,
        }
    }
    bind().await
}

pub(crate) fn replica_config(config: &Config, member: NodeId) -> ReplicaConfig {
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
        command_bytes_max: config.command_bytes_max.max(entry::BATCH_BYTES_MAX)
            + entry::OVERHEAD_BYTES,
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
        lag: LagConfig::for_log(&flush),
        ..ReplicaConfig::new(raft, random_u64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_start_waits_for_a_port_that_is_closing() {
        let address = testkit_core::free_address();
        let old = std::net::TcpListener::bind(address).unwrap();
        let url = Url::new("127.0.0.1".to_owned(), old.local_addr().unwrap().port());
        let closing = async {
            tokio::time::sleep(BIND_PAUSE).await;
            drop(old);
        };
        let (bound, ()) =
            tokio::join!(bind_with_retries(async || Listener::bind(&url).await), closing);
        assert!(bound.is_ok());
    }
}
