//! The test kit's cluster, with clients for the workloads and links that can be cut. The number of
//! a node also names its zone.

use std::path::{Path, PathBuf};

use testkit::database::{self, Node, Program, Setting};
use testkit::links::{Condition, Links};
use testkit::process::{Process, until};
use testkit::proxy::ANY_PORT;

use crate::client::Client;
use crate::protocol::{ADDRESS_VARIABLE, Request, Step};

/// How the nodes reach each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Network {
    /// Directly.
    Direct,
    /// Through proxies in this process, so that links can be [cut](Cluster::cut).
    Proxied,
}

/// Its processes end, and its data goes, when it is dropped.
pub struct Cluster {
    database: database::Cluster,
    links: Links,
}

/// A build of `quorate-range-tested`.
pub fn workload_program(path: &Path) -> Program {
    Program {
        path: path.to_owned(),
        prefix: &[],
        client_address: Setting::Variable(ADDRESS_VARIABLE),
    }
}

/// Connects to a node, once it has opened its data.
pub async fn connect(node: &Node) -> Client {
    let mut client = None;
    until("the node to listen", async || {
        client = Client::connect(&node.client_address()).await;
        client.is_some()
    })
    .await;
    client.expect("it has connected")
}

impl Cluster {
    /// Founds a cluster of `quorate-range-tested`, and waits until every node serves.
    pub async fn start(program: &Path, count: usize, network: Network, flags: &[&str]) -> Self {
        let mut links = Links::default();
        let mut database = database::Cluster::prepare(workload_program(program), count, flags);
        for (index, node) in database.nodes.iter_mut().enumerate() {
            node.flags.push(format!("--zone={}", index + 1));
            if network == Network::Proxied {
                node.advertised = Some(links.add(ANY_PORT, &node.peer).await.to_string());
            }
        }
        let mut cluster = Self { database, links };
        (0..count).for_each(|index| cluster.start_node(index));
        cluster.database.found().await;
        cluster.until_all_serve().await;
        cluster
    }

    /// Starts a node, without waiting for it.
    pub fn start_node(&mut self, index: usize) {
        self.links.start_process(index, || {
            self.database.start_node(index);
            self.database.nodes[index].running().id()
        });
    }

    /// kill -9.
    pub fn kill(&mut self, index: usize) {
        assert!(self.process(index).is_running(), "node {} has stopped by itself", index + 1);
        self.database.nodes[index].kill();
    }

    /// The process of a node that was not killed.
    pub fn process(&mut self, index: usize) -> &mut Process {
        self.database.nodes[index].running()
    }

    /// Cuts exactly these directions, each from one node to another.
    pub fn cut(&self, directions: &[(usize, usize)]) {
        self.links.heal();
        self.links.set(Condition::Cut, |from, to| directions.contains(&(from, to)));
    }

    /// The address of a node's port for workloads.
    pub fn address(&self, index: usize) -> String {
        self.database.nodes[index].client_address()
    }

    /// The data directory of a node.
    pub fn data_directory(&self, index: usize) -> PathBuf {
        self.database.nodes[index].data_directory()
    }

    /// What all runs of a node have logged.
    pub fn log(&self, index: usize) -> String {
        self.database.log(index)
    }

    /// Connects to a node, once it has opened its data.
    pub async fn client(&self, index: usize) -> Client {
        connect(&self.database.nodes[index]).await
    }

    /// Waits until each node reads, and all its replicas know a leader.
    pub async fn until_all_serve(&self) {
        for index in 0..self.database.nodes.len() {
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
        for index in 0..self.database.nodes.len() {
            self.client(index).await.ask(Request::Spread).await.expect("the node runs");
        }
    }
}
