//! The command line, and the settings that follow from it.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use clap::{Args, value_parser};
use quorate_net::tls::{TlsClient, TlsOptions, TlsSide};
use quorate_process::browser::{Sites, parse_origin};
use quorate_process::limits::{cgroup_memory, read_text};
use quorate_process::units::{parse_duration, parse_size};
use quorate_range_placement::{FormatLevel, Release};

use crate::address::Address;
use crate::error::NodeError;
use crate::hello::{Dialer, Protection};
use crate::tasks::THREADS_MAX;

/// The default of `--peer-address`.
pub const PEER_ADDRESS: &str = "127.0.0.1:5480";
/// These two limits bound the size of a handshake.
pub(crate) const FOUNDERS_MAX: usize = 64;
const ZONE_BYTES_MAX: usize = 64;

const MEMORY_BYTES_MIN: usize = 128 << 20;
const MEMORY_BYTES_DEFAULT: usize = 1 << 30;

/// The flags of `quorate sql start`.
#[derive(Debug, Args)]
pub struct StartFlags {
    /// Directory of the node's data.
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) data_dir: PathBuf,
    /// Address on which to listen for other nodes.
    #[arg(long, value_name = "IP:PORT", default_value = PEER_ADDRESS, value_parser = local_address)]
    pub(crate) peer_address: Address,
    /// Address at which other nodes reach this one [default: --peer-address].
    #[arg(long, value_name = "HOST:PORT")]
    advertise_address: Option<Address>,
    /// Address on which to serve the console, health and metrics.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:5481", value_parser = local_address)]
    pub(crate) http_address: Address,
    /// Other web sites whose pages may use --http-address, each as SCHEME://HOST, separated by commas.
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', value_parser = parse_origin)]
    cors: Vec<String>,
    /// Addresses of any nodes of a running cluster, or of all founding nodes, separated by commas.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub(crate) join: Vec<Address>,
    /// Name for nodes that may fail together, such as a rack. Replicas spread over zones.
    #[arg(long, value_name = "NAME", value_parser = zone)]
    pub(crate) zone: Option<String>,
    /// Memory of the node, at least 128MiB [default: 1GiB, or half the limit of a smaller cgroup].
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    memory: Option<usize>,
    /// Threads that run statements, up to 256 (0: one for each core).
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    #[arg(value_parser = value_parser!(u16).range(..=THREADS_MAX as i64))]
    pub(crate) client_threads: u16,
    /// Size above which a range splits, unless the setting quorate.range_max_bytes is set.
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = range_size)]
    range_max_bytes: u64,
    /// Time for which old versions stay readable.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
    pub(crate) history: Duration,
    /// Free space below which the disk counts as full [default: 1/8 of the disk, from 64MiB to 1GiB].
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(crate) disk_reserve: Option<u64>,
    /// Time after SIGTERM in which /readyz fails and the node still serves, for load balancers.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = pause)]
    pub(crate) drain_delay: Duration,
    /// Time after --drain-delay in which open transactions may end.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = pause)]
    pub(crate) drain_timeout: Duration,
    /// Format level above which the cluster must not rise, so that nodes can return to an older release. At least 3.
    #[arg(long, value_name = "LEVEL", value_parser = format_level)]
    pub(crate) hold_format_level: Option<FormatLevel>,
    /// Ask all other nodes before voting, at each start. Protects against disks that are rolled back in place. A start of all nodes after a crash, or a vouch, then ends all feeds and slots.
    #[arg(long)]
    pub(crate) doubt_every_start: bool,
    #[command(flatten)]
    pub(crate) security: Security,
    /// Certificate of the SQL and HTTP ports: NAME.pem of `quorate cert member`.
    #[arg(long, value_name = "FILE", requires = "key_file")]
    pub(crate) cert_file: Option<PathBuf>,
    /// Key of --cert-file.
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// CA certificates that verify SQL clients. A client whose certificate names its user needs no password.
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    pub(crate) trusted_ca_file: Option<PathBuf>,
    /// List of revoked certificates of SQL clients.
    #[arg(long, value_name = "FILE", requires = "trusted_ca_file")]
    pub(crate) client_crl_file: Option<PathBuf>,
    /// Lowest level to log: error, warn, info or debug.
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub(crate) log_level: tracing::Level,
}

/// The flags of `quorate sql init`.
#[derive(Debug, Args)]
pub struct InitFlags {
    /// Time to wait for nodes that do not answer yet.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration)]
    pub wait: Duration,
    /// The nodes.
    #[command(flatten)]
    pub cluster: crate::ClusterFlags,
}

