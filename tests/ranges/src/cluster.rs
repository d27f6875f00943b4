//! A cluster of real nodes on loopback. The node with index `i` has the number `i + 1`,
//! which also names its zone.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use testkit::process::{self, Process, free_port, until};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::client::Client;
use crate::links::{Links, proxy};
use crate::protocol::{ADDRESS_VARIABLE, Request, Step};

/// Lines of each node's log that a failing test prints.
const LOG_LINES: usize = 30;

/// How the nodes reach each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Network {
    /// Directly.
    Direct,
    /// Through proxies in this process, so that links can be [cut](Cluster::cut).
    Proxied,
}

struct Node {
    peer_port: u16,
    advertised_port: u16,
    http_port: u16,
    workload_port: u16,
    process: Option<Process>,
}

/// Its processes end, and its data goes, when it is dropped.
pub struct Cluster {
    nodes: Vec<Node>,
    program: PathBuf,
    flags: Vec<String>,
    links: watch::Sender<Links>,
    directory: TempDir,
}

fn loopback(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

impl Cluster {
    /// Founds a cluster of `quorate-range-tested`, and waits until every node serves.
    pub async fn start(program: &Path, count: usize, network: Network, flags: &[&str]) -> Self {
        let links = watch::Sender::new(Links { processes: vec![0; count], ..Links::default() });
        let mut nodes = Vec::new();
        for index in 0..count {
            let [peer_port, http_port, workload_port] = [(); 3].map(|()| free_port());
            let mut advertised_port = peer_port;
            if network == Network::Proxied {
                advertised_port = free_port();
                let listener =
                    TcpListener::bind(loopback(advertised_port)).await.expect("it is free");
                tokio::spawn(proxy(listener, index, peer_port, links.subscribe()));
            }
            nodes.push(Node {
                peer_port,
                advertised_port,
                http_port,
                workload_port,
                process: None,
            });
        }
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let directory = tempfile::tempdir().expect("a directory");
        let mut cluster = Self { nodes, program: program.to_owned(), flags, links, directory };
        (0..count).for_each(|index| cluster.start_node(index));
        let mut init = process::program(program);
        init.args(["init", "--peer-address", &loopback(cluster.nodes[0].peer_port)]);
        let ended = process::run(init).await;
        assert_eq!(ended.status, Some(0), "{}", ended.stderr);
        cluster.until_all_serve().await;
        cluster
    }

    /// Starts a node, without waiting for it.
    pub fn start_node(&mut self, index: usize) {
        let join = Vec::from_iter(self.nodes.iter().map(|node| loopback(node.advertised_port)));
        let log = fs::File::options().create(true).append(true).open(self.log_path(index));
        let mut command = process::program(&self.program);
        command.args(["start", "--data-dir"]).arg(self.data_directory(index));
        let node = &mut self.nodes[index];
        command.args(["--peer-address", &loopback(node.peer_port), "--join", &join.join(",")]);
        command.args([
            "--advertise-address",
            &join[index],
            "--http-address",
            &loopback(node.http_port),
        ]);
        command.arg(format!("--zone={}", index + 1));
        command.args(&self.flags).env(ADDRESS_VARIABLE, loopback(node.workload_port));
        command.stderr(log.expect("the directory is writable"));
        // Within the lock, so that no proxy meets a connection of an unknown process.
        self.links.send_modify(|links| {
            links.processes[index] = node.process.insert(Process::start(&mut command)).id();
        });
    }

    /// kill -9.
    pub fn kill(&mut self, index: usize) {
        assert!(self.process(index).is_running(), "node {} has stopped by itself", index + 1);
        self.nodes[index].process = None;
    }

    /// The process of a node that was not killed.
    pub fn process(&mut self, index: usize) -> &mut Process {
        self.nodes[index].process.as_mut().expect("the node was started")
    }

    /// Cuts exactly these directions, each from one node to another.
    pub fn cut(&self, directions: &[(usize, usize)]) {
        self.links.send_modify(|links| links.cut = directions.iter().copied().collect());
    }

    /// The address of a node's port for workloads.
    pub fn address(&self, index: usize) -> String {
        loopback(self.nodes[index].workload_port)
    }

    /// The address of a node's health and metrics.
    pub fn http_address(&self, index: usize) -> String {
        loopback(self.nodes[index].http_port)
    }

    /// The data directory of a node.
    pub fn data_directory(&self, index: usize) -> PathBuf {
        self.directory.path().join(format!("n{}", index + 1))
    }

    /// What all runs of a node have logged.
    pub fn log(&self, index: usize) -> String {
        fs::read_to_string(self.log_path(index)).unwrap_or_default()
    }

    fn log_path(&self, index: usize) -> PathBuf {
        self.data_directory(index).with_extension("log")
    }

    /// Connects to a node, once it has opened its data.
    pub async fn client(&self, index: usize) -> Client {
        let mut client = None;
        until("the node to listen", async || {
            client = Client::connect(&self.address(index)).await;
            client.is_some()
        })
        .await;
        client.expect("it has connected")
    }

    /// Waits until each node reads, and all its replicas know a leader.
    pub async fn until_all_serve(&self) {
        for index in 0..self.nodes.len() {
            let client = self.client(index).await;
            let serves = async || {
                client.run(Step::Get(String::new())).await.is_ok()
                    && client.figures().await.leaderless == 0
            };
            until("the node to serve", serves).await;
        }
    }

    /// Splits before each key, and spreads the leaders.
    pub async fn split(&self, keys: impl Iterator<Item = String>) {
        let client = self.client(0).await;
        for key in keys {
            client.ask(Request::Split(key)).await.expect("the range splits");
        }
        self.until_all_serve().await;
        self.spread().await;
    }

    /// Starts to spread the leaders over the nodes.
    pub async fn spread(&self) {
        for index in 0..self.nodes.len() {
            self.client(index).await.ask(Request::Spread).await.expect("the node runs");
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for index in (0..self.nodes.len()).filter(|_| std::thread::panicking()) {
            let log = self.log(index);
            let lines = Vec::from_iter(log.lines());
            let last = &lines[lines.len().saturating_sub(LOG_LINES)..];
            eprintln!("--- node {}\n{}", index + 1, last.join("\n"));
        }
    }
}
