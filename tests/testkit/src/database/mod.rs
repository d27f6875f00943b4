//! A cluster of real database nodes on loopback. The node with index `i` has the number `i + 1`.

mod node;
mod operator;
#[cfg(feature = "sql")]
pub mod sql;

use std::process::Command;

pub use self::node::{Node, Program, S3_CREDENTIALS, Setting};
pub use self::operator::column;
use crate::process::{PATIENCE, run};
use crate::server::Directory;

/// Its processes end, and its data goes, when it is dropped.
pub struct Cluster {
    /// Its nodes.
    pub nodes: Vec<Node>,
    program: Program,
    flags: Vec<String>,
    directory: Directory,
}

impl Cluster {
    /// Prepares nodes that all have these flags, without starting them.
    pub fn prepare(program: Program, count: usize, flags: &[&str]) -> Self {
        let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        let mut cluster =
            Self { nodes: Vec::new(), program, flags, directory: Directory::create() };
        (0..count).for_each(|_| cluster.prepare_node(&[]));
        cluster
    }

    /// Prepares one more node with these flags, without starting it.
    pub fn prepare_node(&mut self, flags: &[&str]) {
        let server = self.directory.server(&format!("n{}", self.nodes.len() + 1));
        let mut node = Node::prepare(self.program.clone(), server);
        node.flags.extend(flags.iter().map(|&flag| flag.to_owned()));
        self.nodes.push(node);
    }

    /// Starts a node, without waiting for it.
    pub fn start_node(&mut self, index: usize) {
        let peers = self.nodes.iter().map(|node| node.advertised.as_deref().unwrap_or(&node.peer));
        let mut command = self.nodes[index].command();
        command.args(["--join", &Vec::from_iter(peers).join(",")]).args(&self.flags);
        // The machine's disk may be nearly full.
        self.nodes[index].spawn(command.arg("--disk-reserve=0"));
    }

    /// Founds the cluster, and waits until every node is ready.
    pub async fn init(self) -> Self {
        self.found().await;
        self.until_ready().await;
        self
    }

    /// Runs `quorate sql init`.
    pub async fn found(&self) {
        let ended = run(self.admin(&format!("init --wait={}s", PATIENCE.as_secs()))).await;
        assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    }

    /// Starts one more node with these flags, and waits until all are ready.
    pub async fn add_node(&mut self, flags: &[&str]) {
        self.prepare_node(flags);
        self.start_node(self.nodes.len() - 1);
        self.until_ready().await;
    }

    /// Waits for `/readyz` on all nodes that were not killed.
    pub async fn until_ready(&self) {
        for node in self.nodes.iter().filter(|node| node.process.is_some()) {
            node.until_page("/readyz", 200, "").await;
        }
    }

    /// The sum of a metric over the running nodes.
    pub async fn total(&self, metric: &str) -> u64 {
        let mut sum = 0;
        for node in self.nodes.iter().filter(|node| node.process.is_some()) {
            sum += node.metric(metric).await;
        }
        sum
    }

    /// A command below `quorate sql`.
    pub fn command(&self, arguments: &[&str]) -> Command {
        self.program.command(arguments)
    }

    /// A command for the peer port of the first node. Its arguments contain no space.
    pub fn admin(&self, line: &str) -> Command {
        self.nodes[0].admin(line)
    }

    /// What all runs of a node have logged.
    pub fn log(&self, index: usize) -> String {
        self.nodes[index].log()
    }
}
