//! A node that a test starts, inspects and commands as an operator would.

use std::ops::{Deref, DerefMut};

use ranges::client::Client;
use ranges::cluster::{connect, workload_program};
use ranges::protocol::{Request, Step};
use serde_json::Value;
use testkit::database;
use testkit::http_client::get;
use testkit::process::{self, Ended};
use testkit::server::Server;

pub(crate) struct Node(database::Node);

impl Node {
    pub(crate) fn new() -> Self {
        Self(database::Node::prepare(workload_program(crate::program()), Server::new("node")))
    }

    /// Nodes with the same `--join`.
    pub(crate) fn group<const COUNT: usize>() -> [Self; COUNT] {
        let mut nodes = [(); COUNT].map(|()| Self::new());
        let join = nodes.each_ref().map(|node| node.peer.as_str()).join(",");
        nodes.iter_mut().for_each(|node| node.flags.push(format!("--join={join}")));
        nodes
    }

    pub(crate) fn start(&mut self) {
        let mut command = self.command();
        self.spawn(&mut command);
    }

    pub(crate) async fn refuses(&self, expected: &str) {
        assert_ended(&process::run(self.command()).await, 1, expected);
    }

    pub(crate) async fn init(&self, flags: &[String]) -> Ended {
        let mut command = self.admin("init");
        command.args(flags);
        process::run(command).await
    }

    /// Runs a command against this node.
    pub(crate) async fn run(&self, line: &str) -> Ended {
        process::run(self.admin(line)).await
    }

    /// Waits for the exit status on which a service manager does not restart it.
    pub(crate) async fn until_stopped_for_good(&mut self, reason: &str) {
        assert_eq!(self.ended().await, Some(4));
        assert!(self.latest_log().contains(reason));
    }

    pub(crate) async fn until_health(&self, status: u16, text: &str) {
        self.until_page("/health", status, text).await;
    }

    pub(crate) async fn until_ready(&self) {
        self.until_health(200, r#""ready":true"#).await;
    }

    pub(crate) async fn status(&self) -> Value {
        serde_json::from_str(&get(&self.http, "/status").await.body).unwrap()
    }

    pub(crate) async fn client(&self) -> Client {
        connect(self).await
    }

    pub(crate) async fn put(&self, key: &str) {
        self.until_ready().await;
        self.client().await.ask(Request::Put(key.into(), "v".into())).await.unwrap();
    }

    pub(crate) async fn has(&self, key: &str) -> bool {
        self.client().await.run(Step::Get(key.into())).await.unwrap() == [(key.into(), "v".into())]
    }
}

impl Deref for Node {
    type Target = database::Node;

    fn deref(&self) -> &database::Node {
        &self.0
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut database::Node {
        &mut self.0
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
