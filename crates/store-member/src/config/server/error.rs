//! Errors in the configuration of a member. Each message names the flag and the remedy.

use std::path::PathBuf;

use quorate_net::url::{Url, UrlError};
use quorate_process::browser::InvalidOrigin;
use thiserror::Error;

use super::super::flags::FlagError;

/// Why a configuration is invalid. Each message is one line.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A flag of scheduled backups is invalid.
    #[error("--{flag}: {problem}")]
    Backups { flag: &'static str, problem: String },
    /// A flag is unknown, or its value is of the wrong kind.
    #[error(transparent)]
    Flag(#[from] FlagError),
    #[error("--config-file: cannot read {}: {}", path.display(), reason(*error))]
    File { path: PathBuf, error: std::io::ErrorKind },
    /// An unknown kind of token.
    #[error(
        "--auth-token: {0:?} is unknown: use simple, or jwt with its options, such as \
         jwt,sign-method=RS256,priv-key=FILE"
    )]
    TokenKind(String),
    /// A malformed or repeated option of tokens.
    #[error(
        "--auth-token: {0:?} is wrong: give each of pub-key, priv-key, sign-method and ttl at most \
         once, such as sign-method=RS256 or ttl=10m"
    )]
    TokenOption(String),
    /// A flag of Consul's API, although that is off.
    #[error("--{0} has no effect while Consul's API is off: set --consul-http-addr")]
    ConsulOff(&'static str),
    #[error("--emulated-version: {0:?} is not a version such as 3.7.1")]
    Version(String),
    #[error("--{flag}: {error}")]
    Url { flag: &'static str, error: UrlError },
    #[error("--name is empty: set it to the name of this member in --initial-cluster")]
    NameEmpty,
    /// A part of `--initial-cluster` is not `name=url`.
    #[error("--initial-cluster: {0:?} does not have the form name=url")]
    MemberForm(String),
    /// Two members with the same URL.
    #[error(
        "--initial-cluster has the same URL {url} for both {first:?} and {second:?}: give each member \
         its own"
    )]
    DuplicateUrl { url: Url, first: String, second: String },
    /// Only one of two flags that belong together.
    #[error("both --discovery-token and --discovery-endpoints must be set")]
    DiscoveryHalf,
    /// Two ways to find the initial members.
    #[error(
        "the first members can come from only one source: choose one of --initial-cluster, \
         --discovery-endpoints and --discovery-srv"
    )]
    DiscoveryAndCluster,
    /// `--initial-cluster` does not list this member.
    #[error(
        "this member's name {0:?} is not among the first members: add it to --initial-cluster or \
         correct --name"
    )]
    OwnNameMissing(String),
    /// The member advertises another URL than `--initial-cluster` lists.
    #[error(
        "--initial-cluster has {name}={cluster}, but --initial-advertise-peer-urls is {advertised}: \
         make them equal"
    )]
    OwnUrlDiffers {
        name: String,
        /// Its URL in `--initial-cluster`.
        cluster: Url,
        advertised: String,
    },
    /// The same for a member with several URLs.
    #[error(
        "--initial-cluster has {cluster}, but --initial-advertise-peer-urls is {advertised}: make \
         them equal"
    )]
    OwnUrlsDiffer {
        /// The member's part of `--initial-cluster`.
        cluster: String,
        advertised: String,
    },
    /// Two flags listen on the same port or Unix socket.
    #[error("--{second} and --{first} both listen on {url}: change the {} of one of them",
        if url.socket_path().is_some() { "path" } else { "port" })]
    SamePort {
        first: &'static str,
        second: &'static str,
        /// The second flag's URL with that port.
        url: Url,
    },
    /// The host of a listen URL is a name, not an IP address.
    #[error("--{flag}: cannot listen on a host name, so give an IP address ({url})")]
    BindName { flag: &'static str, url: Url },
    /// Clients cannot know the URLs of a member that does not listen on the default ones.
    #[error("--listen-client-urls needs --advertise-client-urls, so that clients can find it")]
    AdvertiseMissing,
    #[error("--{flag}: {value:?} is not a duration such as 10m, 5s or 100ms")]
    Duration { flag: &'static str, value: String },
    /// Not a size, or too small.
    #[error("--memory-budget: {0:?} is not a size of at least 8MiB, such as 512MiB or 2GB")]
    MemoryBudget(String),
    #[error(
        "--{flag}: {value:?} is not a number of revisions: use a number, or set \
         --auto-compaction-mode=periodic to keep history by age"
    )]
    Revisions { flag: &'static str, value: String },
    /// A certificate without its key, or a key without its certificate.
    #[error("--{given} is given without --{missing}: a certificate and its key go together")]
    TlsPair { given: &'static str, missing: &'static str },
    /// An https URL without a certificate.
    #[error(
        "--{flag} contains {url}, but no certificate is set: add --{cert} and --{key}, or --{automatic}"
    )]
    TlsMissing {
        /// The flag of the URL.
        flag: &'static str,
        url: Url,
        cert: &'static str,
        key: &'static str,
        /// The flag for a self-signed certificate.
        automatic: &'static str,
    },
    /// Two flags that exclude each other.
    #[error(
        "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive: remove one of \
         them"
    )]
    TlsAllowedBoth,
    /// Members could connect without a certificate.
    #[error(
        "--peer-verify-identity needs certificates: set --peer-trusted-ca-file, and use only https \
         in --listen-peer-urls"
    )]
    TlsIdentity,
    /// A caller without a certificate would pass a limit on certificates.
    #[error(
        "--{flag} would admit every caller, because none needs a certificate: remove it, or use \
         certificates of an authority and set --{authority}"
    )]
    TlsLimit { flag: &'static str, authority: &'static str },
    /// No browser would send this origin.
    #[error("--cors: {0}")]
    Origin(#[from] InvalidOrigin),
    /// No TLS version is enabled.
    #[error("--tls-min-version is later than --tls-max-version: change one of them")]
    TlsVersions,
    /// The cipher suites of TLS 1.3 cannot be configured.
    #[error("--cipher-suites does not apply to TLS 1.3, the only version allowed: remove it")]
    TlsSuites13,
    /// A number that must be positive.
    #[error("--{flag}[{value}] must be positive")]
    NotPositive { flag: &'static str, value: i64 },
    /// A number above its limit.
    #[error("--{flag}[{value}] is too large: at most {limit}")]
    TooLarge { flag: &'static str, value: u64, limit: u64 },
    /// Leases require pre-votes.
    #[error("--lease-reads requires pre-votes: remove --pre-vote=false")]
    LeaseWithoutPreVote,
    /// Elections would start although the leader is alive.
    #[error(
        "--election-timeout[{election_ms}ms] must be at least five times \
         --heartbeat-interval[{heartbeat_ms}ms]"
    )]
    ElectionTooShort { election_ms: u64, heartbeat_ms: u64 },
    /// A value that the flag does not accept.
    #[error("--{flag}: {value:?} is not one of {expected}")]
    Choice { flag: &'static str, value: String, expected: &'static str },
    /// A negative number for a flag that chooses its value at 0.
    #[error("--{flag}[{value}] must be positive, or 0 for the default")]
    Negative { flag: &'static str, value: i64 },
    /// The client threads would take file descriptors that the log and the clients need.
    #[error(
        "--client-threads[{threads}] needs a limit of {files_min} open files, but the limit is \
         {files_max}: use fewer threads, or raise `ulimit -n`"
    )]
    TooFewFiles {
        /// The value of the flag.
        threads: usize,
        /// The lowest limit that permits so many threads.
        files_min: u64,
        /// The limit of the process.
        files_max: u64,
    },
}

/// Why a file cannot be read. The standard library calls a missing file an "entity".
fn reason(error: std::io::ErrorKind) -> String {
    match error {
        std::io::ErrorKind::NotFound => "no such file".to_owned(),
        error => error.to_string(),
    }
}

impl ConfigError {
    /// Whether the command line is malformed, and not just refused.
    pub fn is_usage(&self) -> bool {
        matches!(self, Self::Flag(error) if error.is_usage())
    }
}
