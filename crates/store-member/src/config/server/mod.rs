//! Builds the configuration of one member from its flags.

mod auth;
mod cluster;
mod compaction;
mod consul;
mod corruption;
mod discovery;
mod error;

mod http;
mod logs;
mod memory;
#[cfg(test)]
mod tests;
mod tls;
mod traces;
mod urls;
mod values;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_net::identity::ClusterId;
use quorate_net::url::Url;
use quorate_process::limits::raise_file_limit;
use quorate_raft::NodeId;
use quorate_raft_founding::first_start::Founders;
use quorate_raft_founding::mark::Doubting;

pub use auth::{AuthOptions, JwtOptions, TokenOptions};
use cluster::InitialCluster;
pub(crate) use cluster::members_by_name;
use compaction::auto_compaction;
pub use consul::ConsulOptions;
use corruption::corruption_checks;
pub use discovery::{Discovery, DnsDiscovery, RegistryDiscovery};
pub use error::ConfigError;
pub use http::{ConnectionOptions, HttpOptions};
pub use logs::{LogFormat, LogOptions, LogOutput};
pub use memory::MemoryBudget;
pub use quorate_net::interfaces::own_address;
pub(crate) use tls::PeerCheck;
use tls::{check_urls, peer_check, tls_options};
pub(crate) use traces::SAMPLES_MAX;
pub use traces::TraceOptions;
use urls::{advertise_client_urls, check_ports, listen_urls};
use values::choose;

use super::backups::BackupOptions;
use super::flags::Flags;
use super::threads::ThreadCount;
use crate::interposer::Interposer;
pub use quorate_api::etcd::{AutoCompaction, CorruptionChecks, SlowLimits};
pub use quorate_net::tls::{TlsOptions, TlsSide, TlsVersion};

/// Several heartbeats must fit into an election timeout, so that losing one does no harm.
const ELECTION_HEARTBEATS_MIN: u64 = 5;
/// etcd's limit: a longer timeout could leave a cluster without a leader for minutes.
const ELECTION_MS_MAX: u64 = 50_000;
/// A request must fit into one record of the log and one frame between peers.
const REQUEST_BYTES_LIMIT: u64 = 48 << 20;
/// As in etcd, longer requests are allowed but not recommended.
const REQUEST_BYTES_RECOMMENDED: usize = 10 << 20;
/// Shorter intervals would flood clients with notices.
const WATCH_PROGRESS_MS_MIN: u64 = 100;
/// A configuration has room for this many learners.
const LEARNERS_LIMIT: u64 = 64;