#[derive(Debug, Args)]
pub(crate) struct Security {
    /// Certificate for connections between nodes: NAME-peer.pem of `quorate cert member`.
    #[arg(long, value_name = "FILE", requires_all = ["peer_key_file", "peer_trusted_ca_file"])]
    pub(crate) peer_cert_file: Option<PathBuf>,
    /// Key of --peer-cert-file.
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_key_file: Option<PathBuf>,
    /// CA certificates that verify other nodes: peer-ca.pem.
    #[arg(long, value_name = "FILE", requires = "peer_cert_file")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Allow any address without certificates and passwords (an open port exposes all data).
    #[arg(long)]
    pub(crate) insecure: bool,
}

impl Security {
    /// The TLS settings for a process that listens on these peer addresses, or dials them.
    pub(crate) fn peer_tls<'a>(
        &self,
        addresses: impl IntoIterator<Item = &'a Address>,
    ) -> Result<Option<TlsOptions>, NodeError> {
        if self.peer_cert_file.is_none() {
            let flags = "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file";
            addresses.into_iter().try_for_each(|address| self.permit_plain(address, flags))?;
            return Ok(None);
        }
        Ok(Some(TlsOptions {
            cert_file: self.peer_cert_file.clone(),
            key_file: self.peer_key_file.clone(),
            trusted_ca_file: self.peer_trusted_ca_file.clone(),
            ..TlsOptions::new(TlsSide::Peer)
        }))
    }

    /// Fails at once if it could not dial one of these addresses.
    pub(crate) fn dialer(&self, addresses: &[Address]) -> Result<Dialer, NodeError> {
        let protection = match self.peer_tls(addresses)? {
            Some(options) => Protection::Tls(TlsClient::open(&options)?),
            None if self.insecure => Protection::Insecure,
            None => Protection::Loopback,
        };
        Ok(Dialer { protection, barred: Vec::new() })
    }

    fn permit_plain(&self, address: &Address, flags: &'static str) -> Result<(), NodeError> {
        if self.insecure || address.is_loopback() {
            return Ok(());
        }
        Err(NodeError::Unprotected { address: address.clone(), flags })
    }
}

impl StartFlags {
    /// The value of `--memory`. The default is fixed at the first call.
    pub(crate) fn memory(&self) -> usize {
        static DEFAULT: LazyLock<usize> =
            LazyLock::new(|| default_memory(cgroup_memory(&read_text)));
        self.memory.unwrap_or_else(|| *DEFAULT)
    }

    pub(crate) fn advertised(&self) -> &Address {
        self.advertise_address.as_ref().unwrap_or(&self.peer_address)
    }

    /// The list of `--join`. This node comes first if the list omits it.
    pub(crate) fn founders(&self) -> Result<Vec<Address>, NodeError> {
        let mut founders = self.join.clone();
        if !founders.contains(self.advertised()) {
            founders.insert(0, self.advertised().clone());
        }
        if founders.len() > FOUNDERS_MAX {
            return Err(NodeError::TooManyFounders);
        }
        for (position, address) in founders.iter().enumerate() {
            if address.is_wildcard() {
                return Err(NodeError::Wildcard(address.clone()));
            }
            if founders[..position].contains(address) {
                return Err(NodeError::RepeatedFounder(address.clone()));
            }
        }
        Ok(founders)
    }

    pub(crate) fn peer_tls(&self) -> Result<Option<TlsOptions>, NodeError> {
        self.security.peer_tls(self.founders()?.iter().chain([&self.peer_address]))
    }

    /// As [`Security::dialer`], for a node.
    pub(crate) fn dialer(&self, addresses: &[Address]) -> Result<Dialer, NodeError> {
        let mut dialer = self.security.dialer(addresses)?;
        if matches!(dialer.protection, Protection::Loopback) {
            dialer.protection = Protection::OwnUser;
        }
        Ok(dialer)
    }

    pub(crate) fn client_tls(&self, address: &Address) -> Result<Option<TlsOptions>, NodeError> {
        if self.cert_file.is_none() {
            self.security.permit_plain(address, "--cert-file and --key-file")?;
            return Ok(None);
        }
        let (cert_file, key_file) = (self.cert_file.clone(), self.key_file.clone());
        Ok(Some(TlsOptions { cert_file, key_file, ..TlsOptions::new(TlsSide::Client) }))
    }

    pub(crate) fn sites(&self) -> Sites {
        Sites { origins: self.cors.clone(), hosts: Vec::new(), setting: Some("--cors") }
    }

    pub(crate) fn release(&self, required: FormatLevel) -> Release {
        let offered = self.hold_format_level.unwrap_or(FormatLevel::LATEST);
        Release { offered, required, ..Release::current() }
    }

    pub(crate) fn cluster_config(&self, required: FormatLevel) -> quorate_range_cluster::Config {
        let defaults = quorate_range_cluster::Config::default();
        let history_ms = self.history.as_millis() as u64;
        quorate_range_cluster::Config {
            release: self.release(required),
            range_bytes_max: self.range_max_bytes,
            history_ms,
            collection_interval_ms: (history_ms / 4).clamp(1000, defaults.collection_interval_ms),
            ..defaults
        }
    }
}

