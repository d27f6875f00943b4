//! The settings of a member.

use std::fmt::Display;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_net::audience::Audience;
use quorate_net::description::Description;
use quorate_net::mark::Doubting;
use quorate_net::tls::{TlsClient, TlsError, TlsOptions, TlsServer, TlsSide};
use quorate_net::transport::Links;
use quorate_net::url::Url;
use quorate_raft::Member;
use quorate_raft_runtime::upkeep::{DataPaths, ROOM_WAIT_DEFAULT};
use quorate_wal::WalConfig;

use crate::error::{Cause, StartError};
use crate::sockets::Sockets;
use crate::testing::Partition;
use crate::{group, hosts};

const SNAPSHOT_DIRECTORY: &str = "snapshots";
/// A request must fit into one record of the log and one frame between peers.
const COMMAND_BYTES_LIMIT: usize = 48 << 20;
const ELECTION_TIMEOUT_MIN: Duration = Duration::from_millis(50);
/// The longest of all timeouts.
const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The settings of one member, or of a [`Host`](crate::Host) and all its members. The start checks them.
#[derive(Clone, Debug)]
#[must_use]
pub struct Config {
    pub(crate) directory: PathBuf,
    address: String,
    peers: Vec<String>,
    listen_address: Option<String>,
    former_address: Option<String>,
    pub(crate) sockets: Option<Sockets>,
    tls: Option<Tls>,
    is_insecure: bool,
    pub(crate) election_timeout: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) join_timeout: Duration,
    pub(crate) command_bytes_max: usize,
    pub(crate) snapshot_after_bytes: u64,
    pub(crate) catch_up_bytes_per_second: u64,
    pub(crate) scrub_interval: Duration,
    pub(crate) doubting: Doubting,
    pub(crate) holds_level: bool,
    pub(crate) full_disk_timeout: Duration,
    /// Whether these are the settings of a [`Host`](crate::Host).
    pub(crate) is_of_host: bool,
    /// Only in a [`Cluster`](crate::testing::Cluster).
    pub(crate) partition: Option<Arc<Partition>>,
}

impl Config {
    /// A member that keeps its data in `directory`, and that the others reach at `address`. An
    /// address is `HOST:PORT`, or `unix://PATH`. Calls name the member by it. Beyond loopback, it needs
    /// [`tls`](Self::tls) or [`insecure`](Self::insecure).
    ///
    /// `peers` matter while the directory is empty:
    ///
    /// - If one of them is in a running group, the member joins that group. It waits until it is
    ///   [added](crate::Member::add_voter), unless it is a member that has lost its disk.
    /// - Otherwise, if they include `address`, they found a group. Give all founders the same list.
    ///   The group begins when all of them run: a founder that is down may have the data of an earlier
    ///   start.
    pub fn new(
        directory: impl Into<PathBuf>,
        address: impl Display,
        peers: impl IntoIterator<Item = impl Display>,
    ) -> Self {
        Self {
            directory: directory.into(),
            address: address.to_string(),
            peers: peers.into_iter().map(|peer| peer.to_string()).collect(),
            listen_address: None,
            former_address: None,
            sockets: None,
            tls: None,
            is_insecure: false,
            election_timeout: Duration::from_secs(1),
            request_timeout: Duration::from_secs(10),
            join_timeout: Duration::from_secs(60),
            command_bytes_max: 2 << 20,
            snapshot_after_bytes: 32 << 20,
            catch_up_bytes_per_second: 32 << 20,
            scrub_interval: Duration::from_secs(24 * 60 * 60),
            full_disk_timeout: ROOM_WAIT_DEFAULT,
            doubting: Doubting::OnEvidence,
            holds_level: false,
            is_of_host: false,
            partition: None,
        }
    }

    /// Listens here instead of at the member's address, for example on `0.0.0.0:7000`.
    pub fn listen_on(self, address: impl Display) -> Self {
        Self { listen_address: Some(address.to_string()), ..self }
    }

