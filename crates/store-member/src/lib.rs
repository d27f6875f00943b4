#![doc = include_str!("../README.md")]

mod authentication;
mod authority;
mod backups;
mod browsers;
mod clients;
pub mod config;
pub mod connections;
mod console;
mod consul;
mod consul_agent;
mod consul_grpc;
mod data_directory;
mod discovery;
mod etcd_layout;
mod etcd_peers;
mod first_start;
mod healing;
mod host;
pub mod interposer;
mod joining;
mod lost_writes;
mod memory;
mod moves;
mod opening;
mod own_certificate;
mod ping_answers;
mod pings;
mod ports;
mod reachability;
mod readiness;
mod recovery;
mod remedy;
mod resolver;
mod restore;
mod scrub;
mod separation;
mod serving;
mod shared;
mod space;
mod split;
mod start_error;
mod stop_reason;
#[cfg(test)]
mod tests;
mod traces;

use std::cell::Cell;
use std::io;
use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt as _;
use quorate_api::etcd::{ApiLimits, ClusterInfo, WatchLimits, until_outvoted};
use quorate_consul::node_name;
use quorate_kv::KvLimits;
use quorate_net::description::Description;
use quorate_net::identity::{ClusterId, Incarnation};
use quorate_net::random_u64;
use quorate_net::threads::ClientThreads;
use quorate_net::transport::{Links, PeerListener};
use quorate_raft::unstarted::Unstarted;
use quorate_raft::{Config, Configuration, ElectionTimeout, LeaseReads, NodeId};
use quorate_raft_runtime::upkeep::{Launch, Scrubber};
use quorate_raft_runtime::{Handle, Running, RuntimeConfig, StopReason};
use quorate_replica::{FlushConfig, LagConfig, ReplicaConfig};
use quorate_store_group::runtime::options;
use quorate_store_service::Gate;
use quorate_store_service::machine::{KvMachine, UNSTARTED_LEVEL};
use quorate_store_service::metrics::{Facts, Metrics};
use tokio::task::JoinSet;

use crate::config::{LeaseMode, ServerConfig};
use authentication::authentication;
use consul::{ConsulApi, Doors};
pub use consul_agent::{discard_removed_member, find_cluster, run_agent};
pub use data_directory::{DataDirectory, DataDirectoryError};
pub use discovery::{DiscoveryError, DnsError, discover};
pub use etcd_layout::{directory_for_etcdutl, will_have_data};
use first_start::open_data;
use healing::Healer;
use host::RunningHost;
pub use joining::JoinError;
use moves::Moves;
use opening::Opened;
use ports::{Bound, KeptPorts, Ports};
pub use quorate_process::signals::{
    stop_or_hangup_requested, stop_requested, survive_file_size_limit,
};
pub use quorate_raft_runtime::upkeep::SplitError;
use reachability::warn_if_not_listening;
pub use reachability::{any_leads_to_same, is_served};
pub use recovery::{Answer, KnownMember, Recovery, RecoveryError, Up};
pub use recovery::{Inspection, LogInspection, LogRange};
pub use remedy::{after_refusal, after_stop};
pub use restore::{RestoreError, restore};
use scrub::scrub;
pub use separation::{Separated, SeparationError, separate};
use serving::{Apis, DRAIN_MS_MAX, Stop};
use shared::Run;
use space::Reserves;
pub use split::superseded;
pub use start_error::StartError;
pub use stop_reason::describe_stop;
use traces::Traces;

/// Runs a member until it is asked to stop, or fails. If its data is damaged or its disk is full, it
/// continues once that is mended.
///
/// # Errors
/// The member did not start.
pub fn run(config: ServerConfig) -> Result<StopReason, StartError> {
    survive_file_size_limit();
    // Must come before the log, which keeps its segments open.
    quorate_process::limits::raise_file_limit();
    // One listener for all runs and repairs, so that no signal is lost between them.
    let (runtime, is_asked) = (new_runtime()?, Cell::new(false));
    let signal = {
        let _entered = runtime.enter();
        stop_requested()
    };
    let mut stop = pin!(async {
        let name = signal.await;
        is_asked.set(true);
        name
    });
    let mut healer = Healer::new(config);
    loop {
        let ended = run_once(&mut healer, &mut stop);
        if is_asked.get() {
            return ended;
        }
        let healed = runtime.block_on(async {
            tokio::select! {
                healed = healer.heal(&ended) => Some(healed),
                _ = &mut stop => None,
            }
        });
        match healed {
            Some(true) => {}
            Some(false) => return ended,
            None => return Ok(StopReason::Asked),
        }
    }
}