/// The checked configuration of one member.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// Name of the member, unique in the cluster.
    pub name: String,
    /// Directory of its log and store.
    pub data_directory: PathBuf,
    /// Directory of its log, if that is not in `data_directory`: `--wal-dir`.
    pub wal_directory: Option<PathBuf>,
    /// Whether to remove all other members at the start: `--force-new-cluster`.
    pub force_new_cluster: bool,
    /// URLs to listen on for other members.
    pub listen_peer_urls: Vec<Url>,
    /// URLs to listen on for clients.
    pub listen_client_urls: Vec<Url>,
    /// Limits and timeouts of clients' connections.
    pub connections: ConnectionOptions,
    pub http: HttpOptions,
    pub client_tls: TlsOptions,
    pub peer_tls: TlsOptions,
    peer_check: PeerCheck,
    /// URLs where clients reach this member.
    pub advertise_client_urls: Vec<Url>,
    pub member: NodeId,
    pub cluster: ClusterId,
    /// All members. A member with data is missing if its flags do not name its peer URLs.
    pub members: BTreeMap<NodeId, ClusterMember>,
    /// Whether to create a cluster or to join one.
    pub initial_state: InitialState,
    /// How to find the initial members, if `members` only has this one.
    pub discovery: Option<Discovery>,
    /// Flags that were given and have no effect, because the member has data.
    pub ignored_flags: Vec<&'static str>,
    pub heartbeat_interval_ms: u64,
    /// Milliseconds without a leader before an election.
    pub election_timeout_ms: u64,
    /// Whether to run a pre-vote before each election.
    pub pre_vote: bool,
    /// Whether leases confirm reads, which relies on the clocks of all members.
    pub lease_reads: LeaseMode,
    pub request_bytes_max: usize,
    /// Maximum number of operations in a transaction.
    pub txn_operations_max: usize,
    /// How much history automatic compaction keeps: `--auto-compaction-retention`.
    pub auto_compaction: AutoCompaction,
    /// Maximum number of learners in the cluster: `--max-learners`.
    pub learners_max: usize,
    /// Milliseconds between progress notices to idle watchers: `--watch-progress-notify-interval`.
    pub watch_progress_interval_ms: u64,
    /// Whether to reject member changes that would lose the quorum: `--strict-reconfig-check`.
    pub strict_reconfiguration: bool,
    /// Bytes of the log that are kept although the store has their entries, so that a member that
    /// lags a little needs no snapshot. Eight times as many are kept for a member known to need
    /// them.
    pub log_retained_bytes: u64,
    /// Maximum rate of snapshots and old entries to a member that is far behind, in bytes per
    /// second.
    pub catch_up_bytes_per_second: u64,
    /// The etcd version to report: `--emulated-version`.
    pub emulated_version: String,
    /// Bytes at which puts are refused; `None` for no quota: `--quota-backend-bytes`.
    pub quota_bytes: Option<u64>,
    /// When to compare the members' data.
    pub corruption_checks: CorruptionChecks,
    /// Whether damaged data is replaced by that of a peer: `--auto-repair`.
    pub auto_repair: bool,
    /// Whether a member that lost its data returns by itself, and regains its vote: `--auto-rejoin`.
    pub auto_rejoin: bool,
    /// The pause between two readings of all data; zero for none: `--scrub-interval`.
    pub scrub_interval: Duration,
    /// Memory for index, connections and caches: `--memory-budget`.
    pub memory_budget: MemoryBudget,
    pub log: LogOptions,
    /// Requests that take longer are logged.
    pub slow: SlowLimits,
    pub traces: Option<TraceOptions>,
    /// Options of the users' passwords and tokens.
    pub auth: AuthOptions,
    pub consul: Option<ConsulOptions>,
    /// Makes the member a server of `consul agent`.
    pub consul_links: Option<quorate_consul::Links>,
    /// Gets Consul's settings after each reload.
    pub on_consul_reload: Option<fn(&quorate_consul::Settings)>,
    /// Comes between the member and its peers. No flag sets it.
    pub interposer: Option<Arc<dyn Interposer>>,
    pub(crate) backups: Option<BackupOptions>,
    pub(crate) client_threads: ThreadCount,
    pub(crate) founders: Founders,
    pub(crate) doubting: Doubting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Directories<'a> {
    /// Contains the store.
    pub data: &'a Path,
    /// Contains the directory of the log.
    pub log_parent: &'a Path,
}

impl<'a> Directories<'a> {
    /// The log is beside the store if `--wal-dir` is not set.
    pub fn new(data: &'a Path, wal: Option<&'a Path>) -> Self {
        Self { data, log_parent: wal.unwrap_or(data) }
    }
}

/// A member of the initial cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMember {
    pub name: String,
    /// The URLs where other members reach it. There is at least one.
    pub peer_urls: Vec<Url>,
}

/// What a member without data does when it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    /// Creates a cluster together with the other initial members.
    New,
    /// Joins a running cluster.
    Existing,
}

/// Use of leases for reads. `quorate_raft::LeaseReads` describes the assumptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseMode {
    /// A majority confirms every read.
    Off,
    /// The member keeps the promises that other members' leases need, but uses no lease itself.
    Promise,
    /// As leader, the member also serves reads under a lease.
    Serve,
}