    /// Opens no port. The program accepts and opens the member's connections, so that both can share a port.
    pub fn sockets(self, sockets: Sockets) -> Self {
        Self { sockets: Some(sockets), ..self }
    }

    /// Accepts a directory that knows its member by this earlier address, because it has missed
    /// [`change_address`](crate::Member::change_address). It is not needed once the member has caught up.
    pub fn moved_from(self, address: impl Display) -> Self {
        Self { former_address: Some(address.to_string()), ..self }
    }

    /// Uses TLS between members. All members of a group must use it, from their first start on.
    pub fn tls(self, tls: Tls) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Allows addresses beyond loopback without [TLS](Self::tls). Every program that reaches the
    /// port can then read all data, and act as a member.
    pub fn insecure(self) -> Self {
        Self { is_insecure: true, ..self }
    }

    /// Sets how long a leader may be silent before it is replaced: 1 s by default, and at least
    /// 50 ms. Heartbeats take a tenth of it. A leader whose process ends is replaced at once.
    pub fn election_timeout(self, election_timeout: Duration) -> Self {
        Self { election_timeout, ..self }
    }

    /// Sets how long a call waits and retries: 10 s by default. It may take half a second longer.
    /// Reads and changes of members have two steps, and each step has this limit.
    pub fn request_timeout(self, request_timeout: Duration) -> Self {
        Self { request_timeout, ..self }
    }

    /// Sets how long a start waits for a group that has this member: 60 s by default. Founders wait
    /// for each other without a limit.
    pub fn join_timeout(self, join_timeout: Duration) -> Self {
        Self { join_timeout, ..self }
    }

    /// Limits the size of an encoded command: 2 MiB by default, and at most 48 MiB. Use the same
    /// limit on all members.
    pub fn command_bytes_max(self, command_bytes_max: usize) -> Self {
        Self { command_bytes_max, ..self }
    }

    /// Takes a snapshot after this many bytes of log, or after as many as the last snapshot had if
    /// that is more: 32 MiB by default. This much log also stays behind a snapshot, for members
    /// that lag. Up to eight times as much stays for a member that is known to need it.
    pub fn snapshot_after_bytes(self, snapshot_after_bytes: u64) -> Self {
        Self { snapshot_after_bytes, ..self }
    }

    /// Limits the rate of snapshots and old entries to each member, so that commands continue
    /// meanwhile: 32 MiB a second by default. It must exceed the rate of commands.
    pub fn catch_up_bytes_per_second(self, catch_up_bytes_per_second: u64) -> Self {
        Self { catch_up_bytes_per_second, ..self }
    }

    /// Sets the pause between two readings of the whole log and snapshot, which find and repair damage
    /// while other copies are intact: one day by default, and zero for never. The first reading begins
    /// within ten minutes of the start. It reads 4 MiB a second.
    pub fn scrub_interval(self, scrub_interval: Duration) -> Self {
        Self { scrub_interval, ..self }
    }

    /// Treats the directory as an outdated copy at each start. That protects against snapshots of
    /// virtual machines, which leave no evidence. The member then serves only after all others have
    /// answered, or after [`vouch`](crate::vouch).
    pub fn doubt_every_start(self) -> Self {
        Self { doubting: Doubting::Always, ..self }
    }

    /// Sets how long a member with a full disk waits for room before it [fails](crate::Stopped::Failed):
    /// one hour by default. It serves no calls meanwhile. With zero, it fails at once.
    pub fn full_disk_timeout(self, full_disk_timeout: Duration) -> Self {
        Self { full_disk_timeout, ..self }
    }

    pub(crate) fn paths(&self) -> DataPaths {
        DataPaths {
            log_parent: self.directory.clone(),
            state_parent: self.directory.clone(),
            state_name: SNAPSHOT_DIRECTORY,
        }
    }

