//! A node that a test starts, inspects and commands as an operator would.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use ranges::client::Client;
use ranges::protocol::{ADDRESS_VARIABLE, Request, Step};
use serde_json::Value;
use tempfile::TempDir;
use testkit::http_client::{get, try_ask};
use testkit::process::{self, Ended, Process, free_port, until};

pub(crate) struct Node {
    pub(crate) process: Option<Process>,
    pub(crate) peer: String,
    pub(crate) http: String,
    workload: String,
    pub(crate) flags: Vec<String>,
    directory: TempDir,
}

pub(crate) fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

impl Node {
    pub(crate) fn new() -> Self {
        let [peer, http, workload] = [(); 3].map(|()| free_address());
        let directory = tempfile::tempdir().unwrap();
        Self { process: None, peer, http, workload, flags: Vec::new(), directory }
    }

    /// Nodes with the same `--join`.
    pub(crate) fn group<const COUNT: usize>() -> [Self; COUNT] {
        let mut nodes = [(); COUNT].map(|()| Self::new());
        let join = nodes.each_ref().map(|node| node.peer.as_str()).join(",");
        nodes.iter_mut().for_each(|node| node.flags.push(format!("--join={join}")));
        nodes
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = process::program(crate::program());
        command.args(["start", "--peer-address", &self.peer, "--http-address", &self.http]);
        command.arg("--data-dir").arg(self.data()).args(&self.flags);
        command
    }

    pub(crate) fn start(&mut self) {
        self.spawn(self.command());
    }

    pub(crate) fn spawn(&mut self, mut command: Command) {
        self.kill();
        command.stderr(fs::File::create(self.directory.path().join("log")).unwrap());
        self.process = Some(Process::start(command.env(ADDRESS_VARIABLE, &self.workload)));
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) async fn refuses(&self, expected: &str) {
        assert_ended(&process::run(self.command()).await, 1, expected);
    }

    pub(crate) async fn init(&self, flags: &[String]) -> Ended {
        let mut command = process::program(crate::program());
        command.args(["init", "--peer-address", &self.peer]).args(flags);
        process::run(command).await
    }

    /// Runs a command against this node.
    pub(crate) async fn run(&self, line: &str) -> Ended {
        let mut command = process::program(crate::program());
        command.args(line.split(' ')).args(["--peer-address", &self.peer]);
        process::run(command).await
    }

    /// Waits for the exit status on which a service manager does not restart it.
    pub(crate) async fn until_stopped_for_good(&mut self, reason: &str) {
        assert_eq!(self.process.as_mut().unwrap().ended().await, Some(4));
        assert!(self.log().contains(reason));
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }

    pub(crate) async fn until_logged(&self, text: &str) {
        until(text, async || self.log().contains(text)).await;
    }

    pub(crate) async fn until_health(&self, status: u16, text: &str) {
        until(text, async || {
            let answer = try_ask(&self.http, "GET", "/health", &[], "").await;
            answer.iter().any(|answer| answer.status == status && answer.body.contains(text))
        })
        .await;
    }

    pub(crate) async fn until_ready(&self) {
        self.until_health(200, r#""ready":true"#).await;
    }

    pub(crate) async fn status(&self) -> Value {
        serde_json::from_str(&get(&self.http, "/status").await.body).unwrap()
    }

    pub(crate) async fn metric(&self, name: &str) -> u64 {
        let page = get(&self.http, "/metrics").await.body;
        page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
    }

    pub(crate) async fn client(&self) -> Client {
        until("the workloads' port", async || Client::connect(&self.workload).await.is_some())
            .await;
        Client::connect(&self.workload).await.unwrap()
    }

    pub(crate) async fn put(&self, key: &str) {
        self.until_ready().await;
        self.client().await.ask(Request::Put(key.into(), "v".into())).await.unwrap();
    }

    pub(crate) async fn has(&self, key: &str) -> bool {
        self.client().await.run(Step::Get(key.into())).await.unwrap() == [(key.into(), "v".into())]
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- {}\n{}", self.peer, self.log());
        }
    }
}

#[track_caller]
pub(crate) fn assert_ended(ended: &Ended, status: i32, expected: &str) {
    let output = format!("{}{}", ended.stdout, ended.stderr);
    assert!(
        ended.status == Some(status) && output.contains(expected),
        "{:?}: {output}",
        ended.status
    );
}