fn request_bytes_max(flags: &Flags) -> Result<usize, ConfigError> {
    Ok(flags.positive("max-request-bytes")?.min(REQUEST_BYTES_LIMIT) as usize)
}

fn watch_progress_interval_ms(flags: &Flags) -> Result<u64, ConfigError> {
    Ok(flags.interval_ms("watch-progress-notify-interval")?.max(WATCH_PROGRESS_MS_MIN))
}

impl ServerConfig {
    /// Checks the flags of a member without data, and fills in etcd's defaults.
    ///
    /// # Errors
    /// The first invalid flag.
    pub fn from_flags(flags: &Flags) -> Result<Self, ConfigError> {
        Self::from_flags_and_data(flags, |_| false)
    }

    /// Checks the flags and fills in etcd's defaults. As in etcd, the flags of a new member are
    /// ignored if `has_data` finds a log in the data directory.
    ///
    /// # Errors
    /// The first invalid flag.
    pub fn from_flags_and_data(
        flags: &Flags,
        has_data: impl FnOnce(Directories<'_>) -> bool,
    ) -> Result<Self, ConfigError> {
        let name = Some(flags.value("name")).filter(|name| !name.is_empty());
        let name = name.ok_or(ConfigError::NameEmpty)?.to_owned();
        let Listening { listen_peer_urls, listen_client_urls, http, consul, client_tls, peer_tls } =
            Listening::from_flags(flags)?;
        let initial_state = initial_state(flags)?;
        let data_directory = data_directory(flags, &name);
        let wal_directory = wal_directory(flags);
        let has_data = has_data(Directories::new(&data_directory, wal_directory.as_deref()));
        let InitialCluster { member, cluster, members } = if has_data {
            InitialCluster::of_member_with_data(flags, &name)?
        } else {
            InitialCluster::from_flags(flags, &name, initial_state)?
        };
        let is_new = initial_state == InitialState::New && !has_data;
        let (heartbeat_interval_ms, election_timeout_ms) = timers(flags)?;
        let (pre_vote, lease_reads) = elections(flags)?;
        Ok(Self {
            data_directory,
            wal_directory,
            force_new_cluster: flags.is_on("force-new-cluster"),
            discovery: if is_new { Discovery::from_flags(flags)? } else { None },
            ignored_flags: if has_data { new_member_flags(flags) } else { Vec::new() },
            advertise_client_urls: advertise_client_urls(flags)?,
            initial_state,
            pre_vote,
            lease_reads,
            request_bytes_max: request_bytes_max(flags)?,
            txn_operations_max: flags.positive_up_to("max-txn-ops", u32::MAX.into())?,
            auto_compaction: auto_compaction(flags)?,
            watch_progress_interval_ms: watch_progress_interval_ms(flags)?,
            learners_max: flags.positive_up_to("max-learners", LEARNERS_LIMIT)?,
            strict_reconfiguration: flags.is_on("strict-reconfig-check"),
            log_retained_bytes: flags.positive("log-retained-bytes")?,
            catch_up_bytes_per_second: flags.positive("catch-up-bytes-per-second")?,
            emulated_version: emulated_version(flags)?,
            // As in etcd, a negative number means no quota.
            quota_bytes: flags.value("quota-backend-bytes").parse().ok().filter(|&bytes| bytes > 0),
            corruption_checks: corruption_checks(flags)?,
            auto_repair: flags.is_on("auto-repair"),
            peer_check: peer_check(flags, &peer_tls, &listen_peer_urls)?,
            auto_rejoin: flags.is_on("auto-rejoin"),
            scrub_interval: flags.duration("scrub-interval")?,
            memory_budget: MemoryBudget::from_flags(flags)?,
            log: LogOptions::from_flags(flags)?,
            slow: slow_limits(flags)?,
            traces: TraceOptions::from_flags(flags)?,
            auth: AuthOptions::from_flags(flags)?,
            consul,
            consul_links: None,
            on_consul_reload: None,
            interposer: None,
            backups: None,
            client_threads: ThreadCount::PerCore,
            founders: founders(flags),
            doubting: doubting(flags),
            name,
            listen_peer_urls,
            listen_client_urls,
            connections: ConnectionOptions::from_flags(flags)?,
            http,
            client_tls,
            peer_tls,
            member,
            cluster,
            members,
            heartbeat_interval_ms,
            election_timeout_ms,
        })
    }

    /// Adds the settings that depend on the process that runs the member: backups take credentials
    /// from its environment `variables`, and its limit of open files bounds the client threads.
    /// Raises that limit.
    ///
    /// # Errors
    /// The first invalid flag.
    pub fn for_this_process(
        self,
        flags: &Flags,
        variables: &[(String, String)],
    ) -> Result<Self, ConfigError> {
        Ok(Self {
            backups: BackupOptions::from_flags(flags, variables)?,
            client_threads: ThreadCount::from_flags(flags, raise_file_limit())?,
            ..self
        })
    }

    pub fn directories(&self) -> Directories<'_> {
        Directories::new(&self.data_directory, self.wal_directory.as_deref())
    }