    /// Keeps the group at its format level while this member runs, so that members can return to the
    /// previous release. At the level of 0.5.0, each command has an entry of its own, which is slower.
    pub fn hold_format_level(self) -> Self {
        Self { holds_level: true, ..self }
    }

    pub(crate) fn wal_config(&self) -> WalConfig {
        let default = WalConfig::default();
        let segment_bytes = self.snapshot_after_bytes.clamp(1 << 20, default.segment_bytes);
        WalConfig { segment_bytes, ..default }
    }

    /// Checks all settings, and returns the addresses.
    pub(crate) fn check(&self) -> Result<Addresses, StartError> {
        let timeouts = [
            self.election_timeout,
            self.request_timeout,
            self.join_timeout,
            self.full_disk_timeout,
        ];
        let rules = [
            (self.directory.as_os_str().is_empty(), "the directory is an empty path"),
            (
                !self.is_of_host && hosts::is_host(&self.directory),
                "the directory belongs to a Host",
            ),
            (self.peers.is_empty(), "there are no peers; for a group of one, give its own address"),
            (self.election_timeout < ELECTION_TIMEOUT_MIN, "election_timeout is below 50 ms"),
            (self.request_timeout.is_zero(), "request_timeout is 0"),
            (timeouts.iter().any(|it| *it > TIMEOUT_MAX), "a timeout exceeds one day"),
            (self.sockets.is_some() && self.listen_address.is_some(), "sockets excludes listen_on"),
            (self.command_bytes_max == 0, "command_bytes_max is 0"),
            (self.command_bytes_max > COMMAND_BYTES_LIMIT, "command_bytes_max exceeds 48 MiB"),
            (self.snapshot_after_bytes == 0, "snapshot_after_bytes is 0"),
            (self.catch_up_bytes_per_second == 0, "catch_up_bytes_per_second is 0"),
        ];
        if let Some((_, problem)) = rules.into_iter().find(|(is_broken, _)| *is_broken) {
            return Err(StartError::InvalidSetting(problem));
        }
        let invalid = |text: &str| StartError::InvalidAddress(text.to_owned());
        let member = |text: &String| self.member_url(text).ok_or_else(|| invalid(text));
        let own = member(&self.address)?;
        self.former_address.as_ref().map(member).transpose()?;
        let listen = match &self.listen_address {
            Some(text) => self.url(text).ok_or_else(|| invalid(text))?,
            None => own.clone(),
        };
        let peers: Vec<_> = self.peers.iter().map(member).collect::<Result<_, _>>()?;
        for url in [&own, &listen].into_iter().chain(&peers) {
            // The start checks a host name once it has resolved it.
            if let Some((ip, _)) = url.bind_address() {
                self.check_protection(url, ip)?;
            }
        }
        Ok(Addresses { own, listen, peers })
    }

    /// Refuses the directory of another member. `record` is the one in its log.
    pub(crate) fn check_owner(&self, record: &Member) -> Result<(), StartError> {
        let recorded = Description::of(record).peer_urls;
        let addresses = [&self.address].into_iter().chain(&self.former_address);
        let mut urls = addresses.filter_map(|address| self.member_url(address));
        if urls.any(|url| Url::lead_to_same(&recorded, &[url])) {
            return Ok(());
        }
        Err(StartError::OtherMember(group::address(record)))
    }

    pub(crate) fn links(&self, tls: Option<TlsClient>) -> Links {
        let connector = self.sockets.as_ref().map(|sockets| Arc::clone(&sockets.connector));
        Links { tls, audience: Audience::Library, connector, ..Links::default() }
    }

    pub(crate) fn allows_any_address(&self) -> bool {
        self.tls.is_some() || self.is_insecure
    }

    /// Refuses plain connections beyond loopback, unless the program has asked for them. `url` leads
    /// to `ip`.
    pub(crate) fn check_protection(&self, url: &Url, ip: IpAddr) -> Result<(), StartError> {
        if self.allows_any_address() || ip.to_canonical().is_loopback() {
            return Ok(());
        }
        Err(StartError::NeedsTls(address_of(url)))
    }