/// Parses an address to listen on.
pub fn local_address(text: &str) -> Result<Address, &'static str> {
    let address = text.parse().ok().filter(|it: &Address| it.url().bind_address().is_some());
    address.ok_or("expected an IP address and a port above 0, such as 0.0.0.0:5480")
}

fn format_level(text: &str) -> Result<FormatLevel, &'static str> {
    text.parse()
        .ok()
        .and_then(FormatLevel::known)
        .ok_or("expected a format level that this program knows, such as 3")
}

fn zone(text: &str) -> Result<String, &'static str> {
    // Rules list their zones with commas.
    let is_valid = text.len() <= ZONE_BYTES_MAX
        && text.trim() == text
        && !text.contains(|c: char| c == ',' || c.is_control());
    is_valid
        .then(|| text.to_owned())
        .ok_or("expected at most 64 bytes, without commas or outer spaces")
}

fn size(text: &str) -> Result<u64, &'static str> {
    parse_size(text).ok_or("expected a size such as 512MiB or 2GB")
}

fn memory(text: &str) -> Result<usize, &'static str> {
    let bytes = usize::try_from(size(text)?).ok();
    bytes.filter(|&bytes| bytes >= MEMORY_BYTES_MIN).ok_or("a node needs at least 128MiB")
}

/// The other half of a cgroup is for the system's cache of the node's files.
fn default_memory(cgroup_bytes: Option<u64>) -> usize {
    let half = cgroup_bytes.and_then(|bytes| usize::try_from(bytes / 2).ok());
    half.unwrap_or(usize::MAX).clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_DEFAULT)
}

fn range_size(text: &str) -> Result<u64, &'static str> {
    Some(size(text)?).filter(|&bytes| bytes >= 1 << 10).ok_or("expected at least 1KiB")
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let permitted = Duration::from_secs(1)..=Duration::from_hours(10 * 365 * 24);
    let duration = parse_duration(text).filter(|duration| permitted.contains(duration));
    duration.ok_or("expected a duration from 1s to 10y, such as 90s or 2h")
}

fn pause(text: &str) -> Result<Duration, &'static str> {
    let pause = parse_duration(text).filter(|pause| *pause <= Duration::from_hours(24));
    pause.ok_or("expected a duration from 0s to 24h, such as 30s")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn the_default_memory_respects_a_smaller_cgroup() {
        let limits = [None, Some(u64::MAX), Some(2 << 30), Some(1 << 30), Some(200 << 20)];
        assert_eq!(limits.map(|limit| default_memory(limit) >> 20), [1024, 1024, 1024, 512, 128]);
    }

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: StartFlags,
    }

    #[derive(Debug, thiserror::Error)]
    #[error(transparent)]
    enum Refusal {
        Syntax(#[from] clap::Error),
        Setting(#[from] NodeError),
    }

    fn check(line: &str) -> Result<(), Refusal> {
        let words = ["start", "--data-dir=d"].into_iter().chain(line.split_whitespace());
        let Line { flags } = Line::try_parse_from(words)?;
        flags.peer_tls()?;
        flags.client_tls(&flags.http_address)?;
        Ok(())
    }

    #[test]
    fn only_loopback_needs_no_protection() {
        check("--join localhost:1,[::1]:2").unwrap();
        let peer = "--peer-cert-file c --peer-key-file k --peer-trusted-ca-file a";
        let http = "--cert-file c --key-file k";
        for (line, right, wrong) in [
            ("--peer-address 0.0.0.0:1 --advertise-address 127.0.0.1:1", peer, http),
            ("--advertise-address db1:1", peer, http),
            ("--join db2:1", peer, http),
            ("--http-address [::]:1", http, peer),
        ] {
            let error = check(&format!("{line} {wrong}")).expect_err(line);
            assert!(error.to_string().contains("not a loopback address"), "{error}");
            check(&format!("{line} {right}")).expect(line);
            check(&format!("{line} --insecure")).expect(line);
        }
    }

    #[test]
    fn mistakes_name_their_remedy() {
        for (line, expected) in [
            ("--memory 127MiB", "at least 128MiB"),
            ("--hold-format-level 0", "such as 3"),
            ("--hold-format-level 9", "that this program knows"),
            ("--zone a,b", "without commas"),
            ("--drain-delay 5", "such as 30s"),
            ("--history 10", "such as 90s"),
            ("--range-max-bytes 64", "at least 1KiB"),
            ("--join db1", "a host and a port"),
            ("--join http://db1:1", "a host and a port"),
            ("--join db1:1,DB1:1", "twice"),
            ("--peer-address db1:1", "an IP address"),
            ("--peer-address 0.0.0.0:1 --insecure", "--advertise-address"),
            ("--peer-cert-file c --peer-key-file k", "--peer-trusted-ca-file"),
        ] {
            let error = check(line).expect_err(line);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