    /// Consul's servers share a name or a key, so their certificates need not name their hosts.
    pub(crate) fn peer_check(&self) -> PeerCheck {
        match self.peer_check {
            PeerCheck::Host if self.consul_links.is_some() => PeerCheck::Skipped,
            check => check,
        }
    }

    /// Whether requests can be longer than recommended.
    pub(crate) fn allows_long_requests(&self) -> bool {
        self.request_bytes_max > REQUEST_BYTES_RECOMMENDED
    }

    /// The members other than this one.
    pub fn peers(&self) -> impl Iterator<Item = (NodeId, &ClusterMember)> {
        let members = self.members.iter().map(|(&id, member)| (id, member));
        members.filter(move |&(id, _)| id != self.member)
    }

    /// All URLs where other members reach this member, sorted. Empty if the flags do not list it.
    pub fn peer_urls(&self, member: NodeId) -> Vec<Url> {
        self.members.get(&member).map(|member| member.peer_urls.clone()).unwrap_or_default()
    }
}

/// A flag and its URLs.
type Ports<'a> = (&'static str, &'a [Url]);

fn client_ports<'a>(
    urls: &'a [Url],
    http: &'a HttpOptions,
    consul: Option<&'a ConsulOptions>,
) -> [Ports<'a>; 4] {
    [
        ("listen-client-urls", urls),
        ("listen-client-http-urls", &http.listen_urls),
        ("listen-metrics-urls", &http.metrics_urls),
        (consul::HTTP_FLAG, consul.map_or(&[], |consul| &consul.http_urls)),
    ]
}

/// The TLS options for clients, which must suit all their URLs.
fn client_tls(flags: &Flags, ports: &[Ports<'_>]) -> Result<TlsOptions, ConfigError> {
    let options = tls_options(flags, TlsSide::Client)?;
    ports.iter().try_for_each(|(flag, urls)| check_urls(&options, flag, urls))?;
    Ok(options)
}

/// The given flags that only matter to a member without data.
fn new_member_flags(flags: &Flags) -> Vec<&'static str> {
    const FLAGS: [&str; 6] = [
        "initial-cluster",
        "initial-cluster-state",
        "initial-cluster-token",
        "discovery-endpoints",
        "discovery-token",
        "discovery-srv",
    ];
    FLAGS.into_iter().filter(|flag| flags.text(flag).is_some()).collect()
}

fn initial_state(flags: &Flags) -> Result<InitialState, ConfigError> {
    const FLAG: &str = "initial-cluster-state";
    let states = [("new", InitialState::New), ("existing", InitialState::Existing)];
    choose(FLAG, flags.value(FLAG), "new, existing", &states)
}