fn new_runtime() -> io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// Starts the member and runs it until it stops. The calling thread accepts connections, and runs the
/// background tasks.
fn run_once(
    healer: &mut Healer,
    signal: impl Future<Output = &'static str>,
) -> Result<StopReason, StartError> {
    let runtime = new_runtime()?;
    let mut threads = None;
    let served = runtime.block_on(start_and_serve(healer, &mut threads, signal))?;
    let Some(Served { running, damage }) = served else { return Ok(StopReason::Asked) };
    // Closes the clients' connections, so that no new requests arrive while the threads end.
    drop(threads);
    drop(runtime);
    healer.repairs = running.handle().metrics().repairs.get();
    let reason = running.stop();
    Ok(damage.unwrap_or(reason))
}

/// A member that serves no longer.
struct Served {
    running: Running<KvMachine>,
    /// Why its data is unusable, if it is.
    damage: Option<StopReason>,
}

/// Returns `None` if the signal comes before the member has opened its data. Leaves the
/// certificates for peers in `links`, and the threads for clients in `threads`.
async fn start_and_serve(
    healer: &mut Healer,
    threads: &mut Option<ClientThreads>,
    signal: impl Future<Output = &'static str>,
) -> Result<Option<Served>, StartError> {
    let Healer {
        config, links, ports, damage, repairs, trust, has_started, known, reserves, ..
    } = healer;
    let config = &*config;
    let authentication = authentication(&config.auth)?;
    // Bind before writing anything: a member that fails to start must not leave data behind.
    let bound = Bound::bind(config, ports).await?;
    let doors = match &config.consul_links {
        Some(links) => Some(Doors::open(links).await?),
        None => None,
    };
    let Ports { peers, clients, tls } =
        bound.secure(config, doors.as_ref().map(Doors::guests).as_ref())?;
    let consul = ConsulApi::prepare(config, ports, doors).await?;
    links.tls = tls;
    let traces = Traces::start(config.traces.as_ref())?;
    // A script's deletion counts from the next start of the program, as in etcd.
    if !std::mem::replace(has_started, true) {
        etcd_layout::prepare(config)?;
        recovery::flag::renew_if_unset(config)?;
    }
    let prepared = consul.api.as_ref().map(|(prepared, _)| prepared);
    let mut signal = pin!(signal);
    let opened;
    (opened, *known) = tokio::select! {
        biased;
        opened = open_data(config, prepared, &peers, links, std::mem::take(trust)) => opened?,
        // A founder may wait for the others without end.
        _ = &mut signal => return Ok(None),
    };
    etcd_layout::create_folder(&config.data_directory);
    warn_if_not_listening(config);
    let peer_urls = Vec::from_iter(known.members.values().map(|it| Description::of(it).peer_urls));
    if let Some(links) = &config.consul_links {
        links.note_peer_urls(peer_urls.iter().flatten());
    }
    let count = config.client_threads.resolve(config::Resources::find(&peer_urls));
    // A failed start drops a runtime, which a task must not do.
    let started = tokio::task::spawn_blocking(move || ClientThreads::start(count)).await;
    let spawner = threads.insert(started.map_err(io::Error::other)??).spawner();
    let info = Arc::new(cluster_info(config, opened.data.log.identity()));
    let metrics = metrics(config, reserves, &info);
    links.metrics = metrics.peers.clone();
    metrics.runtime.repairs.inc_by(*repairs);
    let news = damage.repair_log(metrics.runtime.clone());
    let run = Run { config, info, metrics, news, damage: damage.clone(), reserves, spawner };
    let (log, leases) = (opened.data.log.reader(), opened.machine.hooks().lease_clock());
    let disk = Incarnation(opened.data.log.identity().incarnation);
    let running = start_member(&run, opened, known, peers, links).await?;
    let handle = running.handle();
    let apis = Apis::start(&run, handle, leases, authentication, consul, traces).await;
    let mut helpers = start_helpers(&run, handle, links, disk);
    let scrubber = Scrubber::new(config.directories().paths(), log, run.news.clone());
    let mut damage = None;
    let stop = until_stop(&run, handle, scrubber, ports, signal, &mut damage);
    apis.serve(config, &running, clients, stop).await;
    helpers.shutdown().await;
    Ok(Some(Served { running, damage }))
}

