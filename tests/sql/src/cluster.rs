//! A cluster of real nodes on loopback. The node with index `i` has the number `i + 1`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use quorate_sql_client::{Connection, Target};
use tempfile::TempDir;
use testkit::http_client::{get, try_ask};
use testkit::process::{self, Process, free_port};

/// Lines of each node's log that a failing test prints.
const LOG_LINES: usize = 20;
/// A debug build on a busy machine needs long to work through a bulk load.
const PATIENCE: Duration = Duration::from_secs(240);
const POLL: Duration = Duration::from_millis(50);

/// The only settings of S3 that its processes have.
pub const S3_CREDENTIALS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "TESTKEYID"), ("AWS_SECRET_ACCESS_KEY", "test-secret")];

/// One of its nodes.
pub struct Node {
    /// Its SQL port.
    pub port: u16,
    /// Its peer address.
    pub peer: String,
    /// Its HTTP address.
    pub http: String,
    /// Its own flags, from its next start on.
    pub flags: Vec<String>,
    /// Dropping it is `kill -9`.
    pub process: Option<Process>,
}

/// Its processes end, and its data goes, when it is dropped.
pub struct Cluster {
    /// Its nodes.
    pub nodes: Vec<Node>,
    program: PathBuf,
    flags: Vec<String>,
    directory: TempDir,
}

/// The database `postgres` on a local port.
pub fn url(port: u16) -> String {
    format!("postgres://postgres@127.0.0.1:{port}/postgres")
}

/// Opens a session there.
pub async fn connect(port: u16) -> Connection {
    Connection::open(&url(port).parse().expect("a URL")).await.expect("the server admits postgres")
}

/// Runs statements that must succeed. Returns the last one's rows, with `|` between the fields.
pub async fn rows(connection: &mut Connection, sql: &str) -> Vec<String> {
    let answer = connection.query(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    let fields =
        |row: Vec<Option<String>>| Vec::from_iter(row.into_iter().map(Option::unwrap_or_default));
    answer.rows.into_iter().map(|row| fields(row).join("|")).collect()
}

/// Waits until the condition holds, for minutes if need be.
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !holds().await {
        assert!(began.elapsed() < PATIENCE, "waited in vain for {what}");
        tokio::time::sleep(POLL).await;
    }
}

impl Node {
    fn new() -> Self {
        let [peer, http] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        Self { port: free_port(), peer, http, flags: Vec::new(), process: None }
    }

    /// Its database `postgres`.
    pub fn target(&self) -> Target {
        url(self.port).parse().expect("a URL")
    }

    /// Its process, which must run.
    pub fn running(&mut self) -> &mut Process {
        self.process.as_mut().expect("the node was started")
    }

    /// A metric, named without the prefix `quorate_sql_`.
    pub async fn metric(&self, name: &str) -> u64 {
        let (page, prefix) =
            (get(&self.http, "/metrics").await.body, format!("quorate_sql_{name} "));
        page.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect(name)
    }
}

impl Cluster {
    /// Starts nodes of `quorate-sql-tested`, which wait for [`Self::init`].
    pub fn waiting(program: &Path, count: usize, flags: &[&str]) -> Self {
        let mut cluster = Self {
            nodes: (0..count).map(|_| Node::new()).collect(),
            program: program.to_owned(),
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            directory: tempfile::tempdir().expect("a directory"),
        };
        (0..count).for_each(|index| cluster.start_node(index));
        cluster
    }

    /// Founds the cluster, and waits until every node is ready.
    pub async fn init(self) -> Self {
        self.found().await;
        self.until_ready().await;
        self
    }

    /// Runs `quorate sql init`.
    pub async fn found(&self) {
        let ended =
            process::run(self.command(&["init", "--peer-address", &self.nodes[0].peer])).await;
        assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    }

    /// A command below `quorate sql`.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = process::program(&self.program);
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"AWS_"))
        {
            command.env_remove(name);
        }
        command.args(arguments).envs(S3_CREDENTIALS);
        command
    }

    /// Starts one more node with these flags, and waits until all are ready.
    pub async fn add_node(&mut self, flags: &[&str]) {
        self.nodes.push(Node {
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            ..Node::new()
        });
        self.start_node(self.nodes.len() - 1);
        self.until_ready().await;
    }

    /// A command for the peer port of the first node. Its arguments contain no space.
    pub fn admin(&self, line: &str) -> Command {
        let mut command = self.command(&Vec::from_iter(line.split(' ')));
        command.args(["--peer-address", &self.nodes[0].peer]);
        command
    }

    /// Starts a node, without waiting for it.
    pub fn start_node(&mut self, index: usize) {
        let join = Vec::from_iter(self.nodes.iter().map(|node| node.peer.as_str())).join(",");
        let Node { port, peer, http, flags, .. } = &self.nodes[index];
        let mut command = self.command(&[
            "start",
            "--join",
            &join,
            "--peer-address",
            peer,
            "--http-address",
            http,
        ]);
        command.arg(format!("--sql-address=127.0.0.1:{port}")).args(&self.flags).args(flags);
        command
            .arg("--disk-reserve=0")
            .arg("--data-dir")
            .arg(self.log_path(index).with_extension(""));
        let log = fs::File::options().create(true).append(true).open(self.log_path(index));
        command.stderr(log.expect("the directory is writable"));
        self.nodes[index].process = Some(Process::start(&mut command));
    }

    /// Waits for `/readyz` on all nodes that were not killed.
    pub async fn until_ready(&self) {
        for node in self.nodes.iter().filter(|node| node.process.is_some()) {
            let ask = || try_ask(&node.http, "GET", "/readyz", &[], "");
            eventually("the node to be ready", async || {
                ask().await.is_ok_and(|it| it.status == 200)
            })
            .await;
        }
    }

    /// Opens a session on a node.
    pub async fn connect(&self, index: usize) -> Connection {
        connect(self.nodes[index].port).await
    }

    /// What a node has logged so far.
    pub fn log(&self, index: usize) -> String {
        fs::read_to_string(self.log_path(index)).unwrap_or_default()
    }

    fn log_path(&self, index: usize) -> PathBuf {
        self.directory.path().join(format!("n{}.log", index + 1))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for index in (0..self.nodes.len()).filter(|_| std::thread::panicking()) {
            let log = self.log(index);
            let lines = Vec::from_iter(log.lines());
            eprintln!(
                "--- node {}\n{}",
                index + 1,
                lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
            );
        }
    }
}