    /// `None` if the text is no address at which other members can reach one.
    pub(crate) fn member_url(&self, address: &str) -> Option<Url> {
        self.url(address)
            .filter(|url| url.bind_address().is_none_or(|(ip, _)| !ip.is_unspecified()))
    }

    fn url(&self, address: &str) -> Option<Url> {
        let (address, secure) = (address.trim(), if self.tls.is_some() { "s" } else { "" });
        // The member list separates its parts with these.
        if address.contains([',', '=', ' ']) {
            return None;
        }
        let url = match address.strip_prefix("unix://") {
            Some(path) => format!("unix{secure}://{path}"),
            None => format!("http{secure}://{}", address.to_lowercase()),
        };
        Url::parse(&url).ok()
    }

    /// Loads the certificates, if there are any.
    pub(crate) fn open_tls(&self) -> Result<Option<(TlsServer, TlsClient)>, StartError> {
        let Some(tls) = &self.tls else { return Ok(None) };
        let options = TlsOptions {
            cert_file: Some(tls.certificate.clone()),
            key_file: Some(tls.key.clone()),
            trusted_ca_file: Some(tls.authority.clone()),
            client_cert_auth: true,
            ..TlsOptions::new(TlsSide::Peer)
        };
        let server = TlsServer::open(&options).map_err(|error| tls_error(&error))?;
        let client = TlsClient::open(&options).map_err(|error| tls_error(&error))?;
        let server = server.verifying_identity(true).addressing(Audience::Library);
        Ok(Some((server, client.addressing(Audience::Library))))
    }
}

/// The error's own text names the flags of the server.
fn tls_error(error: &TlsError) -> StartError {
    let text = Audience::Library.reword(error);
    StartError::Tls(Cause::new(std::io::Error::other(text)))
}

/// The checked addresses of a [`Config`].
#[derive(Clone, Debug)]
pub(crate) struct Addresses {
    pub(crate) own: Url,
    pub(crate) listen: Url,
    pub(crate) peers: Vec<Url>,
}

/// An address as programs write it.
pub(crate) fn address_of(url: &Url) -> String {
    let scheme = if url.socket_path().is_some() { "unix://" } else { "" };
    format!("{scheme}{}", url.address())
}

/// A member's certificate, in PEM files. A member reads them again when they change.
#[derive(Clone, Debug)]
pub struct Tls {
    certificate: PathBuf,
    key: PathBuf,
    authority: PathBuf,
}

impl Tls {
    /// The certificate must be valid for the host in the member's address, for servers and for
    /// clients. `authority` has the certificates of the authorities that sign for members.
    pub fn new(
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        authority: impl Into<PathBuf>,
    ) -> Self {
        Self { certificate: certificate.into(), key: key.into(), authority: authority.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_loopback_a_member_needs_tls_or_consent() {
        let alone = |address: &str| Config::new("data", address, [address]);
        for address in ["127.0.0.2:1", "[::1]:1", "localhost:1", "unix:///run/member"] {
            assert!(alone(address).check().is_ok(), "{address}");
        }
        for config in [
            alone("192.0.2.1:1"),
            alone("[2001:db8::1]:1"),
            alone("127.0.0.1:1").listen_on("0.0.0.0:1"),
            alone("127.0.0.1:1").listen_on("[::]:1"),
            alone("192.0.2.1:1").listen_on("127.0.0.1:1"),
            Config::new("data", "127.0.0.1:1", ["192.0.2.1:1"]),
        ] {
            let error = config.check().unwrap_err().to_string();
            assert!(error.contains("Config::tls") && error.contains("Config::insecure"), "{error}");
            assert!(config.clone().insecure().check().is_ok());
            assert!(config.tls(Tls::new("pem", "key", "ca")).check().is_ok());
        }
    }
}