/// Starts the tasks that run beside the APIs.
fn start_helpers(
    run: &Run<'_>,
    handle: &Handle<KvMachine>,
    links: &Links,
    disk: Incarnation,
) -> JoinSet<()> {
    let gate = || Gate::new(handle.clone(), Arc::clone(&run.info));
    let mut helpers = JoinSet::new();
    if let Some(options) = &run.config.backups {
        helpers.spawn(
            backups::run(options.clone(), gate(), disk, run.metrics.backups.clone()).boxed(),
        );
    }
    if let Some(moves) = Moves::new(run.config, links, gate()) {
        helpers.spawn(moves.follow().boxed());
    }
    helpers
}

/// Waits for the signal to stop, or for `damage` that the running member cannot repair.
async fn until_stop(
    Run { config, info, .. }: &Run<'_>,
    handle: &Handle<KvMachine>,
    scrubber: Scrubber,
    ports: &mut KeptPorts,
    signal: impl Future<Output = &'static str>,
    damage: &mut Option<StopReason>,
) -> Stop {
    let scrub_state = async || scrub(handle).await;
    let outvoted = until_outvoted(handle.clone(), Arc::clone(info));
    let reason = tokio::select! {
        signal = signal => {
            tracing::info!(signal, "stopping");
            ports.close();
            return Stop::Asked;
        }
        reason = handle.failed_read() => reason,
        reason = scrubber.run(handle, config.scrub_interval, scrub_state), if config.auto_repair => reason,
        () = outvoted, if config.auto_repair => stop_reason::differs(),
    };
    tracing::error!(reason = %describe_stop(&reason), "stopping, because the data of this member is unusable");
    // Further damage must not end the current requests.
    handle.report_failed_read(reason.clone());
    *damage = Some(reason);
    Stop::Unusable
}

fn metrics(config: &ServerConfig, reserves: &Reserves, info: &ClusterInfo) -> Arc<Metrics> {
    let facts = Facts {
        member: info.member_id,
        version: info.emulated_version.clone(),
        quota_bytes: info.limits.quota_bytes,
        extensive: config.http.extensive_metrics,
    };
    let host = RunningHost { config: config.clone(), reserves: reserves.clone() };
    Arc::new(Metrics::with_host(Arc::new(host), &facts))
}

async fn start_member(
    Run { config, info, news, spawner, .. }: &Run<'_>,
    Opened { data, machine }: Opened,
    known: &Configuration,
    listeners: Vec<PeerListener>,
    links: &Links,
) -> Result<Running<KvMachine>, StartError> {
    let name = |(&id, member)| {
        // The member of a Consul server is named after its first address.
        let node = config.consul_links.as_ref().and_then(|_| node_name(machine.registry(), id));
        let published = node.or_else(|| Some(machine.member(id)?.name.clone()));
        (id, published.unwrap_or_else(|| Description::of(member).name))
    };
    let names = known.members.iter().map(name).collect();
    log_settings(config);
    tracing::info!(count = spawner.thread_count(), "client threads");
    let request_timeout_ms = ApiLimits::request_timeout_ms_for(config.election_timeout_ms);
    let mut replica = ReplicaConfig::new(raft_config(config, info.member_id), random_u64());
    let flush = flush_config(config);
    (replica.flush, replica.lag) = (Some(flush), LagConfig::for_log(&flush));
    replica.unstarted = unstarted_rules(machine.required_level());
    if let Some(interposer) = &config.interposer {
        replica = interposer.configure(replica);
    }
    // Without the scheme, because a switch to TLS is no move.
    let urls = config.peer_urls(config.member);
    let addresses = Vec::from_iter(urls.iter().map(|url| format!("{}:{}", url.host(), url.port())));
    let launch = Launch {
        paths: &config.directories().paths(),
        log: data,
        committed: machine.configuration().clone(),
        machine,
        members: known,
        names,
        listeners,
        links,
        address: &addresses.join(","),
        doubting: config.doubting,
        mends_entries: config.auto_repair,
        news,
        replica,
        config: RuntimeConfig {
            // Longer than the API's own timeout, which has the better message.
            request_timeout_ms: Some(request_timeout_ms + DRAIN_MS_MAX),
            ..RuntimeConfig::default()
        },
        options: options(),
    };
    let running = launch.run(|peers, handle| match &config.interposer {
        Some(interposer) => interposer.connect(peers, handle),
        None => Arc::new(peers),
    });
    let running = running.await?;
    if running.handle().is_quarantined() {
        tracing::warn!(
            "this member lost its data once: it replicates and serves data, but takes no part in \
             elections until it has caught up (with --auto-rejoin=false: until it is replaced)"
        );
    }
    running.handle().set_callers_runtime(tokio::runtime::Handle::current());
    running.handle().set_reinstating(config.auto_rejoin);
    running.handle().hold_commit_notices();
    Ok(running)
}

