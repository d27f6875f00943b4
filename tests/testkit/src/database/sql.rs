//! Nodes that speak PostgreSQL's protocol, and sessions on them.

use std::path::Path;

use quorate_sql_client::{Connection, Target};

use super::{Cluster, Node, Program, Setting};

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

impl Program {
    /// A build of `quorate-sql-tested`.
    pub fn sql(path: &Path) -> Self {
        Self { path: path.to_owned(), prefix: &[], client_address: Setting::Flag("--sql-address") }
    }
}

impl Node {
    /// Its database `postgres`.
    pub fn target(&self) -> Target {
        url(self.port).parse().expect("a URL")
    }
}

impl Cluster {
    /// Starts nodes of `quorate-sql-tested`, which wait for [`Self::init`].
    pub fn waiting(program: &Path, count: usize, flags: &[&str]) -> Self {
        let mut cluster = Self::prepare(Program::sql(program), count, flags);
        (0..count).for_each(|index| cluster.start_node(index));
        cluster
    }

    /// Opens a session on a node.
    pub async fn connect(&self, index: usize) -> Connection {
        connect(self.nodes[index].port).await
    }
}
