//! Nodes as an operator founds, copies, grows and repairs them. The data is one table of keys.

mod commands;
mod copies;
mod growth;
mod rollbacks;

use quorate_sql_client::Connection;
use sql_tests::cluster::{Node, rows};
use testkit::process::until;

const UNDEFINED_TABLE: &str = "42P01";

fn new_node() -> Node {
    Node::alone(crate::program())
}

fn new_group<const COUNT: usize>() -> [Node; COUNT] {
    Node::group(&crate::program())
}

trait Keys {
    /// Waits until the node is ready. The first key of a cluster creates the table.
    async fn put(&self, key: &str);
    async fn has(&self, key: &str) -> bool;
}

impl Keys for Node {
    async fn put(&self, key: &str) {
        self.until_ready().await;
        let session = &mut log_in(self).await;
        // The update makes a repeated put a write too.
        let put =
            format!("INSERT INTO puts VALUES ('{key}') ON CONFLICT (id) DO UPDATE SET at = now()");
        if let Err(error) = session.query(&put).await {
            assert_eq!(error.sqlstate(), Some(UNDEFINED_TABLE), "{error}");
            rows(session, "CREATE TABLE puts (id text PRIMARY KEY, at timestamptz)").await;
            rows(session, &put).await;
        }
    }

    async fn has(&self, key: &str) -> bool {
        let get = format!("SELECT id FROM puts WHERE id = '{key}'");
        rows(&mut log_in(self).await, &get).await == [key]
    }
}

/// A node refuses logins until it has opened its data and loaded the catalog.
async fn log_in(node: &Node) -> Connection {
    let mut session = None;
    until("a login", async || {
        session = Connection::open(&node.target()).await.ok();
        session.is_some()
    })
    .await;
    session.expect("the login has succeeded")
}

/// Writes a key through the first node, and waits until all have applied it.
async fn put_on_all(nodes: &[Node], key: &str) {
    let applied = async |node: &Node| node.status().await["ranges"][1]["applied_index"].as_u64();
    nodes[0].put(key).await;
    // The leader has applied the write before it answered, so the highest index includes it.
    let mut highest = None;
    for node in nodes {
        highest = highest.max(applied(node).await);
    }
    assert!(highest.is_some(), "no node has the range of the table");
    for node in nodes {
        until("the key", async || applied(node).await >= highest).await;
    }
}
