//! Runs three members on free loopback ports, so that the first one shows all its metrics.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::relay;
use crate::program;

const LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);
const LOG_LINES: usize = 10;
/// The member that is scraped, the one that creates a certificate, and the one that is killed.
const OBSERVED: usize = 0;
const CERTIFIED: usize = 1;
const KILLED: usize = 2;

/// Dropping it kills its members.
pub(super) struct Cluster {
    program: PathBuf,
    addresses: [Addresses; 3],
    members: [Option<Member>; 3],
    /// After the members, so that they end before their data is deleted.
    folder: TempDir,
}

struct Addresses {
    peer: SocketAddr,
    /// Where its peers connect.
    advertised: SocketAddr,
    client: SocketAddr,
    consul: SocketAddr,
}

struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        // An error means that it has ended already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Cluster {
    pub(super) fn start(program: &Path) -> Result<Self> {
        let mut addresses = [(); 3].map(|()| {
            let peer = free_address();
            Addresses { peer, advertised: peer, client: free_address(), consul: free_address() }
        });
        addresses[OBSERVED].advertised = relay::start(addresses[OBSERVED].peer)?;
        let folder = tempfile::tempdir()?;
        let mut cluster =
            Self { program: program.to_owned(), addresses, members: [None, None, None], folder };

        // Only a certificate from a flag has a metric, so one member creates it for the other.
        cluster.spawn(CERTIFIED, cluster.command(CERTIFIED, "https").arg("--auto-tls"))?;
        let fixtures = cluster.data(CERTIFIED).join("fixtures/client");
        let (certificate, key) = (fixtures.join("cert.pem"), fixtures.join("key.pem"));
        let created = retry(|| {
            // The member writes the key first.
            ensure!(fs::read_to_string(&certificate)?.contains("-----END"), "it is incomplete");
            Ok(())
        });
        created.with_context(|| format!("no certificate:\n{}", cluster.log_of(CERTIFIED)))?;

        let mut observed = cluster.command(OBSERVED, "http");
        observed.arg("--cert-file").arg(certificate).arg("--key-file").arg(key);
        cluster.spawn(OBSERVED, observed.arg("--metrics=extensive"))?;
        Ok(cluster)
    }

    fn data(&self, member: usize) -> PathBuf {
        self.folder.path().join(format!("m{member}"))
    }

    fn command(&self, member: usize, client_scheme: &str) -> Command {
        let Addresses { peer, advertised, client, consul } = self.addresses[member];
        let peers = self.addresses.iter().enumerate();
        let peers: Vec<_> =
            peers.map(|(index, it)| format!("m{index}=http://{}", it.advertised)).collect();
        let mut command = program::command(&self.program);
        command.arg("server").arg("--data-dir").arg(self.data(member)).args([
            format!("--name=m{member}"),
            format!("--initial-cluster={}", peers.join(",")),
            // One member starts late.
            "--initial-cluster-wait=false".to_owned(),
            format!("--listen-peer-urls=http://{peer}"),
            format!("--initial-advertise-peer-urls=http://{advertised}"),
            format!("--listen-client-urls={client_scheme}://{client}"),
            format!("--advertise-client-urls={client_scheme}://{client}"),
            format!("--consul-http-addr={consul}"),
            "--log-level=warn".to_owned(),
        ]);
        command
    }

    fn spawn(&mut self, member: usize, command: &mut Command) -> Result<()> {
        let log = File::create(self.data(member).with_extension("log"))?;
        let child = command.stdout(log.try_clone()?).stderr(log).spawn()?;
        self.members[member] = Some(Member(child));
        Ok(())
    }

    /// Causes the events without which some metrics have no sample: health checks, and a broken
    /// connection from a peer.
    pub(super) fn cause_events(&mut self) -> Result<()> {
        if self.members[KILLED].is_none() {
            self.spawn(KILLED, &mut self.command(KILLED, "http"))?;
        }
        get(self.addresses[KILLED].client, "/readyz")?;
        self.get("/readyz")?;
        self.members[KILLED] = None;
        // The observed member needs a moment to notice.
        thread::sleep(PAUSE);
        Ok(())
    }

    /// Requests a page of the observed member.
    pub(super) fn get(&self, path: &str) -> Result<String> {
        get(self.addresses[OBSERVED].client, path)
    }

    /// The last warnings and errors of the observed member.
    pub(super) fn log(&self) -> String {
        self.log_of(OBSERVED)
    }

    fn log_of(&self, member: usize) -> String {
        let log = fs::read_to_string(self.data(member).with_extension("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
    }
}

fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, testkit_core::free_port()).into()
}

/// Runs a node of the database until it is ready, and returns its metrics.
pub(super) fn scrape_sql_node(program: &Path) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let [peer, http, sql] = [(); 3].map(|()| free_address());
    let mut command = program::command(program);
    command.args(["sql", "start", "--log-level=warn", "--disk-reserve=0", "--data-dir"]);
    command.arg(folder.path()).arg(format!("--sql-address={sql}"));
    command.args([format!("--peer-address={peer}"), format!("--http-address={http}")]);
    let _node = Member(command.spawn()?);
    retry(|| get(http, "/readyz"))?;
    get(http, "/metrics")
}

/// Repeats an attempt until it succeeds. After the time limit, returns the last error.
pub(super) fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed() < LIMIT => thread::sleep(PAUSE),
            result => return result,
        }
    }
}

/// Uses HTTP/1.0, whose answer has no chunks and ends with the connection.
fn get(address: SocketAddr, path: &str) -> Result<String> {
    let mut answer = String::new();
    let exchange = TcpStream::connect(address).and_then(|mut stream| {
        stream.set_read_timeout(Some(LIMIT))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
        stream.read_to_string(&mut answer)
    });
    exchange.with_context(|| format!("no answer to {path} from {address}"))?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    ensure!(head.split(' ').nth(1) == Some("200"), "{path} failed: {answer}");
    Ok(body.to_owned())
}