/// Only a start can be doubtful, so the level at the start decides. Until it is required, a member may
/// still run an earlier program.
fn unstarted_rules(required_level: u8) -> Unstarted {
    if required_level >= UNSTARTED_LEVEL { Unstarted::Skipped } else { Unstarted::Unpromoted }
}

fn raft_config(config: &ServerConfig, member: NodeId) -> Config {
    let request_timeout_ms = ApiLimits::request_timeout_ms_for(config.election_timeout_ms);
    // Leases rely on followers that wait for the election timeout, so they exclude an immediate
    // election when the leader's connection breaks.
    let (fast_failover_ms, lease_reads) = match config.lease_reads {
        LeaseMode::Off => (config.heartbeat_interval_ms.div_ceil(2), None),
        mode => {
            let serve = mode == LeaseMode::Serve;
            (0, Some(LeaseReads { serve, ..LeaseReads::new(config.election_timeout_ms) }))
        }
    };
    let command_bytes_max = ApiLimits::command_bytes_max_for(config.request_bytes_max);
    Config {
        election_timeout: ElectionTimeout::Randomized(config.election_timeout_ms),
        heartbeat_interval_ms: config.heartbeat_interval_ms,
        pre_vote: config.pre_vote,
        fast_failover_ms,
        lease_reads,
        proposal_timeout_ms: request_timeout_ms,
        read_timeout_ms: request_timeout_ms,
        catch_up_bytes_per_second_max: config.catch_up_bytes_per_second,
        command_bytes_max: command_bytes_max.max(quorate_store_machine::batch::BYTES_MAX),
        memory_bytes_max: config.memory_budget.log_bytes(),
        ..Config::new(member, random_u64())
    }
}

fn log_settings(config: &ServerConfig) {
    if config.allows_long_requests() {
        tracing::warn!(
            bytes = config.request_bytes_max,
            "--max-request-bytes exceeds the recommended 10 MiB: requests above it are refused until \
             all members run this version with such a limit, and delay other requests"
        );
    }
    tracing::info!(bytes = config.memory_budget.bytes, "memory budget");
    tracing::info!(lease_reads = ?config.lease_reads, "lease read mode");
    if !config.ignored_flags.is_empty() {
        tracing::info!(
            flags = config.ignored_flags.join(","),
            "ignored the flags of a new member: this one has data, which names its cluster"
        );
    }
}

/// A member that lags by more than the log holds needs a snapshot, which costs more than entries.
/// So more of the log is kept while a member is known to lag.
fn flush_config(config: &ServerConfig) -> FlushConfig {
    const KEPT_FOR_LAGGING: u64 = 8;
    let default = FlushConfig::default();
    let log_retained_bytes = config.log_retained_bytes;
    FlushConfig {
        log_retained_bytes,
        log_retained_bytes_max: log_retained_bytes.saturating_mul(KEPT_FOR_LAGGING),
        compaction_bytes_min: default.compaction_bytes_min.min(log_retained_bytes / 8),
        ..default
    }
}

fn cluster_info(config: &ServerConfig, identity: quorate_wal::Identity) -> ClusterInfo {
    let quota_bytes = config.quota_bytes.and_then(|bytes| i64::try_from(bytes).ok());
    ClusterInfo {
        cluster_id: ClusterId(identity.cluster),
        member_id: NodeId(identity.member),
        lost_writes: lost_writes::alarm(config),
        emulated_version: config.emulated_version.clone(),
        limits: ApiLimits {
            request_bytes_max: config.request_bytes_max,
            kv: KvLimits { txn_operations_max: config.txn_operations_max },
            request_timeout_ms: ApiLimits::request_timeout_ms_for(config.election_timeout_ms),
            leaderless_ms_max: ApiLimits::leaderless_ms_max_for(config.election_timeout_ms),
            watch: WatchLimits {
                progress_interval_ms: config.watch_progress_interval_ms,
                ..WatchLimits::default()
            },
            learners_max: config.learners_max,
            strict_reconfiguration: config.strict_reconfiguration,
            slow: config.slow,
            quota_bytes: quota_bytes.unwrap_or(ApiLimits::default().quota_bytes),
            ..ApiLimits::default()
        },
    }
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