/// Where a member listens, and with which certificates. These settings must fit each other.
struct Listening {
    listen_peer_urls: Vec<Url>,
    listen_client_urls: Vec<Url>,
    http: HttpOptions,
    consul: Option<ConsulOptions>,
    client_tls: TlsOptions,
    peer_tls: TlsOptions,
}

impl Listening {
    fn from_flags(flags: &Flags) -> Result<Self, ConfigError> {
        let listen_peer_urls = listen_urls(flags, "listen-peer-urls")?;
        let listen_client_urls = listen_urls(flags, "listen-client-urls")?;
        let http = HttpOptions::from_flags(flags)?;
        let consul = ConsulOptions::from_flags(flags)?;
        let client_ports = client_ports(&listen_client_urls, &http, consul.as_ref());
        check_ports(&[&[("listen-peer-urls", &listen_peer_urls[..])], &client_ports[..]].concat())?;
        let client_tls = client_tls(flags, &client_ports)?;
        let peer_tls = tls_options(flags, TlsSide::Peer)?;
        check_urls(&peer_tls, "listen-peer-urls", &listen_peer_urls)?;
        Ok(Self { listen_peer_urls, listen_client_urls, http, consul, client_tls, peer_tls })
    }
}

fn founders(flags: &Flags) -> Founders {
    if flags.is_on("initial-cluster-wait") { Founders::All } else { Founders::Majority }
}

fn doubting(flags: &Flags) -> Doubting {
    if flags.is_on("doubt-every-start") { Doubting::Always } else { Doubting::OnEvidence }
}

/// Clients parse the version to find out which features they can use.
fn emulated_version(flags: &Flags) -> Result<String, ConfigError> {
    let version = flags.value("emulated-version").to_owned();
    let parts: Vec<_> = version.split('.').map(str::parse::<u32>).collect();
    match parts[..] {
        [Ok(_), Ok(_), Ok(_)] => Ok(version),
        _ => Err(ConfigError::Version(version)),
    }
}

/// As in etcd, an empty directory counts as unset: it must not become the working directory.
fn data_directory(flags: &Flags, name: &str) -> PathBuf {
    match flags.value("data-dir") {
        "" => format!("{name}.etcd").into(),
        directory => directory.into(),
    }
}

fn wal_directory(flags: &Flags) -> Option<PathBuf> {
    match flags.value("wal-dir") {
        "" => None,
        directory => Some(directory.into()),
    }
}

fn timers(flags: &Flags) -> Result<(u64, u64), ConfigError> {
    let heartbeat_ms = flags.positive("heartbeat-interval")?;
    let election_ms = flags.positive("election-timeout")?;
    if heartbeat_ms.saturating_mul(ELECTION_HEARTBEATS_MIN) > election_ms {
        return Err(ConfigError::ElectionTooShort { election_ms, heartbeat_ms });
    }
    Ok((heartbeat_ms, flags.positive_up_to("election-timeout", ELECTION_MS_MAX)?))
}

/// As in etcd, a limit of 0 for the whole request means the default, and for its execution that every
/// request is logged.
fn slow_limits(flags: &Flags) -> Result<SlowLimits, ConfigError> {
    let request = match flags.duration("warning-unary-request-duration")? {
        Duration::ZERO => SlowLimits::default().request,
        limit => limit,
    };
    Ok(SlowLimits { request, apply: flags.duration("warning-apply-duration")? })
}

/// Leases rely on the promises of voters, which require pre-votes.
fn elections(flags: &Flags) -> Result<(bool, LeaseMode), ConfigError> {
    const FLAG: &str = "lease-reads";
    let pre_vote = flags.is_on("pre-vote");
    let modes =
        [("off", LeaseMode::Off), ("promise", LeaseMode::Promise), ("serve", LeaseMode::Serve)];
    let lease_reads = choose(FLAG, flags.value(FLAG), "off, promise, serve", &modes)?;
    if lease_reads != LeaseMode::Off && !pre_vote {
        return Err(ConfigError::LeaseWithoutPreVote);
    }
    Ok((pre_vote, lease_reads))
}
